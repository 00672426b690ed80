//! The scenarios of `plans.txt`. Each has a title, the file that `was` brought up, what happened `then`, the file as it
//! `is` now if that differs, and the plan. In a file, `*i` stands for an image.

use api_types::Timestamp;
use api_types::container::{Port, Summary, SummaryNetworkSettings};
use compose::containers::{Existing, Found, Peers, UpOptions, labels, plan};
use serde_json::json;

fn file(line: &str) -> String {
    format!("{{services: {}}}", line.replace("*i", "image: i"))
}

/// The daemon's state after the first `up` of a file. IDs are the same as names.
fn state_after_up(line: &str) -> Found {
    let (project, templates, _) = super::convert(&file(line)).unwrap();
    let (mut found, mut peers) = (Found::default(), Peers::new());
    let plan = plan(&project, &templates, &found, &UpOptions::default()).unwrap();
    found.images.insert("i".into(), Default::default());
    for step in &plan.networks {
        found.networks.insert(
            step.request.name.clone(),
            api_types::from_value(json!(step.request)).unwrap(),
        );
    }
    for request in &plan.volumes {
        found.volumes.insert(
            request.name.clone(),
            api_types::from_value(json!(request)).unwrap(),
        );
    }
    for name in project.in_order() {
        for step in &plan.steps[name] {
            let request = templates[name].replica(step.number, &peers).unwrap();
            let ports = project.services[name].ports.iter().map(|it| Port {
                public_port: it.published.parse().unwrap(),
                kind: it.protocol.clone(),
                ..Port::default()
            });
            let summary = Summary {
                id: step.name.clone(),
                state: "running".into(),
                labels: request.config.labels.clone(),
                ports: ports.collect(),
                network_settings: Some(SummaryNetworkSettings {
                    networks: request.networking_config.endpoints_config,
                }),
                ..Summary::default()
            };
            let container = Existing {
                summary,
                config: request.config,
                ..Existing::default()
            };
            peers.entry(name.into()).or_default().push(container.peer());
            found.containers.push(container);
        }
    }
    found
}

fn apply_event(found: &mut Found, line: &str) {
    let (name, event) = line.split_once(' ').unwrap();
    let container = found
        .containers
        .iter_mut()
        .find(|it| it.name() == name)
        .unwrap();
    let summary = &mut container.summary;
    match event {
        "is gone" => found.containers.retain(|it| it.name() != name),
        "has an older image" => summary.image_id = "older".into(),
        "lacks its secret" => container.other_files.push("secrets.key".into()),
        "was replaced" => {
            summary.labels.insert(labels::REPLACE.into(), name.into());
            container.created_at = Timestamp::new(1, 0);
            container.started_at = Timestamp::new(1, 0);
        }
        "was restarted" => container.started_at = Timestamp::new(2, 0),
        "is of docker-compose 1.29" => {
            summary
                .labels
                .retain(|name, _| !name.starts_with("starling."));
            summary.id = name.replace('-', "_");
        }
        state => summary.state = state.strip_prefix("is ").unwrap().into(),
    }
}

#[test]
fn scenarios() {
    for scenario in include_str!("plans.txt").split("\n\n") {
        let (mut found, mut options, mut now, mut expected) =
            (Found::default(), UpOptions::default(), "", String::new());
        for line in scenario.lines().skip(1) {
            match line.split_once(' ').unwrap() {
                ("was", text) => (found, now) = (state_after_up(text), text),
                ("is", text) => now = text,
                ("then", "its replacement is made") => {
                    let mut new = state_after_up(now).containers.remove(0);
                    new.summary.id = format!("new_{}", new.name());
                    found.containers.insert(0, new);
                }
                ("then", event) => apply_event(&mut found, event),
                ("with", "--no-recreate") => options.no_recreate = true,
                ("with", "--remove-orphans") => options.remove_orphans = true,
                _ => expected += &format!("{line}\n"),
            }
        }
        let (project, templates, _) = super::convert(&file(now)).expect(scenario);
        let reported = match plan(&project, &templates, &found, &options) {
            Ok(plan) => plan
                .warnings
                .iter()
                .map(|it| format!("warning  {it}\n"))
                .chain([plan.to_string()])
                .collect(),
            Err(error) => format!("error    {error}\n"),
        };
        assert!(
            reported == expected,
            "{scenario}\n\nbut the plan is\n{reported}"
        );
    }
}
