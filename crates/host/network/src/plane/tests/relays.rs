//! Published ports over IPv6 whose tasks have only IPv4.

use super::facts::Facts;
use super::hosts::{self, Switch, inside, listen, publish, with_switch};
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
fn ipv6_datagrams_are_relayed_to_ipv4_servers_and_back() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        hosts[0]
            .run("ip address add fd99::11/64 dev eth0 nodad")
            .await;
        let (_planes, b) = publish(&hosts, &published(Protocol::Udp)).await;
        let server = inside(&b, || UdpSocket::bind("0.0.0.0:80").unwrap()).await;
        server.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
        for (from, host) in [
            (&client, "[fd99::1]:8080"),
            // The reply must come from the address that the client used, or the client would ignore it.
            (&client, "[fd99::11]:8080"),
            (&client, "[fd99::2]:8080"),
            (&hosts[0], "[::1]:8080"),
        ] {
            let requester = from.inside(move || {
                let socket = UdpSocket::bind("[::]:0").unwrap();
                socket.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
                socket.connect(host).unwrap();
                socket
            });
            let requester = requester.await;
            let mut sources = Vec::new();
            for question in [&b"one"[..], b"another"] {
                requester.send(question).unwrap();
                let mut buffer = [0; 9];
                let (length, source) = server.recv_from(&mut buffer).expect(host);
                assert_eq!(&buffer[..length], question);
                server.send_to(&buffer[..length], source).unwrap();
                let length = requester.recv(&mut buffer).expect(host);
                assert_eq!(&buffer[..length], question);
                sources.push(source);
            }
            assert_eq!(sources[0], sources[1], "the server sees one client");
        }
    });
}

#[test]
fn connections_wait_for_the_next_daemon() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = published(Protocol::Tcp);
        let (mut planes, b) = publish(&hosts, &facts).await;
        let server = listen(&b, "0.0.0.0:80").await;
        drop(planes.remove(0));
        let ask = || {
            let mut stream = TcpStream::connect("[fd99::1]:8080")?;
            stream.set_read_timeout(Some(hosts::TIMEOUT))?;
            stream.write_all(b"?")?;
            io::Result::Ok(stream)
        };
        let mut requester = client.inside(ask).await.expect("the connection is queued");
        let next = hosts[0].open().await;
        next.apply(facts.all()).await.unwrap();
        server.accept().unwrap().0.write_all(b"!").unwrap();
        requester.read_exact(&mut [0]).unwrap();
        // Held sockets that are not returned must not block the port.
        drop(next);
        hosts[0].withhold_sockets();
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
fn an_ipv6_port_of_another_process_is_not_taken_over() {
    with_switch(async |switch: &Switch| {
        let (host, client) = (switch.host(1).await, switch.host(3).await);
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
