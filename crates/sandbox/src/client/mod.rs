//! The daemon's side: connections to the host's supervisors, on tokio.
//!
//! [`Supervisor::connect_or_start`] finds what an earlier daemon left, or starts a supervisor. After it,
//! [`Supervisor::list`] says what runs and what ended in the meantime. When [`Event::SupervisorLost`] comes, call
//! `connect_or_start` again: a new supervisor kills by cgroup what its predecessor left and reports it as exited, so
//! the daemon needs no second path for that.
//!
//! Usually there is one supervisor. After an upgrade an older one keeps its containers until they end, since their
//! parent cannot be another process; what is started from then on is under a new one. Callers do not notice:
//!
//! ```text
//! Supervisor --start--------------> link to the one of this daemon's program
//!            --signal, exec, ...--> link to the one that holds the container
//! ```

mod attach;
mod connect;
mod error;
mod exec;
mod freezing;
mod keeping;
mod link;
mod sessions;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;

pub use attach::{Attachment, Input, Output};
pub use connect::SupervisorConfig;
pub use error::{ClientError, ConnectError, ExecError, StartError};
pub use exec::ExecHandle;

use link::{Events, Link};

use crate::protocol::{Request, Ward};
use crate::spec::ContainerSpec;
use crate::state::{ContainerState, Event};
use crate::stopping::StopRule;

/// The first protocol whose supervisors stop containers by themselves.
const STOPS_ALONE: u32 = 2;
/// The first one that knows pauses and streams.
const INTERACTS: u32 = 4;

/// A container whose program has been executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Started {
    /// Process id of its init, in the supervisor's PID namespace.
    pub pid: i32,
    /// Start time of that process, see [`ContainerState::start_time`].
    pub start_time: u64,
    /// When its program was executed, in nanoseconds since 1970.
    pub started_at: u64,
}

/// The host's supervisors; clones share the connections. They are closed when the last one is dropped.
#[derive(Clone, Debug)]
pub struct Supervisor(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// It starts containers.
    current: Link,
    /// They keep what they have until that ends.
    older: Vec<Older>,
    /// Which of the older ones holds a container.
    holders: Mutex<HashMap<String, usize>>,
}

#[derive(Debug)]
struct Older {
    link: Link,
    /// It has nothing left, and was asked to end.
    retired: Arc<AtomicBool>,
}

impl Supervisor {
    /// Connects to the supervisors of `config.exec_root`, and starts one when none of them is of this program. The
    /// receiver first yields the exits that nobody acknowledged yet.
    pub async fn connect_or_start(
        config: &SupervisorConfig,
    ) -> Result<(Supervisor, mpsc::UnboundedReceiver<Event>), ConnectError> {
        let found = connect::connect_or_start(config).await?;
        let (current, events) = found.current;
        if found.older.is_empty() {
            return Ok((Supervisor::of(current, Vec::new(), HashMap::new()), events));
        }
        let (merged, receiver) = mpsc::unbounded_channel();
        let never = Arc::new(AtomicBool::new(false));
        tokio::spawn(forward(events, merged.clone(), never));
        let (mut older, mut holders) = (Vec::new(), HashMap::new());
        for ((link, events), held) in found.older {
            holders.extend(held.into_iter().map(|state| (state.id, older.len())));
            let retired = Arc::new(AtomicBool::new(false));
            tokio::spawn(forward(events, merged.clone(), Arc::clone(&retired)));
            older.push(Older { link, retired });
        }
        Ok((Supervisor::of(current, older, holders), receiver))
    }

    /// Connects to the first supervisor of `exec_root`, if one runs.
    pub async fn connect(
        exec_root: &Path,
    ) -> Result<Option<(Supervisor, mpsc::UnboundedReceiver<Event>)>, ConnectError> {
        let found = connect::connect(exec_root).await?;
        Ok(found.map(|(link, events)| (Supervisor::of(link, Vec::new(), HashMap::new()), events)))
    }

    fn of(current: Link, older: Vec<Older>, holders: HashMap<String, usize>) -> Supervisor {
        Supervisor(Arc::new(Inner {
            current,
            older,
            holders: Mutex::new(holders),
        }))
    }

    /// Process id of the supervisor that starts containers, in its own PID namespace.
    pub fn pid(&self) -> i32 {
        self.0.current.hello.pid
    }

    /// All containers that they hold: those that run or are being set up, and those that ended and
    /// nobody acknowledged yet.
    pub async fn list(&self) -> Result<Vec<ContainerState>, ClientError> {
        let mut all = self.0.current.list().await?;
        for older in self.0.older_ones() {
            all.extend(older.link.list().await?);
        }
        Ok(all)
    }

    /// Starts a container; returns when its program has been executed. A caller that gives up
    /// waiting, or whose connection breaks, may have started it all the same: [`Supervisor::list`]
    /// tells.
    pub async fn start(&self, spec: ContainerSpec) -> Result<Started, StartError> {
        if spec.run > 1 && self.0.holders().contains_key(&spec.id) {
            // It is refused while the earlier run lasts, and so is the start then.
            let _ = self.acknowledge(&spec.id, spec.run - 1).await;
        }
        if self.0.holders().contains_key(&spec.id) {
            let text = format!("container {} is there already", spec.id);
            return Err(StartError::AlreadyExists(text));
        }
        self.0.current.start(spec).await
    }

    /// Sends a signal to the container's init. A container that ended already is no error.
    pub async fn signal(&self, id: &str, signal: i32) -> Result<(), ClientError> {
        let (link, id) = (self.link_of(id), id.to_owned());
        link.done(Request::Signal { id, signal }).await
    }

    /// Kills every process of the container. Its exit is reported as usual.
    pub async fn kill_all(&self, id: &str) -> Result<(), ClientError> {
        let (link, id) = (self.link_of(id), id.to_owned());
        link.done(Request::KillAll { id }).await
    }

    /// The exit was recorded durably by the daemon: forget the container. Refused while it runs;
    /// an unknown id is no error, and a later run stays.
    pub async fn acknowledge(&self, id: &str, run: u64) -> Result<(), ClientError> {
        let request = Request::Acknowledge {
            id: id.to_owned(),
            run,
        };
        self.link_of(id).done(request).await?;
        self.0.let_go(id).await;
        Ok(())
    }

    /// This daemon ends. Containers that are replaced elsewhere are stopped unless it or another one is back within
    /// [`SupervisorConfig::absence_limit`] from now.
    pub async fn leave(&self) -> Result<(), ClientError> {
        self.all_that_stop_alone(|| Request::Leave).await
    }

    /// The host shuts down: every container is stopped, by its own [`StopRule`], and none is started any more.
    /// Returns when they have been told; their exits are reported as usual.
    pub async fn stop_all(&self) -> Result<(), ClientError> {
        self.all_that_stop_alone(|| Request::StopAll).await
    }

    /// How containers that run are stopped without a daemon. Those that were started under this version know it
    /// already; for those under an older supervisor, the present one does it.
    pub async fn watch_over(
        &self,
        running: Vec<(ContainerState, StopRule)>,
    ) -> Result<(), ClientError> {
        let stays = |state: &ContainerState| {
            let link = self.link_of(&state.id);
            link.hello.protocol < STOPS_ALONE
        };
        let wards: Vec<Ward> = running
            .into_iter()
            .filter(|(state, _)| stays(state))
            .map(|(state, stop)| Ward {
                id: state.id,
                pid: state.pid,
                start_time: state.start_time,
                cgroup: state.cgroup,
                stop,
            })
            .collect();
        self.0.current.done(Request::Watch(wards)).await?;
        // One that was the present one before has them no more: they are to be stopped once.
        for older in self.0.older_ones() {
            if older.link.hello.protocol >= STOPS_ALONE
                && let Err(error) = older.link.done(Request::Watch(Vec::new())).await
            {
                tracing::debug!(%error, "an older supervisor is gone");
            }
        }
        Ok(())
    }

    /// Ends the supervisors. Refused while containers run. Exits that nobody acknowledged are kept
    /// for the next one.
    pub async fn shutdown(&self) -> Result<(), ClientError> {
        for older in self.0.older_ones() {
            older.link.done(Request::Shutdown).await?;
            older.retired.store(true, Ordering::Release);
        }
        self.0.current.done(Request::Shutdown).await
    }

    async fn all_that_stop_alone(&self, request: impl Fn() -> Request) -> Result<(), ClientError> {
        let older = self.0.older_ones().map(|older| &older.link);
        for link in older.chain([&self.0.current]) {
            if link.hello.protocol >= STOPS_ALONE {
                link.done(request()).await?;
            }
        }
        Ok(())
    }

    /// For what earlier supervisors do not know: they would end the connection.
    fn modern_link_of(&self, id: &str) -> Result<&Link, ClientError> {
        let link = self.link_of(id);
        if link.hello.protocol < INTERACTS {
            return Err(ClientError::Conflict(format!(
                "container {id} was started by an earlier version of Starling, which cannot do this: start it anew (a service's \
                 with service update --force)"
            )));
        }
        Ok(link)
    }

    /// To the supervisor that holds the container.
    fn link_of(&self, id: &str) -> &Link {
        let holder = self.0.holders().get(id).copied();
        holder.map_or(&self.0.current, |place| &self.0.older[place].link)
    }
}

impl Inner {
    fn holders(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn older_ones(&self) -> impl Iterator<Item = &Older> {
        let there = |older: &&Older| !older.retired.load(Ordering::Acquire);
        self.older.iter().filter(there)
    }

    /// An older supervisor ends with its last container.
    async fn let_go(&self, id: &str) {
        let empty = {
            let mut holders = self.holders();
            let Some(place) = holders.remove(id) else {
                return;
            };
            (!holders.values().any(|holder| *holder == place)).then(|| &self.older[place])
        };
        if let Some(older) = empty
            && !older.retired.swap(true, Ordering::AcqRel)
        {
            match older.link.done(Request::Shutdown).await {
                // It may be faster than its answer.
                Ok(()) | Err(ClientError::Lost) => {
                    tracing::info!("the supervisor of an earlier version has ended");
                }
                Err(error) => tracing::warn!(%error, "an older supervisor does not end"),
            }
        }
    }
}

/// Until the connection ends, which is no news of a supervisor that has nothing left.
async fn forward(mut events: Events, to: mpsc::UnboundedSender<Event>, retired: Arc<AtomicBool>) {
    while let Some(event) = events.recv().await {
        let lost = event == Event::SupervisorLost;
        if lost && retired.load(Ordering::Acquire) {
            return;
        }
        // The daemon may have stopped listening to events.
        let _ = to.send(event);
    }
}
