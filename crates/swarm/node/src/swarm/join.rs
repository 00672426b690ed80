//! `swarm join`.

use super::init::with_port;
use super::local_node::credentials;
use super::restart::Found;
use super::state::State;
use super::transition::Transition;
use super::{Phase, Swarm, SwarmError, ca_client, route};
use lifecycle::Cause;
use model::{Availability, Role};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The options of `swarm join`.
#[derive(Clone)]
pub struct Join {
    /// As in [`super::Init`].
    pub listen: SocketAddr,
    /// As in [`super::Init`]. `None` selects this host's source address on the route to the responding manager.
    pub advertise: Option<SocketAddr>,
    /// As in [`super::Init`].
    pub data_path: Option<IpAddr>,
    /// The managers to contact, as `host:port`.
    pub remote_addrs: Vec<String>,
    /// The join token, which determines the cluster and the role.
    pub token: String,
    /// This node's availability.
    pub availability: Availability,
}

/// Omits the token, which is enough to join the cluster.
impl fmt::Debug for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Join")
            .field("listen", &self.listen)
            .field("advertise", &self.advertise)
            .field("data_path", &self.data_path)
            .field("remote_addrs", &self.remote_addrs)
            .field("availability", &self.availability)
            .finish_non_exhaustive()
    }
}

impl Swarm {
    /// Joins a cluster in the role that the token grants. A new manager is a voter when this returns.
    ///
    /// # Errors
    /// Fails if the node is already in a swarm, the token is invalid or for another cluster, no manager is reachable,
    /// or an address is invalid or in use. Leaves no state on this node.
    pub async fn join(&self, request: Join) -> Result<(), SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.join_now(request).await }).await
    }

    async fn join_now(&self, request: Join) -> Result<(), SwarmError> {
        let _turn = self.inner.changing.lock().await;
        self.must_be_outside()?;
        self.inner.phase.send_replace(Phase::Pending);
        let joined = self.join_cluster(request).await;
        if joined.is_err() {
            self.inner.phase.send_replace(Phase::Outside);
        }
        joined
    }

    async fn join_cluster(&self, request: Join) -> Result<(), SwarmError> {
        let connection = ca_client::find(&request.remote_addrs, &request.token).await?;
        let own = request
            .advertise
            .map(|it| it.ip())
            .or_else(|| route::towards(&connection.remote));
        let mut listen = own.map_or(request.listen, |it| {
            crate::address::in_family_of(it, request.listen)
        });
        // Bind before registering with the cluster, so that a port in use changes nothing.
        let listener = match connection.role().await? {
            Role::Worker => None,
            Role::Manager => {
                let listener = manager::listen(&listen.to_string()).await;
                Some(listener.map_err(SwarmError::refused)?)
            }
        };
        if let Some(listener) = &listener {
            listen = listener.local_addr().map_err(SwarmError::refused)?;
        }
        let advertise = match request.advertise {
            Some(advertise) => with_port(advertise, listen),
            None => SocketAddr::new(source_address(&connection.remote)?, listen.port()),
        };
        // Managers already see the route's source address, or a better one behind NAT.
        let is_other = |own: &IpAddr| {
            manager::is_local(*own) && route::towards(&connection.remote) != Some(*own)
        };
        let named = Some(advertise.ip()).filter(|own| !own.is_loopback() && is_other(own));
        let data_path = request.data_path.or(named);
        let (identity, managers) = connection.enter(request.availability).await?;
        let mut state = State::new(listen.to_string(), advertise.to_string(), managers.clone());
        state.data_path = data_path;
        let mut transition = Transition::new(self, Cause::Join(identity.role()));
        transition.found = Some(Found {
            credentials: credentials(identity.clone())?,
            state,
            unwritten: None,
        });
        transition.identity = Some(identity);
        // Only the leader answers, and the node may be joining through a follower.
        transition.managers = managers;
        transition.listener = listener;
        transition.finish().await
    }
}

fn source_address(remote: &str) -> Result<IpAddr, SwarmError> {
    route::towards(remote).ok_or_else(|| {
        let text = format!(
            "could not find the address of this host on the route to {remote} - specify one with --advertise-addr"
        );
        SwarmError::Invalid(text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_not_printed() {
        let join = Join {
            listen: ([127, 0, 0, 1], 0).into(),
            advertise: None,
            remote_addrs: vec!["a:1".into()],
            token: "SWMTKN-1-x-hunter2".into(),
            availability: Availability::default(),
            data_path: None,
        };
        let printed = format!("{join:?}");
        assert!(printed.contains("a:1"), "{printed}");
        assert!(!printed.contains("hunter2"), "{printed}");
    }
}
