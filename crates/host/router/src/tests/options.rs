//! The options of routes, and certificates.

use super::support::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{CertificateParams, CertifiedIssuer, KeyPair};
use std::io::Write;

#[tokio::test]
async fn redirects_and_strip_keep_the_rest_of_the_path() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(
        &[
            "https://a.test",
            "http://a.test/old,redirect=https://b.test/new",
            "http://a.test/api,strip",
        ],
        &[&task],
    );
    for (path, location) in [
        ("/x?y", "https://a.test/x?y"),
        ("/old/x?y", "https://b.test/new/x?y"),
        ("/old", "https://b.test/new"),
    ] {
        let response = router.ask(&get(path, "")).await;
        assert_eq!(
            (response.status(), &*response.field("location")),
            (308, location)
        );
    }
    for (path, line) in [("/api/x?y", "GET /x?y "), ("/api?y", "GET /?y ")] {
        let seen = router
            .ask(&get(path, "X-Forwarded-Prefix: /other\r\n"))
            .await
            .echoed();
        assert!(seen.head.starts_with(line), "{seen:?}");
        assert_eq!(seen.field("x-forwarded-prefix"), "/api");
    }
}

#[tokio::test]
async fn a_sticky_client_keeps_its_task_on_every_router() {
    let ([one, other], [a, b]) = ([Router::new(), Router::new()], tasks());
    [&a, &b].into_iter().for_each(Task::echo);
    let route = ["https://a.test,sticky,hsts,header=X-Frame-Options:DENY,header=Server:"];
    for router in [&one, &other] {
        router.serve(&route, &[&a, &b]);
        router.trust_loopback();
    }
    let first = one.ask(&get("/", "X-Forwarded-Proto: https\r\n")).await;
    let names = [
        "strict-transport-security",
        "x-frame-options",
        "server",
        "task",
    ];
    assert_eq!(
        names.map(|it| first.field(it)),
        ["max-age=31536000", "DENY", "", "task0"]
    );
    let set = first.field("set-cookie");
    let (cookie, attributes) = set.split_once("; ").unwrap();
    assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Lax; Secure");
    let again = get(
        "/",
        &format!("X-Forwarded-Proto: https\r\nCookie: a=b; {cookie}\r\n"),
    );
    for router in [&one, &other, &one, &other] {
        let response = router.ask(&again).await;
        assert_eq!(
            [response.field("task"), response.field("set-cookie")],
            ["task0", ""]
        );
    }
    one.serve(&route, &[&b]);
    let moved = one.ask(&again).await.field("set-cookie");
    assert!(!moved.is_empty() && moved != set);
}

#[tokio::test]
async fn passwords_are_checked_and_a_bad_secret_admits_nobody() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    let login = |pair: &str| {
        get(
            "/",
            &format!(
                "Authorization: Basic {}\r\nX-Forwarded-User: root\r\n",
                BASE64_STANDARD.encode(pair)
            ),
        )
    };
    let problems = router.serve(&["http://a.test,auth=users"], &[&task]);
    assert!(problems[0].contains("auth=users"), "{problems:?}");
    assert_eq!(router.ask(&login("ann:se:cret")).await.status(), 503);
    let hash = bcrypt::hash("se:cret", 4).unwrap();
    for bad in [
        "ann:plaintext".into(),
        String::new(),
        format!("ann:{}", hash.replace("$04$", "$20$")),
    ] {
        let problems = router.secret("users", &bad);
        assert!(
            problems.len() == 1 && !problems[0].contains("plaintext"),
            "{problems:?}"
        );
        assert_eq!(router.ask(&login("ann:se:cret")).await.status(), 503);
    }
    assert_eq!(
        router.secret("users", &format!("\u{feff}ann:{hash}\r\n\r\n# comment\r\n")),
        [""; 0]
    );
    for _ in 0..2 {
        let seen = router.ask(&login("ann:se:cret")).await.echoed();
        assert_eq!(
            [seen.field("x-forwarded-user"), seen.field("authorization")],
            ["ann", ""]
        );
        for request in [
            get("/", ""),
            login("ann:wrong"),
            login("bob:se:cret"),
            login("ann"),
        ] {
            let response = router.ask(&request).await;
            assert!(
                response.status() == 401
                    && response.field("www-authenticate").starts_with("Basic ")
            );
        }
    }
    router.secret("users", &format!("bob:{hash}"));
    assert_eq!(router.ask(&login("ann:se:cret")).await.status(), 401);
}

#[tokio::test]
async fn compression_holds_nothing_back() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,compress"], &[&task]);
    let mut client = router.send(&get("/", "Accept-Encoding: gzip\r\n")).await;
    let mut server = task.accept().await;
    server.head().await;
    let (head, half) = (
        "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nETag: \"1\"\r\nContent-Length: 2000\r\n",
        "a".repeat(1000),
    );
    server.send(&format!("{head}\r\n{half}")).await;
    let response = client.head().await;
    let names = ["content-encoding", "vary", "etag", "content-length"];
    assert_eq!(
        names.map(|it| response.field(it)),
        ["gzip", "Accept-Encoding", "W/\"1\"", ""]
    );
    let mut decoder = flate2::write::GzDecoder::new(Vec::new());
    while decoder.get_ref().len() < half.len() {
        decoder
            .write_all(&client.chunk().await)
            .and_then(|()| decoder.flush())
            .unwrap();
    }
    server.send(&half).await;
    while let chunk @ [_, ..] = &client.chunk().await[..] {
        decoder.write_all(chunk).unwrap();
    }
    assert_eq!(decoder.finish().unwrap(), half.repeat(2).as_bytes());

    for (asked, answered, expected) in [
        ("", "", ["", "Accept-Encoding", "\"1\"", "2000"]),
        (
            "Accept-Encoding: gzip\r\nRange: bytes=0-\r\n",
            "",
            ["", "Accept-Encoding", "\"1\"", "2000"],
        ),
        (
            "Accept-Encoding: gzip\r\n",
            "Content-Encoding: br\r\n",
            ["br", "", "\"1\"", "2000"],
        ),
    ] {
        client.send(&get("/", asked)).await;
        server.head().await;
        server
            .send(&format!("{head}{answered}\r\n{half}{half}"))
            .await;
        let response = client.message().await;
        assert_eq!(names.map(|it| response.field(it)), expected);
    }
}

#[tokio::test]
async fn a_connection_serves_only_the_hosts_of_its_certificate() {
    let router = Router::new();
    router.serve(
        &[
            "https://a.test",
            "https://*.w.test",
            "https://own.w.test",
            "https://pending.test",
        ],
        &[],
    );
    ["a.test", "*.w.test", "own.w.test", "unrouted.test"]
        .into_iter()
        .for_each(|it| router.certify(it));
    for name in ["b.test", "pending.test", "unrouted.test"] {
        assert!(router.tls(name, "http/1.1").await.is_err(), "{name}");
    }
    let mut client = Peer::new(router.tls("x.w.test", "http/1.1").await.unwrap());
    for (host, status) in [
        ("x.w.test", 503),
        ("y.w.test", 503),
        ("own.w.test", 421),
        ("a.test", 421),
        ("b.test", 404),
    ] {
        assert_eq!(
            client
                .ask(&get("/", "").replace("a.test", host))
                .await
                .status(),
            status,
            "{host}"
        );
    }
}

#[tokio::test]
async fn a_bundle_may_be_in_any_order_and_sessions_resume() {
    let router = Router::new();
    let middle = CertifiedIssuer::signed_by(
        authority("middle"),
        KeyPair::generate().unwrap(),
        &router.ca,
    )
    .unwrap();
    let key = KeyPair::generate().unwrap();
    let own = CertificateParams::new(["a.test".into()])
        .unwrap()
        .signed_by(&key, &middle)
        .unwrap();
    router.serve(&["https://a.test,cert=own"], &[]);
    for bad in [
        own.pem(),
        key.serialize_pem(),
        middle.pem() + &key.serialize_pem(),
    ] {
        assert_eq!(router.secret("own", &bad).len(), 1);
        assert!(router.tls("a.test", "http/1.1").await.is_err());
    }
    let bundle = [
        router.ca.pem(),
        key.serialize_pem(),
        middle.pem(),
        own.pem(),
    ]
    .concat();
    assert_eq!(router.secret("own", &bundle), [""; 0]);
    let connector = router.connector("http/1.1");
    for kind in [rustls::HandshakeKind::Full, rustls::HandshakeKind::Resumed] {
        let stream = tokio::net::TcpStream::connect(router.https).await.unwrap();
        let stream = connector
            .connect("a.test".try_into().unwrap(), stream)
            .await
            .unwrap();
        let session = stream.get_ref().1;
        assert_eq!(session.handshake_kind(), Some(kind));
        assert_eq!(
            session.peer_certificates().unwrap(),
            [own.der(), middle.der(), router.ca.der()].map(Clone::clone)
        );
        assert_eq!(Peer::new(stream).ask(&get("/", "")).await.status(), 503);
    }
}

#[tokio::test]
async fn an_address_has_a_limit_on_requests_unless_it_is_a_trusted_proxy() {
    let (router, [task]) = (Router::with(|it| it.client_requests = 1), tasks());
    router.serve(
        &[
            "http://a.test",
            "http://a.test/moved,redirect=http://b.test",
        ],
        &[&task],
    );
    let (mut first, mut other) = (router.send(&get("/", "")).await, router.connect().await);
    let mut server = task.accept().await;
    server.head().await;
    assert_eq!(other.ask(&get("/moved", "")).await.status(), 429);
    server.send(OK).await;
    assert_eq!(first.message().await.status(), 200);
    assert_eq!(other.ask(&get("/moved", "")).await.status(), 308);

    router.trust_loopback();
    first.send(&get("/", "")).await;
    server.head().await;
    assert_eq!(other.ask(&get("/moved", "")).await.status(), 308);
}

#[tokio::test]
async fn without_a_free_encoder_a_response_is_not_compressed() {
    let (router, [task]) = (Router::with(|it| it.encoders = 1), tasks());
    router.serve(&["http://a.test,compress"], &[&task]);
    let mut unfinished = Vec::new();
    for expected in ["gzip", ""] {
        let mut client = router.send(&get("/", "Accept-Encoding: gzip\r\n")).await;
        let mut server = task.accept().await;
        server.head().await;
        let begun = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 2000\r\n\r\na";
        server.send(begun).await;
        assert_eq!(client.head().await.field("content-encoding"), expected);
        unfinished.push((client, server));
    }
}

#[tokio::test]
async fn after_wrong_passwords_an_address_is_refused_even_with_a_remembered_one() {
    let (router, [task]) = (Router::with(|it| it.guesses = 2), tasks());
    task.echo();
    router.trust_loopback();
    router.serve(&["http://a.test,auth=users"], &[&task]);
    router.secret(
        "users",
        &format!("ann:{}", bcrypt::hash("right", 4).unwrap()),
    );
    let login = |address: &str, pair: &str| {
        let pair = BASE64_STANDARD.encode(pair);
        get(
            "/",
            &format!("Authorization: Basic {pair}\r\nX-Forwarded-For: {address}\r\n"),
        )
    };
    let (right, wrong) = (
        login("192.0.2.1", "ann:right"),
        login("192.0.2.1", "ann:wrong"),
    );
    assert_eq!(router.ask(&right).await.status(), 200);
    // Guesses are forgotten meanwhile, so their number is not exact.
    let mut tries = 0;
    while router.ask(&right).await.status() != 429 {
        tries += 1;
        assert!(tries < 20);
        router.ask(&wrong).await;
    }
    let other = login("192.0.2.2", "ann:right");
    assert_eq!(router.ask(&other).await.status(), 200);
}

#[tokio::test]
async fn a_prefix_is_rewritten_and_only_an_exact_path_is_redirected() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.serve(
        &[
            "http://a.test,rewrite=/app,redirect-exact=/:/start",
            "http://a.test/api,rewrite=/v2",
        ],
        &[&task],
    );
    let moved = router.ask(&get("/?a", "")).await;
    assert_eq!(
        (moved.status(), &*moved.field("location")),
        (307, "/start?a")
    );
    for (path, line) in [
        ("/x?y", "GET /app/x?y "),
        ("/api", "GET /v2 "),
        ("/api/", "GET /v2/ "),
    ] {
        let seen = router.ask(&get(path, "")).await.echoed();
        assert!(seen.head.starts_with(line), "{seen:?}");
    }
    assert_eq!(router.ask(&get("/%2e%2e/x", "")).await.status(), 400);
}

#[tokio::test]
async fn hashes_of_openssl_passwd_apr1_are_checked() {
    let (router, [task]) = (Router::new(), tasks());
    task.echo();
    router.secret(
        "users",
        "a:$apr1$r31abcde$SZEN.U5sWGGNcv9YsUrqI.\nb:$apr1$x$S2Cq4m4ezfr3iB/r5lBEY0",
    );
    router.serve(&["http://a.test,auth=users"], &[&task]);
    for (login, status) in [
        ("a:secret", 200),
        ("a:secreT", 401),
        ("a:", 401),
        ("b:longer than one block of md5", 200),
        ("c:longer than one block of md5", 401),
    ] {
        let field = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        assert_eq!(
            router.ask(&get("/", &field)).await.status(),
            status,
            "{login}"
        );
    }
}
