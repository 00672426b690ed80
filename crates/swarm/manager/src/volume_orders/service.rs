//! The leader's end of a node's call about volumes.

use super::answers::{Outbound, Queue, Take};
use crate::auth::Authorizer;
use crate::control::LocalControl;
use crate::control::forward::not_leading;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use model::NodeId;
use model::volume::orders::{FromLeader, Orders, Report};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use wire::pb::volume_orders as pb;
use wire::pb::volume_orders::volume_orders_server::{VolumeOrders, VolumeOrdersServer};

/// The largest size of a report: twice that of the longest list of copies and named volumes.
const MAX_REPORT_BYTES: usize = 4 << 20;

#[derive(Clone)]
pub(crate) struct VolumeService {
    pub(crate) authorizer: Authorizer,
    pub(crate) here: LocalControl,
}

/// A node's current call. A node has only one at a time, so a new call cancels `replaced` of the previous one.
#[derive(Clone, Default)]
pub(super) struct Call {
    replaced: CancellationToken,
    /// Held while a call's parts are written to the Raft log. The node's earlier calls share this lock, so that a late
    /// commit of theirs cannot undo what this call reports.
    recording: Arc<Mutex<()>>,
}

impl VolumeService {
    pub(crate) fn server(self) -> VolumeOrdersServer<VolumeService> {
        VolumeOrdersServer::new(self).max_decoding_message_size(MAX_REPORT_BYTES)
    }

    /// The node that the caller's certificate names, which is the only one that the call can speak for.
    pub(crate) fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let node = self.authorizer.node(request)?;
        let leads = self.here.raft.leadership().borrow().is_leader;
        if !leads {
            return Err(not_leading());
        }
        crate::floor::admit_transfers(&self.here.machine.view(), &node)?;
        Ok(node)
    }

    /// Begins a new call of the node, and ends its previous one.
    fn begin_call(&self, node: &NodeId) -> Call {
        let mut calls = isolation::lock(&self.here.volumes.calls);
        let call = calls.entry(node.clone()).or_default();
        std::mem::take(&mut call.replaced).cancel();
        call.clone()
    }

    /// Sends the node its orders and answers its reports. Returns the status with which the call ends.
    async fn serve(
        &self,
        node: NodeId,
        call: &Call,
        mut incoming: Streaming<pb::Report>,
        outbound: &Outbound,
    ) -> Status {
        let first = match read(&mut incoming, &Report::default()).await {
            Ok(first) => first,
            Err(status) => return status,
        };
        let Some(mailbox) = self.here.follow_orders(&node, first.port) else {
            return not_leading();
        };
        let (reports, here) = (watch::Sender::new(first), self.here.clone());
        let take: Arc<Take> = Arc::new(move |part| here.answer_part(&node, part));
        // This queue runs in its own task, so that it keeps the lock until its last proposal has an outcome, even after the
        // call has ended.
        isolation::plain::spawn({
            let (reports, recording) = (reports.subscribe(), Arc::clone(&call.recording));
            let (take, outbound) = (Arc::clone(&take), outbound.clone());
            async move {
                let _recording = recording.lock().await;
                Queue::Log.answer_all(reports, &*take, &outbound).await;
            }
        });
        let receive = async {
            loop {
                let last = reports.borrow().clone();
                match read(&mut incoming, &last).await {
                    Ok(next) => drop(reports.send_replace(next)),
                    Err(status) => return status,
                }
            }
        };
        tokio::select! {
            status = receive => status,
            () = Queue::Quorum.answer_all(reports.subscribe(), &*take, outbound) => not_leading(),
            () = send_orders(mailbox, outbound) => not_leading(),
        }
    }
}

async fn read(incoming: &mut Streaming<pb::Report>, last: &Report) -> Result<Report, Status> {
    let message = incoming.message().await?;
    let message = message.ok_or_else(|| Status::cancelled("the node has ended its reports"))?;
    wire::volume_orders::decode_report(message, last)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}

async fn send_orders(mut mailbox: watch::Receiver<Option<Orders>>, outbound: &Outbound) {
    while mailbox.changed().await.is_ok() {
        let orders = mailbox.borrow_and_update().clone();
        if let Some(orders) = orders {
            // Sending fails only if the node has hung up, which ends the call anyway.
            let _ = outbound.send(Ok(FromLeader::Orders(orders))).await;
        }
    }
}

#[async_impl::async_impl]
impl VolumeOrders for VolumeService {
    type ExchangeStream = BoxStream<'static, Result<pb::FromLeader, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<pb::Report>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let (office_ended, node) = (self.here.office_ended(), self.caller(&request)?);
        let (service, call) = (self.clone(), self.begin_call(&node));
        let (outbound, messages) = mpsc::channel(1);
        isolation::plain::spawn(async move {
            let status = tokio::select! {
                biased;
                () = outbound.closed() => return,
                () = office_ended => not_leading(),
                () = call.replaced.cancelled() => Status::aborted("the node has called again"),
                status = service.serve(node, &call, request.into_inner(), &outbound) => status,
            };
            let _ = outbound.send(Err(status)).await;
        });
        let messages = ReceiverStream::new(messages).map_ok(|it| pb::FromLeader::from(&it));
        Ok(Response::new(messages.boxed()))
    }
}
