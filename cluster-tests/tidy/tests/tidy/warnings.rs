//! A warning does not make a default safe. So each one is listed, with the reason why ignoring it is harmless.
//!
//! `cluster-tests/tidy/warnings` has a file for each crate, with lines of the form `FILE | START OF THE TEXT | REASON`.

mod scan;

use std::collections::BTreeSet;

use crate::architecture::code_lines;
use crate::support::{root, sources};
use scan::Scan;

const LISTS: &str = "cluster-tests/tidy/warnings";
/// The characters of a text that identify it in its file.
const START_LENGTH: usize = 60;
/// What stands for the reason in a line to add.
const NO_REASON: &str = "REASON";

/// The name of a list, and a line of it without the reason.
type Entry = (String, String);

/// `files` are paths in `crates`, with their content.
fn found(files: &[(String, String)]) -> BTreeSet<Entry> {
    let (mut places, mut scans) = (Vec::new(), Vec::new());
    for (path, content) in files {
        let Some((directory, file)) = path.split_once("/src/") else {
            continue;
        };
        let content = content.split("mod tests {\n").next().unwrap_or(content);
        let code = Vec::from_iter(code_lines(content).into_iter().map(|it| it.1)).join("\n");
        let is_test =
            path.contains("tests") || path.contains("test-support") || code.contains("\n#[test]");
        if file.ends_with(".rs") && !is_test {
            let name = directory.rsplit('/').next().unwrap_or(directory);
            places.push((name, file));
            // That crate makes the doctor's problems.
            scans.push(Scan::of(&code, name != "problems"));
        }
    }
    let mut all = BTreeSet::new();
    for ((name, file), texts) in places.into_iter().zip(scan::warnings(&scans)) {
        for text in texts {
            let start = String::from_iter(text.chars().take(START_LENGTH));
            all.insert((name.to_owned(), format!("{file} | {}", start.trim_end())));
        }
    }
    all
}

/// `lists` are the names of crates, with the content of their lists.
fn differences(found: &BTreeSet<Entry>, lists: &[(String, String)]) -> Vec<String> {
    let mut listed = BTreeSet::new();
    for (name, content) in lists {
        let lines = content.lines().filter_map(|it| it.rsplit_once(" | "));
        let reasoned = lines.filter(|it| !["", NO_REASON].contains(&it.1.trim()));
        listed.extend(reasoned.map(|it| (name.clone(), it.0.to_owned())));
    }
    let new = found.difference(&listed);
    let new = new.map(|(name, line)| format!("add to {name}.txt: {line} | {NO_REASON}"));
    let stale = listed.difference(found);
    new.chain(stale.map(|(name, line)| format!("remove from {name}.txt: {line}")))
        .collect()
}

#[test]
fn each_warning_is_listed_with_the_reason_why_it_is_harmless() {
    let below = |directory: &str| {
        let directory = root().join(directory);
        Vec::from_iter(sources().into_iter().filter_map(|(path, content)| {
            let path = path.strip_prefix(&directory).ok()?.to_str()?;
            Some((path.trim_end_matches(".txt").to_owned(), content))
        }))
    };
    let wrong = differences(&found(&below("crates")), &below(LISTS));
    assert!(
        wrong.is_empty(),
        "a warning of lost data, an open port, plain traffic or a wrong result must become the safe behaviour, or a refusal. For others, in {LISTS}:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn a_new_warning_and_a_stale_entry_are_rejected() {
    let code = r#"
const LOST: &str = "its data is lost";
fn deploy<'a>(warnings: &'a mut Vec<String>) -> Result<(), Error> {
    console.line("the stack is deployed"); // warn("not in a comment")
    tracing::warn!("only in the log");
    let why = format!("port {port} is open", '"');
    match outcome {
        Err(_) => warnings.push(why),
        Ok(_) => console.line("all has gone well"),
    }
    report.add(Level::Note, LOST);
    console.line_err("WARNING: {plain}");
    let cause = "the key is exposed";
    warn(format!("{cause}!"));
    warnings.extend(check().map_err(|_| "it is an error")?);
}
"#;
    let found = found(&[("client/shop/src/lib.rs".into(), code.into())]);
    let list = "lib.rs | WARNING: {plain} | It is harmless.\nlib.rs | its data is lost | REASON\nlib.rs | gone | It was harmless.";
    assert_eq!(
        differences(&found, &[("shop".into(), list.into())]),
        [
            "add to shop.txt: lib.rs | its data is lost | REASON",
            "add to shop.txt: lib.rs | port {port} is open | REASON",
            "add to shop.txt: lib.rs | the key is exposed | REASON",
            "remove from shop.txt: lib.rs | gone",
        ]
    );
}
