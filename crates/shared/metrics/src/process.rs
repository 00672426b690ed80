//! The daemon's own usage, under the names that all Prometheus clients use. What cannot be read is left out.

use crate::{Labels, Page};
use std::fs;

/// USER_HZ on all supported architectures.
const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) fn write(page: &mut Page) {
    if let Some(seconds) = cpu_seconds() {
        let mut cpu = page.counters("process_cpu_seconds_total", "CPU time of the daemon");
        cpu.add(Labels::NONE, seconds);
    }
    if let Some(kib) = number_after("/proc/self/status", "VmRSS:") {
        let help = "Resident memory of the daemon";
        page.gauge("process_resident_memory_bytes", help, kib << 10);
    }
    if let Some(count) = descriptors() {
        page.gauge("process_open_fds", "Open descriptors of the daemon", count);
    }
    if let Some(limit) = number_after("/proc/self/limits", "Max open files") {
        page.gauge(
            "process_max_fds",
            "The daemon's limit of descriptors",
            limit,
        );
    }
}

fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // `utime` and `stime` are the 12th and 13th field after the name.
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
    Some(times.flat_map(str::parse::<f64>).sum::<f64>() / TICKS_PER_SECOND)
}

fn number_after(path: &str, key: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn descriptors() -> Option<u64> {
    // Since Linux 6.2 the directory's size is the count, which saves listing thousands of entries.
    match fs::metadata("/proc/self/fd").ok()?.len() {
        0 => Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64),
        count => Some(count),
    }
}
