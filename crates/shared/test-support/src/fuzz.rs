//! Runs a fuzz target over consecutive seeds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Runs `case` for the seeds from 0 to `cases`. It returns whether its input was accepted; both outcomes must occur.
///
/// `STARLING_SEED` runs the single case that a failure reports. `scripts/slow fuzz` sets `STARLING_FUZZ_FROM`, the first
/// seed, and `STARLING_FUZZ_SECONDS`, the time for which each target runs.
pub fn fuzz(cases: u64, case: impl Fn(u64) -> bool) {
    if let Some(seed) = setting("STARLING_SEED") {
        case(seed);
        return;
    }
    let end = Instant::now() + Duration::from_secs(setting("STARLING_FUZZ_SECONDS").unwrap_or(0));
    let (first, mut done, mut accepted) = (setting("STARLING_FUZZ_FROM").unwrap_or(0), 0, 0);
    while done < cases || Instant::now() < end {
        let seed = first + done;
        let outcome = catch_unwind(AssertUnwindSafe(|| case(seed)));
        accepted +=
            u64::from(outcome.unwrap_or_else(|_| panic!("again with STARLING_SEED={seed}")));
        done += 1;
    }
    println!("{done} cases, {accepted} accepted");
    assert!(
        0 < accepted && accepted < done,
        "the cases were all accepted or all rejected"
    );
}

fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text}: a number is expected")))
}
