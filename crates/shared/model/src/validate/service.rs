//! A service as a whole.

use super::{Invalid, cluster, invalid, invalid_field, name, network, route, task};
use crate::service::{Mode, ServiceSpec, UpdateConfig, validate_additions};
use crate::volume::labels::is_volume_label;
use notation::reason::Field;
use std::time::Duration;

/// The maximum replicas of one service. It guards against typos and is far above normal use.
pub const MAX_REPLICAS: u64 = 1_000_000;
/// The minimum window and timeout of a schedule. No run starts within a shorter time.
const MIN_SCHEDULE_LIMIT: Duration = Duration::from_secs(1);
/// The maximum bytes of a cron expression and its time zone. A list of all 60 minutes has 169.
const MAX_SCHEDULE_LEN: usize = 1024;
/// The maximum dependencies of one service. The leader checks all of them whenever one changes.
pub const MAX_DEPENDENCIES: usize = 256;

/// Validates a service's spec.
///
/// # Errors
/// Fails if the spec is invalid, with Docker's text where it has one.
pub fn service(spec: &ServiceSpec) -> Result<(), Invalid> {
    name::service_name(&spec.name)?;
    cluster::labels("the service", &spec.labels)?;
    if spec.is_one_off_job() {
        return invalid(format!(
            "the container label {} marks the tasks of 'starling service run', which cannot be changed: remove it",
            crate::one_off::ONE_OFF_LABEL
        ));
    }
    mode(spec)?;
    schedule(spec)?;
    task::task(&spec.task)?;
    spec.endpoint.as_ref().map_or(Ok(()), network::endpoint)?;
    for (config, of) in [(&spec.update, "update"), (&spec.rollback, "rollback")] {
        config.as_ref().map_or(Ok(()), |c| update_config(c, of))?;
    }
    route::of_service(spec)?;
    validate_additions(spec)
}

/// Validates the labels for backups, unless one of the `stored` specs has the same. Releases up to 0.3.0 accepted any
/// label, and their services can still be scaled and updated.
///
/// # Errors
/// Fails if these labels are new or changed, and one of them is invalid.
pub fn backup_labels(spec: &ServiceSpec, stored: &[&ServiceSpec]) -> Result<(), Invalid> {
    fn of(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &String)> {
        spec.labels.iter().filter(|(key, _)| is_volume_label(key))
    }
    match spec.labels.volumes().error() {
        Some(why) if !stored.iter().any(|it| of(it).eq(of(spec))) => invalid(why.clone()),
        _ => Ok(()),
    }
}

fn mode(spec: &ServiceSpec) -> Result<(), Invalid> {
    let negative = |count: u64| i64::try_from(count).is_err();
    match spec.mode {
        Mode::Replicated { replicas } if replicas.is_some_and(negative) => {
            return invalid("Number of replicas must be non-negative");
        }
        Mode::ReplicatedJob { max_concurrent, .. } if max_concurrent.is_some_and(negative) => {
            return invalid("Maximum concurrent jobs must not be negative");
        }
        Mode::ReplicatedJob {
            total_completions, ..
        } if total_completions.is_some_and(negative) => {
            return invalid("Total completed jobs must not be negative");
        }
        Mode::Replicated { .. } | Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => {}
    }
    if spec.replicas() > MAX_REPLICAS {
        return invalid(format!("replicas must be at most {MAX_REPLICAS}"));
    }
    if let Some((concurrent, total)) = spec.completions() {
        if concurrent.max(total) > MAX_REPLICAS {
            return invalid_field(
                Field::Job,
                format!("MaxConcurrent and TotalCompletions must be at most {MAX_REPLICAS}"),
            );
        }
        if concurrent == 0 && total > 0 {
            return invalid_field(
                Field::MaxConcurrent,
                "MaxConcurrent must be at least 1: a job that runs nothing never ends",
            );
        }
    }
    if spec.mode.is_job() && spec.update.is_some() {
        return invalid("Jobs may not have an update config");
    }
    Ok(())
}

/// The orchestrator, which has the calendar, validates the expression and the time zone.
fn schedule(spec: &ServiceSpec) -> Result<(), Invalid> {
    let Some(schedule) = &spec.schedule else {
        return Ok(());
    };
    if !spec.mode.is_job() {
        return invalid_field(
            Field::Schedule,
            "Starling.Schedule can only be used with replicated-job or global-job mode",
        );
    }
    if schedule.cron.len() + schedule.time_zone.len() > MAX_SCHEDULE_LEN {
        return invalid_field(
            Field::Schedule,
            format!("Starling.Schedule must be at most {MAX_SCHEDULE_LEN} bytes long"),
        );
    }
    for (limit, field) in [
        (schedule.window, Field::ScheduleWindow),
        (schedule.timeout, Field::ScheduleTimeout),
    ] {
        if limit.is_some_and(|limit| limit < MIN_SCHEDULE_LIMIT) {
            return invalid_field(field, format!("{} must be at least 1s", field.name()));
        }
    }
    Ok(())
}

fn update_config(config: &UpdateConfig, of: &str) -> Result<(), Invalid> {
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return invalid(format!(
            "TaskSpec: {of}-maxfailureratio cannot be less than 0 or bigger than 1"
        ));
    }
    Ok(())
}
