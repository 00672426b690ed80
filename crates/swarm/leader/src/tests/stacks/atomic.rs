//! Atomic deploys, which the leader returns without a client.

use super::*;

const RETURNED: &str = "deploy succeeded, deploy returned, return succeeded";

/// A leader that knows only a snapshot takes over, and the proposals in flight are lost.
fn elect(h: &mut Harness) {
    h.step(Input::LostLeadership);
    h.queue.clear();
    h.store = Store::restore(h.store.snapshot());
    h.leader = Leader::new(Limits::default());
    h.step(Input::BecameLeader);
    h.agents.get_mut("a").unwrap().states.clear();
    h.connect(&"a".into());
}

#[test]
fn a_failure_returns_the_stack_whenever_the_leader_changes() {
    for steps in 0.. {
        let mut h = start();
        deploy(
            &mut h,
            &[app("web", "v1"), app("old", "v1"), nightly("v1")],
            &[],
        );
        atomic(
            &mut h,
            &[app("web", "bad"), app("new", "v2"), nightly("v2")],
            &["old"],
        );
        for _ in 0..steps {
            if !h.commit() && !h.work() {
                h.now = h.now + Duration::from_secs(1);
                h.step(Input::Heartbeat {
                    node: "a".into(),
                    session: h.session("a"),
                });
            }
        }
        let was_over = history(&h) == RETURNED;
        elect(&mut h);
        h.advance(LONG / 2);
        assert_eq!(
            (history(&h).as_str(), images(&h).as_str()),
            (RETURNED, "nightly=v1 old=v1 web=v1"),
            "after {steps}"
        );
        let failure = shop(&h).returned().unwrap().failure.as_ref().unwrap();
        assert!(
            failure.service == "shop_web" && failure.task.is_some(),
            "{failure:?}"
        );
        if was_over {
            return;
        }
        assert!(steps < 200, "it does not end without an election");
    }
}

#[test]
fn the_deadline_returns_to_what_was_found_and_late_writes_are_refused() {
    let mut h = start();
    let key = h.secret("key", 1);
    h.create(with_secret(&app("web", "hand"), &key, "key"));
    let db = h.create(app("db", "v1"));
    h.advance(LONG);
    atomic(&mut h, &[app("web", "v2"), pending("new")], &[]);
    let late = deployment(&h, &[app("late", "v2")], &[], None);
    refused(
        &mut h,
        late.clone(),
        "an atomic deploy by root, is still running",
    );
    refused(&mut h, removal(&key), "a deploy needs it");
    h.update(&db, app("db", "hand")).unwrap();
    h.create(app("extra", "hand"));
    h.advance(LONG - Duration::from_secs(2));
    elect(&mut h);
    // A new leader waits 15 s for the reports of nodes.
    h.advance(Duration::from_secs(14));
    assert_eq!(history(&h), "found succeeded, deploy running");
    h.advance(Duration::from_secs(1));
    assert_eq!(images(&h), "db=hand extra=hand web=hand");
    let failure = shop(&h).returned().unwrap().failure.clone().unwrap();
    assert!(
        failure.message.contains("deadline: no suitable node"),
        "{failure:?}"
    );
    refused(&mut h, late, "is at revision 3, not 2");
}

#[test]
fn a_first_deploy_that_keeps_failing_leaves_only_its_history() {
    for task_history_limit in [1, 2, 5] {
        let mut h = start();
        let cluster = h.store.cluster().unwrap();
        let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
        spec.task_history_limit = task_history_limit;
        h.write(vec![Change::UpdateCluster {
            if_version,
            spec,
            worker_token: None,
            manager_token: None,
        }]);
        h.execute(deployment(
            &h,
            &[app("web", "bad"), app("db", "v1")],
            &[],
            Some(LONG * 100),
        ))
        .unwrap();
        h.advance(LONG);
        assert_eq!(
            (history(&h).as_str(), images(&h).as_str()),
            ("deploy returned, return succeeded", "")
        );
        h.execute(request(&h, StackAction::Forget)).unwrap();
        assert_eq!(h.store.stack("shop"), None);
    }
}

#[test]
fn new_tasks_are_watched_for_longer_unless_the_service_or_the_deadline_says_otherwise() {
    let seconds = Duration::from_secs;
    let after_8_s = |monitor, timeout| {
        let (mut h, mut worker) = (start(), app("worker", "v2"));
        deploy(&mut h, &[app("worker", "v1")], &[]);
        worker.update.get_or_insert_default().monitor = monitor;
        h.execute(deployment(&h, &[worker], &[], timeout)).unwrap();
        h.advance(seconds(8));
        h
    };
    let succeeded = "deploy succeeded, deploy succeeded";
    for (monitor, timeout) in [
        (None, None),
        (Some(seconds(5)), Some(LONG)),
        (None, Some(seconds(7))),
    ] {
        let h = after_8_s(monitor, timeout);
        assert_eq!(history(&h), succeeded, "{monitor:?} {timeout:?}");
    }
    let mut h = after_8_s(None, Some(LONG * 10));
    assert_eq!(history(&h), "deploy succeeded, deploy running");
    h.advance(seconds(8));
    assert_eq!(history(&h), succeeded);

    let mut h = after_8_s(None, Some(LONG * 10));
    for _ in 0..3 {
        h.agents.get_mut("a").unwrap().fails = true;
        h.settle();
        h.agents.get_mut("a").unwrap().fails = false;
        h.advance(seconds(5 + 8));
    }
    h.advance(LONG);
    assert_eq!(
        (history(&h).as_str(), images(&h).as_str()),
        (RETURNED, "worker=v1")
    );
}

#[test]
fn a_failed_migration_goes_back_without_a_run_and_blocks_nothing() {
    let web = |image| ServiceSpec {
        depends_on: vec![Dependency {
            service: "shop_migrate".into(),
            condition: Condition::Completed,
        }],
        ..app("web", image)
    };
    let mut h = start();
    deploy(&mut h, &[job("migrate", "v1"), web("v1")], &[]);
    let running = h.running(&id(&h, "web"));
    atomic(&mut h, &[job("migrate", "bad"), web("v2")], &[]);
    h.advance(LONG / 2);
    assert_eq!(
        (history(&h).as_str(), images(&h).as_str()),
        (RETURNED, "migrate=v1 web=v1")
    );
    assert_eq!(
        shop(&h)
            .returned()
            .unwrap()
            .failure
            .as_ref()
            .unwrap()
            .service,
        "shop_migrate"
    );
    assert_eq!(h.running(&id(&h, "web")), running);
    deploy(&mut h, &[web("v3")], &[]);
    assert!(history(&h).ends_with("deploy succeeded"));
    let runs = |h: &Harness| h.store.tasks_of_service(&id(h, "migrate")).count();
    assert_eq!(runs(&h), 2);
    deploy(&mut h, &[job("migrate", "v3")], &[]);
    assert_eq!(runs(&h), 3);
}

#[test]
fn canaries_wait_beyond_the_deadline_and_are_promoted_together() {
    let release = |image| {
        ["a", "b"].map(|name| ServiceSpec {
            update_canary: 1,
            mode: Mode::Replicated { replicas: Some(2) },
            ..app(name, image)
        })
    };
    let mut h = start();
    deploy(&mut h, &release("v1"), &[]);
    atomic(&mut h, &release("v2"), &[]);
    let promote = request(&h, StackAction::Promote);
    refused(&mut h, promote.clone(), "not healthy yet");
    h.advance(LONG * 2);
    elect(&mut h);
    h.advance(LONG);
    assert_eq!(history(&h), "deploy succeeded, deploy awaiting promotion");
    h.execute(promote).unwrap();
    assert!(h.store.services().all(|it| it.canary.is_none()));
    h.advance(LONG);
    deploy(&mut h, &release("v3"), &[]);
    atomic(&mut h, &release("bad"), &[]);
    h.advance(LONG);
    assert!(history(&h).starts_with("deploy succeeded, deploy succeeded, deploy unpromoted"));
    assert_eq!(images(&h), "a=v2 b=v2", "a return promotes nothing");
}

#[test]
fn a_stack_that_is_being_removed_is_not_returned() {
    let mut h = start();
    deploy(&mut h, &[app("web", "v1"), app("old", "v1")], &[]);
    atomic(&mut h, &[app("web", "v2"), pending("new")], &["old"]);
    for name in ["web", "old"] {
        h.execute(Write::RemoveService(id(&h, name))).unwrap();
    }
    h.advance(LONG * 2);
    assert_eq!(
        (history(&h).as_str(), images(&h).as_str()),
        ("deploy succeeded, deploy superseded", "new=v2")
    );
}

#[test]
fn a_service_that_cannot_return_keeps_no_other_from_it() {
    let mut h = start();
    deploy(&mut h, &[publishing(app("a", "v1")), app("b", "v1")], &[]);
    atomic(&mut h, &[app("a", "v2"), pending("b")], &[]);
    h.settle();
    h.create(publishing(replicated("bank", 1)));
    h.advance(LONG * 2);
    assert_eq!(images(&h), "a=v2 b=v1");
    let why = &shop(&h).last().unwrap().failure.as_ref().unwrap().message;
    assert!(why.contains("8100") && !why.contains("bank"), "{why}");
}

#[test]
fn the_last_good_revision_stays_the_target_however_many_fail() {
    let mut h = start();
    deploy(&mut h, &[app("web", "v1"), nightly("v1")], &[]);
    let mut web = app("web", "bad");
    web.update.get_or_insert_default().failure_action = model::service::FailureAction::Rollback;
    deploy(&mut h, &[web, nightly("v2")], &[]);
    for _ in 0..6 {
        atomic(&mut h, &[app("web", "bad")], &[]);
        h.advance(LONG);
        assert_eq!(images(&h), "nightly=v2 web=v1");
        assert_eq!(shop(&h).rollback_target().unwrap().number, 1);
    }
    assert_eq!(shop(&h).revisions.len(), 10);
}

#[test]
fn the_network_that_a_return_needs_cannot_be_removed() {
    use crate::tests::facts::{overlay, web};
    let mut h = start();
    let Ok(Written::Network(network)) = h.execute(overlay("shop", &[])) else {
        panic!("no network")
    };
    let old = ServiceSpec {
        task: web(1).task,
        ..app("old", "v1")
    };
    deploy(&mut h, &[old], &[]);
    atomic(&mut h, &[app("old", "v2"), pending("new")], &[]);
    h.advance(LONG / 2);
    refused(&mut h, Write::RemoveNetwork(network), "a deploy needs it");
}

#[test]
fn a_deploy_returns_if_a_route_would_have_no_server_for_its_logins() {
    let web = |server: &str| {
        let route = format!("http://shop.test,port=80,forward-auth={server}/");
        routing(app("web", "v1"), &route)
    };
    let login = |port: u16| routing(app("login", "v1"), &format!("http://id.test,port={port}"));
    let good = [web("login:4180"), login(4180)];
    for (specs, remove) in [
        (vec![web("logn:4180"), login(4180)], &[][..]),
        (vec![web("login:81"), login(4180)], &[]),
        (vec![web("login@other:4180"), login(4180)], &[]),
        (vec![web("login:4180"), login(81)], &[]),
        (vec![web("login:4180")], &["login"]),
    ] {
        let mut h = start_current();
        atomic(&mut h, &good, &[]);
        h.advance(LONG);
        atomic(&mut h, &specs, remove);
        h.advance(LONG);
        assert_eq!(history(&h), RETURNED, "{:?}", specs[0].labels);
        let failure = shop(&h).returned().unwrap().failure.as_ref().unwrap();
        assert!(failure.message.contains("admits nobody"), "{failure:?}");
        for spec in &good {
            let now = h.store.service_by_name(&spec.name).unwrap();
            assert_eq!(now.spec.routes, spec.routes);
        }
    }
}
