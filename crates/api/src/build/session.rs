//! `POST /session`: a connection on which the daemon makes gRPC calls and the client serves them.

use super::{Builds, report};
use crate::ApiError;
use crate::body::Body;
use crate::hijack::switching_to;
use crate::router::Call;
use builder::Error;
use buildkit::grpc::{self, Channel, Input, Io, Output};
use buildkit::proto::Empty;
use buildkit::{Status, names};
use http::{HeaderMap, Response, header};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The interval between health checks. A client whose machine has disappeared never closes the connection.
const HEALTH_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout of a health check. On a slow link, the response queues behind the build context.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);
/// The buffer size in bytes between a writer and the call that carries its data: a few messages.
pub(super) const PIPE: usize = 512 << 10;

/// An open session.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) channel: Channel,
    /// Identical in all sessions for the same directory; may be empty.
    pub(super) key: String,
    pub(super) closed: CancellationToken,
}

pub(crate) fn open(call: Call) -> Result<Response<Body>, ApiError> {
    let builds = Builds::of(&call.api)?;
    let names = id_and_key(&builds, &call.headers)?;
    upgrade(call, |io| keep(builds, names, io))
}

/// `Control/Session`: a session tunnelled through a call. Bake uses it for a directory that several targets share.
pub(super) async fn tunnel(
    builds: Builds,
    metadata: &HeaderMap,
    mut input: Input,
    output: Output,
) -> Result<(), Status> {
    let names = id_and_key(&builds, metadata).map_err(report::status)?;
    let (near, far) = tokio::io::duplex(PIPE);
    let (mut reader, mut writer) = tokio::io::split(far);
    tokio::select! {
        () = keep(builds, names, Box::new(near)) => Ok(()),
        ended = input.copy_to(&mut writer) => ended,
        ended = output.copy_from(&mut reader) => ended,
    }
}

fn id_and_key(builds: &Builds, headers: &HeaderMap) -> Result<[String; 2], Error> {
    let [id, key] = [names::SESSION_ID, names::SESSION_KEY].map(|name| {
        let value = headers
            .get(name)
            .map(|value| String::from_utf8_lossy(value.as_bytes()));
        value.unwrap_or_default().into_owned()
    });
    if id.is_empty() || builds.sessions.get(&id).is_some() {
        return Err(Error::invalid(format!(
            "a session needs a unique id in the header {}",
            names::SESSION_ID
        )));
    }
    Ok([id, key])
}

/// Keeps the session registered for builds until this future completes.
async fn keep(builds: Builds, [id, key]: [String; 2], io: Box<dyn Io>) {
    let Ok((channel, connection)) = grpc::connect(io).await else {
        return;
    };
    let closed = CancellationToken::new();
    let _closes = closed.clone().drop_guard();
    let link = Link {
        channel: channel.clone(),
        key,
        closed,
    };
    if let Ok(_registration) = builds.sessions.register(&id, link) {
        tokio::select! {
            () = connection => {}
            () = until_unresponsive(channel) => {}
        }
    }
}

/// Completes when the client stops responding. An error response counts as a response.
async fn until_unresponsive(channel: Channel) {
    loop {
        sleep(HEALTH_INTERVAL).await;
        let answer = channel.unary::<Empty>(names::HEALTH, &Empty {});
        if timeout(HEALTH_TIMEOUT, answer).await.is_err() {
            return;
        }
    }
}

/// Accepts the upgrade to HTTP/2 and passes the connection to `serve`.
pub(super) fn upgrade<F: Future<Output = ()> + Send>(
    call: Call,
    serve: impl FnOnce(Box<dyn Io>) -> F + Send + 'static,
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
    tokio::spawn(async move {
        if let Ok(stream) = upgrade.await {
            serve(Box::new(TokioIo::new(stream))).await;
        }
    });
    Ok(switching_to("h2c"))
}
