//! The ports that a task awaits, and those that it reports.

use super::fixture::{Fixture, running, task};
use crate::worker::{Existing, Health, Listeners, Outcome};
use model::DesiredState;
use model::TaskState::{Running, Starting};
use model::assignment::{AssignmentChange, digest};
use model::task::{ContainerDetails, ContainerStatus};
use std::time::Duration;

fn assign(fixture: &mut Fixture, desired: DesiredState, ports: &[u16]) {
    let mut task = task("a", desired);
    task.awaited.ports = ports.to_vec();
    let digest = digest([(&task.id, task.desired)].into_iter(), [].iter());
    fixture.raw(5, true, vec![AssignmentChange::Put(task)], digest);
}

fn prepared(ports: &[u16]) -> Fixture {
    let mut fixture = Fixture::new();
    assign(&mut fixture, DesiredState::Running, ports);
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture
}

fn container() -> ContainerStatus {
    ContainerStatus {
        details: Some(ContainerDetails::default()),
        ..running("a")
    }
}

fn details(fixture: &Fixture) -> ContainerDetails {
    let status = fixture.worker.status(&"a".into()).unwrap();
    status.container.clone().unwrap().details.unwrap()
}

fn listens(fixture: &mut Fixture, ports: &[u16]) -> String {
    let (ports, busiest) = (ports.to_vec(), None);
    fixture.apply_outcome("a", Outcome::Listens(Listeners { ports, busiest }))
}

#[test]
fn a_healthy_task_starts_until_it_listens_also_under_the_next_daemon() {
    let mut fixture = prepared(&[80]);
    fixture.apply_outcome("a", Outcome::Checked(container()));
    assert!(!details(&fixture).awaits_ports);
    let said = fixture.apply_outcome("a", Outcome::Health(Health::Healthy));
    assert!(said.contains("reach a"), "{said}");
    fixture = fixture.crash();
    let said = fixture.found(vec![("a", Existing::Running(container()))]);
    assert!(said.contains("reach a"), "{said}");
    assert!(fixture.status("a").0 == Starting && details(&fixture).awaits_ports);
    listens(&mut fixture, &[80]);
    fixture.apply_outcome("a", Outcome::Reached);
    assert!(fixture.status("a").0 == Running && !details(&fixture).awaits_ports);
    assert_eq!(details(&fixture).ports, [80]);
}

#[test]
fn the_check_of_the_ports_keeps_what_their_watch_has_reported() {
    let mut fixture = prepared(&[80]);
    fixture.apply_outcome("a", Outcome::Started(container()));
    let (ports, busiest) = (vec![90, 91], Some(90));
    fixture.apply_outcome("a", Outcome::Listens(Listeners { ports, busiest }));
    fixture.apply_outcome("a", Outcome::Opened(vec![80, 90]));
    fixture.apply_outcome("a", Outcome::Reached);
    let known = details(&fixture);
    assert_eq!(
        (known.ports, known.busiest_port),
        (vec![80, 90, 91], busiest)
    );
}

#[test]
fn ports_are_reported_once_and_outlast_the_daemon_and_the_stop() {
    let mut fixture = prepared(&[]);
    fixture.apply_outcome("a", Outcome::Started(container()));
    assert!(listens(&mut fixture, &[80]).contains("report a:running"));
    assert!(!listens(&mut fixture, &[80]).contains("report"));
    fixture = fixture.crash();
    fixture.found(vec![("a", Existing::Running(container()))]);
    fixture.up();
    assign(&mut fixture, DesiredState::Shutdown, &[]);
    listens(&mut fixture, &[]);
    assert_eq!(details(&fixture).ports, [80]);
}

#[test]
fn an_upgraded_daemon_reports_the_details_of_a_task_that_it_adopts() {
    let mut fixture = prepared(&[]);
    fixture.apply_outcome("a", Outcome::Started(running("a")));
    let since = fixture.now;
    fixture = fixture.crash();
    fixture.now = since + Duration::from_secs(1);
    fixture.found(vec![("a", Existing::Running(container()))]);
    assert!(fixture.up().contains("report a:running"));
    let status = fixture.worker.status(&"a".into()).unwrap();
    assert_eq!(
        (status.timestamp, &status.container),
        (since, &Some(container()))
    );
}
