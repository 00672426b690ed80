//! Sends the orders for moves of volumes to the nodes, and commits their reports of moves and copies. [`leader::moves`]
//! and [`leader::copies`] make the decisions. The same service has the calls of [`crate::volume_backups`] and
//! [`crate::standbys`].

mod client;

pub use client::{BackupOrders, MoveOrders};

use crate::auth::Authorizer;
use crate::control::LocalControl;
use crate::control::forward::not_leading;
use crate::driver::ProposalError;
use crate::machine::Machine;
use crate::mailboxes::{self, Mailboxes};
use crate::volume_backups::BackupBoard;
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest};
use model::copies::Copies;
use model::moves::{Orders, Report};
use model::{Actor, Change, Feature, NodeId, volume_backup};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use store::Event;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use wire::pb::objects::VolumeCopies;
use wire::pb::volume_backups as backups_pb;
use wire::pb::volume_moves as pb;

/// The least pause after each computation of the orders, which reads all claims. Changes during it are merged.
const ORDERS_PAUSE: Duration = Duration::from_millis(10);

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct OrderBoard {
    /// The port of each node that has called.
    ports: watch::Sender<BTreeMap<NodeId, u16>>,
    orders: Arc<Mailboxes<Orders>>,
}

impl OrderBoard {
    /// Keeps the orders up to date. On a follower, no node calls and nothing is computed.
    pub(crate) async fn run(self, machine: Arc<Machine>) {
        let (mut events, mut ports) = (machine.events(), self.ports.subscribe());
        ports.mark_changed();
        let concerns =
            |event: &Event| matches!(event, Event::Claim(_) | Event::Service(_) | Event::Node(_));
        loop {
            let matters = tokio::select! {
                _ = ports.changed() => true,
                // After a lag, anything may have changed.
                batch = events.recv() => batch.map_or(true, |it| it.events.iter().any(concerns)),
            };
            if !matters || self.orders.is_empty() {
                continue;
            }
            events = events.resubscribe();
            let began = Instant::now();
            let (index, all, versions) = {
                let (view, ports) = (machine.view(), ports.borrow_and_update());
                (
                    view.index(),
                    leader::moves::orders(&view, &ports),
                    leader::standbys::versions(&view, &ports),
                )
            };
            self.orders.deliver(|node, last| {
                let orders = all.get(node).cloned().unwrap_or_default();
                let standbys = versions.get(node).copied().unwrap_or(0);
                let is_new =
                    last.is_none_or(|last| last.orders != orders || last.standbys != standbys);
                is_new.then_some(Orders {
                    index,
                    orders,
                    standbys,
                })
            });
            mailboxes::rest(began, ORDERS_PAUSE).await;
        }
    }
}

#[derive(Clone)]
pub(crate) struct VolumeMovesService {
    pub(crate) authorizer: Authorizer,
    pub(crate) here: LocalControl,
    pub(crate) board: OrderBoard,
    pub(crate) backups: Arc<BackupBoard>,
}

impl VolumeMovesService {
    fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let node = self.authorizer.node(request)?;
        let leads = self.here.raft.leadership().borrow().is_leader;
        match leads {
            true => Ok(node),
            false => Err(not_leading()),
        }
    }

    async fn commit(&self, change: Option<Change>) -> Result<Response<pb::Told>, Status> {
        let Some(change) = change else {
            return Ok(Response::new(pb::Told {}));
        };
        match self.here.driver.propose(vec![change]).await {
            // The store refuses a report that has become stale.
            Ok(()) | Err(ProposalError::Refused(_)) => Ok(Response::new(pb::Told {})),
            Err(ProposalError::Lost) => Err(not_leading()),
        }
    }

    async fn serve(
        self,
        node: NodeId,
        port: u16,
        outbound: mpsc::Sender<Result<pb::Orders, Status>>,
    ) {
        // The port causes the first orders.
        let own = self.board.orders.open(&node);
        self.board.ports.send_modify(|ports| {
            ports.insert(node.clone(), port);
        });
        self.forward(own, |it| it.into(), outbound).await;
    }

    /// Sends each new content of a mailbox, until the node hangs up or this manager no longer leads.
    async fn forward<T, M: Default>(
        self,
        mut own: watch::Receiver<Option<T>>,
        encode: fn(&T) -> M,
        outbound: mpsc::Sender<Result<M, Status>>,
    ) {
        let write = async {
            while own.changed().await.is_ok() {
                let orders = own.borrow_and_update().as_ref().map(encode);
                if outbound.send(Ok(orders.unwrap_or_default())).await.is_err() {
                    return;
                }
            }
        };
        let mut leadership = self.here.raft.leadership();
        let deposed = async { drop(leadership.wait_for(|it| !it.is_leader).await) };
        tokio::select! {
            () = write => {}
            () = outbound.closed() => {}
            () = deposed => {}
        }
    }
}

#[async_impl::async_impl]
impl pb::volume_moves_server::VolumeMoves for VolumeMovesService {
    type FollowStream = ReceiverStream<Result<pb::Orders, Status>>;

    async fn follow(
        &self,
        request: Request<pb::Hello>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let node = self.caller(&request)?;
        let port = u16::try_from(request.into_inner().port).unwrap_or(0);
        let (outbound, receiver) = mpsc::channel(1);
        isolation::plain::spawn(self.clone().serve(node, port, outbound));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn tell(&self, request: Request<pb::Report>) -> Result<Response<pb::Told>, Status> {
        let node = self.caller(&request)?;
        let report = Report::try_from(request.into_inner());
        let report = report.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let change = leader::moves::report(&self.here.machine.view(), &node, report);
        self.commit(change).await
    }

    type FollowBackupsStream = ReceiverStream<Result<backups_pb::Orders, Status>>;

    async fn follow_backups(
        &self,
        request: Request<backups_pb::Hello>,
    ) -> Result<Response<Self::FollowBackupsStream>, Status> {
        let own = self.backups.open(&self.caller(&request)?);
        let (outbound, receiver) = mpsc::channel(1);
        let service = self.clone();
        isolation::plain::spawn(service.forward(own, |it| (&it.orders).into(), outbound));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn report_backup(
        &self,
        request: Request<backups_pb::Report>,
    ) -> Result<Response<pb::Told>, Status> {
        let node = self.caller(&request)?;
        let report = volume_backup::Report::try_from(request.into_inner());
        let report = report.map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.backups.report(&self.here, &node, report).await?;
        Ok(Response::new(pb::Told {}))
    }

    async fn tell_standbys(
        &self,
        request: Request<pb::StandbyReport>,
    ) -> Result<Response<pb::StandbyOrders>, Status> {
        let node = self.caller(&request)?;
        let report = model::standby::Report::try_from(request.into_inner());
        let report = report.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let orders = self
            .here
            .exchange_standbys(&self.board.ports, &node, report)
            .await?;
        Ok(Response::new((&orders).into()))
    }

    async fn tell_copies(
        &self,
        request: Request<VolumeCopies>,
    ) -> Result<Response<pb::Told>, Status> {
        let node = self.caller(&request)?;
        if !self.here.machine.view().has(Feature::Copies) {
            return Err(Status::unimplemented("some managers do not know copies"));
        }
        let copies = Copies::try_from(request.into_inner());
        let copies = Copies {
            is_reported: true,
            ..copies.map_err(|error| Status::invalid_argument(error.to_string()))?
        };
        let is_whole =
            copies.named.is_none() || self.here.machine.view().has(Feature::NamedVolumes);
        let change = leader::copies::report(&self.here.machine.view(), &node, &copies);
        let told = self.commit(change).await?;
        match is_whole {
            true => Ok(told),
            // The node repeats its report until all of it is recorded.
            false => Err(Status::unimplemented(
                "some managers do not know named volumes",
            )),
        }
    }

    async fn release(&self, request: Request<pb::Removal>) -> Result<Response<pb::Told>, Status> {
        let node = self.caller(&request)?;
        let pb::Removal { volume, force } = request.into_inner();
        // A node must not fill the audit log with names of its choice.
        let claim = self.here.machine.view().claim(&volume).cloned();
        if claim.is_none_or(|claim| claim.node != node) {
            return Err(Status::aborted("the claim has changed: try again"));
        }
        let request = WriteRequest {
            id: RequestId(u128::from_ne_bytes(pki::random::bytes())),
            actor: Arc::new(Actor::root()),
            write: Write::ReleaseUnused {
                volume,
                node,
                force,
            },
            retry_after: None,
        };
        match self.here.driver.write(request).await {
            Ok(_) => Ok(Response::new(pb::Told {})),
            Err(ControlError::FailedPrecondition(why)) => Err(Status::failed_precondition(why)),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }
}
