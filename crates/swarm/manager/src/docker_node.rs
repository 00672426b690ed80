//! Answers a Docker daemon that tries to join this swarm.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;

const REFUSAL: &str = "this is a Starling swarm, which Docker's hosts cannot join: install Starling on this host, and run 'starling swarm join'";

/// The first service that Docker calls when it joins. It refuses every call, and Docker shows the text to its user.
#[derive(Clone)]
pub(crate) struct SwarmkitCa;

impl NamedService for SwarmkitCa {
    const NAME: &'static str = "docker.swarmkit.v1.CA";
}

impl tower::Service<Request<Body>> for SwarmkitCa {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<Body>) -> Self::Future {
        ready(Ok(Status::failed_precondition(REFUSAL).into_http()))
    }
}
