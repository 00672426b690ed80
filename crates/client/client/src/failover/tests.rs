//! Failover between fake daemons on loopback.

use super::*;
use crate::Tls;
use api_types::managers::ManagerEndpoint;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Serves,
    Foreign,
    Closes,
    Silent,
    NoQuorum,
    /// It takes one request, and goes down before it responds.
    Dies,
    AloneAndDies,
}

struct Fake {
    address: String,
    mode: Mutex<Mode>,
    /// The heads of all requests but probes.
    seen: Mutex<Vec<String>>,
}

impl Fake {
    async fn start(mode: Mode) -> Arc<Fake> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("tcp://{}", listener.local_addr().unwrap());
        let fake = Arc::new(Fake {
            address,
            mode: mode.into(),
            seen: Mutex::default(),
        });
        let served = Arc::clone(&fake);
        isolation::plain::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                isolation::plain::spawn(Arc::clone(&served).serve(stream));
            }
        });
        fake
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream) -> Option<()> {
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.ok()?.into());
            }
            let (mode, is_probe) = (*lock(&self.mode), head.contains("/_ping"));
            lock(&self.seen).extend((!is_probe).then_some(head));
            let (status, body) = match mode {
                Mode::Closes => return None,
                Mode::Silent => continue,
                Mode::Dies | Mode::AloneAndDies if !is_probe => {
                    *lock(&self.mode) = Mode::Closes;
                    return None;
                }
                Mode::AloneAndDies => (200, json!("OK")),
                Mode::NoQuorum => (500, json!({"message": "none", "code": "no-leader"})),
                Mode::Foreign => (200, json!({"ClusterID": "other"})),
                Mode::Serves | Mode::Dies => (
                    200,
                    json!({"ClusterID": "ours", "LastRequest": self.address}),
                ),
            };
            let body = body.to_string();
            let response = format!(
                "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(response.as_bytes()).await.ok()?;
        }
    }

    fn header(&self, name: &str) -> Option<String> {
        let head = lock(&self.seen).last()?.clone();
        Some(
            head.split_once(&format!("{name}: "))?
                .1
                .lines()
                .next()?
                .to_owned(),
        )
    }
}

fn endpoint(node: &str, host: &str) -> ManagerEndpoint {
    ManagerEndpoint {
        node_id: node.into(),
        host: host.into(),
    }
}

async fn pair(own: Mode, other: Mode) -> (Arc<Failover>, Arc<Fake>, Arc<Fake>) {
    let (own, other) = (Fake::start(own).await, Fake::start(other).await);
    let mut host = Host::parse(&own.address).unwrap();
    let endpoints = vec![endpoint("b", &other.address)];
    host.managers = Some(Box::new(Managers {
        cluster: "ours".into(),
        endpoints,
    }));
    (Failover::of(&host).unwrap(), own, other)
}

async fn send(failover: &Failover, line: &str) -> std::result::Result<u16, String> {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder()
        .method(method)
        .uri(format!("/v1.52{path}"));
    let sent = failover.send(request.body(Bytes::new()).unwrap()).await;
    sent.map(|it| it.status().as_u16())
        .map_err(|err| err.to_string())
}

#[tokio::test]
async fn another_manager_takes_over_at_the_start_or_later() {
    let case = async |mode, is_later| {
        let (failover, own, other) = pair(Mode::Serves, Mode::Serves).await;
        if is_later {
            assert_eq!(send(&failover, "GET /tasks").await, Ok(200));
        }
        *lock(&own.mode) = mode;
        assert_eq!(send(&failover, "GET /tasks").await, Ok(200));
        assert!(failover.take_notice().unwrap().contains(&other.address));
    };
    let cases =
        [Mode::Closes, Mode::Silent, Mode::NoQuorum].map(|it| [case(it, false), case(it, true)]);
    futures_util::future::join_all(cases.into_iter().flatten()).await;
}

#[tokio::test]
async fn a_write_is_repeated_with_its_id() {
    let (failover, own, other) = pair(Mode::Dies, Mode::Serves).await;
    assert_eq!(send(&failover, "POST /services/web/restart").await, Ok(200));
    assert_eq!(
        own.header(REQUEST_ID).unwrap(),
        other.header(REQUEST_ID).unwrap()
    );
    assert_eq!(own.header(REPEAT_AFTER), None);
    assert_eq!(other.header(REPEAT_AFTER).unwrap(), own.address);
    send(&failover, "POST /services/web/restart").await.unwrap();
    assert_ne!(own.header(REQUEST_ID), other.header(REQUEST_ID));
}

#[tokio::test]
async fn a_write_is_not_repeated_unless_its_id_counts() {
    for (own, other, line) in [
        (Mode::AloneAndDies, Mode::Serves, "POST /services/create"),
        (Mode::Dies, Mode::AloneAndDies, "POST /services/create"),
        (Mode::Dies, Mode::Foreign, "POST /services/create"),
        (Mode::Dies, Mode::Serves, "POST /users/create"),
        (
            Mode::Dies,
            Mode::Serves,
            "POST /nodes/n/engine/containers/c/exec",
        ),
    ] {
        let (failover, _, other) = pair(own, other).await;
        assert!(
            send(&failover, line)
                .await
                .unwrap_err()
                .contains("may have been applied")
        );
        assert!(lock(&other.seen).is_empty(), "{line}");
    }
}

#[tokio::test]
async fn no_other_host_loses_its_own_objects() {
    let (failover, _, other) = pair(Mode::Closes, Mode::Serves).await;
    for line in [
        "DELETE /volumes/db",
        "DELETE /containers/a",
        "DELETE /networks/a",
        "POST /images/prune",
        "POST /swarm/leave",
    ] {
        assert!(
            send(&failover, line)
                .await
                .unwrap_err()
                .contains("own host")
        );
    }
    assert!(lock(&other.seen).is_empty());
}

#[tokio::test]
async fn an_image_is_used_only_where_it_was_built() {
    let (failover, own, other) = pair(Mode::Serves, Mode::Serves).await;
    drop(
        failover
            .connect(&Method::POST, &Uri::from_static("/grpc"))
            .await
            .unwrap(),
    );
    assert!(!failover.leave_lost_builder().await);
    *lock(&own.mode) = Mode::Closes;
    assert_eq!(send(&failover, "GET /tasks").await, Ok(200));
    assert!(
        send(&failover, "POST /stacks/shop/deploy")
            .await
            .unwrap_err()
            .contains("was built at")
    );
    assert_eq!(lock(&other.seen).len(), 1);
    assert!(failover.leave_lost_builder().await);
    assert_eq!(send(&failover, "POST /stacks/shop/deploy").await, Ok(200));
}

#[test]
fn only_addresses_that_tls_will_verify_are_learned() {
    let managers = vec![
        endpoint("b", "tcp://b:1"),
        endpoint("c", "ssh://c"),
        endpoint("d", "/d"),
    ];
    let quorum = Quorum {
        managers,
        ..Quorum::default()
    };
    let learned = |address, skips_verify| {
        let tls = Tls {
            authority: Some("ca.pem".into()),
            skips_verify,
            ..Tls::default()
        };
        let own = Host::with_tls(address, Some(tls)).unwrap();
        let mut known = Managers::default();
        known.learn(&own, &quorum);
        Vec::from_iter(known.others(&own).iter().map(Host::to_string))
    };
    assert_eq!(learned("tcp://a:1", false), ["tcp://b:1"]);
    assert!(learned("tcp://a:1", true).is_empty() && learned("ssh://a", false).is_empty());
}

#[test]
fn an_unused_context_knows_its_swarm_by_its_own_node() {
    let own = Host::parse("ssh://a").unwrap();
    let endpoints = vec![endpoint("a", "ssh://a"), endpoint("b", "ssh://b")];
    let known = Managers {
        endpoints,
        ..Managers::default()
    };
    let with = |node| Quorum {
        managers: vec![endpoint(node, "")],
        ..Quorum::default()
    };
    assert!(known.includes(&own, &with("a")) && !known.includes(&own, &with("b")));
}
