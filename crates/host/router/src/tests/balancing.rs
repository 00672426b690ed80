//! The choice of a task, and what happens when one fails.

use super::support::*;
use test_support::DEADLINE;

const ROUTE: &[&str] = &["http://a.test"];

#[tokio::test]
async fn each_request_of_a_connection_is_balanced_and_canaries_get_their_share() {
    let (router, [a, b, c]) = (Router::new(), tasks());
    [&a, &b, &c].into_iter().for_each(Task::echo);
    router
        .server
        .apply(web(&["http://a.test,canary=20%"], &[&a, &b, &c], &[&b]));
    let (mut client, mut answers) = (router.connect().await, Vec::new());
    for _ in 0..20 {
        answers.push(client.ask(&get("/", "")).await.field("task"));
    }
    assert_eq!(
        [a, b, c].map(|task| answers.iter().filter(|it| **it == task.id).count()),
        [8, 4, 8]
    );
}

#[tokio::test]
async fn a_post_goes_to_another_task_if_one_refuses_and_that_one_is_avoided() {
    let (router, [closed, working]) = (Router::new(), closed_tasks());
    router.serve(ROUTE, &[&closed, &working]);
    assert_eq!(router.ask(POST).await.status(), 502);

    let (router, working) = (Router::new(), working.listening());
    working.echo();
    router.serve(ROUTE, &[&closed, &working]);
    assert_eq!(router.ask(POST).await.echoed().text(), "data");
    closed.listening().echo();
    for _ in 0..4 {
        assert_eq!(router.ask(POST).await.field("task"), working.id);
    }
}

#[tokio::test]
async fn a_silent_task_stalls_no_request() {
    let (router, [silent, working]) = (Router::with(|it| it.hedge = SHORT), tasks());
    let _queued = silent.fall_silent().await;
    working.echo();
    router.serve(ROUTE, &[&silent, &working]);
    assert_eq!(router.ask(POST).await.field("task"), working.id);

    let router = Router::with(|it| it.connect = SHORT);
    router.serve(ROUTE, &[&silent]);
    assert_eq!(router.ask(POST).await.status(), 504);
}

#[tokio::test]
async fn only_a_repeatable_request_is_repeated_when_a_reused_connection_closes() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(ROUTE, &[&task]);
    let mut client = router.send(&get("/1", "")).await;
    let mut server = task.accept().await;
    server.head().await;
    server.send(OK).await;
    client.message().await;

    client.send(&get("/2", "")).await;
    let first = server.head().await;
    drop(server);
    let mut server = task.accept().await;
    assert_eq!(server.head().await.head, first.head);
    server.send(OK).await;
    assert_eq!(client.message().await.status(), 200);

    client.send(POST).await;
    server.message().await;
    drop(server);
    assert_eq!(client.message().await.status(), 502);
}

#[tokio::test]
async fn a_post_uses_no_connection_that_was_idle_for_long() {
    let (router, [task]) = (Router::with(|it| it.fresh = SHORT), tasks());
    router.serve(ROUTE, &[&task]);
    let (mut client, mut open) = (router.connect().await, Vec::new());
    for _ in 0..2 {
        client.send(POST).await;
        let mut server = task.accept().await;
        server.message().await;
        server.send(OK).await;
        assert_eq!(client.message().await.status(), 200);
        open.push(server);
        tokio::time::sleep(SHORT).await;
    }
}

#[tokio::test]
async fn a_task_that_leaves_finishes_its_requests_and_its_address_starts_without_connections() {
    let (router, [mut task]) = (Router::new(), tasks());
    router.serve(ROUTE, &[&task]);
    let mut client = router.send(POST).await;
    let mut server = task.accept().await;
    server.message().await;
    task.id = "successor".into();
    router.serve(ROUTE, &[&task]);
    assert!(
        task.accept().await.is_closed().await,
        "the probe sends nothing"
    );
    server.send(OK).await;
    assert_eq!(client.message().await.status(), 200);
    assert!(server.is_closed().await);
}

#[tokio::test]
async fn a_task_that_leaves_while_the_router_connects_gets_no_request() {
    let router = Router::with(|it| (it.hedge, it.connect) = (DEADLINE, DEADLINE));
    let [leaving, working] = tasks();
    working.echo();
    router.serve(ROUTE, &[&leaving]);
    let _queued = leaving.fall_silent().await;
    let mut client = router.send(POST).await;
    tokio::time::sleep(SHORT).await;
    router.serve(ROUTE, &[&working]);
    // The repeated SYN finds room.
    leaving.echo();
    assert_eq!(client.message().await.field("task"), working.id);
}

#[tokio::test]
async fn requests_at_a_dead_task_end_when_it_leaves() {
    let (router, [dead, working]) = (Router::with(|it| it.connect = SHORT * 5), tasks());
    working.echo();
    router.serve(ROUTE, &[&dead]);
    let mut posting = router.send(POST).await;
    let mut first = dead.accept().await;
    let mut getting = router.send(&get("/", "")).await;
    let mut second = dead.accept().await;
    let _ = (first.message().await, second.message().await);
    let _queued = dead.fall_silent().await;
    router.serve(ROUTE, &[&working]);
    assert_eq!(posting.message().await.status(), 504);
    assert_eq!(getting.message().await.field("task"), working.id);
}

#[tokio::test]
async fn connections_to_tasks_are_bound_as_the_egress_says() {
    let (router, [task]) = (Router::new(), tasks());
    let mut update = web(ROUTE, &[&task], &[]);
    update.egress = model::routing::Egress {
        device: "lo".into(),
        source: "127.0.35.99".parse().ok(),
    };
    router.server.apply(update.clone());
    let _client = router.send(POST).await;
    let server = task.accept().await;
    assert_eq!(
        Some(server.0.get_ref().peer_addr().unwrap().ip()),
        update.egress.source
    );
    update.egress.device = "missing0".into();
    router.server.apply(update);
    assert_eq!(router.ask(POST).await.status(), 502);
}
