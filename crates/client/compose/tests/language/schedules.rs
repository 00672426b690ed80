//! The key `x-schedule`.

use api_types::service::Service;
use compose::stack::{self, Action, Found, Stack};
use compose::{Error, Texts};
use serde_json::json;

fn convert(keys: &str) -> Result<Stack, Error> {
    let file = format!("services: {{job: {{image: i, {keys}}}}}");
    let project = super::load(&[("compose.yaml", &file)])?.project;
    stack::convert(&project, &Texts::new(), &mut Vec::new())
}

#[test]
fn a_schedule_makes_a_job() {
    let keys = "x-schedule: {cron: '0 3 * * *', timezone: Asia/Tokyo, overlap: replace, window: 2s, timeout: 1s}";
    let spec = &convert(keys).unwrap().services[0];
    assert!(spec.mode.replicated_job.is_some());
    assert_eq!(
        json!(spec.schedule()),
        json!({"Cron": "0 3 * * *", "TimeZone": "Asia/Tokyo", "Overlap": "replace", "Window": 2_000_000_000, "Timeout": 1_000_000_000})
    );
    let global = convert("x-schedule: '@daily', deploy: {mode: global}").unwrap();
    assert!(global.services[0].mode.global_job.is_some());
}

#[test]
fn mistakes_are_named() {
    for (value, words) in [
        ("5", "x-schedule: write a cron expression"),
        ("{timeout: 1s}", "x-schedule: write a cron expression"),
        (
            "{cron: '@daily', zone: UTC}",
            "x-schedule.zone: unknown key",
        ),
        ("{cron: '@daily', overlap: allow}", "forbid or replace"),
        ("{cron: '@daily', timeout: soon}", "x-schedule.timeout"),
    ] {
        let why = convert(&format!("x-schedule: {value}")).err().expect(value);
        assert!(why.to_string().contains(words), "{why}");
    }
}

#[test]
fn a_deploy_forces_no_run_and_removes_a_schedule_that_the_file_has_lost() {
    let scheduled = convert("x-schedule: '@daily'").unwrap();
    let spec = scheduled.services[0].clone();
    let found = Found {
        rebuilt: [spec.name.clone()].into(),
        services: vec![Service {
            spec,
            ..Service::default()
        }],
        ..Found::default()
    };
    let step = |stack: &Stack| stack::plan(stack, &found, false).unwrap().steps.remove(0);
    assert_eq!(step(&scheduled).action, Action::Keep);
    let plain = step(&convert("deploy: {mode: replicated-job}").unwrap());
    let sent = json!(plain.spec.starling);
    assert_eq!(sent.get("Schedule"), Some(&json!(null)));
}
