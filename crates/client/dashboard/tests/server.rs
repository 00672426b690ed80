//! The server between a client and a scripted daemon, both of which write HTTP by hand.

use client::Host;
use dashboard::Dashboard;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use std::sync::Arc;
use tempfile::TempDir;
use test_support::in_time;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};

const OWN: &str = "Host: localhost:1\r\nOrigin: http://localhost:1";
/// The key of RFC 6455's example.
const UPGRADE: &str =
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";

struct Setup {
    dashboard: Arc<Dashboard>,
    address: String,
    daemon: UnixListener,
    /// The headers of a page that is signed in.
    signed: String,
    directory: TempDir,
}

/// Reads up to and including `end`.
async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end.as_bytes()) {
        bytes.push(in_time(end, stream.read_u8()).await.unwrap());
    }
    String::from_utf8(bytes).unwrap()
}

async fn head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    read_until(stream, "\r\n\r\n").await
}

fn code(dashboard: &Dashboard) -> String {
    let address = dashboard.new_address();
    json!({ "Code": address.split_once("/#code=").unwrap().1 }).to_string()
}

impl Setup {
    async fn new() -> Setup {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let host = Host::parse(socket.to_str().unwrap()).unwrap();
        let dashboard = Arc::new(Dashboard::bind(host, 0).await.unwrap());
        let served = Arc::clone(&dashboard);
        tokio::spawn(async move { served.serve().await });
        let mut setup = Setup {
            address: dashboard.new_address().split('/').nth(2).unwrap().into(),
            dashboard,
            daemon: UnixListener::bind(socket).unwrap(),
            signed: String::new(),
            directory,
        };
        let code = code(&setup.dashboard);
        let (_, session) = setup.call("POST /session", OWN, &code).await;
        let token = session["Token"].as_str().unwrap();
        setup.signed = format!("{OWN}\r\nAuthorization: Bearer {token}");
        setup
    }

    async fn send(&self, line: &str, headers: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        let length = body.len();
        let request =
            format!("{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    /// Returns the status and the JSON of a response of the server itself.
    async fn call(&self, line: &str, headers: &str, body: &str) -> (u16, Value) {
        let mut stream = self.send(line, headers, body).await;
        let head = head(&mut stream).await;
        let length = head.split_once("content-length: ").unwrap().1;
        let mut body = vec![0; length.lines().next().unwrap().parse().unwrap()];
        stream.read_exact(&mut body).await.unwrap();
        let json = serde_json::from_slice(&body).unwrap_or_default();
        (head[9..12].parse().unwrap(), json)
    }

    /// Accepts a connection as the daemon, and returns it with the head of its request.
    async fn answer(&self, response: &str) -> (UnixStream, String) {
        let (mut stream, _) = in_time("a request", self.daemon.accept()).await.unwrap();
        let request = head(&mut stream).await;
        stream.write_all(response.as_bytes()).await.unwrap();
        (stream, request)
    }

    /// Returns the request line of a websocket for `path` of the API.
    async fn ticket(&self, kind: &str, path: &str) -> String {
        let body = json!({ "Path": path }).to_string();
        let (_, answer) = self.call("POST /ticket", &self.signed, &body).await;
        format!("GET /{kind}?ticket={}", answer["Ticket"].as_str().unwrap())
    }

    async fn websocket(&self, line: &str) -> WebSocketStream<TcpStream> {
        let mut stream = self.send(line, &format!("{OWN}\r\n{UPGRADE}"), "").await;
        let head = head(&mut stream).await;
        assert!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        WebSocketStream::from_raw_socket(stream, Role::Client, None).await
    }
}

async fn next(socket: &mut WebSocketStream<TcpStream>) -> Message {
    in_time("a message", socket.next()).await.unwrap().unwrap()
}

async fn next_json(socket: &mut WebSocketStream<TcpStream>) -> Value {
    serde_json::from_str(next(socket).await.to_text().unwrap()).unwrap()
}

#[tokio::test]
async fn only_a_signed_in_browser_reaches_the_daemon() {
    let setup = Setup::new().await;
    assert!(setup.address.starts_with("127.0.0.1:"));
    let code = code(&setup.dashboard);
    assert_eq!(setup.call("POST /session", OWN, "{").await.0, 400);
    assert_eq!(setup.call("POST /session", OWN, &code).await.0, 200);
    assert_eq!(setup.call("POST /session", OWN, &code).await.0, 401);
    let guessed = format!("{OWN}\r\nAuthorization: Bearer guess");
    for line in [
        "GET /api/info",
        "POST /api/services/create",
        "GET /session",
        "POST /ticket",
        "GET /stream",
        "GET /terminal?ticket=guess",
    ] {
        for headers in [OWN, guessed.as_str()] {
            assert_eq!(setup.call(line, headers, "").await.0, 401, "{line}");
        }
    }
    let line = setup.ticket("stream", "/events").await;
    setup.websocket(&line).await;
    assert_eq!(setup.call(&line, OWN, "").await.0, 401);
    let elsewhere = r#"{"Path":"http://other.example/"}"#;
    let refused = setup.call("POST /ticket", &setup.signed, elsewhere).await;
    assert_eq!(refused.0, 400);
}

#[tokio::test]
async fn the_dashboard_refuses_foreign_hosts_and_origins() {
    let setup = Setup::new().await;
    let stream = setup.ticket("stream", "/events").await;
    for foreign in [
        "Host: page.example:1",
        "Host: page.example:1\r\nOrigin: http://page.example:1",
        "Host: localhost.page.example",
        "Host: localhost:1\r\nOrigin: http://localhost:2",
        "Host: localhost:1\r\nOrigin: null",
        "Host: localhost:1\r\nUpgrade: websocket",
    ] {
        let headers = setup.signed.replace(OWN, foreign);
        for line in ["GET /", "GET /api/info", "POST /session", stream.as_str()] {
            let (status, _) = setup.call(line, &headers, "").await;
            assert_eq!(status, 403, "{line} {foreign}");
        }
    }
    let page = head(&mut setup.send("GET /", "Host: 127.0.0.1:9", "").await).await;
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("text/html"));
    assert!(page.contains("script-src 'self';") && !page.contains("unsafe"));
}

#[tokio::test]
async fn a_response_of_the_daemon_is_never_a_page() {
    let setup = Setup::new().await;
    let headers = format!("{}\r\nCookie: of=another", setup.signed);
    for media_type in [
        "text/html",
        "application/json, text/html",
        "application/vnd.docker.a+xml",
    ] {
        let mut browser = setup.send("GET /api/a?b=%2F", &headers, "").await;
        let response = format!(
            "HTTP/1.1 302 Found\r\nContent-Type: {media_type}\r\nLocation: /b\r\nSet-Cookie: a=b\r\nConnection: close\r\n\r\n"
        );
        let (_daemon, request) = setup.answer(&response).await;
        assert!(request.starts_with("GET /a?b=%2F HTTP/1.1"), "{request}");
        let response = head(&mut browser).await;
        for name in ["authorization:", "origin:", "cookie:", "location:"] {
            assert!(
                !request.contains(name) && !response.contains(name),
                "{name}"
            );
        }
        for text in ["application/octet-stream", "nosniff", "sandbox"] {
            assert!(response.contains(text), "{response}");
        }
    }
}

#[tokio::test]
async fn responses_stream_and_a_missing_daemon_is_named() {
    let setup = Setup::new().await;
    let mut browser = setup.send("GET /api/events", &setup.signed, "").await;
    let (mut daemon, _) = setup.answer("HTTP/1.1 200 OK\r\n\r\nfirst").await;
    read_until(&mut browser, "first").await;
    daemon.write_all(b"second").await.unwrap();
    read_until(&mut browser, "second").await;

    let (answer, _) = tokio::join!(
        setup.call("GET /session", &setup.signed, ""),
        setup.answer("HTTP/1.1 200 OK\r\nContent-Length: 39\r\nConnection: close\r\n\r\n{\"Name\":\"ann\",\"Spec\":{\"Role\":\"viewer\"}}")
    );
    assert_eq!([&answer.1["User"], &answer.1["Role"]], ["ann", "viewer"]);

    std::fs::remove_file(setup.directory.path().join("socket")).unwrap();
    let (status, error) = setup.call("GET /api/info", &setup.signed, "").await;
    assert_eq!(status, 502);
    assert!(
        error["message"]
            .as_str()
            .unwrap()
            .contains("Cannot connect")
    );
    assert_eq!(setup.call("GET /session", &setup.signed, "").await.0, 200);
}

#[tokio::test]
async fn a_stream_has_its_status_first_and_ends_with_the_browser() {
    let setup = Setup::new().await;
    let line = setup.ticket("stream", "/events?since=1").await;
    let mut socket = setup.websocket(&line).await;
    let (mut daemon, request) = setup.answer("HTTP/1.1 200 OK\r\n\r\nevent").await;
    assert!(request.starts_with("GET /events?since=1 "), "{request}");
    assert_eq!(next_json(&mut socket).await, json!({"Status": 200}));
    assert_eq!(next(&mut socket).await, Message::binary(&b"event"[..]));
    drop(socket);
    assert!(in_time("the end", daemon.read_u8()).await.is_err());

    let line = setup.ticket("stream", "/events").await;
    let mut socket = setup.websocket(&line).await;
    let removed = "HTTP/1.1 401 Unauthorized\r\n\r\n{\"message\":\"removed\"}";
    drop(setup.answer(removed).await);
    let refusal = json!({"Status": 403, "Message": "removed"});
    assert_eq!(next_json(&mut socket).await, refusal);
    assert!(next(&mut socket).await.is_close());
}

#[tokio::test]
async fn a_terminal_carries_bytes_both_ways() {
    let setup = Setup::new().await;
    let line = setup.ticket("terminal", "/exec/e/start").await;
    let mut socket = setup.websocket(&line).await;
    let (mut daemon, _) = in_time("a request", setup.daemon.accept()).await.unwrap();
    let request = read_until(&mut daemon, r#"{"Tty":true}"#).await;
    assert!(request.starts_with("POST /exec/e/start "), "{request}");
    let upgraded = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n\xff";
    daemon.write_all(upgraded).await.unwrap();
    assert_eq!(next(&mut socket).await, Message::binary(vec![0xff_u8]));
    socket.send(Message::binary(&b"exit\r"[..])).await.unwrap();
    assert_eq!(read_until(&mut daemon, "\r").await, "exit\r");
    drop(daemon);
    assert!(next(&mut socket).await.is_close());
}

#[tokio::test]
async fn a_terminal_whose_process_does_not_read_ends_with_its_browser() {
    let setup = Setup::new().await;
    let line = setup.ticket("terminal", "/exec/e/start").await;
    let mut socket = setup.websocket(&line).await;
    let (mut daemon, _) = in_time("a request", setup.daemon.accept()).await.unwrap();
    read_until(&mut daemon, r#"{"Tty":true}"#).await;
    let upgraded = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
    daemon.write_all(upgraded).await.unwrap();
    // More than the socket's buffers hold.
    let paste = Message::binary(vec![b'x'; 4 << 20]);
    socket.send(paste).await.unwrap();
    socket.close(None).await.unwrap();
    assert!(next(&mut socket).await.is_close());
}
