//! Tests that the commands which messages and the pages on failures advise exist, with their flags.

use clap::error::ErrorKind;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

/// Texts that begin with one of these are commands, also without the program's name or with Docker's.
const GROUPS: [&str; 5] = ["swarm ", "node ", "service ", "stack ", "volume "];

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path
            .file_stem()
            .is_some_and(|name| name == "tests" || name == "examples" || name == "web")
        {
            continue;
        }
        match path.is_dir() {
            true => sources(&path, found),
            false if path.extension().is_some_and(|it| it == "rs") => found.push(path),
            false => {}
        }
    }
}

/// A source without its comments and tests, and with each string on one line.
fn messages(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().map(str::trim_start);
    let lines = Vec::from_iter(lines.filter(|line| !line.starts_with("//")));
    lines.join("\n").replace("\\\n", "")
}

/// The texts between `quote` and the next one on its line, after `program`.
fn quoted<'a>(text: &'a str, quote: char, program: &str) -> Vec<&'a str> {
    let start = format!("{quote}{program}");
    let rests = text.match_indices(&start);
    let rests = rests.filter_map(|(at, _)| text[at + start.len()..].lines().next());
    let commands = rests.filter_map(|rest| Some(rest.split_once(quote)?.0));
    let is_command = |it: &&str| program == "starling " || GROUPS.iter().any(|g| it.starts_with(g));
    commands.filter(is_command).collect()
}

/// Why the command line does not know a command. Operands and values may be missing or be placeholders.
fn fault(command: &str) -> Option<ErrorKind> {
    let first_of_pipeline = command.split_whitespace().take_while(|it| *it != "|");
    let words = ["starling"].into_iter().chain(first_of_pipeline);
    let kind = crate::read(&Vec::from_iter(words.map(OsString::from)))
        .err()?
        .kind();
    let faults = [
        ErrorKind::InvalidSubcommand,
        ErrorKind::UnknownArgument,
        ErrorKind::ArgumentConflict,
    ];
    faults.contains(&kind).then_some(kind)
}

#[test]
fn every_command_that_a_message_or_a_page_on_failures_quotes_is_known() {
    assert!(fault("swarm repair").is_some() && fault("node rm --hard w1").is_some());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut commands = std::collections::BTreeMap::new();
    let mut files = Vec::new();
    sources(&root.join("crates"), &mut files);
    files.retain(|file| !file.ends_with("quoted_commands.rs"));
    for file in files {
        let text = messages(&fs::read_to_string(&file).unwrap());
        for program in ["starling ", "docker ", "{program} "] {
            let found = ['\'', '`'].map(|quote| quoted(&text, quote, program));
            // The command itself may be a placeholder.
            let found = found
                .concat()
                .into_iter()
                .filter(|it| it.starts_with(char::is_lowercase));
            commands.extend(found.map(|it| (it.to_owned(), file.clone())));
        }
    }
    for name in [
        "guides/troubleshooting.md",
        "guides/recover-managers.md",
        "concepts/failures.md",
    ] {
        let file = root.join("docs").join(name);
        let page = fs::read_to_string(&file).unwrap();
        let blocks = page.lines().filter_map(|it| it.strip_prefix("starling "));
        let inline = [quoted(&page, '`', "starling "), quoted(&page, '`', "")].concat();
        commands.extend(blocks.chain(inline).map(|it| (it.to_owned(), file.clone())));
    }

    assert!(commands.len() > 60, "{commands:?}");
    commands.retain(|command, _| fault(command).is_some());
    assert!(commands.is_empty(), "{commands:#?}");
}
