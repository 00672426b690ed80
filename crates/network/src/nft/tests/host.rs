//! A host between external clients and members on a bridge.

use super::lab::Space;
use crate::nft::{Filter, HostRules, Published};
use model::network::Protocol;
use std::cell::RefCell;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::time::Duration;

/// How long to wait for traffic that must not arrive.
const SHORT: Duration = Duration::from_millis(200);

const CLIENT: &str = "192.0.2.9";
const HOST: &str = "192.0.2.1";

/// The namespaces of the external client, the host and a member.
struct Lab {
    world: Space,
    host: Space,
    member: Space,
    filter: RefCell<Filter>,
}

impl Lab {
    fn new() -> Lab {
        let lab = Lab {
            world: Space::new(),
            host: Space::new(),
            member: Space::new(),
            filter: RefCell::default(),
        };
        lab.world.add_veth(
            ("eth0", &["192.0.2.9/24", "2001:db8::9/64"]),
            &lab.host,
            ("eth0", &["192.0.2.1/24", "2001:db8::1/64"]),
        );
        lab.host.add_veth(
            ("sb0", &["10.0.2.1/24", "fd00:2::1/64"]),
            &lab.member,
            ("eth0", &["10.0.2.5/24", "fd00:2::5/64"]),
        );
        lab.member.ip("route add default via 10.0.2.1");
        lab.member.ip("route add default via fd00:2::1");
        lab.host.set("ipv4/ip_forward", "1");
        lab.host.set("ipv6/conf/all/forwarding", "1");
        lab.host.set("ipv4/conf/sb0/route_localnet", "1");
        lab.member.serve(&["10.0.2.5:80", "[fd00:2::5]:80"]);
        lab
    }

    fn publish(&self, members: &[&str], outside: &[&str]) {
        let publish = |protocol| Published {
            protocol,
            port: 8080,
            address: None,
            members: members
                .iter()
                .map(|member| member.parse().unwrap())
                .collect(),
            device: "sb0".to_owned(),
        };
        let rules = HostRules {
            outside: outside
                .iter()
                .map(|subnet| ("sb0".to_owned(), subnet.parse().unwrap()))
                .collect(),
            published: vec![publish(Protocol::Tcp), publish(Protocol::Udp)],
            ..HostRules::default()
        };
        let mut filter = self.filter.borrow_mut();
        let filter = &mut *filter;
        self.host.run(|| filter.follow_host(&rules)).unwrap();
    }
}

const MEMBERS: &[&str] = &["10.0.2.5:80", "[fd00:2::5]:80"];

#[test]
fn published_ports_lead_to_members_that_see_the_host() {
    let lab = Lab::new();
    lab.publish(MEMBERS, &[]);
    for (from, to, client) in [
        (&lab.world, "192.0.2.1:8080", "10.0.2.1"),
        (&lab.world, "[2001:db8::1]:8080", "fd00:2::1"),
        (&lab.host, "192.0.2.1:8080", "10.0.2.1"),
        (&lab.host, "127.0.0.1:8080", "10.0.2.1"),
        (&lab.host, "[2001:db8::1]:8080", "fd00:2::1"),
        (&lab.member, "192.0.2.1:8080", "10.0.2.1"),
    ] {
        let seen = from
            .connect(to)
            .unwrap_or_else(|error| panic!("{to}: {error}"))
            .ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
        assert_eq!(from.datagram(to).unwrap(), format!("udp {client}"), "{to}");
    }
    for (from, to) in [(&lab.world, "192.0.2.1:8081"), (&lab.host, "[::1]:8080")] {
        let refused = from.connect(to).err().map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::ConnectionRefused), "{to}");
    }
}

#[test]
fn ports_without_members_are_refused() {
    let lab = Lab::new();
    lab.publish(&["10.0.2.5:80"], &[]);
    let mut open = lab.world.connect("192.0.2.1:8080").unwrap();
    open.ask();
    lab.publish(&[], &[]);
    open.ask();
    let refused = lab
        .world
        .connect("192.0.2.1:8080")
        .err()
        .map(|error| error.kind());
    assert_eq!(refused, Some(ErrorKind::ConnectionRefused));
}

#[test]
fn members_behind_the_gateway_bridge_see_their_client() {
    let lab = Lab::new();
    lab.publish(MEMBERS, &["10.0.2.0/24", "fd00:2::/64"]);
    for (from, to, client) in [
        (&lab.world, "192.0.2.1:8080", CLIENT),
        (&lab.world, "[2001:db8::1]:8080", "2001:db8::9"),
        (&lab.host, "127.0.0.1:8080", "10.0.2.1"),
        (&lab.member, "192.0.2.1:8080", "10.0.2.1"),
        (&lab.member, "[2001:db8::1]:8080", "fd00:2::1"),
    ] {
        let seen = from
            .connect(to)
            .unwrap_or_else(|error| panic!("{to}: {error}"))
            .ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
    }
}

#[test]
fn containers_go_out_with_the_address_of_the_host() {
    let lab = Lab::new();
    lab.world.serve(&["192.0.2.9:80", "[2001:db8::9]:80"]);
    lab.host.serve(&["10.0.2.1:80"]);
    lab.publish(&[], &["10.0.2.0/24", "fd00:2::/64"]);
    for (to, client) in [
        ("192.0.2.9:80", HOST),
        ("[2001:db8::9]:80", "2001:db8::1"),
        ("10.0.2.1:80", "10.0.2.5"),
    ] {
        let seen = lab.member.connect(to).unwrap().ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
    }
}

#[test]
fn ports_that_are_not_published_are_not_for_neighbours() {
    let lab = Lab::new();
    lab.world.ip("route add 10.0.2.0/24 via 192.0.2.1");
    lab.world.ip("route add fd00:2::/64 via 2001:db8::1");
    for to in ["10.0.2.5:80", "[fd00:2::5]:80"] {
        lab.publish(&[], &[]);
        lab.world.connect(to).unwrap().ask();
        lab.publish(&[], &["10.0.2.0/24", "fd00:2::/64"]);
        let refused = lab
            .world
            .connect_within(to, SHORT)
            .err()
            .map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::TimedOut), "{to}");
        lab.host.connect(to).unwrap().ask();
    }
}

#[test]
fn loopback_addresses_are_not_for_neighbours() {
    let lab = Lab::new();
    lab.host.set("ipv4/conf/eth0/route_localnet", "1");
    // A neighbour that sends packets for 127.0.0.1 to the host.
    lab.world.ip("route del local 127.0.0.1 table local");
    lab.world.ip("route del local 127.0.0.0/8 table local");
    lab.world
        .ip("route add 127.0.0.1 via 192.0.2.1 src 192.0.2.9");
    let service = lab.host.run(|| UdpSocket::bind("127.0.0.1:9")).unwrap();
    service.set_read_timeout(Some(SHORT)).unwrap();
    let hears = |from: &Space| {
        let client = from.run(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
        client.send_to(b"?", "127.0.0.1:9").unwrap();
        service.recv(&mut [0]).is_ok()
    };
    assert!(hears(&lab.world), "the neighbour can try");

    lab.publish(&[], &[]);
    assert!(!hears(&lab.world));
    assert!(hears(&lab.host));
}
