//! The web server behind routes in tests. It speaks HTTP/1.1 and HTTP/2 on port 8000 or `$PORT`, and finishes its requests on SIGTERM.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::{conn::auto, graceful::GracefulShutdown};
use serde_json::{Map, json};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

/// Long enough that requests are in flight whenever a task stops.
const WORK: Duration = Duration::from_millis(10);

pub(crate) fn serve() -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let port = std::env::var("PORT").unwrap_or_else(|_| "8000".into());
        let listener = TcpListener::bind(format!("0.0.0.0:{port}")).await?;
        let connections = GracefulShutdown::new();
        let server = auto::Builder::new(TokioExecutor::new());
        loop {
            let (stream, _) = tokio::select! {
                accepted = listener.accept() => accepted?,
                _ = terminate.recv() => break,
            };
            stream.set_nodelay(true)?;
            let service = hyper::service::service_fn(answer);
            let connection = server.serve_connection_with_upgrades(TokioIo::new(stream), service);
            tokio::spawn(connections.watch(connection.into_owned()));
        }
        drop(listener);
        connections.shutdown().await;
        Ok(())
    })
}

/// Echoes a websocket's messages or a gRPC stream. `/broken` fails. Any other request gets its own description as JSON,
/// after N seconds if its path is `/sleep/N`.
async fn answer(request: Request<Incoming>) -> Result<Response<Either<Full<Bytes>, Incoming>>> {
    let response = Response::builder();
    if request.headers().contains_key("upgrade") {
        tokio::spawn(echo_messages(request));
        let response = response.status(101).header("connection", "upgrade");
        let response = response.header("upgrade", "websocket");
        return Ok(response.body(Either::Left(Full::default()))?);
    }
    if request
        .headers()
        .get("te")
        .is_some_and(|te| te == "trailers")
    {
        let response = response.header("content-type", "application/grpc");
        return Ok(response.body(Either::Right(request.into_body()))?);
    }
    if request.uri().path() == "/broken" {
        return Ok(response.status(500).body(Either::Left(Full::default()))?);
    }
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let seconds = head.uri.path().strip_prefix("/sleep/");
    let seconds = seconds.and_then(|it| it.parse().ok());
    tokio::time::sleep(seconds.map_or(WORK, Duration::from_secs)).await;
    let mut headers = Map::new();
    for (name, value) in &head.headers {
        headers.insert(name.to_string(), value.to_str()?.into());
    }
    let description = json!({
        "task": nix::unistd::gethostname()?.to_string_lossy(),
        "version": std::env::var("VERSION").ok(),
        "uri": head.uri.to_string(),
        "headers": headers,
        "body": String::from_utf8_lossy(&body),
    });
    let response = response.header("content-type", "application/json");
    Ok(response.body(Either::Left(description.to_string().into()))?)
}

async fn echo_messages(request: Request<Incoming>) -> Result<()> {
    let stream = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, None).await;
    while let Some(message) = socket.next().await {
        socket.send(message?).await?;
    }
    Ok(())
}
