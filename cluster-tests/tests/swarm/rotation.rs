//! Rotations of the CA under continuous writes, with Docker's client and ours. Needs root, Docker's client and OpenSSL.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, ids, serving, settled};
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use serde_json::json;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use test_support::DEADLINE;

#[test]
fn the_ca_is_rotated_without_a_failed_request() -> Result<()> {
    let story = Story::begin("CA rotation");
    let cluster = story.step("3 managers, 2 workers", || {
        Cluster::builder().managers(3).workers(2).start()
    })?;
    let host = cluster.follower()?;
    let api = host.api();
    let web = Service::named("web").replicas(2);
    web.constraint("node.hostname==w1").create(&api)?;
    let tasks = ids(&settled(&api, "web", 2, DEADLINE)?);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&host.api(), &done));
        let rotated = (|| {
            story.step("Docker's client", || plain(&cluster, host))?;
            story.step("an own root", || own_root(&cluster, host))?;
            story.step("an absent node, a killed leader", || {
                troubled(&cluster, host)
            })?;
            story.step("a locked manager", || locked(&cluster, host))
        })();
        done.store(true, Ordering::Relaxed);
        let writes = writer.join().expect("the writer does not panic");
        rotated?;
        ensure!(writes.context("a write failed")? > 0);
        Ok(())
    })?;
    ensure!(ids(&serving(&api, "web")?) == tasks, "tasks were replaced");
    story.step("init with an own root", || init(cluster.host("w2"), host))?;
    cluster.take_down()
}

/// Leaves the CPU to the rotation, whose steps each take longer.
const WRITE_PAUSE: std::time::Duration = std::time::Duration::from_millis(25);

fn write_until(api: &Api, done: &AtomicBool) -> Result<usize> {
    let mut writes = 0;
    while !done.load(Ordering::Relaxed) {
        let name = format!("c{writes}");
        api.post("/configs/create", &json!({"Name": name, "Data": "eA=="}))?;
        api.delete(&format!("/configs/{name}"))?;
        writes += 2;
        std::thread::sleep(WRITE_PAUSE);
    }
    Ok(writes)
}

fn tls_status(host: &Host) -> Result<String> {
    host.docker_words("node ls --format", &["{{.Hostname}} {{.TLSStatus}}"])
}

fn all_ready(host: &Host) -> Result<()> {
    let status = tls_status(host)?;
    ensure!(status.matches(" Ready").count() == 5, "{status}");
    Ok(())
}

fn plain(cluster: &Cluster, host: &Host) -> Result<()> {
    let old = host.docker_words("swarm ca", &[])?;
    let token = host.docker_words("swarm join-token -q worker", &[])?;
    let printed = host.docker_words("swarm ca --rotate", &[])?;
    let new = host.cli_words("swarm ca", &[])?;
    ensure!(new != old && printed.contains(new.trim()), "{printed}");
    ensure!(host.docker_words("swarm join-token -q worker", &[])? != token);
    all_ready(cluster.leader()?)?;
    // Docker's client posts the counter back, and other clients omit it.
    host.docker_words("swarm update --task-history-limit 4", &[])?;
    let version = &host.api().get("/swarm")?["Version"]["Index"];
    host.api()
        .post(&format!("/swarm/update?version={version}"), &json!({}))?;
    let swarm = host.api().get("/swarm")?;
    ensure!(swarm["RootRotationInProgress"] == false, "{swarm}");
    ensure!(swarm["Spec"]["CAConfig"]["ForceRotate"] == 1, "{swarm}");
    ensure!(host.cli_words("swarm ca", &[])? == new);
    Ok(())
}

fn own_root(cluster: &Cluster, host: &Host) -> Result<()> {
    for line in [
        "genrsa -traditional -out root.key 2048",
        "req -x509 -key root.key -subj /O=Example/CN=root -days 800 -out root.pem",
    ] {
        let mut openssl = Command::new("openssl");
        let made = openssl
            .args(line.split(' '))
            .current_dir(host.dir())
            .output()?;
        ensure!(made.status.success(), "{made:?}");
    }
    let path = |name: &str| host.dir().join(name).display().to_string();
    let (cert, key) = (path("root.pem"), path("root.key"));
    let refused = host.cli_refuses("swarm ca --rotate --ca-cert", &[&cert, "--ca-key", &cert])?;
    ensure!(refused.contains("not a private key"), "{refused}");
    let cfssl = "swarm ca --rotate --external-ca protocol=cfssl,url=https://ca.test";
    let refused = host.cli_refuses(cfssl, &[])?;
    ensure!(refused.to_lowercase().contains("external"), "{refused}");
    host.docker_words("swarm ca --rotate -q --ca-cert", &[&cert, "--ca-key", &key])?;
    let root = host.docker_words("swarm ca", &[])?;
    ensure!(
        root.trim() == std::fs::read_to_string(cert)?.trim(),
        "{root}"
    );
    all_ready(cluster.leader()?)
}

fn troubled(cluster: &Cluster, host: &Host) -> Result<()> {
    let (absent, mut leader) = (cluster.host("w2"), cluster.leader()?);
    if leader.name() == host.name() {
        // The writer's manager has won an election on a busy machine, and must keep running.
        leader = cluster.follower()?;
    }
    let old = host.cli_words("swarm ca", &[])?;
    absent.crash()?;
    host.docker_words("swarm ca --rotate --detach", &[])?;
    ensure!(host.cli_words("swarm ca --abort", &[])? == old);
    host.docker_words("swarm ca --rotate --detach", &[])?;
    leader.kill_daemon()?;
    eventually("info names the absent node", DEADLINE, || {
        let info = host.api().get("/info")?["Swarm"].to_string();
        ensure!(info.contains("w2 (it is down)"), "{info}");
        Ok(())
    })?;
    // The finding comes through a session, which the new leader may not have yet.
    eventually("the doctor names the rotation", DEADLINE, || {
        let doctor = host.try_cli(&["swarm", "doctor"])?.stdout;
        let doctor = String::from_utf8_lossy(&doctor);
        ensure!(doctor.contains("rotation of the CA waits for"), "{doctor}");
        Ok(())
    })?;
    let finished = host.try_cli(&["swarm", "ca", "--skip-absent"])?;
    let progress = String::from_utf8_lossy(&finished.stderr);
    ensure!(finished.status.success(), "{progress}");
    ensure!(progress.contains("catch up when they return"), "{progress}");
    ensure!(host.cli_words("swarm ca", &[])? != old);
    let status = tls_status(host)?;
    ensure!(status.contains("w2 Needs Rotation"), "{status}");
    leader.start()?;
    absent.start()?;
    eventually("all nodes have the new root", DEADLINE, || all_ready(host))?;
    cluster.wait_all_ready()
}

/// The rotation neither waits for the unlock key nor cuts the manager off.
fn locked(cluster: &Cluster, host: &Host) -> Result<()> {
    host.docker_words("swarm update --autolock", &[])?;
    let key = host.api().get("/swarm/unlockkey")?;
    let other = cluster.managers().find(|m| m.name() != host.name());
    let other = other.context("another manager")?;
    eventually("the manager has the unlock key", DEADLINE, || {
        std::fs::metadata(other.dir().join("data/swarm/lock"))
    })?;
    other.kill_daemon()?;
    other.start()?;
    ensure!(other.api().get("/info")?["Swarm"]["LocalNodeState"] == "locked");
    let root = host.cli_words("swarm ca --rotate", &[])?;
    eventually("all nodes have the new root", DEADLINE, || all_ready(host))?;
    other.api().post("/swarm/unlock", &key)?;
    eventually("the manager serves again", DEADLINE, || {
        ensure!(other.cli_words("swarm ca", &[])? == root);
        Ok(())
    })
}

/// Founds another swarm on `worker`, with the files that [`own_root`] left on `host`.
fn init(worker: &Host, host: &Host) -> Result<()> {
    worker.docker_words("swarm leave", &[])?;
    let read = |name: &str| std::fs::read_to_string(host.dir().join(name));
    let cert = read("root.pem")?;
    let init = |key: String| {
        let request = json!({
            "ListenAddr": "0.0.0.0:2377",
            "AdvertiseAddr": worker.cluster_address(),
            "Spec": {"CAConfig": {"SigningCACert": cert, "SigningCAKey": key}},
        });
        worker.api().post("/swarm/init", &request)
    };
    let refused = init(String::new())
        .err()
        .context("a root without its key")?;
    ensure!(
        format!("{refused:#}").contains("needs its key"),
        "{refused:#}"
    );
    init(read("root.key")?)?;
    ensure!(worker.api().get("/swarm")?["TLSInfo"]["TrustRoot"] == cert);
    Ok(())
}
