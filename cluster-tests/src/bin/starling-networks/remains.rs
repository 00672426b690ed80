//! Checks that tasks leave nothing behind on a host.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::{HostRules, host_rules, insides};
use cluster_tests::hosts::service::{Service, settled, tasks};
use cluster_tests::hosts::{Cluster, Host, ProcessId, Story, eventually};
use serde_json::json;

use crate::soak::LIMIT;

const RUNS: usize = 1_000;
/// Warm-up runs, after which the daemon's one-time resources exist.
const FIRST_RUNS: usize = 50;
const AT_ONCE: u64 = 24;
/// The time without a change after which a host has finished cleaning up.
const AT_REST: Duration = Duration::from_secs(2);

/// What a host has.
#[derive(Debug, PartialEq)]
struct Things {
    devices: BTreeSet<String>,
    rules: HostRules,
    containers: usize,
    mounts: usize,
    /// The open descriptors of the daemon and of its supervisor.
    files: [usize; 2],
}

impl Things {
    /// Whether nothing was added. Fewer descriptors are no leak.
    fn is_within(&self, before: &Things) -> bool {
        (&self.devices, &self.rules) == (&before.devices, &before.rules)
            && (self.containers, self.mounts) == (before.containers, before.mounts)
            && std::iter::zip(self.files, before.files).all(|(now, before)| now <= before)
    }
}

fn things(host: &Host) -> Result<Things> {
    let daemon = host.daemon().context("no daemon")?;
    let files = |process: ProcessId| {
        let files = fs::read_dir(format!("/proc/{}/fd", process.pid))?;
        Ok::<_, anyhow::Error>(files.count())
    };
    let devices = host.exec(&["ls", "/sys/class/net"])?.stdout;
    let devices = String::from_utf8_lossy(&devices).into_owned();
    let mounts = fs::read_to_string(format!("/proc/{}/mountinfo", daemon.pid))?;
    Ok(Things {
        devices: devices.split_whitespace().map(str::to_owned).collect(),
        rules: host_rules(host)?,
        containers: insides(host)?.len(),
        mounts: mounts.lines().count(),
        files: [files(daemon)?, files(host.supervisor()?.id)?],
    })
}

pub(crate) fn nothing(story: &Story, cluster: &Cluster) -> Result<()> {
    let api = cluster.leader()?.api();
    let host = cluster.host("w1");
    // It keeps the network on the host.
    let on_it = |name: &str| {
        Service::named(name)
            .constraint("node.hostname==w1")
            .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
    };
    story.step("a task that stays", || {
        on_it("stays").create(&api)?;
        settled(&api, "stays", 1, LIMIT).map(drop)
    })?;
    let mut before = None;
    for runs in [FIRST_RUNS, RUNS] {
        let what = format!("{runs} tasks come and go");
        story.step(&what, || {
            let job = json!({"MaxConcurrent": AT_ONCE, "TotalCompletions": runs});
            let brief = on_it("brief").runs("exit 0").restarts("none");
            brief
                .with("/Mode", json!({"ReplicatedJob": job}))
                .create(&api)?;
            eventually(&what, 10 * LIMIT, || {
                // The response is large, so poll rarely to spare the manager.
                std::thread::sleep(Duration::from_millis(500));
                let mut ended = tasks(&api, "brief")?;
                ended.retain(|task| task["Status"]["State"] == "complete");
                ensure!(ended.len() == runs, "{} have", ended.len());
                Ok::<_, anyhow::Error>(())
            })?;
            api.delete("/services/brief")?;
            eventually("only one container is left", LIMIT, || {
                let left = insides(host)?.len();
                ensure!(left == 1, "{left} are there");
                Ok::<_, anyhow::Error>(())
            })
        })?;
        let now = match &before {
            // The daemon closes a task's files some time after its container has gone.
            None => eventually("the host is at rest", LIMIT, || {
                let first = things(host)?;
                std::thread::sleep(AT_REST);
                ensure!(things(host)? == first, "it had {first:#?}");
                Ok::<_, anyhow::Error>(first)
            })?,
            Some(before) => eventually("nothing is left of them", LIMIT, || {
                let now = things(host)?;
                ensure!(now.is_within(before), "{now:#?}\ninstead of {before:#?}");
                Ok::<_, anyhow::Error>(now)
            })?,
        };
        let (devices, files) = (now.devices.len(), now.files);
        println!(
            "    {devices} devices, {} mounts, {files:?} files",
            now.mounts
        );
        before = Some(now);
    }
    api.delete("/services/stays").map(drop)
}
