//! When a protected volume passes from one service to another. The leader's tests follow whole deploys.

use super::volumes::{claim, claimed};
use crate::testing::*;
use model::actor::STACK_LABEL;
use model::container::{Mount, MountKind, VolumeOptions};
use model::service::{Mode, RevisionCause, UpdateOrder};
use model::stack::{Stack, StackCause, StackMember, StackRevision};
use model::volume::backup::BACKUP_LABEL;
use model::{Change, ClaimState, Meta, Service, ServiceSpec, Task, TaskState};

use std::sync::Arc;

/// `VOLUME[/DIRECTORY][:ro]`. `TEMPLATE` is a template for the volume `v`.
fn mount(text: &str) -> Mount {
    let path = text.trim_end_matches(":ro");
    let (volume, subpath) = path.split_once('/').unwrap_or((path, ""));
    Mount {
        kind: MountKind::Volume(Some(VolumeOptions {
            subpath: subpath.into(),
            ..VolumeOptions::default()
        })),
        source: volume.replace("TEMPLATE", "{{.Service.Labels.volume}}"),
        target: format!("/{path}"),
        read_only: path != text,
        consistency: String::new(),
    }
}

/// `NAME [OPTION...] [MOUNT...]`: without options, a protected service of the stack `shop` with one replica.
fn service_spec(text: &str) -> Arc<ServiceSpec> {
    let mut words = text.split(' ');
    let mut spec = ServiceSpec::clone(&spec(words.next().unwrap()));
    spec.mode = Mode::Replicated { replicas: Some(1) };
    for (key, value) in [
        (STACK_LABEL, "shop"),
        (BACKUP_LABEL, "every=1h"),
        ("volume", "v"),
    ] {
        spec.labels.insert(key.into(), value.into());
    }
    for word in words {
        match word {
            "scaled" => spec.mode = Mode::Replicated { replicas: Some(2) },
            "unprotected" => spec.labels.remove(BACKUP_LABEL),
            "foreign" => spec.labels.insert(STACK_LABEL.into(), "other".into()),
            "start-first" => {
                let mut update = spec.update_config();
                update.order = Some(UpdateOrder::StartFirst);
                spec.update = Some(update);
            }
            _ => (Arc::make_mut(&mut spec.task).container.mounts).push(mount(word)),
        }
    }
    Arc::new(spec)
}

fn service<'a>(f: &'a Fixture, name: &str) -> &'a Service {
    f.store.service(&name.into()).expect("the service exists")
}

fn write(f: &mut Fixture, text: &str, cause: RevisionCause) {
    let spec = service_spec(text);
    let id = spec.name.as_str().into();
    let change = match f.store.service(&id) {
        None => Change::CreateService { id, spec },
        Some(old) => Change::UpdateService {
            if_version: old.meta.version,
            id,
            spec,
            cause,
            status: None,
        },
    };
    f.must_apply([change]);
}

fn create_task(f: &mut Fixture, id: &str, name: &str) {
    let task = new_task(id, name, service(f, name).spec_version);
    f.must_apply([Change::CreateTask(task), set_state(id, TaskState::Pending)]);
}

fn record(f: &mut Fixture, cause: StackCause) {
    let member = |name| StackMember {
        spec: service(f, name).spec.clone(),
        revision: 1,
        is_written: true,
    };
    let revision = StackRevision {
        cause,
        services: ["app", "db"].map(member).into(),
        ..StackRevision::default()
    };
    let stack = Stack {
        name: "shop".into(),
        meta: Meta::default(),
        revisions: vec![Arc::new(revision)],
        restore: None,
        settings: None,
        variables: Vec::new(),
    };
    f.store.tables.stacks.insert("shop".into(), Arc::new(stack));
}

/// Runs the steps, which ` > ` separates, with the volumes `v` and `w` claimed. A step is a [`service_spec`], or one of these:
///
/// - `back SPEC` is a rollback to it.
/// - `assign SERVICE`, `run SERVICE` and `end SERVICE` are about a task with the service's name.
/// - `queue SERVICE` creates the task that [`next_task`] returns.
/// - `deploy` and `found` record a revision of the stack.
fn run(story: &str) -> Fixture {
    let mut f = claimed();
    f.must_apply(["v", "w"].map(|it| claim(it, "n1", it, ClaimState::Marked)));
    for step in story.split(" > ") {
        match step.split_once(' ').unwrap_or((step, "")) {
            ("back", text) => write(&mut f, text, RevisionCause::Rollback(0)),
            (verb @ ("assign" | "run"), name) => {
                create_task(&mut f, name, name);
                f.must_apply([assign(name, "n1")]);
                if verb == "run" {
                    f.must_apply([set_state(name, TaskState::Running)]);
                }
            }
            ("end", name) => f.must_apply([set_state(name, TaskState::Failed)]),
            ("queue", name) => create_task(&mut f, "next", name),
            ("deploy", _) => record(&mut f, StackCause::Deploy),
            ("found", _) => record(&mut f, StackCause::Found),
            _ => write(&mut f, step, RevisionCause::Update),
        }
    }
    f
}

/// A task of the service that has no node yet.
fn next_task(f: &mut Fixture, name: &str) -> Arc<Task> {
    if f.store.task(&"next".into()).is_none() {
        create_task(f, "next", name);
    }
    f.task("next").clone()
}

#[track_caller]
fn check(holds: &[&str], fails: &[&str], condition: impl Fn(&mut Fixture) -> bool) {
    for (stories, expected) in [(holds, true), (fails, false)] {
        for story in stories {
            assert_eq!(condition(&mut run(story)), expected, "{story}");
        }
    }
}

fn db_waits(f: &mut Fixture) -> bool {
    let task = next_task(f, "db");
    let claim = f.store.claim("v").unwrap();
    f.store.former_writer(&task, claim).is_some()
}

#[test]
fn a_task_waits_for_the_writer_that_gives_its_directories_up() {
    let waits = [
        "app v > run app > app > db v",
        "app TEMPLATE > run app > app > db v",
        "app v/a > run app > app > db v",
        "app v > run app > app v/a > db v/b",
        "app v > db v > run db > end db > run app > app",
    ];
    let starts = [
        "app v > run app > app > db unprotected v",
        "app scaled v > run app > app scaled > db v",
        "app v/a > run app > app > db v/b",
        "app v/a w > run app > app v/a > db v/a",
        "app v/a w/b > run app > app v/a > db v/b",
        "app v/a v/b:ro > run app > app v/a > db v/b",
        "app v > db v > run app > run db > app",
        "app v > db v > run app > run db > end db > app",
        "db v > assign db > db v/a",
    ];
    check(&waits, &starts, db_waits);
}

#[test]
fn a_task_waits_for_a_writer_that_a_rollback_has_brought_back() {
    let waits = ["app v > app > db v > back app v > run app"];
    let starts = [
        "app v > app > db foreign v > back app v > run app",
        "app v > app > db v:ro > queue db > db v > back app v > run app",
    ];
    check(&waits, &starts, db_waits);
}

#[test]
fn with_start_first_a_task_waits_unless_the_other_waits_for_its_predecessor() {
    let waits = [
        "app v > db start-first > run app > run db > app > db start-first v",
        "app v > db start-first w > run app > run db > end db > app w > db start-first v",
    ];
    let starts = ["app v > db start-first w > run app > run db > app w > db start-first v"];
    check(&waits, &starts, db_waits);
}

#[test]
fn an_exchange_gives_a_volume_up_and_gets_one_that_another_service_writes_to() {
    let exchanges = ["app v > db w > run app > run db > app w"];
    let others = [
        "app unprotected v > db w > run app > run db > app unprotected w",
        "app v > db w:ro > run app > run db > app w",
        "app v > db w > run app > run db > app v w",
        "app v w > db w > run app > run db > app w",
        "app v > run app > app w",
        "app v/a > run app > app v/b",
    ];
    check(&exchanges, &others, |f| {
        f.store.exchanges_volumes(f.task("app"))
    });
}

#[test]
fn a_rollback_waits_for_a_later_writer_unless_they_are_meant_to_share() {
    let waits = [
        "app v > app > db v > back app v",
        "app v > db v > found > app > back app v",
    ];
    let starts = [
        "app v > app > back app v",
        "app v > app > db v > app v",
        "app w > back app > db v > app v",
        "app v > app > db scaled v > back app v",
        "app v > db v > deploy > app > back app v",
        "app v > db v > run app > run db > app > back app v",
        "app v > app > db unprotected v > back app v",
        "app scaled v > app scaled > db v > back app scaled v",
    ];
    check(&waits, &starts, |f| {
        let task = next_task(f, "app");
        let claim = f.store.claim("v").unwrap();
        f.store.later_writer(&task, claim).is_some()
    });
}

#[test]
fn a_service_takes_over_from_a_single_writer_if_either_is_protected() {
    let takes_over = [
        "app v > db v",
        "app unprotected v > db v",
        "app v > db unprotected v",
    ];
    let others = [
        "app w > db v",
        "app v:ro > db v",
        "app v > db v:ro",
        "app scaled v > db v",
        "app unprotected v > db unprotected v",
        "app v > db v > run app > run db",
    ];
    check(&takes_over, &others, |f| {
        f.store.takes_over(service(f, "db"), service(f, "app"))
    });
}

#[test]
fn a_volume_has_passed_once_another_protected_service_has_it() {
    let passed = ["app v > app > db v", "app v > app v/a > db v/b"];
    let others = [
        "app v > app > db w",
        "app v > app v/a",
        "app v > app > db unprotected v",
        "app scaled v > app scaled > db v",
    ];
    check(&passed, &others, |f| {
        let app = service(f, "app");
        f.store.has_passed_volume(app, &app.history[0].spec)
    });
}
