//! Operator settings: mirrors, certificates and the limit on unused images.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, eventually};
use nix::sys::signal::Signal;
use serde_json::json;

use cluster_tests::hosts::registries::{
    REGISTRY, import, logged, one_host, refuses, registry, says, sh,
};
use test_support::DEADLINE;

#[test]
fn pull_tries_mirrors_before_the_origin() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let hub = registry(host, "127.0.0.1:80", json!({}))?;
    let mirror = registry(
        host,
        REGISTRY,
        json!({"proxy": {"remoteurl": "http://127.0.0.1:80"}}),
    )?;
    sh(host, &import(1000, "", "127.0.0.1:80/library/app"))?;
    sh(
        host,
        "docker push 127.0.0.1:80/library/app; docker image prune -af",
    )?;
    // The first mirror is unreachable.
    let settings =
        json!({"registry-mirrors": ["http://127.0.0.1:5001", format!("http://{REGISTRY}")]});
    sh(
        host,
        &format!("mkdir -p /etc/starling; echo '{settings}' >/etc/starling/daemon.json"),
    )?;
    host.daemon().context("no daemon")?.signal(Signal::SIGHUP)?;
    let shown = "Registry Mirrors:\n  http://127.0.0.1:5001/";
    eventually("the settings are read", DEADLINE, || {
        says(host, "starling info", shown)
    })?;
    says(host, "docker info", shown)?;
    let pull = || {
        says(
            host,
            "docker pull app; docker rmi app",
            "Downloaded newer image for app:latest",
        )
    };
    pull()?;
    logged(&mirror, "GET /v2/library/app/blobs/")?;
    mirror.stop()?;
    pull()?;
    hub.stop()?;
    refuses(
        host,
        "docker pull app",
        "the mirror http://127.0.0.1:5000/ was tried first",
    )?;
    cluster.take_down()
}

#[test]
fn a_registry_is_trusted_by_its_certificate_in_certs_d() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let address = format!("{}:5443", host.address());
    let pair = rcgen::generate_simple_self_signed([host.address().to_string()])?;
    let (certificate, key) = (host.dir().join("ca.crt"), host.dir().join("key.pem"));
    std::fs::write(&certificate, pair.cert.pem())?;
    std::fs::write(&key, pair.signing_key.serialize_pem())?;
    let _registry = registry(
        host,
        &address,
        json!({"http": {"tls": {"certificate": certificate, "key": key}}}),
    )?;
    let (name, certs_dir) = (
        format!("{address}/app"),
        format!("/etc/docker/certs.d/{address}"),
    );
    sh(host, &import(300_000, "", &name))?;
    refuses(host, &format!("docker push {name}"), "certificate")?;
    sh(
        host,
        &format!(
            "install -Dt {certs_dir} ca.crt; docker push {name}; docker rmi {name}; docker pull {name}; rm {certs_dir}/ca.crt"
        ),
    )?;
    says(
        host,
        &format!("starling manifest inspect --insecure {name}"),
        "layers",
    )?;
    refuses(
        host,
        &format!("starling manifest inspect {name}"),
        "certificate",
    )?;
    cluster.take_down()
}

#[test]
fn a_worker_removes_images_that_no_service_needs() -> Result<()> {
    let cluster = Cluster::builder()
        .workers(1)
        .without_image()
        .daemon_args(&["--unused-images-limit", "0"])
        .start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let _registry = registry(worker, REGISTRY, json!({}))?;
    for tag in ["old", "previous", "current", "used"] {
        sh(worker, &import(10, "", &format!("$R/app:{tag}")))?;
    }
    sh(
        worker,
        "starling push -a $R/app; starling image prune -af; starling pull -a $R/app; docker create --network none $R/app:used true",
    )?;
    sh(worker, &import(10, "", "mine:imported"))?;
    sh(
        manager,
        "docker service create -d --no-resolve-image --replicas 0 --name app $R/app:old
         for tag in previous current; do docker service update -d --no-resolve-image --image $R/app:$tag app; done",
    )?;
    // A daemon does not collect images that it pulled in the last few minutes, so restart it.
    worker.stop_daemon()?;
    worker.start()?;
    eventually("garbage collection has run", DEADLINE, || {
        ensure!(
            worker.logs().contains("an image was removed"),
            "{}",
            worker.logs()
        );
        Ok(())
    })?;
    assert_eq!(
        sh(worker, "docker images --format '{{.Tag}}' | sort | xargs")?,
        "current imported previous used"
    );
    cluster.take_down()
}
