//! Service clients with unusual locations or behavior.

use super::facts::Facts;
use super::hosts::{
    self, Switch, TIMEOUT, assert_delivery, attach, connect, inside, listen, look_up, publish, run,
    udp, with_switch,
};
use crate::plane::guard::PATROL_PERIOD;
use model::network::{Port, Protocol, PublishMode};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

fn published(ingress: Facts, protocols: &[Protocol]) -> Facts {
    ingress
        .published_for(protocols)
        .member("b", "10.0.0.5", 2)
        .host("10.0.0.2", 1)
        .host("10.0.0.3", 2)
}

fn own_port(protocol: Protocol, published: u16) -> Port {
    Port {
        name: String::new(),
        protocol,
        target: 80,
        published,
        mode: PublishMode::Host,
        address: None,
    }
}

#[test]
fn an_existing_udp_flow_reaches_a_newly_published_port() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let sender = switch.host(3).await.inside(udp(0)).await;
        let empty = Facts::ingress("10.0.0.0/24")
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let planes = [hosts[0].open().await, hosts[1].open().await];
        for plane in &planes {
            plane.apply(empty.all()).await.unwrap();
        }
        let ports = ["10.99.0.1:8080", "10.99.0.2:8080", "10.99.0.2:8081"];
        for port in ports {
            sender.send_to(b"early", port).unwrap();
        }
        let facts = published(empty, &[Protocol::Udp]);
        for plane in &planes {
            plane.apply(facts.all()).await.unwrap();
        }
        let mut joining = facts.joining("b");
        (joining.outside, joining.ports) = (true, vec![own_port(Protocol::Udp, 8081)]);
        let server = inside(&planes[1].attach(&joining).await.unwrap(), udp(80)).await;
        for port in ports {
            sender.send_to(b"later", port).unwrap();
            assert_delivery(&server, true);
        }
    });
}

/// The test hosts are in 10.99.0.0/24. Their clients are also in 10.0.1.0/24, like the overlay network.
#[test]
fn a_client_whose_address_is_in_an_overlays_subnet_is_answered() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        client.run("ip address add 10.0.1.77/32 dev eth0").await;
        client
            .run("ip route replace 10.99.0.0/24 dev eth0 src 10.0.1.77")
            .await;
        for host in &hosts {
            host.run("ip route add 10.0.1.0/24 via 10.99.0.3").await;
        }
        for (ingress, seen) in [
            (Facts::ingress("10.0.0.0/24"), ["10.0.1.77"; 3]),
            (
                Facts::ingress_hiding_clients("10.0.0.0/24"),
                ["10.0.0.2", "172.18.0.1", "10.0.1.77"],
            ),
        ] {
            let protocols = [Protocol::Tcp, Protocol::Udp];
            let facts = published(ingress, &protocols)
                .and_network("net1", "10.0.1.0/24")
                .member("b", "10.0.1.3", 2);
            let (planes, _) = publish(&hosts, &facts).await;
            let mut joining = facts.joining("b");
            (joining.outside, joining.ports) = (true, protocols.map(|p| own_port(p, 8081)).into());
            let b = planes[1].attach(&joining).await.unwrap();
            let (streams, datagrams) = (listen(&b, "0.0.0.0:80").await, inside(&b, udp(80)).await);
            datagrams.set_read_timeout(Some(TIMEOUT)).unwrap();
            for (to, seen) in ["10.99.0.1:8080", "10.99.0.2:8080", "10.99.0.2:8081"]
                .into_iter()
                .zip(seen)
            {
                client.connect(to).await;
                assert_eq!(streams.accept().unwrap().1.ip().to_string(), seen, "{to}");
                let requester = client.inside(udp(0)).await;
                requester.connect(to).unwrap();
                requester.send(b"?").unwrap();
                let (_, from) = datagrams.recv_from(&mut [0]).expect(to);
                assert_eq!(from.ip().to_string(), seen, "{to}");
                datagrams.send_to(b"!", from).unwrap();
                assert_delivery(&requester, true);
            }
            for plane in planes {
                plane.clear().await.unwrap();
            }
        }
    });
}

#[test]
fn a_container_routes_others_to_virtual_addresses_also_after_a_flush() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::network("net1", "10.0.1.0/24")
            .service("10.0.1.9")
            .member("b", "10.0.1.3", 1)
            .client("gw", "10.0.1.2", 1)
            .and_network("vpn", "10.0.2.0/24")
            .client("gw", "10.0.2.2", 1)
            .client("c", "10.0.2.3", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let (b, gw) = (
            attach(&plane, &facts, "b").await,
            attach(&plane, &facts, "gw").await,
        );
        let c = attach(&plane, &facts, "c").await;
        let _server = listen(&b, "10.0.1.3:80").await;
        run(&c, "ip route add 10.0.1.0/24 via 10.0.2.2").await;
        inside(&gw, || crate::kernel::sysctl::set("ipv4/ip_forward", "1"))
            .await
            .unwrap();
        let masquerade = "nft add table ip vpn { chain out { type nat hook postrouting priority 100 ; ip saddr 10.0.2.0/24 masquerade ; } ; }";
        run(&gw, masquerade).await;
        connect(&c, "10.0.1.9:80").await.unwrap();

        let mut repairs = plane.repairs();
        run(&gw, "nft flush ruleset").await;
        run(&gw, masquerade).await;
        let repaired = tokio::time::timeout(PATROL_PERIOD + TIMEOUT, repairs.changed());
        repaired.await.unwrap().unwrap();
        connect(&c, "10.0.1.9:80").await.unwrap();
        assert_eq!(look_up(&gw, "web").await, ["10.0.1.9"]);
    });
}

#[test]
fn tasks_reach_their_hosts_published_ports_where_bridged_frames_are_filtered() {
    const SETTING: &str = "bridge/bridge-nf-call-iptables";
    if !Path::new("/proc/sys/net").join(SETTING).exists() {
        test_support::not_checked("br-netfilter", "this kernel has not loaded br_netfilter");
        return;
    }
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        for host in &hosts {
            host.run("ip link add virbr0 type bridge").await;
        }
        let facts = published(Facts::ingress("10.0.0.0/24"), &[Protocol::Tcp]);
        let (planes, b) = publish(&hosts, &facts).await;
        let a = attach(&planes[1], &facts, "a").await;
        let _servers = [
            listen(&b, "0.0.0.0:80").await,
            listen(&b, "0.0.0.0:81").await,
        ];
        for value in ["1", "0", "1"] {
            for (host, plane) in hosts.iter().zip(&planes) {
                host.set(SETTING, value).await;
                // As the patrol does, up to a period later.
                let mut state = plane.0.state.lock().await;
                plane.0.follow(&mut state).await.unwrap();
            }
            for from in [&a, &b] {
                connect(from, "10.99.0.2:8080").await.expect(value);
            }
            for port in ["10.99.0.1:8080", "10.99.0.2:8080"] {
                client.connect(port).await;
            }
            hosts[0].connect("127.0.0.1:8080").await;
            hosts::cannot_connect(&a, "172.18.0.2:81").await;
        }
    });
}

#[test]
fn a_prerouting_rule_applies_to_ipv4_and_ipv6_clients() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let (_planes, b) = publish(
            &hosts,
            &published(Facts::ingress("10.0.0.0/24"), &[Protocol::Tcp]),
        )
        .await;
        let _server = listen(&b, "0.0.0.0:80").await;
        let ports = ["10.99.0.1:8080", "[fd99::1]:8080"];
        for port in ports {
            client.connect(port).await;
        }
        // The example rule from the manual.
        hosts[0].run("nft add table inet mine { chain early { type filter hook prerouting priority -150 ; iifname eth0 tcp dport 8080 ct state new drop ; } ; }").await;
        tokio::join!(
            client.cannot_connect(ports[0]),
            client.cannot_connect(ports[1])
        );
    });
}

#[test]
fn idle_connections_over_ipv6_block_no_client() {
    const IDLE: u64 = 1100;
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    if most < 10 * IDLE {
        test_support::not_checked(
            "open-files",
            "the limit of open files is too low for a thousand connections",
        );
        return;
    }
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let (_planes, b) = publish(
            &hosts,
            &published(Facts::ingress("10.0.0.0/24"), &[Protocol::Tcp]),
        )
        .await;
        let server: TcpListener = listen(&b, "0.0.0.0:80").await;
        socket2::SockRef::from(&server)
            .set_read_timeout(Some(TIMEOUT))
            .unwrap();
        let idle = client.inside(move || {
            let one = |_| {
                (
                    TcpStream::connect("[fd99::2]:8080").unwrap(),
                    server.accept().unwrap(),
                )
            };
            ((0..IDLE).map(one).collect::<Vec<_>>(), server)
        });
        let (_idle, server) = idle.await;
        hosts[1].connect("[::1]:8080").await;
        server.accept().unwrap();
    });
}
