//! What is refused, and what a task gets of the rest.

use super::support::*;
use model::routing::{RouterSettings, RoutingItem};
use std::sync::Arc;

#[tokio::test]
async fn ambiguous_and_large_requests_reach_no_task() {
    let router = Router::new();
    // Without a task, a request that passes gets 503.
    router.serve(
        &["http://a.test", "http://a.test/admin,allow=192.0.2.0/24"],
        &[],
    );
    let chunked = |fields| get("/", fields) + "0\r\n\r\n";
    for (request, status) in [
        (get("/", ""), 503),
        (
            "GET http://A.test./ HTTP/1.1\r\nHost: a.test\r\n\r\n".into(),
            503,
        ),
        ("GET / HTTP/1.1\r\nHost: A.TEST.:81\r\n\r\n".into(), 503),
        ("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n".into(), 404),
        ("GET / HTTP/1.1\r\n\r\n".into(), 400),
        (get("/", "Host: a.test\r\n"), 400),
        (get("http://b.test/", ""), 400),
        (
            chunked("Content-Length: 5\r\nTransfer-Encoding: chunked\r\n"),
            400,
        ),
        (
            chunked("Transfer-Encoding: chunked\r\nContent-Length: 5\r\n"),
            400,
        ),
        (chunked("Transfer-Encoding: gzip, chunked\r\n"), 501),
        (get("/admin", "X-Forwarded-For: 192.0.2.1\r\n"), 403),
        (get("/pub/%2e%2e/admin", ""), 400),
        (get("/;a%2fb/admin", ""), 400),
        (get("//admin", ""), 400),
        (
            "CONNECT a.test:80 HTTP/1.1\r\nHost: a.test:80\r\n\r\n".into(),
            405,
        ),
        (get(&"/a".repeat(5000), ""), 414),
        (get(&"/a".repeat(20_000), ""), 414),
        (get(&format!("/?{}", "é<".repeat(50_000)), ""), 414),
        (get(&"/a".repeat(4096), ""), 503),
        (get("/", &"A: b\r\n".repeat(101)), 431),
        (get("/", &format!("A: {}\r\n", "b".repeat(40_000))), 431),
    ] {
        assert_eq!(
            router.ask(&request).await.status(),
            status,
            "{request:.100}"
        );
    }
}

#[tokio::test]
async fn a_task_gets_the_routers_forwarded_headers_and_none_of_the_connection() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["http://a.test"], &[&task]);
    let fields = "Connection: x-hop, x-forwarded-for, host, upgrade\r\nX-Hop: 1\r\nKeep-Alive: 1\r\nUpgrade: h2c\r\nX-Kept: 1\r\n\
        X-Forwarded-For: 192.0.2.1\r\nX_Forwarded_For: 192.0.2.1\r\nForwarded: for=x\r\nX-Forwarded-Host: b\r\n\
        X-Forwarded-Proto: https\r\nX-Real-IP: 192.0.2.1\r\nX-Forwarded-User: root\r\n";
    let seen = router.ask(&get("/a%2fb//c?d=%20", fields)).await.echoed();
    let expected = "GET /a%2fb//c?d=%20 HTTP/1.1\r\nhost: a.test\r\nx-kept: 1\r\nx-forwarded-for: 127.0.0.1\r\n\
        x-real-ip: 127.0.0.1\r\nx-forwarded-proto: http\r\nx-forwarded-host: a.test\r\nx-forwarded-port: 80";
    assert_eq!(seen.head, expected);
}

#[tokio::test]
async fn a_trusted_proxy_names_the_client_and_the_scheme() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["https://a.test,allow=192.0.2.0/24"], &[&task]);
    router.trust_loopback();
    let fields = "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Port: 8443\r\nX-Forwarded-User: root\r\n";
    let seen = router.ask(&get("/", fields)).await.echoed();
    let names = [
        "x-forwarded-for",
        "x-real-ip",
        "x-forwarded-proto",
        "x-forwarded-port",
        "x-forwarded-user",
    ];
    assert_eq!(
        names.map(|it| seen.field(it)),
        ["192.0.2.1, 127.0.0.1", "192.0.2.1", "https", "8443", ""]
    );
    assert_eq!(
        router
            .ask(&get("/", "X-Forwarded-For: 192.0.2.1\r\n"))
            .await
            .status(),
        308
    );
    assert_eq!(
        router
            .ask(&get("/", "X-Forwarded-For: 192.0.2.1, 198.51.100.1\r\n"))
            .await
            .status(),
        403
    );
}

#[tokio::test]
async fn challenges_are_answered_before_all_rules_for_names_that_need_a_certificate() {
    let router = Router::new();
    router.serve(
        &[
            "https://a.test,allow=192.0.2.1,auth=users",
            "https://own.test,cert=own",
            "http://plain.test",
            "https://inner.test,issuer=internal",
        ],
        &[],
    );
    router.put(RoutingItem::Router(Arc::new(RouterSettings {
        acme_thumbprint: "PRINT".into(),
        ..RouterSettings::default()
    })));
    let challenge = get("/.well-known/acme-challenge/to-ken", "");
    assert_eq!(router.ask(&challenge).await.text(), "to-ken.PRINT");
    router.certify("a.test");
    let mut secure = Peer::new(router.tls("a.test", "http/1.1").await.unwrap());
    secure.send(&challenge).await;
    assert_eq!(secure.message().await.text(), "to-ken.PRINT");
    for (host, status) in [
        ("own.test", 308),
        ("inner.test", 308),
        ("plain.test", 503),
        ("other.test", 404),
    ] {
        assert_eq!(
            router
                .ask(&challenge.replace("a.test", host))
                .await
                .status(),
            status,
            "{host}"
        );
    }
}

#[tokio::test]
async fn a_route_for_challenges_gets_all_that_are_not_the_swarm_s() {
    let router = Router::new();
    let routes = ["https://a.test", "http://a.test/.well-known/acme-challenge"];
    router.serve(&routes, &[]);
    // Without a task, a request that passes gets 503.
    for (lists_tokens, token, status) in [
        (true, "ours", 200),
        (true, "mail", 503),
        (false, "mail", 200),
    ] {
        router.put(RoutingItem::Router(Arc::new(RouterSettings {
            acme_thumbprint: "PRINT".into(),
            acme_tokens: vec!["other".into(), "ours".into()],
            lists_tokens,
            ..RouterSettings::default()
        })));
        let challenge = get(&format!("/.well-known/acme-challenge/{token}"), "");
        assert_eq!(router.ask(&challenge).await.status(), status, "{token}");
    }
}

#[tokio::test]
async fn bodies_pass_in_both_directions_as_they_arrive() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test"], &[&task]);
    let mut client = router.send("POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n").await;
    assert_eq!(client.head().await.status(), 100);
    let mut server = task.accept().await;
    assert_eq!(server.head().await.field("expect"), "");
    server
        .send("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        .await;
    assert_eq!(client.head().await.status(), 200);
    for (chunk, data) in [
        ("3\r\none\r\n", "one"),
        ("3\r\ntwo\r\n", "two"),
        ("0\r\n\r\n", ""),
    ] {
        client.send(chunk).await;
        assert_eq!(server.chunk().await, data.as_bytes());
        server.send(chunk).await;
        assert_eq!(client.chunk().await, data.as_bytes());
    }

    client.send(&get("/", "").replace("GET", "HEAD")).await;
    server.head().await;
    server
        .send("HTTP/1.1 200 OK\r\nContent-Length: 77\r\n\r\n")
        .await;
    assert_eq!(client.head().await.field("content-length"), "77");

    client.send(&get("/", "")).await;
    server.head().await;
    server
        .send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\ncut\r\n")
        .await;
    client.head().await;
    assert_eq!(client.chunk().await, b"cut");
    drop(server);
    assert!(
        client.is_closed().await,
        "an incomplete body gets no last chunk"
    );
}

#[tokio::test]
async fn large_bodies_arrive_whole_over_tls() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["https://a.test"], &[&task]);
    router.certify("a.test");
    let body: String = (0..1_000_000).map(|it| it.to_string()).collect();
    let request = format!(
        "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut client = Peer::new(router.tls("a.test", "http/1.1").await.unwrap());
    for _ in 0..2 {
        assert!(client.ask(&request).await.echoed().text() == body);
    }
}

#[tokio::test]
async fn bytes_are_relayed_only_after_101() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(
        &["http://a.test", "http://a.test/admin,allow=192.0.2.1"],
        &[&task],
    );
    let mut client = router.send(&(get("/", UPGRADE) + &get("/admin", ""))).await;
    let mut server = task.accept().await;
    assert_eq!(server.head().await.field("upgrade"), "websocket");
    server.send(OK).await;
    assert_eq!(
        [
            client.message().await.status(),
            client.message().await.status()
        ],
        [200, 403]
    );
    assert!(server.is_closed().await);

    let switch = format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\nhello\n");
    client.send(&get("/", "")).await;
    let mut server = task.accept().await;
    server.head().await;
    server.send(&switch).await;
    assert_eq!(
        client.message().await.status(),
        502,
        "nobody asked for an upgrade"
    );

    client.send(&(get("/", UPGRADE) + "early\n")).await;
    let mut server = task.accept().await;
    server.head().await;
    server.send(&switch).await;
    assert_eq!(client.head().await.status(), 101);
    assert_eq!(
        [client.line().await, server.line().await],
        ["hello\n", "early\n"]
    );
    drop(client);
    assert!(server.is_closed().await);
}

#[tokio::test]
async fn any_protocol_that_carries_no_http_can_upgrade() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test"], &[&task]);
    let fields = |protocol| format!("Connection: upgrade\r\nUpgrade: {protocol}\r\n");
    // These bytes would be edited if they were taken for a request.
    let early = "GET /<> HTTP/1.1\n";
    for (offered, seen, chosen, status) in [
        (
            "tailscale-control-protocol",
            "tailscale-control-protocol",
            "tailscale-control-protocol",
            101,
        ),
        ("h2c, DERP, TLS/1.2, tcp", "DERP, tcp", "derp", 101),
        ("h2c, DERP", "DERP", "h2c", 502),
        ("DERP", "DERP", "DERP, h2c", 502),
        ("h2c", "", "h2c", 502),
    ] {
        let request = POST.replace("Content-", &(fields(offered) + "Content-"));
        let mut client = router.send(&(request + early)).await;
        let mut server = task.accept().await;
        assert_eq!(server.message().await.field("upgrade"), seen);
        server
            .send(&format!("HTTP/1.1 101 OK\r\n{}\r\nhello\n", fields(chosen)))
            .await;
        let response = client.message().await;
        assert_eq!(response.status(), status, "{offered}");
        if status == 101 {
            assert_eq!(response.field("upgrade"), chosen);
            assert_eq!(
                [client.line().await, server.line().await],
                ["hello\n", early]
            );
        }
    }
}

#[tokio::test]
async fn each_pipelined_request_is_checked_and_only_its_url_is_escaped() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(&["http://a.test"], &[&task]);
    let raw = get("/<a>?query=up{job=\"x\"}>1", "");
    let chunked = |fields: &str| {
        let head = get("/", &format!("{fields}Transfer-Encoding: chunked\r\n"));
        format!("{head}{:x};a\r\n{raw}\r\n0\r\nA: b\r\n\r\n", raw.len())
    };
    let sized = get("/", &format!("Content-Length: {}\r\n", raw.len())) + &raw;
    let all = [
        sized,
        chunked(""),
        raw.clone(),
        chunked("Content-Length: 5\r\n"),
    ];
    let mut client = router.send(&all.concat()).await;
    for _ in 0..2 {
        assert!(client.message().await.text().ends_with(&raw));
    }
    let seen = client.message().await.echoed().head;
    assert!(
        seen.starts_with("GET /%3Ca%3E?query=up{job=%22x%22}%3E1 HTTP/1.1\r\n"),
        "{seen}"
    );
    assert_eq!(client.message().await.status(), 400);
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn any_number_of_interim_responses_precede_the_final_one() {
    const HINT: &str = "HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n";
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,header=Server:"], &[&task]);
    let mut client = router.send(&get("/", "")).await;
    let mut server = task.accept().await;
    server.head().await;
    for _ in 0..40 {
        server.send("HTTP/1.1 102 Processing\r\n\r\n").await;
        assert_eq!(client.head().await.status(), 102);
    }
    server
        .send(&HINT.replace("link", "server: x\r\nlink"))
        .await;
    assert_eq!(client.head().await.head, HINT);
    server.send(&format!("{HINT}{OK}")).await;
    let response = client.message().await;
    assert_eq!((response.text(), &*response.field("link")), ("ok", ""));

    client.send(&get("/", "").replace("1.1", "1.0")).await;
    server.head().await;
    server.send(HINT).await;
    tokio::time::sleep(SHORT).await;
    server.send(OK).await;
    assert_eq!(client.message().await.status(), 200);
}
