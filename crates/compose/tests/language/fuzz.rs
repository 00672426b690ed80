//! The loader, fed with the scenarios' files damaged by chance. It may refuse, but not panic, and what it accepts must be
//! printed and loaded again.
//!
//! They take a tenth of `STARLING_FUZZ_SECONDS`; `STARLING_SEED` runs the one case that a failure names.

use std::panic::{RefUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use compose::{Loaded, Texts};

use super::load;

/// The part of the time that each of the two tests gets.
const SHARE: u32 = 20;
/// Cases that run however slow the machine is: enough for both outcomes.
const LEAST_CASES: u64 = 300;
const SCENARIOS: [&str; 2] = [
    include_str!("scenarios/files.txt"),
    include_str!("scenarios/stacks.txt"),
];
const PIECES: &str = "\n|  |\t|\r|: |:|- |[|]|{|}|,|\"|'|\\|#|=|$|${|${A:-|&a |*a|<<: |!reset |!override |? |>|~|\n---\n|/|..|ü|\0|0|-1|99999999999999999999";

/// One of the files whose names end so.
fn damaged(ending: &str, mut seed: u64) -> String {
    // SplitMix64.
    let mut below = |end: usize| {
        seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % end as u64) as usize
    };
    let parts = SCENARIOS
        .iter()
        .flat_map(|it| it.split("\n--- "))
        .filter_map(|it| it.split_once('\n'));
    let files: Vec<_> = parts
        .filter(|it| it.0.ends_with(ending) && !it.0.starts_with(['$', '=']))
        .collect();
    let pieces: Vec<_> = PIECES.split('|').chain(["|", ""]).collect();
    let mut text: Vec<char> = files[below(files.len())].1.chars().collect();
    for _ in 0..=below(3) {
        let start = below(text.len() + 1);
        let end = text.len().min(start + [0, 0, 1, 8][below(4)]);
        text.splice(start..end, pieces[below(pieces.len())].chars());
    }
    String::from_iter(text)
}

fn fuzz(ending: &str, load: impl Fn(&str) -> Option<Loaded> + RefUnwindSafe) {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().expect(name))
    };
    let is_accepted = |seed| {
        let text = damaged(ending, seed);
        let outcome = catch_unwind(|| {
            let project = load(&text)?.project;
            super::properties::assert_prints_and_loads(&project);
            Some(compose::stack::convert(
                &project,
                &Texts::new(),
                &mut Vec::new(),
            ))
        });
        outcome
            .unwrap_or_else(|_| panic!("again with STARLING_SEED={seed}:\n{text}"))
            .is_some()
    };
    if let Some(seed) = setting("STARLING_SEED") {
        is_accepted(seed);
        return;
    }
    let end =
        Instant::now() + Duration::from_secs(setting("STARLING_FUZZ_SECONDS").unwrap_or(2)) / SHARE;
    let (first, mut cases, mut accepted) = (setting("STARLING_FUZZ_FROM").unwrap_or(0), 0, 0);
    while cases < LEAST_CASES || Instant::now() < end {
        accepted += u64::from(is_accepted(first + cases));
        cases += 1;
    }
    println!("{cases} cases, {accepted} accepted");
    assert!(0 < accepted && accepted < cases, "the cases are all alike");
}

#[test]
fn yaml() {
    fuzz(".yaml", |text| {
        load(&[("compose.yaml", text), (".env", "A=a\nN=1\nTAG=1")]).ok()
    });
}

#[test]
fn dotenv() {
    let yaml = "services: {web: {image: web, env_file: a.env}}";
    fuzz(".env", |text| {
        load(&[("compose.yaml", yaml), ("a.env", text)]).ok()
    });
}
