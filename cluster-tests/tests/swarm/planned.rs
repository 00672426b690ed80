//! Planned steps with default settings, under visitors: a sample of the simulator's `planned` on real daemons. Needs root.

mod generated;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{ids, running};
use cluster_tests::hosts::{Cluster, IMAGE, eventually};
use test_support::DEADLINE;

use crate::gaps::{ask, visit};

const SLOW_SERVER: &str = "sleep 2; echo hello >/tmp/index.html; exec httpd -f -p 8000 -h /tmp";
/// It passes its early probes, outlasts the default `monitor`, and ends before its first regular probe.
const LATE_CRASH: &str = "sh -c 'sleep 9; exit 1'";

#[test]
fn a_drain_and_an_update_that_overlap_fail_no_request() -> Result<()> {
    let cluster = Cluster::builder().managers(1).workers(2).start()?;
    let m1 = cluster.host("m1");
    m1.cli_words("node update --availability pause w2", &[])?;
    let create = format!(
        "service create --name web --replicas 3 --constraint node.role==worker -p 8080:8000 --init {IMAGE} sh -c"
    );
    m1.cli_words(&create, &[SLOW_SERVER])?;
    m1.cli_words("node activate w2", &[])?;
    let port = SocketAddr::new(m1.address().into(), 8080);
    eventually("it answers", DEADLINE, || {
        cluster.in_outside_network(|| ask(port))
    })?;

    let is_over = AtomicBool::new(false);
    let steps = || {
        m1.docker_words("node update --availability drain w1", &[])?;
        m1.cli_words("service update --env-add VERSION=2 web", &[])?;
        m1.cli_words("node drain --wait w1", &[])?;
        let moved = ids(&running(&m1.api(), "web")?);
        let refusal = m1.cli_refuses("node drain --wait w2", &[])?;
        ensure!(refusal.contains("--order stop-first"), "{refusal}");
        ensure!(moved.len() == 3 && moved == ids(&running(&m1.api(), "web")?));
        Ok(())
    };
    std::thread::scope(|scope| {
        let visitor = scope.spawn(|| cluster.in_outside_network(|| visit(port, &is_over)));
        let outcome = steps();
        is_over.store(true, Ordering::Relaxed);
        outcome.and(visitor.join().expect("no panic"))
    })?;

    m1.cli_words("node drain --order stop-first w2", &[])?;
    eventually("the tasks are evicted", DEADLINE, || {
        ensure!(running(&m1.api(), "web")?.is_empty());
        Ok(())
    })
}

#[test]
fn a_release_that_crashes_before_its_first_regular_probe_fails_with_both_clients() -> Result<()> {
    let cluster = Cluster::builder().managers(1).start()?;
    let m1 = cluster.host("m1");
    for (name, replicas) in [("pair", 2), ("single", 1)] {
        let create = format!(
            "service create -d --name {name} --replicas {replicas} --health-cmd true --init {IMAGE} sleep 1000000"
        );
        m1.cli_words(&create, &[])?;
    }
    let old = eventually("all run", DEADLINE, || {
        let old = ids(&running(&m1.api(), "pair")?);
        ensure!(old.len() == 2 && running(&m1.api(), "single")?.len() == 1);
        Ok(old)
    })?;
    std::thread::scope(|scope| {
        let docker =
            scope.spawn(|| m1.try_docker(&["service", "update", "--args", LATE_CRASH, "single"]));
        let update = "service update --update-failure-action rollback pair --args";
        let refusal = m1.cli_refuses(update, &[LATE_CRASH])?;
        ensure!(refusal.contains("rolled back"), "{refusal}");
        let output = docker.join().expect("no panic")?;
        ensure!(
            String::from_utf8_lossy(&output.stderr).contains("update paused"),
            "{output:?}"
        );
        Ok(())
    })?;
    ensure!(
        old == ids(&running(&m1.api(), "pair")?),
        "an old task was replaced"
    );
    Ok(())
}
