//! The texts in `tests/scenarios`: `=== name`, a Dockerfile, `---`, its transcript.
//! With `STARLING_REWRITE` set, the transcripts are rewritten, to be reviewed in the diff.

use std::fs;
use std::path::PathBuf;

use crate::transcript::{read, transcript};

pub(crate) struct Scenario {
    file: PathBuf,
    pub(crate) name: String,
    pub(crate) given: String,
    pub(crate) expected: String,
}

pub(crate) fn all() -> Vec<Scenario> {
    let mut all = Vec::new();
    for entry in fs::read_dir("tests/scenarios").unwrap() {
        let file = entry.unwrap().path();
        for text in fs::read_to_string(&file).unwrap().split("=== ").skip(1) {
            let (name, text) = text.split_once('\n').unwrap();
            let (given, expected) = text.split_once("---\n").unwrap_or((text, ""));
            all.push(Scenario {
                file: file.clone(),
                name: name.into(),
                given: given.into(),
                expected: expected.trim_end().into(),
            });
        }
    }
    all.sort_by_key(|scenario| scenario.file.clone());
    all
}

#[test]
fn each_scenario_matches_its_transcript() {
    let rewrite = std::env::var_os("STARLING_REWRITE").is_some();
    for scenarios in all().chunk_by(|a, b| a.file == b.file) {
        let mut texts = Vec::new();
        for Scenario {
            name,
            given,
            expected,
            ..
        } in scenarios
        {
            let (options, show, file) = read(given);
            let got = transcript(file.as_bytes(), &options, show);
            assert!(
                rewrite || got.trim_end() == expected,
                "{name}: expected\n{expected}\ngot\n{got}"
            );
            texts.push(format!("=== {name}\n{given}---\n{got}"));
        }
        if rewrite {
            fs::write(&scenarios[0].file, texts.join("\n")).unwrap();
        }
    }
}

#[test]
fn the_manual_names_a_scenario_for_each_instruction_and_flag() {
    let (all, manual) = (
        all(),
        include_str!("../../../../../docs/reference/dockerfile.md"),
    );
    let rows: Vec<Vec<&str>> = manual
        .lines()
        .filter(|line| line.starts_with("| `"))
        .map(|line| {
            line.split('|')
                .map(|cell| cell.trim_matches([' ', '`']))
                .collect()
        })
        .collect();
    let rows: Vec<_> = rows
        .iter()
        .flat_map(|row| row[1].split("`, `").map(move |what| (what, row[2], row[3])))
        .collect();
    for &(what, name, note) in &rows {
        let scenario = all
            .iter()
            .find(|it| it.name == name)
            .unwrap_or_else(|| panic!("no scenario {name}"));
        let uses = |line: &str| what.split(' ').all(|word| line.contains(word));
        assert!(scenario.given.lines().any(uses), "{name} has no {what}");
        assert_eq!(
            scenario.expected.starts_with("error"),
            note.starts_with("Refused"),
            "{what}"
        );
    }
    for (name, flags) in dockerfile::INSTRUCTIONS {
        for what in flags
            .iter()
            .map(|flag| format!("{name} --{flag}"))
            .chain([name.to_owned()])
        {
            assert!(rows.iter().any(|row| row.0 == what), "no row for {what}");
        }
    }
}
