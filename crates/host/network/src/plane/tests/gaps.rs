//! Services whose tasks are being replaced.

use super::facts::Facts;
use super::hosts::{QUIET_PERIOD, Switch, attach, connect, inside, listen, publish, with_switch};
use model::network::{Port, TaskPorts};
use socket2::{Domain, Socket, Type};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Begins a connection.
fn begin(address: &str) -> impl FnOnce() -> Socket + Send + 'static {
    let to: SocketAddr = address.parse().unwrap();
    move || {
        let socket =
            Socket::new(Domain::for_address(to), Type::STREAM.nonblocking(), None).unwrap();
        let _ = socket.connect(&to.into());
        socket
    }
}

async fn assert_waiting(clients: &[&Socket]) {
    sleep(QUIET_PERIOD).await;
    for client in clients {
        assert!(client.peer_addr().is_err() && client.take_error().unwrap().is_none());
    }
}

/// The error of a connection, once it has succeeded or failed.
async fn outcome(client: &Socket) -> Option<ErrorKind> {
    let end = Instant::now() + test_support::DEADLINE;
    while client.peer_addr().is_err() {
        if let Some(error) = client.take_error().unwrap() {
            return Some(error.kind());
        }
        assert!(Instant::now() < end, "it still waits");
        sleep(Duration::from_millis(5)).await;
    }
    None
}

fn expecting(facts: Facts) -> Facts {
    facts.with_service(|it| it.expects_task = true)
}

#[test]
fn a_connection_to_a_published_port_waits_and_keeps_its_address() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let ingress = Facts::ingress("10.0.0.0/24").published();
        let stopped = (ingress.member("b", "10.0.0.5", 2))
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let serving = expecting(stopped.clone());
        let (planes, b) = publish(&hosts, &serving).await;
        let server = listen(&b, "0.0.0.0:80").await;
        let apply = async |facts: &Facts| {
            for plane in &planes {
                plane.apply(facts.all()).await.unwrap();
            }
        };
        for (from, to, seen) in [
            (&client, "10.99.0.1:8080", "10.99.0.3"),
            (&client, "10.99.0.2:8080", "10.99.0.3"),
            (&client, "[fd99::1]:8080", "10.0.0.2"),
            (&hosts[0], "127.0.0.1:8080", "10.0.0.2"),
        ] {
            apply(&serving.clone().stopping("b")).await;
            let waiting = from.inside(begin(to)).await;
            assert_waiting(&[&waiting]).await;
            assert!(hosts[0].listen("0.0.0.0:8080").await.is_err());
            // From here on, only the packet in the queue can open the connection.
            from.run("nft add table inet test").await;
            from.run("nft -- add chain inet test out { type filter hook output priority -400 ; }")
                .await;
            let port = waiting.local_addr().unwrap().as_socket().unwrap().port();
            from.run(&format!(
                "nft add rule inet test out tcp sport {port} tcp flags syn drop"
            ))
            .await;
            apply(&serving).await;
            assert_eq!(outcome(&waiting).await, None, "{to}");
            assert_eq!(server.accept().unwrap().1.ip().to_string(), seen, "{to}");
        }

        apply(&serving.stopping("b")).await;
        let waiting = client.inside(begin("10.99.0.1:8080")).await;
        assert_waiting(&[&waiting]).await;
        apply(&stopped.stopping("b")).await;
        assert_eq!(outcome(&waiting).await, Some(ErrorKind::ConnectionRefused));
    });
}

#[test]
fn a_connection_to_a_virtual_ip_waits_until_a_task_listens() {
    with_switch(async |switch: &Switch| {
        let plane = switch.host(1).await.open().await;
        let network = Facts::network("net1", "10.0.1.0/24").service("10.0.1.9");
        let serving = expecting(
            network
                .member("b", "10.0.1.3", 1)
                .client("a", "10.0.1.2", 1),
        );
        plane
            .apply(serving.clone().stopping("b").all())
            .await
            .unwrap();
        let (a, b) = (
            attach(&plane, &serving, "a").await,
            attach(&plane, &serving, "b").await,
        );
        let early = inside(&a, begin("10.0.1.9:80")).await;
        let other = inside(&a, begin("10.0.1.9:81")).await;
        assert_waiting(&[&early, &other]).await;

        plane
            .apply(serving.clone().starting("b").all())
            .await
            .unwrap();
        assert_waiting(&[&early, &other]).await;
        let own = connect(&b, "10.0.1.9:80").await.unwrap_err();
        assert_eq!(own.kind(), ErrorKind::ConnectionRefused);
        let server = listen(&b, "0.0.0.0:80").await;
        assert_eq!(outcome(&early).await, None);
        assert_eq!(server.accept().unwrap().1.ip().to_string(), "10.0.1.2");
        assert_waiting(&[&other]).await;

        plane.apply(serving.all()).await.unwrap();
        assert_eq!(outcome(&other).await, Some(ErrorKind::ConnectionRefused));
    });
}

#[test]
fn a_published_port_leads_to_each_tasks_own_target() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let ingress = Facts::ingress("10.0.0.0/24").published();
        let facts = (ingress.member("b", "10.0.0.5", 2))
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let outdated = facts.clone().with_service(|service| {
            let port = |published| Port {
                published,
                target: 79,
                ..service.ports[0].clone()
            };
            service.task_ports = vec![TaskPorts {
                tasks: vec!["b".into()],
                ports: vec![port(8080), port(7070)],
            }];
        });
        let (planes, b) = publish(&hosts, &outdated).await;
        let _server = listen(&b, "0.0.0.0:79").await;
        for port in ["1:8080", "2:8080", "1:7070", "2:7070"] {
            client.connect(&format!("10.99.0.{port}")).await;
        }
        planes[0].apply(facts.all()).await.unwrap();
        client.cannot_connect("10.99.0.1:7070").await;
    });
}
