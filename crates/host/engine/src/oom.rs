//! Reports when the kernel kills a process of a container for lack of memory. The daemon watches the cgroup itself, so
//! this works with a supervisor of any version. A kill that no daemon saw is reported by the next one, or at the exit.
//!
//! The container's record has the number of kills that were reported.

use crate::clock;
use crate::engine::{Container, Engine, Inner};
use crate::events::ContainerAction;
use crate::record::State;
use sandbox::{Exit, OomWatch};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// An exit this soon after a kill counts as its result, as when a shell's last command was killed.
const CAUSE_WINDOW: Duration = Duration::from_secs(2);
/// The exit code of a process that got SIGKILL.
const KILLED: i32 = 137;

/// Starts watching a container that was just started or adopted. At most one watch per run.
pub(crate) fn watch(engine: &Engine, container: &Arc<Container>) {
    let run = container.state.borrow().run;
    if crate::step::is_step(&container.id)
        || container.oom_watched.swap(run, Ordering::AcqRel) == run
    {
        return;
    }
    let parent = engine.cgroup_parent(&container.record().config).to_owned();
    let (engine, container) = (Arc::downgrade(&engine.0), Arc::clone(container));
    isolation::plain::spawn(async move {
        let mut states = container.state.subscribe();
        tokio::select! {
            biased;
            _ = states.wait_for(|state| !state.is_in(run)) => {}
            _ = report_kills(engine, &container, &parent, run) => {}
        }
    });
}

async fn report_kills(
    engine: Weak<Inner>,
    container: &Arc<Container>,
    parent: &str,
    run: u64,
) -> Option<()> {
    let watch = OomWatch::new(parent, &container.id).inspect_err(|error| {
        let is_removed = rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::NODEV);
        if error.kind() != io::ErrorKind::NotFound && !is_removed {
            tracing::warn!(container = container.id, %error, "an OOM kill will be reported only when the container exits");
        }
    });
    let watch = watch.ok()?;
    loop {
        let known = container.state.borrow().oom_kills;
        let kills = watch.more_than(known).await.ok()?;
        let (engine, at) = (engine.upgrade()?, clock::now());
        // The exit is handled under this lock, and would report the same kill.
        let _busy = container.busy.lock().await;
        if !container.state.borrow().is_in(run) {
            return None;
        }
        container.state.send_modify(|state| {
            (state.oom_killed, state.oom_kills, state.oom_at) = (true, kills, at);
        });
        engine.report_oom(container, known == 0);
        container.write_later();
    }
}

impl Inner {
    /// The metric counts runs, and so only the first kill of each.
    pub(crate) fn report_oom(&self, container: &Container, is_first: bool) {
        if is_first {
            metrics::RECORDED.oom_kills.inc();
        }
        self.kills.note(&container.record());
        self.emit(container, ContainerAction::Oom);
    }
}

/// Records in a running container's state what OOM kills have to do with its exit. Returns whether one is still to be
/// reported.
///
/// The supervisor says only whether the run had any kill, and removes the cgroup before the watch may have read the last.
pub(crate) fn settle(state: &mut State, exit: &Exit) -> bool {
    let since = Duration::from_nanos(exit.finished_at.saturating_sub(state.oom_at));
    let (was_seen, was_stopped) = (
        state.oom_kills > 0,
        state.stopped_by_hand || !exit.error.is_empty(),
    );
    let is_recent = was_seen && since <= CAUSE_WINDOW;
    let got_killed = exit.exit_code == KILLED && !was_stopped;
    let is_unreported = exit.oom_killed && (!was_seen || (got_killed && !is_recent));
    let is_cause = (is_unreported || is_recent) && exit.exit_code != 0 && !was_stopped;
    state.oom_killed |= exit.oom_killed;
    state.outlived_oom = state.oom_killed && !is_cause;
    is_unreported
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exit_that_follows_a_kill_is_its_result() {
        let (just_now, long_ago) = (Some(99), Some(1));
        // When the watch saw a kill, the exit code, whether it was stopped; whether to report, whether it is the cause.
        for (seen, exit_code, stopped_by_hand, expected) in [
            (None, KILLED, false, (true, true)),
            (None, 0, true, (true, false)),
            (just_now, KILLED, false, (false, true)),
            (just_now, 1, false, (false, true)),
            (just_now, 0, false, (false, false)),
            (just_now, KILLED, true, (false, false)),
            (long_ago, KILLED, false, (true, true)),
            (long_ago, KILLED, true, (false, false)),
            (long_ago, 1, false, (false, false)),
        ] {
            let mut state = State {
                oom_kills: seen.is_some().into(),
                oom_at: seen.unwrap_or(0) * 1_000_000_000,
                stopped_by_hand,
                ..State::default()
            };
            let exit = Exit {
                run: 1,
                exit_code,
                oom_killed: true,
                finished_at: 100_000_000_000,
                error: String::new(),
            };
            let found = (settle(&mut state, &exit), state.ended_by_oom());
            assert_eq!(found, expected, "{seen:?} {exit_code} {stopped_by_hand}");
            assert!(state.oom_killed);
        }
    }
}
