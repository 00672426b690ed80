//! TCP sockets, `ssh://` and contexts, with Docker's client and ours.

use super::{ensure_output, shell};
use anyhow::Result;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::fs;
use std::path::Path;

const CLIENTS: [&str; 2] = ["docker", "starling"];
/// Prints the daemon's name.
const PRINT_NAME: &str = "info --format 'it is {{.Name}}'";
/// A mock `ssh` that runs the remote command locally.
const SSH: &str = r#"#!/bin/sh
echo "$@" >ssh.asked
while [ "$1" != -- ]; do shift; done
shift 2
exec sh -c "$*"
"#;

#[test]
fn daemons_are_reachable_over_tcp_ssh_and_contexts() -> Result<()> {
    let story = Story::begin("sockets");
    let keys = tempfile::tempdir_in("/var/tmp")?;
    let (ours, other) = (keys.path().join("ours"), keys.path().join("other"));
    certificates(&ours)?;
    certificates(&other)?;
    let files = [("cacert", "ca"), ("cert", "cert"), ("key", "key")];
    let [ca, cert, key] =
        files.map(|(flag, name)| format!("--tls{flag}={}/{name}.pem", ours.display()));
    let cluster = Cluster::builder()
        .workers(1)
        .without_swarm()
        .host_args(
            "m1",
            &["-H", "tcp://127.0.0.1", "--tlsverify", &ca, &cert, &key],
        )
        .host_args("w1", &["-H", "tcp://127.0.0.1", "--tls=false"])
        .start()?;
    let (secure, plain) = (cluster.host("m1"), cluster.host("w1"));
    shell(secure, &format!("cp -r {}/* .", keys.path().display()))?;
    secure.docker_words(
        "run -d --name box --network none",
        &[IMAGE, "sleep", "1000"],
    )?;
    story.step("TLS", || {
        CLIENTS.iter().try_for_each(|client| tls(secure, client))
    })?;
    story.step("plain TCP", || {
        for client in CLIENTS {
            ensure_output(
                plain,
                &format!("{client} -H tcp://127.0.0.1:2375 {PRINT_NAME}"),
                "it is w1",
            )?;
        }
        ensure_output(plain, "cat daemon.log", "requires no client certificate")
    })?;
    story.step("a foreign Origin", || {
        let post = "busybox wget -O- --header 'Origin: http://other.example' --post-data '{\"Name\":\"made\"}'";
        let refused = format!("! {post} http://127.0.0.1:2375/volumes/create");
        ensure_output(plain, &refused, "403 Forbidden")?;
        ensure_output(plain, "echo \"[$(starling volume ls -q)]\"", "[]")
    })?;
    story.step("ssh", || ssh(secure))?;
    story.step("contexts", || {
        contexts(secure, "starling", "docker")?;
        contexts(secure, "docker", "starling")?;
let both = "unset DOCKER_HOST; export DOCKER_CONTEXT=far; ln -s bin/starling docker; starling context show; ./docker context show";
ensure_output(secure, both, "default\nfar")
    })?;
    cluster.take_down()
}

/// Writes a CA, and a certificate signed by it that both daemon and client use.
fn certificates(dir: &Path) -> Result<()> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority
        .distinguished_name
        .push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    let key = KeyPair::generate()?;
    let certificate =
        CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &authority)?;
    fs::create_dir(dir)?;
    fs::write(dir.join("ca.pem"), authority.pem().replace('\n', "\r\n"))?;
    fs::write(dir.join("cert.pem"), certificate.pem())?;
    Ok(fs::write(dir.join("key.pem"), key.serialize_pem())?)
}

fn tls(host: &Host, client: &str) -> Result<()> {
    let env_client = format!(
        "DOCKER_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=ours {client}"
    );
    ensure_output(host, &format!("{env_client} {PRINT_NAME}"), "it is m1")?;
    ensure_output(
        host,
        &format!("head -c 1234567 /dev/zero | {env_client} exec -i box cat | wc -c"),
        "1234567",
    )?;
    let remote_client = format!("{client} -H tcp://127.0.0.1:2376");
    let cert_flags = |dir| format!("--tlscert {dir}/cert.pem --tlskey {dir}/key.pem");
    ensure_output(
        host,
        &format!(
            "{remote_client} --tls --tlscacert other/ca.pem {} {PRINT_NAME}",
            cert_flags("ours")
        ),
        "it is m1",
    )?;
    ensure_output(
        host,
        &format!(
            "! {remote_client} --tlsverify --tlscacert other/ca.pem {} ps",
            cert_flags("ours")
        ),
        "certificate",
    )?;
    for shown in [String::new(), cert_flags("other")] {
        let refusals = "grep -c 'client of the API was refused' daemon.log || true";
        let before = shell(host, refusals)?;
        shell(
            host,
            &format!("! {remote_client} --tlsverify --tlscacert ours/ca.pem {shown} ps"),
        )?;
        let logged = format!("[ $({refusals}) -gt {before} ]");
        cluster_tests::hosts::eventually("the daemon logs the refusal", super::DEADLINE, || {
            shell(host, &logged)
        })?;
    }
    ensure_output(
        host,
        &format!("! {remote_client} ps"),
        "HTTP request to an HTTPS server",
    )
}

fn ssh(host: &Host) -> Result<()> {
    fs::write(host.dir().join("ssh.script"), SSH)?;
    shell(host, "install ssh.script bin/ssh")?;
    ensure_output(
        host,
        "echo abc | starling -H ssh://me@far.invalid:2222 exec -i box tr a-z A-Z",
        "ABC",
    )?;
    ensure_output(host, "cat ssh.asked", "-lme -p2222 -- far.invalid")?;
    ensure_output(
        host,
        &format!(
            "DOCKER_HOST=unix://$PWD/none starling -H ssh://far.invalid$PWD/starling.sock {PRINT_NAME}"
        ),
        "it is m1",
    )
}

/// Checks that `reader` can use a context that `writer` created.
fn contexts(host: &Host, writer: &str, reader: &str) -> Result<()> {
    let endpoint = "host=tcp://127.0.0.1:2376,ca=ours/ca.pem,cert=ours/cert.pem,key=ours/key.pem";
    for (script, expected) in [
        (
            format!("{writer} context create far --docker {endpoint}"),
            "Successfully created",
        ),
        (
            format!("! {reader} context create far --docker {endpoint}"),
            "already exists",
        ),
        (
            "stat -c %a client/contexts/tls/*/docker/key.pem".into(),
            "600",
        ),
        (format!("{reader} --context far {PRINT_NAME}"), "it is m1"),
        (
            format!(
                "{reader} context update far --description Away; DOCKER_CONTEXT=far STARLING_CONTEXT=far {reader} {PRINT_NAME}"
            ),
            "it is m1",
        ),
        (
            format!("{reader} context use far; {reader} {PRINT_NAME}"),
            "it is m1",
        ),
        (format!("{writer} context ls"), "default *"),
        (
            format!("{reader} context ls | tr -s ' '"),
            "far * Away tcp://127.0.0.1:2376",
        ),
        (
            format!(
                "{reader} context inspect -f '{{{{.Endpoints.docker.Host}}}} {{{{len .TLSMaterial.docker}}}}'"
            ),
            ":2376 3",
        ),
        (format!("! {reader} context rm far"), "in use"),
        (
            format!("{reader} context rm -f far; starling context show"),
            "default",
        ),
        ("! starling --context far ps".into(), "does not exist"),
    ] {
        ensure_output(host, &format!("unset DOCKER_HOST; {script}"), expected)?;
    }
    Ok(())
}
