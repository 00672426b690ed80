//! Runs a container's health probe for as long as the container runs. Containers without a check have no monitor.

use super::process::Probing;
use super::{Health, HealthStatus, MAX_OUTPUT, PROBE_FAILED, Probe, ProbeResult};
use crate::clock;
use crate::engine::{Container, Engine, Inner};
use crate::events::ContainerAction;
use crate::record::Phase;
use sandbox::{ClientError, ExecError, ExecHandle, ExecSpec};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for a killed probe. It exits in milliseconds unless it is stuck in the kernel.
const KILL_PATIENCE: Duration = Duration::from_secs(1);

impl Engine {
    /// Has a container probed each second until its first success, for as long as this daemon runs. These early probes come
    /// between the regular ones, and their failures are not recorded.
    pub fn probe_early(&self, id: &str) {
        if let Some(container) = self.0.get(id) {
            container.probes_early.store(true, Ordering::Release);
        }
    }
}

/// Starts monitoring a container that was just started or adopted, if it has a check. At most one monitor per run.
pub(crate) fn watch(engine: &Engine, container: &Arc<Container>) {
    let Some(probe) = container.record().process.probe.clone() else {
        return;
    };
    container.state.send_if_modified(|state| {
        let news = state.phase == Phase::Running && state.health.is_none();
        if news {
            state.health = Some(Health::default());
        }
        news
    });
    let state = container.view().state;
    if state.phase == Phase::Running
        && container.monitored.swap(state.run, Ordering::AcqRel) != state.run
    {
        let (engine, container) = (Arc::downgrade(&engine.0), Arc::clone(container));
        isolation::plain::spawn(async move { monitor(engine, &container, state.run, probe).await });
    }
}

/// Probes until this run exits or the engine is dropped.
async fn monitor(engine: Weak<Inner>, container: &Arc<Container>, number: u64, probe: Probe) {
    let mut states = container.state.subscribe();
    let ended = async {
        // An error means that the container was dropped, which also ends the run.
        let _ = states.wait_for(|state| !state.is_in(number)).await;
    };
    let probes = async {
        // When the wait for the next regular probe began, and how long it is.
        let mut regular = None;
        loop {
            let (pause, is_early) = {
                let state = container.state.borrow();
                let health = state.health.clone().unwrap_or_default();
                let without_lease = container.fencing_of(number).earlier;
                let running = running_for(state.started_at).saturating_sub(without_lease);
                let (since, pause) =
                    regular.get_or_insert_with(|| (Instant::now(), probe.pause(&health, running)));
                let left = pause.saturating_sub(since.elapsed());
                let early = (probe.early_pause(&health, left))
                    .filter(|_| container.probes_early.load(Ordering::Acquire));
                (early.unwrap_or(left), early.is_some())
            };
            tokio::time::sleep(pause).await;
            // A paused container cannot respond, and that must not count against it.
            let mut states = container.state.subscribe();
            let mut freezes = container.timed_freezes.subscribe();
            let mut fencing = container.fencing.subscribe();
            let (engine, result) = loop {
                // Nor can one that is paused for a snapshot or lacks a lease, after which the probe is repeated.
                drop(
                    fencing
                        .wait_for(|(run, it)| *run != number || it.since.is_none())
                        .await,
                );
                drop(freezes.wait_for(|count| *count == 0).await);
                let Some(engine) = engine.upgrade().map(Engine) else {
                    return;
                };
                tokio::select! {
                    biased;
                    _ = states.wait_for(|state| state.paused) => break (engine, None),
                    _ = freezes.wait_for(|count| *count > 0) => {}
                    _ = fencing.changed() => {}
                    result = run(&engine, container, &probe) => break (engine, result),
                }
            };
            let result = result.filter(|it| !is_early || it.exit_code == 0);
            if result.is_some() || !is_early {
                regular = None;
            }
            if let Some(result) = result {
                record_result(&engine, container, number, &probe, result);
            }
        }
    };
    tokio::select! {
        () = ended => {}
        () = probes => {}
    }
}

fn running_for(started_at: u64) -> Duration {
    Duration::from_nanos(clock::now().saturating_sub(started_at))
}

/// Runs one probe. Returns `None` if the supervisor is lost or the container has just exited. Dropping the future, as
/// happens when the container exits, also stops the probe's process.
async fn run(engine: &Engine, container: &Arc<Container>, probe: &Probe) -> Option<ProbeResult> {
    let start = clock::now();
    let spec = ExecSpec {
        args: probe.args.clone(),
        max_output: MAX_OUTPUT,
        ..ExecSpec::default()
    };
    let supervisor = engine.0.supervisor();
    let (mut program, probing) = (None, Probing::begin(container));
    let ran = tokio::time::timeout(probe.timeout(), async {
        let started = supervisor.start_exec(&container.id, spec).await?;
        probing.runs_as(started.pid);
        program.insert(started).wait().await
    });
    let (exit_code, output) = match ran.await {
        Ok(Ok(done)) => (done.exit_code, text(&done.output)),
        Ok(Err(ExecError::NotRunning(_))) => return None,
        Ok(Err(ExecError::Client(ClientError::Lost | ClientError::NoSuchContainer(_)))) => {
            return None;
        }
        Ok(Err(error)) => (PROBE_FAILED, error.to_string()),
        Err(_) => (PROBE_FAILED, too_slow(probe.timeout(), program).await),
    };
    Some(ProbeResult {
        start,
        end: clock::now(),
        exit_code,
        output: engine.gate_of(container).screen(output).await,
    })
}

fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

/// Kills a probe that timed out. Returns Docker's text with the probe's output.
async fn too_slow(timeout: Duration, program: Option<ExecHandle>) -> String {
    let words = format!("Health check exceeded timeout ({})", go_duration(timeout));
    let Some(mut program) = program else {
        return words;
    };
    let ended = async {
        program.kill().await.ok()?;
        program.wait().await.ok()
    };
    match tokio::time::timeout(KILL_PATIENCE, ended).await {
        Ok(Some(done)) if !done.output.is_empty() => format!("{words}: {}", text(&done.output)),
        _ => words,
    }
}

fn record_result(
    engine: &Engine,
    container: &Arc<Container>,
    run: u64,
    probe: &Probe,
    result: ProbeResult,
) {
    metrics::RECORDED.health_checks.inc();
    if result.exit_code != 0 {
        metrics::RECORDED.failed_health_checks.inc();
    }
    let mut change = None;
    container.state.send_if_modified(|state| {
        if !state.is_in(run) {
            return false;
        }
        let running = Duration::from_nanos(result.start.saturating_sub(state.started_at));
        let running = running.saturating_sub(container.fencing_of(run).earlier);
        let health = state.health.get_or_insert_default();
        let before = health.status;
        health.take(result, probe, running);
        change = Some(health.status).filter(|now| *now != before);
        true
    });
    let Some(status) = change else {
        return;
    };
    let healthy = status == HealthStatus::Healthy;
    engine
        .0
        .emit(container, ContainerAction::Health { healthy });
    // No need to wait: after a crash the next probes determine the status again.
    container.write_later();
}

/// As Go prints it in Docker's text: `30s`, `1m30s`, `500ms`.
fn go_duration(duration: Duration) -> String {
    notation::units::format_duration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::go_duration;
    use std::time::Duration;

    #[test]
    fn durations_are_formatted_as_in_go() {
        for (millis, text) in [
            (500, "500ms"),
            (1500, "1.5s"),
            (30_000, "30s"),
            (90_000, "1m30s"),
            (3_600_000, "1h0m0s"),
        ] {
            assert_eq!(go_duration(Duration::from_millis(millis)), text);
        }
    }
}
