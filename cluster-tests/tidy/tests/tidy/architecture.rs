//! The rules of the architecture that a program can check; `docs/architecture.md` tells them to people.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::support::{directory, list, members, metadata, root, sources, text};

/// Which of our crates each crate may use. An arrow that is not here is a decision: make it, then write it down.
const ARROWS: &[(&str, &[&str])] = &[
    ("notation", &[]),
    ("test-support", &[]),
    ("model", &["notation"]),
    ("store", &["notation", "model"]),
    ("access", &["notation", "model", "store"]),
    ("orchestrator", &["notation", "model", "store"]),
    ("allocator", &["model", "store"]),
    ("scheduler", &["notation", "model", "store"]),
    (
        "problems",
        &[
            "leader",
            "model",
            "notation",
            "orchestrator",
            "scheduler",
            "store",
        ],
    ),
    ("wire", &["model"]),
    ("metrics", &[]),
    ("consensus", &["disk", "metrics", "wire"]),
    (
        "manager",
        &[
            "provider",
            "problems",
            "metrics",
            "pki",
            "backup",
            "leader",
            "access",
            "model",
            "notation",
            "store",
            "orchestrator",
            "allocator",
            "wire",
            "consensus",
        ],
    ),
    ("agent", &["model", "notation", "wire"]),
    ("routes", &[]),
    ("router", &["notation", "model", "routes", "sandbox"]),
    ("platform", &[]),
    ("rooted", &["platform"]),
    ("sandbox", &["disk", "notation", "rooted"]),
    ("registry", &["notation"]),
    ("reserve", &[]),
    ("oci", &[]),
    ("tarball", &[]),
    ("dockerfile", &["notation", "oci"]),
    (
        "images",
        &[
            "disk", "metrics", "notation", "oci", "registry", "reserve", "rooted", "tarball",
        ],
    ),
    (
        "network",
        &["notation", "disk", "metrics", "model", "sandbox"],
    ),
    ("volume-fs", &["disk", "reserve", "rooted", "sandbox"]),
    (
        "volume-copy",
        &["disk", "reserve", "rooted", "sandbox", "volume-fs"],
    ),
    (
        "engine",
        &[
            "volume-copy",
            "volume-fs",
            "disk",
            "reserve",
            "metrics",
            "notation",
            "model",
            "network",
            "sandbox",
            "images",
            "rooted",
        ],
    ),
    (
        "executor",
        &["model", "notation", "agent", "engine", "images", "sandbox"],
    ),
    (
        "builder",
        &[
            "disk",
            "reserve",
            "notation",
            "rooted",
            "dockerfile",
            "sandbox",
            "registry",
            "images",
            "engine",
        ],
    ),
    ("buildkit", &["dockerfile", "platform", "rooted"]),
    (
        "build-server",
        &[
            "api-types",
            "notation",
            "images",
            "engine",
            "builder",
            "buildkit",
        ],
    ),
    ("api-types", &["notation"]),
    ("compose", &["notation", "api-types", "traefik"]),
    (
        "backend",
        &["metrics", "api-types", "model", "images", "engine"],
    ),
    (
        "api",
        &[
            "provider",
            "leader",
            "problems",
            "backend",
            "api-types",
            "notation",
            "model",
            "dockerfile",
            "access",
            "images",
            "engine",
            "builder",
            "build-server",
        ],
    ),
    ("client", &["notation", "api-types"]),
    (
        "console",
        &["disk", "notation", "rooted", "api-types", "client"],
    ),
    (
        "commands",
        &[
            "platform",
            "disk",
            "notation",
            "rooted",
            "dockerfile",
            "buildkit",
            "compose",
            "api-types",
            "client",
            "console",
            "backup",
            "tarball",
        ],
    ),
    (
        "deploy",
        &[
            "platform",
            "notation",
            "traefik",
            "dockerfile",
            "compose",
            "api-types",
            "client",
            "commands",
            "console",
        ],
    ),
    (
        "machine",
        &[
            "disk",
            "notation",
            "rooted",
            "api-types",
            "client",
            "console",
        ],
    ),
    (
        "cli",
        &[
            "notation",
            "client",
            "console",
            "commands",
            "dashboard",
            "deploy",
            "machine",
            "migrate",
        ],
    ),
    ("traefik", &[]),
    ("provider", &[]),
    (
        "migrate",
        &[
            "traefik",
            "compose",
            "notation",
            "api-types",
            "client",
            "console",
            "commands",
            "deploy",
            "tarball",
        ],
    ),
    ("dashboard", &["client", "console"]),
    ("disk", &[]),
    ("async-impl", &[]),
    ("backoff", &[]),
    ("isolation", &[]),
    (
        "leader",
        &[
            "notation",
            "model",
            "store",
            "orchestrator",
            "allocator",
            "scheduler",
            "access",
        ],
    ),
    ("lifecycle", &["model"]),
    ("pki", &["notation", "disk", "model"]),
    ("peers", &["model", "wire", "pki", "images", "sandbox"]),
    ("backup", &["disk", "notation", "model"]),
    (
        "repository",
        &[
            "backup",
            "disk",
            "images",
            "notation",
            "model",
            "rooted",
            "volume-copy",
            "volume-fs",
        ],
    ),
    (
        "volume-agent",
        &[
            "disk",
            "notation",
            "model",
            "wire",
            "leader",
            "pki",
            "peers",
            "backup",
            "repository",
            "manager",
            "agent",
            "images",
            "engine",
            "executor",
            "api-types",
            "backend",
        ],
    ),
    (
        "node",
        &[
            "volume-agent",
            "problems",
            "reserve",
            "metrics",
            "disk",
            "notation",
            "model",
            "store",
            "wire",
            "consensus",
            "leader",
            "lifecycle",
            "pki",
            "peers",
            "repository",
            "backup",
            "manager",
            "agent",
            "rooted",
            "sandbox",
            "images",
            "network",
            "engine",
            "executor",
            "router-process",
            "api-types",
            "backend",
        ],
    ),
    (
        "router-process",
        &["notation", "model", "wire", "sandbox", "network", "router"],
    ),
];

/// The directories in `crates`, from the bottom up. `api` and the binary are above them all.
const GROUPS: [&str; 5] = ["shared", "host", "builds", "swarm", "client"];

/// The crates that need no arrow: every crate that is not pure may use them.
const FOR_ALL: [&str; 3] = ["async-impl", "backoff", "isolation"];

/// The binary and the packages of tests may use every crate.
const FREE: &[&str] = &[
    "starling",
    "cluster-tests",
    "mutants",
    "scale",
    "sim",
    "tidy",
];

/// No clock, no file, no socket, no thread: for these, not even a crate that has them.
const PURE: &[&str] = &[
    "provider",
    "traefik",
    "problems",
    "routes",
    "lifecycle",
    "leader",
    "access",
    "notation",
    "model",
    "store",
    "orchestrator",
    "allocator",
    "scheduler",
    "oci",
    "dockerfile",
    "compose",
];
const ALLOWED_IN_PURE: &[&str] = &[
    // But for its `Timestamp::now`.
    "api-types",
    "thiserror",
    "ipnet",
    "serde",
    "serde_json",
    "base64",
    "encoding_rs",
    "percent-encoding",
    "shell-words",
    "sha2",
    "strsim",
    "saphyr-parser",
    "croner",
    // Built with its own time zones, and without the features that read the host's.
    "jiff",
];
/// What of the standard library would make a pure crate impure. `HashMap` has an order of its own in each process.
const IMPURE: &[&str] = &[
    "std::fs",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "std::os",
    "std::io",
    "std::process",
    "std::thread",
    "std::env",
    "Instant::now",
    "SystemTime::now",
    "Timestamp::now",
    "HashMap",
    "HashSet",
];

/// Crates at the edge to the kernel, which may hold `unsafe` blocks, each with its reason.
const UNSAFE_AT_THE_KERNEL: &[&str] = &["sandbox", "network"];

/// A file is read by one person in one sitting.
const MAX_LINES: usize = 800;

#[test]
fn arrows_go_down_only() {
    let metadata = metadata();
    let arrows: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let ours: BTreeSet<&str> = members(&metadata)
        .iter()
        .map(|package| text(package, "name"))
        .collect();
    let mut wrong = Vec::new();
    for package in members(&metadata) {
        let name = text(package, "name");
        if FREE.contains(&name) {
            continue;
        }
        let Some(allowed) = arrows.get(name) else {
            wrong.push(format!("{name} is not on the map: give it its arrows"));
            continue;
        };
        let used: BTreeSet<&str> = normal_dependencies(package)
            .into_iter()
            .filter(|used| ours.contains(used) && !FOR_ALL.contains(used))
            .collect();
        let allowed: BTreeSet<&str> = allowed.iter().copied().collect();
        wrong.extend(
            used.difference(&allowed)
                .map(|used| format!("{name} must not use {used}")),
        );
        wrong.extend(
            allowed
                .difference(&used)
                .map(|used| format!("{name} does not use {used} any more: take the arrow away")),
        );
    }
    wrong.extend(
        arrows
            .keys()
            .filter(|name| !ours.contains(*name))
            .map(|name| format!("there is no crate {name}")),
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_group_uses_only_the_groups_below_it() {
    let metadata = metadata();
    let group_of = |package: &serde_json::Value| {
        let parent = directory(package).parent()?.file_name()?;
        GROUPS.iter().position(|group| parent == *group)
    };
    let groups: BTreeMap<&str, usize> = members(&metadata)
        .into_iter()
        .filter_map(|package| Some((text(package, "name"), group_of(package)?)))
        .collect();
    let mut wrong = Vec::new();
    for (name, arrows) in ARROWS.iter().filter(|(name, _)| *name != "api") {
        let Some(own) = groups.get(name) else {
            wrong.push(format!("{name} is in none of the groups {GROUPS:?}"));
            continue;
        };
        let above = arrows
            .iter()
            .filter(|used| groups.get(*used).is_none_or(|group| group > own));
        wrong.extend(above.map(|used| format!("{name} uses {used}, which is above its group")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn nothing_uses_the_binary_or_the_tests() {
    let metadata = metadata();
    for package in members(&metadata) {
        for used in list(package, "dependencies") {
            let takes_hosts =
                (text(package, "name"), text(used, "name")) == ("scale", "cluster-tests");
            assert!(
                takes_hosts || !FREE.contains(&text(used, "name")),
                "{} uses {}",
                text(package, "name"),
                text(used, "name")
            );
        }
    }
}

#[test]
fn pure_crates_use_no_others() {
    let metadata = metadata();
    let mut pure = members(&metadata);
    pure.retain(|package| PURE.contains(&text(package, "name")));
    assert_eq!(pure.len(), PURE.len(), "a pure crate is gone");
    for package in pure {
        for used in normal_dependencies(package) {
            let fine = PURE.contains(&used) || ALLOWED_IN_PURE.contains(&used);
            assert!(
                fine,
                "{} is pure and must not use {used}",
                text(package, "name")
            );
        }
    }
}

#[test]
fn pure_crates_read_no_clock_and_no_file() {
    let metadata = metadata();
    let pure = members(&metadata)
        .into_iter()
        .filter(|package| PURE.contains(&text(package, "name")));
    let pure = Vec::from_iter(pure.map(|package| directory(package).join("src")));
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        let is_pure = pure.iter().any(|it| path.starts_with(it));
        if !is_pure || path.components().any(|part| part.as_os_str() == "tests") {
            continue;
        }
        for (number, line) in code_lines(&content) {
            for word in IMPURE.iter().filter(|word| line.contains(**word)) {
                wrong.push(format!(
                    "{}:{number}: {word} in a pure crate",
                    path.display()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn unsafe_code_is_forbidden_away_from_the_kernel() {
    let metadata = metadata();
    let mut wrong = Vec::new();
    for package in members(&metadata) {
        if UNSAFE_AT_THE_KERNEL.contains(&text(package, "name")) {
            continue;
        }
        let programs = list(package, "targets").iter().filter(|target| {
            list(target, "kind")
                .iter()
                .any(|kind| kind == "lib" || kind == "bin")
        });
        for target in programs {
            let path = text(target, "src_path");
            let content = std::fs::read_to_string(path).expect("a target has a source");
            if !content.contains("#![forbid(unsafe_code)]") {
                wrong.push(format!("{path} does not forbid unsafe code"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_crate_whose_unit_tests_are_not_built_has_none() {
    let metadata = metadata();
    let targets = members(&metadata)
        .into_iter()
        .flat_map(|package| list(package, "targets"));
    let untested = targets.filter(|target| target["kind"][0] == "lib" && target["test"] == false);
    let untested =
        Vec::from_iter(untested.filter_map(|target| Path::new(text(target, "src_path")).parent()));
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        let has_tests = content.contains("#[test]") || content.contains("#[tokio::test");
        if has_tests && untested.iter().any(|src| path.starts_with(src)) {
            wrong.push(path);
        }
    }
    assert!(
        wrong.is_empty(),
        "these tests never run; move them to tests/: {wrong:#?}"
    );
}

#[test]
fn the_engine_knows_containers_and_no_tasks() {
    let words = [
        "TaskId",
        "TaskSpec",
        "ServiceId",
        "model::assignment",
        "model::service",
        "com.docker.swarm",
    ];
    let engine = root().join("crates/host/engine/src");
    let mut wrong = Vec::new();
    for (path, content) in sources()
        .iter()
        .filter(|(path, _)| path.starts_with(&engine))
    {
        for (number, line) in code_lines(content) {
            for word in words.iter().filter(|word| line.contains(**word)) {
                wrong.push(format!(
                    "{}:{number}: {word} is for the crate executor",
                    path.display()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_recursive_deletion_can_cross_a_mount() {
    let crates = root().join("crates");
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        let Ok(inner) = path.strip_prefix(&crates) else {
            continue;
        };
        if inner.iter().any(|it| it == "tests" || it == "tests.rs") {
            continue;
        }
        let calls = code_lines(&content)
            .into_iter()
            .filter(|(_, line)| line.contains("remove_dir_all("));
        wrong.extend(calls.map(|(number, _)| format!("{}:{number}", inner.display())));
    }
    assert!(wrong.is_empty(), "use rooted::remove_tree: {wrong:#?}");
}

#[test]
fn every_profile_unwinds_and_the_binary_aborts_by_default() {
    let read = |path: &str| std::fs::read_to_string(root().join(path)).expect("the file exists");
    let settings = read("Cargo.toml") + &read(".cargo/config.toml");
    let strategies = settings
        .lines()
        .filter(|line| line.contains("panic") && !line.starts_with('#'));
    // Tests always unwind, so only then do they show what a release does.
    assert_eq!(Vec::from_iter(strategies), [r#"panic = "unwind""#]);
    let main = read("crates/starling/src/main.rs");
    assert!(main.contains("fn main() -> ExitCode {\n    isolation::abort_by_default();"));
}

/// The places in the product's code, outside of the crate `owner`, that have one of `words`.
fn uses_outside(owner: &str, words: &[&str]) -> Vec<String> {
    let exempt = [owner, "test-support", "examples", "tests", "tests.rs"];
    let mut places = Vec::new();
    for (path, content) in sources() {
        let Ok(inner) = path.strip_prefix(root().join("crates")) else {
            continue;
        };
        if exempt.iter().any(|name| inner.iter().any(|it| it == *name)) {
            continue;
        }
        let uses = code_lines(&content)
            .into_iter()
            .filter(|(_, line)| words.iter().any(|word| line.contains(*word)));
        places.extend(uses.map(|(number, _)| format!("{}:{number}", inner.display())));
    }
    places
}

#[test]
fn no_code_continues_with_a_poisoned_lock() {
    let wrong = uses_outside("isolation", &["PoisonError", "|poisoned|"]);
    assert!(wrong.is_empty(), "use isolation::lock: {wrong:#?}");
}

#[test]
fn tasks_are_started_with_boxed_work() {
    let wrong = uses_outside("isolation", &["tokio::spawn(", "task::spawn_blocking("]);
    assert!(wrong.is_empty(), "use isolation::plain: {wrong:#?}");
}

#[test]
fn random_numbers_have_one_source() {
    let wrong = uses_outside("backoff", &["RandomState"]);
    assert!(wrong.is_empty(), "use backoff::random: {wrong:#?}");
}

#[test]
fn files_are_short() {
    let too_long = |(path, content): &(std::path::PathBuf, String)| {
        let lines = content.lines().count();
        let recorded = ["cluster-tests/data", "proto/formats"];
        let is_recorded = recorded.iter().any(|it| path.starts_with(root().join(it)));
        (lines > MAX_LINES && !is_recorded).then(|| format!("{}: {lines} lines", path.display()))
    };
    let wrong: Vec<String> = sources().iter().filter_map(too_long).collect();
    assert!(
        wrong.is_empty(),
        "more than {MAX_LINES} lines; split them:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn nothing_is_left_undone_and_no_path_of_a_machine_is_left_in() {
    // Written in parts, or this file would be the first to offend.
    let banned = [
        concat!("to", "do!("),
        concat!("un", "implemented!("),
        concat!("db", "g!("),
        concat!("/ho", "me/"),
        concat!("/Us", "ers/"),
    ];
    let checkout = root().to_string_lossy().into_owned();
    // A checkout at the top, as in /src, is too short a word to look for.
    let checkout = (root().components().count() > 2).then_some(checkout.as_str());
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        for (number, line) in content.lines().enumerate() {
            for word in banned
                .iter()
                .copied()
                .chain(checkout)
                .filter(|word| line.contains(*word))
            {
                wrong.push(format!("{}:{}: {word}", path.display(), number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_proto_file_holds_one_service_of_its_name() {
    let mut services = BTreeSet::new();
    for (path, content) in sources()
        .iter()
        .filter(|(path, _)| path.extension().is_some_and(|end| end == "proto"))
    {
        let stem = file_stem(path);
        let declared: Vec<&str> = content
            .lines()
            .filter_map(|line| line.strip_prefix("service "))
            .collect();
        assert!(
            declared.len() <= 1,
            "{}: one file for each service",
            path.display()
        );
        if let Some(name) = declared
            .first()
            .and_then(|rest| rest.split([' ', '{']).next())
        {
            assert_eq!(
                name.to_lowercase(),
                stem.replace('_', ""),
                "{} is not named after its service",
                path.display()
            );
            services.insert(stem);
        }
    }
    for service in ["raft", "control", "dispatcher", "ca", "logs"] {
        assert!(
            services.contains(service),
            "no proto/{service}.proto with a service"
        );
    }
}

fn file_stem(path: &Path) -> String {
    path.file_stem()
        .expect("a file has a name")
        .to_string_lossy()
        .into_owned()
}

fn normal_dependencies(package: &serde_json::Value) -> BTreeSet<&str> {
    let normal = list(package, "dependencies")
        .iter()
        .filter(|used| used["kind"].is_null());
    normal.map(|used| text(used, "name")).collect()
}

/// Lines outside of comments and of items under `#[cfg(test)]`, with their numbers. Relies on rustfmt's indentation.
pub(crate) fn code_lines(content: &str) -> Vec<(usize, &str)> {
    let mut code = Vec::new();
    // Of the item that is being passed over.
    let mut test_indent = None;
    for (number, line) in (1..).zip(content.lines()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if text.starts_with("//") {
            continue;
        }
        match test_indent {
            None if text == "#[cfg(test)]" => test_indent = Some(indent),
            None => code.push((number, line)),
            Some(start) if start == indent && text.ends_with([';', '}', ',']) => test_indent = None,
            Some(_) => {}
        }
    }
    code
}

#[test]
fn code_after_a_test_module_is_checked() {
    let file =
        "#[cfg(test)]\nmod a;\nfn f() {}\n// b\n#[cfg(test)]\nmod c {\n    use d;\n}\nfn g() {}\n";
    assert_eq!(code_lines(file), [(3, "fn f() {}"), (9, "fn g() {}")]);
}
