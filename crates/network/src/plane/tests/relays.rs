//! Published ports over IPv6 whose tasks have only IPv4.

use super::facts::Facts;
use super::hosts::{self, Lab, inside, lab, listen, publish};
use model::network::Protocol;
use socket2::{Domain, Socket, Type};
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

fn published(protocol: Protocol) -> Facts {
    Facts::ingress("10.0.0.0/24")
        .published_for(&[protocol])
        .member("b", "10.0.0.5", 2)
        .host("10.0.0.2", 1)
        .host("10.0.0.3", 2)
}

#[test]
fn datagrams_reach_servers_of_ipv4_and_their_answers_come_back() {
    lab(async |lab: &Lab| {
        let hosts = [lab.host(1).await, lab.host(2).await];
        let client = lab.host(3).await;
        hosts[0]
            .run("ip address add fd99::11/64 dev eth0 nodad")
            .await;
        let (_planes, b) = publish(&hosts, &published(Protocol::Udp)).await;
        let server = inside(&b, || UdpSocket::bind("0.0.0.0:80").unwrap()).await;
        server.set_read_timeout(Some(hosts::PATIENCE)).unwrap();
        for (from, host) in [
            (&client, "[fd99::1]:8080"),
            // The reply must come from the address that the client used, or the client would ignore it.
            (&client, "[fd99::11]:8080"),
            (&client, "[fd99::2]:8080"),
            (&hosts[0], "[::1]:8080"),
        ] {
            let asks = from.inside(move || {
                let socket = UdpSocket::bind("[::]:0").unwrap();
                socket.set_read_timeout(Some(hosts::PATIENCE)).unwrap();
                socket.connect(host).unwrap();
                socket
            });
            let asks = asks.await;
            let mut ways = Vec::new();
            for question in [&b"one"[..], b"another"] {
                asks.send(question).unwrap();
                let mut buffer = [0; 9];
                let (length, way) = server.recv_from(&mut buffer).expect(host);
                assert_eq!(&buffer[..length], question);
                server.send_to(&buffer[..length], way).unwrap();
                let length = asks.recv(&mut buffer).expect(host);
                assert_eq!(&buffer[..length], question);
                ways.push(way);
            }
            assert_eq!(ways[0], ways[1], "the server sees one client");
        }
    });
}

#[test]
fn connections_wait_for_the_next_daemon() {
    lab(async |lab: &Lab| {
        let hosts = [lab.host(1).await, lab.host(2).await];
        let client = lab.host(3).await;
        let facts = published(Protocol::Tcp);
        let (mut planes, b) = publish(&hosts, &facts).await;
        let server = listen(&b, "0.0.0.0:80").await;
        drop(planes.remove(0));
        let ask = || {
            let mut stream = TcpStream::connect("[fd99::1]:8080")?;
            stream.set_read_timeout(Some(hosts::PATIENCE))?;
            stream.write_all(b"?")?;
            io::Result::Ok(stream)
        };
        let mut asks = client.inside(ask).await.expect("it is only slow");
        let next = hosts[0].open().await;
        next.apply(facts.all()).await.unwrap();
        server.accept().unwrap().0.write_all(b"!").unwrap();
        asks.read_exact(&mut [0]).unwrap();
        // Held sockets that are not returned must not block the port.
        drop(next);
        hosts[0].keep_sockets_back();
        let next = hosts[0].open().await;
        next.apply(facts.all()).await.unwrap();
        client.connect("[fd99::1]:8080").await;
        server.accept().unwrap();
        // A port that is no longer published refuses connections, even if its socket was held.
        next.apply(Facts::ingress("10.0.0.0/24").all())
            .await
            .unwrap();
        drop(next);
        let refused = client.inside(ask).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_port_that_another_program_has_for_ipv6_stays_its_own() {
    lab(async |lab: &Lab| {
        let (host, client) = (lab.host(1).await, lab.host(3).await);
        let other = host.inside(|| {
            let socket = Socket::new(Domain::IPV6, Type::STREAM, None).unwrap();
            socket.set_only_v6(true).unwrap();
            let any: SocketAddr = "[::]:8080".parse().unwrap();
            socket.bind(&any.into()).unwrap();
            socket.listen(1).unwrap();
            TcpListener::from(socket)
        });
        let other = other.await;
        let facts = Facts::ingress("10.0.0.0/24")
            .with_subnet("fd00::/64")
            .published()
            .member("b", "10.0.0.5 fd00::5", 1)
            .host("10.0.0.2 fd00::2", 1);
        let (planes, b) = publish(&[host], &facts).await;
        let server = listen(&b, "[::]:80").await;
        client.connect("[fd99::1]:8080").await;
        other.accept().unwrap();
        client.connect("10.99.0.1:8080").await;
        server.accept().unwrap();
        // The port is bound once it is free.
        drop(other);
        planes[0].apply(facts.all()).await.unwrap();
        client.connect("[fd99::1]:8080").await;
        server.accept().unwrap();
    });
}
