//! What a restore waits for before it stops the services, and before it switches.

use super::*;
use model::container::{Mount, MountKind};
use model::control::FoundTask;
use model::volume::backup::{ClaimBackups, Phase, Progress, Run};
use model::{TaskState, TaskStatus};

/// A running task of `service` on `a`.
fn task(service: &str, volume: &str) -> Task {
    let status = TaskStatus::new(TaskState::Running, Timestamp::default(), "");
    let mut task = Task::new("task".into(), service.into(), status);
    (task.service_name, task.slot) = (service.into(), 1);
    (task.node, task.desired) = (Some("a".into()), DesiredState::Running);
    Arc::make_mut(&mut task.spec).container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: volume.into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    });
    task
}

fn ended(mut task: Task) -> Task {
    task.status.state = TaskState::Complete;
    task
}

/// The claim is on `a`, which has this state.
fn with_task(state: NodeState, task: Task) -> Facts {
    let nodes = vec![node("a", state, &[]), node("b", NodeState::Ready, &[])];
    let mut facts = facts(nodes, "old");
    facts.found.tasks.push(FoundTask {
        is_on_trial: false,
        task: Arc::new(task),
        up_to_date: true,
        reason: None,
    });
    facts
}

/// The obstacle, or the phase that follows.
fn outcome(open: &mut StackRestore, facts: &Facts) -> String {
    match next(open, facts) {
        Step::Record => open.phase.name().into(),
        Step::Wait(why) => why,
        step => format!("{step:?}"),
    }
}

/// It has stopped the service `db`.
fn stopped(phase: RestorePhase) -> StackRestore {
    StackRestore {
        stopped: vec!["db".into()],
        ..restore(phase)
    }
}

#[test]
fn the_services_run_until_a_job_on_their_volumes_has_ended() {
    let job = |volume| Task {
        desired: DesiredState::Complete,
        ..task("job", volume)
    };
    for (task, expected) in [
        (job("data"), "the job's task job.1"),
        (job("other"), "stopping"),
        (ended(job("data")), "stopping"),
        (task("db", "data"), "stopping"),
    ] {
        let facts = with_task(NodeState::Ready, task);
        let outcome = outcome(&mut restore(RestorePhase::Copying), &facts);
        assert!(outcome.starts_with(expected), "{expected}: {outcome}");
    }
    let facts = with_task(NodeState::Ready, job("data"));
    let after_failover = &mut stopped(RestorePhase::Copying);
    assert_eq!(outcome(after_failover, &facts), "stopping");
}

#[test]
fn no_volume_is_switched_under_a_task() {
    let elsewhere = Task {
        node: Some("b".into()),
        ..task("db", "data")
    };
    for (task, expected) in [
        (task("db", "data"), "AwaitTasks"),
        (task("late", "data"), "task late.1"),
        (task("db", "other"), "switching"),
        (ended(task("db", "data")), "switching"),
        (elsewhere, "switching"),
    ] {
        let mut open = stopped(RestorePhase::Stopping);
        let outcome = outcome(&mut open, &with_task(NodeState::Ready, task));
        assert!(outcome.starts_with(expected), "{expected}: {outcome}");
        let replaces = if expected == "switching" { "old" } else { "" };
        assert_eq!(open.volumes[0].replaces, replaces);
    }
}

#[test]
fn a_relocated_restore_waits_for_the_lost_node_only_if_that_has_a_task() {
    for (task, expected) in [
        (task("db", "data"), "which is down"),
        (ended(task("db", "data")), "switching"),
    ] {
        let mut open = stopped(RestorePhase::Stopping);
        (open.volumes[0].to, open.volumes[0].replaces) = ("b".into(), "first".into());
        let outcome = outcome(&mut open, &with_task(NodeState::Down, task));
        assert!(outcome.ends_with(expected), "{expected}: {outcome}");
        // An undo must return to the data from before the first switch.
        assert_eq!(open.volumes[0].replaces, "first");
    }
}

#[test]
fn the_switch_waits_a_while_for_a_backup_that_is_being_saved() {
    for (phase, waited, expected) in [
        (Some(Phase::Saving), Duration::ZERO, "AwaitTasks"),
        (Some(Phase::Saving), BACKUP_WAIT, "switching"),
        (Some(Phase::Checking), Duration::ZERO, "switching"),
        (None, Duration::ZERO, "switching"),
    ] {
        let mut open = stopped(RestorePhase::Stopping);
        let mut facts = facts(vec![node("a", NodeState::Ready, &[])], "old");
        facts.now = open.since + waited;
        let run = phase.map(|phase| Run {
            id: "run".into(),
            node: "a".into(),
            began: open.since,
            stops: false,
            phase,
            progress: Progress::default(),
            since: open.since,
        });
        claim_in(&mut facts).backups = Some(Box::new(ClaimBackups {
            run,
            ..ClaimBackups::default()
        }));
        assert_eq!(outcome(&mut open, &facts), expected, "{phase:?} {waited:?}");
    }
}

#[test]
fn a_restore_without_its_claim_fails_only_if_it_has_switched_nothing() {
    let mut facts = facts(vec![node("a", NodeState::Ready, &[])], "old");
    facts.found.claims.clear();
    let outcome = |phase| outcome(&mut restore(phase), &facts);
    assert_eq!(outcome(RestorePhase::Stopping), "failed");
    assert_eq!(
        outcome(RestorePhase::Switching),
        "volume data has no claim any more"
    );
}

#[test]
fn a_job_on_a_node_that_is_down_does_not_keep_the_services_running() {
    let job = Task {
        desired: DesiredState::Complete,
        ..task("job", "data")
    };
    let facts = with_task(NodeState::Down, job);
    let outcome = outcome(&mut restore(RestorePhase::Copying), &facts);
    assert_eq!(outcome, "stopping");
}

#[test]
fn a_forced_restore_waits_for_the_tasks_of_a_node_that_has_returned() {
    let mut open = stopped(RestorePhase::Stopping);
    open.volumes[0].is_forced = true;
    let facts = with_task(NodeState::Ready, task("db", "data"));
    assert_eq!(outcome(&mut open, &facts), "AwaitTasks");
}
