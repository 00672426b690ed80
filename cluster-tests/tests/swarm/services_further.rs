//! Longer scenarios: crash loops, nodes that leave and return under global services, failed updates, and events
//! across a change of leader. They use the real `docker` command line on several hosts.
//! Needs root and Docker's command line.

mod changes;
mod crash_loops;
mod events;
mod failures;
mod globals;
mod templates;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

/// Options that make a service quick to create and to update.
const QUICK: &str =
    "--no-resolve-image --update-monitor 200ms --rollback-monitor 200ms --restart-delay 100ms";

type Step = fn(&Cluster) -> Result<()>;

#[test]
fn updates_events_and_crash_loops_work_across_managers() -> Result<()> {
    let story = Story::begin("services, further");
    let cluster = story.step("3 managers, 2 workers", || {
        Cluster::builder()
            .managers(3)
            .workers(2)
            .host_args(
                "w1",
                &[
                    "--node-generic-resource",
                    "fpga=left",
                    "--node-generic-resource",
                    "fpga=right",
                ],
            )
            .host_args("w2", &["--node-generic-resource", "fpga=third"])
            .start()
    })?;
    let steps: [(&str, Step); 13] = [
        (
            "only some changes replace tasks",
            changes::replace_only_affected_tasks,
        ),
        ("a bad image pauses the update", failures::paused),
        ("a failed update is rolled back", failures::rolled_back),
        ("an old version is refused", failures::out_of_sequence),
        ("messages of promotion and demotion", failures::roles),
        (
            "templates in environment, mounts, secrets, configs",
            templates::values,
        ),
        ("named resources of two hosts", templates::resources),
        (
            "a global service is updated node by node",
            globals::in_order,
        ),
        (
            "pause, drain and activation under a global service",
            globals::availability,
        ),
        ("events with Docker's attributes", events::attributes),
        (
            "events by index over a change of leader",
            events::over_leaders,
        ),
        (
            "a crash loop slows down, also under the next leader",
            crash_loops::slows_down,
        ),
        (
            "logs in all forms, with a host down; it comes back",
            globals::lost_host,
        ),
    ];
    for (what, step) in steps {
        story.step(what, || step(&cluster))?;
    }
    cluster.take_down()
}

/// Creates a service that runs a shell command, and waits for it unless `options` has `-d`.
fn create(host: &Host, name: &str, options: &str, command: &str) -> Result<String> {
    let line = format!("service create -q --name {name} {QUICK} {options}");
    host.docker_words(&line, &[IMAGE, "sh", "-c", command])
}

/// Waits until the service's logs contain each of `expected`, and returns them.
fn wait_for_logs(host: &Host, service: &str, expected: &[&str]) -> Result<String> {
    eventually(&format!("{service} logs {expected:?}"), DEADLINE, || {
        let output = host.docker_words("service logs --raw", &[service])?;
        let missing = expected.iter().find(|text| !output.contains(**text));
        ensure!(missing.is_none(), "{missing:?} is not in:\n{output}");
        Ok(output)
    })
}
