//! `compose config` and `stack config`, which need no daemon.

use std::fs;
use std::os::unix::fs::MetadataExt;

use serde_json::Value;
use tempfile::TempDir;

use super::{RunResult, assert_success, run_at};

const FILE: &str = "
name: shop
services:
  web: {image: 'web:${SHOP_TAG:-1}', depends_on: [db], networks: [front]}
  db: {build: ., volumes: ['data:/data']}
  tools: {image: tools, profiles: [debug]}
networks: {front: }
volumes: {data: }
";

struct Project(TempDir);

impl Project {
    fn new(text: &str) -> Project {
        let project = Project(TempDir::new().unwrap());
        fs::write(project.0.path().join("compose.yaml"), text).unwrap();
        fs::write(project.0.path().join("two.env"), "SHOP_TAG=2").unwrap();
        project
    }

    /// Runs a command line in which `@` stands for the project's directory.
    fn run(&self, line: &str) -> RunResult {
        let line = line.replace('@', self.0.path().to_str().unwrap());
        run_at("/no/daemon", &Vec::from_iter(line.split(' ')))
    }

    fn compose(&self, args: &str) -> String {
        let cmd = self.run(&format!("compose -f @/compose.yaml {args}"));
        assert_success(&cmd);
        cmd.out
    }
}

#[test]
fn lists_follow_profiles_and_variables() {
    let project = Project::new(FILE);
    for (args, expected) in [
        ("config --services", "db web"),
        ("--profile debug config --images", "shop-db tools web:1"),
        ("--env-file @/two.env config --images", "shop-db web:2"),
        ("config --services db", "db"),
        ("config --volumes", "data"),
        ("config --networks", "default front"),
        ("config --profiles", "debug"),
        (
            "config --variables",
            "NAME REQUIRED DEFAULT VALUE ALTERNATE VALUE SHOP_TAG false 1",
        ),
        ("config -q", ""),
    ] {
        let output = project.compose(args);
        assert_eq!(
            Vec::from_iter(output.split_whitespace()).join(" "),
            expected,
            "{args}"
        );
    }
    let hash = |flags: &str, name| project.compose(&format!("{flags}config --hash {name}"));
    assert_eq!(hash("", "db"), hash("--env-file @/two.env ", "db"));
    assert_ne!(hash("", "web"), hash("--env-file @/two.env ", "web"));
}

#[test]
fn flags_disable_normalization_and_interpolation() {
    let project = Project::new(FILE);
    for (flag, image, has_defaults) in [
        ("", "web:1", true),
        (" --no-normalize", "web:1", false),
        (" --no-interpolate", "web:${SHOP_TAG:-1}", false),
    ] {
        let output = project.compose(&format!("config --format json{flag}"));
        let found: Value = serde_json::from_str(&output).unwrap();
        assert_eq!(found["services"]["web"]["image"], image, "{output}");
        assert_eq!(
            found["networks"]["default"].is_object(),
            has_defaults,
            "{output}"
        );
    }
    for (flag, image) in [
        ("--env-file=@/two.env", "web:2"),
        ("--skip-interpolation", "web:${SHOP_TAG:-1}"),
    ] {
        let cmd = project.run(&format!("stack config -c @/compose.yaml {flag}"));
        assert!(
            cmd.code == 0 && cmd.out.contains(image),
            "{}{}",
            cmd.out,
            cmd.err
        );
    }
}

#[test]
fn a_saved_project_is_identical_and_private() {
    let project = Project::new(FILE);
    assert_eq!(project.compose("config -o @/saved.yaml"), "");
    let saved = project.0.path().join("saved.yaml");
    assert_eq!(fs::metadata(saved).unwrap().mode() & 0o777, 0o600);
    assert_eq!(
        project.run("compose -f @/saved.yaml config").out,
        project.compose("config")
    );
}

#[test]
fn a_quiet_check_reports_errors() {
    let cmd = Project::new(&FILE.replace("depends_on", "depend_on"))
        .run("compose -f @/compose.yaml config -q");
    assert!(
        cmd.code != 0 && cmd.err.contains("compose.yaml:4") && cmd.err.contains("depend_on"),
        "{}",
        cmd.err
    );
}
