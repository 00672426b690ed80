//! Scheduled jobs: requests, dry runs and the wall clock.

use super::*;
use model::schedule::JobSchedule;

fn scheduled(cron: &str, mode: Mode) -> ServiceSpec {
    ServiceSpec {
        schedule: Some(JobSchedule {
            cron: cron.into(),
            ..JobSchedule::default()
        }),
        ..spec("job", mode)
    }
}

#[test]
fn a_bad_schedule_is_refused() {
    let mut harness = Harness::new(&["a"]);
    let write = Write::CreateService(Arc::new(scheduled("@daily", Mode::Global)));
    let why = harness.execute(write).unwrap_err().to_string();
    assert!(why.contains("job mode"), "{why}");
    let job = harness.create(scheduled("@daily", Mode::GlobalJob));
    let refusal = harness.update(&job, scheduled("daily", Mode::GlobalJob));
    let field = refusal.err().as_ref().and_then(ControlError::field);
    assert_eq!(field, Some(model::reason::Field::Cron));
}

#[test]
fn a_dry_run_names_the_next_times_and_runs_none_of_them() {
    let mut harness = Harness::new(&["a"]);
    let mut other = scheduled("* * * * * *", Mode::GlobalJob);
    other.name = "other".into();
    harness.create(other);
    harness.settle();
    let write = Write::CreateService(Arc::new(scheduled("0 3 * * *", Mode::GlobalJob)));
    let state = harness.store.clone();
    let plan = crate::plan(state, harness.now, &Limits::default(), write).unwrap();
    assert!(plan.start.is_empty() && !plan.fails, "{plan:?}");
    assert_eq!(plan.notes.len(), 1, "{plan:?}");
    assert_eq!(plan.notes[0].matches("03:00:00 UTC").count(), 3, "{plan:?}");
}

#[test]
fn a_schedule_follows_a_step_of_the_wall_clock_during_a_leadership() {
    let mut harness = Harness::new(&["a"]);
    let job = harness.create(scheduled("@yearly", Mode::GlobalJob));
    harness.settle();
    let due = harness.service(&job).schedule_status.next.unwrap();
    harness
        .leader
        .follow_wall_clock(harness.now, due, &harness.store);
    harness.advance(Duration::from_millis(500));
    let run = harness.service(&job).schedule_status.last_run.unwrap();
    assert_eq!(run.due, Some(due));
}
