//! Gives a host a small disk of its own, which can be slowed down and filled without affecting the machine.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_tests::hosts::Host;

use crate::run::shell;

/// Several times what a daemon needs in this run.
const SIZE: &str = "256M";
/// A sync of the Raft log then takes as long as a heartbeat or several.
const SLOW_WRITES_PER_SECOND: u32 = 10;
/// Eight writes take longer than this on the slow disk, and milliseconds otherwise.
const SLOW_PROBE: Duration = Duration::from_millis(500);
pub(crate) const NO_SPACE: &str = "No space left on device";

/// Mounts ext4 on the data root. The mount and its loop device end with the host's mount namespace.
pub(crate) fn mount(host: &Host) -> Result<()> {
    let script = format!("mke2fs -q -t ext4 -b 4096 -m 0 disk {SIZE}; mount -o loop disk data");
    shell(host, &script).map(drop)
}

/// Returns whether writes are slow now.
pub(crate) fn slow_down(host: &Host) -> Result<bool> {
    throttle(host, Some(SLOW_WRITES_PER_SECOND))?;
    let start = Instant::now();
    shell(
        host,
        "dd if=/dev/zero of=data/probe bs=4k count=8 oflag=direct; rm data/probe",
    )?;
    Ok(start.elapsed() >= SLOW_PROBE)
}

pub(crate) fn speed_up(host: &Host) -> Result<()> {
    throttle(host, None)
}

/// Limits the writes of the host's own processes to its disk, with either version of cgroups.
fn throttle(host: &Host, writes_per_second: Option<u32>) -> Result<()> {
    let device = shell(host, "mountpoint -d data")?;
    let group = format!("{}/sys", host.cgroup());
    let version_1 = format!("/sys/fs/cgroup/blkio{group}/blkio.throttle.write_iops_device");
    let (file, limit) = if Path::new(&version_1).exists() {
        (version_1, writes_per_second.unwrap_or(0).to_string())
    } else {
        let limit = writes_per_second.map_or("max".to_owned(), |limit| limit.to_string());
        (
            format!("/sys/fs/cgroup{group}/io.max"),
            format!("wiops={limit}"),
        )
    };
    fs::write(&file, format!("{device} {limit}")).with_context(|| format!("cannot write {file}"))
}

/// Returns whether a write has failed for lack of space.
pub(crate) fn fill(host: &Host) -> Result<bool> {
    // `fallocate` takes nearly all of the space without writing it, and fails.
    let script = format!(
        "mountpoint -q data; fallocate -l {SIZE} data/ballast || true
         dd if=/dev/zero of=data/ballast-rest bs=4k 2>&1 || true"
    );
    Ok(shell(host, &script)?.contains(NO_SPACE))
}

pub(crate) fn free(host: &Host) -> Result<()> {
    shell(host, "rm -f data/ballast data/ballast-rest").map(drop)
}
