//! What makes the chosen order stop-first, beside the cases of [`super::planned`].

use super::planned::{NODES, starts_first, task};
use super::world::{World, force, reserve};
use model::container::{Mount, MountKind};
use model::network::{Port, Protocol, PublishMode};
use model::route::{self, ROUTE_LABEL};
use model::secret_or_config::{
    FileTarget, SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
    SecretRef,
};
use model::service::{EndpointSpec, Mode};
use model::{Change, Driver, ServiceSpec};
use std::sync::Arc;

fn routed(spec: &mut ServiceSpec) {
    (spec.labels).insert(ROUTE_LABEL.into(), "https://shop.test,port=8000".into());
    spec.routes = route::of_labels(&spec.labels).unwrap();
}

#[test]
fn a_tmpfs_and_an_ingress_port_are_not_exclusive_but_privileges_and_a_gpu_are() {
    type Case = (fn(&mut ServiceSpec), bool);
    let tmpfs = |spec: &mut ServiceSpec| {
        task(spec).container.mounts = vec![Mount {
            kind: MountKind::Tmpfs(None),
            source: String::new(),
            target: "/tmp".into(),
            read_only: false,
            consistency: String::new(),
        }];
    };
    let port = |spec: &mut ServiceSpec| {
        let ports = vec![Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published: 80,
            mode: PublishMode::Ingress,
            address: None,
        }];
        spec.endpoint = Some(EndpointSpec { mode: None, ports });
    };
    let cases: [Case; 4] = [
        (tmpfs, true),
        (port, true),
        (|it| task(it).container.privileged = true, false),
        (|it| reserve(it, 0, &["gpu"]), false),
    ];
    for (index, (edit, expected)) in cases.into_iter().enumerate() {
        let mut world = World::with_details(&["n1 gpu:a,b,c,d"], None);
        world.create(2, edit);
        assert_eq!(starts_first(world, |_| {}), expected, "case {index}");
    }
}

#[test]
fn a_routed_task_starts_first_unless_its_name_is_that_of_its_slot() {
    let one = Mode::Replicated { replicas: Some(1) };
    for (mode, hostname, expected) in [
        (one.clone(), "my.Slot", true),
        (one, "{{.Node.ID}}", true),
        (Mode::Global, "{{.Task.ID}}", true),
        (Mode::Global, "{{.Node.ID}}", false),
    ] {
        let mut world = World::with_details(NODES, None);
        world.create_as("s", mode, |spec| {
            routed(spec);
            task(spec).container.hostname = hostname.into();
        });
        assert_eq!(starts_first(world, |_| {}), expected, "{hostname}");
    }
}

#[test]
fn a_file_names_the_slot_only_as_a_template() {
    for (text, is_template, expected) in [
        ("{{.Task.Slot}}", true, false),
        ("{{.Task.Slot}}", false, true),
        ("{{.Task.ID}}", true, true),
    ] {
        let mut world = World::with_details(NODES, None);
        let spec = SecretOrConfigSpec {
            name: "id".into(),
            data: SecretOrConfigData(text.as_bytes().into()),
            templating: is_template.then(|| Driver {
                name: "golang".into(),
                options: Default::default(),
            }),
            ..SecretOrConfigSpec::default()
        };
        let secret = SecretOrConfig {
            id: "id".into(),
            kind: SecretOrConfigKind::Secret,
            meta: Default::default(),
            spec: Arc::new(spec),
        };
        world.commit(vec![Change::CreateSecretOrConfig(Box::new(secret))]);
        world.create(2, |spec| {
            let file = FileTarget {
                name: "id".into(),
                uid: "0".into(),
                gid: "0".into(),
                mode: 0o444,
            };
            let (id, name) = ("id".into(), "id".into());
            task(spec).container.secrets = vec![SecretRef { id, name, file }];
        });
        assert_eq!(starts_first(world, |_| {}), expected, "{text}");
    }
}

#[test]
fn a_successor_waits_for_the_room_of_a_task_that_is_stopping() {
    let mut world = World::with_details(&["n1 mem:4", "n2 mem:4"], None);
    world.create(2, |spec| reserve(spec, 4, &[]));
    world.join("n3 mem:4");
    world.silent.extend(world.live(1).node.clone());
    world.update(force);
    world.check("1:running(shutdown),running 2:running,pending(running)");
    world.silent.clear();
    world.watch();
    world.settle();
    world.check("1:shutdown,running 2:shutdown,running");
    assert_eq!(world.fewest_running, Some(2));
}
