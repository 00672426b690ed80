//! A load balancer in front of the router.

use super::support::*;
use model::routing::RouterUpdate;

#[tokio::test]
async fn only_a_trusted_proxy_names_a_client_which_is_not_trusted_itself() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["http://a.test,allow=192.0.2.1"], &[&task]);
    let from = |client| {
        format!(
            "PROXY TCP4 {client} 192.0.2.9 1 80\r\n{}",
            get("/", "X-Forwarded-For: 192.0.2.1\r\n")
        )
    };
    assert_eq!(router.ask(&from("192.0.2.1")).await.status(), 400);
    router.trust_loopback();
    assert_eq!(
        router
            .ask(&from("192.0.2.1"))
            .await
            .echoed()
            .field("x-forwarded-for"),
        "192.0.2.1"
    );
    assert_eq!(router.ask(&from("192.0.2.2")).await.status(), 403);
    assert!(router.send(&from("nobody")).await.is_closed().await);
}

#[tokio::test]
async fn the_health_path_needs_no_host_and_follows_the_daemon() {
    let (router, check) = (
        Router::new(),
        "OPTIONS /.well-known/starling/health HTTP/1.0\r\n\r\n",
    );
    for (is_out_of_service, status) in [(true, 503), (false, 200)] {
        router.server.apply(RouterUpdate {
            is_out_of_service,
            ..RouterUpdate::default()
        });
        assert_eq!(router.ask(check).await.status(), status);
    }
    assert!(!router.server.is_checked());
    router.trust_loopback();
    router.ask(check).await;
    assert!(router.server.is_checked());
}
