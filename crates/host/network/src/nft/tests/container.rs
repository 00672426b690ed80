//! A container and a neighbour that has the addresses of all members.

use super::lab::{Netns, TIMEOUT};
use crate::nft::{ContainerRules, Filter, Services, forget};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};
use test_support::expect_within;

/// Longer than the kernel takes to refuse a connection, and shorter than any timeout.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

const WEB: &str = "10.0.1.100";
const WEB6: &str = "fd00:1::100";

/// The container, and the members' namespace.
fn container() -> (Netns, Netns) {
    let (container, members) = (Netns::new(), Netns::new());
    container.add_veth(
        ("eth0", &["10.0.1.2/24", "fd00:1::2/64"]),
        &members,
        (
            "eth0",
            &[
                "10.0.1.11/24",
                "10.0.1.12/24",
                "fd00:1::11/64",
                "fd00:1::12/64",
            ],
        ),
    );
    members.serve(&[
        "10.0.1.11:80",
        "10.0.1.12:80",
        "[fd00:1::11]:80",
        "[fd00:1::12]:80",
    ]);
    (container, members)
}

fn web(address: &str, members: &[&str]) -> (IpAddr, Vec<IpAddr>) {
    let members = members.iter().map(|member| member.parse().unwrap());
    (address.parse().unwrap(), members.collect())
}

fn apply(netns: &Netns, filter: &mut Filter, services: &[(IpAddr, Vec<IpAddr>)]) {
    let rules = ContainerRules {
        services: Services::new(
            &services
                .iter()
                .map(|(address, members)| (*address, members.iter().copied().collect()))
                .collect(),
        ),
        ..ContainerRules::default()
    };
    netns.run(|| filter.follow_container(&rules)).unwrap();
}

/// How many of 60 new connections each member gets.
fn spread(from: &Netns, to: &str) -> BTreeMap<IpAddr, usize> {
    let mut spread = BTreeMap::new();
    for _ in 0..60 {
        let seen = from.connect(to).unwrap().ask();
        *spread.entry(seen.member).or_default() += 1;
    }
    spread
}

#[test]
fn connections_are_spread_over_the_members() {
    let mut filter = Filter::default();
    let (container, _members) = container();
    apply(
        &container,
        &mut filter,
        &[
            web(WEB, &["10.0.1.11", "10.0.1.12"]),
            web(WEB6, &["fd00:1::11", "fd00:1::12", "10.0.1.11"]),
        ],
    );
    for to in ["10.0.1.100:80", "[fd00:1::100]:80"] {
        let spread = spread(&container, to);
        assert_eq!(spread.len(), 2, "{spread:?}");
        assert!(spread.values().all(|count| *count >= 10), "{spread:?}");
    }
    assert_eq!(container.datagram("10.0.1.100:80").unwrap(), "udp 10.0.1.2");
    container.ping("10.0.1.100");
}

#[test]
fn a_container_reaches_itself_by_its_service() {
    let mut filter = Filter::default();
    let (container, _members) = container();
    container.serve(&["10.0.1.2:80", "[fd00:1::2]:80"]);
    apply(
        &container,
        &mut filter,
        &[web(WEB, &["10.0.1.2"]), web(WEB6, &["fd00:1::2"])],
    );
    for (to, own) in [
        ("10.0.1.100:80", "10.0.1.2"),
        ("[fd00:1::100]:80", "fd00:1::2"),
    ] {
        let seen = container.connect(to).unwrap().ask();
        assert_eq!(seen.member.to_string(), own);
    }
}

#[test]
fn connections_survive_the_removal_of_their_member() {
    let mut filter = Filter::default();
    let (container, _members) = container();
    apply(
        &container,
        &mut filter,
        &[web(WEB, &["10.0.1.11"]), web(WEB6, &["fd00:1::11"])],
    );
    let mut connections =
        ["10.0.1.100:80", "[fd00:1::100]:80"].map(|to| container.connect(to).unwrap());
    let mut assert_connected = |when: &str| {
        for connection in &mut connections {
            let member = connection.ask().member.to_string();
            assert!(
                member.ends_with(":11") || member.ends_with(".11"),
                "{when}: {member}"
            );
        }
    };
    assert_connected("at first");

    apply(
        &container,
        &mut filter,
        &[web(WEB, &["10.0.1.12"]), web(WEB6, &["fd00:1::12"])],
    );
    assert_connected("with another member");
    assert_eq!(spread(&container, "10.0.1.100:80").len(), 1);

    apply(&container, &mut filter, &[web(WEB, &[]), web(WEB6, &[])]);
    assert_connected("without members");
    apply(&container, &mut filter, &[]);
    assert_connected("without services");
}

#[test]
fn services_without_members_refuse_immediately() {
    let mut filter = Filter::default();
    let (container, _members) = container();
    apply(
        &container,
        &mut filter,
        &[web(WEB, &[]), web(WEB6, &["10.0.1.11"])],
    );
    for to in ["10.0.1.100:80", "[fd00:1::100]:80"] {
        let begin = Instant::now();
        let refused = container.connect(to).err().map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::ConnectionRefused), "{to}");
        expect_within("the refusal", begin.elapsed(), SHORT_TIMEOUT);
        // The kernel rejects a datagram without sending it.
        let refused = container.datagram(to).err().map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::PermissionDenied), "{to} by UDP");
        expect_within("the refusal", begin.elapsed(), SHORT_TIMEOUT);
    }
}

#[test]
fn udp_flows_move_when_their_conntrack_entry_is_deleted() {
    let mut filter = Filter::default();
    let (container, members) = container();
    for (service, first, second) in [
        ("10.0.1.100", "10.0.1.21", "10.0.1.22"),
        ("fd00:1::100", "fd00:1::21", "fd00:1::22"),
    ] {
        let family = if service.contains(':') { 64 } else { 24 };
        let [one, two] = [first, second].map(|address| {
            members.add_address("eth0", &format!("{address}/{family}"));
            let address: IpAddr = address.parse().unwrap();
            let member = members.run(|| UdpSocket::bind((address, 80))).unwrap();
            member.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
            member
        });
        let to: IpAddr = service.parse().unwrap();
        let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let client = container.run(|| UdpSocket::bind(any)).unwrap();
        let reaches = |member: &UdpSocket| {
            client.send_to(b"?", (to, 80)).unwrap();
            member.recv(&mut [0]).is_ok()
        };

        apply(&container, &mut filter, &[web(service, &[first])]);
        assert!(reaches(&one));
        apply(&container, &mut filter, &[web(service, &[second])]);
        assert!(reaches(&one), "the flow survives its member's removal");
        container
            .run(|| forget(&[second.parse().unwrap()]))
            .unwrap();
        assert!(reaches(&one), "only another member's flows were deleted");
        container.run(|| forget(&[first.parse().unwrap()])).unwrap();
        assert!(reaches(&two));
    }
}

#[test]
fn a_retransmitted_syn_reaches_another_member() {
    let mut filter = Filter::default();
    let (container, members) = container();
    let gone = "10.0.1.21";
    members.ip(&format!("address add {gone}/24 dev eth0"));
    members.command("nft add table inet deaf");
    members.command("nft add chain inet deaf input { type filter hook input priority 0 ; }");
    members.command(&format!(
        "nft add rule inet deaf input ip daddr {gone} drop"
    ));
    apply(&container, &mut filter, &[web(WEB, &[gone])]);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| container.connect_within("10.0.1.100:80", 2 * TIMEOUT));
        std::thread::sleep(SHORT_TIMEOUT);
        apply(&container, &mut filter, &[web(WEB, &["10.0.1.11"])]);
        container.run(|| forget(&[gone.parse().unwrap()])).unwrap();
        let seen = client.join().unwrap().expect("the second attempt").ask();
        assert_eq!(seen.member.to_string(), "10.0.1.11");
    });
}

#[test]
fn dns_queries_are_redirected_to_the_resolver() {
    assert_dns_is_redirected(Services::default());
    assert_dns_is_redirected(Services::without_networks());
}

fn assert_dns_is_redirected(services: Services) {
    let container = Netns::new();
    container.serve(&["127.0.0.11:5353"]);
    let rules = ContainerRules {
        services,
        resolver: Some(5353),
        ..ContainerRules::default()
    };
    container
        .run(|| Filter::default().follow_container(&rules))
        .unwrap();
    let seen = container.connect("127.0.0.11:53").unwrap().ask();
    assert_eq!(seen.member.to_string(), "127.0.0.11");
    assert_eq!(
        container.datagram("127.0.0.11:53").unwrap(),
        "udp 127.0.0.1"
    );
    let other = container
        .connect("127.0.0.1:53")
        .err()
        .map(|error| error.kind());
    assert_eq!(other, Some(ErrorKind::ConnectionRefused));
}

#[test]
fn no_connection_fails_during_a_rule_update() {
    const CLIENTS: usize = 3;
    let (container, _members) = container();
    let all = [&["10.0.1.11", "10.0.1.12"][..], &["10.0.1.12"]];
    let mut filter = Filter::default();
    apply(&container, &mut filter, &[web(WEB, all[0])]);
    let end = Instant::now() + TIMEOUT / 4;
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                while Instant::now() < end {
                    container.connect("10.0.1.100:80").unwrap().ask();
                }
            });
        }
        for members in all.iter().cycle() {
            apply(&container, &mut filter, &[web(WEB, members)]);
            if Instant::now() > end {
                break;
            }
        }
    });
}

/// A connection that starts while a table is replaced may see neither the old nor the new one.
#[test]
fn an_update_does_not_recreate_the_table() {
    let container = Netns::new();
    let mut filter = Filter::default();
    // Include the handle, which changes for each new table.
    let mut tables = BTreeSet::new();
    for members in [&["10.0.1.11"][..], &["10.0.1.11", "10.0.1.12"], &[]] {
        apply(&container, &mut filter, &[web(WEB, members)]);
        let listed = container.command("nft -a list table inet starling");
        tables.extend(listed.lines().next().map(str::to_owned));
    }
    assert_eq!(tables.len(), 1, "{tables:?}");
}

#[test]
fn an_updated_table_equals_a_new_one() {
    let (changed, new) = (Netns::new(), Netns::new());
    let mut filter = Filter::default();
    let lists = |netns: &Netns| {
        let listed = netns.command("nft list table inet starling");
        let words = listed.split([' ', ',', '\n', '\t']);
        let mut words: Vec<String> = words.map(str::to_owned).collect();
        // The elements of a set have no order.
        words.sort();
        words
    };
    let two = &["10.0.1.11", "10.0.1.12"];
    for services in [
        vec![web(WEB, two), web(WEB6, &["fd00:1::11"])],
        vec![web(WEB, &two[1..]), web("10.0.1.101", two)],
        vec![
            web(WEB, &[]),
            web("10.0.1.101", &["10.0.1.13", two[0], two[1]]),
        ],
        vec![web(WEB6, &["fd00:1::12"])],
        vec![],
        vec![web(WEB, two)],
    ] {
        apply(&changed, &mut filter, &services);
        apply(&new, &mut Filter::default(), &services);
        assert_eq!(lists(&changed), lists(&new), "{services:?}");
        // The table may end up with no services.
        if services.is_empty() {
            changed.command("nft flush ruleset");
        }
    }
}

#[test]
fn a_thousand_services_fit_in_one_batch() {
    let mut filter = Filter::default();
    let container = Netns::new();
    let services = (0..1000_u16).map(|number| {
        let [high, low] = number.to_be_bytes();
        let members = (0..10).map(|member| IpAddr::from([10, 10 + member, high, low]));
        (IpAddr::from([10, 1, high, low]), members.collect())
    });
    let services: Vec<_> = services.collect();
    let begin = Instant::now();
    apply(&container, &mut filter, &services);
    println!("1000 services of 10 members: {:?}", begin.elapsed());
    let begin = Instant::now();
    apply(&container, &mut filter, &services);
    println!("once more: {:?}", begin.elapsed());
    let map = container.command("nft list map inet starling services4-members");
    let (_, elements) = map.split_once("elements").unwrap();
    assert_eq!(elements.matches(" : ").count(), 10_000);
}
