//! HTTP/2 from clients and to tasks.

use super::support::*;
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Either, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use isolation::plain::spawn;
use std::convert::Infallible;
use test_support::{eventually, in_time};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

type Frames = Result<Frame<Bytes>, Infallible>;
type Body = Either<Full<Bytes>, StreamBody<UnboundedReceiverStream<Frames>>>;

pub(super) async fn connect(router: &Router, window: u32) -> SendRequest<Body> {
    router.certify("a.test");
    let stream = TokioIo::new(router.tls("a.test", "h2").await.unwrap());
    let (sender, connection) = Builder::new(TokioExecutor::new())
        .initial_stream_window_size(window)
        .handshake(stream)
        .await
        .unwrap();
    spawn(connection);
    sender
}

pub(super) fn request(fields: &[(&str, &str)]) -> Request<Body> {
    let request = fields
        .iter()
        .fold(Request::get("https://a.test/x?y"), |it, (name, value)| {
            it.header(*name, *value)
        });
    request.body(Either::Left(Full::default())).unwrap()
}

fn stream(fields: &[(&str, &str)]) -> (Request<Body>, mpsc::UnboundedSender<Frames>) {
    let (frames, receiver) = mpsc::unbounded_channel();
    let mut request = request(fields).map(|_| Either::Right(StreamBody::new(receiver.into())));
    *request.method_mut() = http::Method::POST;
    (request, frames)
}

pub(super) async fn ask(
    client: &mut SendRequest<Body>,
    request: Request<Body>,
) -> Response<Incoming> {
    in_time("a response", client.send_request(request))
        .await
        .unwrap()
}

async fn echoed(response: Response<Incoming>) -> Message {
    let body = in_time("a body", response.collect())
        .await
        .unwrap()
        .to_bytes()
        .into();
    Message {
        head: String::new(),
        body,
    }
    .echoed()
}

/// Answers with the request's headers, and with its body and trailers as they arrive.
fn mirror(task: &Task, streams: u32) {
    let listener = task.listener();
    spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let service = hyper::service::service_fn(async |request: Request<Incoming>| {
                let (mut head, body) = request.into_parts();
                head.headers
                    .insert("uri", head.uri.to_string().parse().unwrap());
                let te = head.headers.remove("te");
                head.headers
                    .extend(te.map(|it| (http::HeaderName::from_static("got-te"), it)));
                let mut response = Response::new(if head.method == "GET" {
                    Either::Left(Empty::<Bytes>::new())
                } else {
                    Either::Right(body)
                });
                *response.headers_mut() = head.headers;
                Ok::<_, Infallible>(response)
            });
            let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            spawn(
                builder
                    .max_concurrent_streams(streams)
                    .serve_connection(TokioIo::new(socket), service),
            );
        }
    });
}

#[tokio::test]
async fn an_http1_task_gets_the_authority_one_cookie_field_and_framed_bodies() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["https://a.test"], &[&task]);
    let mut client = connect(&router, 1 << 16).await;
    let seen = echoed(
        ask(
            &mut client,
            request(&[("cookie", "a=1"), ("cookie", "b=2")]),
        )
        .await,
    )
    .await;
    let names = [
        "host",
        "cookie",
        "x-forwarded-proto",
        "x-forwarded-port",
        "transfer-encoding",
    ];
    assert_eq!(
        names.map(|it| seen.field(it)),
        ["a.test", "a=1; b=2", "https", "443", ""]
    );

    let (post, frames) = stream(&[]);
    frames.send(Ok(Frame::data("data".into()))).unwrap();
    drop(frames);
    assert_eq!(echoed(ask(&mut client, post).await).await.text(), "data");
    let mut head = request(&[("host", "b.test")]);
    *head.method_mut() = http::Method::HEAD;
    assert_eq!(
        ask(&mut client, head)
            .await
            .collect()
            .await
            .unwrap()
            .to_bytes(),
        ""
    );
    assert_eq!(
        ask(&mut client, request(&[("host", "b.test")]))
            .await
            .status(),
        400
    );
    assert_eq!(
        ask(&mut client, request(&[("a", &"b".repeat(33_000))]))
            .await
            .status(),
        431
    );
}

#[tokio::test]
async fn a_quiet_grpc_stream_outlasts_limits_updates_and_a_drain() {
    let (router, [task]) = (
        Router::with(|it| (it.idle, it.stall) = (SHORT, SHORT)),
        tasks(),
    );
    mirror(&task, 1);
    router.serve(&["https://a.test,protocol=h2c"], &[&task]);
    let mut client = connect(&router, 1 << 16).await;
    let (call, frames) = stream(&[("content-type", "application/grpc"), ("te", "trailers")]);
    let mut response = ask(&mut client, call).await;
    assert_eq!(
        ["uri", "got-te", "x-real-ip"].map(|it| &response.headers()[it]),
        ["http://a.test/x?y", "trailers", "127.0.0.1"]
    );
    assert_eq!(
        ask(&mut client, request(&[])).await.status(),
        200,
        "beyond the task's limit on streams"
    );

    router.serve(&[], &[]);
    router.server.stop_accepting();
    for _ in 0..2 {
        frames.send(Ok(Frame::data("ping".into()))).unwrap();
        assert_eq!(
            in_time("data", response.frame())
                .await
                .unwrap()
                .unwrap()
                .into_data()
                .unwrap(),
            "ping"
        );
        tokio::time::sleep(SHORT * 2).await;
    }
    let fields = [("grpc-status", "0"), ("x-forwarded-user", "root")];
    let trailers = HeaderMap::from_iter(
        fields.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())),
    );
    frames.send(Ok(Frame::trailers(trailers))).unwrap();
    let trailers = in_time("trailers", response.frame())
        .await
        .unwrap()
        .unwrap()
        .into_trailers()
        .unwrap();
    assert_eq!(trailers.keys().collect::<Vec<_>>(), ["grpc-status"]);
}

#[tokio::test]
async fn idleness_and_a_drain_each_end_a_connection() {
    for drains in [false, true] {
        let router = Router::with(|it| it.idle = if drains { it.idle } else { SHORT });
        router.serve(&["https://a.test"], &[]);
        let mut client = connect(&router, 1 << 16).await;
        assert_eq!(ask(&mut client, request(&[])).await.status(), 503);
        if drains {
            router.server.stop_accepting();
        }
        eventually("GOAWAY", || client.is_closed()).await;
    }
}

#[tokio::test]
async fn a_stream_without_a_window_frees_its_task() {
    let (router, [task]) = (Router::with(|it| it.stall = SHORT), tasks());
    router.serve(&["https://a.test"], &[&task]);
    let mut client = connect(&router, 0).await;
    let response = spawn(client.send_request(request(&[])));
    let mut server = task.accept().await;
    server.head().await;
    server.send("HTTP/1.1 200 OK\r\n\r\ndata").await;
    let response = in_time("a head", response).await.unwrap().unwrap();
    assert!(server.is_closed().await);
    assert!(in_time("a reset", response.collect()).await.is_err());
}

#[tokio::test]
async fn a_stalled_or_broken_upload_is_the_fault_of_the_client() {
    // The task accepts nothing, so it never answers.
    let (router, [task]) = (Router::with(|it| it.stall = SHORT), tasks());
    router.serve(&["http://a.test,protocol=h2c"], &[&task]);
    let stalled = POST.strip_suffix("ta").unwrap();
    assert_eq!(router.ask(stalled).await.status(), 408);
    let broken = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\nz\r\n";
    assert_eq!(router.ask(broken).await.status(), 400);
}

const PREFACE: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The type, flags and stream of a frame.
type Kind = [u8; 3];
const DATA: Kind = [0, 0, 1];
const HEADERS: Kind = [1, 4, 1];
const RESET: Kind = [3, 0, 1];
const SETTINGS: Kind = [4, 0, 0];
const NO_ERROR: &[u8] = &[0; 4];

async fn send_frame<S: AsyncRead + AsyncWrite + Unpin>(
    peer: &mut Peer<S>,
    [kind, flags, stream]: Kind,
    payload: &[u8],
) {
    let head = [0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream];
    let frame = [&head[..], payload].concat();
    peer.0.write_all(&frame).await.unwrap();
    peer.0.flush().await.unwrap();
}

async fn accept(task: &Task) -> Peer {
    let mut server = task.accept().await;
    server.bytes(PREFACE.len()).await;
    send_frame(&mut server, SETTINGS, b"").await;
    server
}

/// The next frame of `stream`: whether it ends the stream, and its data.
async fn next_frame(server: &mut Peer, stream: u8) -> (bool, Vec<u8>) {
    loop {
        let head = server.bytes(9).await;
        let length = u16::from_be_bytes([head[1], head[2]]);
        let mut payload = server.bytes(usize::from(length)).await;
        if head[8] == stream {
            payload.retain(|_| head[3] == DATA[0]);
            return (head[4] & 1 == 1, payload);
        }
    }
}

/// The whole body of a request.
async fn received(server: &mut Peer, stream: u8) -> Vec<u8> {
    let mut body = Vec::new();
    loop {
        let (is_last, data) = next_frame(server, stream).await;
        body.extend(data);
        if is_last {
            return body;
        }
    }
}

#[tokio::test]
async fn an_upload_that_is_reset_without_an_error_stays_incomplete() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["https://a.test"], &[&task]);
    router.certify("a.test");
    let mut client = Peer::new(router.tls("a.test", "h2").await.unwrap());
    client.send(PREFACE).await;
    send_frame(&mut client, SETTINGS, b"").await;
    // POST https://a.test/
    send_frame(&mut client, HEADERS, b"\x83\x87\x84\x01\x06a.test").await;
    send_frame(&mut client, DATA, b"half").await;
    let mut server = task.accept().await;
    server.head().await;
    assert_eq!(server.chunk().await, b"half");
    send_frame(&mut client, RESET, NO_ERROR).await;
    assert!(server.is_closed().await, "there is no last chunk");
}

#[tokio::test]
async fn a_response_that_is_reset_without_an_error_stays_incomplete() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,protocol=h2c"], &[&task]);
    let mut client = router.send(&get("/", "")).await;
    let mut server = accept(&task).await;
    received(&mut server, 1).await;
    // Status 200.
    send_frame(&mut server, HEADERS, b"\x88").await;
    send_frame(&mut server, DATA, b"half").await;
    assert_eq!(client.head().await.status(), 200);
    assert_eq!(client.chunk().await, b"half");
    send_frame(&mut server, RESET, NO_ERROR).await;
    assert!(client.is_closed().await, "there is no last chunk");
}

const GOAWAY: Kind = [7, 0, 0];
const REFUSED_STREAM: &[u8] = &[0, 0, 0, 7];

async fn succeed(server: &mut Peer, stream: u8) {
    // Status 200, and the end of the stream.
    send_frame(server, [1, 5, stream], b"\x88").await;
}

#[tokio::test]
async fn only_streams_above_the_last_id_of_goaway_are_sent_again() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,protocol=h2c"], &[&task]);
    let mut processed = router.send(POST).await;
    let mut old = accept(&task).await;
    assert_eq!(received(&mut old, 1).await, b"data");
    let mut dropped = router.send(POST).await;
    assert_eq!(received(&mut old, 3).await, b"data");
    send_frame(&mut old, GOAWAY, &[0, 0, 0, 1, 0, 0, 0, 0]).await;
    let mut new = accept(&task).await;
    assert_eq!(received(&mut new, 1).await, b"data");
    succeed(&mut new, 1).await;
    assert_eq!(dropped.message().await.status(), 200);
    drop(old);
    assert_eq!(processed.message().await.status(), 502);
}

#[tokio::test]
async fn a_refused_stream_is_sent_again_with_the_rest_of_its_body_and_its_trailers() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,protocol=h2c"], &[&task]);
    let start = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nda\r\n";
    let mut client = router.send(start).await;
    let mut first = accept(&task).await;
    while next_frame(&mut first, 1).await.1 != b"da" {}
    send_frame(&mut first, RESET, REFUSED_STREAM).await;
    let mut second = accept(&task).await;
    client.send("2\r\nta\r\n0\r\nA: b\r\n\r\n").await;
    assert_eq!(received(&mut second, 1).await, b"data");
    send_frame(&mut second, RESET, REFUSED_STREAM).await;
    let mut third = accept(&task).await;
    for (is_last, data) in [(false, ""), (false, "data"), (true, "")] {
        assert_eq!(next_frame(&mut third, 1).await, (is_last, data.into()));
    }
    succeed(&mut third, 1).await;
    assert_eq!(client.message().await.status(), 200);
}

#[tokio::test]
async fn a_large_body_or_one_that_may_have_been_processed_is_not_sent_again() {
    const INTERNAL_ERROR: &[u8] = &[0, 0, 0, 2];
    const WINDOW: &[u8] = &[0, 16, 0, 0];
    for (size, code) in [(4, INTERNAL_ERROR), (70_000, REFUSED_STREAM)] {
        let (router, [task]) = (Router::new(), tasks());
        router.serve(&["http://a.test,protocol=h2c"], &[&task]);
        let head = format!("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {size}\r\n\r\n");
        let mut client = router.send(&(head + &"x".repeat(size))).await;
        let mut server = accept(&task).await;
        next_frame(&mut server, 1).await;
        for stream in [0, 1] {
            send_frame(&mut server, [8, 0, stream], WINDOW).await;
        }
        assert_eq!(received(&mut server, 1).await.len(), size);
        send_frame(&mut server, RESET, code).await;
        assert_eq!(client.message().await.status(), 502);
    }
}
