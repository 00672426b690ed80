//! Services that wait: for their dependencies, for the promotion of canaries, or for their schedule.

use crate::since;
use crate::testing::*;
use model::dependency::{Condition, Dependency};
use model::schedule::{JobRun, JobSchedule, RunState, ScheduleStatus};
use model::service::{RevisionCause::*, UpdateState, UpdateStatus};
use model::{Change, DesiredState, Mode, NewTask, ServiceSpec, Timestamp};
use std::sync::Arc;
use std::time::Duration;

fn force(spec: &mut ServiceSpec) {
    Arc::make_mut(&mut spec.task).force_update += 1;
}

fn depend(spec: &mut ServiceSpec) {
    spec.depends_on = vec![Dependency {
        service: "db".into(),
        condition: Condition::Started,
    }];
}

fn progress(f: &Fixture, state: UpdateState) -> [Change; 1] {
    let status = UpdateStatus {
        state,
        started_at: None,
        completed_at: None,
        message: String::new(),
        reason: None,
        total_slots: 3,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    };
    [Change::SetUpdateStatus {
        id: "s".into(),
        if_spec_version: f.service().spec_version,
        status: Some(status),
    }]
}

fn revisions(f: &Fixture) -> Vec<u64> {
    f.service().history.iter().map(|it| it.number).collect()
}

#[test]
fn a_waiting_spec_is_released_once_and_leaves_no_revision_if_it_never_ran() {
    let mut f = Fixture::new();
    let release = |if_spec_version| {
        [Change::ReleaseService {
            id: "s".into(),
            if_spec_version,
        }]
    };
    f.update(Update, depend);
    f.update(Update, force);
    assert_eq!(f.store.waiting_services().count(), 1);
    f.update(Update, |s| s.auto_rebalance = true);
    assert_eq!(revisions(&f), [1, 2]);
    f.update(Update, force);
    assert_eq!(revisions(&f), [1, 3]);
    assert_eq!(
        f.service()
            .previous_spec
            .as_ref()
            .unwrap()
            .task
            .force_update,
        0
    );

    let version = f.service().spec_version;
    f.assert_refused(release(version - 1), "no longer waits");
    f.must_apply(release(version));
    assert_eq!(f.store.waiting_services().count(), 0);
    f.assert_refused(release(version), "no longer waits");
    f.update(Update, force);
    assert_eq!(revisions(&f), [1, 3, 4]);
}

#[test]
fn a_superseded_wait_keeps_the_credentials_of_the_spec_that_runs() {
    let auth = |text: &str| Some(model::service::RegistryAuth(text.into()));
    let format = since::OWN_CREDENTIALS;
    for (format, kept) in [(format, "running"), (format - 1, "held")] {
        let mut f = Fixture::new().in_cluster(format, false);
        f.update(Update, |s| s.registry_auth = auth("running"));
        f.update(Update, |s| {
            depend(s);
            force(s);
            s.registry_auth = auth("held");
        });
        f.update(Update, force);
        assert_eq!(
            f.service().previous_spec.as_ref().unwrap().registry_auth,
            auth(kept)
        );
    }
}

fn with_canaries() -> Fixture {
    let mut f = Fixture::new();
    f.update(Update, |s| {
        force(s);
        (s.update_canary, s.progress_deadline) = (1, Some(Duration::from_secs(9)));
    });
    f
}

#[test]
fn healthy_canaries_are_promoted_once() {
    let mut f = with_canaries();
    let version = f.service().meta.version;
    let promote = |if_version| {
        [Change::PromoteService {
            id: "s".into(),
            if_version,
        }]
    };
    f.assert_refused(promote(version), "not healthy yet");
    f.must_apply(progress(&f, UpdateState::AwaitingPromotion));
    f.assert_refused(promote(version - 1), "out of sequence");
    assert!(f.service().history[1].is_unpromoted);
    f.must_apply(promote(version));
    assert!(!f.service().history[1].is_unpromoted && f.service().canary.is_none());
    f.assert_refused(
        progress(&f, UpdateState::AwaitingPromotion),
        "have been promoted",
    );
}

#[test]
fn only_a_rollback_of_canaries_inherits_their_deadline() {
    for (cause, deadline) in [(FailedUpdate, Some(Duration::from_secs(9))), (Update, None)] {
        let mut f = with_canaries();
        f.update(cause, force);
        let previous = f.service().previous_spec.as_ref().unwrap();
        assert_eq!(
            (previous.task.force_update, previous.progress_deadline),
            (0, deadline)
        );
    }
}

/// A job that depends on another service and is next due at second 60.
fn scheduled() -> Fixture {
    let mut spec = ServiceSpec {
        name: "job".into(),
        mode: Mode::ReplicatedJob {
            max_concurrent: None,
            total_completions: None,
        },
        schedule: Some(JobSchedule::default()),
        ..ServiceSpec::default()
    };
    depend(&mut spec);
    let mut f = Fixture::with(Arc::new(spec));
    f.must_apply(advance(&f, Some(60), None, false));
    f
}

fn advance(
    f: &Fixture,
    next: Option<i64>,
    run: Option<(i64, RunState)>,
    starts_run: bool,
) -> [Change; 1] {
    let last_run = run.map(|(due, state)| JobRun {
        due: Some(Timestamp(due)),
        state,
    });
    let status = ScheduleStatus {
        next: next.map(Timestamp),
        last_run,
        ..ScheduleStatus::default()
    };
    [Change::SetScheduleStatus {
        id: "s".into(),
        if_spec_version: f.service().spec_version,
        status,
        starts_run,
    }]
}

#[test]
fn each_time_of_a_schedule_starts_one_run_at_most() {
    let mut f = scheduled();
    let run = |f: &Fixture, due, next| advance(f, next, Some((due, RunState::Running)), true);
    f.assert_refused(advance(&f, Some(59), None, false), "cannot go back");
    f.assert_refused(run(&f, 59, Some(120)), "already been run");
    f.assert_refused(run(&f, 60, Some(60)), "already been run");
    f.must_apply(run(&f, 60, None));
    assert_eq!(f.service().job.unwrap().iteration, f.store.index());
    f.assert_refused(run(&f, 60, Some(120)), "already been run");

    let stale = advance(&f, Some(120), None, false);
    f.update(Update, |_| {});
    f.assert_refused(stale, "no longer has");
    f.update(Update, |s| s.schedule = None);
    f.assert_refused(advance(&f, Some(120), None, false), "no longer has");
}

#[test]
fn a_scheduled_job_waits_for_its_dependencies_only_during_a_run() {
    let mut f = scheduled();
    let waits = |f: &Fixture| {
        (
            f.service().dependency_wait.is_some(),
            f.service().update_status.is_some(),
        )
    };
    let in_state = |f: &Fixture, state| advance(f, Some(120), Some((60, state)), false);
    assert_eq!(waits(&f), (false, false));
    f.must_apply(advance(&f, Some(120), Some((60, RunState::Running)), true));
    let run = f.service().job;
    f.update(Update, |s| s.auto_rebalance = true);
    assert_eq!(f.service().job, run, "an update starts no run");
    f.must_apply(progress(&f, UpdateState::Updating));
    f.must_apply(in_state(&f, RunState::Running));
    assert_eq!(waits(&f), (true, true));
    f.must_apply(in_state(&f, RunState::TimedOut));
    assert_eq!(waits(&f), (false, false));
    f.update(Update, force);
    assert!(f.service().job != run && f.service().dependency_wait.is_some());
}

#[test]
fn only_tasks_of_jobs_are_meant_to_complete() {
    let task = [Change::CreateTask(NewTask {
        desired: DesiredState::Complete,
        ..new_task("t", "s", 1)
    })];
    Fixture::new().assert_refused(task.clone(), "only a task of a job");
    scheduled().must_apply(task);
}
