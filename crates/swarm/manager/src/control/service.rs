//! The gRPC service for requests that followers forward to the leader.

use super::LocalControl;
use crate::auth::Authorizer;
use futures_util::stream::{BoxStream, FuturesUnordered};
use model::control::{ControlError, Query, WriteRequest, Written};
use std::sync::Arc;
use tonic::{Request, Response, Status};
use wire::pb::control as pb;
use wire::pb::control::control_server::Control;
use wire::pb::routing::{ProviderAnswer, ProviderRequest};

/// Serves followers. A request is never forwarded twice: a manager that is not the leader returns an error.
#[derive(Clone)]
pub(crate) struct ControlService {
    pub(crate) authorizer: Authorizer,
    pub(crate) here: LocalControl,
}

impl ControlService {
    /// Fails unless this manager is the leader. A leader that has lost its quorum reports that there is no leader;
    /// otherwise callers would retry it forever, since it still responds.
    fn leads(&self) -> Result<(), ControlError> {
        let leadership = self.here.raft.leadership();
        let state = leadership.borrow();
        if state.is_leader {
            return Ok(());
        }
        Err(match state.leader {
            Some(_) => ControlError::not_leader(),
            None => ControlError::no_leader(),
        })
    }

    async fn apply(&self, request: WriteRequest) -> Result<Written, ControlError> {
        self.leads()?;
        self.here.write(request).await
    }
}

fn invalid(error: wire::DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

#[async_impl::async_impl]
impl Control for ControlService {
    async fn write(
        &self,
        request: Request<pb::WriteRequest>,
    ) -> Result<Response<pb::WriteReply>, Status> {
        self.authorizer.manager(&request)?;
        let request = WriteRequest::try_from(request.into_inner()).map_err(invalid)?;
        Ok(Response::new((&self.apply(request).await).into()))
    }

    type WriteAllStream = BoxStream<'static, Result<pb::WriteAllReply, Status>>;

    async fn write_all(
        &self,
        request: Request<pb::WriteAllRequest>,
    ) -> Result<Response<Self::WriteAllStream>, Status> {
        self.authorizer.manager(&request)?;
        let service = Arc::new(self.clone());
        let answer = |(write, position): (pb::WriteRequest, u32)| {
            let (service, write) = (Arc::clone(&service), WriteRequest::try_from(write));
            async move {
                let result = match write {
                    Ok(write) => service.apply(write).await,
                    Err(error) => Err(ControlError::InvalidArgument(error.to_string())),
                };
                let reply = Some(pb::WriteReply::from(&result));
                Ok::<_, Status>(pb::WriteAllReply { position, reply })
            }
        };
        let writes = request.into_inner().writes.into_iter().zip(0..);
        let answers: FuturesUnordered<_> = writes.map(answer).collect();
        let answers: Self::WriteAllStream = Box::pin(answers);
        Ok(Response::new(answers))
    }

    async fn barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<pb::BarrierReply>, Status> {
        self.authorizer.manager(&request)?;
        let passed = self.here.raft.read_barrier().await;
        passed.map_err(|error| Status::unavailable(error.to_string()))?;
        let index = self.here.machine.view().index();
        Ok(Response::new(pb::BarrierReply { index }))
    }

    async fn format(
        &self,
        request: Request<pb::FormatRequest>,
    ) -> Result<Response<pb::FormatReply>, Status> {
        self.authorizer.manager(&request)?;
        // A hold may have come after the log has moved on.
        let reads = self.here.reads.load(std::sync::atomic::Ordering::SeqCst);
        let reads = reads.max(self.here.machine.view().format());
        Ok(Response::new(pb::FormatReply { reads }))
    }

    async fn call_provider(
        &self,
        request: Request<ProviderRequest>,
    ) -> Result<Response<ProviderAnswer>, Status> {
        self.authorizer.manager(&request)?;
        let answer = crate::providers::relay(&self.here, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|it| Status::failed_precondition(it.reason))
    }

    async fn query(
        &self,
        request: Request<pb::QueryRequest>,
    ) -> Result<Response<pb::QueryReply>, Status> {
        self.authorizer.manager(&request)?;
        let query = Query::try_from(request.into_inner()).map_err(invalid)?;
        let result = match self.leads() {
            Ok(()) => self.here.query(&query).await,
            Err(error) => Err(error),
        };
        Ok(Response::new((&result).into()))
    }
}
