//! Compares predictions with what then happens, in generated swarms.
//!
//! A seed asks `what-if` and cuts that host's power, or reboots all hosts. The files in the tasks decide, and not the
//! swarm's own reports.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::reboots::{ALLOWED, obey_during};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;

use super::stacks::{Data, MEMORY, Service, Stack};
use crate::seeds::{Choices, try_each};

/// How long a service has to be as promised. The drill checks the times.
const LIMIT: Duration = Duration::from_secs(120);
/// How long a service is watched that needs a person, after the others have recovered.
const GLANCE: Duration = Duration::from_secs(1);
/// Of the seeds, one in this many reboots.
const REBOOT_EVERY: u64 = 3;
/// The chance in percent of each risky feature. Any one of them ends a reboot, so those seeds have fewer.
const RISK_IN_CUTS: usize = 30;
const RISK_IN_REBOOTS: usize = 6;
/// The time until a file is on a standby with rounds, as the label and what-if's allowance promise.
const LOSS: Duration = Duration::from_secs(7);

#[test]
#[ignore = "scripts/slow predictions"]
fn no_recovers_by_itself_or_done_is_false() -> Result<()> {
    try_each(try_seed)
}

fn try_seed(seed: u64) -> Result<String> {
    let (mut choices, reboots) = (Choices(seed), seed.is_multiple_of(REBOOT_EVERY));
    let hosts = Cluster::builder()
        .managers(3)
        .memory(MEMORY)
        .workers(choices.chance(30).into());
    let cluster = hosts.daemon_args(&ALLOWED).start()?;
    // Otherwise a busy machine loses hosts of its own.
    cluster
        .host("m1")
        .cli_words("swarm update --dispatcher-heartbeat 3s", &[])?;
    let risk = if reboots {
        RISK_IN_REBOOTS
    } else {
        RISK_IN_CUTS
    };
    let stack = Stack::deploy(&cluster, &mut choices, risk, LIMIT)?;
    await_standbys(cluster.host("m1"), &stack);
    let outcome = match reboots {
        true => reboot_all(&cluster, &stack),
        false => cut(
            &cluster,
            &stack,
            &stack.services[choices.below(stack.services.len())].hosts[0],
        ),
    };
    let outcome = outcome.with_context(|| format!("{:#?}", stack.services))?;
    drop(stack);
    cluster.take_down().map(|()| outcome)
}

/// A volume may have no node for a standby, which the prediction must then say.
fn await_standbys(manager: &Host, stack: &Stack) {
    let has_standby =
        |it: &&Service| matches!(it.data, Data::Rounds | Data::Sync | Data::RoundsAndBind);
    for service in stack.services.iter().filter(has_standby) {
        let _ = eventually("a standby", LOSS * 2, || {
            let copies = manager.cli_words("volume copies", &[&service.full_name()])?;
            ensure!(copies.contains(":standby"));
            Ok(())
        });
    }
    std::thread::sleep(LOSS);
}

fn await_service(service: &Service, manager: &Host) -> Result<()> {
    eventually(
        &format!("{} runs with its files", service.name),
        LIMIT,
        || service.check(manager, GLANCE),
    )
}

/// The kills that the running daemons have seen, which name their cause better than a missing process does.
fn kills(manager: &Host) -> Result<String> {
    let problems = manager.api().get("/swarm/problems")?.to_string();
    Ok(String::from_iter(
        problems.contains("memory-kill").then_some(problems),
    ))
}

fn cut(cluster: &Cluster, stack: &Stack, host: &str) -> Result<String> {
    let manager = cluster
        .managers()
        .find(|it| it.name() != host)
        .context("no other manager")?;
    let answer = manager.api().get(&format!("/swarm/what-if?node={host}"))?;
    let effects = answer["Hosts"][0]["Effects"]
        .as_array()
        .context("the host was not examined")?;
    let concerns = |service: &Service, effect: &Value| {
        let name = effect["Name"].as_str().unwrap_or_default();
        name == service.full_name() || name.contains(&format!("/{}/", service.name))
    };
    let needs_person = |service: &&Service| {
        effects
            .iter()
            .any(|it| it["NeedsPerson"] == true && concerns(service, it))
    };
    let (unsafe_ones, safe): (Vec<_>, Vec<_>) = stack.services.iter().partition(needs_person);
    cluster.host(host).crash()?;
    eventually("the host is down", LIMIT, || {
        let state = manager.api().get(&format!("/nodes/{host}"))?["Status"]["State"].clone();
        ensure!(state == "down");
        Ok(())
    })?;
    for service in &safe {
        await_service(service, manager)
            .with_context(|| format!("after the loss of {host}, despite {answer}"))?;
    }
    let kills = kills(manager)?;
    ensure!(
        kills.is_empty() || !unsafe_ones.is_empty(),
        "{kills}, despite {answer}"
    );
    let recovered = safe.iter().filter(|it| it.hosts[0] == host).count();
    let needless = unsafe_ones
        .iter()
        .filter(|it| it.check(manager, GLANCE).is_ok())
        .count();
    Ok(format!(
        "cut: {recovered} recovered as predicted, {} need a person, of which {needless} run",
        unsafe_ones.len()
    ))
}

/// Whether the run is done, refused or fails, each service must have its files afterwards.
fn reboot_all(cluster: &Cluster, stack: &Stack) -> Result<String> {
    let manager = cluster.host("m1");
    let mut outcome = String::new();
    let rebooted = obey_during(cluster, || {
        let begun = manager.try_cli(&[
            "node",
            "reboot",
            "--all",
            "--detach",
            "--accept-pause",
            "--timeout",
            "2m",
        ])?;
        if !begun.status.success() {
            let plan = String::from_utf8_lossy(&begun.stdout).into_owned()
                + &String::from_utf8_lossy(&begun.stderr);
            outcome = plan
                .lines()
                .find(|it| it.contains("refused"))
                .unwrap_or(&plan)
                .trim()
                .into();
            return Ok(());
        }
        eventually("the run has ended", LIMIT * 5, || {
            let run = manager.api().get("/swarm/reboots")?["Run"].clone();
            ensure!(run["Step"] == "done" || run["Step"] == "failed", "{run}");
            outcome = format!(
                "{} {}",
                run["Step"],
                run["Reason"].as_str().unwrap_or_default()
            );
            Ok(())
        })
    })?;
    ensure!(
        !outcome.starts_with("\"done") || rebooted.len() == cluster.hosts().count(),
        "{rebooted:?}"
    );
    for service in &stack.services {
        await_service(service, manager)
            .with_context(|| format!("after the reboots of {rebooted:?}: {outcome}"))?;
    }
    let kills = kills(manager)?;
    ensure!(
        kills.is_empty(),
        "{kills}, after the reboots of {rebooted:?}: {outcome}"
    );
    Ok(format!("reboot of {} hosts: {outcome}", rebooted.len()))
}
