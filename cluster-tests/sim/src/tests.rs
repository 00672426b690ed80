//! Runs the simulator over many seeds: `STARLING_SEEDS=n` for more, `STARLING_SEED=n` for one with its trace.

use crate::{self as sim, Summary};
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

/// The default number of seeds. `scripts/slow sim` runs more.
const SEEDS: u64 = ENOUGH_SEEDS;
/// Additional seeds that once found a bug.
const REGRESSION_SEEDS: [u64; 89] = [
    249,
    302,
    343,
    360,
    664,
    867,
    1722,
    1741,
    5126,
    70_039,
    971_251_012,
    1_907_455_510,
    1_907_455_827,
    1_907_455_939,
    3_296_700_134,
    3_296_700_159,
    3_296_700_206,
    3_296_700_219,
    3_296_700_471,
    3_296_700_910,
    4_194_630_256,
    4_500_000_163,
    4_600_000_485,
    4_700_000_965,
    5_000_000_070,
    5_000_000_155,
    5_100_000_168,
    5_100_001_868,
    5_100_002_024,
    5_100_002_374,
    5_100_003_236,
    5_100_003_789,
    5_100_004_266,
    5_100_005_272,
    5_200_000_269,
    5_200_001_914,
    5_200_002_331,
    5_200_002_485,
    5_300_000_069,
    5_300_000_890,
    5_300_001_859,
    6_200_003_667,
    6_500_000_313,
    6_700_000_668,
    6_800_004_557,
    6_800_004_719,
    6_900_000_830,
    7_000_001_543,
    7_000_003_114,
    7_200_002_625,
    7_300_001_327,
    7_300_001_652,
    7_400_002_765,
    7_500_004_924,
    8_000_000_044,
    8_000_000_047,
    8_000_000_088,
    9_200_000_172,
    9_200_000_305,
    9_200_000_476,
    9_300_000_041,
    9_300_000_290,
    9_300_000_589,
    9_400_000_199,
    9_400_000_284,
    9_400_000_483,
    9_400_000_499,
    9_400_000_551,
    9_400_000_618,
    9_400_000_983,
    9_400_001_118,
    9_400_001_701,
    9_400_002_184,
    9_500_001_209,
    9_600_000_147,
    9_600_001_093,
    9_600_003_304,
    9_700_001_354,
    9_700_004_073,
    9_700_004_270,
    9_700_004_446,
    9_800_000_425,
    9_800_000_610,
    9_800_000_860,
    9_900_000_505,
    9_900_001_281,
    9_900_001_431,
    9_900_004_454,
    9_900_005_668,
];
/// The number of seeds that is enough to cover every kind of event.
const ENOUGH_SEEDS: u64 = 40;
/// The run stops after this many failures. `STARLING_FAILURES=n` overrides it.
const ENOUGH_FAILURES: u64 = 5;

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name}={text}: a number is wanted")),
    )
}

/// The seeds of a simulation: `STARLING_SEEDS` from `STARLING_FIRST_SEED` on, or only `STARLING_SEED`.
pub(crate) fn seeds(default: u64) -> Range<u64> {
    if let Some(seed) = env_number("STARLING_SEED") {
        return seed..seed + 1;
    }
    let first = env_number("STARLING_FIRST_SEED").unwrap_or(0);
    first..first + count_of_seeds(default)
}

/// The cost of a seed differs widely, so `STARLING_SEED_FACTOR` multiplies each simulation's own number.
fn count_of_seeds(default: u64) -> u64 {
    let factor = env_number("STARLING_SEED_FACTOR").unwrap_or(1);
    env_number("STARLING_SEEDS").unwrap_or(default * factor)
}

/// Runs one seed with its trace, to investigate a failure.
fn run_one_seed(seed: u64) {
    match sim::run_traced(seed, usize::MAX) {
        Ok(summary) => println!("seed {seed}: {summary:?}"),
        Err(failure) => panic!("{failure}"),
    }
}

/// Checks that the runs still exercise every rule, which they would not if requests were refused.
fn assert_all_events_occurred(total: &Summary) {
    let counts = [
        total.completed,
        total.paused,
        total.taken_back,
        total.rolled_back,
        total.promoted,
        total.overdue,
        total.completions,
        total.unhealthy,
        total.evicted,
        total.delayed,
        total.marked,
        total.turns,
        total.hops,
        total.claimed,
        total.adopted,
        total.claims_given_up,
        total.moved,
        total.unmoved,
        total.pruned,
        total.stopped_for_backup,
        total.scheduled,
        total.skipped,
        total.mistaken,
        total.floated,
        total.interrupted,
        total.stranded,
        total.snapshots,
        total.unknown_committed,
        total.unknown_lost,
    ];
    assert!(counts.iter().all(|count| *count > 0), "{total:?}");
}

#[test]
fn the_rules_hold_on_every_seed() {
    if let Some(seed) = env_number("STARLING_SEED") {
        return run_one_seed(seed);
    }
    let seeds = count_of_seeds(SEEDS);
    let first = env_number("STARLING_FIRST_SEED").unwrap_or(0);
    let enough = env_number("STARLING_FAILURES").unwrap_or(ENOUGH_FAILURES);
    let started = Instant::now();
    let next = AtomicU64::new(first);
    let stop = AtomicBool::new(false);
    let total = Mutex::new(Summary::default());
    let failures = Mutex::new(Vec::new());
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + seeds {
                        return;
                    }
                    match sim::run(seed) {
                        Ok(summary) => {
                            assert!(summary.requests >= 200, "seed {seed}: {summary:?}");
                            assert!(summary.faults >= 20, "seed {seed}: {summary:?}");
                            *total.lock().expect("no panic") += &summary;
                        }
                        Err(failure) => {
                            let mut failures = failures.lock().expect("no panic");
                            failures.push(failure);
                            stop.store(failures.len() as u64 >= enough, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    let total = total.into_inner().expect("no panic");
    println!(
        "{seeds} seeds in {:.1} s: {total:?}",
        started.elapsed().as_secs_f64()
    );
    let failures = failures.into_inner().expect("no panic");
    if failures.is_empty() && seeds >= ENOUGH_SEEDS {
        assert_all_events_occurred(&total);
    }
    for failure in failures.iter().skip(1) {
        println!("seed {}: {}", failure.seed, failure.what);
    }
    if let Some(failure) = failures.first() {
        panic!("{failure}");
    }
}

#[test]
fn the_rules_hold_on_seeds_that_once_failed() {
    for seed in REGRESSION_SEEDS {
        if let Err(failure) = sim::run(seed) {
            panic!("{failure}");
        }
    }
}

/// Runs each scenario in `scripts`; `STARLING_SCRIPT=name` selects one.
#[test]
fn the_scripts_have_their_expected_results() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts");
    let only = std::env::var("STARLING_SCRIPT").ok();
    let mut failures = Vec::new();
    let mut count = 0;
    for file in std::fs::read_dir(folder).expect("the folder is there") {
        let path = file.expect("it can be read").path();
        let name = path.file_stem().expect("a file has a name");
        if only.as_deref().is_some_and(|only| name != only) {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("it can be read");
        count += 1;
        if let Err(failure) = sim::run_script(&text) {
            failures.push(format!("{failure}in {}\n", path.display()));
        }
    }
    assert!(count > 0, "{folder} has no such scripts");
    assert!(failures.is_empty(), "{}", failures.concat());
}

#[test]
fn a_seed_is_deterministic() {
    for seed in [1, 78] {
        let [a, b] = [sim::run(seed), sim::run(seed)].map(|r| r.map(|s| format!("{s:?}")));
        assert_eq!(a.map_err(|e| e.what), b.map_err(|e| e.what));
    }
}
