//! `Config`: the host-independent settings of a container's process.

use super::{invalid, or_null, signed, unsigned};
use crate::ApiError;
use api_types::container::{self as json, StrSlice};
use engine::{ContainerConfig, ContainerRecord, HealthConfig, MountOrigin};
use std::time::Duration;

/// Docker's minimum health check duration. A smaller value is a number of seconds that was read as nanoseconds.
const MIN_PROBE_TIME: Duration = Duration::from_millis(1);
/// Stands for a stop timeout of -1: 68 years, which clocks can still add.
const FOREVER: Duration = Duration::from_secs(i32::MAX as u64);

pub(super) fn read(asked: &json::Config) -> Result<ContainerConfig, ApiError> {
    let words = |words: &Option<StrSlice>| words.clone().unwrap_or_default().0;
    let env = asked.env.clone().unwrap_or_default();
    if env.iter().any(|it| it.is_empty() || it.starts_with('=')) {
        return invalid("invalid environment variable: the name is empty");
    }
    let seconds = |seconds: i64| u64::try_from(seconds).map_or(FOREVER, Duration::from_secs);
    Ok(ContainerConfig {
        image: asked.image.clone(),
        entrypoint: match &asked.entrypoint {
            // An empty list clears the image's entrypoint, unlike an absent one.
            Some(StrSlice(none)) if none.is_empty() => vec![String::new()],
            other => words(other),
        },
        command: words(&asked.cmd),
        shell: words(&asked.shell),
        env,
        working_dir: asked.working_dir.clone(),
        user: asked.user.clone(),
        hostname: asked.hostname.clone(),
        domain_name: asked.domainname.clone(),
        labels: asked.labels.clone(),
        stop_signal: asked.stop_signal.clone(),
        stop_timeout: asked.stop_timeout.map(|time| seconds(time).min(FOREVER)),
        tty: asked.tty,
        open_stdin: asked.open_stdin,
        stdin_once: asked.stdin_once,
        attach_stdin: asked.attach_stdin,
        attach_stdout: asked.attach_stdout,
        attach_stderr: asked.attach_stderr,
        healthcheck: asked.healthcheck.as_ref().map(read_health).transpose()?,
        ..ContainerConfig::default()
    })
}

fn read_health(asked: &json::HealthConfig) -> Result<HealthConfig, ApiError> {
    let time = |name: &str, nanos: i64| match u64::try_from(nanos).map(Duration::from_nanos) {
        Ok(time) if time.is_zero() || time >= MIN_PROBE_TIME => Ok(time),
        _ => invalid(format!(
            "{name} in Healthcheck cannot be less than {MIN_PROBE_TIME:?}"
        )),
    };
    Ok(HealthConfig {
        test: asked.test.clone(),
        interval: time("Interval", asked.interval)?,
        timeout: time("Timeout", asked.timeout)?,
        start_period: time("StartPeriod", asked.start_period)?,
        start_interval: time("StartInterval", asked.start_interval)?,
        retries: unsigned("Retries in Healthcheck", asked.retries)
            .map_err(|it| it.about(model::reason::Field::HealthRetries))?,
    })
}

pub(super) fn show(record: &ContainerRecord) -> json::Config {
    let (asked, process) = (&record.config, &record.process);
    let words = |words: &[String]| or_null(words.to_vec()).map(StrSlice);
    let declared = asked
        .mounts
        .iter()
        .filter(|mount| mount.origin == MountOrigin::Declared);
    let volumes = declared.map(|mount| (mount.target.display().to_string(), json::Nothing {}));
    let cleared = (!asked.entrypoint.is_empty()).then(StrSlice::default);
    json::Config {
        hostname: process.hostname.clone(),
        domainname: asked.domain_name.clone(),
        user: process.user.clone(),
        env: Some(
            process
                .declared_env
                .as_ref()
                .unwrap_or(&process.env)
                .clone(),
        ),
        cmd: words(&process.command),
        entrypoint: words(&process.entrypoint).or(cleared),
        shell: words(&asked.shell),
        image: asked.image.clone(),
        volumes: or_null(volumes).map(FromIterator::from_iter),
        working_dir: process.working_dir.clone(),
        labels: process.labels.clone(),
        tty: asked.tty,
        open_stdin: asked.open_stdin,
        stdin_once: asked.stdin_once,
        attach_stdin: asked.attach_stdin,
        attach_stdout: asked.attach_stdout,
        attach_stderr: asked.attach_stderr,
        healthcheck: show_health(record),
        stop_signal: asked.stop_signal.clone(),
        stop_timeout: asked.stop_timeout.map(|time| match time < FOREVER {
            true => signed(time.as_secs()),
            false => -1,
        }),
        ..Default::default()
    }
}

/// The effective health check. A disabled check is shown as it was requested.
fn show_health(record: &ContainerRecord) -> Option<json::HealthConfig> {
    let config = record.process.probe.as_ref().map(|probe| &probe.config);
    let config = config.or(record.config.healthcheck.as_ref())?;
    Some(json::HealthConfig {
        test: config.test.clone(),
        interval: signed(config.interval.as_nanos()),
        timeout: signed(config.timeout.as_nanos()),
        start_period: signed(config.start_period.as_nanos()),
        start_interval: signed(config.start_interval.as_nanos()),
        retries: signed(config.retries),
    })
}
