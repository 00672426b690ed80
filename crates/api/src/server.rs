//! The HTTP server, which serves connections of any transport.

use crate::address::LenientConnection;
use crate::backend::{Host, Swarm, VolumeBackups, Volumes};
use crate::body::{self, Body};
use crate::events::EventHub;
use crate::hijack::Connection;
use crate::login::Login;
use crate::peer::Peer;
use crate::refusal::RejectionRewriter;
use crate::routes::routing::counters::SharedSums;
use crate::{ApiError, Quota, router, version};
use futures_util::{Stream, StreamExt, TryStreamExt, future, stream};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use images::Images;
use model::Actor;
use model::control::{ControlError, Write, Written};
use model::user::Fingerprint;
use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The grace period for requests in progress at shutdown. It is needed because following streams never end.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// A pause after the process ran out of file descriptors, so that accepting does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The open connections of one user. Each holds a descriptor and is confirmed with the leader. `docker stats` opens
/// one for each container.
const MAX_USER_CONNECTIONS: usize = 256;

/// The backends that the API serves. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    /// The swarm.
    pub swarm: Arc<dyn Swarm>,
    /// This host's volumes.
    pub volumes: Arc<dyn Volumes>,
    /// This host's side of backups of volumes. A deployer's requests lack it.
    pub volume_backups: Option<Arc<dyn VolumeBackups>>,
    /// This host.
    pub host: Arc<dyn Host>,
    /// The engine that runs this host's containers. Without it, cluster and image routes still work, and need no root.
    pub engine: Option<engine::Engine>,
    /// The image builder, which needs the engine.
    pub builds: Option<crate::Builds>,
    /// This host's images.
    pub images: Images,
    /// The images that clients have just looked up in a registry.
    pub lookups: crate::Lookups,
    /// This host's audit log.
    pub audit: crate::HostAudit,
    /// The event hub.
    pub events: EventHub,
    /// The caller of the request that is being handled. The router sets it when it admits the request.
    pub actor: Arc<Actor>,
    /// The router sets them if the request has an ID.
    pub write_ids: Option<Arc<crate::WriteIds>>,
}

impl Api {
    /// Applies a change on the leader in the caller's name.
    pub(crate) async fn write(&self, write: Write) -> Result<Written, ControlError> {
        let actor = Arc::clone(&self.actor);
        match &self.write_ids {
            Some(ids) => ids.write(&*self.swarm, actor, write).await,
            None => self.swarm.write(actor, write).await,
        }
    }
}

/// Serves `api` on `listener` until `stop`.
pub async fn serve(api: Api, listener: UnixListener, stop: CancellationToken) {
    let accepted = stream::poll_fn(|cx| {
        listener
            .poll_accept(cx)
            .map_ok(|(stream, _)| stream)
            .map(Some)
    });
    serve_connections(api, accepted, Peer::Client, stop).await;
}

/// Serves `api` on `connections` until `stop`. Every connection is treated as coming from `peer`.
pub async fn serve_connections<C>(
    api: Api,
    connections: impl Stream<Item = io::Result<C>>,
    peer: Peer,
    stop: CancellationToken,
) where
    C: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    serve_peers(api, connections.map_ok(|stream| (stream, None)), peer, stop).await;
}

/// Serves users until `stop`. Each connection comes with the client certificate that TLS has verified. `changes`
/// announces that a user may have changed.
pub async fn serve_users<C, T: Send + Sync + 'static>(
    api: Api,
    connections: impl Stream<Item = io::Result<(C, Fingerprint)>>,
    changes: watch::Receiver<T>,
    stop: CancellationToken,
) where
    C: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut quota = Quota::new(MAX_USER_CONNECTIONS);
    let logins = connections.try_filter_map(|accepted| {
        let (_, Fingerprint(certificate)) = accepted;
        let login = quota.take(certificate).map(|share| {
            let (changes, stop) = (changes.clone(), stop.clone());
            let (stream, login) = Login::start(api.clone(), accepted, share, changes, stop);
            (stream, Some(login))
        });
        if login.is_none() {
            tracing::info!("a connection was closed, because its user has too many");
        }
        future::ok(login)
    });
    serve_peers(api.clone(), logins, Peer::User, stop.clone()).await;
}

async fn serve_peers<C>(
    api: Api,
    connections: impl Stream<Item = io::Result<(C, Option<Arc<Login>>)>>,
    peer: Peer,
    stop: CancellationToken,
) where
    C: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut server = auto::Builder::new(TokioExecutor::new());
    if peer == Peer::Client {
        server
            .http2()
            .max_concurrent_streams(build_server::grpc::MAX_CALLS);
    }
    let graceful = GracefulShutdown::new();
    let sums = SharedSums::default();
    let mut connections = pin!(connections);
    loop {
        let (stream, login) = tokio::select! {
            () = stop.cancelled() => break,
            Some(accepted) = connections.next() => match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
        };
        let connection = Connection::new(stream);
        spawn_connection(
            &server,
            &graceful,
            api.clone(),
            peer,
            connection,
            login,
            sums.clone(),
        );
    }
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, graceful.shutdown()).await;
}

/// Not generic, so that the HTTP server is compiled once for all transports.
fn spawn_connection(
    server: &auto::Builder<TokioExecutor>,
    graceful: &GracefulShutdown,
    api: Api,
    peer: Peer,
    connection: Connection,
    login: Option<Arc<Login>>,
    sums: SharedSums,
) {
    let served = Arc::new(AtomicBool::new(false));
    let stream = RejectionRewriter::new(
        LenientConnection::new(TokioIo::new(connection.clone())),
        Arc::clone(&served),
    );
    let grpc = crate::build::native::Services::default();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let own = (request.version() <= http::Version::HTTP_11).then(|| connection.clone());
        if let Some(own) = &own {
            own.set_handling(true);
            request.extensions_mut().insert(own.clone());
        } else {
            request.extensions_mut().insert(grpc.clone());
        }
        if let Some(login) = &login {
            request.extensions_mut().insert(Arc::clone(login));
        }
        request.extensions_mut().insert(sums.clone());
        served.store(true, Ordering::Release);
        let api = api.clone();
        async move {
            let response = answer(api, peer, request).await;
            own.inspect(|own| own.set_handling(false));
            Ok::<_, Infallible>(response)
        }
    });
    let connection = server
        .serve_connection_with_upgrades(stream, service)
        .into_owned();
    let connection = graceful.watch(connection);
    isolation::plain::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an API connection ended");
        }
    });
}

async fn answer(api: Api, peer: Peer, request: Request<Incoming>) -> Response<Body> {
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let routed = isolation::catch_async(router::route(api, peer, request)).await;
    let routed = routed.unwrap_or_else(|panicked| {
        tracing::error!(%method, path, "a request ended in a panic");
        Err(ApiError::internal(panicked.to_string()))
    });
    let mut response = routed.map(|it| it.map(body::isolated)).unwrap_or_else(|error| {
        tracing::debug!(%method, path, status = error.status.as_u16(), %error, "request refused");
        error.response()
    });
    version::add_headers(response.headers_mut());
    response
}
