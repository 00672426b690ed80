//! Feeds the loader randomly damaged scenario files. It may reject them but must not panic, and accepted input must
//! print and load again.

use std::panic::{RefUnwindSafe, catch_unwind};

use compose::{Loaded, Texts};

use super::load;

/// The cases per target in the gate, which take a few seconds.
const CASES: u64 = 1000;
const SCENARIOS: [&str; 3] = [
    include_str!("scenarios/docker-stacks.txt"),
    include_str!("scenarios/files.txt"),
    include_str!("scenarios/stacks.txt"),
];
const PIECES: &str = "\n|  |\t|\r|: |:|- |[|]|{|}|,|\"|'|\\|#|=|$|${|${A:-|&a |*a|<<: |!reset |!override |? |>|~|\n---\n|/|..|ü|\0|0|-1|99999999999999999999";

/// A damaged copy of one of the files whose names end with `ending`.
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
    test_support::fuzz(CASES, |seed| {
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
            .unwrap_or_else(|_| panic!("the input:\n{text}"))
            .is_some()
    });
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

#[test]
fn stack() {
    test_support::fuzz(CASES, |seed| {
        let files = [("/app/a.yaml", ".yaml"), ("/app/a.env", ".env")];
        let files = Texts::from(files.map(|(path, ending)| (path.into(), damaged(ending, seed))));
        let options = compose::Options {
            files: vec!["/app/a.yaml".into(); 2],
            is_stack: true,
            ..Default::default()
        };
        let print = |it: Loaded| it.project.document().for_stacks().to_yaml();
        let outcome = catch_unwind(|| compose::load(&options, &files).map(print));
        outcome
            .unwrap_or_else(|_| panic!("the input:\n{files:?}"))
            .is_ok()
    });
}
