//! TCP sockets, `ssh://` and contexts, with Docker's client and ours.

use super::{says, shell};
use anyhow::Result;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::fs;
use std::path::Path;

const CLIENTS: [&str; 2] = ["docker", "starling"];
/// Asks a daemon who it is.
const WHO: &str = "info --format 'it is {{.Name}}'";
/// Does on this host what `ssh` would have done on another one.
const SSH: &str = r#"#!/bin/sh
echo "$@" >ssh.asked
while [ "$1" != -- ]; do shift; done
shift 2
exec sh -c "$*"
"#;

#[test]
fn daemons_are_reached_from_elsewhere() -> Result<()> {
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
            says(
                plain,
                &format!("{client} -H tcp://127.0.0.1:2375 {WHO}"),
                "it is w1",
            )?;
        }
        says(plain, "cat daemon.log", "requires no client certificate")
    })?;
    story.step("a foreign Origin", || {
        let post = "busybox wget -O- --header 'Origin: http://other.example' --post-data '{\"Name\":\"made\"}'";
        let refused = format!("! {post} http://127.0.0.1:2375/volumes/create");
        says(plain, &refused, "403 Forbidden")?;
        says(plain, "echo \"[$(starling volume ls -q)]\"", "[]")
    })?;
    story.step("ssh", || ssh(secure))?;
    story.step("contexts", || {
        contexts(secure, "starling", "docker")?;
        contexts(secure, "docker", "starling")?;
let both = "unset DOCKER_HOST; export DOCKER_CONTEXT=far; ln -s bin/starling docker; starling context show; ./docker context show";
says(secure, both, "default\nfar")
    })?;
    cluster.take_down()
}

/// An authority, and a certificate of it that serves daemon and client.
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
    let by_variables = format!(
        "DOCKER_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=ours {client}"
    );
    says(host, &format!("{by_variables} {WHO}"), "it is m1")?;
    says(
        host,
        &format!("head -c 1234567 /dev/zero | {by_variables} exec -i box cat | wc -c"),
        "1234567",
    )?;
    let there = format!("{client} -H tcp://127.0.0.1:2376");
    let shows = |whose| format!("--tlscert {whose}/cert.pem --tlskey {whose}/key.pem");
    says(
        host,
        &format!(
            "{there} --tls --tlscacert other/ca.pem {} {WHO}",
            shows("ours")
        ),
        "it is m1",
    )?;
    says(
        host,
        &format!(
            "! {there} --tlsverify --tlscacert other/ca.pem {} ps",
            shows("ours")
        ),
        "certificate",
    )?;
    for shown in [String::new(), shows("other")] {
        let refusals = "grep -c 'client of the API was refused' daemon.log || true";
        let before = shell(host, refusals)?;
        shell(
            host,
            &format!("! {there} --tlsverify --tlscacert ours/ca.pem {shown} ps"),
        )?;
        let logged = format!("[ $({refusals}) -gt {before} ]");
        cluster_tests::hosts::eventually("the daemon tells of it", super::DEADLINE, || {
            shell(host, &logged)
        })?;
    }
    says(
        host,
        &format!("! {there} ps"),
        "HTTP request to an HTTPS server",
    )
}

fn ssh(host: &Host) -> Result<()> {
    fs::write(host.dir().join("ssh.script"), SSH)?;
    shell(host, "install ssh.script bin/ssh")?;
    says(
        host,
        "echo abc | starling -H ssh://me@far.invalid:2222 exec -i box tr a-z A-Z",
        "ABC",
    )?;
    says(host, "cat ssh.asked", "-lme -p2222 -- far.invalid")?;
    says(
        host,
        &format!(
            "DOCKER_HOST=unix://$PWD/none starling -H ssh://far.invalid$PWD/starling.sock {WHO}"
        ),
        "it is m1",
    )
}

/// What one client writes, the other one uses.
fn contexts(host: &Host, writer: &str, reader: &str) -> Result<()> {
    let endpoint = "host=tcp://127.0.0.1:2376,ca=ours/ca.pem,cert=ours/cert.pem,key=ours/key.pem";
    for (script, words) in [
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
        (format!("{reader} --context far {WHO}"), "it is m1"),
        (
            format!(
                "{reader} context update far --description Away; DOCKER_CONTEXT=far STARLING_CONTEXT=far {reader} {WHO}"
            ),
            "it is m1",
        ),
        (
            format!("{reader} context use far; {reader} {WHO}"),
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
        says(host, &format!("unset DOCKER_HOST; {script}"), words)?;
    }
    Ok(())
}
