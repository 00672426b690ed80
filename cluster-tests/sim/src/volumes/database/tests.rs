//! Runs the simulation of volumes over many seeds, and checks that they reach what the rules are about.

use super::World;
use crate::Counts;

/// The default number of seeds. `scripts/slow sim` runs more.
const SEEDS: u64 = 64;

/// Additional seeds that once failed.
const REGRESSION_SEEDS: [u64; 38] = [
    1_907_455_149,
    1_907_455_784,
    1_907_455_844,
    1_907_455_950,
    1_907_456_081,
    3_296_700_613,
    3_296_700_771,
    3_296_701_038,
    3_296_701_094,
    3_296_701_341,
    4_200_000_267,
    4_200_000_463,
    4_200_000_523,
    4_400_000_014,
    4_600_000_175,
    4_800_000_288,
    5_400_000_007,
    5_400_000_153,
    5_400_000_298,
    5_400_001_090,
    5_400_001_993,
    5_400_003_039,
    5_500_000_873,
    5_500_002_686,
    5_500_003_264,
    5_500_003_438,
    5_600_000_143,
    5_600_003_932,
    5_600_004_026,
    5_700_001_770,
    5_800_003_696,
    5_900_002_075,
    5_900_004_876,
    6_000_000_673,
    6_100_001_319,
    6_300_001_135,
    6_400_002_059,
    9_900_002_633,
];

/// What the default seeds must contain.
const EVENTS: &[&str] = &[
    "an overruled host writes",
    "checked",
    "chosen",
    "claimed a report",
    "deleted a standby",
    "deleted a superseded copy",
    "deleted an unwanted standby",
    "discarded",
    "ended a failover",
    "expired",
    "failover failed",
    "paused",
    "granted by a standby",
    "joined",
    "move failed in its pause",
    "moved without rounds",
    "not reserved",
    "failed over for a dead disk",
    "pruned",
    "given up",
    "remedy: activate",
    "remedy: claim",
    "remedy: disk",
    "remedy: failover",
    "remedy: move",
    "remedy: restore",
    "removed",
    "retired a sealed copy",
    "retired a standby",
    "retired a stray",
    "retired for a move",
    "retired the copy of a failed move",
    "revoked",
    "started",
    "stopped for a backup",
];

/// Further events, each with the circumstances in which it must occur besides [`ALWAYS`].
const COMBINATIONS: &[(&str, &[&str])] = &[
    ("moved", &[]),
    ("moved by rounds", &[]),
    ("failed over automatically", &["backup", "shutdown"]),
    ("handed over", &["shutdown"]),
    ("backed up", &["move", "shutdown"]),
    ("imported", &["backup", "doubt", "shutdown"]),
    ("taken over", &["doubt"]),
    ("restored", &["backup", "failover", "move", "shutdown"]),
    ("shut down", &["backup", "failover", "move"]),
    ("lost the volume", &["backup", "move"]),
];
const ALWAYS: [&str; 4] = ["dead disk", "lease", "one-way partition", "restored swarm"];

fn assert_all_occurred(total: &Counts) {
    let combinations = COMBINATIONS.iter().flat_map(|(event, own)| {
        (ALWAYS.iter().chain(*own)).map(|circumstance| (*event, *circumstance))
    });
    let wanted = EVENTS.iter().map(|event| (*event, "")).chain(combinations);
    let missing = Vec::from_iter(wanted.filter(|key| !total.contains_key(key)));
    assert!(missing.is_empty(), "these never occurred: {missing:?}");
}

#[test]
fn the_rules_of_volumes_hold_under_all_faults() {
    let (mut total, mut failures) = (Counts::new(), Vec::new());
    let seeds = crate::tests::seeds(SEEDS);
    let is_full = seeds.start == 0 && seeds.end >= SEEDS;
    for seed in seeds {
        match crate::run_volumes(seed) {
            Ok(counts) => {
                for (key, count) in counts {
                    *total.entry(key).or_default() += count;
                }
            }
            Err(failure) => failures.push(failure),
        }
    }
    println!("{total:?}");
    for failure in failures.iter().skip(1) {
        println!("seed {}: {}", failure.seed, failure.what);
    }
    if let Some(failure) = failures.first() {
        panic!("{failure}");
    }
    if is_full {
        assert_all_occurred(&total);
    }
}

#[test]
fn the_rules_of_volumes_hold_on_seeds_that_once_failed() {
    for seed in REGRESSION_SEEDS {
        if let Err(failure) = crate::run_volumes(seed) {
            panic!("{failure}");
        }
    }
}

#[test]
fn a_slow_failover_is_rejected() {
    for (delay, is_accepted) in [("15s", true), ("25s", false)] {
        let mut world = World::new(0);
        world.ask_for_standbys(Some(1), &format!("auto,failover-after={delay}"));
        world.bring_back(true);
        world.pass(40);
        assert_eq!(world.hosts.violation, None);
        world.check_failover();
        match world.hosts.violation {
            None => assert!(is_accepted, "the rule accepts too much"),
            Some(what) => assert!(!is_accepted && what.contains("no standby has"), "{what}"),
        }
    }
}
