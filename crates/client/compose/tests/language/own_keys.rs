//! Starling's own keys in wrong places and spellings.

use compose::{Error, Options, Texts};

/// The warnings or the error, which are the same for Compose and for a stack.
fn said(file: &str) -> Result<String, Error> {
    let files = Texts::from([("/app/compose.yaml".to_owned(), file.to_owned())]);
    let [of_compose, of_stack] = [false, true].map(|is_stack| {
        let options = Options {
            working_directory: "/app".into(),
            is_stack,
            ..Options::default()
        };
        let warnings = compose::load(&options, &files)?.warnings;
        Ok(Vec::from_iter(warnings.iter().map(ToString::to_string)).join("\n"))
    });
    assert_eq!(of_compose, of_stack);
    of_stack
}

fn job(keys: &str) -> String {
    format!("services: {{j: {{image: i, {keys}}}}}")
}

#[test]
fn a_key_in_a_wrong_place_is_refused_with_the_right_one() {
    let canary = "services.j.deploy.update_config.x-canary";
    for (file, right) in [
        (
            job("deploy: {x-schedule: '@daily'}"),
            "services.j.x-schedule",
        ),
        (
            job("deploy: {restart_policy: {x-schedule: '@daily'}}"),
            "services.j.x-schedule",
        ),
        (
            job("deploy: {placement: {x-host-wait: 5m}}"),
            "services.j.x-host-wait",
        ),
        (
            job("volumes: [{type: tmpfs, target: /t, x-host-wait: 5m}]"),
            "services.j.x-host-wait",
        ),
        (job("x-canary: 1"), canary),
        (job("deploy: {x-canary: 1}"), canary),
        (job("deploy: {rollback_config: {x-canary: 1}}"), canary),
        (
            job("") + "\nx-schedule: '@daily'",
            "services.NAME.x-schedule",
        ),
        (
            job("") + "\nvolumes: {v: {x-host-wait: 5m}}",
            "services.NAME.x-host-wait",
        ),
        (
            format!(
                "x-a: &a {{x-schedule: '@daily'}}\n{}",
                job("deploy: {<<: *a}")
            ),
            "services.j.x-schedule",
        ),
    ] {
        let why = said(&file).expect_err(&file).to_string();
        assert!(why.ends_with(&format!("move it to {right}")), "{why}");
    }
}

#[test]
fn near_spellings_and_labels_cause_a_warning() {
    for (keys, words) in [
        ("x-shedule: '@daily'", "did you mean \"x-schedule\""),
        ("x-host_wait: 5m", "did you mean \"x-host-wait\""),
        (
            "deploy: {update_config: {x-Canary: 1}}",
            "did you mean \"x-canary\"",
        ),
        (
            "deploy: {labels: {x-schedule: '@daily'}}",
            "services.j.x-schedule",
        ),
        ("labels: ['x-schedule=@daily']", "services.j.x-schedule"),
    ] {
        let warnings = said(&job(keys)).unwrap();
        assert!(warnings.contains(words), "{keys}: {warnings}");
    }
}

#[test]
fn anchors_names_and_foreign_keys_are_left_alone() {
    for file in [
        format!("x-schedule: &s '@daily'\n{}", job("x-schedule: *s")),
        format!(
            "x-schedule: {{night: &s '@daily'}}\n{}",
            job("x-schedule: *s")
        ),
        format!("x-scheduler: &s {{x-host-wait: 5m}}\n{}", job("<<: *s")),
        job("deploy: {update_config: &u {x-canary: 1}, rollback_config: *u}"),
        job("environment: {x-schedule: a}, logging: {options: {x-canary: b}}"),
        job("x-other: {x-schedule: a}, x-bake: 1"),
        "services: {x-canary: {image: i}, labels: {image: i, depends_on: [x-canary]}}".into(),
    ] {
        assert_eq!(said(&file), Ok(String::new()), "{file}");
    }
}

#[test]
fn the_key_of_an_anchor_is_not_printed_as_a_misplaced_key() {
    let file = format!("x-schedule: &s '@daily'\n{}", job("x-schedule: *s"));
    let project = super::load(&[("compose.yaml", &file)]).unwrap().project;
    assert!(project.extensions.is_empty());
    assert_eq!(project.services["j"].extensions["x-schedule"], "@daily");
}
