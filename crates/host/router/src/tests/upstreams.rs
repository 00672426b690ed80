//! Tasks whose own spec has another port or protocol, and the check of a new task.

use super::support::*;
use http::Response;
use hyper_util::rt::{TokioExecutor, TokioIo};
use model::route::{Route, Upstream};
use model::routing::{Egress, RoutingItem, TaskUpstreams};
use std::convert::Infallible;
use std::sync::Arc;

/// Answers each request over HTTP/2 with this status.
fn speak_http2(task: &Task, status: u16) {
    let (listener, id) = (task.listener(), task.id.clone());
    isolation::plain::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let id = id.clone();
            let answer = hyper::service::service_fn(move |_| {
                let response = Response::builder().status(status).header("task", &id);
                async { Ok::<_, Infallible>(response.body(String::new()).unwrap()) }
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            isolation::plain::spawn(server.serve_connection(TokioIo::new(stream), answer));
        }
    });
}

#[tokio::test]
async fn each_task_gets_requests_on_the_port_and_with_the_protocol_of_its_own_spec() {
    let (router, [new, without], [mut old]) = (Router::new(), tasks(), tasks());
    old.id = "old".into();
    speak_http2(&old, 200);
    [&new, &without].into_iter().for_each(Task::echo);
    let mut update = web(&["http://a.test"], &[&new, &old, &without], &[]);
    let RoutingItem::Service(service) = &mut update.routing.put[0] else {
        unreachable!()
    };
    let own = |task: &Task, port, h2c| TaskUpstreams {
        tasks: vec![task.id.as_str().into()],
        upstreams: vec![Upstream {
            tls: false,
            port,
            h2c,
        }],
    };
    Arc::make_mut(service).upstreams =
        vec![own(&old, old.address.port(), true), own(&without, 0, false)];
    router.server.apply(update);
    let mut answers = Vec::new();
    for _ in 0..12 {
        let answer = router.ask(&get("/", "")).await;
        assert_eq!(answer.status(), 200);
        answers.push(answer.field("task"));
    }
    let counts =
        [new, old, without].map(|task| answers.iter().filter(|it| **it == task.id).count());
    assert!(
        counts[0] >= 3 && counts[1] >= 3 && counts[2] == 0,
        "{counts:?}"
    );
}

async fn reach(task: &Task, options: &str) -> String {
    let text = format!("https://*.a.test/x,port={}{options}", task.address.port());
    let (route, egress) = (Route::parse("", &text).unwrap(), Egress::default());
    let reached = crate::reach(&egress, task.address.ip(), &route).await;
    reached.err().unwrap_or_else(|| "reached".into())
}

#[tokio::test]
async fn a_task_is_reached_only_if_it_answers_as_its_route_says() {
    let [closed] = closed_tasks();
    assert!(reach(&closed, "").await.contains("refuses connections"));
    let task = closed.listening();
    let hints = "HTTP/1.1 103 \r\nlink: </a>\r\n\r\nHTTP/1.1 500 Oh\r\n\r\n";
    for (options, answer, expected) in [
        ("", "HTTP/1.0 501 No\r\n\r\n", "reached"),
        ("", "", "reached"),
        ("", "\x15\x03\x01\0\x02\x02F", "does not speak HTTP/1.1"),
        (",protocol=h2c", OK, "does not speak h2c"),
        (",ready=/up", "HTTP/1.1 302 Found\r\n\r\n", "reached"),
        (",ready=/up", "", "gives no answer"),
        (",ready=/up", hints, "answers 500"),
    ] {
        let serve = async {
            let mut peer = task.accept().await;
            let head = peer.head().await;
            peer.send(answer).await;
            head
        };
        let (said, request) = tokio::join!(reach(&task, options), serve);
        assert!(said.contains(expected), "{options} {answer:?}: {said}");
        if options == ",ready=/up" {
            assert!(request.head.starts_with("GET /up "));
            assert!(request.head.contains("Host: ready.a.test\r\n"));
        }
    }
    speak_http2(&task, 503);
    assert_eq!(reach(&task, ",protocol=h2c").await, "reached");
    let said = reach(&task, ",protocol=h2c,ready=/up").await;
    assert!(said.contains("answers 503"), "{said}");
    assert!(reach(&task, "").await.contains("does not speak"));
}
