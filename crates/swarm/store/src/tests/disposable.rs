//! The stamps of disposable stacks, which decide whether volumes are deleted.

use crate::testing::*;
use model::actor::{Grant, STACK_LABEL, UserRole};
use model::audit::AuditRecord;
use model::one_off::ONE_OFF_LABEL;
use model::stack::{StackChange, StackStep};
use model::user::{Fingerprint, User, UserCertificate, Users};
use model::volume::copies::Copies;
use model::volume::named::{NamedVolume, NamedVolumes};
use model::{Change, ServiceSpec};
use std::sync::Arc;

/// A list of stamps is thinned out once it is longer than this.
const KEPT: usize = 200;

/// The user `ci` creates disposable stacks with the names `pr-*`.
fn fixture() -> Fixture {
    let mut f = Fixture::new().in_cluster(model::feature::Release::OLDEST_IN_SWARM.format(), false);
    mark(&mut f, "pr-*");
    f
}

fn mark(f: &mut Fixture, stacks: &str) {
    let user = User {
        id: "ci".into(),
        name: "ci".into(),
        grant: Grant {
            stacks: [stacks.into()].into(),
            disposable: true,
            ..Grant::of(UserRole::Deployer)
        },
        certificate: UserCertificate {
            fingerprint: Fingerprint([0; 32]),
            expires_at: seconds(0),
            host: String::new(),
        },
        version: 1,
        reductions: 0,
        created_at: seconds(0),
    };
    let users = Box::new(Users {
        list: vec![user],
        ..Users::default()
    });
    let if_version = f.store.cluster().unwrap().meta.version;
    f.must_apply([Change::SetUsers { if_version, users }]);
}

fn users(f: &Fixture) -> &Users {
    &f.store.cluster().unwrap().users
}

/// A service of the stack. Its name and ID, and so the stamp, are the name of the stack.
fn service_of(stack: &str) -> ServiceSpec {
    ServiceSpec {
        labels: [(STACK_LABEL.to_owned(), stack.to_owned())].into(),
        ..ServiceSpec::clone(&spec(stack))
    }
}

fn create(f: &mut Fixture, user: &str, spec: ServiceSpec) {
    let record = Arc::new(AuditRecord {
        at: seconds(0),
        user: user.into(),
        action: "service.create".into(),
        object: spec.name.clone(),
    });
    let (id, spec) = (spec.name.as_str().into(), Arc::new(spec));
    f.must_apply([Change::CreateService { id, spec }, Change::Audit(record)]);
}

fn remove_service(f: &mut Fixture, stack: &str) {
    f.must_apply([Change::RemoveService { id: stack.into() }]);
}

fn create_and_remove_stack(f: &mut Fixture, stack: &str) {
    create(f, "ci", service_of(stack));
    remove_service(f, stack);
    let change = StackChange {
        name: stack.into(),
        after: 0,
        step: StackStep::Forget,
    };
    f.must_apply([Change::Stack(change.into())]);
}

fn report_volume(f: &mut Fixture, stamp: &str) {
    let volume = NamedVolume {
        name: "data".into(),
        stamp: stamp.into(),
        ..NamedVolume::default()
    };
    let copies = Copies {
        named: Some(NamedVolumes::bounded(vec![volume], &[])),
        ..Copies::default()
    };
    let id = "n1".into();
    f.must_apply([Change::SetNodeCopies { id, copies }]);
}

#[test]
fn a_stack_that_another_user_creates_again_is_not_disposable() {
    let mut f = fixture();
    create(&mut f, "ci", service_of("pr-1"));
    remove_service(&mut f, "pr-1");
    assert!(f.store.is_disposable_stack("pr-1"));
    create(&mut f, "root", service_of("pr-1"));
    assert!(!f.store.is_disposable_stack("pr-1"));
}

#[test]
fn a_one_off_task_does_not_make_another_users_stack_disposable() {
    let mut f = fixture();
    create(&mut f, "root", service_of("pr-1"));
    let mut job = service_of("pr-1");
    job.name = "job".into();
    let labels = &mut Arc::make_mut(&mut job.task).container.labels;
    labels.insert(ONE_OFF_LABEL.into(), "pr-1".into());
    create(&mut f, "ci", job);
    assert!(!f.store.is_disposable_stack("pr-1"));
}

#[test]
fn the_volume_of_a_removed_stack_stays_due_only_while_a_mark_covers_the_stack() {
    let mut f = fixture();
    create_and_remove_stack(&mut f, "pr-1");
    report_volume(&mut f, "pr-1");
    for (stacks, due) in [("pr-1", 1), ("pr-2", 0)] {
        mark(&mut f, stacks);
        assert_eq!(f.store.due_volumes().count(), due, "{stacks}");
    }
}

#[test]
fn removed_stacks_wait_for_late_reports_until_too_many_have_no_volume() {
    let mut f = fixture();
    for number in 0..=KEPT {
        create_and_remove_stack(&mut f, &format!("pr-{number}"));
    }
    report_volume(&mut f, "pr-0");
    create_and_remove_stack(&mut f, "pr-last");
    assert_eq!(f.store.due_volumes().count(), 1);
    let kept = Vec::from_iter(users(&f).disposed.values());
    assert_eq!(kept, ["pr-0", "pr-last"]);
}

#[test]
fn among_too_many_stacks_only_those_with_a_service_or_a_volume_stay_disposable() {
    let mut f = fixture();
    create(&mut f, "ci", service_of("pr-running"));
    for stack in (0..KEPT).map(|number| format!("pr-{number}")) {
        create(&mut f, "ci", service_of(&stack));
        remove_service(&mut f, &stack);
    }
    report_volume(&mut f, "pr-0");
    create(&mut f, "ci", service_of("pr-last"));
    let kept = Vec::from_iter(users(&f).disposable.keys());
    assert_eq!(kept, ["pr-0", "pr-last", "pr-running"]);
}
