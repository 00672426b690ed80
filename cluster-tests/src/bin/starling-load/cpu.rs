//! CPU time of the daemons under load.

use anyhow::{Context, Result};
use std::time::Duration;

/// The CPU time that these processes have used so far.
pub(crate) fn used(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| of_process(*pid)).sum()
}

/// User and system time of a process with all its threads: fields 14 and 15 of proc_pid_stat(5).
fn of_process(pid: u32) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    // The name, in parentheses, may hold anything.
    let (_, rest) = text.rsplit_once(')').context("no name in it")?;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let mut ticks = || -> Result<u64> { Ok(fields.next().context("too short")?.parse()?) };
    let total = ticks()? + ticks()?;
    let per_second = nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK)?;
    let per_second = per_second.context("the kernel has no clock ticks")?;
    Ok(Duration::from_secs_f64(total as f64 / per_second as f64))
}
