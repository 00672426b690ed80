//! A deploy that may return, but is not atomic: the default of a protected stack.

use super::*;

const RETURNED: &str = "deploy succeeded, deploy returned, return succeeded";
const FAILED: &str = "deploy succeeded, deploy failed";

fn release(h: &mut Harness, specs: &[ServiceSpec]) {
    let mut write = deployment(h, specs, &[], None);
    if let Write::Stack(StackWrite {
        action: StackAction::Deploy(plan),
        ..
    }) = &mut write
    {
        plan.may_return = true;
    }
    h.execute(write).unwrap();
}

fn start_newest() -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    h
}

fn obstacle(h: &Harness) -> &str {
    &shop(h).last().unwrap().failure.as_ref().unwrap().obstacle
}

fn db(image: &str) -> ServiceSpec {
    mounting(app("db", image), "data")
}

/// The stack after a release of `specs` over `web` and `db`.
fn after(specs: &[ServiceSpec]) -> Harness {
    let mut h = start_newest();
    deploy(&mut h, &[app("web", "v1"), db("v1")], &[]);
    release(&mut h, specs);
    h.advance(LONG * 2);
    h
}

#[test]
fn it_returns_while_no_data_has_met_new_code() {
    let mut waiting = db("v2");
    waiting.depends_on = vec![Dependency {
        service: "shop_web".into(),
        condition: Condition::Healthy,
    }];
    let mut relabelled = db("v1");
    relabelled.labels.insert("team".into(), "a".into());
    for specs in [
        vec![app("web", "bad")],
        vec![db("bad")],
        vec![app("web", "bad"), waiting],
        vec![app("web", "bad"), relabelled],
        vec![app("web", "bad"), mounting(nightly("v2"), "reports")],
    ] {
        let h = after(&specs);
        assert_eq!(
            (&*history(&h), &*images(&h)),
            (RETURNED, "db=v1 web=v1"),
            "{specs:?}"
        );
    }
}

#[test]
fn it_stays_once_a_changed_task_with_data_or_a_migration_has_started() {
    let mut h = after(&[pending("web"), db("v2")]);
    h.advance(LONG * 16);
    assert_eq!(
        (&*history(&h), obstacle(&h)),
        (FAILED, "shop_db has started with its data")
    );
    assert_eq!(images(&h), "db=v2 web=v2");

    let h = after(&[app("web", "bad"), job("migrate", "exits")]);
    assert_eq!(
        (&*history(&h), obstacle(&h)),
        (FAILED, "shop_migrate may have migrated data")
    );
}

#[test]
fn a_task_that_was_told_to_start_counts_as_started() {
    let mut h = start_newest();
    deploy(&mut h, &[app("web", "v1")], &[]);
    h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    release(&mut h, &[pending("web"), db("slow")]);
    h.advance(LONG * 20);
    assert_eq!(obstacle(&h), "shop_db has started with its data");
}

#[test]
fn a_task_that_the_history_has_lost_counts_as_started() {
    let mut h = start_newest();
    let cluster = h.store.cluster().unwrap();
    let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.task_history_limit = 1;
    h.write(vec![Change::UpdateCluster {
        if_version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    deploy(&mut h, &[app("web", "v1")], &[]);
    let mut crashing = db("exits");
    std::sync::Arc::make_mut(&mut crashing.task).restart = Some(model::task::RestartPolicy {
        delay: Some(LONG * 100),
        ..Default::default()
    });
    release(&mut h, &[pending("web"), crashing]);
    h.advance(LONG * 20);
    assert_eq!(obstacle(&h), "shop_db has started with its data");
}

#[test]
fn it_stays_while_the_stack_is_restored() {
    let mut h = restores::shop_with_volume();
    release(&mut h, &[pending("web")]);
    let step = restores::step(&h, 1, 1, model::stack::RestorePhase::Copying);
    h.execute(step).unwrap();
    h.advance(LONG * 20);
    assert_eq!(obstacle(&h), "the stack is being restored");
}

#[test]
fn it_returns_only_to_a_revision_that_has_succeeded() {
    let mut h = start_newest();
    release(&mut h, &[app("web", "bad"), app("api", "v1")]);
    h.advance(LONG * 2);
    assert_eq!((&*history(&h), obstacle(&h)), ("deploy failed", ""));
    release(&mut h, &[app("api", "bad")]);
    h.advance(LONG * 2);
    assert_eq!(history(&h), "deploy failed, deploy failed");
    assert_eq!(obstacle(&h), "the revision before it has not succeeded");
}

#[test]
fn it_keeps_no_later_deploy_out() {
    let mut h = after(&[pending("web")]);
    release(&mut h, &[app("web", "v3")]);
    h.advance(LONG);
    assert_eq!(
        history(&h),
        "deploy succeeded, deploy superseded, deploy succeeded"
    );
}

#[test]
fn it_is_late_only_without_progress() {
    for name in ["web", "new"] {
        let mut h = after(&[pending(name)]);
        h.advance(LONG * 16);
        assert_eq!(history(&h), RETURNED, "{name}");
    }

    let mut h = after(&[job("migrate", "endless")]);
    h.advance(LONG * 20);
    assert_eq!(history(&h), "deploy succeeded, deploy running");

    let mut slow = app("web", "v2");
    slow.mode = Mode::Replicated { replicas: Some(4) };
    let mut h = after(std::slice::from_ref(&slow));
    let mut slow = changed(&slow, |it| it.container.image = "v3".into());
    slow.update.get_or_insert_default().delay = LONG * 6;
    release(&mut h, &[slow]);
    h.advance(LONG * 35);
    assert_eq!(
        history(&h),
        "deploy succeeded, deploy succeeded, deploy succeeded"
    );
}

#[test]
fn a_hold_ignores_it() {
    let mut h = start();
    deploy(&mut h, &[app("web", "v1")], &[]);
    release(&mut h, &[app("web", "bad")]);
    h.advance(LONG * 2);
    assert_eq!(history(&h), FAILED);
}
