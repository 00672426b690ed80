//! Lets nodes find a leader at an address that they do not know, after it moved or was restored on another host.
//!
//! The leader sends its address in a datagram to each node without a session. The datagram is only a hint: the node
//! connects with mutual TLS as always, and stores the address only once a session has confirmed it.

use agent::AgentStatus;
use manager::Manager;
use model::{ClusterId, NodeId};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::sleep;

/// Firewalls between Docker nodes allow this UDP port, which Docker uses for gossip and Starling does not.
const PORT: u16 = 7946;
/// The delay of a new leader's first announcement. Nodes that know its address have connected by then.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The longest delay between announcements, which bounds how late a node that starts later finds the leader.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The size of the receive buffer in bytes: two IDs, an IPv6 address and the prefix fit.
const MAX_DATAGRAM_BYTES: usize = 256;

/// The address of a manager that this node has heard of, and that no session has confirmed.
pub(crate) type Hint = watch::Sender<Option<String>>;

/// The beginning of a datagram for this node. Outsiders do not know the IDs, so they cannot displace the leader's hint.
fn prefix(cluster: &ClusterId, node: &NodeId) -> String {
    format!("starling-leader 1 {cluster} {node} ")
}

fn announced(datagram: &[u8], prefix: &str) -> Option<SocketAddr> {
    let address = datagram.strip_prefix(prefix.as_bytes())?;
    std::str::from_utf8(address).ok()?.parse().ok()
}

/// Announces this manager's address whenever it is the leader.
pub(crate) async fn send(manager: Manager, cluster: ClusterId) {
    let mut leadership = manager.leadership();
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        let mut pauses = backoff::Backoff::new(FIRST_PAUSE, MAX_PAUSE);
        loop {
            tokio::select! {
                _ = leadership.wait_for(|now| !now.is_leader) => break,
                () = sleep(pauses.next_pause()) => {}
            }
            send_once(&manager, &cluster).await;
        }
    }
}

async fn send_once(manager: &Manager, cluster: &ClusterId) {
    let mut members = manager.members().into_iter();
    let Some(me) = members.find(|member| member.raft_id == manager.raft_id()) else {
        return;
    };
    // One socket for each family, because thousands of nodes may have no session after an election.
    let mut sockets = BTreeMap::new();
    for (node, host) in manager.hosts_without_session() {
        let datagram = prefix(cluster, &node) + &me.addr;
        let sent = async {
            let any: IpAddr = match host {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let socket = match sockets.entry(any) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(UdpSocket::bind((any, 0)).await?),
            };
            socket.send_to(datagram.as_bytes(), (host, PORT)).await
        };
        if let Err(error) = sent.await {
            tracing::debug!(%node, %error, "cannot announce the leader's address");
        }
    }
}

/// Listens for announcements while the agent has no session.
pub(crate) async fn receive(
    cluster: ClusterId,
    node: NodeId,
    mut status: watch::Receiver<AgentStatus>,
    hint: Hint,
) {
    let prefix = prefix(&cluster, &node);
    while status.wait_for(|now| now.leader.is_none()).await.is_ok() {
        let listening = async {
            loop {
                let Err(error) = listen(&prefix, &hint).await;
                tracing::debug!(%error, "cannot receive the leader's announcements");
                sleep(MAX_PAUSE).await;
            }
        };
        tokio::select! {
            _ = status.wait_for(|now| now.leader.is_some()) => drop(hint.send_replace(None)),
            () = listening => {}
        }
    }
}

async fn listen(prefix: &str, hint: &Hint) -> io::Result<std::convert::Infallible> {
    // An IPv6 socket receives from both families, but the kernel may lack IPv6.
    let socket = match UdpSocket::bind((Ipv6Addr::UNSPECIFIED, PORT)).await {
        Ok(socket) => socket,
        Err(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?,
    };
    let mut buffer = [0; MAX_DATAGRAM_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Some(address) = announced(&buffer[..length], prefix) {
            let new = Some(address.to_string());
            hint.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_for_this_node_of_this_cluster_is_a_hint() {
        let prefix_of = |cluster: &str, node: &str| prefix(&cluster.into(), &node.into());
        let own = prefix_of("c", "n");
        let heard = |datagram: String| announced(datagram.as_bytes(), &own);
        for address in ["10.0.0.9:2377", "[fd00::9]:2377"] {
            assert_eq!(heard(own.clone() + address), address.parse().ok());
            assert_eq!(heard(prefix_of("clone", "n") + address), None);
            assert_eq!(heard(prefix_of("c", "other") + address), None);
        }
        assert_eq!(heard(own.clone() + "a.name:2377"), None);
        assert_eq!(heard(String::new()), None);
    }
}
