//! Services: names, virtual addresses and published ports.

use super::facts::Facts;
use super::hosts::{self, Host, Switch, connect, inside, listen, look_up, publish, with_switch};
use crate::kernel::{Link, sctp};
use crate::plane::Joining;
use crate::plane::ports::host_rules;
use model::network::{Port, Protocol, PublishMode};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use tokio::net::TcpSocket;
use tokio::time::timeout;

#[test]
fn a_service_is_found_by_name_and_balanced() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let facts = Facts::network("net1", "10.0.1.0/24")
            .service("10.0.1.9")
            .member("b", "10.0.1.3", 1)
            .member("c", "10.0.1.4", 2)
            .client("a", "10.0.1.2", 1);
        let (one, two) = (one.open().await, two.open().await);
        for plane in [&one, &two] {
            plane.apply(facts.all()).await.unwrap();
        }
        let a = one.attach(&facts.joining("a")).await.unwrap();
        let b = one.attach(&facts.joining("b")).await.unwrap();
        let c = two.attach(&facts.joining("c")).await.unwrap();
        assert_eq!(look_up(&a, "web").await, ["10.0.1.9"]);
        let servers = [
            listen(&b, "10.0.1.3:80").await,
            listen(&c, "10.0.1.4:80").await,
        ];
        for server in &servers {
            server.set_nonblocking(true).unwrap();
        }
        for _ in 0..20 {
            connect(&a, "10.0.1.9:80").await.unwrap();
        }
        for server in &servers {
            server
                .accept()
                .expect("each member gets some of 20 connections");
        }

        // With no backends, connections are refused immediately, but the name still resolves.
        let alone = Facts::network("net1", "10.0.1.0/24").service("10.0.1.9");
        one.apply(alone.all()).await.unwrap();
        let refused = connect(&a, "10.0.1.9:80").await.unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        assert_eq!(look_up(&a, "web").await, ["10.0.1.9"]);
        assert_eq!(look_up(&a, "tasks.web").await, [""; 0]);
    });
}

#[test]
fn udp_flows_move_to_a_replacement_member() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let without = Facts::network("net1", "10.0.1.0/24")
            .service("10.0.1.9")
            .client("a", "10.0.1.2", 1);
        let first = without.clone().member("b", "10.0.1.3", 1);
        let then = without.member("c", "10.0.1.4", 1);
        let plane = host.open().await;
        plane.apply(first.all()).await.unwrap();
        let a = plane.attach(&first.joining("a")).await.unwrap();
        let b = plane.attach(&first.joining("b")).await.unwrap();
        let c = plane.attach(&then.joining("c")).await.unwrap();
        let bind = |address: &'static str| move || UdpSocket::bind(address).unwrap();
        let client = inside(&a, bind("0.0.0.0:0")).await;
        let servers = [
            inside(&b, bind("10.0.1.3:9")).await,
            inside(&c, bind("10.0.1.4:9")).await,
        ];
        for (server, facts) in servers.iter().zip([first, then]) {
            plane.apply(facts.all()).await.unwrap();
            // The old conntrack entry is deleted shortly afterwards.
            server.set_read_timeout(Some(hosts::TIMEOUT / 20)).unwrap();
            let received = (0..20).any(|_| {
                client.send_to(b"hello", "10.0.1.9:9").unwrap();
                server.recv(&mut [0; 5]).is_ok()
            });
            assert!(received);
        }
    });
}

#[test]
fn published_ports_answer_on_every_host() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 2)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let (_planes, b) = publish(&hosts, &facts).await;
        let server = listen(&b, "0.0.0.0:80").await;
        // Through any host and from any client, the server sees the client's address and the client gets a reply.
        let assert_source = async |from: &Host, to: &str, seen: &str| {
            from.connect(to).await;
            assert_eq!(server.accept().unwrap().1.ip().to_string(), seen, "{to}");
        };
        let (near, far) = ("10.99.0.2:8080", "10.99.0.1:8080");
        for address in [near, far] {
            assert_source(&client, address, "10.99.0.3").await;
        }
        // The host relays IPv6 clients to a task that has only IPv4.
        assert_source(&client, "[fd99::1]:8080", "10.0.0.2").await;
        assert_source(&hosts[1], far, "10.99.0.2").await;
        assert_source(&hosts[0], far, "10.99.0.1").await;
        assert_source(&hosts[0], "127.0.0.1:8080", "10.0.0.2").await;
        assert_source(&hosts[1], "127.0.0.1:8080", "172.18.0.1").await;
        // A neighbour with a route still cannot get in any other way.
        let route = "ip route add 10.0.0.0/24 via 10.99.0.1";
        client.run(route).await;
        listen(&b, "0.0.0.0:81").await;
        client.cannot_connect("10.0.0.5:81").await;
        // The host has no address on any other network, not even a self-assigned one.
        let links = hosts[1].links().await;
        let addresses = links.addresses().await.unwrap();
        let has_address = |link: &Link| addresses.iter().any(|owned| owned.device == link.index);
        let all = links.all().await.unwrap();
        let with_address = all.values().filter(|link| has_address(link));
        let names: Vec<&str> = with_address.map(|link| link.name.as_str()).collect();
        assert_eq!(names, ["eth0", "lo", "shingress", "starling0"]);
    });
}

#[test]
fn client_addresses_are_preserved_for_ipv6_and_udp() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .with_subnet("fd00::/64")
            .published_for(&[Protocol::Tcp, Protocol::Udp])
            .member("b", "10.0.0.5 fd00::5", 2)
            .host("10.0.0.2 fd00::2", 1)
            .host("10.0.0.3 fd00::3", 2);
        let (_planes, b) = publish(&hosts, &facts).await;
        let server = listen(&b, "[::]:80").await;
        for (from, to, seen) in [
            (&client, "[fd99::1]:8080", "fd99::3"),
            (&client, "[fd99::2]:8080", "fd99::3"),
            (&hosts[0], "[fd99::1]:8080", "fd99::1"),
            (&hosts[1], "[fd99::2]:8080", "fd99::2"),
            (&client, "10.99.0.1:8080", "::ffff:10.99.0.3"),
            (&hosts[0], "[::1]:8080", "::ffff:10.0.0.2"),
        ] {
            from.connect(to).await;
            let (mut served, from) = server.accept().unwrap();
            assert_eq!(from.ip().to_string(), seen, "{to}");
            served.write_all(b"!").unwrap();
        }
        drop(server);
        let refused = client.inside(|| TcpStream::connect("[fd99::1]:8080")).await;
        let refused = refused.unwrap_err().kind();
        assert_eq!(refused, io::ErrorKind::ConnectionRefused);

        // The server replies to every sender, without choosing a source address.
        let server = inside(&b, || UdpSocket::bind("[::]:80").unwrap()).await;
        server.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
        for (from, to, seen) in [
            (&client, "10.99.0.1:8080", "::ffff:10.99.0.3"),
            (&client, "10.99.0.2:8080", "::ffff:10.99.0.3"),
            (&hosts[0], "127.0.0.1:8080", "::ffff:10.0.0.2"),
            (&client, "[fd99::1]:8080", "fd00::2"),
        ] {
            let any = if to.starts_with('[') {
                "[::]:0"
            } else {
                "0.0.0.0:0"
            };
            let requester = from.inside(move || {
                let socket = UdpSocket::bind(any).unwrap();
                socket.connect(to).unwrap();
                socket.send(b"?").unwrap();
                socket
            });
            let requester = requester.await;
            let (_, client) = server.recv_from(&mut [0; 9]).unwrap();
            assert_eq!(client.ip().to_string(), seen, "{to}");
            server.send_to(b"!", client).unwrap();
            requester.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
            assert_eq!(requester.recv(&mut [0; 9]).expect(to), 1);
        }
    });
}

#[test]
fn sctp_ports_are_published_if_the_kernel_supports_them() {
    if sctp().is_err() {
        test_support::not_checked(
            "sctp",
            "this kernel has no SCTP: scripts/slow network-kernel tries it on one that has",
        );
        return;
    }
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .published_for(&[Protocol::Sctp])
            .member("b", "10.0.0.5", 2)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let (_planes, b) = publish(&hosts, &facts).await;
        let server = inside(&b, || {
            let socket = sctp().unwrap();
            let any = SocketAddr::from(([0; 4], 80));
            socket.bind(&any.into()).unwrap();
            socket.listen(1).unwrap();
            TcpListener::from(socket)
        });
        let server = server.await;
        let answers = std::thread::spawn(move || {
            for _ in 0..2 {
                server.accept().unwrap().0.write_all(b"!").unwrap();
            }
        });
        for host in 1..=2 {
            let requester = client.inside(move || {
                let socket = sctp().unwrap();
                let to = SocketAddr::from(([10, 99, 0, host], 8080));
                socket.connect(&to.into()).unwrap();
                let mut stream = TcpStream::from(socket);
                stream.read_exact(&mut [0]).unwrap();
            });
            timeout(hosts::TIMEOUT, requester).await.expect("an answer");
        }
        answers.join().unwrap();
    });
}

#[test]
fn large_transfers_pass_through_another_host() {
    /// Much more than fits into buffers.
    const BYTES: usize = 8 << 20;
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        for (facts, seen) in [
            (Facts::ingress("10.0.0.0/24"), "10.99.0.3"),
            (Facts::ingress_hiding_clients("10.0.0.0/24"), "10.0.0.2"),
        ] {
            let facts = facts
                .published()
                .member("b", "10.0.0.5", 2)
                .host("10.0.0.2", 1)
                .host("10.0.0.3", 2);
            let (one, two) = (hosts[0].open().await, hosts[1].open().await);
            for plane in [&one, &two] {
                plane.apply(facts.all()).await.unwrap();
            }
            let mut joining = facts.joining("b");
            joining.outside = true;
            let b = two.attach(&joining).await.unwrap();
            let server = listen(&b, "0.0.0.0:80").await;
            let echo = std::thread::spawn(move || {
                let (mut stream, from) = server.accept().unwrap();
                let mut request = Vec::new();
                stream.read_to_end(&mut request).unwrap();
                stream.write_all(&request).unwrap();
                from.ip().to_string()
            });
            let answer = client.inside(|| {
                let mut stream = TcpStream::connect("10.99.0.1:8080").unwrap();
                stream.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
                stream.write_all(&vec![7; BYTES]).unwrap();
                stream.shutdown(Shutdown::Write).unwrap();
                let mut answer = Vec::new();
                stream.read_to_end(&mut answer).unwrap();
                answer.len()
            });
            assert_eq!(answer.await, BYTES);
            assert_eq!(echo.join().unwrap(), seen);
            for plane in [one, two] {
                plane.clear().await.unwrap();
            }
        }
    });
}

#[test]
fn a_client_uses_one_port_for_several_hosts() {
    with_switch(async |switch: &Switch| {
        let hosts = [
            switch.host(1).await,
            switch.host(2).await,
            switch.host(3).await,
        ];
        let client = switch.host(4).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 3)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2)
            .host("10.0.0.4", 3);
        let (_planes, b) = publish(&hosts, &facts).await;
        let server = listen(&b, "0.0.0.0:80").await;
        // Connect sequentially and concurrently, to test with and without conntrack state from the previous connection.
        for attempt in 0..3 {
            let mut open = Vec::new();
            for host in 1..=3 {
                let address = SocketAddr::from(([10, 99, 0, host], 8080));
                let request = connect_from(&client, 5000, address).await;
                let mut request =
                    request.unwrap_or_else(|e| panic!("attempt {attempt}, {address}: {e}"));
                let (mut served, from) = server.accept().unwrap();
                assert_eq!(from.ip().to_string(), "10.99.0.4");
                served.write_all(&[host]).unwrap();
                let mut answer = [0];
                request.read_exact(&mut answer).unwrap();
                assert_eq!(answer, [host]);
                open.push((served, request));
            }
        }
    });
}

/// Connects from a port that other connections may also use.
async fn connect_from(client: &Host, port: u16, to: SocketAddr) -> io::Result<TcpStream> {
    let open = move || {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::from(([0, 0, 0, 0], port)))?;
        io::Result::Ok(socket)
    };
    let socket = client.inside(open).await?;
    let stream = timeout(hosts::TIMEOUT, socket.connect(to)).await??;
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(hosts::TIMEOUT))?;
    Ok(stream)
}

#[test]
fn a_host_mode_port_reaches_its_task() {
    with_switch(async |switch: &Switch| {
        let (host, client) = (switch.host(1).await, switch.host(3).await);
        let plane = host.open().await;
        plane.apply(Facts::default().all()).await.unwrap();
        let facts = Facts::network("net1", "10.0.1.0/24");
        let at = |task: &str, published, address| Joining {
            outside: true,
            ports: vec![Port {
                name: String::new(),
                protocol: Protocol::Tcp,
                target: 80,
                published,
                mode: PublishMode::Host,
                address,
            }],
            ..facts.joining(task)
        };
        let joining = |task: &str, published| at(task, published, None);
        let a = plane.attach(&joining("a", 81)).await.unwrap();
        let server = listen(&a, "0.0.0.0:80").await;
        client.connect("10.99.0.1:81").await;
        assert_eq!(server.accept().unwrap().1.ip().to_string(), "10.99.0.3");
        host.connect("127.0.0.1:81").await;
        server.accept().unwrap();
        // The host relays IPv6 clients to a task that has only IPv4.
        client.connect("[fd99::1]:81").await;
        assert_eq!(server.accept().unwrap().1.ip().to_string(), "172.18.0.1");
        // No other process can bind the port, and ports that others have bound stay theirs.
        let in_use = std::io::ErrorKind::AddrInUse;
        assert_eq!(host.listen("0.0.0.0:81").await.unwrap_err().kind(), in_use);
        let other = host.listen("0.0.0.0:82").await.unwrap();
        let refused = plane.attach(&joining("b", 82)).await.unwrap_err();
        assert_eq!(
            refused.to_string(),
            "port 82/tcp is already in use by another program of this host"
        );
        client.connect("10.99.0.1:82").await;
        other.accept().unwrap();
        drop(other);
        plane.attach(&joining("b", 82)).await.unwrap();
        plane.detach(&"a".into()).await;
        host.listen("0.0.0.0:81").await.unwrap();

        // A port published on one address is open only there, and only if the host has that address.
        let nowhere = at("c", 83, Some([192, 0, 2, 1].into()));
        let refused = plane.attach(&nowhere).await.unwrap_err();
        assert_eq!(
            refused.to_string(),
            "this host has no address 192.0.2.1: publish the port on one of its addresses"
        );
        let here = Some(Ipv4Addr::LOCALHOST.into());
        let c = plane.attach(&at("c", 83, here)).await.unwrap();
        let server = listen(&c, "0.0.0.0:80").await;
        host.connect("127.0.0.1:83").await;
        server.accept().unwrap();
        client.cannot_connect("10.99.0.1:83").await;
        host.listen("10.99.0.1:83").await.unwrap();
    });
}

#[test]
fn a_host_has_an_endpoint_while_ports_are_published() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 2)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let (first, other) = (one.open().await, two.open().await);
        for plane in [&first, &other] {
            plane.apply(facts.all()).await.unwrap();
        }
        let b = other.attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "10.0.0.5:80").await;
        for (host, address) in [(&one, "10.0.0.2"), (&two, "10.0.0.3")] {
            host.connect("10.0.0.5:80").await;
            assert_eq!(server.accept().unwrap().1.ip().to_string(), address);
        }
        // Devices that are already correct are not recreated.
        let before = one.links().await.all().await.unwrap();
        first.apply(facts.all()).await.unwrap();
        assert_eq!(one.links().await.all().await.unwrap(), before);
        first
            .apply(Facts::ingress("10.0.0.0/24").all())
            .await
            .unwrap();
        let names: Vec<String> = one.links().await.all().await.unwrap().into_keys().collect();
        assert_eq!(names, ["eth0", "lo", "sbingress", "svingress"]);
    });
}

#[test]
fn published_ports_reach_local_and_remote_tasks() {
    let facts = Facts::ingress("10.0.0.0/24")
        .published()
        .member("a", "10.0.0.4", 1)
        .member("b", "10.0.0.5", 2);
    let check = |facts: Facts, expected: &[&str]| {
        let plan = facts.plan(1);
        let a = "a".into();
        let here = [(&a, ([172, 18, 0, 2].into(), &[][..]))].into();
        let rules = host_rules(&plan, None, &here);
        let published = rules.published.iter();
        let published = published.map(|p| format!("{} {:?} {}", p.port, p.members, p.device));
        assert_eq!(published.collect::<Vec<_>>(), expected);
    };
    let near = "8080 [172.18.0.2:80] starling0";
    check(facts.clone(), &[near]);
    let with_host_endpoint = facts.host("10.0.0.2", 1);
    check(with_host_endpoint, &[near, "8080 [10.0.0.5:80] shingress"]);
}
