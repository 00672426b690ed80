//! Data plane tests. The hosts are network namespaces on one switch, with containers that exchange traffic.

mod clients;
mod examining;
mod facts;
mod floating;
mod gaps;
mod hosts;
mod isolation;
mod planning;
mod problems;
mod relays;
mod resets;
mod routers;
mod secrecy;
mod services;
mod subnets;

use super::view::View;
use super::{DataPlane, Joining};
use crate::kernel::{Links, Namespace};
use crate::nft::Services;
use facts::Facts;
use hosts::{Switch, connect, inside, listen, with_switch};
use model::TaskId;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::timeout;

#[test]
fn the_plan_follows_from_the_facts() {
    let facts = Facts::network("net1", "10.0.1.0/24")
        .service_with_port("10.0.1.9", "http")
        .member("a", "10.0.1.2", 1)
        .member("b", "10.0.1.3 fd00::3", 2)
        .and_network("net2", "10.0.2.0/24")
        .member("b", "10.0.2.3", 2);
    let plan = facts.plan(1);
    let text = |addresses: &crate::Bag<IpAddr>| {
        let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        all.join(" ")
    };
    let net1 = &plan.networks["net1"];
    let remote = net1.remote.iter();
    let remote: Vec<String> = remote
        .map(|(mac, r)| {
            format!(
                "{mac} {} {}",
                text(&r.addresses.iter().copied().collect()),
                r.host
            )
        })
        .collect();
    assert_eq!(remote, ["02:42:0a:00:01:03 10.0.1.3 fd00::3 10.99.0.2"]);
    let services = net1.services.iter();
    let services: Vec<String> = services
        .map(|(a, members)| format!("{a} {}", text(members)))
        .collect();
    assert_eq!(services, ["10.0.1.9 10.0.1.2 10.0.1.3"]);
    let View { zone, services, .. } = View::new(&plan, &["net2".into(), "net1".into()]);
    assert_eq!(services, Services::new(&net1.services));
    let check =
        |name: &str, addresses: &str| assert_eq!(text(zone.addresses(name).unwrap()), addresses);
    check("web", "10.0.1.9");
    check("web.net1", "10.0.1.9");
    check("tasks.web", "10.0.1.2 10.0.1.3 fd00::3");
    check("web.1.a", "10.0.1.2");
    check("web.1.b", "10.0.2.3");
    check("web.1.b.net1", "10.0.1.3 fd00::3");
    for name in ["_http._tcp.web", "_http._tcp.web.net1"] {
        let listeners = zone.listeners(name).unwrap().iter();
        let listeners: Vec<_> = listeners.map(|l| (l.host.as_str(), l.port)).collect();
        assert_eq!(listeners, [("web.1.a.net1", 80), ("web.1.b.net1", 80)]);
    }
    let reverse = |address: &str| zone.name(&address.parse().unwrap()).unwrap();
    assert_eq!(reverse("10.0.1.9"), "web.net1");
    assert_eq!(reverse("10.0.2.3"), "web.1.b.net2");
}

#[test]
fn containers_of_two_hosts_reach_one_another() {
    with_switch(async |switch: &Switch| {
        let [one, two] = [switch.host(1).await, switch.host(2).await];
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let (one, two) = (one.open().await, two.open().await);
        for plane in [&one, &two] {
            plane.apply(facts.all()).await.unwrap();
        }
        let a = one.attach(&facts.joining("a")).await.unwrap();
        let b = two.attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "10.0.1.3:80").await;
        let client = connect(&a, "10.0.1.3:80").await.unwrap();
        assert_eq!(server.accept().unwrap().1, client.local_addr().unwrap());
        assert_eq!(client.local_addr().unwrap().ip().to_string(), "10.0.1.2");
    });
}

#[test]
fn members_are_added_moved_and_removed() {
    with_switch(async |switch: &Switch| {
        let hosts = [
            switch.host(1).await,
            switch.host(2).await,
            switch.host(3).await,
        ];
        let two = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let three = two.clone().member("c", "10.0.1.4", 3);
        let mut planes = Vec::new();
        for host in &hosts {
            let plane = host.open().await;
            plane.apply(two.all()).await.unwrap();
            planes.push(plane);
        }
        let a = planes[0].attach(&three.joining("a")).await.unwrap();
        let c = planes[2].attach(&three.joining("c")).await.unwrap();
        let server = listen(&c, "10.0.1.4:80").await;
        connect(&a, "10.0.1.4:80").await.unwrap_err();

        for plane in &planes {
            plane.apply(three.all()).await.unwrap();
        }
        connect(&a, "10.0.1.4:80").await.unwrap();
        server.accept().unwrap();

        // The task moves to another host with its address.
        let moved = two.clone().member("c", "10.0.1.4", 2);
        planes[2].detach(&"c".into()).await;
        for plane in &planes {
            plane.apply(moved.all()).await.unwrap();
        }
        let c = planes[1].attach(&moved.joining("c")).await.unwrap();
        let server = listen(&c, "10.0.1.4:80").await;
        connect(&a, "10.0.1.4:80").await.unwrap();
        server.accept().unwrap();

        planes[0].apply(two.all()).await.unwrap();
        connect(&a, "10.0.1.4:80").await.unwrap_err();
    });
}

#[test]
fn a_new_daemon_breaks_no_connection() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let (first, other) = (one.open().await, two.open().await);
        for plane in [&first, &other] {
            plane.apply(facts.all()).await.unwrap();
        }
        let mut joining = facts.joining("a");
        joining.outside = true;
        let a = first.attach(&joining).await.unwrap();
        let b = other.attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "10.0.1.3:80").await;
        let mut client = connect(&a, "10.0.1.3:80").await.unwrap();
        let (mut served, _) = server.accept().unwrap();
        let before = one.links().await.all().await.unwrap();
        drop(first);

        let second = one.open().await;
        assert_connected(&mut client, &mut served);
        second.apply(facts.all()).await.unwrap();
        assert_connected(&mut client, &mut served);
        assert_eq!(second.attach(&joining).await.unwrap(), a);
        assert_connected(&mut client, &mut served);
        assert_eq!(one.links().await.all().await.unwrap(), before);

        // The new daemon knows which addresses are in use.
        let mut next = joining.clone();
        next.task = "z".into();
        next.attachments.clear();
        let z = second.attach(&next).await.unwrap();
        let gateway = one.listen("172.18.0.1:80").await.unwrap();
        connect(&z, "172.18.0.1:80").await.unwrap();
        let client = gateway.accept().unwrap().1;
        assert_eq!(client.ip().to_string(), "172.18.0.3");
        // Containers cannot reach one another over the gateway bridge.
        let server = listen(&a, "172.18.0.2:80").await;
        one.connect("172.18.0.2:80").await;
        server.accept().unwrap();
        connect(&z, "172.18.0.2:80").await.unwrap_err();
    });
}

#[test]
fn manually_removed_devices_are_restored() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let (plane, other) = (one.open().await, two.open().await);
        for plane in [&plane, &other] {
            plane.apply(facts.all()).await.unwrap();
        }
        let mut joining = facts.joining("a");
        joining.outside = true;
        let a = plane.attach(&joining).await.unwrap();
        let b = other.attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "10.0.1.3:80").await;
        server.set_nonblocking(true).unwrap();
        let links = one.links().await;
        // The plane's own changes do not count as repairs.
        let mut repairs = plane.repairs();
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert_eq!(*repairs.borrow_and_update(), 0);
        for name in ["sca-0", "sca-1", "svnet1", "sbnet1", "starling0"] {
            links
                .delete(&links.named(name).await.unwrap())
                .await
                .unwrap();
            // The plane is not told about the removal.
            let begin = Instant::now();
            let mut last = String::new();
            // A connection that was started earlier does not use the new route.
            while begin.elapsed() < test_support::DEADLINE {
                let client = connect(&a, "10.0.1.3:80").await;
                // A full accept queue would look like a missing route.
                while server.accept().is_ok() {}
                let outside = inside(&a, || std::net::TcpStream::connect("172.18.0.1:9")).await;
                // A refusal shows that the host is reachable.
                let refused = std::io::ErrorKind::ConnectionRefused;
                let outside = outside.unwrap_err();
                if client.is_ok() && outside.kind() == refused {
                    last.clear();
                    break;
                }
                last = format!("{client:?}, {outside}");
            }
            assert_eq!(last, "", "without {name}");
            timeout(test_support::DEADLINE, repairs.changed())
                .await
                .expect(name)
                .unwrap();
        }
    });
}

#[test]
fn manually_removed_rules_neighbours_and_routes_are_restored() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 2)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let (planes, b) = hosts::publish(&hosts, &facts).await;
        let _server = listen(&b, "0.0.0.0:80").await;
        let mut repairs = planes[0].repairs();
        // Wait until the plane has processed its own changes.
        tokio::time::sleep(Duration::from_millis(1500)).await;
        for command in [
            // This route has not been used yet.
            "ip route flush dev shingress",
            // As firewalls do when they are reloaded.
            "nft flush ruleset",
            "nft delete table inet starling",
            "ip neighbour delete 10.0.0.5 dev sbingress",
            "bridge fdb delete 02:42:0a:00:00:05 dev svingress self",
            "ip route flush dev shingress",
            "ip address flush dev shingress",
        ] {
            repairs.mark_unchanged();
            hosts[0].run(command).await;
            let repaired = timeout(test_support::DEADLINE, repairs.changed()).await;
            repaired.expect(command).unwrap();
            client.connect("10.99.0.1:8080").await;
        }
    });
}

#[test]
fn a_busy_server_is_detected() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let a = plane.attach(&facts.joining("a")).await.unwrap();
        let b = plane.attach(&facts.joining("b")).await.unwrap();
        let (ports, b_task) = (BTreeSet::from([80]), TaskId::from("b"));
        // Wait long for an expected event, and briefly for an unexpected one.
        let within = |is_expected| match is_expected {
            true => hosts::TIMEOUT,
            false => Duration::from_millis(300),
        };
        let check_state = async |what: &str, is_idle: bool| {
            let has_listener = what != "no listener";
            let listens = timeout(within(has_listener), plane.listens(&b_task, &ports)).await;
            let rests = timeout(within(is_idle), plane.rests(&b_task)).await;
            let seen = (listens.is_ok(), rests.is_ok());
            assert_eq!(seen, (has_listener, is_idle), "{what}");
        };
        check_state("no listener", true).await;
        let server = listen(&b, "10.0.1.3:80").await;
        check_state("no client", true).await;
        let mut client = connect(&a, "10.0.1.3:80").await.unwrap();
        check_state("an idle client", true).await;
        client.write_all(b"?").unwrap();
        check_state("an unread request", false).await;
        let mut served = server.accept().unwrap().0;
        served.read_exact(&mut [0]).unwrap();
        check_state("an unanswered request", false).await;
        served.write_all(b"!").unwrap();
        check_state("an answered request", true).await;
        // Several times, since it depends on the kernel's clock.
        for _ in 0..5 {
            let mut client = connect(&a, "10.0.1.3:80").await.unwrap();
            client.write_all(b"?").unwrap();
            let mut served = server.accept().unwrap().0;
            served.read_exact(&mut [0]).unwrap();
            check_state("a request right after connecting", false).await;
        }
        assert!(plane.rests(&"never-there".into()).await.is_ok());
    });
}

#[test]
fn an_exited_containers_address_can_be_reused() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .client("b", "10.0.1.3", 1);
        let next = Facts::network("net1", "10.0.1.0/24")
            .member("c", "10.0.1.2", 1)
            .client("b", "10.0.1.3", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let a = plane.attach(&facts.joining("a")).await.unwrap();
        let b = plane.attach(&facts.joining("b")).await.unwrap();
        let old = listen(&a, "10.0.1.2:80").await;
        connect(&b, "10.0.1.2:80").await.unwrap();
        plane.leave(&"a".into()).await;
        plane.apply(next.all()).await.unwrap();
        let c = plane.attach(&next.joining("c")).await.unwrap();
        let server = listen(&c, "10.0.1.2:80").await;
        connect(&b, "10.0.1.2:80").await.unwrap();
        server.accept().unwrap();
        drop(old);
        let begin = Instant::now();
        let left = async || {
            let links = host.links().await.all().await.unwrap();
            links.into_keys().any(|name| name.starts_with("sca-")) || a.exists()
        };
        while left().await {
            assert!(
                begin.elapsed() < hosts::TIMEOUT,
                "its veth or namespace remains"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn a_detached_container_leaves_nothing_behind() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::network("net1", "10.0.1.0/24").member("a", "10.0.1.2", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let mut joining = facts.joining("a");
        joining.outside = true;
        plane.attach(&joining).await.unwrap();
        plane.detach(&"a".into()).await;
        let snapshot = async || {
            let links = host.links().await.all().await.unwrap();
            let files = host.files();
            let mounts = std::fs::read_to_string("/proc/thread-self/mountinfo").unwrap();
            (links, files, mounts)
        };
        let before = snapshot().await;
        assert_eq!(before.1, 0);
        for _ in 0..50 {
            plane.attach(&joining).await.unwrap();
            plane.detach(&"a".into()).await;
        }
        assert_eq!(snapshot().await, before);
        plane.detach(&"never-there".into()).await;
        plane.apply(Facts::default().all()).await.unwrap();
        let names: Vec<String> = snapshot().await.0.into_keys().collect();
        assert_eq!(names, ["eth0", "lo", "starling0"]);

        plane.apply(facts.all()).await.unwrap();
        plane.attach(&joining).await.unwrap();
        plane.clear().await.unwrap();
        let (links, files, _) = snapshot().await;
        let names: Vec<String> = links.into_keys().collect();
        assert_eq!((names.join(" "), files), ("eth0 lo".to_owned(), 0));
        plane.clear().await.expect("clearing twice succeeds");
    });
}

#[test]
fn a_container_without_networks_has_only_loopback() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let plane = host.open().await;
        let alone = Facts::network("net1", "10.0.1.0/24").joining("a");
        assert!(alone.is_alone());
        let a = plane.attach(&alone).await.unwrap();
        let server = listen(&a, "127.0.0.1:80").await;
        connect(&a, "127.0.0.1:80").await.unwrap();
        server.accept().unwrap();
        let links = host.links().await.all().await.unwrap();
        let names: Vec<&str> = links.keys().map(String::as_str).collect();
        assert_eq!(names, ["eth0", "lo"]);
        plane.leave(&"a".into()).await;
    });
}

#[test]
fn attach_failures_report_their_cause() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::network("net1", "10.0.1.0/24").member("a", "10.0.1.2", 1);
        let plane = host.open().await;
        let mut joining = facts.joining("a");
        let error = plane.attach(&joining).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the network net1 is not known on this host yet"
        );
        joining.task = "../a".into();
        let error = plane.attach(&joining).await.unwrap_err();
        assert_eq!(error.to_string(), "\"../a\" is not a valid task ID");
        assert_eq!(host.files(), 0);
    });
}

#[test]
fn ipv4_and_ipv6_work_together() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2 fd00::2", 1)
            .member("b", "fd00::3", 2);
        let (one, two) = (one.open().await, two.open().await);
        for plane in [&one, &two] {
            plane.apply(facts.all()).await.unwrap();
        }
        let a = one.attach(&facts.joining("a")).await.unwrap();
        let b = two.attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "[fd00::3]:80").await;
        connect(&a, "[fd00::3]:80").await.unwrap();
        server.accept().unwrap();
    });
}

#[test]
fn packets_fit_into_tunnels() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let v4 = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let v6 = v4.clone().over_v6();
        let with_mtu = |mtu| v4.clone().with_option(model::network::MTU, mtu);
        let (less, more) = (with_mtu("1300"), with_mtu("9000"));
        for (facts, mtu) in [(v4, 1450), (v6, 1430), (less, 1300), (more, 1450)] {
            let address = match mtu {
                1430 => hosts::v6_address_of_host,
                _ => hosts::address_of_host,
            };
            let one = one.open_at(address(1)).await;
            let two = two.open_at(address(2)).await;
            for plane in [&one, &two] {
                plane.apply(facts.all()).await.unwrap();
            }
            let a = one.attach(&facts.joining("a")).await.unwrap();
            let b = two.attach(&facts.joining("b")).await.unwrap();
            let inside = Namespace::open(&a).unwrap().unwrap();
            let eth0 = Links::open(&inside).await.unwrap().named("eth0").await;
            assert_eq!(eth0.unwrap().mtu, mtu);
            send_bulk(&a, &b, "10.0.1.3:80").await;
        }
    });
}

/// The underlay has a small MTU, as it does behind a VPN.
#[test]
fn ipv6_networks_work_over_a_small_underlay_mtu() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let mut planes = Vec::new();
        for host in &hosts {
            host.run("ip link set eth0 mtu 1280").await;
            planes.push(host.open().await);
        }
        let keys = secrecy::keys([&planes[0], &planes[1]]);
        for facts in [
            Facts::network("net1", "10.0.1.0/24"),
            Facts::encrypted("net1", "10.0.1.0/24", &keys),
        ] {
            let facts = facts
                .with_subnet("fd00::/64")
                .member("a", "10.0.1.2 fd00::2", 1)
                .member("b", "10.0.1.3 fd00::3", 2);
            for plane in &planes {
                plane.apply(facts.all()).await.unwrap();
            }
            let a = planes[0].attach(&facts.joining("a")).await.unwrap();
            let b = planes[1].attach(&facts.joining("b")).await.unwrap();
            for address in ["10.0.1.3:80", "[fd00::3]:80"] {
                send_bulk(&a, &b, address).await;
            }
            for (plane, task) in planes.iter().zip(["a", "b"]) {
                plane.detach(&task.into()).await;
            }
        }
    });
}

/// Sends a container more data than fits in any buffer.
async fn send_bulk(from: &Path, to: &Path, address: &str) {
    const BYTES: usize = 8 << 20;
    let server = listen(to, address).await;
    let mut client = connect(from, address).await.unwrap();
    let mut served = server.accept().unwrap().0;
    let sender = std::thread::spawn(move || client.write_all(&vec![7; BYTES]).unwrap());
    let mut received = Vec::new();
    served.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
    let end = served.read_to_end(&mut received);
    assert!(
        end.is_ok() && received.len() == BYTES,
        "{address}: {} bytes",
        received.len()
    );
    sender.join().unwrap();
}

#[test]
fn stale_files_are_removed_at_startup() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let dir = host.dir();
        std::fs::create_dir(&dir).unwrap();
        for name in ["a", "a.joined", "b.joined"] {
            std::fs::write(dir.join(name), "").unwrap();
        }
        host.open().await;
        assert_eq!(host.files(), 0);
    });
}

/// Callers may run these futures on any thread.
#[allow(dead_code, reason = "it only has to compile")]
fn futures_move_between_threads(plane: &DataPlane, task: &Joining) {
    fn check<T: Send>(_: T) {}
    check(plane.apply(Facts::default().all()));
    check(plane.attach(task));
    check(plane.detach(&task.task));
}

/// Checks that data flows in both directions.
fn assert_connected(one: &mut std::net::TcpStream, other: &mut std::net::TcpStream) {
    for turn in 0..2 {
        let (from, to) = if turn == 0 {
            (&mut *one, &mut *other)
        } else {
            (&mut *other, &mut *one)
        };
        from.write_all(b"hello").unwrap();
        let mut received = [0; 5];
        to.set_read_timeout(Some(hosts::TIMEOUT)).unwrap();
        to.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"hello");
    }
}
