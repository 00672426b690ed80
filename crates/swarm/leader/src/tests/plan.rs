//! A plan predicts the real outcome, provided that nothing else happens.

use super::*;
use crate::plan::compare::{compare, leave_out, notes};
use model::node::DrainConfig;
use model::plan::WritePlan;
use model::service::{FailureAction, UpdateConfig, UpdateOrder};
use model::task::Placement;
use model::{Availability, Labels};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Computes the plan for a write.
pub(super) fn plan_for(harness: &Harness, write: Write) -> Result<WritePlan, ControlError> {
    crate::plan(
        harness.store.clone(),
        harness.now,
        &Limits::default(),
        write,
    )
}

fn spread_of(plan: &WritePlan) -> Vec<(String, String)> {
    let start = plan.start.iter().map(|t| (&t.slot, &t.node));
    let nodes = start.map(|(slot, node)| (slot.to_string(), node.as_ref().unwrap().to_string()));
    nodes.collect()
}

#[test]
fn a_new_service_is_planned_with_its_nodes() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.create(replicated("old", 1));
    harness.settle();
    let before = harness.store.snapshot();
    let create = Write::CreateService(Arc::new(replicated("web", 3)));
    let plan = plan_for(&harness, create.clone()).unwrap();
    assert_eq!(plan.start.len(), 3);
    assert!(
        plan.start
            .iter()
            .all(|t| t.service_name == "web" && t.task.is_none())
    );
    assert_eq!((plan.version, plan.unchanged), (0, 1));
    assert!(plan.stop.is_empty() && plan.replace.is_empty() && plan.notes.is_empty());
    assert_eq!(harness.store.snapshot(), before, "a plan changes nothing");
    assert_eq!(spread_of(&plan).len(), 3);
    assert_eq!(
        plan_for(&harness, create).unwrap(),
        plan,
        "planning is deterministic"
    );
}

#[test]
fn a_template_update_replaces_tasks_and_a_label_update_does_not() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(replicated("web", 4));
    harness.settle();
    let version = harness.service(&web).meta.version;
    let update = |spec: ServiceSpec| Write::UpdateService {
        id: web.clone(),
        version,
        spec: Arc::new(spec),
    };
    let plan = plan_for(
        &harness,
        update(changed(&replicated("web", 4), |t| t.force_update = 1)),
    )
    .unwrap();
    assert_eq!((plan.replace.len(), plan.unchanged), (4, 0));
    assert_eq!(plan.version, version);
    let mut labelled = replicated("web", 4);
    labelled.labels.insert("a".into(), "b".into());
    let plan = plan_for(&harness, update(labelled)).unwrap();
    assert_eq!((plan.replace.len(), plan.unchanged), (0, 4));
    let plan = plan_for(&harness, update(replicated("web", 1))).unwrap();
    assert_eq!((plan.stop.len(), plan.unchanged), (3, 1));
    let refused = plan_for(&harness, update(spec("web", Mode::Global))).unwrap_err();
    assert_eq!(refused.to_string(), "service mode change is not allowed");
}

#[test]
fn an_unplaceable_task_has_a_reason_and_blocks_the_update() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(replicated("web", 2));
    harness.settle();
    let nowhere = changed(&replicated("web", 2), |task| {
        task.placement = Some(Placement {
            constraints: vec!["node.labels.disk==ssd".into()],
            ..Placement::default()
        });
        task.force_update = 1;
    });
    let update = |spec: ServiceSpec| Write::UpdateService {
        id: web.clone(),
        version: harness.service(&web).meta.version,
        spec: Arc::new(spec),
    };
    let plan = plan_for(&harness, update(nowhere.clone())).unwrap();
    assert!(!plan.unplaced.is_empty());
    let reason = &plan.unplaced[0].reason;
    assert!(
        reason.contains("scheduling constraints not satisfied on 2 nodes"),
        "{reason}"
    );
    let note = plan.notes.join("; ");
    assert!(
        note.contains("the update of web would not finish"),
        "{note}"
    );

    // With a deadline, the update would be rolled back.
    let mut bounded = nowhere;
    bounded.progress_deadline = Some(Duration::from_secs(60));
    bounded.update = Some(UpdateConfig {
        failure_action: FailureAction::Rollback,
        order: Some(UpdateOrder::StartFirst),
        ..UpdateConfig::default()
    });
    let plan = plan_for(&harness, update(bounded)).unwrap();
    let note = plan.notes.join("; ");
    assert!(
        note.contains("would fail and be rolled back"),
        "{note} {plan:?}"
    );
    assert!(plan.unplaced.is_empty(), "{plan:?}");
}

/// The plan of a drain without options.
pub(super) fn plan_of_drain(harness: &Harness, node: &str) -> WritePlan {
    let node = harness.store.node(&node.into()).unwrap();
    let drain = Write::UpdateNode {
        id: node.id.clone(),
        version: node.meta.version,
        spec: NodeSpec {
            availability: Availability::Drain,
            ..node.spec.clone()
        },
    };
    plan_for(harness, drain).unwrap()
}

#[test]
fn the_plan_of_a_drain_names_each_pause_and_each_task_that_stays() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.set_availability("b", Availability::Pause);
    harness.start(replicated("single", 1));
    harness.start(replicated("pair", 2));
    let notes = plan_of_drain(&harness, "a").notes;
    let stays = "would stay on host-a until it can run elsewhere: 'starling node drain --order stop-first host-a' stops it";
    assert_eq!(
        notes,
        ["pair", "single"].map(|name| format!("service {name} {stays}"))
    );
    harness.set_availability("b", Availability::Active);
    let plan = plan_of_drain(&harness, "a");
    assert_eq!(
        plan.notes,
        ["service single would pause: it stops, and then starts on another node"]
    );
    assert!(!plan.fails);
}

#[test]
fn plans_cover_drains_and_all_completions_of_a_job() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(replicated("web", 4));
    harness.settle();
    let node = harness.store.node(&"a".into()).unwrap().clone();
    let drain = Write::UpdateNode {
        id: "a".into(),
        version: node.meta.version,
        spec: NodeSpec {
            availability: Availability::Drain,
            drain: Some(DrainConfig {
                parallelism: 1,
                order: Some(UpdateOrder::StartFirst),
            }),
            ..node.spec.clone()
        },
    };
    let plan = plan_for(&harness, drain).unwrap();
    assert_eq!((plan.replace.len(), plan.unchanged), (2, 2));
    assert!(plan.replace.iter().all(|r| r.new_node == Some("b".into())));
    assert_eq!(plan.version, node.meta.version);
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(2),
        total_completions: Some(7),
    };
    let plan = plan_for(&harness, Write::CreateService(Arc::new(spec("job", job)))).unwrap();
    assert_eq!((plan.start.len(), plan.unchanged), (7, 4));
    let error = plan_for(&harness, Write::RemoveService(web)).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("a dry run is only supported for"),
        "{error}"
    );
}

/// Strips the nodes of new tasks from a plan. Returns each service's task counts per node, in descending order.
fn shape(plan: &mut WritePlan) -> BTreeMap<ServiceId, Vec<usize>> {
    let mut counts: BTreeMap<ServiceId, BTreeMap<NodeId, usize>> = BTreeMap::new();
    let replaced = plan.replace.iter_mut();
    let replaced = replaced.map(|r| (&r.old.service, &mut r.new_node));
    let started = plan.start.iter_mut().map(|t| (&t.service, &mut t.node));
    for (service, node) in replaced.chain(started) {
        if let Some(node) = node.replace("somewhere".into()) {
            let of_service = counts.entry(service.clone()).or_default();
            *of_service.entry(node).or_default() += 1;
        }
    }
    let sorted = |nodes: BTreeMap<NodeId, usize>| {
        let mut counts: Vec<usize> = nodes.into_values().collect();
        counts.sort_unstable_by(|a, b| b.cmp(a));
        counts
    };
    counts
        .into_iter()
        .map(|(id, nodes)| (id, sorted(nodes)))
        .collect()
}

fn any_mode() -> impl Strategy<Value = Mode> {
    prop_oneof![
        6 => (0..7_u64).prop_map(|n| Mode::Replicated { replicas: Some(n) }),
        2 => Just(Mode::Global),
        1 => (1..4_u64, 1..6_u64).prop_map(|(concurrent, total)| Mode::ReplicatedJob {
            max_concurrent: Some(concurrent),
            total_completions: Some(total),
        }),
        1 => Just(Mode::GlobalJob),
    ]
}

/// The label constraint, force counter, parallelism, start-first flag and maximum replicas per node.
type SpecChoice = (Option<bool>, u64, u64, bool, u64);

fn any_change() -> impl Strategy<Value = SpecChoice> {
    (
        prop::option::weighted(0.3, any::<bool>()),
        0..3_u64,
        0..4_u64,
        any::<bool>(),
        0..3_u64,
    )
}

fn build_spec(name: &str, mode: &Mode, change: &SpecChoice) -> ServiceSpec {
    let (constraint, force, parallelism, start_first, max_replicas) = change;
    let mut spec = changed(&spec(name, mode.clone()), |task| {
        let constraints = constraint
            .iter()
            .map(|even| format!("node.labels.even=={even}"));
        task.placement = Some(Placement {
            constraints: constraints.collect(),
            max_replicas: if mode.is_global() { 0 } else { *max_replicas },
            ..Placement::default()
        });
        task.force_update = *force;
    });
    if !mode.is_job() {
        spec.update = Some(UpdateConfig {
            parallelism: *parallelism,
            order: Some(if *start_first {
                UpdateOrder::StartFirst
            } else {
                UpdateOrder::StopFirst
            }),
            ..UpdateConfig::default()
        });
    }
    spec
}

fn labelled(at: usize) -> Node {
    let mut node = node(&format!("n{at}"));
    let even = at.is_multiple_of(2).to_string();
    node.spec.labels = Labels::from([("even".to_owned(), even)]);
    node
}

/// Chooses a kind of write by number.
fn choose(
    harness: &Harness,
    services: &[(ServiceId, Mode)],
    pick: (u8, usize, SpecChoice, u64),
) -> Write {
    let (kind, at, change, replicas) = pick;
    let (id, mode) = &services[at % services.len()];
    let service = harness.service(id);
    let version = service.meta.version;
    let id = id.clone();
    match kind {
        0 => Write::CreateService(Arc::new(build_spec(
            "new",
            &Mode::Replicated {
                replicas: Some(replicas),
            },
            &change,
        ))),
        1 => Write::RollbackService {
            id,
            version,
            to: None,
        },
        2 => Write::Rebalance(vec![]),
        3 => {
            let node = harness
                .store
                .nodes()
                .nth(at % harness.store.nodes().len())
                .unwrap();
            let mut spec = node.spec.clone();
            spec.availability = if replicas % 2 == 0 {
                Availability::Drain
            } else {
                Availability::Pause
            };
            Write::UpdateNode {
                id: node.id.clone(),
                version: node.meta.version,
                spec,
            }
        }
        _ => {
            let mode = match mode {
                Mode::Replicated { .. } => Mode::Replicated {
                    replicas: Some(replicas),
                },
                other => other.clone(),
            };
            let spec = Arc::new(build_spec(&service.spec.name, &mode, &change));
            Write::UpdateService { id, version, spec }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() })]

    #[test]
    fn a_plan_predicts_the_outcome(
        nodes in 1..6_usize,
        services in prop::collection::vec((any_mode(), any_change()), 1..4),
        pick in (0..8_u8, any::<usize>(), any_change(), 0..8_u64),
        joined in any::<bool>(),
    ) {
        let mut harness = Harness::with((0..nodes).map(labelled).collect());
        let created: Vec<_> = services.iter().enumerate().map(|(at, (mode, change))| {
            let spec = build_spec(&format!("s{at}"), mode, change);
            (harness.create(spec), mode.clone())
        }).collect();
        harness.settle();
        harness.advance(Duration::from_secs(60));
        if joined {
            let late = labelled(nodes);
            let id = late.id.clone();
            harness.write(vec![Change::CreateNode(Box::new(late))]);
            harness.connect(&id);
            harness.settle();
            harness.advance(Duration::from_secs(60));
        }
        let write = choose(&harness, &created, pick);
        let before = harness.store.clone();
        let planned = plan_for(&harness, write.clone());
        let own = match &write {
            Write::CreateService(spec) => Some(spec.name.clone()),
            Write::UpdateService { id, .. } | Write::RollbackService { id, .. } => {
                before.service(id).map(|service| service.spec.name.clone())
            }
            _ => None,
        };
        let answer = harness.execute(write);
        match (planned, answer) {
            (Err(planned), Err(real)) => prop_assert_eq!(planned, real),
            (Ok(mut planned), Ok(_)) => {
                harness.settle();
                // A plan shows what an update waits for before its default deadline.
                harness.advance(Duration::from_secs(590));
                let mut real = compare(&before, &harness.store);
                // The state has converged, so other services' pending tasks are not caused by the write.
                leave_out(&mut real, &compare(&before, &before), &own.as_deref().into_iter().collect());
                real.notes = Vec::from_iter(notes(&before, &harness.store).into_iter().map(|it| it.text));
                // A pause leaves no trace in the final state.
                planned.notes.retain(|it| !it.contains(" would pause: "));
                for note in planned.notes.extract_if(.., |it| it.contains(" would stay on ")) {
                    let is_named = |task: &&Arc<model::Task>| {
                        let node = task.placed_on().and_then(|id| harness.store.node(id));
                        node.is_some_and(|node| {
                            let service = &harness.service(&task.service).spec.name;
                            note.starts_with(&format!("service {service} would stay on {} ", node.hostname()))
                        })
                    };
                    prop_assert!(harness.store.tasks().filter(is_named).any(|it| it.is_wanted()), "{}", note);
                }
                // Copy the version from the plan, so that both describe the same state.
                real.version = planned.version;
                real.fails = planned.fails;
                if let Some(new) = harness.store.service_by_name("new") {
                    let id = ServiceId::from("new");
                    for task in planned.start.iter_mut().chain(&mut real.start) {
                        if before.service(&task.service).is_none() || task.service == new.id {
                            task.service = id.clone();
                        }
                    }
                    let key = |t: &model::plan::PlannedTask| (t.service.clone(), t.slot.clone());
                    planned.start.sort_by_key(key);
                    real.start.sort_by_key(key);
                }
                // The choice among equally good nodes depends on timing, as does the moment at which a job's task exits
                // and makes room for the next one.
                let (mut planned_shape, mut real_shape) = (shape(&mut planned), shape(&mut real));
                for (id, _) in created.iter().filter(|(_, mode)| mode.is_job()) {
                    planned_shape.remove(id);
                    real_shape.remove(id);
                }
                prop_assert_eq!(planned_shape, real_shape);
                // The plan of one service counts only its own tasks.
                prop_assert!(planned.unchanged <= real.unchanged);
                real.unchanged = planned.unchanged;
                prop_assert_eq!(planned, real);
            }
            (planned, real) => prop_assert!(false, "{:?} but {:?}", planned, real),
        }
    }
}

#[test]
fn a_start_first_update_keeps_the_tasks_spread_evenly() {
    for (nodes, each, parallelism) in [(2, 1, 1), (3, 1, 1), (3, 1, 2), (2, 2, 3), (3, 2, 0)] {
        let mut h = Harness::with((0..nodes).map(labelled).collect());
        // Ties go to the nodes with fewer tasks in all.
        h.start(super::claims::on(&replicated("other", 4), "n0"));
        let mode = Mode::Replicated {
            replicas: Some(nodes as u64 * each),
        };
        let spec = |force| build_spec("web", &mode, &(None, force, parallelism, true, 0));
        let id = h.start(spec(0));
        h.update(&id, spec(1)).unwrap();
        h.advance(Duration::from_secs(60));
        assert!(
            h.store
                .tasks_of_service(&id)
                .all(|task| task.is_wanted() == (task.spec.force_update == 1))
        );
        let counts = Vec::from_iter(h.store.nodes().map(|node| h.store.active_on(&id, &node.id)));
        assert_eq!(counts, vec![each; nodes], "parallelism {parallelism}");
    }
}

#[test]
fn a_plan_omits_pending_work_of_other_services() {
    let needs_ssd = |name: &str| {
        changed(&replicated(name, 1), |task| {
            task.placement = Some(Placement {
                constraints: vec!["node.labels.disk==ssd".into()],
                ..Placement::default()
            });
        })
    };
    let mut harness = Harness::new(&["a", "b"]);
    harness.create(needs_ssd("stuck"));
    let web = harness.create(replicated("web", 2));
    harness.settle();
    let create = |spec: ServiceSpec| Write::CreateService(Arc::new(spec));
    let plan = plan_for(&harness, create(replicated("new", 2))).unwrap();
    assert_eq!((plan.start.len(), plan.unplaced.len()), (2, 0), "{plan:?}");
    assert!(!plan.fails, "{plan:?}");
    let plan = plan_for(&harness, create(needs_ssd("new"))).unwrap();
    let waits: Vec<&str> = plan.unplaced.iter().map(|u| &*u.service_name).collect();
    assert_eq!(waits, ["new"]);
    assert!(plan.fails, "{plan:?}");

    // Nor is another service's running update attributed to the change.
    let version = harness.service(&web).meta.version;
    let update = Write::UpdateService {
        id: web,
        version,
        spec: Arc::new(changed(&replicated("web", 2), |task| task.force_update = 1)),
    };
    harness.execute(update).unwrap();
    let plan = plan_for(&harness, create(replicated("new", 1))).unwrap();
    assert_eq!((plan.start.len(), plan.replace.len()), (1, 0), "{plan:?}");
}

#[test]
fn a_requested_rollback_does_not_fail_and_counts_no_other_service() {
    let mut h = Harness::new(&["a"]);
    h.start(spec("job", Mode::GlobalJob));
    let id = h.start(replicated("web", 1));
    h.update(
        &id,
        changed(&replicated("web", 1), |it| it.force_update = 1),
    )
    .unwrap();
    h.advance(Duration::from_secs(6));
    let version = h.service(&id).meta.version;
    let plan = plan_for(
        &h,
        Write::RollbackService {
            id,
            version,
            to: None,
        },
    )
    .unwrap();
    assert_eq!(
        (
            plan.replace.len(),
            plan.unchanged,
            plan.notes.len(),
            plan.fails
        ),
        (1, 0, 0, false)
    );
}

#[test]
fn a_plan_fails_for_a_missing_dependency_but_not_for_one_that_awaits_promotion() {
    use model::dependency::{Condition, Dependency};
    let mut h = Harness::new(&["a"]);
    let db = ServiceSpec {
        update_canary: 1,
        ..replicated("db", 2)
    };
    let id = h.start(db.clone());
    h.update(&id, changed(&db, |it| it.force_update = 1))
        .unwrap();
    h.settle();
    for (service, note, fails) in [
        ("db", "wait for a promotion of a dependency", false),
        ("none", "would pause", true),
    ] {
        let depends_on = vec![Dependency {
            service: service.into(),
            condition: Condition::Started,
        }];
        let web = ServiceSpec {
            depends_on,
            ..replicated("web", 1)
        };
        let plan = plan_for(&h, Write::CreateService(web.into())).unwrap();
        assert!(
            matches!(&plan.notes[..], [only] if only.contains(note)),
            "{:?}",
            plan.notes
        );
        assert_eq!(plan.fails, fails);
    }
}
