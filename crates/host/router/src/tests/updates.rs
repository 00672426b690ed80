//! Updates, the drain, counters and the access log.

use super::support::*;
use model::routing::{RouterUpdate, RoutingKey};
use test_support::{DEADLINE, eventually};

#[tokio::test]
async fn connections_wait_for_the_first_update_and_outlive_later_ones() {
    let (router, [task]) = (Router::with(|it| it.threads = 2), tasks());
    let mut client = router.send(&get("/", "")).await;
    router.serve(&["http://a.test", "https://b.test"], &[&task]);
    router.certify("b.test");
    let mut server = task.accept().await;
    server.head().await;
    assert!(router.tls("b.test", "h2").await.is_ok());

    let mut update = RouterUpdate::default();
    update
        .routing
        .removed
        .push(RoutingKey::Certificate("b.test".into()));
    router.server.apply(update);
    assert!(router.tls("b.test", "h2").await.is_err());

    let mut update = RouterUpdate::default();
    update.routing.complete = true;
    router.server.apply(update);
    server.send(OK).await;
    assert_eq!(client.message().await.text(), "ok");
    assert_eq!(client.ask(&get("/", "")).await.status(), 404);
    assert_eq!(router.server.counters(), []);
}

#[tokio::test]
async fn a_drain_closes_a_connection_only_after_its_next_response() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["http://a.test"], &[]);
    let mut client = router.connect().await;
    assert_eq!(client.ask(POST).await.field("connection"), "");
    router.server.stop_accepting();
    router.server.wait_drained(SHORT);
    router.serve(&["http://a.test"], &[&task]);
    let response = client.ask(POST).await;
    assert_eq!(
        (response.status(), &*response.field("connection")),
        (200, "close")
    );
    assert!(client.is_closed().await);
    drop(client);
    let began = std::time::Instant::now();
    router.server.wait_drained(DEADLINE);
    assert!(began.elapsed() < DEADLINE);
}

#[tokio::test]
async fn a_router_that_refuses_requests_finishes_only_the_running_ones() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test"], &[]);
    let mut idle = router.connect().await;
    idle.ask(POST).await;
    router.serve(&["http://a.test"], &[&task]);
    let mut late = router.send("GET / HTTP/1.1\r\n").await;
    let mut running = router.send(&get("/", "")).await;
    let mut server = task.accept().await;
    server.head().await;
    let mut socket = router.send(&get("/", UPGRADE)).await;
    let mut tunnel = task.accept().await;
    tunnel.head().await;
    let switches = format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\n");
    tunnel.send(&switches).await;
    assert_eq!(socket.head().await.status(), 101);

    router.server.stop_accepting();
    router.server.refuse_requests();
    assert!(idle.is_closed().await);
    assert_eq!(late.ask("Host: a.test\r\n\r\n").await.status(), 503);
    server.send(OK).await;
    assert_eq!(running.message().await.text(), "ok");
    socket.send("hi").await;
    assert_eq!(tunnel.bytes(2).await, b"hi");
}

#[tokio::test]
async fn a_successor_takes_over_the_listener() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let start = || {
        crate::Server::with_limits(
            vec![listener.try_clone().unwrap()],
            Vec::new(),
            Box::new(std::io::sink()),
            crate::Limits::default(),
        )
        .unwrap()
    };
    let (old, new) = (start(), start());
    old.apply(RouterUpdate::default());
    old.stop_accepting();
    old.apply(RouterUpdate::default());
    let mut client = Peer::new(
        tokio::net::TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap(),
    );
    client.send(POST).await;
    new.apply(web(&["http://a.test"], &[], &[]));
    assert_eq!(client.message().await.status(), 503);
}

#[tokio::test]
async fn counters_survive_updates_and_the_log_has_no_query_or_credentials() {
    let (router, [task]) = (Router::with(|it| it.threads = 2), tasks());
    task.echo();
    router.serve(&["http://a.test/api"], &[]);
    router.ask(&get("/api/unlogged", "")).await;
    router.serve(&["http://a.test/api,log"], &[&task]);
    let response = router
        .ask(&get(
            "/api/x?token=hidden",
            "Authorization: hidden\r\nCookie: hidden\r\n",
        ))
        .await;
    let [counters] = &router.server.counters()[..] else {
        panic!("one route")
    };
    assert_eq!(
        (&*counters.service, &*counters.route, counters.responses),
        ("web", "a.test/api", [0, 1, 0, 0, 1])
    );
    assert_eq!(counters.latency.iter().sum::<u64>(), 2);

    eventually("a line", || !router.log.text().is_empty()).await;
    assert!(!router.log.text().contains("hidden"));
    let entry: serde_json::Value = serde_json::from_str(&router.log.text()).unwrap();
    assert_eq!(
        ["path", "client", "task"].map(|it| &entry[it]),
        ["/api/x", "127.0.0.1", "task0"]
    );
    assert_eq!(
        [&entry["status"], &entry["bytes"]],
        [200, response.body.len()]
    );
}

#[test]
fn a_log_that_cannot_be_written_drops_lines() {
    use crate::access_log::{AccessLog, QUEUE_LINES};
    let (reader, writer) = std::io::pipe().unwrap();
    let log = AccessLog::start(Box::new(writer)).unwrap();
    let entry = serde_json::json!({ "path": "a".repeat(1000) });
    (0..2 * QUEUE_LINES).for_each(|_| log.write(&entry));
    drop(log);
    let lines = std::io::read_to_string(reader).unwrap().lines().count();
    assert!((QUEUE_LINES..2 * QUEUE_LINES).contains(&lines), "{lines}");
}

#[tokio::test]
async fn a_removed_service_loses_its_tasks() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    let mut update = web(&["http://a.test"], &[&task], &[]);
    router.server.apply(update.clone());
    let mut removal = RouterUpdate::default();
    removal
        .routing
        .removed
        .push(RoutingKey::Service("web".into()));
    router.server.apply(removal);
    assert_eq!(router.ask(POST).await.status(), 404);
    update.backends.clear();
    router.server.apply(update);
    assert_eq!(router.ask(POST).await.status(), 503);
}

#[tokio::test]
async fn progress_grows_with_the_items_of_updates() {
    let router = Router::new();
    router.serve(&["http://a.test"], &[]);
    let before = router.server.progress();
    assert_eq!(router.server.progress(), before);
    router.secret("users", "");
    assert!(router.server.progress() > before);
}
