//! A write of a whole stack gives a deployer nothing that the writes of single services would not.

use super::*;
use crate::tests::deployers::ask;

#[track_caller]
fn denied(h: &mut Harness, write: Write) {
    let answer = ask(h, write);
    assert!(
        matches!(answer, Err(ControlError::PermissionDenied(_))),
        "{answer:?}"
    );
}

fn privileged(name: &str) -> ServiceSpec {
    changed(&app(name, "v1"), |it| it.container.privileged = true)
}

#[test]
fn a_deployer_deploys_and_rolls_back_only_its_stack() {
    let mut h = start();
    let mut foreign = app("foreign", "v1");
    foreign.labels.insert(STACK_LABEL.into(), "bank".into());
    let foreign = h.create(foreign);
    for (name, removed) in [("a", "foreign"), ("b", "a")] {
        let write = deployment(&h, &[app(name, "v1")], &[removed], None);
        ask(&mut h, write).unwrap();
    }
    let write = request(&h, StackAction::Rollback(1));
    ask(&mut h, write).unwrap();
    h.advance(LONG);
    assert_eq!(
        (images(&h).as_str(), shop(&h).last().unwrap().user.as_str()),
        ("a=v1", "ci")
    );
    let prune = StackDeploy {
        remove: vec!["shop_foreign".into()],
        ..StackDeploy::default()
    };
    for action in [
        StackAction::Deploy(prune),
        StackAction::Rollback(1),
        StackAction::Promote,
        StackAction::Forget,
    ] {
        denied(
            &mut h,
            Write::Stack(StackWrite {
                name: "bank".into(),
                after: 0,
                action,
            }),
        );
    }
    assert!(h.store.service(&foreign).is_some());
}

#[test]
fn no_plan_has_or_returns_to_a_refused_spec() {
    let mut h = start();
    deploy(&mut h, &[privileged("admin"), app("web", "v1")], &[]);
    for write in [
        deployment(&h, &[privileged("new")], &[], None),
        deployment(&h, &[privileged("web")], &[], None),
        deployment(&h, &[app("admin", "bad")], &[], Some(LONG)),
        deployment(&h, &[app("web", "bad")], &["admin"], Some(LONG)),
    ] {
        denied(&mut h, write);
    }
}

#[test]
fn no_rollback_brings_back_or_changes_a_refused_spec() {
    for (first, second, pruned) in [
        (privileged("a"), app("a", "v2"), &[][..]),
        (privileged("a"), app("b", "v2"), &["a"][..]),
        (app("a", "v2"), privileged("a"), &[][..]),
    ] {
        let mut h = start();
        deploy(&mut h, &[first], &[]);
        deploy(&mut h, &[second], pruned);
        let write = request(&h, StackAction::Rollback(1));
        denied(&mut h, write);
        roll_back(&mut h, 1);
    }
}

fn db(image: &str) -> ServiceSpec {
    mounting(app("db", image), "shop_data")
}

#[test]
fn the_node_checks_the_volume_of_a_pruned_service_that_a_deployer_brings_back() {
    let mut h = start();
    deploy(&mut h, &[db("v1")], &[]);
    deploy(&mut h, &[app("web", "v1")], &["db"]);
    let mark = |h: &Harness| h.service(&id(h, "db")).spec.task.volumes_of.clone();
    for _ in 0..2 {
        let write = request(&h, StackAction::Rollback(1));
        ask(&mut h, write).unwrap();
        assert_eq!(mark(&h).as_deref(), Some("shop"));
    }
    roll_back(&mut h, 1);
    assert_eq!(mark(&h), None);
}

#[test]
fn only_an_admin_promotes_a_refused_spec() {
    let mut h = start();
    let foreign = h.secret("key", 1);
    for spec in [
        app("a", "v1"),
        with_secret(&app("a", "v1"), &foreign, "key"),
    ] {
        let spec = ServiceSpec {
            update_canary: 1,
            mode: Mode::Replicated { replicas: Some(2) },
            ..spec
        };
        deploy(&mut h, &[spec], &[]);
    }
    let promote = request(&h, StackAction::Promote);
    denied(&mut h, promote.clone());
    h.execute(promote).unwrap();
}

#[test]
fn no_rollback_brings_back_an_unchecked_volume_that_was_dropped() {
    for was_dropped in [false, true] {
        let mut h = start();
        deploy(&mut h, &[db("v1")], &[]);
        let id = id(&h, "db");
        if was_dropped {
            h.update(&id, app("db", "v1")).unwrap();
        }
        let (version, spec) = (h.service(&id).meta.version, Arc::new(db("v2")));
        ask(&mut h, Write::UpdateService { id, version, spec }).unwrap();
        let write = request(&h, StackAction::Rollback(1));
        assert_eq!(ask(&mut h, write).is_err(), was_dropped);
    }
}
