//! The exemptions from the parallelism of restarts, updates and drains.

use super::*;

#[test]
fn restarts_begin_together_only_if_one_repeats_a_failed_attempt() {
    for (state, is_removed, is_accepted) in [
        (TaskState::Failed, false, true),
        (TaskState::Failed, true, true),
        (TaskState::Shutdown, false, false),
        (TaskState::Shutdown, true, false),
    ] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        let restarts = ["first", "other"].map(|id| Change::SetReplace {
            id: id.into(),
            reason: Some(ReplaceReason::Restart),
        });
        history.commit(restarts.into()).unwrap();
        history.place("attempt", 1, DesiredState::Running, state);
        (history.commit(vec![set_desired("attempt", DesiredState::Shutdown)])).unwrap();
        history.idle(VIEW_AGE + 1);
        let successors = [("third", 1), ("fourth", 2)]
            .map(|(id, slot)| history.create(id, slot, DesiredState::Running));
        let id = "attempt".into();
        let removal = is_removed.then_some(Change::RemoveTask { id });
        let verdict = history.commit(successors.into_iter().chain(removal).collect());
        assert_verdict(verdict, is_accepted, "under parallelism 1");
    }
}

#[test]
fn a_restart_begins_beside_an_update_only_if_that_repeats_a_failed_attempt() {
    for (state, is_accepted) in [(TaskState::Failed, true), (TaskState::Shutdown, false)] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.update_image();
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        history.place("attempt", 1, DesiredState::Running, state);
        let restart = Change::SetReplace {
            id: "other".into(),
            reason: Some(ReplaceReason::Restart),
        };
        (history.commit(vec![
            set_desired("attempt", DesiredState::Shutdown),
            restart,
        ]))
        .unwrap();
        history.idle(VIEW_AGE + 1);
        let successors = [("third", 1), ("fourth", 2)]
            .map(|(id, slot)| history.create(id, slot, DesiredState::Running));
        let verdict = history.commit(successors.into());
        assert_verdict(verdict, is_accepted, "under parallelism 1");
    }
}

#[test]
fn restarts_exceed_the_parallelism_only_just_after_an_update_has_lowered_it() {
    for (delay, is_accepted) in DELAYS {
        let mut web = spec("web", 2, UpdateOrder::StartFirst);
        web.update.as_mut().unwrap().parallelism = 2;
        let mut history = History::new(web);
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        let restarts = ["first", "other"].map(|id| Change::SetReplace {
            id: id.into(),
            reason: Some(ReplaceReason::Restart),
        });
        history.commit(restarts.into()).unwrap();
        let successors = [("third", 1), ("fourth", 2)]
            .map(|(id, slot)| history.create(id, slot, DesiredState::Running));
        // The store takes tasks of the earlier spec only while that is the stable one.
        let mut next = spec("web", 2, UpdateOrder::StartFirst);
        next.update_canary = 1;
        Arc::make_mut(&mut next.task).container.image = "next".into();
        history.update(next);
        history.idle(delay - 1);
        let verdict = history.commit(successors.into());
        assert_verdict(verdict, is_accepted, "under parallelism 1");
    }
}

#[test]
fn a_second_slot_is_restarted_or_drained_only_if_the_first_successor_has_no_node() {
    for (is_refused, is_drained) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        if is_drained {
            history.drain_start_first();
        }
        let reason = (!is_drained).then_some(ReplaceReason::Restart);
        let restarts = ["first", "other"].map(|id| Change::SetReplace {
            id: id.into(),
            reason,
        });
        history.commit(restarts.into()).unwrap();
        history.idle(VIEW_AGE + 1);
        let third = history.create("third", 1, DesiredState::Running);
        let mut status = TaskStatus::new(TaskState::Pending, NOW, "");
        status.error = if is_refused { "no suitable node" } else { "" }.into();
        let id = "third".into();
        history
            .commit(vec![third, Change::SetTaskStatus { id, status }])
            .unwrap();
        history.idle(VIEW_AGE + 1);
        let fourth = history.create("fourth", 2, DesiredState::Running);
        assert_verdict(history.commit(vec![fourth]), is_refused, "2 ");
    }
}

#[test]
fn a_successor_of_another_spec_passes_a_slot_without_a_node_only_as_a_restart() {
    for (image, canaries, is_marked, is_accepted) in [
        (None, 0, true, true),
        (None, 0, false, false),
        (Some("next"), 0, true, false),
        (Some("next"), 1, true, true),
        (Some("next"), 1, false, false),
    ] {
        let mut next = spec("web", 2, UpdateOrder::StartFirst);
        let mut history = History::new(next.clone());
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        match image {
            Some(image) => Arc::make_mut(&mut next.task).container.image = image.into(),
            None => constrain(&mut next, "node.role==worker"),
        }
        history.update(next.clone());
        let fourth = history.create("fourth", 2, DesiredState::Running);
        if canaries > 0 {
            next.update_canary = canaries;
            Arc::make_mut(&mut next.task).container.image = "canary".into();
            history.update(next);
        }
        let mut status = TaskStatus::new(TaskState::Pending, NOW, "");
        status.error = "no suitable node".into();
        let changes = vec![
            history.create("third", 1, DesiredState::Running),
            Change::SetTaskStatus {
                id: "third".into(),
                status,
            },
            Change::SetReplace {
                id: "other".into(),
                reason: is_marked.then_some(ReplaceReason::Restart),
            },
        ];
        history.commit(changes).unwrap();
        history.idle(VIEW_AGE + 1);
        let verdict = history.commit(vec![fourth]);
        assert_verdict(verdict, is_accepted, "under parallelism 1");
    }
}

#[test]
fn a_job_exceeds_the_parallelism_of_a_drain_only_for_its_next_run() {
    for is_updated in [true, false] {
        let mut job = spec("job", 2, UpdateOrder::StopFirst);
        job.mode = Mode::ReplicatedJob {
            max_concurrent: Some(2),
            total_completions: Some(2),
        };
        let mut history = History::without_tasks(job);
        for (id, slot) in [("first", 1), ("second", 2)] {
            history.place(id, slot, DesiredState::Complete, TaskState::Running);
        }
        history.drain_start_first();
        if is_updated {
            history.update_image();
        }
        let changes = [("first", "third", 1), ("second", "fourth", 2)].map(|(old, new, slot)| {
            let successor = history.create(new, slot, DesiredState::Ready);
            [set_desired(old, DesiredState::Shutdown), successor]
        });
        assert_verdict(history.commit(changes.concat()), is_updated, "at once");
    }
}

#[test]
fn restarts_begin_together_after_a_deleted_attempt_only_if_its_failure_is_counted() {
    for restarts in [vec![NOW], Vec::new()] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        let marks = ["first", "other"].map(|id| Change::SetReplace {
            id: id.into(),
            reason: Some(ReplaceReason::Restart),
        });
        history.commit(marks.into()).unwrap();
        history.idle(VIEW_AGE + 1);
        let mut successors = [("third", 1), ("fourth", 2)]
            .map(|(id, slot)| history.create(id, slot, DesiredState::Running));
        if let Change::CreateTask(third) = &mut successors[0] {
            third.restarts.clone_from(&restarts);
        }
        let verdict = history.commit(successors.into());
        assert_verdict(verdict, !restarts.is_empty(), "under parallelism 1");
    }
}
