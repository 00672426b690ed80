//! Randomly mutates valid Dockerfiles and ignore files. They may be rejected, but must not cause a panic, and accepted
//! ones must be consistent.

use dockerfile::{Dockerfile, Input, Op, Options, Patterns};

use crate::transcript::{read, solve};

/// The number of cases per target in a regular test run. They take a few seconds.
const CASES: u64 = 3000;
pub(crate) const PIECES: &[&str] = &[
    " ",
    " ",
    "\t",
    "\n",
    "\r",
    "\\",
    "\\\n",
    "`",
    "\"",
    "'",
    "#",
    "=",
    ",",
    "--",
    "a",
    "a=b",
    "é",
    "\u{a0}",
    "0",
    "-",
    "$",
    "$A",
    "${A",
    "}",
    ":-",
    "%",
    "/",
    "/./",
    "..",
    "*",
    "**",
    "?",
    "!",
    "[",
    "]",
    "[\"a\"]",
    "<<",
    "<<E",
    "\nE\n",
    "$((",
    "--from=",
    "--mount=",
    "CMD ",
    "\nFROM a AS a\n",
    "\nONBUILD ",
    "\n# check=skip=all\n",
];

struct Rng(u64);

impl Rng {
    /// Uses SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % bound
    }

    fn damage(&mut self, text: &str) -> Vec<u8> {
        let mut bytes = text.as_bytes().to_vec();
        for _ in 0..=self.below(4) {
            let at = self.below(bytes.len() + 1);
            let end = bytes.len().min(at + self.below(3));
            let new = match self.below(16) {
                0 => vec![self.below(256) as u8],
                1 | 2 => Vec::new(),
                _ => PIECES[self.below(PIECES.len())].into(),
            };
            bytes.splice(at..end, new);
        }
        bytes
    }
}

fn fuzz(case: impl Fn(&mut Rng) -> bool) {
    test_support::fuzz(CASES, |seed| case(&mut Rng(seed)));
}

/// Checks the invariants that hold for any file, and returns whether it has a plan.
pub(crate) fn check_invariants(bytes: &[u8], options: &Options) -> bool {
    let Ok(file) = Dockerfile::parse(bytes) else {
        return false;
    };
    let printed = file.to_string();
    assert!(
        Dockerfile::parse(printed.as_bytes()) == Ok(file),
        "{:?} is printed as {printed:?}",
        String::from_utf8_lossy(bytes)
    );
    let Ok((plan, _)) = solve(bytes, options) else {
        return false;
    };
    for (index, step) in plan.steps.iter().enumerate() {
        for input in step.sources().into_iter().chain([&step.parent]) {
            match input {
                Input::Scratch => {}
                Input::Step(earlier) => assert!(*earlier < index),
                context => assert!(
                    plan.paths[context]
                        .iter()
                        .all(|path| path.split('/').all(|part| part != ".." && !part.is_empty()))
                ),
            }
        }
    }
    // The history names the target's layers, each once and in order.
    let mut root = &plan.target.root;
    for step in plan
        .target
        .history
        .iter()
        .rev()
        .filter_map(|entry| entry.step)
    {
        assert_eq!(*root, Input::Step(step));
        root = &plan.steps[step].parent;
    }
    let bottom = match root {
        Input::Step(step) => Some(plan.steps[*step].op.clone()),
        _ => None,
    };
    assert_eq!(bottom, plan.target.base.map(Op::Image));
    true
}

pub(crate) fn check_walk(patterns: &Patterns, above: &str, below: &str) {
    if patterns.matches(&format!("{above}/{below}")) {
        assert!(patterns.may_match_below(above));
    } else {
        assert!(!patterns.may_skip(above));
    }
}

#[test]
fn dockerfiles() {
    let mut good = crate::scenarios::all();
    good.retain(|scenario| !scenario.expected.starts_with("error"));
    fuzz(|rng| {
        let (options, _, file) = read(&good[rng.below(good.len())].given);
        check_invariants(&rng.damage(file), &options)
    });
}

#[test]
fn ignore_files() {
    fuzz(|rng| {
        let Ok(patterns) = Patterns::parse_ignore_file(
            &rng.damage("# why\n**/*.o\n/a/\n!a/[b-d]?\nb/**\n!b/\\*\n"),
        ) else {
            return false;
        };
        for above in ["a", "b", "a/bc", "é.o"] {
            for below in ["a", "bc", "*", "a/x.o"] {
                check_walk(&patterns, above, below);
            }
        }
        true
    });
}
