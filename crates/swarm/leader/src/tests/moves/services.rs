//! Moves beside canaries, paused updates, jobs, and tasks that do not follow the claim.

use super::*;

const LONG: Duration = Duration::from_secs(30);

/// Two slots with the volumes `q1` and `q2`, both on `a`.
fn queue_on_a(edit: impl FnOnce(&mut ServiceSpec)) -> (Harness, ServiceId, ServiceSpec) {
    let mut h = Harness::new(&["a", "b"]);
    h.set_volume_claims(true).unwrap();
    let mut free = mounting(&replicated("queue", 2), "q{{.Task.Slot}}", false);
    edit(&mut free);
    let id = h.start(on(&free, "a"));
    (h, id, free)
}

fn with_image(spec: &ServiceSpec, image: &str) -> ServiceSpec {
    changed(spec, |task| task.container.image = image.into())
}

/// The volume of a slot that runs `image:1`.
fn volume_of_old_task(h: &Harness, id: &ServiceId) -> String {
    let running = h.running(id);
    let mut tasks = running.iter().map(|task| h.store.task(task).unwrap());
    let old = tasks.find(|task| task.spec.container.image == "image:1");
    format!("q{}", old.unwrap().slot)
}

#[test]
fn a_slot_beside_canaries_is_judged_by_the_stable_spec() {
    let (mut h, id, free) = queue_on_a(|spec| spec.update_canary = 1);
    h.update(&id, with_image(&free, "image:2")).unwrap();
    h.advance(LONG);
    let stable = volume_of_old_task(&h, &id);
    let refusal = h.ask_move(&stable, Some("b"));
    assert!(refusal.contains("scheduling constraints"), "{refusal}");
    let canary = if stable == "q1" { "q2" } else { "q1" };
    assert_eq!(h.ask_move(canary, Some("b")), "");
    let orders = h.orders_of("b");
    let is_new = |it: &Order| matches!(it, Order::Receive { images, .. } if images[0].reference == "image:2");
    assert!(orders.iter().any(is_new), "{orders:?}");
}

#[test]
fn a_task_that_a_paused_update_has_spared_is_not_stopped() {
    let (mut h, id, free) = queue_on_a(|_| {});
    h.agents.get_mut("a").unwrap().missing_image = Some("image:2");
    h.update(&id, with_image(&free, "image:2")).unwrap();
    h.advance(LONG);
    let volume = volume_of_old_task(&h, &id);
    let refusal = h.ask_move(&volume, Some("b"));
    assert!(refusal.contains("its paused update"), "{refusal}");
    h.update(&id, free).unwrap();
    h.advance(LONG);
    assert_eq!(h.ask_move(&volume, Some("b")), "");
}

#[test]
fn the_stop_waits_for_a_job() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Copying, "b");
    let mode = Mode::ReplicatedJob {
        max_concurrent: None,
        total_completions: None,
    };
    let job = h.create(mounting(&spec("backup", mode), "data", true));
    while h.commit() {}
    let change = h.change_for("b", "data", copied(Pass::First)).unwrap();
    h.write(vec![change]);
    while h.commit() {}
    assert_eq!(h.moved("data").phase, Phase::Copying);
    h.settle();
    assert_eq!(h.moved("data").phase, Phase::Finishing);
    let tasks = h.store.tasks_of_service(&job);
    let states = Vec::from_iter(tasks.map(|task| task.status.state));
    assert_eq!(states, [TaskState::Complete]);
}

#[test]
fn a_task_that_no_move_stops_is_refused_at_the_start() {
    let (mut h, _) = harness_with_db();
    h.start(mounting(&spec("scan", Mode::Global), "data", true));
    let refusal = h.ask_move("data", Some("b"));
    let expected = "service scan mounts volume data on host-a and does not follow its claim";
    assert!(refusal.contains(expected), "{refusal}");
}

#[test]
fn the_last_check_adds_up_the_reservations_of_the_stopped_tasks() {
    let reserving = |spec: &ServiceSpec| {
        changed(spec, |task| {
            let reservations = Some(Resources {
                nano_cpus: 25_000_000_000,
                memory_bytes: 0,
            });
            task.resources = Some(ResourceRequirements {
                reservations,
                ..Default::default()
            });
        })
    };
    let (mut h, _) = harness_with_db();
    let readers = h.start(reserving(&mounting(&replicated("reader", 2), "data", true)));
    h.move_until(Phase::Finishing, "b");
    let mut description = Box::new(description("b"));
    description.resources.nano_cpus = 40_000_000_000;
    h.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description,
    }]);
    h.tell("b", "data", copied(Pass::Last));
    let error = h.moved("data").error;
    assert!(error.contains("insufficient resources"), "{error}");
    assert_eq!(h.placements(&readers), "a:2");
}

#[test]
fn a_job_with_many_completions_is_not_examined_slot_by_slot() {
    let mut h = Harness::new(&["a"]);
    let mode = Mode::ReplicatedJob {
        max_concurrent: Some(1),
        total_completions: Some(1_000_000),
    };
    h.create(mounting(&spec("job", mode), "data", true));
    let mounters = scheduler::mounters(&h.store, &BTreeSet::from(["data".into()]));
    assert_eq!(mounters.len(), 1);
}

#[test]
fn progress_marks_no_service_and_stopping_gives_no_order_that_unblocks_the_source() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Copying, "b");
    let change = h.change_for("b", "data", copied(Pass::First)).unwrap();
    let committed = h.apply(vec![change]);
    let mut dirty = store::Dirty::default();
    if let Input::Committed { events, .. } = &committed {
        events.iter().for_each(|event| dirty.note(event));
    }
    assert!(dirty.moves && !dirty.claims && dirty.nodes.is_empty());
    h.step(committed);
    while h.commit() {}
    assert_eq!(h.moved("data").phase, Phase::Stopping);
    assert!(matches!(h.orders_of("a")[..], [Order::Send { .. }]));
}
