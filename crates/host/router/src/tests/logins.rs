//! Logins that hold for a connection, as those of NTLM do.

use super::http2::{ask, connect, request};
use super::support::*;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use isolation::plain::spawn;
use std::convert::Infallible;
use std::sync::Mutex;

const ROUTES: [&str; 2] = ["http://a.test", "http://a.test,protocol=h2c"];
const HELLO: &str = "Authorization: NTLM hello\r\n";

/// Serves both protocols. `hello` gets a challenge, whose answer `CHALLENGE:USER` is valid only on that connection. A
/// ticket needs no challenge. From then on, each request on the connection gets the user's name.
fn ntlm(task: &Task) {
    let (listener, id) = (task.listener(), task.id.clone());
    spawn(async move {
        while let Ok((socket, from)) = listener.accept().await {
            let (challenge, user) = (format!("{id}-{}", from.port()), Mutex::new(String::new()));
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                let given = request.headers().get("authorization");
                let given = given.map_or("", |it| it.to_str().unwrap());
                let mut user = isolation::lock(&user);
                let answer = given.strip_prefix(&format!("NTLM {challenge}:"));
                if let Some(name) = answer.or(given.strip_prefix("negotiate ticket:")) {
                    *user = name.into();
                }
                let offer = match given {
                    "NTLM hello" => format!("NTLM {challenge}"),
                    _ => "Negotiate, NTLM".into(),
                };
                let response = Response::builder()
                    .status(if user.is_empty() { 401 } else { 200 })
                    .header("www-authenticate", offer)
                    .body(Full::new(Bytes::from(user.clone())));
                std::future::ready(Ok::<_, Infallible>(response.unwrap()))
            });
            spawn(async move {
                let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                let _ = builder
                    .serve_connection(TokioIo::new(socket), service)
                    .await;
            });
        }
    });
}

fn answer(challenge: &Message, user: &str) -> String {
    format!(
        "Authorization: {}:{user}\r\n",
        challenge.field("www-authenticate")
    )
}

async fn others_are_anonymous(router: &Router) {
    for _ in 0..4 {
        assert_eq!(router.ask(&get("/", "")).await.status(), 401);
    }
}

#[tokio::test]
async fn a_login_serves_only_the_connection_that_brought_it() {
    for route in ROUTES {
        let (router, [a, b]) = (Router::new(), tasks());
        [&a, &b].into_iter().for_each(ntlm);
        router.serve(&[route], &[&a, &b]);
        others_are_anonymous(&router).await;
        let (mut ann, mut bob) = (router.connect().await, router.connect().await);
        let challenge = ann.ask(&get("/", HELLO)).await;
        let ticket = get("/", "Authorization: negotiate ticket:bob\r\n");
        assert_eq!(bob.ask(&ticket).await.text(), "bob");
        let login = get("/", &answer(&challenge, "ann"));
        assert_eq!(ann.ask(&login).await.text(), "ann", "{route}");
        for _ in 0..3 {
            others_are_anonymous(&router).await;
            assert_eq!(ann.ask(&get("/", "")).await.text(), "ann");
            assert_eq!(bob.ask(&get("/", "")).await.text(), "bob");
        }
        drop(ann);
        others_are_anonymous(&router).await;
    }
}

#[tokio::test]
async fn a_login_through_a_proxy_serves_one_request() {
    let from =
        |last: u8, fields: &str| get("/", &format!("X-Forwarded-For: 192.0.2.{last}\r\n{fields}"));
    for (route, is_trusted) in ROUTES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (router, [a, b]) = (Router::new(), tasks());
        [&a, &b].into_iter().for_each(ntlm);
        router.serve(&[route], &[&a, &b]);
        let mut proxy = router.connect().await;
        if is_trusted {
            router.trust_loopback();
            // It need not name its client.
            let ticket = get("/", "Authorization: negotiate ticket:bob\r\n");
            assert_eq!(proxy.ask(&ticket).await.text(), "bob");
            assert_eq!(proxy.ask(&get("/", "")).await.status(), 401);
        }
        let challenge = proxy.ask(&from(1, HELLO)).await;
        assert_eq!(proxy.ask(&from(1, "")).await.status(), 401);
        let login = answer(&challenge, "ann");
        if is_trusted {
            assert_eq!(proxy.ask(&from(2, &login)).await.status(), 401);
        }
        assert_eq!(proxy.ask(&from(1, &login)).await.text(), "ann", "{route}");
        // Users behind one NAT have one address.
        for fields in ["", "Authorization: NTLM nonsense\r\n", ""] {
            assert_eq!(proxy.ask(&from(1, fields)).await.status(), 401);
        }
        others_are_anonymous(&router).await;
    }
}

#[tokio::test]
async fn a_login_over_http2_serves_one_request() {
    for route in ROUTES {
        let (router, [a, b]) = (Router::new(), tasks());
        [&a, &b].into_iter().for_each(ntlm);
        router.serve(&[&route.replace("http:", "https:")], &[&a, &b]);
        let mut client = connect(&router, 1 << 16).await;
        let challenge = ask(&mut client, request(&[("authorization", "NTLM hello")])).await;
        let login = format!(
            "{}:ann",
            challenge.headers()["www-authenticate"].to_str().unwrap()
        );
        let page = ask(&mut client, request(&[("authorization", &login)])).await;
        assert_eq!(page.collect().await.unwrap().to_bytes(), "ann", "{route}");
        for fields in [&[][..], &[], &[("authorization", "NTLM nonsense")]] {
            assert_eq!(ask(&mut client, request(fields)).await.status(), 401);
        }
    }
}

#[tokio::test]
async fn the_connection_of_a_login_ends_with_its_client_or_its_task() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&ROUTES[..1], &[&task]);
    for task_leaves in [false, true] {
        let mut client = router.send(&get("/", HELLO)).await;
        let mut server = task.accept().await;
        server.head().await;
        server.send(OK).await;
        client.message().await;
        if task_leaves {
            router.serve(&ROUTES[..1], &[]);
            assert_eq!(client.ask(&get("/", "")).await.status(), 503);
        } else {
            drop(client);
        }
        assert!(server.is_closed().await);
    }
}
