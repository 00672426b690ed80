//! The gRPC service for requests that followers forward to the leader.

use super::LocalControl;
use super::forward::NOT_LEADING;
use crate::auth::Authorizer;
use model::control::{ControlError, Query, WriteRequest};
use tonic::{Request, Response, Status};
use wire::pb::control as pb;
use wire::pb::control::control_server::Control;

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
        let text = match state.leader {
            Some(_) => NOT_LEADING,
            None => ControlError::NO_LEADER,
        };
        Err(ControlError::Unavailable(text.into()))
    }
}

fn invalid(error: wire::DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Control for ControlService {
    async fn write(
        &self,
        request: Request<pb::WriteRequest>,
    ) -> Result<Response<pb::WriteReply>, Status> {
        self.authorizer.manager(&request)?;
        let request = WriteRequest::try_from(request.into_inner()).map_err(invalid)?;
        let result = match self.leads() {
            Ok(()) => self.here.write(request).await,
            Err(error) => Err(error),
        };
        Ok(Response::new((&result).into()))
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
        let reads = wire::log::formats::NEWEST;
        Ok(Response::new(pb::FormatReply { reads }))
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
