//! Derives a task's status from the state of its container.

use agent::worker::{Existing, Exit, Health};
use engine::{ContainerView, HealthStatus, MountKind, Phase, Probe, State};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use model::Timestamp;
use model::task::{ContainerDetails, ContainerStatus};
use tokio::sync::watch;

/// The error of a container that exited after its health check failed.
const UNHEALTHY: &str = "unhealthy container";
/// The maximum number of bytes of probe output in a task's status message.
const SHOWN_OUTPUT: usize = 100;

/// Docker's `Exit`, including the cause that only the container's health status reveals.
pub(crate) fn exit(state: &State) -> Exit {
    let unhealthy = state
        .health
        .as_ref()
        .is_some_and(|health| health.status == HealthStatus::Unhealthy);
    let error = match state.error.as_str() {
        "" if unhealthy => UNHEALTHY,
        error => error,
    };
    Exit {
        code: i64::from(state.exit_code),
        oom_killed: state.ended_by_oom(),
        at: Timestamp(i64::try_from(state.finished_at).unwrap_or(i64::MAX)),
        error: error.to_owned(),
        stopped: notation::reason::released::stopped_by_supervisor(error),
    }
}

/// Converts a container's latest probe results to the task's health.
fn health(probe: &Probe, health: &engine::Health) -> Health {
    let failed = health.log.back().filter(|last| last.exit_code != 0);
    let why = failed.map_or(String::new(), |last| {
        let what = match (health.failing_streak, probe.retries()) {
            (0, _) => "health probe failed (failures do not count in the start period)".into(),
            (streak, retries) => format!("health probe failed {streak} of {retries} times"),
        };
        match last_line(&last.output) {
            "" => format!("{what}: exit code {}", last.exit_code),
            line => format!("{what}: {line}"),
        }
    });
    match health.status {
        HealthStatus::Starting => Health::Starting(why),
        HealthStatus::Healthy => Health::Healthy,
        HealthStatus::Unhealthy => Health::Unhealthy(why),
    }
}

/// The last non-empty line, where a command usually prints its error, truncated to fit in a message.
fn last_line(output: &str) -> &str {
    let lines = output.lines().map(str::trim);
    let line = lines.rev().find(|line| !line.is_empty()).unwrap_or("");
    let end = (0..=SHOWN_OUTPUT.min(line.len())).rfind(|at| line.is_char_boundary(*at));
    &line[..end.unwrap_or(0)]
}

/// The part of a container's health whose changes are reported to the managers, which store every report: the status
/// and, while starting, the first failure in the start period, then the 1st, 2nd, 4th, 8th … counted failure. The
/// probe's output is excluded, because it may differ every time.
fn verdict(health: &engine::Health) -> (HealthStatus, Option<Option<u32>>) {
    let failed = health.log.back().is_some_and(|last| last.exit_code != 0);
    let starting = health.status == HealthStatus::Starting;
    let doublings = health.failing_streak.checked_ilog2();
    (health.status, (starting && failed).then_some(doublings))
}

/// Returns `None` if the container has no health check.
fn checked(view: &ContainerView) -> Option<Health> {
    let probe = view.record.process.probe.as_ref()?;
    let last = view.state.health.clone().unwrap_or_default();
    Some(health(probe, &last))
}

/// The state of an existing container, as passed to an agent at startup.
pub fn existing(view: &ContainerView) -> Option<Existing> {
    match view.state.phase {
        Phase::Created => Some(Existing::Created),
        Phase::Running => Some(match checked(view) {
            None | Some(Health::Healthy) => Existing::Running(status(view)),
            Some(health) => Existing::Checked(status(view), health),
        }),
        Phase::Exited => Some(Existing::Exited(status(view), exit(&view.state))),
        Phase::Removed => None,
    }
}

/// The container status that is reported to the manager.
pub fn status(view: &ContainerView) -> ContainerStatus {
    ContainerStatus {
        id: view.record.id.clone(),
        pid: view.state.pid.into(),
        exit_code: view.state.exit_code.into(),
        details: Some(details(view)),
    }
}

fn details(view: &ContainerView) -> ContainerDetails {
    let mounts = view.record.config.mounts.iter().filter(|it| !it.read_only);
    let mut volumes = mounts.filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) => Some(volume),
        _ => None,
    });
    ContainerDetails {
        probe_interval: view.record.process.probe.as_ref().map(Probe::interval),
        anonymous_volumes: volumes.clone().map(|it| u32::from(it.anonymous)).sum(),
        has_writable_volume: volumes.next().is_some(),
        // The agent watches the ports.
        ..ContainerDetails::default()
    }
}

/// Yields the container's current health, then each new [`verdict`] while it runs.
pub(crate) fn health_updates(
    probe: Probe,
    states: watch::Receiver<State>,
) -> BoxStream<'static, Health> {
    let updates = stream::unfold((states, None), |(mut states, reported)| async move {
        let has_changed = |state: &State| {
            state.phase != Phase::Running || state.health.as_ref().map(verdict) != reported
        };
        let state = states.wait_for(has_changed).await.ok()?.clone();
        let seen = state.health.filter(|_| state.phase == Phase::Running)?;
        let reported = Some(verdict(&seen));
        Some((seen, (states, reported)))
    });
    updates.map(move |seen| health(&probe, &seen)).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::ProbeResult;

    fn last(status: HealthStatus, failing_streak: u64, exit_code: i32, output: &str) -> Health {
        let result = ProbeResult {
            start: 1,
            end: 2,
            exit_code,
            output: output.into(),
        };
        let seen = engine::Health {
            status,
            failing_streak,
            log: [result].into(),
        };
        let probe = Probe {
            args: vec![],
            config: engine::HealthConfig::default(),
        };
        health(&probe, &seen)
    }

    #[test]
    fn probe_failures_are_described() {
        use HealthStatus::{Healthy, Starting, Unhealthy};
        let starting = |text: &str| Health::Starting(text.into());
        let cases = [
            (last(Starting, 0, 0, ""), starting("")),
            (
                last(Starting, 2, 7, "trying\n curl: (7) refused\n \n"),
                starting("health probe failed 2 of 3 times: curl: (7) refused"),
            ),
            (
                last(Starting, 0, 1, ""),
                starting(
                    "health probe failed (failures do not count in the start period): exit code 1",
                ),
            ),
            (last(Healthy, 1, 1, "no"), Health::Healthy),
            (
                last(Unhealthy, 3, 1, ""),
                Health::Unhealthy("health probe failed 3 of 3 times: exit code 1".into()),
            ),
        ];
        for (reported, expected) in cases {
            assert_eq!(reported, expected);
        }
        let Health::Starting(long) = last(Starting, 1, 1, &"ä".repeat(100)) else {
            panic!("it is starting");
        };
        assert!(long.len() <= SHOWN_OUTPUT + 40, "{long}");
    }

    #[test]
    fn only_some_failures_are_reported() {
        let seen = |status, failing_streak, exit_code| {
            let result = ProbeResult {
                start: 1,
                end: 2,
                exit_code,
                output: String::new(),
            };
            verdict(&engine::Health {
                status,
                failing_streak,
                log: [result].into(),
            })
        };
        use HealthStatus::{Healthy, Starting, Unhealthy};
        let failures = (0..1000).map(|streak| seen(Starting, streak, 1));
        let mut reported: Vec<_> = failures.collect();
        reported.dedup();
        assert_eq!(reported.len(), 11);
        assert_ne!(seen(Starting, 0, 0), seen(Starting, 0, 1));
        assert_ne!(seen(Starting, 2, 1), seen(Unhealthy, 3, 1));
        assert_eq!(seen(Healthy, 0, 0), seen(Healthy, 2, 1));
        assert_eq!(seen(Unhealthy, 3, 1), seen(Unhealthy, 4, 1));
    }

    #[test]
    fn an_unhealthy_exit_reports_its_cause() {
        let mut state = State {
            exit_code: 137,
            health: Some(engine::Health {
                status: HealthStatus::Unhealthy,
                ..engine::Health::default()
            }),
            ..State::default()
        };
        assert_eq!(exit(&state).error, UNHEALTHY);
        state.error = "another cause".into();
        assert_eq!(exit(&state).error, "another cause");
        state.health = None;
        state.error.clear();
        assert_eq!(exit(&state).error, "");
    }
}
