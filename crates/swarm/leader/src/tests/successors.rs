//! An update prepares the new task before it stops the old one.

use super::*;
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, FailureAction, UpdateConfig, UpdateState};
use model::task::ResourceRequirements;

const MONITOR: Duration = Duration::from_secs(20);

fn with_image(spec: &ServiceSpec, image: &str) -> ServiceSpec {
    changed(spec, |task| task.container.image = image.into())
}

/// A spec whose tasks cannot share a node: each takes a host port and all of the node's memory.
fn exclusive(spec: &ServiceSpec) -> ServiceSpec {
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 80,
        mode: PublishMode::Host,
        address: None,
    };
    let mut spec = changed(spec, |task| {
        task.resources = Some(ResourceRequirements {
            reservations: Some(description("a").resources),
            ..ResourceRequirements::default()
        });
    });
    spec.endpoint = Some(EndpointSpec {
        mode: None,
        ports: vec![port],
    });
    spec
}

fn state(harness: &Harness, id: &ServiceId) -> UpdateState {
    harness.service(id).update_status.as_ref().unwrap().state
}

#[test]
fn a_failed_pull_leaves_the_old_task_running() {
    for mode in [Mode::default(), Mode::Global] {
        for (failure_action, end) in [
            (FailureAction::Pause, UpdateState::Paused),
            (FailureAction::Rollback, UpdateState::RollbackCompleted),
            (FailureAction::Continue, UpdateState::Updating),
        ] {
            let mut harness = Harness::new(&["a"]);
            harness.agents.get_mut("a").unwrap().missing_image = Some("missing");
            let mut spec = exclusive(&spec("db", mode.clone()));
            spec.update = Some(UpdateConfig {
                failure_action,
                ..UpdateConfig::default()
            });
            let id = harness.start(spec.clone());
            let old = harness.running(&id);
            harness.update(&id, with_image(&spec, "missing")).unwrap();
            harness.advance(MONITOR);
            assert_eq!(
                (harness.running(&id), state(&harness, &id)),
                (old.clone(), end)
            );

            harness.update(&id, with_image(&spec, "image:2")).unwrap();
            harness.advance(MONITOR);
            assert_eq!(state(&harness, &id), UpdateState::Completed);
            assert_eq!(harness.placements(&id), "a:1");
            assert_ne!(harness.running(&id), old);
        }
    }
}

#[test]
fn a_successor_without_a_node_stops_nothing() {
    let mut harness = Harness::new(&["a"]);
    let spec = exclusive(&replicated("db", 1));
    let id = harness.start(spec.clone());
    let old = harness.running(&id);
    let larger = changed(&spec, |task| {
        let resources = task.resources.as_mut().unwrap();
        resources.reservations.as_mut().unwrap().memory_bytes += 1;
    });
    harness.update(&id, larger).unwrap();
    harness.advance(MONITOR);
    assert_eq!(harness.running(&id), old);
    assert!(harness.reason(&id).contains("insufficient resources"));
}

#[test]
fn successors_are_spread_as_if_the_old_tasks_were_gone() {
    for parallelism in [1, 2, 0] {
        let mut harness = Harness::new(&["a", "b", "c"]);
        let mut spec = replicated("web", 6);
        spec.update = Some(UpdateConfig {
            parallelism,
            ..UpdateConfig::default()
        });
        let id = harness.start(spec.clone());
        harness.update(&id, with_image(&spec, "image:2")).unwrap();
        harness.settle();
        assert_eq!(harness.placements(&id), "a:2 b:2 c:2", "{parallelism}");
    }
}
