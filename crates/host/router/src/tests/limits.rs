//! A route's limits on bodies and rates.

use super::support::*;

#[tokio::test]
async fn a_body_beyond_the_limit_is_refused_whether_or_not_it_names_its_length() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,max-body=4"], &[&task]);
    assert_eq!(router.ask(&POST.replace('4', "5")).await.status(), 413);
    let mut client = router
        .send("POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ndata\r\n")
        .await;
    let mut server = task.accept().await;
    server.head().await;
    assert_eq!(server.chunk().await, b"data");
    assert_eq!(client.ask("1\r\nx\r\n0\r\n\r\n").await.status(), 413);
    assert!(server.is_closed().await);
    task.echo();
    assert_eq!(router.ask(POST).await.status(), 200);
}

#[tokio::test]
async fn all_threads_count_a_client_together_and_each_route_by_itself() {
    let (router, [task]) = (Router::with(|it| it.threads = 2), tasks());
    task.echo();
    router.trust_loopback();
    router.serve(
        &["http://a.test,rate=1/h,burst=2", "http://a.test/b,rate=1/h"],
        &[&task],
    );
    for (path, client, status) in [
        ("/", 1, 200),
        ("/", 1, 200),
        ("/", 1, 429),
        ("/", 2, 200),
        ("/b", 1, 200),
        ("/b", 1, 429),
    ] {
        let response = router
            .ask(&get(
                path,
                &format!("X-Forwarded-For: 192.0.2.{client}\r\n"),
            ))
            .await;
        assert_eq!(response.status(), status, "{path} {client}");
        assert_eq!(
            response.field("retry-after").parse().unwrap_or(0) > 3000,
            status == 429
        );
    }
}
