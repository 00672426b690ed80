//! `POST /grpc` and `POST /session`, which hand their connection to the build server.

use super::Builds;
use crate::ApiError;
use crate::body::Body;
use crate::hijack::switching_to;
use crate::router::Call;
use build_server::NewSession;
use http::{Response, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;

pub(crate) fn grpc(call: Call) -> Result<Response<Body>, ApiError> {
    let (server, api) = (Builds::server_of(&call.api)?, call.api.clone());
    upgrade(call, |io| {
        build_server::grpc::serve(Box::new(io), server.handler(Box::new(api)))
    })
}

pub(crate) fn session(call: Call) -> Result<Response<Body>, ApiError> {
    let session = NewSession::new(Builds::server_of(&call.api)?, &call.headers)?;
    upgrade(call, |io| session.serve(io))
}

/// Accepts the upgrade to HTTP/2 and passes the connection to `serve`.
fn upgrade<F: Future<Output = ()> + Send>(
    call: Call,
    serve: impl FnOnce(TokioIo<Upgraded>) -> F + Send + 'static,
) -> Result<Response<Body>, ApiError> {
    let is_asked = call
        .headers
        .get(header::UPGRADE)
        .is_some_and(|protocol| protocol == "h2c");
    let Some(upgrade) = call.upgrade.filter(|_| is_asked) else {
        return Err(ApiError::bad_request(
            "no upgrade proto in request: send `Connection: Upgrade` and `Upgrade: h2c`",
        ));
    };
    isolation::spawn(async move {
        if let Ok(stream) = upgrade.await {
            serve(TokioIo::new(stream)).await;
        }
    });
    Ok(switching_to("h2c"))
}
