//! The diagnostic checks of this host's tunnels and containers.

use super::{DataPlane, PlaneError};
use crate::doctor;
use crate::kernel::Namespace;
use crate::secure::address_of;
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use model::TaskId;
use model::doctor::{Decrypted, Examination, Heard, Tunnels};
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of containers probed. All use this process's resolver, each with its own sockets and rule.
const MOST: usize = 32;
/// The address that containers query, as in Docker.
const RESOLVER: &str = "127.0.0.11:53";
/// The timeout can be short, because the reply needs no upstream server.
const PATIENCE: Duration = Duration::from_secs(1);
/// A busy host may drop a datagram.
const ATTEMPTS: usize = 2;
/// A server status query. The resolver rejects it without contacting any other server.
const QUESTION: [u8; 12] = [0, 1, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0];

impl DataPlane {
    /// Exchanges probes through tunnels with all hosts doing the same. Takes seconds and leaves nothing behind.
    ///
    /// # Errors
    /// Fails if this host cannot set up tunnels.
    pub fn try_tunnels<'a>(
        &'a self,
        examination: &'a Examination,
    ) -> BoxFuture<'a, Result<Tunnels, PlaneError>> {
        Box::pin(async move {
            let (own, start) = (self.0.tunnels()?.address, Instant::now());
            {
                let mut state = self.0.state.lock().await;
                state.examination = Some(examination.clone());
                // An nftables failure is reported as a problem.
                let _ = self.0.filter(&mut state).await;
            }
            let tunnels = doctor::try_tunnels(&self.0.host, own, examination, start).await;
            // Clean up in the background, so that the result does not wait for other work.
            let plane = self.clone();
            let number = examination.number;
            isolation::plain::spawn(async move {
                let mut state = plane.0.state.lock().await;
                if state
                    .examination
                    .take_if(|last| last.number == number)
                    .is_some()
                {
                    let _ = plane.0.filter(&mut state).await;
                }
            });
            tunnels
        })
    }

    /// Exchanges probes inside the encrypted tunnels with the hosts that are doing the same. Decrypted packets pass the
    /// host's firewall a second time.
    pub async fn try_decrypted(&self, examination: &Examination) -> Decrypted {
        let start = Instant::now();
        let secure = self.0.state.lock().await.secure().cloned();
        let (Some(secure), Some(key)) = (secure, self.0.tunnel_key()) else {
            return Decrypted::default();
        };
        let own = address_of(&key);
        let inner = |(index, host): (usize, &IpAddr)| {
            let mut peers = secure.peers.iter().filter(|_| index != examination.place);
            peers
                .find(|(key, peer)| *peer == host && !examination.former_keys.contains(key))
                .map(|(key, _)| address_of(key))
        };
        let hosts = Vec::from_iter(examination.hosts.iter().enumerate().map(inner));
        let inside = Examination {
            // Probes for a host without a tunnel stay on this host.
            hosts: hosts.iter().map(|host| host.unwrap_or(own)).collect(),
            data_port: secure.inside,
            ..examination.clone()
        };
        // A failure to create the tunnels is reported as a problem.
        let tunnels = doctor::try_tunnels(&self.0.host, own, &inside, start).await;
        let heard = tunnels.unwrap_or_default().heard;
        let peers = (0..heard.len()).filter(|index| hosts[*index].is_some());
        let has_come = |index: &usize| heard[*index] != Heard::default();
        Decrypted {
            heard: peers.clone().filter(has_come).collect(),
            lost_large: (peers.clone().filter(|it| has_come(it) && !heard[*it].large)).collect(),
            peers: peers.collect(),
        }
    }

    /// Probes the encrypted tunnel port of all hosts that are doing the same, and returns which of them probed this
    /// host, by index. Returns `None` if this host has no such tunnels, because an unused port may be blocked.
    pub async fn try_encrypted(&self, examination: &Examination) -> Option<Vec<bool>> {
        let own = self.0.tunnels().ok()?.address;
        let (port, questions) = self.0.secure.questions(&self.0.host).await?;
        doctor::probe_encrypted(&self.0.host, own, port, questions, &examination.hosts).await
    }

    /// Queries the resolvers from inside some containers. Returns how many were queried, and those that did not reply.
    pub async fn silent_resolvers(&self) -> (usize, Vec<TaskId>) {
        let containers: Vec<(TaskId, Namespace)> = {
            let state = self.0.state.lock().await;
            state.with_resolver().take(MOST).collect()
        };
        let asked = containers.len();
        let ask = |(task, namespace): (TaskId, Namespace)| async move {
            let answered = namespace.run(ask).await;
            (!matches!(answered, Ok(Ok(())))).then_some(task)
        };
        let silent = join_all(containers.into_iter().map(ask)).await;
        let mut silent: Vec<TaskId> = silent.into_iter().flatten().collect();
        // A container that has just exited no longer has a resolver.
        let state = self.0.state.lock().await;
        silent.retain(|task| state.namespace(task).is_some());
        (asked, silent)
    }
}

fn ask() -> io::Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_read_timeout(Some(PATIENCE))?;
    let mut answered = Err(io::ErrorKind::TimedOut.into());
    for _ in 0..ATTEMPTS {
        socket.send_to(&QUESTION, RESOLVER)?;
        answered = socket.recv(&mut [0; QUESTION.len()]).map(drop);
        if answered.is_ok() {
            break;
        }
    }
    answered
}
