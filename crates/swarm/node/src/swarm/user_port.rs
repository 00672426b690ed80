//! What a manager needs to serve users over TLS.

use super::Swarm;
use manager::EventBatch;
use model::Cluster;
use model::doctor::Problem;
use pki::tls::TlsError;
use rustls::ServerConfig;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::Event;
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::sync::watch;

pub use pki::users::{fingerprint, protocols as api_protocols};

/// How often a manager reads its state without an event. Installing a snapshot produces none.
const REREAD: Duration = Duration::from_secs(2);

/// The port on which this manager serves users, according to its local state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserPort {
    /// The manager's listen address, with the cluster's API port.
    pub listen: SocketAddr,
    advertised: String,
    cluster: Arc<Cluster>,
}

impl UserPort {
    /// The TLS settings for one connection, whose client has used the names in `reached`.
    ///
    /// Only users' contexts trust the CA, and only for their swarm, so a manager may claim any name that leads to it.
    /// Clients do not send an IP address, and a router may have translated it, so those of the contexts are included.
    pub fn tls(&self, reached: Vec<String>) -> Result<Arc<ServerConfig>, TlsError> {
        let users = &self.cluster.users;
        let none = || TlsError::Config("the swarm has no users yet".into());
        let hosts = users.list.iter().map(|user| &user.certificate.host);
        let addresses = hosts.filter(|host| host.parse::<std::net::IpAddr>().is_ok());
        let mut names = BTreeSet::from_iter(reached);
        names.extend(addresses.chain([&self.advertised]).cloned());
        pki::users::server(users.ca.as_ref().ok_or_else(none)?, Vec::from_iter(names))
    }
}

impl Swarm {
    /// Watches the port, which is `None` unless this node is a manager and the cluster has one. It also changes when a
    /// user does.
    pub fn watch_user_port(&self) -> watch::Receiver<Option<UserPort>> {
        let (sender, receiver) = watch::channel(None);
        let swarm = self.clone();
        isolation::plain::spawn(async move {
            let mut phase = swarm.inner.phase.subscribe();
            loop {
                let events = swarm.manager().map(|manager| manager.all_events());
                let port = swarm.user_port();
                if *sender.borrow() != port {
                    sender.send_replace(port);
                }
                tokio::select! {
                    _ = phase.changed() => {}
                    () = changed(events, |it| matches!(it, Event::Cluster(_))) => {}
                    () = sender.closed() => return,
                }
            }
        });
        receiver
    }

    fn user_port(&self) -> Option<UserPort> {
        let local_node = self.local_node()?;
        let manager = local_node.manager.as_ref()?;
        let cluster = manager.local(|view| view.cluster().cloned());
        let cluster = cluster.filter(|cluster| cluster.spec.api_port != 0)?;
        let mut listen: SocketAddr = local_node.state().listen_addr.parse().ok()?;
        listen.set_port(cluster.spec.api_port);
        Some(UserPort {
            listen,
            advertised: self.info().addr,
            cluster,
        })
    }

    /// Records why this manager cannot listen for users, or that it can.
    pub fn note_user_port(&self, error: Option<String>) {
        *isolation::lock(&self.inner.user_port_error) = error;
    }

    /// The reason why this manager does not listen for users.
    pub(crate) fn user_port_problem(&self) -> Option<Problem> {
        let error = isolation::lock(&self.inner.user_port_error).clone()?;
        let remedy = "free the port, or choose another with 'starling swarm update --api-port'";
        Some(Problem::severe("users", error, remedy))
    }
}

/// Completes when such an event may have happened. Never completes on a node without a manager.
pub(super) async fn changed(
    events: Option<Receiver<Arc<EventBatch>>>,
    matters: fn(&Event) -> bool,
) {
    let Some(mut events) = events else {
        return std::future::pending().await;
    };
    let changed = async {
        loop {
            match events.recv().await {
                Ok(batch) if !batch.events.iter().any(matters) => {}
                Ok(_) | Err(RecvError::Lagged(_)) => return,
                Err(RecvError::Closed) => std::future::pending().await,
            }
        }
    };
    let _ = tokio::time::timeout(REREAD, changed).await;
}
