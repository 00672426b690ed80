//! Waits until a container's server accepts connections, or until it has no requests in progress.

use super::{DataPlane, PlaneError};
use crate::kernel::{KernelError, Tcp};
use model::TaskId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The polling interval: the kernel sends no notification when a process listens or has replied. The interval grows,
/// because a poll takes a millisecond on hosts with large connection tables.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// The time within which the last clients routed to a container arrive. On a busy host, packets wait for the CPU.
const IN_FLIGHT: Duration = Duration::from_millis(100);

/// The TCP sockets of a container. This keeps its network namespace open.
#[derive(Debug)]
pub struct TaskSockets(pub(super) Tcp);

impl TaskSockets {
    /// The ports on which the container listens, other than only for itself.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn listening(&self) -> Result<BTreeSet<u16>, KernelError> {
        self.0.listening_for_others()
    }

    /// For each of these ports, the number of connections from others that are open or have just ended.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn clients(&self, ports: &BTreeSet<u16>) -> Result<BTreeMap<u16, u64>, KernelError> {
        self.0.clients(ports)
    }
}

impl DataPlane {
    /// Opens a container's sockets. `None` if it is not attached, or if no client can connect to it.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub async fn sockets(&self, task: &TaskId) -> Result<Option<TaskSockets>, KernelError> {
        let namespace = self.0.state.lock().await.reachable_namespace(task);
        match namespace {
            Some(namespace) => Ok(Some(TaskSockets(Tcp::of(&namespace).await?))),
            None => Ok(None),
        }
    }

    /// Waits until a container listens on all of these TCP ports. Returns immediately if it is not attached.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub async fn listens(&self, task: &TaskId, ports: &BTreeSet<u16>) -> Result<(), PlaneError> {
        self.look(task, |tcp| Ok(tcp.listening()?.is_superset(ports)))
            .await
    }

    /// Waits until a container's TCP servers have no pending requests and no clients in flight. Returns immediately if
    /// it is not attached.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub async fn rests(&self, task: &TaskId) -> Result<(), PlaneError> {
        let begin = Instant::now();
        self.look(task, |tcp| {
            let ports = tcp.listening()?;
            let has_come = begin.elapsed() >= IN_FLIGHT;
            Ok(ports.is_empty() || has_come && !tcp.is_busy(&ports)?)
        })
        .await
    }

    /// Waits until the last data of an exited container is delivered. Returns immediately if it is not attached.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub async fn is_heard(&self, task: &TaskId) -> Result<(), PlaneError> {
        self.look(task, |tcp| Ok(!tcp.is_closing()?)).await
    }

    async fn look(
        &self,
        task: &TaskId,
        is_so: impl Fn(&Tcp) -> Result<bool, KernelError>,
    ) -> Result<(), PlaneError> {
        let namespace = {
            let state = self.0.state.lock().await;
            state.namespace(task)
        };
        let Some(namespace) = namespace else {
            return Ok(());
        };
        let tcp = Tcp::of(&namespace).await?;
        let mut pauses = backoff::Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        while !is_so(&tcp)? {
            tokio::time::sleep(pauses.next_pause()).await;
        }
        Ok(())
    }
}
