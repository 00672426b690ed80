//! Checks that a new task answers as a route expects, on the path that this host's router takes to it.

use crate::upstream::socket;
use http::Request;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use model::route::Route;
use model::routing::Egress;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a connection may take. The task is on this host, and a lost first packet is sent again only after this time.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// How long an answer may take. Many applications load their code with the first request.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// The most bytes that are read to find the final status line. Only interim responses can precede that line.
const MAX_HEAD_BYTES: u64 = 32 << 10;
/// The preface of HTTP/2, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SETTINGS: u8 = 4;
const AGENT: &str = "starling-readiness";

/// Checks that the task at `address` answers as `route` expects. If the route lacks the option `ready`, any answer in the
/// route's protocol suffices.
///
/// # Errors
/// The error says what the task did instead, and what to do about it. It quotes nothing that the task has sent.
pub async fn reach(egress: &Egress, address: IpAddr, route: &Route) -> Result<(), String> {
    let (port, to) = (route.port, SocketAddr::new(address, route.port));
    let connect = async { timeout(CONNECT_LIMIT, socket(egress, to)?.connect(to)).await? };
    let stream = connect.await.map_err(|error| match error.kind() {
        ErrorKind::ConnectionRefused => format!(
            "port {port} refuses connections: listen on 0.0.0.0:{port}, or correct the route's port"
        ),
        _ => format!("port {port} cannot be reached ({error}): see 'starling swarm doctor'"),
    })?;
    let host = route.host.replacen('*', "ready", 1);
    let ask = async {
        match (&route.ready, route.h2c) {
            (Some(path), true) => over_http2(stream, &host, path, route.https).await,
            (None, true) => greet(stream).await,
            _ if route.tls => {
                let stream = crate::upstream::tls::connect(address, stream).await;
                over_http1(stream.map_err(|_| ErrorKind::InvalidData)?, &host, route).await
            }
            (_, false) => over_http1(stream, &host, route).await,
        }
    };
    let protocol = if route.h2c {
        "h2c"
    } else if route.tls {
        "HTTPS"
    } else {
        "HTTP/1.1"
    };
    match (timeout(ANSWER_LIMIT, ask).await, &route.ready) {
        (Err(_), _) => Err(format!("port {port} gives no answer in {ANSWER_LIMIT:?}")),
        (Ok(Err(error)), _) if error.kind() == ErrorKind::InvalidData => Err(format!(
            "port {port} does not speak {protocol}: correct the route's port or protocol"
        )),
        // Servers for websockets alone close the connection after any other request.
        (Ok(_), None) if !route.h2c => Ok(()),
        (Ok(Err(_)), _) => Err(format!("port {port} gives no answer in {protocol}")),
        (Ok(Ok(200..400)), _) => Ok(()),
        (Ok(Ok(status)), path) => Err(format!(
            "{} on port {port} answers {status}: see the task's log",
            path.as_deref().unwrap_or("/")
        )),
    }
}

/// Whether packets pass between this host's router and a task. A refused connection also shows that they do.
pub async fn answers(egress: &Egress, to: SocketAddr) -> bool {
    let connect = async { timeout(CONNECT_LIMIT, socket(egress, to)?.connect(to)).await? };
    let outcome: io::Result<TcpStream> = connect.await;
    outcome
        .err()
        .is_none_or(|it| it.kind() == ErrorKind::ConnectionRefused)
}

fn scheme(https: bool) -> &'static str {
    if https { "https" } else { "http" }
}

async fn over_http1(
    mut stream: impl crate::client::Transport,
    host: &str,
    route: &Route,
) -> io::Result<u16> {
    let (method, path) = match &route.ready {
        Some(path) => ("GET", path.as_str()),
        None => ("OPTIONS", route.task_path()),
    };
    let scheme = scheme(route.https);
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {AGENT}\r\nX-Forwarded-Proto: {scheme}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut stream = BufReader::new(stream.take(MAX_HEAD_BYTES));
    loop {
        let mut start = [0; 12];
        // The first byte tells most other protocols apart, whose answers may be shorter than a status line.
        stream.read_exact(&mut start[..1]).await?;
        if start[0] != b'H' {
            return Err(ErrorKind::InvalidData.into());
        }
        stream.read_exact(&mut start[1..]).await?;
        let digits = start.strip_prefix(b"HTTP/1.").map(|it| &it[2..]);
        match digits.and_then(|it| str::from_utf8(it).ok()?.parse::<u16>().ok()) {
            None => return Err(ErrorKind::InvalidData.into()),
            Some(status @ 200..) => return Ok(status),
            Some(_) => {}
        }
        // The rest of an interim response ends with an empty line.
        stream.read_until(b'\n', &mut Vec::new()).await?;
        while stream.read_until(b'\n', &mut Vec::new()).await? > 2 {}
    }
}

/// Checks that the task speaks HTTP/2. Every such server begins by sending its settings, so this needs no request, which a
/// gRPC server might reject.
async fn greet(mut stream: TcpStream) -> io::Result<u16> {
    stream.write_all(PREFACE).await?;
    let mut start = [0; 4];
    stream.read_exact(&mut start).await?;
    match start {
        [0, _, _, SETTINGS] => Ok(200),
        _ => Err(ErrorKind::InvalidData.into()),
    }
}

async fn over_http2(stream: TcpStream, host: &str, path: &str, https: bool) -> io::Result<u16> {
    let request = Request::get(format!("http://{host}{path}"))
        .header("user-agent", AGENT)
        .header("x-forwarded-proto", scheme(https));
    let request = request.body(String::new()).map_err(io::Error::other)?;
    let opened = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (mut sender, connection) = opened.map_err(io::Error::other)?;
    let ask = async move { sender.send_request(request).await.map(|it| it.status()) };
    let (status, _) = tokio::join!(ask, connection);
    status.map(u16::from).map_err(io::Error::other)
}
