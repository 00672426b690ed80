//! Exports of a volume that is being written. `scripts/slow snapshots` has real databases, and XFS.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;
use test_support::DEADLINE;

/// `a` is never behind `z`, and at most one byte ahead. Reading `m` comes between them, and takes time.
const WRITER: &str = "cd /data; head -c 8388608 /dev/zero >m; while :; do echo >>a; echo >>z; echo >>m; usleep 1000; done";
/// No stall of the test's machine reaches this limit.
const EXPORT: &str = "volume export --max-pause 5m data -o";

/// Whether the kernel was told to freeze a container of the host, in either version of cgroups.
fn is_frozen(host: &Host, id: &str) -> bool {
    let read = |root: &str, name| {
        let group = format!("/sys/fs/cgroup/{root}/{}/{id}", host.cgroup());
        fs::read_to_string(Path::new(&group).join(name)).unwrap_or_default()
    };
    ["", "unified"]
        .iter()
        .any(|root| read(root, "cgroup.freeze") == "1\n")
        || read("freezer", "freezer.state") == "FROZEN\n"
}

#[test]
fn an_export_has_one_point_in_time_and_leaves_nothing_paused() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let run = format!("run -d --network none -v data:/data {IMAGE} sh -c");
    let id = host.cli_words(&run, &[WRITER])?.trim().to_owned();
    let written = || anyhow::Ok(fs::metadata(host.dir().join("data/volumes/data/_data/z"))?.len());
    eventually("it writes", DEADLINE, written)?;

    let archive = host.dir().join("data.tar").display().to_string();
    host.cli_words(EXPORT, &[&archive])?;
    sh(host, "mkdir out; tar -xf data.tar -C out")?;
    let length = |name| fs::metadata(host.dir().join("out").join(name)).map(|it| it.len());
    let (a, z) = (length("a")?, length("z")?);
    ensure!(z > 0 && (z..=z + 1).contains(&a), "{a} and {z}");

    let binary = host.binary()?.to_string_lossy();
    let command = Vec::from_iter(
        [&*binary]
            .into_iter()
            .chain(EXPORT.split(' '))
            .chain([&*archive]),
    );
    let daemon = host.daemon().context("no daemon")?;
    let _export = eventually("the daemon is halted during a pause", DEADLINE, || {
        let export = host.follow("export", &command)?;
        while export.runs() && !is_frozen(host, &id) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        daemon.signal(Signal::SIGSTOP)?;
        if !is_frozen(host, &id) {
            daemon.signal(Signal::SIGCONT)?;
            anyhow::bail!("the pause was missed: {}", export.output());
        }
        Ok(export)
    })?;
    let before = written()?;
    host.kill_daemon()?;
    eventually("it writes again", DEADLINE, || {
        ensure!(written()? > before && !is_frozen(host, &id));
        Ok(())
    })?;
    host.start()?;
    ensure!(!host.dir().join("data/snapshots").exists());

    sh(
        host,
        "mkdir data/snapshots; mount -t tmpfs -o size=8m small data/snapshots",
    )?;
    let refusal = host.cli_refuses(EXPORT, &[&archive])?;
    ensure!(refusal.contains("too little space"), "{refusal}");
    Ok(())
}
