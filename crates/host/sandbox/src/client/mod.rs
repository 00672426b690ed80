//! The daemon's side: connections to the host's supervisors, on tokio.
//!
//! [`Supervisor::connect_or_start`] finds the supervisors that an earlier daemon left, or starts one.
//! [`Supervisor::list`] then returns the containers that are running or have exited in the meantime. On
//! [`Event::SupervisorLost`], call `connect_or_start` again: a new supervisor kills its predecessor's containers by
//! cgroup and reports them as exited, so the daemon needs no separate recovery path.
//!
//! Usually there is one supervisor. After an upgrade, an older one keeps its containers until they exit, because they
//! cannot be reparented, and new containers start under a new one. This is transparent to callers:
//!
//! ```text
//! Supervisor --start--------------> link to the supervisor that runs this daemon's executable
//!            --signal, exec, ...--> link to the supervisor that holds the container
//! ```

mod attach;
mod connect;
mod error;
mod exec;
mod freezing;
mod keeping;
mod leases;
mod link;
mod sessions;
mod timed_freeze;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{OwnedRwLockReadGuard, mpsc};

pub use attach::{Attachment, Input, Output};
pub use connect::{SupervisorConfig, unsupported_containers};
pub use error::{ClientError, ConnectError, ExecError, StartError};
pub use exec::ExecHandle;
pub use timed_freeze::TimedFreeze;

use link::{Events, Link};

use crate::protocol::Request;
use crate::spec::ContainerSpec;
use crate::state::{ContainerState, Event};

/// A container whose command has been executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Started {
    /// The process ID of its init, in the supervisor's PID namespace.
    pub pid: i32,
    /// Start time of that process, see [`ContainerState::start_time`].
    pub start_time: u64,
    /// When its command was executed, in nanoseconds since 1970.
    pub started_at: u64,
}

/// The host's supervisors; clones share the connections. They are closed when the last one is dropped.
#[derive(Clone, Debug)]
pub struct Supervisor(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The supervisor that starts new containers.
    current: Link,
    /// Older supervisors, which keep their containers until those exit.
    older: Vec<OlderSupervisor>,
    /// The index in `older` of the supervisor that holds each container.
    holders: Mutex<HashMap<String, usize>>,
}

#[derive(Debug)]
struct OlderSupervisor {
    link: Link,
    /// Whether it has no containers left and was asked to shut down.
    retired: Arc<AtomicBool>,
}

impl Supervisor {
    /// Connects to the supervisors of `config.exec_root`, and starts one if none runs this executable. The receiver
    /// first yields the exits that have not been acknowledged.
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
        isolation::plain::spawn(forward(events, merged.clone(), never));
        let (mut older, mut holders) = (Vec::new(), HashMap::new());
        for ((link, events), held) in found.older {
            holders.extend(held.into_iter().map(|state| (state.id, older.len())));
            let retired = Arc::new(AtomicBool::new(false));
            isolation::plain::spawn(forward(events, merged.clone(), Arc::clone(&retired)));
            older.push(OlderSupervisor { link, retired });
        }
        Ok((Supervisor::of(current, older, holders), receiver))
    }

    /// Connects to the first supervisor of `exec_root`, if it is running.
    pub async fn connect(
        exec_root: &Path,
    ) -> Result<Option<(Supervisor, mpsc::UnboundedReceiver<Event>)>, ConnectError> {
        let found = connect::connect(exec_root).await?;
        Ok(found.map(|(link, events)| (Supervisor::of(link, Vec::new(), HashMap::new()), events)))
    }

    fn of(
        current: Link,
        older: Vec<OlderSupervisor>,
        holders: HashMap<String, usize>,
    ) -> Supervisor {
        Supervisor(Arc::new(Inner {
            current,
            older,
            holders: Mutex::new(holders),
        }))
    }

    /// Whether the container is with a supervisor that runs another executable than this daemon.
    pub fn is_with_older(&self, id: &str) -> bool {
        self.0.holders().contains_key(id)
    }

    /// The process ID of the supervisor that starts containers, in its own PID namespace.
    pub fn pid(&self) -> i32 {
        self.0.current.hello.pid
    }

    /// Lists the containers of all supervisors: those that are running or being set up, and those whose exit has not
    /// been acknowledged.
    pub async fn list(&self) -> Result<Vec<ContainerState>, ClientError> {
        let mut all = self.0.current.list().await?;
        for older in self.0.older_supervisors() {
            all.extend(older.link.list().await?);
        }
        Ok(all)
    }

    /// Starts a container and returns once its command has been executed. If the caller cancels or the connection
    /// breaks, the container may have started anyway: check with [`Supervisor::list`].
    pub async fn start(&self, spec: ContainerSpec) -> Result<Started, StartError> {
        self.start_ordered(spec, None).await
    }

    /// Like [`Supervisor::start`]. Drops the guard as soon as later requests cannot overtake the start.
    pub async fn start_ordered(
        &self,
        spec: ContainerSpec,
        guard: Option<OwnedRwLockReadGuard<()>>,
    ) -> Result<Started, StartError> {
        if spec.run > 1 && self.0.holders().contains_key(&spec.id) {
            // This fails while the earlier run is still running, and then so does the start.
            let _ = self.acknowledge(&spec.id, spec.run - 1).await;
        }
        if self.0.holders().contains_key(&spec.id) {
            let text = format!("container {} already exists", spec.id);
            return Err(StartError::AlreadyExists(text));
        }
        self.0.current.start(spec, guard).await
    }

    /// Sends a signal to the container's init. Succeeds if the container has already exited.
    pub async fn signal(&self, id: &str, signal: i32) -> Result<(), ClientError> {
        let (link, id) = (self.link_of(id), id.to_owned());
        link.done(Request::Signal { id, signal }).await
    }

    /// Kills every process of the container. Its exit is reported as usual.
    pub async fn kill_all(&self, id: &str) -> Result<(), ClientError> {
        let (link, id) = (self.link_of(id), id.to_owned());
        link.done(Request::KillAll { id }).await
    }

    /// Makes the supervisor forget a container after the daemon has durably recorded its exit. Fails while it is
    /// running. Succeeds for an unknown ID, and does not affect a later run.
    pub async fn acknowledge(&self, id: &str, run: u64) -> Result<(), ClientError> {
        let request = Request::Acknowledge {
            id: id.to_owned(),
            run,
        };
        self.link_of(id).done(request).await?;
        self.0.release(id).await;
        Ok(())
    }

    /// Announces that this daemon is exiting. Containers that are rescheduled elsewhere are stopped unless a daemon
    /// connects within [`SupervisorConfig::absence_limit`].
    pub async fn leave(&self) -> Result<(), ClientError> {
        self.tell_all(|| Request::Leave).await
    }

    /// Stops every container by its own [`StopRule`](crate::StopRule) for a host shutdown, and rejects further starts.
    /// Returns once the supervisors have accepted the request. Exits are reported as usual.
    pub async fn stop_all(&self) -> Result<(), ClientError> {
        self.tell_all(|| Request::StopAll).await
    }

    /// Shuts down the supervisors. Fails while containers are running. Unacknowledged exits are kept for the next
    /// supervisor.
    pub async fn shutdown(&self) -> Result<(), ClientError> {
        for older in self.0.older_supervisors() {
            older.link.done(Request::Shutdown).await?;
            older.retired.store(true, Ordering::Release);
        }
        self.0.current.done(Request::Shutdown).await
    }

    async fn tell_all(&self, request: impl Fn() -> Request) -> Result<(), ClientError> {
        for link in self.links() {
            link.done(request()).await?;
        }
        Ok(())
    }

    /// The links to all supervisors, with the current one last.
    fn links(&self) -> impl Iterator<Item = &Link> {
        let older = self.0.older_supervisors().map(|older| &older.link);
        older.chain([&self.0.current])
    }

    /// The link to the supervisor that holds the container.
    fn link_of(&self, id: &str) -> &Link {
        let holder = self.0.holders().get(id).copied();
        holder.map_or(&self.0.current, |index| &self.0.older[index].link)
    }
}

impl Inner {
    fn holders(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        isolation::lock(&self.holders)
    }

    fn older_supervisors(&self) -> impl Iterator<Item = &OlderSupervisor> {
        let there = |older: &&OlderSupervisor| !older.retired.load(Ordering::Acquire);
        self.older.iter().filter(there)
    }

    /// Forgets a container, and shuts down its older supervisor if that has no others.
    async fn release(&self, id: &str) {
        let empty = {
            let mut holders = self.holders();
            let Some(index) = holders.remove(id) else {
                return;
            };
            (!holders.values().any(|holder| *holder == index)).then(|| &self.older[index])
        };
        if let Some(older) = empty
            && !older.retired.swap(true, Ordering::AcqRel)
        {
            match older.link.done(Request::Shutdown).await {
                // It may exit before its reply arrives.
                Ok(()) | Err(ClientError::Lost) => {
                    tracing::info!("the supervisor of an earlier version has exited");
                }
                Err(error) => tracing::warn!(%error, "cannot shut down an older supervisor"),
            }
        }
    }
}

/// Forwards events until the connection closes. The loss of a retired supervisor is not reported.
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
