//! The exemptions for tasks that move, or wait to.

use super::*;
use crate::checks::balance::has_emptier_host;
use crate::checks::placement::keeps_room;
use crate::checks::updates::yields_its_turn;
use model::SlotKey;

fn refuse(task: &str) -> Change {
    let mut status = TaskStatus::new(TaskState::Pending, NOW, "");
    status.error = "no suitable node".into();
    let id = task.into();
    Change::SetTaskStatus { id, status }
}

fn mark(task: &str, reason: ReplaceReason) -> Change {
    let (id, reason) = (task.into(), Some(reason));
    Change::SetReplace { id, reason }
}

#[test]
fn a_drain_fills_a_second_slot_only_if_its_task_was_stopped_for_one_without_a_node() {
    for is_stopped in [true, false] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        history.drain_start_first();
        let successor = history.create("refused", 1, DesiredState::Running);
        let mut changes = vec![successor, refuse("refused")];
        changes.extend(is_stopped.then(|| set_desired("first", DesiredState::Shutdown)));
        history.commit(changes).unwrap();
        let next = history.create("next", 2, DesiredState::Running);
        history.commit(vec![next]).unwrap();
        let withdrawal = set_desired("refused", DesiredState::Shutdown);
        let again = history.create("again", 1, DesiredState::Running);
        let verdict = history.commit(vec![withdrawal, again]);
        assert_verdict(verdict, is_stopped, "2 ");
    }
}

#[test]
fn a_drain_goes_on_beside_a_second_successor_only_while_that_is_new() {
    for (delay, is_accepted) in [(VIEW_AGE - 1, true), (VIEW_AGE, false)] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        history.drain_start_first();
        let successor = history.create("refused", 1, DesiredState::Running);
        let stop = set_desired("first", DesiredState::Shutdown);
        (history.commit(vec![successor, refuse("refused"), stop])).unwrap();
        let withdrawal = set_desired("refused", DesiredState::Shutdown);
        let again = history.create("again", 1, DesiredState::Running);
        history.commit(vec![withdrawal, again]).unwrap();
        history.idle(delay);
        let next = history.create("next", 2, DesiredState::Running);
        assert_verdict(history.commit(vec![next]), is_accepted, "2 ");
    }
}

#[test]
fn an_update_passes_a_slot_without_a_node_only_if_its_task_must_leave() {
    for (role, is_accepted) in [(Role::Manager, true), (Role::Worker, false)] {
        let mut web = spec("web", 1, UpdateOrder::StartFirst);
        constrain(&mut web, "node.role==worker");
        let mut history = History::new(web);
        history.update_image();
        let third = history.create("third", 1, DesiredState::Running);
        history.commit(vec![third, refuse("third")]).unwrap();
        let id = "a".into();
        history
            .commit(vec![Change::SetNodeRole { id, role }])
            .unwrap();
        let yields = yields_its_turn(&history.store, &SERVICE.into(), &SlotKey::Replica(1), false);
        assert_eq!(yields, is_accepted);
    }
}

#[test]
fn a_new_constraint_makes_an_old_task_leave_only_if_its_node_changes_afterwards() {
    for (does_node_change_first, is_accepted) in [(false, true), (true, false)] {
        let mut web = spec("web", 1, UpdateOrder::StartFirst);
        let mut history = History::new(web.clone());
        constrain(&mut web, "node.labels.zone!=b");
        let node = history.store.node(&"a".into()).unwrap();
        let (id, if_version, mut spec) = (node.id.clone(), node.meta.version, node.spec.clone());
        spec.labels.insert("zone".into(), "b".into());
        let label = vec![Change::UpdateNodeSpec {
            id,
            if_version,
            spec,
        }];
        if does_node_change_first {
            history.commit(label).unwrap();
            history.update(web);
        } else {
            history.update(web);
            history.commit(label).unwrap();
        }
        let next = history.create("next", 1, DesiredState::Running);
        history.commit(vec![next, refuse("next")]).unwrap();
        let yields = yields_its_turn(&history.store, &SERVICE.into(), &SlotKey::Replica(1), false);
        assert_eq!(yields, is_accepted);
    }
}

#[test]
fn a_task_stays_marked_only_if_it_would_move_and_cannot_keep_its_spec() {
    use ReplaceReason::{Rebalance, Restart};
    for (reason, must_leave, has_other_mounts, is_accepted) in [
        (Rebalance, false, true, true),
        (Rebalance, false, false, false),
        (Restart, true, true, true),
        (Restart, true, false, false),
        (Restart, false, true, false),
    ] {
        let mut next = spec("web", 1, UpdateOrder::StartFirst);
        let mut history = History::new(next.clone());
        let container = &mut Arc::make_mut(&mut next.task).container;
        container.image = "next".into();
        container
            .mounts
            .extend(has_other_mounts.then(|| model::container::Mount {
                kind: model::container::MountKind::Tmpfs(Default::default()),
                source: String::new(),
                target: "/tmp".into(),
                read_only: false,
                consistency: String::new(),
            }));
        if must_leave {
            constrain(&mut next, "node.hostname==b");
        }
        history.update(next);
        history.set_update_state(UpdateState::Updating).unwrap();
        let _ = history.set_update_state(UpdateState::Paused);
        (history.commit(vec![mark("first", reason)])).unwrap();
        assert_verdict(history.at_rest(), is_accepted, "was to be replaced");
    }
}

#[test]
fn a_later_task_of_a_former_spec_stays_only_while_the_earlier_one_finds_no_node() {
    for (constraint, is_accepted) in [("node.hostname==c", true), ("node.hostname==b", false)] {
        let mut web = spec("web", 1, UpdateOrder::StartFirst);
        constrain(&mut web, constraint);
        let mut history = History::without_tasks(web.clone());
        let first = history.create("first", 1, DesiredState::Running);
        history.commit(vec![first, refuse("first")]).unwrap();
        let mut other = web.clone();
        let template = Arc::make_mut(&mut other.task);
        (template.placement, template.force_update) = (None, 1);
        history.update(other);
        history.place("second", 1, DesiredState::Running, TaskState::Running);
        history.update(web);
        assert_verdict(history.at_rest(), is_accepted, "has two tasks");
    }
}

#[test]
fn a_slot_keeps_a_further_stopped_task_only_while_another_has_yet_to_move() {
    for is_due in [true, false] {
        let mut history = History::without_tasks(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        for id in ["1", "2", "3", "4", "5"] {
            history.place(id, 1, DesiredState::Running, TaskState::Running);
            let stop = set_desired(id, DesiredState::Shutdown);
            let _ = history.commit(vec![stop, set_state(id, TaskState::Shutdown)]);
        }
        let mut changes = vec![history.create("next", 1, DesiredState::Running)];
        changes.extend(is_due.then(|| mark("other", ReplaceReason::Restart)));
        history.commit(changes).unwrap();
        let what = history.at_rest().unwrap_err();
        assert_eq!(what.contains("keeps more tasks"), !is_due, "{what}");
    }
}

#[test]
fn an_update_keeps_a_second_task_only_if_that_is_an_attempt_after_one_that_ran() {
    for (last, is_accepted) in [(TaskState::Ready, true), (TaskState::Running, false)] {
        let mut history = History::without_tasks(spec("web", 1, UpdateOrder::StartFirst));
        for id in ["1", "2", "3", "4", "5", "6"] {
            let state = if id == "6" { last } else { TaskState::Running };
            history.place(id, 1, DesiredState::Running, state);
            let stop = set_desired(id, DesiredState::Shutdown);
            let _ = history.commit(vec![stop, set_state(id, TaskState::Shutdown)]);
        }
        let _ = history.commit(vec![history.create("next", 1, DesiredState::Running)]);
        let _ = history.set_update_state(UpdateState::Updating);
        let what = history.at_rest().unwrap_err();
        assert_eq!(what.contains("keeps more tasks"), !is_accepted, "{what}");
    }
}

#[test]
fn a_request_moves_a_task_to_an_equally_full_host_only_if_another_task_leaves_or_arrives() {
    // The tasks of another service on `b`, of which the first may be marked for a move.
    for (tasks, does_leave, constraint, expected) in [
        (1, true, "node.role==worker", true),
        (1, false, "node.role==worker", false),
        (2, true, "node.role==worker", true),
        (2, true, "node.hostname!=a", false),
    ] {
        let mut history = History::new(spec("web", 1, UpdateOrder::StartFirst));
        let mut api = spec("api", tasks, UpdateOrder::StartFirst);
        constrain(&mut api, constraint);
        let (id, spec) = ("api".into(), api.into());
        history
            .commit(vec![Change::CreateService { id, spec }])
            .unwrap();
        let (status, spec_version) = (
            |state| TaskStatus::new(state, NOW, ""),
            history.store.index(),
        );
        for slot in 1..=tasks {
            let id = format!("other{slot}");
            let Change::CreateTask(new) = history.create(&id, slot, DesiredState::Running) else {
                unreachable!("it creates a task");
            };
            let changes = vec![
                Change::CreateTask(NewTask {
                    service: "api".into(),
                    spec_version,
                    ..new
                }),
                Change::AttachTask {
                    id: id.as_str().into(),
                    attachments: Vec::new(),
                    status: status(TaskState::Pending),
                },
                Change::AssignTask {
                    id: id.as_str().into(),
                    node: "b".into(),
                    generic: Vec::new(),
                    status: status(TaskState::Assigned),
                },
            ];
            history.commit(changes).unwrap();
        }
        if does_leave {
            let _ = history.commit(vec![mark("other1", ReplaceReason::Rebalance)]);
        }
        let has_one = has_emptier_host(&history.store, history.service(), &"a".into());
        assert_eq!(has_one, expected, "{tasks} {constraint}");
    }
}

#[test]
fn a_restarted_task_stops_first_under_start_first_only_if_the_spec_that_it_keeps_says_so() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut history = History::new(spec("web", 1, order));
        let earlier = history.service().spec_version;
        let mut next = spec("web", 1, UpdateOrder::StartFirst);
        Arc::make_mut(&mut next.task).container.image = "next".into();
        history.update(next);
        history.set_update_state(UpdateState::Updating).unwrap();
        let _ = history.set_update_state(UpdateState::Paused);
        let mut copy = history.create("copy", 1, DesiredState::Ready);
        if let Change::CreateTask(task) = &mut copy {
            task.spec_version = earlier;
        }
        (history.commit(vec![mark("first", ReplaceReason::Restart), copy])).unwrap();
        history.idle(VIEW_AGE + 1);
        let verdict = history.commit(vec![set_desired("first", DesiredState::Shutdown)]);
        assert_verdict(verdict, order == UpdateOrder::StopFirst, "start-first");
    }
}

#[test]
fn a_node_keeps_its_room_only_for_a_task_whose_volume_is_there() {
    use model::task::{ResourceRequirements, Resources};
    let memory = |memory_bytes| Resources {
        nano_cpus: 0,
        memory_bytes,
    };
    for (holder, has, is_kept) in [("a", 3, true), ("a", 4, false), ("b", 3, false)] {
        let mut queue = spec("queue", 2, UpdateOrder::StopFirst);
        Arc::make_mut(&mut queue.task).resources = Some(ResourceRequirements {
            reservations: Some(memory(2)),
            ..Default::default()
        });
        let mut history = History::without_tasks(queue);
        let holder = history.store.node(&holder.into()).unwrap();
        let claim = Claim::with_mark(
            "queue-1".into(),
            "m".into(),
            "queue",
            holder,
            ClaimState::Marked,
        );
        let mut changes = vec![Change::CreateClaim(Box::new(claim))];
        for (task, slot) in [("tied", 1), ("free", 2)] {
            changes.extend([
                history.create(task, slot, DesiredState::Running),
                refuse(task),
            ]);
        }
        history.commit(changes).unwrap();
        let mut node = Node::clone(history.store.node(&"a".into()).unwrap());
        node.description.as_mut().unwrap().resources = memory(has);
        let keeps = |task: &str| {
            keeps_room(
                &history.store,
                &node,
                history.store.task(&task.into()).unwrap(),
            )
        };
        assert_eq!((keeps("free"), keeps("tied")), (is_kept, false));
    }
}

#[test]
fn a_task_waits_for_a_choice_among_copies_only_if_there_is_one_and_it_says_so() {
    use model::volume::copies::{Copies, VolumeCopy};
    let problem = "volume data has no claim, but b has a copy that may be newer";
    for (volume, error, is_accepted) in [
        ("data", problem, true),
        ("data", "no suitable node", false),
        ("other", problem, false),
    ] {
        let mut history = History::without_tasks(spec("db", 1, UpdateOrder::StopFirst));
        let copy = VolumeCopy {
            name: volume.into(),
            volume: volume.into(),
            mark: "m".into(),
            ..VolumeCopy::default()
        };
        let copies = Copies {
            is_reported: true,
            list: vec![copy].into(),
            named: None,
        };
        let mut status = TaskStatus::new(TaskState::Pending, NOW, "");
        status.error = error.into();
        let (node, id) = ("b".into(), "first".into());
        let changes = vec![
            Change::SetNodeCopies { id: node, copies },
            history.create("first", 1, DesiredState::Running),
            Change::SetTaskStatus { id, status },
        ];
        history.commit(changes).unwrap();
        assert_verdict(history.at_rest(), is_accepted, "has task first");
    }
}
