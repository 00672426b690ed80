//! The gate only prints the limit of an `expect_within`, so a case of `scripts/slow` must enforce each one.

use std::collections::BTreeMap;

use crate::slow::{cases, function, script};
use crate::support::{root, sources};

const CALL: &str = concat!("expect_within", "(");

struct Function {
    /// With its module, as a test's name has it.
    path: String,
    is_test: bool,
    /// The lines up to the next function.
    text: String,
}

/// The target of a host test or else the package, and the module. `None` for other files.
fn place(path: &str) -> Option<(&str, String)> {
    let path = path.strip_suffix(".rs")?.trim_end_matches("/mod");
    let (owner, module) = if let Some(rest) = path.strip_prefix("cluster-tests/tests/") {
        rest.split_once('/')?
    } else if let Some((package, module)) = path.split_once("/src/") {
        (package.rsplit('/').next()?, module)
    } else {
        let (package, rest) = path.split_once("/tests/")?;
        (package.rsplit('/').next()?, rest.split_once('/')?.1)
    };
    Some((owner, module.replace('/', "::")))
}

fn functions(module: &str, content: &str) -> Vec<Function> {
    let (mut all, mut is_test) = (Vec::<Function>::new(), false);
    for line in content.lines().map(str::trim_start) {
        is_test |= line == "#[test]" || line.starts_with("#[tokio::test");
        let is_qualifier = |word: &&str| word.starts_with("pub") || *word == "async";
        let mut words = line.split(' ').skip_while(is_qualifier);
        if words.next() == Some("fn") {
            let name = words.next().and_then(|rest| rest.split(['(', '<']).next());
            all.push(Function {
                path: format!("{module}::{}", name.unwrap_or_default()),
                is_test: std::mem::take(&mut is_test),
                text: String::new(),
            });
        } else if let Some(last) = all.last_mut() {
            last.text.extend([line, "\n"]);
        }
    }
    all
}

/// The tests that lead to a function, going by the names in their code.
fn tests_that_reach<'a>(start: &'a Function, all: &'a [Function]) -> Vec<&'a str> {
    let (mut reached, mut next) = (vec![start], 0);
    while let Some(called) = reached.get(next) {
        let name = called.path.rsplit("::").next().unwrap_or_default();
        for caller in all {
            let mut words = (caller.text).split(|c: char| !c.is_alphanumeric() && c != '_');
            if words.any(|word| word == name) && reached.iter().all(|it| it.path != caller.path) {
                reached.push(caller);
            }
        }
        next += 1;
    }
    let tests = reached.into_iter().filter(|it| it.is_test);
    tests.map(|test| test.path.as_str()).collect()
}

/// Whether a case runs the test with its limits in force. A call that takes only some tests below its prefix does not count.
fn is_enforced(script: &str, owner: &str, test: &str) -> bool {
    let runs_it = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [.., "host_tests", target, prefix, "\"$@\""] | [.., "host_tests", target, prefix] => {
            target == owner && test.starts_with(prefix)
        }
        ["crate_tests", "\"-p", package, ..] => {
            let mut filters = line
                .rsplit('"')
                .next()
                .unwrap_or_default()
                .split_whitespace();
            package == owner && filters.any(|filter| test.contains(filter))
        }
        _ => false,
    };
    let mut bodies = (cases(script).into_iter()).filter_map(|case| function(script, case));
    bodies.any(|body| {
        let is_set = body.contains("STARLING_CHECK_SPEED=1");
        (body.lines()).any(|line| (is_set || line.contains("on_disks ")) && runs_it(line))
    })
}

/// The functions with a limit that no case enforces. A function's tests are in its own file or in its parent's.
fn unenforced(script: &str, files: &[(String, String)]) -> Vec<String> {
    let placed = files
        .iter()
        .filter_map(|(path, content)| Some((place(path)?, content)));
    let modules = BTreeMap::from_iter(placed);
    let mut wrong = Vec::new();
    for (path, content) in files.iter().filter(|(_, content)| content.contains(CALL)) {
        let Some((owner, module)) = place(path) else {
            wrong.push(path.clone());
            continue;
        };
        let mut all = functions(&module, content);
        let own = all.len();
        if let Some((parent, _)) = module.rsplit_once("::")
            && let Some(content) = modules.get(&(owner, parent.to_owned()))
        {
            all.extend(functions(parent, content));
        }
        for limited in all[..own].iter().filter(|it| it.text.contains(CALL)) {
            let tests = tests_that_reach(limited, &all);
            if !tests.iter().any(|test| is_enforced(script, owner, test)) {
                wrong.push(format!("{owner} {}", limited.path));
            }
        }
    }
    wrong
}

#[test]
fn each_time_limit_is_enforced_by_a_case() {
    let files = sources().into_iter().filter_map(|(path, content)| {
        let path = path.strip_prefix(root()).ok()?.to_str()?.to_owned();
        path.ends_with(".rs").then_some((path, content))
    });
    let wrong = unenforced(&script("scripts/slow"), &Vec::from_iter(files));
    assert!(
        wrong.is_empty(),
        "no case enforces the time limits in these; add their tests to `scripts/slow speed`, or remove the limits:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn a_limit_needs_a_case_that_runs_its_test_with_limits_in_force() {
    let tests = "#[test]\nfn a() {\n    step::run();\n}\n#[test]\nfn b() {}\n";
    let step = format!("pub(super) fn run() {{\n    {CALL}x);\n}}\n");
    let files = [("x.rs", tests.into()), ("x/step.rs", step)]
        .map(|(name, content)| (format!("cluster-tests/tests/swarm/{name}"), content));
    for (body, is_accepted) in [
        ("export STARLING_CHECK_SPEED=1\nhost_tests swarm x::", true),
        ("on_disks ext4 host_tests swarm x::a \"$@\"", true),
        ("host_tests swarm x::", false),
        ("on_disks ext4 host_tests swarm x::b", false),
        ("on_disks ext4 host_tests swarm x:: b", false),
        ("on_disks ext4 host_tests engine x::", false),
    ] {
        let script = format!("cases='\nc | 1 | | C\n'\ncase_c() {{\n{body}\n}}\n");
        assert_eq!(
            unenforced(&script, &files).is_empty(),
            is_accepted,
            "{body}"
        );
    }
}
