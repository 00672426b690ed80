//! What of an examination concerns this host's own tunnels and containers.

use super::{DataPlane, PlaneError};
use crate::doctor;
use crate::kernel::Namespace;
use crate::secure::address_of;
use futures_util::future::join_all;
use model::TaskId;
use model::doctor::{Decrypted, Examination, Heard, Tunnels};
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;
use tokio::time::Instant;

/// Containers that are asked. They all have the same resolver of this process, each with sockets and a rule of its own.
const MOST: usize = 32;
/// Where containers ask, as in Docker.
const RESOLVER: &str = "127.0.0.11:53";
/// Nobody else has to be asked for the answer, so it takes no time.
const PATIENCE: Duration = Duration::from_secs(1);
/// A busy host may drop a datagram.
const ATTEMPTS: usize = 2;
/// A question for the state of the server, which is refused: no other server is bothered with it.
const QUESTION: [u8; 12] = [0, 1, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0];

impl DataPlane {
    /// Speaks through tunnels with all hosts that do the same now. Takes some seconds, and leaves nothing behind.
    ///
    /// # Errors
    /// When this host can have no tunnels; the error says what is in the way.
    pub async fn try_tunnels(&self, examination: &Examination) -> Result<Tunnels, PlaneError> {
        let (own, start) = (self.0.tunnels()?.address, Instant::now());
        {
            let mut state = self.0.state.lock().await;
            state.examination = Some(examination.clone());
            // A packet filter that fails is among the problems.
            let _ = self.0.filter(&mut state).await;
        }
        let tunnels = doctor::try_tunnels(&self.0.host, own, examination, start).await;
        // The answer does not wait for other work.
        let plane = self.clone();
        let number = examination.number;
        tokio::spawn(async move {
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
    }

    /// Speaks inside of the encrypted tunnels with the hosts that do the same now: what is decrypted meets the host's firewall a
    /// second time.
    pub async fn try_decrypted(&self, examination: &Examination) -> Decrypted {
        let start = Instant::now();
        let secure = self.0.state.lock().await.secure().cloned();
        let (Some(secure), Some(key)) = (secure, self.0.tunnel_key()) else {
            return Decrypted::default();
        };
        let own = address_of(&key);
        let inner = |host: &IpAddr| {
            let mut peers = secure.peers.iter();
            peers
                .find(|(_, peer)| *peer == host)
                .map(|(key, _)| address_of(key))
        };
        let hosts: Vec<Option<IpAddr>> = examination.hosts.iter().map(inner).collect();
        let inside = Examination {
            // What is sent to a host without a tunnel stays here.
            hosts: hosts.iter().map(|host| host.unwrap_or(own)).collect(),
            data_port: secure.inside,
            ..examination.clone()
        };
        // Tunnels that cannot be made are among the problems.
        let tunnels = doctor::try_tunnels(&self.0.host, own, &inside, start).await;
        let heard = tunnels.unwrap_or_default().heard;
        let peers = (0..heard.len()).filter(|place| hosts[*place].is_some());
        let has_come = |place: &usize| heard[*place] != Heard::default();
        Decrypted {
            heard: peers.clone().filter(has_come).collect(),
            peers: peers.collect(),
        }
    }

    /// Asks at the port of encrypted tunnels of all hosts that do the same now, and returns who asked here, by place. None when
    /// this host has no such tunnels: what is not needed may be closed.
    pub async fn try_encrypted(&self, examination: &Examination) -> Option<Vec<bool>> {
        let own = self.0.tunnels().ok()?.address;
        let (port, questions) = self.0.secure.questions(&self.0.host).await?;
        doctor::ask_encrypted(&self.0.host, own, port, questions, &examination.hosts).await
    }

    /// Asks the resolvers of some containers, as their programs do. Returns how many were asked, and those that are silent.
    pub async fn silent_resolvers(&self) -> (usize, Vec<TaskId>) {
        let containers: Vec<(TaskId, Namespace)> = {
            let state = self.0.state.lock().await;
            state.with_resolver().take(MOST).collect()
        };
        let asked = containers.len();
        let ask = async |(task, namespace): (TaskId, Namespace)| {
            let answered = namespace.run(ask).await;
            (!matches!(answered, Ok(Ok(())))).then_some(task)
        };
        let silent = join_all(containers.into_iter().map(ask)).await;
        let mut silent: Vec<TaskId> = silent.into_iter().flatten().collect();
        // One that has just ended has no resolver any more.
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
