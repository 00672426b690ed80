//! Limits on time and on connections.

use super::support::*;
use socket2::{SockFilter, SockRef};
use test_support::in_time;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

const ROUTE: &[&str] = &["http://a.test"];

#[tokio::test]
async fn slow_handshakes_and_heads_are_cut_but_not_the_pause_between_requests() {
    let router = Router::with(|it| (it.handshake, it.head) = (SHORT, SHORT * 5));
    router.serve(ROUTE, &[]);
    let mut kept = router.connect().await;
    assert_eq!(kept.ask(&get("/", "")).await.status(), 503);
    assert!(
        Peer::new(tokio::net::TcpStream::connect(router.https).await.unwrap())
            .is_closed()
            .await
    );
    assert!(router.connect().await.is_closed().await);
    assert_eq!(kept.ask(&get("/", "")).await.status(), 503);
    kept.send("GET / HTTP/1.1\r\nA: ").await;
    in_time("the end of a head that keeps growing", async {
        while kept.0.write_all(b"b").await.is_ok() {
            sleep(SHORT / 4).await;
        }
    })
    .await;
}

#[tokio::test]
async fn quiet_responses_and_websockets_outlast_all_limits() {
    let (router, [task]) = (
        Router::with(|it| (it.idle, it.stall, it.head) = (SHORT, SHORT, SHORT * 5)),
        tasks(),
    );
    router.serve(ROUTE, &[&task]);
    let (mut socket, mut socket_server) =
        (router.send(&get("/", UPGRADE)).await, task.accept().await);
    socket_server.head().await;
    socket_server
        .send(&format!("HTTP/1.1 101 OK\r\n{UPGRADE}\r\n"))
        .await;
    socket.head().await;
    let (mut events, mut server) = (router.send(&get("/", "")).await, task.accept().await);
    server.head().await;
    server
        .send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
        .await;
    events.head().await;

    sleep(SHORT * 7).await;
    socket.send("ping\n").await;
    assert_eq!(socket_server.line().await, "ping\n");
    server.send("data: 1\n\n").await;
    assert_eq!(events.chunk().await, b"data: 1\n\n");
    drop(server);
    assert_eq!(events.chunk().await, b"");
    assert!(events.is_closed().await, "it is idle now");
}

#[tokio::test]
async fn a_stalled_body_and_a_stalled_reader_free_their_task() {
    let (router, [task]) = (Router::with(|it| it.stall = SHORT), tasks());
    router.serve(ROUTE, &[&task]);
    let mut client = router.send(POST.strip_suffix("ta").unwrap()).await;
    let mut server = task.accept().await;
    assert_eq!(client.message().await.status(), 408);
    server.head().await;
    assert_eq!(server.bytes(2).await, b"da");
    assert!(server.is_closed().await);

    let _client = router.send(&get("/", "")).await;
    let mut server = task.accept().await;
    server.head().await;
    server.send("HTTP/1.1 200 OK\r\n\r\n").await;
    in_time("the end", async {
        while server.0.write_all(&[0; 1 << 16]).await.is_ok() {}
    })
    .await;
}

#[tokio::test]
async fn a_client_that_leaves_ends_its_request() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(ROUTE, &[&task]);
    let (client, mut server) = (router.send(&get("/", "")).await, task.accept().await);
    server.head().await;
    drop(client);
    assert!(server.is_closed().await);
}

#[tokio::test]
async fn connections_beyond_the_limit_are_closed() {
    let router = Router::with(|it| it.connections = 1);
    router.serve(ROUTE, &[]);
    let mut first = router.connect().await;
    assert!(router.connect().await.is_closed().await);
    assert_eq!(first.ask(POST).await.status(), 503);
    drop(first);
    router.server.wait_drained(test_support::DEADLINE);
    assert_eq!(router.ask(POST).await.status(), 503);
}

/// More bytes than the kernel's buffers hold.
const LARGE: usize = 20 << 20;

/// Sends a large request, and returns the response's status.
async fn upload(router: &Router) -> u16 {
    let head = format!("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {LARGE}\r\n\r\n");
    let (reader, mut writer) = router.send(&head).await.0.into_inner().into_split();
    isolation::plain::spawn(async move {
        let _ = writer.write_all(&vec![0; LARGE]).await;
        writer.forget();
    });
    let mut client = Peer::new(tokio::io::join(reader, tokio::io::sink()));
    client.message().await.status()
}

/// Makes the kernel drop each packet for this connection, as if the host were dead.
fn die(server: &Peer) {
    let drop_all = SockFilter::new(6, 0, 0, 0);
    let socket = SockRef::from(server.0.get_ref());
    socket.attach_filter(&[drop_all]).unwrap();
}

#[tokio::test]
async fn a_task_that_reads_nothing_is_not_a_dead_host() {
    let (router, [task]) = (Router::with(|it| it.silence = SHORT * 5), tasks());
    router.serve(ROUTE, &[&task]);
    let busy = async {
        let mut server = task.accept().await;
        sleep(SHORT * 17).await;
        assert_eq!(server.message().await.body.len(), LARGE);
        server.send(OK).await;
    };
    assert_eq!(tokio::join!(upload(&router), busy).0, 200);
}

#[tokio::test]
async fn a_dead_host_is_noticed_whether_its_window_is_open_or_closed() {
    let (router, [task]) = (Router::with(|it| it.silence = SHORT), tasks());
    router.serve(ROUTE, &[&task]);
    let mut client = router.send(POST.strip_suffix("ta").unwrap()).await;
    let mut server = task.accept().await;
    server.head().await;
    die(&server);
    client.send("ta").await;
    assert_eq!(client.message().await.status(), 504);

    let dying = async {
        let server = task.accept().await;
        sleep(SHORT * 2).await;
        die(&server);
        server
    };
    assert_eq!(tokio::join!(upload(&router), dying).0, 504);
}
