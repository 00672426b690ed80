//! What `/proc` says about a container's processes. A process that has exited has no children and no signals.

use std::fs;
use std::io;
use std::path::PathBuf;

/// The most processes that one walk visits, so that a fork bomb cannot occupy the caller.
const MAX_PROCESSES: usize = 4096;

/// The entries of a directory whose names are numbers.
fn numbers(directory: &str) -> Vec<i32> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    Vec::from_iter(entries.filter_map(|it| it.file_name().to_str()?.parse().ok()))
}

/// The directory of each thread.
pub(crate) fn threads(pid: i32) -> impl Iterator<Item = PathBuf> {
    let all = numbers(&format!("/proc/{pid}/task")).into_iter();
    all.map(move |thread| format!("/proc/{pid}/task/{thread}").into())
}

/// A field of `/proc/PID/stat`, counted from the one after the name.
fn stat(pid: i32, field: usize) -> Option<String> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    Some(stat.rsplit_once(") ")?.1.split(' ').nth(field)?.to_owned())
}

/// Whether the process exists and is not a zombie.
pub(crate) fn is_alive(pid: i32) -> bool {
    stat(pid, 0).is_some_and(|state| state != "Z")
}

/// The children of all threads, including zombies. Those of one thread are in the order of their creation.
pub(crate) fn children(pid: i32) -> Vec<i32> {
    // Without `CONFIG_PROC_CHILDREN`, all processes of the host must be read.
    if fs::metadata("/proc/thread-self/children").is_err() {
        let (mut all, parent) = (numbers("/proc"), Some(pid.to_string()));
        all.retain(|it| stat(*it, 1) == parent);
        return all;
    }
    let lists = threads(pid).filter_map(|it| fs::read_to_string(it.join("children")).ok());
    let lists = Vec::from_iter(lists);
    let words = lists.iter().flat_map(|list| list.split_whitespace());
    // To `kill`, a number below 2 means many processes.
    Vec::from_iter(words.filter_map(|it| it.parse().ok()).filter(|it| *it > 1))
}

/// The process and its descendants, each after its parent.
pub(crate) fn tree(pid: i32) -> Vec<i32> {
    let (mut all, mut at) = (vec![pid], 0);
    while at < all.len() && all.len() < MAX_PROCESSES {
        all.extend(children(all[at]));
        at += 1;
    }
    all
}

/// Whether the signal is in one of these sets of `/proc/PID/status`, such as `SigCgt`.
pub(crate) fn has_signal(pid: i32, sets: &[&str], signal: i32) -> io::Result<bool> {
    let status = fs::read(format!("/proc/{pid}/status"))?;
    let status = String::from_utf8_lossy(&status);
    let bit = u32::try_from(signal - 1).ok();
    let bit = bit.and_then(|it| 1_u64.checked_shl(it)).unwrap_or(0);
    let mut lines = status.lines().filter_map(|line| line.split_once(":\t"));
    Ok(lines.any(|(name, mask)| {
        sets.contains(&name) && u64::from_str_radix(mask, 16).is_ok_and(|it| it & bit != 0)
    }))
}
