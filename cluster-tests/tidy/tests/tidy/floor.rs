//! A release works beside the previous one, and has no gate for any that is older.

use crate::architecture::code_lines;
use crate::support::{root, sources};

const TABLE: &str = "crates/shared/model/src/feature.rs";

/// The major and minor number in a name such as `V0_7`, at the start of `text`.
fn release(text: &str) -> Option<(u32, u32)> {
    let name = text
        .split(|it: char| !it.is_alphanumeric() && it != '_')
        .next()?;
    let (major, minor) = name.strip_prefix('V')?.split_once('_')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// What is wrong with this source of the table of features.
fn faults_of_table(source: &str) -> Vec<String> {
    let constant = |name: &str| {
        let (_, value) = source.split_once(&format!("const {name}: Release = Release::"))?;
        release(value)
    };
    let current = constant("CURRENT").expect("the table names this release");
    let variants = source.lines().filter_map(|line| release(line.trim_start()));
    let previous = variants.filter(|it| *it < current).max();
    let mut faults = Vec::new();
    if constant("OLDEST_IN_SWARM") != previous {
        faults.push("OLDEST_IN_SWARM must be the previous release".to_owned());
    }
    let (_, rows) = source
        .split_once("\nfeatures! {\n")
        .expect("it has a table");
    for row in rows.lines().take_while(|line| *line != "}") {
        let since = row.rsplit(' ').find_map(release);
        if let Some((name, _)) = row.trim().split_once(':').filter(|_| since <= previous) {
            faults.push(format!(
                "every node has {name}: delete its row and its uses"
            ));
        }
    }
    faults
}

#[test]
fn the_floor_is_the_previous_release_and_no_feature_is_that_old() {
    let source = std::fs::read_to_string(root().join(TABLE)).unwrap();
    assert_eq!(faults_of_table(&source), [""; 0]);
}

#[test]
fn the_clients_floor_is_that_of_the_swarm() {
    let read = |path: &str| std::fs::read_to_string(root().join(path)).unwrap();
    let table = read(TABLE);
    let (_, floor) = table
        .split_once("const OLDEST_IN_SWARM: Release = Release::")
        .unwrap();
    let (major, minor) = release(floor).unwrap();
    let expected = format!("const PREVIOUS: (u32, u32) = ({major}, {minor});");
    let client = "crates/shared/api-types/src/release.rs";
    assert!(
        read(client).contains(&expected),
        "{client} needs {expected}"
    );
}

#[test]
fn an_old_row_and_an_old_floor_are_found() {
    let source = "V0_6,\nV0_7,\nV0_8,\nconst CURRENT: Release = Release::V0_8;\n\
        const OLDEST_IN_SWARM: Release = Release::V0_6;\nfeatures! {\n\
        Old: \"old\", V0_7, Managers;\nNew: \"new\", V0_8, Managers | OwnNode;\n}\n";
    let faults = faults_of_table(source);
    assert_eq!(faults.len(), 2, "{faults:?}");
    assert!(faults[0].contains("OLDEST_IN_SWARM") && faults[1].contains("has Old:"));
}

/// A comparison with a release would be a gate that the table does not have.
#[test]
fn no_code_names_a_release_outside_of_the_table() {
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        let Ok(inner) = path.strip_prefix(root().join("crates")) else {
            continue;
        };
        if path.ends_with(TABLE) || inner.iter().any(|it| it == "tests" || it == "tests.rs") {
            continue;
        }
        let named = code_lines(&content)
            .into_iter()
            .filter(|(_, line)| line.contains("Release::V"));
        wrong.extend(named.map(|(number, _)| format!("{}:{number}", inner.display())));
    }
    assert!(
        wrong.is_empty(),
        "add a row to {TABLE}, or use Release::OLDEST_IN_SWARM: {wrong:#?}"
    );
}
