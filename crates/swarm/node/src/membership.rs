//! Runs the agent while this node is in a swarm, and publishes cluster events while it is a manager.

use crate::Swarm;
use crate::announce::{self, Hint};
use crate::events;
use crate::executor::{EngineExecutor, TableJournal};
use crate::garbage::Collector;
use crate::host::{Host, unix_nanos};
use crate::image_copies::Copies;
use crate::networks::{self, Networks};
use crate::presence;
use crate::standalone_containers::{Link, StandaloneContainers};
use crate::swarm::Membership;
use crate::table::Table;
use crate::transfers::Transfers;
use agent::{AgentConfig, AgentHandle, ConnectError, Connector, Leave};
use async_impl::async_impl;
use backend::LocalState;
use backend::events::{EventHub, of_leader};
use engine::{Engine, Phase};
use executor::{TaskContainer, Tasks};
use futures_util::future::BoxFuture;
use manager::{EventReader, EventsGone};
use model::NodeId;
use notation::error::with_causes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

/// The delay before retrying an agent that failed to start. Its journal may be unreadable for lack of memory or file
/// descriptors.
const RETRY: Duration = Duration::from_secs(1);

/// How long the networks of a stopped agent get to finish their last change, which usually takes milliseconds.
const NETWORKS_CLOSE_LIMIT: Duration = Duration::from_secs(3);

/// How long tasks have to stop gracefully when this node leaves its swarm. Then they are removed by force.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(8);
/// The time allowed for finding a new leader meanwhile, since this node's own manager steps down before leaving.
const NEW_LEADER_LIMIT: Duration = Duration::from_secs(2);
/// How often to check whether the tasks have stopped.
const HAND_OVER_POLL: Duration = Duration::from_millis(20);

/// What a membership's agent and events need.
pub struct Parts {
    /// This node's membership.
    pub swarm: Swarm,
    /// Runs the containers.
    pub engine: Engine,
    /// Runs tasks on the engine.
    pub tasks: Tasks,
    /// The daemon.
    pub host: Arc<dyn Host>,
    /// Stores the agent's journal.
    pub journal: Table,
    /// Receives cluster events.
    pub events: EventHub,
    /// Whether an agent is running, in which case its executor may still start containers.
    pub busy: watch::Sender<bool>,
    /// Whether the host is shutting down along with this daemon.
    pub host_ends: Arc<AtomicBool>,
    /// Connects standalone containers to overlay networks.
    pub standalone_containers: Arc<StandaloneContainers>,
    /// Backs up volumes on the leader's orders.
    pub backups: crate::Backups,
    /// Passes tunneled connections from managers to the API server.
    pub tunnels: mpsc::Sender<DuplexStream>,
    /// Passes connections from the monitor sockets of workers to the API server.
    pub monitors: mpsc::Sender<DuplexStream>,
}

struct ManagerConnector {
    connector: manager::Connector,
    hint: Hint,
    tunnels: mpsc::Sender<DuplexStream>,
}

#[async_impl]
impl Connector for ManagerConnector {
    async fn connect(&self, addr: &str) -> Result<Channel, ConnectError> {
        Ok(self.connector.session_channel(addr).await?)
    }

    async fn connect_for_bulk(&self, addr: &str) -> Result<Channel, ConnectError> {
        Ok(self.connector.bulk_channel(addr).await?)
    }

    fn note_window(&self, window: Duration) {
        self.connector.note_window(window);
    }

    fn note_session(&self, session: Option<(String, Channel)>) {
        self.connector.note_session(session);
    }

    fn hint(&self) -> watch::Receiver<Option<String>> {
        self.hint.subscribe()
    }

    fn answer_tunnel(&self, addr: &str, ticket: u64) {
        let (connector, tunnels) = (self.connector.clone(), self.tunnels.clone());
        let addr = addr.to_owned();
        isolation::plain::spawn(async move {
            match connector.answer_tunnel(&addr, ticket).await {
                // The receiver is gone if this daemon is stopping.
                Ok(tunnel) => drop(tunnels.send(tunnel).await),
                Err(error) => tracing::warn!(%error, "a manager cannot reach this node's tasks"),
            }
        });
    }
}

/// What runs while this node is in a swarm.
struct Running {
    agent: AgentHandle,
    watchers: Vec<JoinHandle<()>>,
    networks_closed: AbortOnDropHandle<()>,
    transfers: Transfers,
}

impl Running {
    async fn stop(self) {
        self.transfers.end_early_answers().await;
        self.watchers.iter().for_each(JoinHandle::abort);
        self.agent.shutdown().await;
        self.transfers.stop().await;
        // The next agent would take ports that are still reserved for those of another program, and not serve them.
        drop(tokio::time::timeout(NETWORKS_CLOSE_LIMIT, self.networks_closed).await);
    }
}

/// Announces the shutdown to the managers and the supervisor. The order matters: the managers must not start waiting
/// for tasks to stop before the tasks are certain to stop.
async fn announce_shutdown(parts: &Parts, running: Option<&Running>) {
    let agent = running.map(|running| &running.agent);
    if parts.host_ends.load(Ordering::Acquire) {
        parts.tasks.hurry();
        let tell = async {
            if let Some(agent) = agent {
                agent.leave(Leave::Host).await;
            }
        };
        let routing = parts.host.routing();
        routing.finish_requests().await;
        tokio::join!(routing.release(), tell);
        // Running requests need this host's tasks.
        routing.ended().await;
        parts.engine.stop_with_host().await;
        if let Some(running) = running {
            running.transfers.hand_over_volumes().await;
        }
    } else {
        parts.engine.leave().await;
    }
    if let Some(agent) = agent {
        agent.leave(Leave::Daemon).await;
    }
}

/// Stops this node's tasks when it leaves the swarm. They are replaced as they exit, while a leader is reachable.
async fn hand_over(parts: &Parts, running: &Running) {
    let agent = &running.agent;
    let mut status = agent.status();
    parts.tasks.hurry();
    agent.leave(Leave::Host).await;
    let runs = |found: &TaskContainer| found.container.state.phase == Phase::Running;
    let ended = async {
        while parts.tasks.containers().iter().any(runs) {
            tokio::time::sleep(HAND_OVER_POLL).await;
        }
    };
    let alone = async {
        loop {
            // An error means that the agent has stopped, which has the same effect.
            let lost = status.wait_for(|status| status.leader.is_none()).await;
            if lost.map_or(true, |status| status.managers.len() < 2) {
                return;
            }
            let found = status.wait_for(|status| status.leader.is_some());
            match tokio::time::timeout(NEW_LEADER_LIMIT, found).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) | Err(_) => return,
            }
        }
    };
    let stopped = async {
        drop(tokio::time::timeout(HAND_OVER_LIMIT, ended).await);
        running.transfers.hand_over_volumes().await;
    };
    tokio::select! {
        // The leader does not depend on this last message: it proceeds after the tasks' grace period.
        () = stopped => agent.leave(Leave::Daemon).await,
        // This is the last manager, or it is cut off from the others.
        () = alone => {}
    }
}

/// Follows the node's membership until `stop`. Tasks keep running when the agent stops, unless the host shuts down.
pub fn follow(parts: Parts, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut membership = parts.swarm.membership();
        let mut running: Option<Running> = None;
        let routing = parts.host.routing();
        routing.start(&parts.engine);
        loop {
            let now = membership.borrow_and_update().clone();
            // An earlier daemon may have died while it left. A node that is locked or cannot start is still a member.
            let is_outside = || parts.swarm.info().state == LocalState::Inactive;
            if now.is_none() && (routing.has_joined() || is_outside()) {
                routing.release().await;
            }
            if now.is_none() && running.is_none() && is_outside() {
                volume_agent::leave(&parts.engine, &parts.host.settings().data_root).await;
            }
            if let Some(running) = running.take() {
                let removed = now.is_none() && running.agent.status().borrow().refused;
                if now.is_none() {
                    parts
                        .standalone_containers
                        .disconnect_all(&parts.engine)
                        .await;
                    hand_over(&parts, &running).await;
                }
                running.stop().await;
                if removed {
                    // This node gets no more assignments, and its tasks run elsewhere, so remove them. If this daemon
                    // stops meanwhile, the supervisor finishes that.
                    tokio::select! {
                        () = leave_nothing(&parts.tasks, &parts.host) => {}
                        () = stop.cancelled() => {}
                    }
                }
                parts.busy.send_replace(false);
                // End cluster events until this node is a manager (again).
                parts.events.end();
            }
            if let Some(membership) = now {
                routing.join();
                match start(&parts, membership).await {
                    Ok(started) => {
                        running = Some(started);
                        parts.busy.send_replace(true);
                    }
                    Err(error) => {
                        tracing::error!(
                            error = with_causes(&*error),
                            "the agent cannot start; retrying"
                        );
                        tokio::time::sleep(RETRY).await;
                        continue;
                    }
                }
            } else if !parts.swarm.is_locked()
                && let Err(error) = parts.journal.clear()
            {
                // A later membership must not mistake this journal for its own.
                tracing::error!(%error, "the agent's journal cannot be emptied");
            }
            tokio::select! {
                () = stop.cancelled() => break,
                changed = membership.changed() => if changed.is_err() { break },
            }
        }
        announce_shutdown(&parts, running.as_ref()).await;
        if let Some(running) = running {
            running.stop().await;
        }
    })
}

/// Removes all of a cluster's tasks and networks from this host.
pub(crate) async fn leave_nothing(tasks: &Tasks, host: &Arc<dyn Host>) {
    let routing = host.routing();
    if !routing.has_joined() {
        // A node without an agent has not done this yet.
        routing.release().await;
        // Running requests need the tasks and the ingress network.
        routing.ended().await;
    }
    tasks.remove_all().await;
    let engine = tasks.engine();
    engine.images().set_pinned(Default::default());
    presence::close(engine).await;
    volume_agent::leave(engine, &host.settings().data_root).await;
    let dir = host.settings().exec_root.join(networks::DIRECTORY);
    if let Err(error) = networks::clear(&dir, host, engine).await {
        tracing::warn!(
            error = with_causes(&*error),
            "some devices of the cluster's networks are left"
        );
    }
}

async fn start(parts: &Parts, membership: Membership) -> anyhow::Result<Running> {
    parts.standalone_containers.offer_to(&parts.engine);
    let dir = parts.host.settings().exec_root.join(networks::DIRECTORY);
    let networks = Networks::open(
        &dir,
        membership.node.clone(),
        &membership.managers,
        parts.swarm.data_path(),
        &parts.host,
        &parts.engine,
        &parts.events,
    )
    .await?;
    let facts_view = networks.facts_view();
    let networks_closed = AbortOnDropHandle::new(isolation::plain::spawn(networks.closed()));
    let presence_port = presence::open(&parts.engine, &membership).await;
    let transfers = Transfers::start(parts, &membership.node, &membership.connector);
    let copies = Copies::new(
        parts.engine.images().clone(),
        membership.connector.clone(),
        transfers.fetcher(),
    );
    let executor = EngineExecutor::new(
        parts.tasks.clone(),
        parts.host.clone(),
        parts.swarm.clone(),
        membership.node.clone(),
        networks,
        copies.clone(),
        presence_port,
    );
    let managers = membership.connector.clone();
    let agent = agent::run(AgentConfig {
        epoch: membership.epoch,
        node: membership.node.clone(),
        managers: membership.managers,
        connector: Arc::new(ManagerConnector {
            connector: membership.connector.clone(),
            hint: parts.swarm.hint(),
            tunnels: parts.tunnels.clone(),
        }),
        executor: Arc::new(executor),
        journal: Arc::new(TableJournal(parts.journal.clone())),
    })
    .await?;
    transfers.follow(agent.status());
    let mut watchers = vec![isolation::plain::spawn(watch_agent(
        parts.swarm.clone(),
        agent.status(),
    ))];
    watchers.push(isolation::plain::spawn(
        Collector::of(parts).in_swarm(managers.clone(), agent.status()),
    ));
    watchers.push(isolation::plain::spawn(
        parts.host.disk_space().clone().follow(parts.engine.clone()),
    ));
    let volumes = volume_agent::VolumeLink::default();
    let moves = transfers.moves(parts, volumes.clone());
    let standbys = volume_agent::follow_standbys(moves.clone(), Arc::clone(&transfers.standbys));
    watchers.push(isolation::plain::spawn(standbys));
    watchers.push(isolation::plain::spawn(moves.follow()));
    let backups = parts.backups.clone();
    let backups = backups.follow(membership.cluster.clone(), volumes.clone());
    watchers.push(isolation::plain::spawn(backups));
    let (node, data_root) = (
        membership.node.clone(),
        parts.host.settings().data_root.clone(),
    );
    let protected = volume_agent::follow_protected_volumes(volumes.clone(), node, data_root);
    watchers.push(isolation::plain::spawn(protected));
    let calling = volumes.follow(managers, agent.status(), transfers.port());
    watchers.push(isolation::plain::spawn(calling));
    watchers.push(isolation::plain::spawn(
        copies.follow(agent.status(), transfers.port()),
    ));
    watchers.push(isolation::plain::spawn(announce::receive(
        membership.cluster.clone(),
        membership.node.clone(),
        agent.status(),
        parts.swarm.hint(),
    )));
    let link = Link {
        node: membership.node,
        connector: membership.connector,
        status: agent.status(),
        facts_view,
    };
    watchers.push(isolation::plain::spawn(
        Arc::clone(&parts.standalone_containers).serve(link),
    ));
    if let Some(manager) = parts.swarm.manager() {
        let announcing = announce::send(manager.clone(), membership.cluster);
        watchers.push(isolation::plain::spawn(announcing));
        manager.serve_monitors(parts.monitors.clone());
        watchers.push(isolation::plain::spawn(watch_leader(
            manager.clone(),
            parts.events.clone(),
        )));
        watchers.push(isolation::plain::spawn(watch_cluster(
            manager,
            parts.events.clone(),
        )));
    }
    Ok(Running {
        agent,
        watchers,
        networks_closed,
        transfers,
    })
}

/// Passes the agent's status to the swarm: the managers for the next start, the node's role, and its removal.
async fn watch_agent(swarm: Swarm, mut status: tokio::sync::watch::Receiver<agent::AgentStatus>) {
    let mut known = Vec::new();
    loop {
        let now = status.borrow_and_update().clone();
        if now.refused {
            swarm.note_removed(&now.error);
        }
        swarm.note_epoch(now.epoch);
        swarm.note_leader(now.leader.clone());
        if let Some(role) = now.role {
            swarm.note_role(role);
        }
        if now.managers != known {
            swarm.note_managers(now.managers.clone());
            known = now.managers;
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Publishes cluster events while this node is a manager.
async fn watch_cluster(manager: manager::Manager, hub: EventHub) {
    let mut from = manager.local(|view| view.index()) + 1;
    loop {
        // Earlier events are not available on this manager.
        hub.begin_after(from - 1);
        let gone = match manager.events_from(from) {
            Ok(reader) => publish(&manager, reader, &hub).await,
            Err(gone) => Some(gone),
        };
        let Some(gone) = gone else { return };
        tracing::warn!(%gone, "events of the cluster were missed");
        from = gone.first;
    }
}

/// Publishes an event when the leader changes. Each manager does this itself, because the log does not record it.
async fn watch_leader(manager: manager::Manager, hub: EventHub) {
    let mut leadership = manager.leadership();
    let mut known: Option<NodeId> = None;
    loop {
        let leader = leadership.borrow_and_update().leader.clone();
        let now = leader.map(|member| NodeId::from(member.node_id.as_str()));
        if let Some(now) = now.filter(|now| known.as_ref() != Some(now)) {
            // The first leader that this manager sees is not a change.
            if let Some(before) = known.replace(now.clone()) {
                for (id, leads) in [(before, false), (now, true)] {
                    if let Some(node) = manager.local(|view| view.node(&id).cloned()) {
                        hub.publish(of_leader(&node, leads, unix_nanos()));
                    }
                }
            }
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

/// Publishes events until some are missed, or until the manager stops, which returns `None`.
async fn publish(
    manager: &manager::Manager,
    mut reader: EventReader,
    hub: &EventHub,
) -> Option<EventsGone> {
    loop {
        match reader.next().await {
            Ok(Some(batch)) => events::of_entry(manager, &batch, hub),
            Ok(None) => return None,
            Err(gone) => return Some(gone),
        }
    }
}
