//! The effects of requests, including across a leader change.

use super::*;
use model::service::{RevisionCause, UpdateState};

#[test]
fn a_rollback_swaps_the_specs_and_can_be_undone() {
    let mut harness = Harness::new(&["a", "b"]);
    let one = replicated("web", 2);
    let two = changed(&one, |task| task.container.image = "image:2".into());
    let web = harness.create(one.clone());
    harness.settle();
    harness.update(&web, two.clone()).unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(20));
    let rollback = |harness: &mut Harness, to| {
        let (id, version) = (web.clone(), harness.service(&web).meta.version);
        harness.execute(Write::RollbackService { id, version, to })
    };
    rollback(&mut harness, None).unwrap();
    let status = harness.service(&web).update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::RollbackStarted);
    assert_eq!(status.message, "manually requested rollback");
    assert_eq!(*harness.service(&web).spec, one);
    harness.settle();
    harness.advance(Duration::from_secs(20));
    let status = harness.service(&web).update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::RollbackCompleted, "{status:?}");
    rollback(&mut harness, None).unwrap();
    assert_eq!(
        *harness.service(&web).spec,
        two,
        "the newer spec is restored"
    );
    harness.settle();
    harness.advance(Duration::from_secs(20));

    // A rollback to a numbered revision keeps the number of replicas.
    let mut more = two.clone();
    more.mode = Mode::Replicated { replicas: Some(3) };
    harness.update(&web, more).unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(20));
    rollback(&mut harness, Some(1)).unwrap();
    let service = harness.service(&web).clone();
    assert_eq!(service.spec.task, one.task);
    assert_eq!(service.spec.replicas(), 3);
    assert_eq!(
        service.update_status.as_ref().unwrap().message,
        "manually requested rollback to revision 1"
    );
    let last = service.history.last().unwrap();
    assert_eq!(last.cause, RevisionCause::Rollback(1));
    harness.settle();
    harness.advance(Duration::from_secs(20));
    assert_eq!(harness.running(&web).len(), 3);
}

#[test]
fn tasks_are_restarted_under_the_update_configuration() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(replicated("web", 3));
    harness.settle();
    let before: Vec<TaskId> = harness.running(&web).into_iter().collect();
    harness
        .execute(Write::RestartTasks(before[..2].to_vec()))
        .unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(20));
    let after = harness.running(&web);
    assert_eq!(after.len(), 3);
    assert!(after.contains(&before[2]));
    assert!(!after.contains(&before[0]) && !after.contains(&before[1]));
    assert_eq!(harness.service(&web).update_status, None);
}

#[test]
fn a_secret_can_be_created_updated_and_removed() {
    let mut harness = Harness::new(&["a"]);
    let id = harness.secret("key", 5);
    let kind = SecretOrConfigKind::Secret;
    let secret_or_config = harness.store.secret_or_config(&id).unwrap().clone();
    let spec = Arc::new(SecretOrConfigSpec {
        name: "key".into(),
        labels: [("a".to_owned(), "b".to_owned())].into(),
        ..SecretOrConfigSpec::default()
    });
    let version = secret_or_config.meta.version;
    let update = Write::UpdateSecretOrConfig {
        id: id.clone(),
        kind,
        version,
        spec,
    };
    harness.execute(update).unwrap();
    let now = harness.store.secret_or_config(&id).unwrap();
    assert_eq!(now.spec.labels["a"], "b");
    assert_eq!(now.spec.data, secret_or_config.spec.data);
    let id = id.clone();
    harness
        .execute(Write::RemoveSecretOrConfig {
            id: id.clone(),
            kind,
        })
        .unwrap();
    assert!(harness.store.secret_or_config(&id).is_none());
}

#[test]
fn join_tokens_can_be_created_concurrently() {
    let mut harness = Harness::new(&["a"]);
    let token = |name: &str| Write::CreateToken {
        name: name.into(),
        role: Role::Worker,
        labels: [("zone".to_owned(), name.to_owned())].into(),
    };
    // Both requests are in one entry, so the second one is decided again.
    let (one, two) = (harness.send(token("one")), harness.send(token("two")));
    while harness.commit() {}
    assert_eq!(harness.replies.remove(&one), Some(Ok(Written::Done)));
    assert_eq!(harness.replies.remove(&two), Some(Ok(Written::Done)));
    let tokens = harness.store.cluster().unwrap().tokens.clone();
    let names: Vec<_> = tokens.iter().map(|t| t.name.as_str()).collect();
    assert_eq!(names, ["one", "two"]);
    assert_ne!(tokens[0].secret, tokens[1].secret);
    assert_eq!(tokens[0].secret.0.len(), 25);
    harness
        .execute(Write::RemoveToken { name: "one".into() })
        .unwrap();
    assert_eq!(harness.store.cluster().unwrap().tokens.len(), 1);
}

/// For every kind of request: the leader is lost after proposing it, with the entry committed or not. A retry on the
/// next leader is applied once and gets the same result.
#[test]
fn a_request_retried_on_a_new_leader_is_applied_once() {
    for committed in [false, true] {
        for kind in 0..8 {
            let mut harness = Harness::new(&["a", "b"]);
            let web = harness.create(replicated("web", 2));
            let secret = harness.secret("old", 3);
            harness.settle();
            harness
                .update(&web, changed(&replicated("web", 2), |t| t.force_update = 1))
                .unwrap();
            harness.settle();
            harness.advance(Duration::from_secs(20));
            let version = harness.service(&web).meta.version;
            let task = harness.running(&web).into_iter().next().unwrap();
            let secret_or_config = SecretOrConfigKind::Secret;
            let write = match kind {
                0 => Write::CreateService(Arc::new(replicated("other", 1))),
                1 => Write::RollbackService {
                    id: web.clone(),
                    version,
                    to: None,
                },
                2 => Write::RestartTasks(vec![task]),
                3 => Write::Rebalance(vec![]),
                4 => Write::CreateSecretOrConfig {
                    kind: secret_or_config,
                    spec: secret_or_config_spec("new", 9),
                },
                5 => Write::RemoveSecretOrConfig {
                    id: secret.clone(),
                    kind: secret_or_config,
                },
                6 => Write::CreateToken {
                    name: "rack".into(),
                    role: Role::Worker,
                    labels: BTreeMap::new(),
                },
                _ => Write::RemoveService(web.clone()),
            };
            let request = WriteRequest {
                id: RequestId(99_999),
                actor: model::Actor::root().into(),
                write,
                retry_after: None,
            };
            let (first, second) = (RequestToken(10_000), RequestToken(10_001));
            harness.step(Input::Request {
                token: first,
                request: request.clone(),
            });
            let queue = std::mem::take(&mut harness.queue);
            if committed {
                let index = harness.store.index() + 1;
                let proposals: Vec<_> = queue.into_iter().map(|(_, p)| p).collect();
                harness.store.apply(index, &proposals);
            }
            harness.step(Input::LostLeadership);
            let answer = harness.replies.remove(&first).unwrap();
            assert!(matches!(answer, Err(ControlError::Unavailable(_))));
            let once = harness.store.clone();

            harness.leader = Leader::new(Limits::default());
            harness.step(Input::BecameLeader);
            harness.queue.clear();
            harness.step(Input::Request {
                token: second,
                request,
            });
            while !harness.replies.contains_key(&second) {
                assert!(harness.commit(), "kind {kind}");
            }
            let answer = harness.replies.remove(&second).unwrap();
            assert!(
                answer.is_ok(),
                "kind {kind}, committed {committed}: {answer:?}"
            );
            if committed {
                let names = |store: &Store| {
                    store
                        .services()
                        .map(|s| s.spec.name.clone())
                        .collect::<Vec<_>>()
                };
                assert_eq!(names(&harness.store), names(&once));
                assert_eq!(harness.store.cluster(), once.cluster());
                let version = |store: &Store| store.service(&web).map(|s| s.meta.version);
                assert_eq!(version(&harness.store), version(&once));
            }
        }
    }
}

#[test]
fn a_retry_that_may_have_been_forgotten_is_not_applied_again() {
    let mut harness = Harness::new(&["a"]);
    harness.create(replicated("first", 0));
    let first = harness.store.last_request();
    let retry = |harness: &mut Harness, id, retry_after| {
        let token = RequestToken(10_000);
        let request = WriteRequest {
            id: RequestId(id),
            actor: model::Actor::root().into(),
            write: Write::CreateService(replicated(&format!("s{id}"), 0).into()),
            retry_after,
        };
        harness.step(Input::Request { token, request });
        harness.settle();
        harness.replies.remove(&token).unwrap()
    };
    let created = retry(&mut harness, 100, first).unwrap();

    let others = (1..store::MAX_REQUESTS as u128).map(|id| Proposal {
        request: Some(RequestId(1_000 + id)),
        at: Timestamp(0),
        changes: vec![],
    });
    let index = harness.store.index() + 1;
    harness.store.apply(index, &Vec::from_iter(others));
    assert_eq!(retry(&mut harness, 100, first), Ok(created));

    let recent = harness.store.last_request();
    retry(&mut harness, 101, recent).unwrap();
    let forgotten = ControlError::forgotten();
    assert_eq!(retry(&mut harness, 100, first), Err(forgotten));
}

#[test]
fn a_panic_while_a_request_is_decided_fails_only_that_request() {
    struct Broken;
    impl model::IdSource for Broken {
        fn next_id(&mut self) -> [u8; model::id::ID_BYTES] {
            panic!("a bug");
        }
    }
    let mut harness = Harness::new(&["a"]);
    harness.leader.isolate = |checks| {
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(checks))
            .map_err(|_| "panicked".into())
    };
    let request = WriteRequest {
        id: RequestId(1000),
        actor: model::Actor::root().into(),
        write: Write::CreateService(Arc::new(replicated("web", 1))),
        retry_after: None,
    };
    let input = Input::Request {
        token: RequestToken(1000),
        request,
    };
    let outputs = harness
        .leader
        .step(harness.now, input, &harness.store, &mut Broken);
    let is_refusal = |it: &Output| {
        matches!(
            it,
            Output::Reply {
                result: Err(ControlError::Internal(_)),
                ..
            }
        )
    };
    assert!(outputs.iter().any(is_refusal));
    assert!(
        !outputs
            .iter()
            .any(|it| matches!(it, Output::Propose { .. }))
    );
    harness.create(replicated("web", 1));
}

#[test]
fn requests_that_cannot_have_an_effect_say_why() {
    let mut h = Harness::new(&["a"]);
    h.start(spec("job", Mode::GlobalJob));
    let completed = h.store.tasks().next().unwrap().id.clone();
    let condition = model::dependency::Condition::Started;
    let waiting = |name: &str, service: &str| ServiceSpec {
        depends_on: vec![model::dependency::Dependency {
            service: service.into(),
            condition,
        }],
        ..replicated(name, 1)
    };
    h.start(waiting("one", "two"));
    for (write, why) in [
        (Write::RestartTasks(vec![completed]), "cannot be restarted"),
        (
            Write::GiveUpClaim("data".into()),
            "claim of volume data not found",
        ),
        (
            Write::CreateService(waiting("two", "one").into()),
            "would wait for itself",
        ),
    ] {
        let said = h.execute(write).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    }
}

#[test]
fn the_leader_asks_to_be_woken_for_a_restart_delay() {
    let mut h = Harness::new(&["a"]);
    h.agents.get_mut("a").unwrap().fails = true;
    let delay = Duration::from_millis(300);
    let restart = model::task::RestartPolicy {
        delay: Some(delay),
        ..Default::default()
    };
    h.start(changed(&replicated("web", 1), |it| {
        it.restart = Some(restart)
    }));
    assert_eq!(h.wake, Some(h.now + delay));
}
