//! Speed limits, which are meaningful only on an idle machine.

use std::time::Duration;

/// Set by the cases of `scripts/slow` that enforce limits. `tidy` checks that each limit has such a case.
const ENFORCE: &str = "STARLING_CHECK_SPEED";

/// Prints how long `what` took. Panics if that is `limit` or more, but only in such a case, because the gate runs
/// tests concurrently and checks only order and outcome.
#[track_caller]
pub fn expect_within(what: &str, took: Duration, limit: Duration) {
    let line = format!("{what} took {took:.2?}; the limit is {limit:.2?}");
    println!("{line}");
    assert!(
        took < limit || std::env::var_os(ENFORCE).is_none(),
        "{line}"
    );
}
