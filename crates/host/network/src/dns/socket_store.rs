//! Keeps resolver sockets open across daemon restarts, so that another process can answer on them.

use super::Sockets;
use crate::SocketKeeper;
use model::TaskId;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{TcpListener, UdpSocket};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

/// The prefix of the names under which the sockets are held. The supervisor knows it too.
const NAME: &str = "resolver";
const UDP: &str = "udp";
const TCP: &str = "tcp";

/// Stores the sockets of all containers' resolvers. Without a [`SocketKeeper`], they close when this daemon exits.
#[derive(Clone, Default)]
pub(crate) struct SocketStore(Option<Arc<dyn SocketKeeper>>);

impl fmt::Debug for SocketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SocketStore")
            .field(&self.0.is_some())
            .finish()
    }
}

impl SocketStore {
    pub(crate) fn by(keeper: Option<Arc<dyn SocketKeeper>>) -> SocketStore {
        SocketStore(keeper)
    }

    /// Picks the resolver sockets of an earlier daemon out of `kept`, by task.
    pub(crate) fn left(kept: Vec<(String, OwnedFd)>) -> BTreeMap<TaskId, Sockets> {
        let mut halves: BTreeMap<TaskId, (Option<UdpSocket>, Option<TcpListener>)> =
            BTreeMap::new();
        for (name, socket) in kept {
            let mut words = name.split(' ');
            if words.next() != Some(NAME) {
                continue;
            }
            let (Some(task), Some(protocol)) = (words.next(), words.next()) else {
                continue;
            };
            let both = halves.entry(task.into()).or_default();
            match protocol {
                UDP => both.0 = Some(socket.into()),
                TCP => both.1 = Some(socket.into()),
                _ => {}
            }
        }
        let whole = halves.into_iter().filter_map(|(task, both)| {
            let sockets = Sockets::of(both.0?, both.1?);
            Some((task, sockets.ok()?))
        });
        whole.collect()
    }

    /// Hands the sockets to the keeper so that the next daemon can use them.
    pub(crate) async fn keep(&self, task: &TaskId, sockets: &Sockets) {
        let Some(keeper) = &self.0 else {
            return;
        };
        for (protocol, socket) in [(UDP, sockets.udp.as_fd()), (TCP, sockets.tcp.as_fd())] {
            if let Err(error) = keeper.keep(&name(task, protocol), socket).await {
                tracing::debug!(%task, %error, "cannot keep the task's resolver sockets for the next daemon");
            }
        }
    }

    pub(crate) async fn forget(&self, task: &TaskId) {
        let Some(keeper) = &self.0 else {
            return;
        };
        for protocol in [UDP, TCP] {
            if let Err(error) = keeper.forget(&name(task, protocol)).await {
                tracing::debug!(%task, %error, "cannot release the task's resolver sockets");
            }
        }
    }
}

fn name(task: &TaskId, protocol: &str) -> String {
    format!("{NAME} {task} {protocol}")
}
