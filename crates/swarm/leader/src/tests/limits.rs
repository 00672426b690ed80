//! Specs that an older version stored without limits, and the limits of dry runs.

use super::claims::{db, mounting};
use super::*;
use crate::MAX_NEW_SLOTS;
use model::held_back::MAX_STORED_PREFERENCES;
use model::plan::WritePlan;
use model::task::Placement;

fn preferring(spec: &ServiceSpec, labels: impl Iterator<Item = u64>) -> ServiceSpec {
    changed(spec, |task| {
        task.placement = Some(Placement {
            preferences: labels.map(|n| format!("node.labels.l{n}")).collect(),
            ..Placement::default()
        });
    })
}

/// A cluster whose new leader finds `spec` in the log.
fn with_stored(spec: ServiceSpec) -> (Harness, ServiceId) {
    let mut harness = Harness::new(&["a", "b"]);
    harness.set_volume_claims(true).unwrap();
    let (id, spec) = (ServiceId::from("stored"), Arc::new(spec));
    let create = Change::CreateService {
        id: id.clone(),
        spec,
    };
    harness.write(vec![create]);
    harness.settle();
    (harness, id)
}

fn roll_back(harness: &mut Harness, id: &ServiceId) -> Result<Written, ControlError> {
    harness.execute(Write::RollbackService {
        id: id.clone(),
        version: harness.service(id).meta.version,
        to: None,
    })
}

fn plan(harness: &Harness, spec: ServiceSpec) -> Result<WritePlan, ControlError> {
    let write = Write::CreateService(Arc::new(spec));
    crate::plan(
        harness.store.clone(),
        harness.now,
        &Limits::default(),
        write,
    )
}

#[test]
fn a_harmful_stored_spec_is_held_back_until_it_is_corrected() {
    let harmful = preferring(&db(1), std::iter::repeat_n(0, 85_000));
    let (mut harness, id) = with_stored(harmful.clone());
    let why = harness.service(&id).held_back().unwrap();
    let task = harness.store.tasks_of_service(&id).next().unwrap();
    assert_eq!((&task.node, &task.status.error), (&None, &why.to_string()));
    let other = harness.start(replicated("web", 2));
    assert_eq!(harness.running(&other).len(), 2);
    harness.execute(Write::Rebalance(Vec::new())).unwrap();

    harness.update(&id, db(1)).unwrap();
    harness.advance(Duration::from_secs(10));
    assert_eq!(harness.running(&id).len(), 1);
    for refusal in [roll_back(&mut harness, &id), harness.update(&id, harmful)] {
        assert!(
            matches!(refusal, Err(ControlError::InvalidArgument(_))),
            "{refusal:?}"
        );
    }
}

#[test]
fn a_service_that_is_held_back_can_be_removed() {
    let many = (0..10_001).map(|_| model::task::NetworkAttachment {
        target: "net".into(),
        ..Default::default()
    });
    for (harmful, tasks) in [
        (preferring(&db(1), 0..15_000), 1),
        (changed(&db(1), |task| task.networks.extend(many)), 1),
        (replicated("web", 1_000_000), 0),
    ] {
        let (mut harness, id) = with_stored(harmful);
        let why = harness.service(&id).held_back().unwrap().to_string();
        let errors = harness.store.tasks().map(|task| task.status.error.clone());
        assert_eq!(Vec::from_iter(errors), vec![why; tasks]);
        harness.execute(Write::RemoveService(id)).unwrap();
        harness.settle();
        assert_eq!(harness.store.tasks().len(), 0);
    }
}

#[test]
fn a_harmless_stored_spec_runs_scales_rebalances_and_rolls_back() {
    let large = |spec: ServiceSpec| {
        let mut spec = preferring(&spec, 0..MAX_STORED_PREFERENCES);
        spec.labels.insert("large".into(), "x".repeat(3_500_000));
        spec
    };
    for volume in ["", "data-{{.Task.Slot}}"] {
        let spec = |replicas| large(mounting(&replicated("web", replicas), volume, false));
        let (mut harness, id) = with_stored(spec(1));
        assert_eq!(harness.running(&id).len(), 1);
        harness.update(&id, spec(4)).unwrap();
        harness.settle();
        assert_eq!(Vec::from_iter(harness.spread(&id).into_values()), [2, 2]);
        harness.execute(Write::Rebalance(Vec::new())).unwrap();
        harness.update(&id, replicated("web", 3)).unwrap();
        harness.advance(Duration::from_secs(10));
        roll_back(&mut harness, &id).unwrap();
        harness.advance(Duration::from_secs(10));
        assert_eq!(harness.running(&id).len(), 4);
    }
}

#[test]
fn the_leader_checks_the_totals_that_an_older_follower_does_not() {
    let mut harness = Harness::new(&["a"]);
    let web = replicated("web", 1);
    let secret = harness.secret("key", 500_000);
    let mut with_copies = changed(&with_secret(&web, &secret, "key"), |task| {
        let one = task.container.secrets[0].clone();
        let mut copies = vec![one; 135];
        (copies.iter_mut().enumerate()).for_each(|(n, it)| it.file.name = n.to_string());
        task.container.secrets = copies;
    });
    let large = changed(&web, |task| task.container.args.push("x".repeat(3_500_000)));
    for (spec, words) in [
        (large, "the service's spec has"),
        (preferring(&web, 0..15_000), "15000 placement preferences"),
        (with_copies.clone(), "the secrets and configs of each task"),
    ] {
        let refusal = harness.execute(Write::CreateService(Arc::new(spec)));
        let is_named =
            matches!(&refusal, Err(ControlError::InvalidArgument(it)) if it.contains(words));
        assert!(is_named, "{refusal:?}");
    }
    Arc::make_mut(&mut with_copies.task).container.secrets.pop();
    harness.create(with_copies);
}

#[test]
fn a_dry_run_of_very_many_tasks_is_refused_or_shortened() {
    let harness = Harness::new(&["a", "b"]);
    let refusal = plan(&harness, replicated("web", 1_000_000));
    assert!(matches!(refusal, Err(ControlError::InvalidArgument(_))));
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(1),
        total_completions: Some(1_000_000),
    };
    for (spec, shown) in [
        (replicated("web", 100_000), MAX_NEW_SLOTS),
        (spec("job", job), 200),
    ] {
        let plan = plan(&harness, spec).unwrap();
        assert_eq!((plan.start.len() as u64, plan.fails), (shown, false));
        let note = format!("only the first {shown} new tasks are shown: there may be more");
        assert_eq!(plan.notes, [note]);
    }
}

#[test]
fn tasks_and_claims_that_exceed_one_log_entry_come_in_several() {
    let mut harness = Harness::new(&["a"]);
    let mut limits = Limits::default();
    limits.orchestrator.new_slots_per_decision = 40;
    harness.set_volume_claims(true).unwrap();
    harness.leader = Leader::new(limits);
    harness.step(Input::BecameLeader);
    harness.connect(&"a".into());
    let name = |n| format!("{n:0200}-{{{{.Task.Slot}}}}");
    let spec = (0..150).fold(replicated("web", 50), |spec, n| {
        mounting(&spec, &name(n), false)
    });
    let id = harness.create(spec);
    let (mut tasks, mut claims) = (BTreeSet::new(), BTreeSet::new());
    while harness.commit() {
        tasks.insert(harness.store.tasks().len());
        claims.insert(harness.store.claims().len());
    }
    assert!(tasks.contains(&40), "{tasks:?}");
    assert!(claims.contains(&(35 * 150)), "{claims:?}");
    harness.settle();
    assert_eq!(harness.running(&id).len(), 50);
}

#[test]
fn the_error_of_a_task_is_short_whatever_its_spec_has() {
    let mut harness = Harness::new(&["a"]);
    let id = harness.start(changed(&replicated("web", 1), |task| {
        task.placement = Some(Placement {
            constraints: (0..256)
                .map(|n| format!("node.labels.l{n}=={n:01000}"))
                .collect(),
            ..Placement::default()
        });
    }));
    let error = &harness
        .store
        .tasks_of_service(&id)
        .next()
        .unwrap()
        .status
        .error;
    assert!(
        error.contains("needs node.labels.l") && error.len() < 500,
        "{error}"
    );

    let id = harness.start(replicated("other", 1));
    let task = harness.running(&id).pop_first().unwrap();
    let mut status = TaskStatus::new(TaskState::Failed, harness.now, "failed");
    status.error = "é".repeat(100_000);
    harness.step(Input::Report {
        node: "a".into(),
        session: SessionId(harness.last_session),
        sequence: u64::MAX,
        updates: vec![(task.clone(), status)],
    });
    harness.settle();
    let error = &harness.store.task(&task).unwrap().status.error;
    assert_eq!(*error, "é".repeat(2048) + "…");
}

#[test]
fn a_rollback_to_a_revision_keeps_the_totals_with_the_current_replicas() {
    let with_volumes = (0..512).fold(replicated("web", 1), |spec, n| {
        mounting(&spec, &format!("v{n}-{{{{.Task.Slot}}}}"), true)
    });
    for (replicas, fits) in [(2, true), (500, false)] {
        let mut harness = Harness::new(&["a"]);
        let id = harness.start(with_volumes.clone());
        harness.update(&id, replicated("web", replicas)).unwrap();
        let outcome = harness.execute(Write::RollbackService {
            id: id.clone(),
            version: harness.service(&id).meta.version,
            to: Some(1),
        });
        let is_refused = matches!(&outcome, Err(ControlError::InvalidArgument(it)) if it.contains("per-task volumes"));
        assert_eq!((outcome.is_ok(), is_refused), (fits, !fits), "{outcome:?}");
    }
}

#[test]
fn a_service_whose_secrets_exceed_the_limit_may_keep_them_but_get_no_more() {
    let mut h = Harness::new(&["a"]);
    let key = h.secret("key", 500_000);
    let with_files = |count| {
        changed(&with_secret(&replicated("web", 0), &key, "key"), |task| {
            let secrets = &mut task.container.secrets;
            secrets.resize(count, secrets[0].clone());
            secrets
                .iter_mut()
                .enumerate()
                .for_each(|(at, it)| it.file.name = at.to_string());
        })
    };
    let id = ServiceId::from("stored");
    h.write(vec![Change::CreateService {
        id: id.clone(),
        spec: with_files(140).into(),
    }]);
    assert_eq!(
        [141, 140, 139].map(|count| h.update(&id, with_files(count)).is_ok()),
        [false, true, true]
    );
}
