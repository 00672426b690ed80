//! Many runs leave nothing behind.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};

use crate::calls::{parallel, shell};

/// Flags of the runs, taken in turn.
const KINDS: [&str; 6] = [
    "",
    "--network none -i",
    "--network own -p 80",
    "-v /data --tmpfs /t -m 64m",
    "-t --init",
    "--network host --read-only",
];
/// The kernel takes namespaces down, and the daemon deletes files, some time after a container's end.
const SETTLING: Duration = Duration::from_secs(90);

pub(crate) fn soak() -> Result<()> {
    let story = Story::begin("runs that leave nothing");
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    host.cli_words("network create own", &[])?;
    let run = |number: usize, script: &str| {
        let line = format!("run --rm {} {IMAGE} sh -c", KINDS[number % KINDS.len()]);
        let said = host.cli_words(&line, &[&format!("{script}; echo {number}")])?;
        ensure!(
            said == number.to_string(),
            "{line}: run {number} said {said:?}"
        );
        Ok(())
    };
    let before = story.step("what is made only once", || {
        parallel(1, 2 * KINDS.len(), |number| run(number, "true"))?;
        eventually("the host is at rest", SETTLING, || {
            let first = things(host)?;
            std::thread::sleep(Duration::from_secs(2));
            ensure!(things(host)? == first, "it had {first:?}");
            Ok(first)
        })
    })?;
    println!("    {before:?}");
    for (what, threads, count, script) in [
        ("2,000 runs in a row", 1, 2000, "true"),
        ("200 at once", 200, 200, "sleep 10"),
    ] {
        story.step(what, || {
            parallel(threads, count, |number| run(number, script))
        })?;
        eventually("nothing is left", SETTLING, || {
            let now = things(host)?;
            ensure!(now == before, "{now:?} instead of {before:?}");
            Ok(())
        })?;
    }
    story.end("nothing is left");
    cluster.take_down()
}

/// Counts the host's resources of each kind. A process, a mount or a descriptor keeps a namespace alive.
fn things(host: &Host) -> Result<BTreeMap<&'static str, usize>> {
    let mut things = BTreeMap::from([("processes", host.processes().len())]);
    for (what, process) in [
        (
            "descriptors of the daemon",
            host.daemon().context("no daemon")?,
        ),
        ("descriptors of the supervisor", host.supervisor()?.id),
    ] {
        things.insert(
            what,
            std::fs::read_dir(format!("/proc/{}/fd", process.pid))?.count(),
        );
    }
    // The audit log has a record of each run, up to its own limit.
    let data = format!("{}/data", host.dir().display());
    let files = format!("find {data} /run/starling -not -path '{data}/audit/*'");
    let groups = format!(
        "find /sys/fs/cgroup -type d -path '*{}/*' | wc -l",
        host.cgroup()
    );
    for (what, script) in [
        ("mounts", "wc -l </proc/self/mountinfo"),
        ("devices", "ip -o link | wc -l"),
        ("words of rules", "nft list ruleset | wc -w"),
        ("cgroups", &groups),
        ("files", &format!("{files} | wc -l")),
        (
            "bytes",
            &format!("{files} -type f -printf '%s\\n' | awk '{{n += $1}} END {{print n}}'"),
        ),
    ] {
        things.insert(what, shell(host, script)?.parse()?);
    }
    Ok(things)
}
