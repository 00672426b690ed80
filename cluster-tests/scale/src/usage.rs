//! What a process uses of the machine.

use anyhow::{Context, Result};
use nix::unistd::{SysconfVar, sysconf};
use std::fs;
use std::path::Path;

const MIB: f64 = 1024.0 * 1024.0;

/// User and system time of all its threads: fields 14 and 15 of proc_pid_stat(5).
pub(crate) fn cpu_seconds(pid: i32) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, rest) = text.rsplit_once(')').context("a process without a name")?;
    let fields = rest.split_ascii_whitespace().skip(11).take(2);
    let ticks: f64 = fields.map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    let per_second = sysconf(SysconfVar::CLK_TCK)?.context("the kernel has no clock ticks")?;
    Ok(ticks / per_second as f64)
}

/// A size in proc_pid_status(5), such as `VmRSS`.
pub(crate) fn memory_mib(pid: i32, field: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_ascii_whitespace().nth(1));
    let kib: f64 = kib.with_context(|| format!("no {field}"))?.parse()?;
    Ok(kib * 1024.0 / MIB)
}

/// The size of the files in a directory. A file that is deleted meanwhile counts as empty.
pub(crate) fn disk_mib(dir: &Path) -> Result<f64> {
    let files = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
    Ok(sizes.sum::<u64>() as f64 / MIB)
}
