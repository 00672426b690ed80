//! Requests that wait for a task.

use super::support::*;
use model::routing::{RouterUpdate, RoutingKey};
use std::time::Duration;
use tokio::time::timeout;

const ROUTE: &str = "http://a.test";

fn expect(router: &Router, route: &str, tasks: &[&Task]) {
    let mut update = web(&[route], tasks, &[]);
    update.backends[0].expects_task = true;
    router.server.apply(update);
}

/// Sends a request, and checks that it gets no answer at once.
async fn queued(router: &Router) -> Peer {
    let mut client = router.send(POST).await;
    assert!(timeout(SHORT, client.message()).await.is_err());
    client
}

#[tokio::test]
async fn a_request_waits_for_a_successor_with_another_port() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    expect(&router, ROUTE, &[]);
    let clients = [queued(&router).await, queued(&router).await];
    expect(&router, ROUTE, &[&task]);
    for mut client in clients {
        assert!(client.message().await.text().ends_with("data"));
    }
}

#[tokio::test]
async fn a_wait_ends_when_the_service_is_stopped_removed_or_restricted() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    let mut removal = RouterUpdate::default();
    let key = RoutingKey::Service("web".into());
    removal.routing.removed.push(key);
    let restricted = web(&["http://a.test,allow=192.0.2.0/24"], &[&task], &[]);
    for update in [web(&[ROUTE], &[], &[]), removal, restricted] {
        expect(&router, ROUTE, &[]);
        let mut client = queued(&router).await;
        router.server.apply(update);
        // On a busy machine, the router may read the request only after the update.
        let status = client.message().await.status();
        assert!([403, 404, 503].contains(&status), "{status}");
    }
}

#[tokio::test]
async fn the_time_of_a_request_and_of_a_gap_are_limited() {
    for router in [
        Router::with(|it| it.queue = SHORT),
        Router::with(|it| it.gap = Duration::ZERO),
    ] {
        expect(&router, ROUTE, &[]);
        assert_eq!(router.ask(POST).await.status(), 503);
    }
}

#[tokio::test]
async fn a_full_queue_refuses_at_once() {
    let (router, [task]) = (Router::with(|it| it.queued = 2), tasks());
    task.echo();
    expect(&router, ROUTE, &[]);
    let (mut one, mut other) = (router.send(POST).await, router.send(POST).await);
    let (status, mut waiting) = tokio::select! {
        first = one.message() => (first.status(), other),
        first = other.message() => (first.status(), one),
    };
    assert_eq!(status, 503);
    expect(&router, ROUTE, &[&task]);
    assert_eq!(waiting.message().await.status(), 200);
}

#[tokio::test]
async fn a_request_outlasts_a_silent_host_but_not_a_refusal() {
    let router = Router::with(|it| it.connect = SHORT / 4);
    let [silent, closed, successor] = closed_tasks();
    let (silent, successor) = (silent.listening(), successor.listening());
    successor.echo();
    expect(&router, ROUTE, &[&closed]);
    assert_eq!(router.ask(POST).await.status(), 502);
    let _filler = silent.fall_silent().await;
    expect(&router, ROUTE, &[&silent]);
    let mut client = queued(&router).await;
    expect(&router, ROUTE, &[&successor]);
    assert_eq!(client.message().await.status(), 200);
}

#[tokio::test]
async fn a_request_that_a_task_has_seen_does_not_wait_for_another() {
    for request in [POST, &get("/", "")] {
        let (router, [task]) = (Router::new(), tasks());
        expect(&router, ROUTE, &[&task]);
        let mut client = router.send(&get("/", "")).await;
        let mut server = task.accept().await;
        server.head().await;
        server.send(OK).await;
        client.message().await;
        client.send(request).await;
        server.head().await;
        expect(&router, ROUTE, &[]);
        drop(server);
        assert_eq!(client.message().await.status(), 502);
    }
}
