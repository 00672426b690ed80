//! Forward authentication.

use super::support::*;
use model::routing::RoutingItem;
use std::sync::Arc;

/// Makes `task` that of the service `sso_login` in `stack`.
fn serve_login(router: &Router, stack: &str, task: &Task) {
    let mut update = web(&["http://login.test"], &[task], &[]);
    let RoutingItem::Service(service) = &mut update.routing.put[0] else {
        unreachable!()
    };
    let service = Arc::make_mut(service);
    (service.id, service.name, service.stack) = ("login".into(), "sso_login".into(), stack.into());
    update.backends[0].service = "login".into();
    router.server.apply(update);
}

fn guarded() -> (Router, Task) {
    let (router, [task, login]) = (Router::new(), tasks());
    task.echo();
    let port = login.address.port();
    let route = format!(
        "http://a.test/in,forward-auth=login@sso:{port}/check?x,auth-header=Remote-User,auth-header=Remote-Groups"
    );
    router.serve(&[&route, "http://a.test"], &[&task]);
    (router, login)
}

#[tokio::test]
async fn the_server_decides_and_no_client_speaks_for_it_or_for_the_router() {
    let (router, login) = guarded();
    serve_login(&router, "sso", &login);
    router.trust_loopback();
    let forged = [
        "Remote-User",
        "Remote_User",
        "Remote-Groups",
        "X-Forwarded-Host",
        "X-Forwarded-Uri",
        "X-Original-URL",
    ]
    .map(|it| format!("{it}: forged\r\n"))
    .concat();
    let request = format!(
        "POST /in/a?b HTTP/1.1\r\nHost: A.test.\r\nCookie: c\r\nConnection: remote-user\r\n{forged}Content-Length: 4\r\n\r\ndata"
    );
    let mut client = router.send(&request).await;
    let mut server = login.accept().await;
    let asked = server.message().await;
    assert!(
        asked.head.starts_with("GET /check?x ") && asked.body.is_empty(),
        "{asked:?}"
    );
    let names = [
        "x-forwarded-method",
        "x-forwarded-host",
        "x-forwarded-uri",
        "x-original-url",
        "cookie",
    ];
    assert_eq!(
        names.map(|it| asked.field(it)),
        ["POST", "a.test", "/in/a?b", "", "c"]
    );
    server
        .send("HTTP/1.1 202 OK\r\nRemote-User: ann\r\nOther: x\r\ncontent-length: 2\r\n\r\nok")
        .await;
    let seen = client.message().await.echoed();
    assert_eq!(
        ["remote-user", "remote_user", "remote-groups", "other"].map(|it| seen.field(it)),
        ["ann", "", "", ""]
    );
    assert_eq!(seen.text(), "data");

    client.send(&get("/in", "")).await;
    server.message().await;
    server
        .send("HTTP/1.1 302 Found\r\nlocation: /login\r\ncontent-length: 2\r\n\r\nno")
        .await;
    let refusal = client.message().await;
    assert_eq!(
        (
            refusal.status(),
            &*refusal.field("location"),
            refusal.text()
        ),
        (302, "/login", "no")
    );
}

#[tokio::test]
async fn the_server_and_the_task_read_the_same_path() {
    let (router, login) = guarded();
    serve_login(&router, "sso", &login);
    router.trust_loopback();
    for rest in [
        "%2e%2e/admin",
        "..%2fadmin",
        "..;/admin",
        "%252e%252e/admin",
        "a%23.css",
    ] {
        let refusal = router.ask(&get(&format!("/in/public/{rest}"), "")).await;
        assert_eq!(refusal.status(), 400, "{rest}");
        assert!(refusal.text().contains("login server"), "{rest}");
    }

    let overrides = ["x-original-url", "x_rewrite_url", "x-forwarded-uri"];
    let fields = overrides.map(|it| format!("{it}: /in/other\r\n")).concat();
    let mut client = router
        .send(&get("/in//%61dmin/a%20b?c=%2f..", &fields))
        .await;
    let mut server = login.accept().await;
    let target = "/in/admin/a%20b?c=%2f..";
    assert_eq!(server.message().await.field("x-forwarded-uri"), target);
    server.send("HTTP/1.1 204 OK\r\n\r\n").await;
    let seen = client.message().await.echoed();
    assert!(seen.head.starts_with(&format!("GET {target} ")), "{seen:?}");
    assert_eq!(overrides.map(|it| seen.field(it)), ["", "", ""]);

    let open = router.ask(&get("/open//a%2fb", "")).await.echoed();
    assert!(open.head.starts_with("GET /open//a%2fb "), "{open:?}");
}

#[tokio::test]
async fn nobody_is_admitted_without_an_answer_of_the_right_server() {
    let (router, login) = guarded();
    assert_eq!(router.ask(&get("/in", "")).await.status(), 503);
    assert_eq!(router.ask(&get("/IN", "")).await.status(), 400);
    serve_login(&router, "sso", &login);
    let mut client = router.send(&get("/in", "")).await;
    login.accept().await.message().await;
    assert_eq!(client.message().await.status(), 503);
    login.echo();
    serve_login(&router, "other", &login);
    assert_eq!(router.ask(&get("/in", "")).await.status(), 503);
}
