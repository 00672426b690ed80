//! The module that each mutated crate gets. It lets one build stand for all mutants.
#![allow(dead_code)]

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::{LazyLock, Mutex};

/// `GUARD VALUE`: that guard always has this value.
pub(crate) const FORCED: &str = "STARLING_MUTANT";
/// A file that gets a line `GUARD VALUE` for each value that a guard has.
pub(crate) const SEEN: &str = "STARLING_GUARDS_SEEN";

pub(crate) fn parse(line: &str) -> Option<(u64, bool)> {
    let (guard, value) = line.split_once(' ')?;
    Some((guard.parse().ok()?, value.parse().ok()?))
}

pub(crate) fn guard(id: u64, value: bool) -> bool {
    static MUTANT: LazyLock<Option<(u64, bool)>> =
        LazyLock::new(|| parse(&std::env::var(FORCED).ok()?));
    static FILE: LazyLock<Option<String>> = LazyLock::new(|| std::env::var(SEEN).ok());
    static WRITTEN: Mutex<BTreeSet<(u64, bool)>> = Mutex::new(BTreeSet::new());
    if let Some(path) = &*FILE
        && WRITTEN.lock().is_ok_and(|mut it| it.insert((id, value)))
        && let Ok(mut file) = std::fs::File::options().append(true).open(path)
    {
        // One write, so that the lines of several processes do not mix. A lost line can only make a mutant survive.
        let _ = file.write_all(format!("{id} {value}\n").as_bytes());
    }
    match *MUTANT {
        Some((forced, value)) if forced == id => value,
        _ => value,
    }
}

/// A guard that is the result of a check. Its value is whether the check has passed.
pub(crate) fn check<T, E>(id: u64, result: Result<T, E>) -> Result<(), E> {
    match guard(id, result.is_ok()) {
        true => Ok(()),
        false => result.map(drop),
    }
}
