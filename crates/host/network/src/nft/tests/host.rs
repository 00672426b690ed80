//! A host between external clients and members on a bridge.

use super::lab::Netns;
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
struct Fixture {
    external: Netns,
    host: Netns,
    member: Netns,
    filter: RefCell<Filter>,
}

impl Fixture {
    fn new() -> Fixture {
        let fixture = Fixture {
            external: Netns::new(),
            host: Netns::new(),
            member: Netns::new(),
            filter: RefCell::default(),
        };
        fixture.external.add_veth(
            ("eth0", &["192.0.2.9/24", "2001:db8::9/64"]),
            &fixture.host,
            ("eth0", &["192.0.2.1/24", "2001:db8::1/64"]),
        );
        fixture.host.add_veth(
            ("sb0", &["10.0.2.1/24", "fd00:2::1/64"]),
            &fixture.member,
            ("eth0", &["10.0.2.5/24", "fd00:2::5/64"]),
        );
        fixture.member.ip("route add default via 10.0.2.1");
        fixture.member.ip("route add default via fd00:2::1");
        fixture.host.set("ipv4/ip_forward", "1");
        fixture.host.set("ipv6/conf/all/forwarding", "1");
        fixture.host.set("ipv4/conf/sb0/route_localnet", "1");
        fixture.member.serve(&["10.0.2.5:80", "[fd00:2::5]:80"]);
        fixture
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
fn published_ports_are_forwarded_and_masqueraded() {
    let fixture = Fixture::new();
    fixture.publish(MEMBERS, &[]);
    for (from, to, client) in [
        (&fixture.external, "192.0.2.1:8080", "10.0.2.1"),
        (&fixture.external, "[2001:db8::1]:8080", "fd00:2::1"),
        (&fixture.host, "192.0.2.1:8080", "10.0.2.1"),
        (&fixture.host, "127.0.0.1:8080", "10.0.2.1"),
        (&fixture.host, "[2001:db8::1]:8080", "fd00:2::1"),
        (&fixture.member, "192.0.2.1:8080", "10.0.2.1"),
    ] {
        let seen = from
            .connect(to)
            .unwrap_or_else(|error| panic!("{to}: {error}"))
            .ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
        assert_eq!(from.datagram(to).unwrap(), format!("udp {client}"), "{to}");
    }
    for (from, to) in [
        (&fixture.external, "192.0.2.1:8081"),
        (&fixture.host, "[::1]:8080"),
    ] {
        let refused = from.connect(to).err().map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::ConnectionRefused), "{to}");
    }
}

#[test]
fn ports_without_members_are_refused() {
    let fixture = Fixture::new();
    fixture.publish(&["10.0.2.5:80"], &[]);
    let mut open = fixture.external.connect("192.0.2.1:8080").unwrap();
    open.ask();
    fixture.publish(&[], &[]);
    open.ask();
    let refused = fixture
        .external
        .connect("192.0.2.1:8080")
        .err()
        .map(|error| error.kind());
    assert_eq!(refused, Some(ErrorKind::ConnectionRefused));
}

#[test]
fn members_behind_the_gateway_bridge_see_their_client() {
    let fixture = Fixture::new();
    fixture.publish(MEMBERS, &["10.0.2.0/24", "fd00:2::/64"]);
    for (from, to, client) in [
        (&fixture.external, "192.0.2.1:8080", CLIENT),
        (&fixture.external, "[2001:db8::1]:8080", "2001:db8::9"),
        (&fixture.host, "127.0.0.1:8080", "10.0.2.1"),
        (&fixture.member, "192.0.2.1:8080", "10.0.2.1"),
        (&fixture.member, "[2001:db8::1]:8080", "fd00:2::1"),
    ] {
        let seen = from
            .connect(to)
            .unwrap_or_else(|error| panic!("{to}: {error}"))
            .ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
    }
}

#[test]
fn outbound_traffic_is_masqueraded() {
    let fixture = Fixture::new();
    fixture
        .external
        .serve(&["192.0.2.9:80", "[2001:db8::9]:80"]);
    fixture.host.serve(&["10.0.2.1:80"]);
    fixture.publish(&[], &["10.0.2.0/24", "fd00:2::/64"]);
    for (to, client) in [
        ("192.0.2.9:80", HOST),
        ("[2001:db8::9]:80", "2001:db8::1"),
        ("10.0.2.1:80", "10.0.2.5"),
    ] {
        let seen = fixture.member.connect(to).unwrap().ask();
        assert_eq!(seen.client.to_string(), client, "{to}");
    }
}

#[test]
fn neighbours_cannot_reach_unpublished_ports() {
    let fixture = Fixture::new();
    fixture.external.ip("route add 10.0.2.0/24 via 192.0.2.1");
    fixture.external.ip("route add fd00:2::/64 via 2001:db8::1");
    for to in ["10.0.2.5:80", "[fd00:2::5]:80"] {
        fixture.publish(&[], &[]);
        fixture.external.connect(to).unwrap().ask();
        fixture.publish(&[], &["10.0.2.0/24", "fd00:2::/64"]);
        let refused = fixture
            .external
            .connect_within(to, SHORT)
            .err()
            .map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::TimedOut), "{to}");
        fixture.host.connect(to).unwrap().ask();
    }
}

#[test]
fn neighbours_cannot_reach_loopback_addresses() {
    let fixture = Fixture::new();
    fixture.host.set("ipv4/conf/eth0/route_localnet", "1");
    // A neighbour that sends packets for 127.0.0.1 to the host.
    fixture.external.ip("route del local 127.0.0.1 table local");
    fixture
        .external
        .ip("route del local 127.0.0.0/8 table local");
    fixture
        .external
        .ip("route add 127.0.0.1 via 192.0.2.1 src 192.0.2.9");
    let service = fixture.host.run(|| UdpSocket::bind("127.0.0.1:9")).unwrap();
    service.set_read_timeout(Some(SHORT)).unwrap();
    let is_received_from = |from: &Netns| {
        let client = from.run(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
        client.send_to(b"?", "127.0.0.1:9").unwrap();
        service.recv(&mut [0]).is_ok()
    };
    assert!(
        is_received_from(&fixture.external),
        "reachable without rules"
    );

    fixture.publish(&[], &[]);
    assert!(!is_received_from(&fixture.external));
    assert!(is_received_from(&fixture.host));
}
