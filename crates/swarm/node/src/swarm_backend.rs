//! The swarm, as the HTTP API uses it.

use crate::Swarm;
use crate::address;
use crate::host::Host;
use crate::membership::leave_nothing;
use crate::swarm;
use api_types::starling::AddressRequest;
use api_types::swarm::TlsInfo;
use async_impl::async_impl;
use backend::{Init, Join, Local};
use executor::Tasks;
use futures_util::stream::BoxStream;
use model::change::RequestId;
use model::cluster::{LabelledToken, RootCa};
use model::control::{ControlError, Found, Query, Write, WriteRequest, Written};
use model::logs::{LogMessage, LogOptions, LogSelector};
use model::trust::Endorsement;
use model::{Cluster, Node, NodeId};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The swarm, and the tasks to remove when the node leaves it.
pub struct SwarmBackend {
    swarm: Swarm,
    tasks: Tasks,
    host: Arc<dyn Host>,
    agent_runs: watch::Receiver<bool>,
}

/// An agent stops within milliseconds, or a little longer if it is starting a container.
const AGENT_END: Duration = Duration::from_secs(10);

impl SwarmBackend {
    /// `agent_runs` says whether the agent of a membership still runs.
    pub fn new(
        swarm: Swarm,
        tasks: Tasks,
        host: Arc<dyn Host>,
        agent_runs: watch::Receiver<bool>,
    ) -> SwarmBackend {
        SwarmBackend {
            swarm,
            tasks,
            host,
            agent_runs,
        }
    }

    /// The listen, advertise and data path addresses of a swarm's first manager.
    async fn first_addresses(
        &self,
        listen_addr: &str,
        advertise_addr: String,
        data_path_addr: &str,
    ) -> Result<(SocketAddr, SocketAddr, Option<IpAddr>), ControlError> {
        let advertise_addr = self.advertised(advertise_addr);
        let (listen, advertise) = address::at_init(listen_addr, &advertise_addr).await?;
        // An explicit advertise address also carries overlay traffic, unless it belongs to a router.
        let is_own = |own: &IpAddr| {
            !advertise_addr.is_empty() && !own.is_loopback() && network::is_local(*own)
        };
        let named = Some(advertise.ip()).filter(is_own);
        let data_path = address::data_path(data_path_addr).await?.or(named);
        Ok((listen, advertise, data_path))
    }

    /// The advertise address from the request, or else from the daemon's configuration.
    fn advertised(&self, asked: String) -> String {
        if asked.is_empty() {
            self.host.settings().advertise_addr
        } else {
            asked
        }
    }
}

#[async_impl]
impl backend::Swarm for SwarmBackend {
    async fn write(&self, actor: Arc<model::Actor>, write: Write) -> Result<Written, ControlError> {
        self.swarm.write_as(actor, write).await
    }

    async fn write_once(&self, request: WriteRequest) -> Result<Written, ControlError> {
        self.swarm.write_once(request).await
    }

    async fn applied(&self, id: RequestId) -> Result<Option<Written>, ControlError> {
        self.swarm.applied(id).await
    }

    fn last_request(&self) -> Option<RequestId> {
        self.swarm.last_request()
    }

    async fn query(&self, query: Query) -> Result<Found, ControlError> {
        self.swarm.query(query).await
    }

    async fn init(&self, request: Init) -> Result<NodeId, ControlError> {
        let Init {
            force_new_cluster,
            listen_addr,
            advertise_addr,
            data_path_addr,
            mut spec,
            encrypt,
            root,
            force_rotate,
            availability,
        } = request;
        if force_new_cluster && let Some(known) = self.swarm.addresses()? {
            if root.is_some() {
                let text = "a recovery keeps the CA: rotate it afterwards with `starling swarm ca --rotate`";
                return Err(ControlError::InvalidArgument(text.into()));
            }
            if !data_path_addr.is_empty() {
                let text = "the data path address is changed with 'starling swarm change-address': omit --data-path-addr";
                return Err(ControlError::InvalidArgument(text.into()));
            }
            let recover = address::at_recovery(&listen_addr, &advertise_addr, &known).await?;
            return Ok(self.swarm.force_new_cluster(recover).await?);
        }
        self.swarm.must_be_outside()?;
        let addresses = self.first_addresses(&listen_addr, advertise_addr, &data_path_addr);
        let (listen, advertise, data_path) = addresses.await?;
        if encrypt.unwrap_or(model::encryption::is_public(
            data_path.unwrap_or(advertise.ip()),
        )) {
            spec.encrypt = network::can_encrypt()
                .await
                .map_err(|it| ControlError::Internal(it.to_string()))?;
            if encrypt.is_some() && !spec.encrypt {
                return Err(ControlError::FailedPrecondition(
                    network::PlaneError::NoEncryption.to_string(),
                ));
            }
        }
        let init = swarm::Init {
            listen,
            advertise,
            data_path,
            spec,
            root,
            force_rotate,
            availability,
        };
        Ok(self.swarm.init(init).await?)
    }

    async fn join(&self, request: Join) -> Result<(), ControlError> {
        let Join {
            listen_addr,
            advertise_addr,
            data_path_addr,
            remote_addrs,
            token,
            availability,
        } = request;
        self.swarm.must_be_outside()?;
        let advertise_addr = self.advertised(advertise_addr);
        let (listen, advertise) = address::at_join(&listen_addr, &advertise_addr).await?;
        let join = swarm::Join {
            listen,
            advertise,
            data_path: address::data_path(&data_path_addr).await?,
            remote_addrs: remote_addrs
                .iter()
                .map(|remote| network::resolve_remote(remote))
                .collect(),
            token,
            availability,
        };
        self.swarm.join(join).await?;
        self.host.routing().tunnels_checked().await;
        Ok(())
    }

    async fn end_hold(&self) -> Result<(), ControlError> {
        let swarm = self.swarm.clone();
        let ended = isolation::plain::spawn_blocking(move || swarm.end_hold()).await;
        (ended.unwrap_or_else(|error| Err(error.into()))).map_err(|error| {
            ControlError::FailedPrecondition(format!("cannot store the end of the hold: {error}"))
        })
    }

    async fn change_address(&self, request: AddressRequest) -> Result<(), ControlError> {
        let AddressRequest {
            advertise_addr,
            listen_addr,
            data_path_addr,
            manager,
        } = request;
        let outside = || ControlError::NotManager("This node is not part of a swarm".into());
        let known = self.swarm.addresses()?.ok_or_else(outside)?;
        let data_path = address::data_path(&data_path_addr).await?;
        let new = address::at_change(&listen_addr, &advertise_addr, &known).await?;
        if !manager.is_empty() {
            let manager = network::resolve_remote(&manager);
            self.swarm.try_manager(manager).await?;
        }
        if new.listen.is_some() || new.advertise.is_some() || data_path.is_some() {
            self.swarm.change_address(new, data_path).await?;
        }
        Ok(())
    }

    /// Runs in a separate task, so that it completes even if the client disconnects.
    async fn leave(&self, force: bool) -> Result<(), ControlError> {
        let (swarm, tasks) = (self.swarm.clone(), self.tasks.clone());
        let host = Arc::clone(&self.host);
        let mut agent_runs = self.agent_runs.clone();
        let left = isolation::plain::spawn(async move {
            swarm.leave(force).await?;
            // The agent stops with the membership, which leaves its containers without an owner.
            if tokio::time::timeout(AGENT_END, agent_runs.wait_for(|runs| !runs))
                .await
                .is_err()
            {
                tracing::warn!("the agent did not stop; removing its containers anyway");
            }
            leave_nothing(&tasks, &host).await;
            Ok::<_, ControlError>(())
        });
        left.await
            .unwrap_or_else(|error| Err(ControlError::Unavailable(error.to_string().into())))
    }

    async fn unlock(&self, key: &str) -> Result<(), backend::Error> {
        use http::StatusCode;
        use swarm::UnlockError;
        self.swarm.unlock(key).await.map_err(|error| {
            let status = match error {
                UnlockError::NotLocked => StatusCode::CONFLICT,
                UnlockError::Malformed => StatusCode::BAD_REQUEST,
                UnlockError::WrongKey { .. } => StatusCode::UNAUTHORIZED,
                UnlockError::Failed(_) => StatusCode::SERVICE_UNAVAILABLE,
            };
            backend::Error::Status(status, error.to_string())
        })
    }

    fn new_unlock_key(&self) -> model::cluster::UnlockKey {
        self.swarm.new_unlock_key()
    }

    fn reveal_unlock_key(&self, key: &model::cluster::UnlockKey) -> String {
        self.swarm.note_key_read();
        let key = pki::WrappingKey::parse(&key.0);
        key.map(|key| key.fingerprint()).unwrap_or_default()
    }

    fn local(&self) -> Local {
        let info = self.swarm.info();
        let mut warnings = address::warnings(&info.addr);
        let ports = self.swarm.user_port_problem().into_iter();
        let ports = ports.chain(self.swarm.peer_port_problem());
        let problems = ports.chain(self.swarm.set_aside_problem());
        let problems = problems.chain(self.swarm.hold_problem());
        let problems = problems.chain(self.host.routing().problems());
        warnings.extend(problems.map(|it| format!("WARNING: {}; {}", it.problem, it.remedy)));
        Local {
            state: info.state,
            error: info.error,
            node_id: info.node.map(|id| id.to_string()).unwrap_or_default(),
            warnings,
            reach: self.host.routing().reach(),
            node_addr: info.addr,
            control_available: info.control_available,
            managers: info.managers,
        }
    }

    async fn backup(&self, stale: bool) -> Result<Vec<u8>, ControlError> {
        self.swarm.backup(stale).await
    }

    async fn check_schedule(&self, schedule: &model::backup::Schedule) -> Result<(), ControlError> {
        self.swarm.check_schedule(schedule).await
    }

    async fn restore(
        &self,
        request: backend::Restore,
    ) -> Result<api_types::backup::Restored, ControlError> {
        if request.hosts_lost && self.swarm.ends_as_manager().await {
            let engine = self.tasks.engine();
            return Ok(self.swarm.continue_restore(request, engine).await?);
        }
        self.swarm.must_be_outside()?;
        let (listen, data_path) = (&request.listen_addr, &request.data_path_addr);
        let addresses = self.first_addresses(listen, request.advertise_addr, data_path);
        let (listen, advertise, data_path) = addresses.await?;
        let engine = self.tasks.engine().clone();
        let copies = isolation::plain::spawn_blocking(move || engine.volume_copies()).await;
        let copies = copies.map_err(std::io::Error::from).and_then(|it| it);
        let copies = copies.map_err(|error| {
            ControlError::FailedPrecondition(format!("cannot read this host's volumes: {error}"))
        })?;
        let volumes = self.tasks.engine().volumes().into_iter();
        let volumes = volumes.map(|view| view.volume.name).collect();
        let restore = swarm::Restore {
            host: swarm::OwnHost {
                description: Some(self.host.describe()),
                copies,
                volumes,
            },
            archive: request.archive,
            clone: request.clone,
            dry_run: request.dry_run,
            listen,
            advertise,
            data_path,
            availability: request.availability,
            node_wait: request.node_wait,
            until: request.until,
            found_at: request.found_at,
            hosts_lost: request.hosts_lost.then(|| self.tasks.engine().clone()),
        };
        Ok(self.swarm.restore_backup(restore).await?)
    }

    async fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<BoxStream<'static, Result<LogMessage, String>>, ControlError> {
        self.swarm.logs(selector, options).await
    }

    async fn tunnel(&self, node: &NodeId) -> Result<tokio::io::DuplexStream, ControlError> {
        self.swarm.tunnel(node).await
    }

    fn join_tokens(&self, cluster: &Cluster) -> (String, String) {
        swarm::join_tokens(cluster)
    }

    fn certify_user(
        &self,
        ca: Option<&model::cluster::RootCa>,
        csr: &str,
        user: &str,
        validity: Duration,
    ) -> Result<backend::SignedUser, ControlError> {
        let failed = |error: pki::CaError| ControlError::InvalidArgument(error.to_string());
        let ca = ca
            .cloned()
            .map_or_else(pki::users::create_ca, Ok)
            .map_err(failed)?;
        let (pem, fingerprint) = pki::users::issue(&ca, csr, user, validity).map_err(failed)?;
        Ok(backend::SignedUser {
            ca,
            pem,
            fingerprint,
        })
    }

    fn labelled_token(&self, cluster: &Cluster, token: &LabelledToken) -> String {
        swarm::labelled_token(cluster, token)
    }

    fn tls_info(&self, cluster: &Cluster, node: Option<&Node>) -> TlsInfo {
        crate::ca::tls_info(cluster, node)
    }

    fn next_root(
        &self,
        cluster: &Cluster,
        own: Option<&RootCa>,
    ) -> Result<(RootCa, Endorsement), ControlError> {
        crate::ca::next_root(cluster, own)
    }
}
