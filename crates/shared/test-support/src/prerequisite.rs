//! Checks that cannot run on this machine.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

/// The variable that names the file from which `scripts/verify` lists the skipped checks at the end.
const REPORT: &str = "STARLING_NOT_CHECKED";
/// The variable that names a directory with a subdirectory for each released version.
const RELEASES: &str = "STARLING_RELEASES";

/// Records that the calling test skips a check because a prerequisite is missing. The gate lists the test with
/// `reason` and does not count it as passed. `name` is one word for the prerequisite: CI fails unless
/// `.ci/allowed-skips` lists it.
#[track_caller]
pub fn not_checked(name: &str, reason: &str) {
    let file = std::panic::Location::caller().file();
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("?");
    let line = format!("{name} {file} {test}: {reason}\n");
    eprint!("NOT CHECKED {line}");
    if let Some(path) = std::env::var_os(REPORT) {
        let report = OpenOptions::new().create(true).append(true).open(path);
        // Use a single write, so that the lines of concurrent tests do not interleave.
        let written = report.and_then(|mut report| report.write_all(line.as_bytes()));
        written.unwrap_or_else(|error| panic!("cannot write to the file in {REPORT}: {error}"));
    }
}

/// The binary of a released version. If it is missing, the test is [`not_checked`].
#[track_caller]
pub fn released(version: &str) -> Option<PathBuf> {
    let path =
        std::env::var_os(RELEASES).map(|all| PathBuf::from(all).join(version).join("starling"));
    let found = path.filter(|path| path.is_file());
    if found.is_none() {
        let reason = format!("{RELEASES} has no {version}/starling: run scripts/released-binaries");
        not_checked("released-binary", &reason);
    }
    found
}
