//! Makes a release store one object of each kind, for `tests/swarm/released.rs`. `scripts/release` runs it, as root:
//!
//!     cargo run -p cluster-tests --example store -- /path/to/released/starling cluster-tests/data/VERSION.json
//!
//! It writes what a client saw to that file, and the data root after a power loss to `VERSION.tar.gz` next to it.

use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_tests::hosts::{Daemon, stored};

fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1).map(PathBuf::from);
    let usage = "usage: store BINARY FILE.json";
    let (binary, expected) = (args.next().context(usage)?, args.next().context(usage)?);
    let args = Vec::new();
    let daemon = Daemon::Starling { binary, args };
    let cluster = stored::one_host().daemon(daemon).without_swarm().start()?;
    stored::fill(&cluster)?;
    let host = cluster.host("m1");
    let seen = stored::seen(&host.api())?;
    std::fs::write(&expected, serde_json::to_string_pretty(&seen)? + "\n")?;
    host.crash()?;
    stored::pack(&host.dir().join("data"), &expected.with_extension("tar.gz"))?;
    cluster.take_down()
}
