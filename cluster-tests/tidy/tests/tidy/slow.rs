//! `scripts/slow` and `scripts/bench` run every test that the gate ignores, and only cases that exist are mentioned.

use std::fs;
use std::path::Path;

use crate::support::{root, sources};

const COMMANDS: [&str; 2] = ["scripts/slow", "scripts/bench"];

/// The ignored functions that are not tests: file, name and reason.
const NOT_TESTS: [(&str, &str, &str); 4] = [
    (
        "cluster-tests/tests/engine/hosts.rs",
        "owner",
        "the process that owns a cluster, which other tests kill",
    ),
    (
        "crates/host/engine/tests/engine/records.rs",
        "on_a_small_disk",
        "another test runs it on a disk of its own",
    ),
    (
        "crates/host/volume-fs/tests/served/gated.rs",
        "writes_until_the_power_fails",
        "the writer in the virtual machine of the case standby-power",
    ),
    (
        "crates/swarm/repository/src/tests.rs",
        "child",
        "the child process of the other tests",
    ),
];

pub(crate) fn script(command: &str) -> String {
    fs::read_to_string(root().join(command)).expect("the script exists")
}

pub(crate) fn cases(script: &str) -> Vec<&str> {
    table(script, "cases")
}

/// The names in one of a script's tables.
fn table<'a>(script: &'a str, variable: &str) -> Vec<&'a str> {
    let head = format!("{variable}='");
    let rows = script.lines().skip_while(|line| *line != head).skip(1);
    let rows = rows.take_while(|line| *line != "'");
    rows.filter_map(|row| row.split(' ').next()).collect()
}

/// The body of a case's function.
pub(crate) fn function<'a>(script: &'a str, case: &str) -> Option<&'a str> {
    let (_, rest) = script.split_once(&format!("\ncase_{}() {{\n", case.replace('-', "_")))?;
    Some(rest.split_once("\n}\n")?.0)
}

/// Whether a call of `host_tests` in the case selects this test.
fn selects(script: &str, case: &str, target: &str, test: &str) -> bool {
    let words = Vec::from_iter(
        function(script, case)
            .unwrap_or_default()
            .split_whitespace(),
    );
    let is_call = |call: &[&str]| call[..2] == ["host_tests", target] && test.starts_with(call[2]);
    cases(script).contains(&case) && words.windows(3).any(is_call)
}

/// Each ignored function of a file, with the reason in its attribute.
fn ignored(content: &str) -> Vec<(&str, &str)> {
    let attributes = content.match_indices("ignore").filter_map(|(at, _)| {
        let before = content[..at].rsplit('\n').next()?.trim_start();
        let is_conditional = before.starts_with("#[cfg_attr(") && before.ends_with(", ");
        (before == "#[" || is_conditional).then(|| content[at..].split_once(']'))?
    });
    let functions = attributes.filter_map(|(attribute, rest)| {
        // In a table of a macro, the name follows on the same line.
        let in_table = rest.lines().next()?.split_once(':');
        let (name, _) = in_table.or_else(|| rest.split_once("fn ")?.1.split_once('('))?;
        Some((name.trim(), attribute.split('"').nth(1).unwrap_or_default()))
    });
    functions.collect()
}

/// Whether the test's reason ends with a command and a case that selects it.
fn has_case(path: &Path, name: &str, reason: &str) -> Option<bool> {
    let path = path
        .strip_prefix("cluster-tests/tests")
        .ok()?
        .with_extension("");
    let (target, module) = path.to_str()?.split_once('/')?;
    let test = format!(
        "{}::{name}",
        module.trim_end_matches("/mod").replace('/', "::")
    );
    let (start, case) = reason.rsplit_once(' ')?;
    let command = COMMANDS.iter().find(|command| start.ends_with(*command))?;
    Some(selects(&script(command), case, target, &test))
}

#[test]
fn each_ignored_test_belongs_to_a_case() {
    let (mut wrong, mut unused) = (Vec::new(), NOT_TESTS.to_vec());
    for (path, content) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the repository");
        if path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        for (name, reason) in ignored(&content) {
            let is_listed = |(file, function, _): &(&str, &str, &str)| {
                path == Path::new(file) && name == *function
            };
            if let Some(index) = unused.iter().position(is_listed) {
                unused.remove(index);
            } else if has_case(path, name, reason) != Some(true) {
                wrong.push(format!("{}: {name}", path.display()));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "nothing runs these; end the reason with `scripts/slow CASE`, whose `host_tests` must select the test:\n{}",
        wrong.join("\n")
    );
    assert!(unused.is_empty(), "remove these from NOT_TESTS: {unused:?}");
}

#[test]
fn each_case_has_code_and_each_file_a_case() {
    let scripts = COMMANDS.map(script);
    let file = |case: &str| root().join(format!("scripts/cases/{case}.sh"));
    let mut files = Vec::new();
    for script in &scripts {
        let names = cases(script);
        for case in &names {
            assert!(
                function(script, case).is_some() || file(case).exists(),
                "the case {case} has no code"
            );
            files.push(file(case));
        }
        for line in script.lines() {
            if let Some((name, _)) = line
                .strip_prefix("case_")
                .and_then(|rest| rest.split_once('('))
            {
                assert!(
                    names.contains(&&*name.replace('_', "-")),
                    "case_{name} has no row"
                );
            }
        }
    }
    for entry in fs::read_dir(root().join("scripts/cases")).expect("the directory exists") {
        let path = entry.expect("a readable entry").path();
        assert!(files.contains(&path), "{} has no row", path.display());
    }
}

#[test]
fn the_release_s_set_names_each_of_its_cases_once() {
    let script = script("scripts/slow");
    let (mut unused, set) = (cases(&script), table(&script, "release_set"));
    assert!(!set.is_empty());
    for case in set {
        let index = unused.iter().position(|name| *name == case);
        unused.remove(index.unwrap_or_else(|| panic!("{case} is unknown, or is listed twice")));
    }
}

#[test]
fn quoted_commands_name_cases_that_exist() {
    let mut wrong = Vec::new();
    for command in COMMANDS {
        let (script, quoted) = (script(command), format!("`{command} "));
        for (path, content) in sources() {
            for rest in content.split(&quoted).skip(1) {
                let word = rest.split([' ', '`', '\n']).next().unwrap_or_default();
                if word.starts_with(char::is_lowercase) && !cases(&script).contains(&word) {
                    wrong.push(format!("{}: {command} {word}", path.display()));
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "there are no such cases:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn a_case_selects_only_the_tests_below_its_prefix() {
    let file = "#[test]\n#[ignore]\nfn a() {}\n  #[ignore = \"why\"] b: X;\n// #[ignore]\n#[cfg_attr(unix, ignore)]\nasync fn c() {}\n";
    assert_eq!(ignored(file), [("a", ""), ("b", "why"), ("c", "")]);
    let script = "cases='\na-b | 1 | | A\n'\ncase_a_b() {\n    host_tests swarm x::\n}\ncase_c() {\n    host_tests swarm y::\n}\n";
    assert!(selects(script, "a-b", "swarm", "x::test"));
    assert!(!selects(script, "a-b", "swarm", "y::test"));
    assert!(!selects(script, "a-b", "engine", "x::test"));
    assert!(!selects(script, "c", "swarm", "y::test"));
}
