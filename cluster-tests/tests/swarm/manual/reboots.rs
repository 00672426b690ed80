//! Runs the guide on reboots, on a manager and two workers.

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Page;
use cluster_tests::hosts::reboots::{ALLOWED, obey_during};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, eventually};
use test_support::DEADLINE;

use super::operations::{reader, until};
use super::operations_volumes::{has_files, start_shop};
use crate::backup::has;

#[test]
fn the_guide_on_reboots_shows_what_its_commands_print() -> Result<()> {
    let hosts = Cluster::builder()
        .workers(2)
        .host_args("m1", &ALLOWED)
        .host_args("w1", &ALLOWED);
    let cluster = hosts
        .host_args("w2", &["--reboot-command", "exit 3"])
        .start()?;
    let page = Page::read("docs/guides/maintenance.md")?.before("Take a host out of service")?;
    let mut reader = reader(&cluster)?;
    reader.sh("starling swarm update --dispatcher-heartbeat 10s
        starling node drain m1 w2
        starling service create -d --name web --init busybox sleep 100000")?;
    until(&reader, "starling service exec web.1 true")?;
    start_shop(&mut reader)?;
    let rebooted = obey_during(&cluster, || {
        reader.completes(page)?;
        let m1 = cluster.host("m1");
        ensure!(m1.cli_words("node reboot --all --if-needed", &[])? == "No host needs a reboot.");
        let refusal = m1.cli_refuses("node reboot m1", &[])?;
        ensure!(
            refusal.contains("without --accept-pause: the swarm has no quorum"),
            "{refusal}"
        );
        let failure = m1.cli_refuses("node reboot w2", &[])?;
        ensure!(
            failure.contains("stopped at w2: its reboot-command has failed: exit code 3"),
            "{failure}"
        );
        ensure!(
            m1.api()
                .get("/swarm/problems")?
                .to_string()
                .contains("reboot-failed")
        );
        reader.sh("starling node reboot --cancel; starling node reboot --window none")?;
        // The only manager reboots itself, and completes the run afterwards.
        m1.exec(&["touch", "/run/reboot-required"])?;
        reader.sh("starling node reboot --window '* * * * *' --accept-pause")?;
        until(&reader, "starling node reboot --status | grep 'm1: done'")?;
        has_files(&reader, &["first"])
    })?;
    ensure!(rebooted == ["w1", "m1"], "{rebooted:?}");
    cluster.take_down()
}

#[test]
fn a_host_that_the_window_cannot_reboot_is_listed_and_a_problem() -> Result<()> {
    let cluster = Cluster::builder().without_image().start()?;
    let manager = cluster.host("m1");
    let is_listed = |text| {
        eventually(text, DEADLINE, || {
            has(&manager.api().get("/swarm/problems")?.to_string(), text)
        })
    };
    sh(
        manager,
        "starling node reboot --window '0 3 * * *'; touch /run/reboot-required",
    )?;
    let status = manager.cli_words("node reboot --status", &[])?;
    has(&status, "Asking for a reboot:\n  m1: since 20")?;
    has(&status, "Z, but its daemon has no reboot-command")?;
    is_listed("m1 asks for a reboot")?;
    sh(
        manager,
        "rm /run/reboot-required; starling swarm doctor || true",
    )?;
    is_listed("the window cannot reboot m1")?;
    cluster.take_down()
}
