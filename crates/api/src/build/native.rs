//! gRPC on the API's own connection, which Docker prefers to `POST /grpc`. Each call is admitted like any request.

use super::Builds;
use crate::ApiError;
use crate::body::Body;
use crate::router::Call;
use build_server::grpc;
use http::{Request, Response, header};
use http_body_util::BodyExt;
use std::sync::{Arc, OnceLock};

/// The services of one connection, from its first call on. Several calls make up a build.
#[derive(Clone, Default)]
pub(crate) struct Services(Arc<OnceLock<grpc::Handler>>);

pub(crate) fn call(call: Call) -> Result<Response<Body>, ApiError> {
    let server = Builds::server_of(&call.api)?;
    let kind = call.headers.get(header::CONTENT_TYPE);
    let is_grpc = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
    let Some(Services(services)) = call.grpc.filter(|_| is_grpc) else {
        return Err(ApiError::bad_request(
            "this is a method of gRPC: use HTTP/2 and the content type application/grpc",
        ));
    };
    let handler = services.get_or_init(|| server.handler(Box::new(call.api)));
    let mut request = Request::new(call.body.take());
    (*request.uri_mut(), *request.headers_mut()) = (call.uri, call.headers);
    let response = grpc::respond(handler, request);
    Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()))
}
