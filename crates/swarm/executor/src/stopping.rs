//! Stops a task's container. One with data and without a grace period gets more than Docker's 10 s while it is saving
//! that data: it handles its stop signal, still writes to a volume, and has no client left.
//!
//! Only this daemon extends a stop. The supervisor keeps the plain grace period, at the absence limit and at a shutdown,
//! and the leader counts on that when it replaces the tasks of a host that is away.

use engine::{ContainerView, DEFAULT_STOP_TIMEOUT, Engine, MountKind, Phase, StopError};
use model::service::SAVING_LIMIT;
use sandbox::activity::{self, Writes};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long after its last write a container is killed. A program gets the same time for its exit as any other.
const QUIET_LIMIT: Duration = DEFAULT_STOP_TIMEOUT;
/// When the container is first looked at. Most have exited by then.
const FIRST_LOOK: Duration = Duration::from_secs(5);
/// The time between two looks. A connection that is there at both is a client, and not one that is being turned away.
const PERIOD: Duration = Duration::from_secs(1);

/// `has_hurry` is true while the leader counts on the plain grace period.
pub(crate) async fn stop(
    engine: &Engine,
    view: &ContainerView,
    has_hurry: watch::Receiver<bool>,
) -> Result<(), StopError> {
    let (record, pid) = (&view.record, view.state.pid);
    let mounts = record.config.mounts.iter().filter(|it| {
        !it.read_only && matches!(it.kind, MountKind::Volume(_) | MountKind::Bind { .. })
    });
    let mounts = Vec::from_iter(mounts.map(|it| it.target.clone()));
    let signal = record.process.stop_signal;
    let handles = move || activity::handles_signal(pid, signal);
    let may_save = record.config.stop_timeout.is_none()
        && view.state.phase == Phase::Running
        && !mounts.is_empty()
        && isolation::plain::blocking(handles).await.is_ok_and(|it| it);
    if !may_save {
        return engine.stop(&record.id, None).await;
    }
    let observer = Observer {
        pid,
        signal,
        mounts,
        writes: None,
        clients: BTreeSet::new(),
    };
    let grace = grace(engine.clone(), record.id.clone(), observer, has_hurry);
    engine.stop_until(&record.id, Box::pin(grace)).await
}

/// Begins at the stop signal, and ends when the container is to be killed.
async fn grace(
    engine: Engine,
    id: String,
    observer: Observer,
    mut has_hurry: watch::Receiver<bool>,
) {
    let plain_end = Instant::now() + DEFAULT_STOP_TIMEOUT;
    let saving = timeout(SAVING_LIMIT, until_idle(&engine, &id, observer, plain_end));
    tokio::select! {
        ended = saving => if let Ok(Err(error)) = ended {
            tracing::warn!(container = id, %error, "cannot tell whether the container is saving its data");
        },
        _ = has_hurry.wait_for(|it| *it) => {}
    }
    sleep_until(plain_end).await;
}

async fn until_idle(
    engine: &Engine,
    id: &str,
    mut observer: Observer,
    plain_end: Instant,
) -> io::Result<()> {
    sleep(FIRST_LOOK).await;
    let (pid, signal) = (observer.pid, observer.signal);
    let serves = isolation::plain::blocking(move || activity::goes_on_serving(pid, signal));
    if timeout(QUIET_LIMIT, serves).await?? {
        return Ok(());
    }
    let mut end = plain_end;
    loop {
        let look = isolation::plain::blocking(move || observer.look().map(|seen| (seen, observer)));
        // A look hangs if the volume does.
        let (seen, back) = timeout(QUIET_LIMIT, look).await??;
        let now = Instant::now();
        observer = back;
        let is_fenced = engine.inspect(id).is_ok_and(|it| it.state.lacks_lease);
        if seen.has_written && !is_fenced {
            end = now + QUIET_LIMIT;
        }
        // A server that waits for its clients would only lengthen the outage.
        if now >= end || (seen.has_client && now >= plain_end) {
            return Ok(());
        }
        sleep(PERIOD).await;
    }
}

struct Observer {
    pid: i32,
    signal: i32,
    mounts: Vec<PathBuf>,
    writes: Option<Writes>,
    clients: BTreeSet<u64>,
}

/// What has happened since the last look.
struct Seen {
    has_written: bool,
    has_client: bool,
}

impl Observer {
    fn look(&mut self) -> io::Result<Seen> {
        let earlier = self.writes.replace(Writes::watch(self.pid, &self.mounts)?);
        let has_written = earlier.map_or(Ok(false), |it| it.have_happened())?;
        let earlier = std::mem::replace(&mut self.clients, activity::clients(self.pid)?);
        Ok(Seen {
            has_written: has_written || activity::is_syncing(self.pid),
            has_client: !earlier.is_disjoint(&self.clients),
        })
    }
}
