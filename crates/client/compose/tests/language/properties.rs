//! Properties that hold for all files.

use compose::Project;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::load;

const WEB: &str = "services:\n  web:\n    image: web\n    env_file: .env\n";

pub(crate) fn assert_prints_and_loads(project: &Project) {
    let document = project.document();
    for text in [document.to_yaml(), format!("{:#}", document.to_json())] {
        let again = load(&[("compose.yaml", &text)])
            .unwrap_or_else(|why| panic!("{why}\n{text}"))
            .project;
        assert_eq!(again.document().to_yaml(), document.to_yaml(), "{text}");
        assert_eq!(again.services, project.services, "{text}");
    }
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        "\\PC{0,8}",
        "[-a1 :#$'\"\\\\\n\t{}!&*.<]{0,6}",
        "null|~|True|no|<<|1\\.10|0444|22:22|---|1e3"
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_printed_project_round_trips(words in vec(text(), 0..4), labels in btree_map(text(), text(), 0..4), number in 0..i64::MAX) {
        let mut project = load(&[("compose.yaml", WEB), (".env", "")]).unwrap().project;
        let web = project.services.get_mut("web").unwrap();
        (web.command, web.labels) = (Some(words), labels);
        (web.stop_grace_period, web.mem_limit, web.cpus) = (Some(number), number, number);
        assert_prints_and_loads(&project);
    }

    #[test]
    fn any_value_can_be_quoted_in_an_env_file(value in text()) {
        let quoted = value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
        let project = load(&[("compose.yaml", WEB), (".env", &format!("A=\"{quoted}\""))]).unwrap().project;
        assert_eq!(project.services["web"].environment["A"], Some(value));
    }
}

#[test]
fn line_endings_and_boms_are_ignored() {
    let files = [
        &format!("{WEB}    user: |\n      $A\n      b\n"),
        "A=1\nB='2\n3'\n",
    ];
    let project = |mark: &str, end| {
        let [yaml, env] = files.map(|it| format!("{mark}{}", it.replace('\n', end)));
        load(&[("compose.yaml", &yaml), (".env", &env)])
            .unwrap()
            .project
    };
    assert_eq!(project("\u{feff}", "\r\n"), project("", "\n"));
    assert_eq!(project("", "\r"), project("", "\n"));
}

#[test]
fn small_files_cannot_exhaust_memory_or_stack() {
    let chain =
        |line: fn(usize, usize) -> String| (0..99).map(|at| line(at + 1, at)).collect::<String>();
    let first = format!("x-0: &a0 {}\n", "x".repeat(9999));
    let large = format!("A={}\n", "x".repeat(500_000));
    for (yaml, env, why) in [
        (
            first.clone() + &chain(|n, m| format!("x-{n}: &a{n} [*a{m}, *a{m}]\n")),
            String::new(),
            "larger than",
        ),
        (
            first + &chain(|n, m| format!("x-{n}: &a{n} [*a{m}]\n")),
            String::new(),
            "deeper than",
        ),
        ("- ".repeat(9999), String::new(), "deeper than"),
        (
            "services:\n".to_owned() + &chain(|n, m| format!("  s{m}: {{extends: s{n}}}\n")),
            String::new(),
            "deeper than",
        ),
        (
            WEB.to_owned(),
            chain(|_, _| "A=x$A$A\n".to_owned()),
            "longer than",
        ),
        (
            WEB.to_owned(),
            large.clone() + &"B=$A\n".repeat(20_000),
            "more than 64 MiB",
        ),
        (
            format!("{WEB}x-all: [{}]", "$A, ".repeat(20_000)),
            large,
            "more than 64 MiB",
        ),
        (
            WEB.to_owned(),
            format!("A={}{}", "${B-".repeat(9999), "}".repeat(9999)),
            "deeper than",
        ),
    ] {
        let error = load(&[("compose.yaml", &yaml), (".env", &env)])
            .unwrap_err()
            .to_string();
        assert!(error.contains(why), "{error}");
    }
}
