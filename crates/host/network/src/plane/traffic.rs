//! Waits until a container's server accepts connections, or until it has no requests in progress.

use super::{DataPlane, PlaneError};
use crate::kernel::socket_counts::SocketCounts;
use crate::kernel::{KernelContext, KernelError, Tcp};
use model::TaskId;
use model::listening::EPHEMERAL_PORTS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The polling interval: the kernel sends no notification when a process listens or has replied. The interval grows,
/// because a poll takes a millisecond on hosts with large connection tables.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// The time within which the last clients routed to a container arrive. On a busy host, packets wait for the CPU.
const IN_FLIGHT: Duration = Duration::from_millis(100);

/// How long a list of ports is reused while the number of sockets stays the same. One may close as another opens.
const LIST_LASTS: Duration = Duration::from_secs(3);

/// The TCP sockets of a container. This keeps its network namespace open.
#[derive(Debug)]
pub struct TaskSockets {
    pub(super) tcp: Tcp,
    counts: SocketCounts,
    last: Mutex<Option<Listed>>,
}

/// A list of the ports, with the numbers of sockets before it.
#[derive(Debug)]
struct Listed {
    at: Instant,
    counts: [u32; 2],
    ports: BTreeSet<u16>,
}

impl TaskSockets {
    /// For the calling thread's namespace.
    fn here() -> std::io::Result<TaskSockets> {
        Ok(TaskSockets {
            tcp: Tcp::here()?,
            counts: SocketCounts::here(),
            last: Mutex::default(),
        })
    }

    /// The ports on which the container listens, other than only for itself.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn listening(&self) -> Result<BTreeSet<u16>, KernelError> {
        let (mut last, counts) = (isolation::lock(&self.last), self.counts.read());
        let is_current = |it: &&Listed| Some(it.counts) == counts && it.at.elapsed() < LIST_LASTS;
        if let Some(listed) = last.as_ref().filter(is_current) {
            return Ok(listed.ports.clone());
        }
        let (at, ports) = (Instant::now(), self.tcp.listening_for_others()?);
        // Such a port counts only if it stays open, and a reused list would make one for a single transfer seem to.
        let has_ephemeral = ports.iter().any(|it| EPHEMERAL_PORTS.contains(it));
        *last = counts.filter(|_| !has_ephemeral).map(|counts| Listed {
            at,
            counts,
            ports: ports.clone(),
        });
        Ok(ports)
    }

    /// For each of these ports, the number of connections from others that are open or have just ended.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn clients(&self, ports: &BTreeSet<u16>) -> Result<BTreeMap<u16, u64>, KernelError> {
        self.tcp.clients(ports)
    }
}

impl DataPlane {
    /// Opens a container's sockets. `None` if it is not attached, or if no client can connect to it.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub async fn sockets(&self, task: &TaskId) -> Result<Option<TaskSockets>, KernelError> {
        let namespace = self.0.state.lock().await.reachable_namespace(task);
        let Some(namespace) = namespace else {
            return Ok(None);
        };
        let opened = namespace.run(TaskSockets::here).await?;
        (opened.map(Some)).tried(|| "list the connections of a container".to_owned())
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_new_listener_is_seen_at_once_and_one_that_replaces_another_soon() {
        // The test has its own thread.
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("run this test as root");
        let sockets = TaskSockets::here().unwrap();
        let ports = || Vec::from_iter(sockets.listening().unwrap());
        assert!(ports().is_empty());
        let first = TcpListener::bind("0.0.0.0:80").unwrap();
        assert_eq!(ports(), [80]);
        let _second = TcpListener::bind("[::]:81").unwrap();
        assert_eq!(ports(), [80, 81]);
        drop(first);
        let _third = TcpListener::bind("0.0.0.0:82").unwrap();
        isolation::lock(&sockets.last).as_mut().unwrap().at -= LIST_LASTS;
        assert_eq!(ports(), [81, 82]);
        for port in [40_000, 40_001] {
            let _transfer = TcpListener::bind(("0.0.0.0", port)).unwrap();
            assert_eq!(ports(), [81, 82, port]);
        }
    }
}
