//! Makes a release store one object of each kind, for `tests/swarm/released.rs`. `scripts/release` runs it, as root:
//!
//!     cargo run -p cluster-tests --example store -- /path/to/released/starling cluster-tests/data/VERSION.json
//!
//! It writes what a client saw to that file, and the data root after a power loss to `VERSION.tar.gz` next to it. Those of
//! two hosts with protected stacks go to `VERSION.protected-HOST.tar.gz`. With the archive of a data root that was used by
//! hand as a third argument, it only writes what a client sees of that.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_tests::hosts::Daemon;
use cluster_tests::hosts::stored::{self, protected};

fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1).map(PathBuf::from);
    let usage = "usage: store BINARY FILE.json [USED.tar.xz]";
    let (binary, expected) = (args.next().context(usage)?, args.next().context(usage)?);
    let (used, args) = (args.next(), Vec::new());
    let daemon = Daemon::Starling { binary, args };
    let builder = stored::one_host().daemon(daemon.clone()).without_swarm();
    let cluster = match &used {
        Some(archive) => stored::open_used(builder, archive)?,
        None => builder.start()?,
    };
    let host = cluster.host("m1");
    if used.is_none() {
        stored::fill(&cluster)?;
    }
    let seen = stored::seen(&host.api())?;
    std::fs::write(&expected, serde_json::to_string_pretty(&seen)? + "\n")?;
    if used.is_none() {
        host.crash()?;
        stored::pack(&host.dir().join("data"), &expected.with_extension("tar.gz"))?;
        record_protected_stacks(daemon, &expected)?;
    }
    cluster.take_down()
}

fn record_protected_stacks(daemon: Daemon, expected: &Path) -> Result<()> {
    let cluster = protected::hosts().daemon(daemon).start()?;
    protected::fill(&cluster)?;
    cluster.crash_all()?;
    for host in cluster.hosts() {
        let archive = protected::archive(expected, host.name());
        stored::pack(&host.dir().join("data"), &archive)?;
    }
    cluster.take_down()
}
