use super::*;
use crate::network::{Port, PublishMode};
use crate::service::EndpointSpec;
use crate::task::{ContainerStatus, NetworkAttachment};
use crate::{TaskStatus, Timestamp};

/// A task on a network that has not started.
fn new(id: &str, image: &str) -> Task {
    let status = TaskStatus::new(TaskState::Assigned, Timestamp(0), "");
    let mut task = Task::new(id.into(), "web".into(), status);
    let spec = Arc::make_mut(&mut task.spec);
    spec.container.image = image.into();
    spec.networks.push(NetworkAttachment {
        target: "shop".into(),
        aliases: Vec::new(),
        driver_options: Default::default(),
    });
    task.meta.created_at = Timestamp(0) + LISTEN_LIMIT;
    task
}

fn listening(mut task: Task, ports: &[u16], busiest_port: Option<u16>) -> Task {
    task.status.state = TaskState::Running;
    task.running_at = Some(Timestamp(0));
    task.status.container = Some(ContainerStatus {
        details: Some(ContainerDetails {
            ports: ports.to_vec(),
            busiest_port,
            ..ContainerDetails::default()
        }),
        ..ContainerStatus::default()
    });
    task
}

fn old(ports: &[u16]) -> Task {
    listening(new("old", "v1"), ports, None)
}

fn publishing(mut task: Task, ports: &[(u16, u16)]) -> Task {
    let ports = ports.iter().map(|&(published, target)| Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target,
        published,
        mode: PublishMode::Ingress,
        address: None,
    });
    task.endpoint = Some(EndpointSpec {
        mode: None,
        ports: ports.collect(),
    });
    task
}

fn among(earlier: &[Task], task: &Task, siblings: &[Task]) -> AwaitedPorts {
    let slot = Vec::from_iter(earlier.iter().chain([task]).cloned().map(Arc::new));
    let siblings = Vec::from_iter(siblings.iter().cloned().map(Arc::new));
    AwaitedPorts::of(task, &slot, siblings.iter(), |it| it.id.as_str() == "lost")
}

fn awaited(earlier: &[Task], task: &Task) -> AwaitedPorts {
    among(earlier, task, &[])
}

fn strictly(ports: &[u16], required: &[u16]) -> AwaitedPorts {
    AwaitedPorts {
        ports: ports.to_vec(),
        required: required.to_vec(),
        is_optional: false,
    }
}

#[test]
fn a_successor_awaits_the_ports_of_its_predecessor() {
    let task = new("new", "v2");
    assert_eq!(awaited(&[old(&[80, 90])], &task), strictly(&[80, 90], &[]));
    let busy = listening(new("old", "v1"), &[80, 90], Some(90));
    assert_eq!(awaited(&[busy], &task), strictly(&[80, 90], &[90]));
    assert_eq!(awaited(&[], &task), AwaitedPorts::default());
    let mut unknown = old(&[80]);
    unknown.status.container = Some(ContainerStatus::default());
    assert_eq!(awaited(&[unknown], &task), AwaitedPorts::default());
}

#[test]
fn a_published_port_is_required_if_the_predecessor_listened_on_it() {
    let ports = [(8080, 80), (8081, 81)];
    let scraped = listening(new("old", "v1"), &[80, 90], Some(90));
    let earlier = [publishing(scraped, &ports)];
    let mut task = publishing(new("new", "v2"), &ports);
    assert_eq!(awaited(&earlier, &task), strictly(&[80, 90], &[80]));
    Arc::make_mut(&mut task.spec).networks.clear();
    assert_eq!(awaited(&earlier, &task), strictly(&[80], &[80]));
}

#[test]
fn a_changed_target_takes_the_place_of_the_old_one() {
    let earlier = [publishing(old(&[80, 90]), &[(8080, 80)])];
    for ports in [&[(8080, 81)][..], &[(9000, 81)], &[(8080, 81), (9000, 82)]] {
        let task = publishing(new("new", "v2"), ports);
        assert_eq!(awaited(&earlier, &task), strictly(&[81, 90], &[81]));
    }
    let closed = [publishing(old(&[]), &[(8080, 80)])];
    let task = publishing(new("new", "v2"), &[(8080, 81)]);
    assert_eq!(awaited(&closed, &task), AwaitedPorts::default());
}

#[test]
fn only_the_restart_of_the_same_program_is_never_held_up() {
    let mut crashed = old(&[80]);
    crashed.status.state = TaskState::Failed;
    let lost = listening(new("lost", "v1"), &[80], None);
    for (last, image, is_optional) in [
        (&crashed, "v1", true),
        (&lost, "v1", true),
        (&crashed, "v2", false),
        (&old(&[80]), "v1", false),
    ] {
        let awaited = awaited(std::slice::from_ref(last), &new("new", image));
        assert_eq!(
            (awaited.ports, awaited.is_optional),
            (vec![80], is_optional)
        );
    }
}

#[test]
fn a_forced_update_insists_on_a_release_that_was_held_up() {
    let mut held_up = listening(new("held", "v2"), &[81], None);
    (held_up.status.state, held_up.running_at) = (TaskState::Shutdown, None);
    let (earlier, mut task) = ([old(&[80]), held_up], new("new", "v2"));
    assert_eq!(awaited(&earlier, &task), strictly(&[80], &[]));
    Arc::make_mut(&mut task.spec).force_update = 1;
    assert!(awaited(&earlier, &task).is_optional);
    Arc::make_mut(&mut task.spec).container.image = "v3".into();
    assert_eq!(awaited(&earlier, &task), strictly(&[80], &[]));
}

#[test]
fn a_rollback_awaits_the_ports_that_its_release_had() {
    let earlier = [old(&[80]), listening(new("bad", "v2"), &[80, 90], Some(90))];
    assert_eq!(awaited(&earlier, &new("new", "v1")), strictly(&[80], &[]));
}

#[test]
fn only_the_first_slot_waits_for_a_dropped_port() {
    let task = new("new", "v2");
    let mut first = listening(new("first", "v2"), &[80], None);
    first.spec = Arc::clone(&task.spec);
    for (start_time, ports) in [(LISTEN_LIMIT, &[80][..]), (Duration::ZERO, &[80, 90])] {
        first.start_time = Some(start_time);
        let awaited = among(&[old(&[80, 90])], &task, std::slice::from_ref(&first));
        assert_eq!(awaited, strictly(ports, &[]));
    }
}

#[test]
fn a_replica_that_may_become_a_standby_is_not_held_up() {
    let (earlier, task) = ([old(&[80])], new("new", "v2"));
    let mut standby = listening(new("standby", "v1"), &[], None);
    standby.spec = Arc::clone(&earlier[0].spec);
    assert!(among(&earlier, &task, std::slice::from_ref(&standby)).is_optional);
    standby.running_at = Some(task.meta.created_at);
    assert!(!among(&earlier, &task, &[standby]).is_optional);
}

#[test]
fn a_standby_may_listen_on_a_side_port() {
    let earlier = [publishing(old(&[80, 90]), &[(8080, 80)])];
    // The second release moves the port.
    for target in [80, 81] {
        let task = publishing(new("new", "v2"), &[(8080, target)]);
        for (spec, ports, is_standby) in [
            (&earlier[0].spec, &[90][..], true),
            (&earlier[0].spec, &[80], false),
            (&task.spec, &[90], false),
        ] {
            let mut sibling = listening(new("sibling", ""), ports, None);
            sibling.spec = Arc::clone(spec);
            let awaited = among(&earlier, &task, &[sibling]);
            assert_eq!(awaited.is_optional, is_standby, "{target} {ports:?}");
        }
    }
}

#[test]
fn side_ports_are_dispensable_and_ephemeral_ones_interchangeable() {
    let check = |awaited: &AwaitedPorts, open: &[u16], missing: &[u16], needed: &[u16]| {
        let found = awaited.missing(&open.iter().copied().collect());
        assert_eq!(found, missing, "{open:?}");
        assert_eq!(awaited.indispensable(found), needed, "{open:?}");
    };
    let any = strictly(&[80, 40_000], &[]);
    check(&any, &[81], &[80, 40_000], &[80, 40_000]);
    check(&any, &[80], &[40_000], &[]);
    check(&any, &[80, 41_000], &[], &[]);
    let published = strictly(&[90, 50_051], &[50_051]);
    check(&published, &[90, 41_000], &[50_051], &[50_051]);
    check(&published, &[50_051], &[90], &[]);
}
