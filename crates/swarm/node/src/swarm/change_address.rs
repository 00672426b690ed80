//! `swarm change-address`: a node keeps its identity and its tasks, and gets new addresses.

use super::init::with_port;
use super::local_node::LocalNode;
use super::restart::Found;
use super::{Phase, Recover, Swarm, SwarmError};
use lifecycle::Command;
use model::control::ControlError;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use wire::pb::membership::ChangeAddressRequest;

/// The timeout for a manager's response. It may have to wait for a leader, which then connects to the new address.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(25);
/// How often a moving manager tries to hand over its leadership before it checks its address itself.
const HAND_OVERS: usize = 2;

impl Swarm {
    /// Changes this node's addresses. Those that are not given stay, but a specific listen address, and a data path
    /// address that equals the old advertised one, follow the new one.
    ///
    /// # Errors
    /// Fails if the node is outside a swarm, or a manager has no leader that can reach it at the new address. The node
    /// then listens as before, if it still has that address.
    pub async fn change_address(
        &self,
        request: Recover,
        data_path: Option<IpAddr>,
    ) -> Result<(), SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.readdress(request, data_path).await }).await
    }

    async fn readdress(
        &self,
        request: Recover,
        data_path: Option<IpAddr>,
    ) -> Result<(), SwarmError> {
        let _turn = self.inner.changing.lock().await;
        let before = self.addresses()?.and_then(|it| it.listen.parse().ok());
        let changed = self.apply_addresses(request, data_path).await;
        let listen =
            before.filter(|it: &SocketAddr| changed.is_err() && manager::is_local(it.ip()));
        if listen.is_some() {
            let advertise = None;
            // A node that cannot start now keeps trying by itself, and the first error is the useful one.
            let _ = self.listen_at(Recover { listen, advertise }).await;
        }
        changed
    }

    async fn apply_addresses(
        &self,
        request: Recover,
        data_path: Option<IpAddr>,
    ) -> Result<(), SwarmError> {
        let local_node = self.listen_at(request).await?;
        let mut state = local_node.state().clone();
        if let Some(advertise) = request.advertise {
            let listen = state.listen_addr.parse().unwrap_or(advertise);
            state.advertise(with_port(advertise, listen));
            local_node.record_address(&state.advertise_addr).await?;
        }
        {
            // The list of managers has changed meanwhile.
            let mut current = local_node.state();
            state.data_path = data_path.or(state.data_path);
            let mut next = current.clone();
            (next.advertise_addr, next.data_path) = (state.advertise_addr, state.data_path);
            if next.raft.is_some() && !next.managers.contains(&next.advertise_addr) {
                next.managers.push(next.advertise_addr.clone());
            }
            next.store(&local_node.paths).map_err(SwarmError::refused)?;
            *current = next.clone();
            state = next;
        }
        tracing::info!(
            address = state.advertise_addr,
            "this node has a new address"
        );
        // The agent starts again, and with it the tunnels and the presence port.
        self.publish(local_node.credentials(), &state);
        Ok(())
    }

    /// Returns the running node, after restarting it if it must listen elsewhere or has failed to start.
    async fn listen_at(&self, request: Recover) -> Result<Arc<LocalNode>, SwarmError> {
        let outside = || SwarmError::Refused(SwarmError::NOT_PART.into());
        let phase = self.inner.phase.borrow().clone();
        let old = phase.admit(Command::ChangeAddress)?;
        let runs = matches!(phase, Phase::Inside(_));
        let found = match &old {
            Some(old) => Found::current(old)?,
            None => self.find()?.ok_or_else(outside)?,
        };
        let mut state = found.state.clone();
        let before: Option<SocketAddr> = state.listen_addr.parse().ok();
        let follows = before.filter(|before| !before.ip().is_unspecified());
        let follows = follows.zip(request.advertise.filter(|new| manager::is_local(new.ip())));
        let follows = follows.map(|(before, new)| SocketAddr::new(new.ip(), before.port()));
        if let Some(listen) = request.listen.or(follows) {
            if !manager::is_local(listen.ip()) {
                return Err(SwarmError::Invalid(format!(
                    "this host does not have the address {} that --listen-addr asks for",
                    listen.ip()
                )));
            }
            state.listen_addr = listen.to_string();
        }
        if let Some(old) = &old {
            let has_same_id = old.state().raft_id() == state.raft_id();
            if runs && has_same_id && state.listen_addr == found.state.listen_addr {
                return Ok(Arc::clone(old));
            }
            old.stop().await;
        }
        let (config, credentials) = (&self.inner.config, Arc::clone(&found.credentials));
        match LocalNode::take(config, credentials, state.clone(), None).await {
            Ok(local_node) => {
                self.enter(Arc::clone(&local_node));
                state.store(&config.paths()).map_err(SwarmError::refused)?;
                Ok(local_node)
            }
            Err(error) => {
                self.try_later(error.to_string(), None, Some(found));
                Err(error)
            }
        }
    }

    /// Makes the agent try the manager at `addr`, and checks that it is one of this swarm.
    ///
    /// # Errors
    /// Fails if the node is outside a swarm, or no manager of its swarm responds there.
    pub async fn try_manager(&self, addr: String) -> Result<(), SwarmError> {
        let membership = self.inner.membership.borrow().clone();
        let outside = || SwarmError::Refused(SwarmError::NOT_PART.into());
        let connector = membership.ok_or_else(outside)?.connector;
        self.inner.config.hint.send_replace(Some(addr.clone()));
        connector.channel(&addr).await.map(drop).map_err(|error| {
            SwarmError::Refused(format!(
                "no manager of this swarm responds at {addr}: {error}"
            ))
        })
    }
}

impl LocalNode {
    /// Has the Raft group record a manager's new address. Does nothing on a worker.
    async fn record_address(&self, addr: &str) -> Result<(), SwarmError> {
        let Some(manager) = &self.manager else {
            return Ok(());
        };
        let request = ChangeAddressRequest {
            node: self.node().to_string(),
            raft_id: manager.raft_id(),
            addr: addr.into(),
            forwarded: false,
        };
        let mut leadership = manager.leadership();
        for _ in 0..HAND_OVERS {
            // A leader would check the address by connecting to itself, which proves nothing about the other hosts.
            manager.raft().step_down().await;
            let (others, known) = (self.other_managers(), leadership.borrow().clone());
            let follows = known.leader.is_some_and(|it| it.raft_id != request.raft_id);
            if others.is_empty() || known.is_leader || follows {
                break;
            }
            tokio::select! {
                recorded = self.record_through(others, &request) => return recorded,
                // A leader that was restarted goes on leading, and the others would call it at its old address.
                _ = leadership.wait_for(|now| now.is_leader) => {}
            }
        }
        manager.change_address(&request).await.map_err(refusal)
    }

    /// The leader's heartbeats go to the old address, so only the other managers know who leads.
    async fn record_through(
        &self,
        others: Vec<String>,
        request: &ChangeAddressRequest,
    ) -> Result<(), SwarmError> {
        let connector = self.state().connector(self.credentials());
        let mut failure = ControlError::no_leader();
        for other in others {
            let Ok(channel) = connector.channel(&other).await else {
                continue;
            };
            let asked = manager::change_address_at(channel, request.clone());
            match tokio::time::timeout(ANSWER_TIMEOUT, asked).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error @ ControlError::Unavailable(_))) => failure = error,
                Ok(Err(error)) => return Err(refusal(error)),
                Err(_) => {}
            }
        }
        Err(refusal(failure))
    }
}

fn refusal(error: ControlError) -> SwarmError {
    SwarmError::Refused(match error {
        ControlError::Unavailable(text) => format!(
            "{text} Run the command again. If most managers have new addresses, run 'starling swarm init --force-new-cluster \
             --advertise-addr NEW' on one of them."
        ),
        error => error.to_string(),
    })
}
