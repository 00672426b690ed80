//! Floating addresses on hosts that share a link.

use super::facts::Facts;
use super::hosts::{self, Host, QUIET_PERIOD, Switch, TIMEOUT, listen, with_switch};
use crate::floating::{Floating, FloatingError};
use model::address::HeldAddress;
use std::net::{IpAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;
use test_support::{eventually_some, in_time};
use tokio::runtime::Handle;
use tokio::time::sleep;

const BOTH: [&str; 2] = ["10.99.0.100/24", "fd99::100/64"];
/// Longer than any test.
const LONG: Duration = Duration::from_secs(600);

async fn open(host: &Host, lifetime: Duration, silence: Duration) -> Floating {
    let dir = host.dir().with_extension("floating");
    let opened = host.inside(move || Floating::open_with(dir, lifetime, silence));
    opened.await.await.unwrap()
}

fn held(addresses: &[&str], generation: u64) -> Vec<HeldAddress> {
    let held = |address: &&str| HeldAddress {
        address: address.parse().unwrap(),
        generation,
        ..HeldAddress::default()
    };
    addresses.iter().map(held).collect()
}

async fn hold(floating: &Floating, generation: u64) {
    let failures = floating.hold(held(&BOTH, generation)).await;
    assert!(failures.is_empty(), "{failures:?}");
}

async fn ip(host: &Host, words: &str) -> String {
    let mut command = Command::new("ip");
    command.args(words.split(' '));
    let output = host.inside(move || command.output()).await.unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The number of floating addresses that the host has.
async fn count(host: &Host) -> usize {
    let all = host.links().await.host_addresses().await;
    all.unwrap().leased.len()
}

async fn await_count(host: &Host, expected: usize) {
    let check = async || (count(host).await == expected).then_some(());
    eventually_some(&format!("{expected} floating addresses"), check).await;
}

/// Waits until the client, without asking, takes the host with this number for the holder of both addresses.
async fn await_neighbour(client: &Host, number: u8) {
    let check = async || {
        let all = ip(client, "neighbour").await;
        let mac = format!("00:100 dev eth0 lladdr 02:00:00:00:01:0{number}");
        let all = all
            .replace(".0.100 ", "00:100 ")
            .replace("::100 ", "00:100 ");
        (all.matches(&mac).count() == 2).then_some(())
    };
    eventually_some("the neighbours are updated", check).await;
}

async fn connect_to_both(client: &Host, port: u16) {
    client.connect(&format!("10.99.0.100:{port}")).await;
    client.connect(&format!("[fd99::100]:{port}")).await;
}

async fn packet_sockets(host: &Host) -> usize {
    let list = host.inside(|| std::fs::read_to_string("/proc/thread-self/net/packet"));
    list.await.unwrap().lines().count() - 1
}

#[test]
fn an_address_answers_and_changes_neither_routes_nor_sources() {
    with_switch(async |switch: &Switch| {
        let (host, client) = (switch.host(1).await, switch.host(2).await);
        host.set("ipv4/conf/all/arp_ignore", "2").await;
        let _server = host.listen("[::]:80").await.unwrap();
        let routes = async || ip(&host, "-4 route").await + &ip(&host, "-6 route").await;
        let before = routes().await;
        let floating = open(&host, LONG, LONG).await;
        hold(&floating, 1).await;
        connect_to_both(&client, 80).await;
        assert_eq!((routes().await, packet_sockets(&host).await), (before, 2));

        // The floating address is now the older one, and these routes name no source.
        ip(&host, "address del 10.99.0.1/24 dev eth0").await;
        ip(&host, "address add 10.99.0.1/24 dev eth0").await;
        ip(&host, "route add 10.98.0.0/24 dev eth0").await;
        ip(&host, "route add default via 10.98.0.1").await;
        for to in [
            "10.99.0.101:9",
            "10.98.0.2:9",
            "10.97.0.2:9",
            "[fd99::101]:9",
        ] {
            // Connecting a UDP socket sends nothing.
            let source = host.inside(move || {
                let socket = UdpSocket::bind("[::]:0").unwrap();
                socket.connect(to).unwrap();
                socket.local_addr().unwrap().ip().to_canonical().to_string()
            });
            let source = source.await;
            assert!(
                ["10.99.0.1", "fd99::1"].contains(&source.as_str()),
                "{to} from {source}"
            );
        }
        let runtime = Handle::current();
        let all = host.inside(move || runtime.block_on(crate::interfaces()));
        let all = format!("{:?}", all.await.unwrap());
        assert!(all.contains("10.99.0.1") && !all.contains("100"), "{all}");

        floating.hold(Vec::new()).await;
        assert_eq!((count(&host).await, packet_sockets(&host).await), (0, 0));
        client.connect("10.99.0.1:80").await;
        client.connect("[fd99::1]:80").await;
    });
}

#[test]
fn the_higher_generation_wins_without_a_leader() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let client = switch.host(3).await;
        let _servers = (one.listen("[::]:80").await, two.listen("[::]:80").await);
        let (first, second) = (open(&one, LONG, LONG).await, open(&two, LONG, LONG).await);
        hold(&first, 1).await;
        connect_to_both(&client, 80).await;
        hold(&second, 2).await;
        await_count(&one, 0).await;
        await_neighbour(&client, 2).await;
        hold(&first, 1).await;
        assert_eq!((count(&one).await, count(&two).await), (0, 2));

        // A partition, during which the address moves back.
        let isolate = |master: &'static [&'static str]| {
            let mut command = Command::new("ip");
            command.args(["link", "set", "host2"]).args(master);
            switch.run_inside(move || assert!(command.status().unwrap().success()))
        };
        isolate(&["nomaster"]).await;
        hold(&first, 3).await;
        await_neighbour(&client, 1).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(count(&two).await, 2);
        isolate(&["master", "br0"]).await;
        await_count(&two, 0).await;
        await_neighbour(&client, 1).await;
        assert_eq!(count(&one).await, 2);

        // A new daemon does not adopt what was given up.
        drop(second);
        let _second = open(&two, LONG, LONG).await;
        sleep(QUIET_PERIOD).await;
        assert_eq!(packet_sockets(&two).await, 0);
    });
}

#[test]
fn an_address_is_taken_back_when_its_rival_is_silent() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        let first = open(&one, LONG, Duration::from_secs(2)).await;
        let second = open(&two, LONG, LONG).await;
        hold(&first, 1).await;
        hold(&second, u64::MAX).await;
        await_count(&one, 0).await;
        second.hold(Vec::new()).await;
        await_count(&one, 2).await;
    });
}

#[test]
fn an_address_outlives_a_restart_but_not_a_dead_daemon() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let lifetime = Duration::from_secs(3);
        hold(&open(&host, lifetime, LONG).await, 1).await;
        let second = open(&host, lifetime, LONG).await;
        for _ in 0..20 {
            sleep(lifetime / 12).await;
            assert_eq!(count(&host).await, 2);
        }
        drop(second);
        await_count(&host, 0).await;
        let _third = open(&host, lifetime, LONG).await;
        sleep(QUIET_PERIOD).await;
        assert_eq!(count(&host).await, 0);
    });
}

#[test]
fn an_address_is_put_back() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let floating = open(&host, LONG, LONG).await;
        hold(&floating, 1).await;
        ip(&host, "address flush dev eth0").await;
        await_count(&host, 2).await;
        let mut refused = floating.refused();
        ip(&host, "link set eth0 down").await;
        let all = refused.wait_for(|refused| refused.len() == 2);
        drop(in_time("the addresses are refused", all).await.unwrap());
        ip(&host, "link set eth0 up").await;
        let none = refused.wait_for(Vec::is_empty);
        drop(in_time("the addresses are held", none).await.unwrap());
        assert_eq!(count(&host).await, 2);
    });
}

#[test]
fn a_device_without_a_carrier_is_reported_until_it_has_one() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        ip(&host, "link add eth1 up type veth peer name eth2").await;
        ip(&host, "link set eth2 up").await;
        ip(&host, "address add 10.98.0.1/24 dev eth1").await;
        let floating = open(&host, LONG, LONG).await;
        assert!(floating.hold(held(&["10.98.0.100/24"], 1)).await.is_empty());
        let mut refused = floating.refused();
        ip(&host, "link set eth2 down").await;
        let one = refused.wait_for(|refused| refused.len() == 1);
        drop(in_time("the address is refused", one).await.unwrap());
        let after_move = floating.hold(Vec::new()).await;
        assert!(matches!(after_move[..], [(_, FloatingError::NoCarrier(_))]));
        ip(&host, "link set eth2 up").await;
        let none = refused.wait_for(Vec::is_empty);
        drop(in_time("the device works", none).await.unwrap());
        assert_eq!(count(&host).await, 0);
    });
}

#[test]
fn a_probe_finds_the_machine_that_has_an_address() {
    with_switch(async |switch: &Switch| {
        let (host, _other) = (switch.host(1).await, switch.host(2).await);
        for (address, owner) in [
            ("10.99.0.2/24", Some("02:00:00:00:01:02")),
            ("fd99::2/64", Some("02:00:00:00:01:02")),
            ("10.99.0.1/24", Some("02:00:00:00:01:01")),
            (BOTH[0], None),
            (BOTH[1], None),
        ] {
            let held = held(&[address], 0).remove(0);
            let probe = host.inside(move || crate::floating::owner(held));
            assert_eq!(probe.await.await.unwrap().as_deref(), owner, "{address}");
        }
    });
}

#[test]
fn the_device_is_chosen_or_the_address_is_refused() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        ip(&host, "link add eth1 up type veth peer name eth2").await;
        ip(&host, "link set eth2 up").await;
        ip(&host, "address add 10.98.0.1/24 dev eth1").await;
        ip(&host, "address add 10.98.0.7/32 dev lo").await;
        host.set("ipv6/conf/eth2/disable_ipv6", "1").await;
        let floating = open(&host, LONG, LONG).await;
        let place = async |address: &str, interface: &str| {
            let mut held = held(&[address], 1);
            held[0].interface = interface.to_owned();
            let bare = held[0].address.addr();
            if let Some((_, error)) = floating.hold(held).await.pop() {
                return Err(error);
            }
            let line = ip(&host, &format!("-brief address show to {bare}")).await;
            Ok(line.chars().take(4).collect::<String>())
        };
        assert_eq!(place("10.98.0.100/24", "").await.unwrap(), "eth1");
        assert_eq!(place("10.98.0.100/24", "eth2").await.unwrap(), "eth2");
        assert_eq!(count(&host).await, 1);
        let refused = place("10.97.0.100/24", "").await;
        assert!(matches!(refused, Err(FloatingError::NoDevice(_))));
        ip(&host, "route add default via 10.99.0.9 metric 5").await;
        ip(&host, "route add default via 10.98.0.9 metric 6").await;
        assert_eq!(place("10.97.0.100/24", "").await.unwrap(), "eth0");
        let refused = place("10.97.0.100/24", "eth9").await;
        assert!(matches!(refused, Err(FloatingError::NoSuchDevice(_))));
        let refused = place("fd99::100/64", "eth2").await;
        assert!(
            matches!(refused, Err(FloatingError::NoIpv6(_))),
            "{refused:?}"
        );

        let own = async || ip(&host, "-brief address show scope global").await;
        let before = own().await;
        for address in ["10.99.0.1/24", "10.98.0.7/24", "fd99::1/64"] {
            assert!(matches!(
                place(address, "").await,
                Err(FloatingError::Taken(_))
            ));
        }
        floating.hold(Vec::new()).await;
        assert_eq!(own().await, before);
    });
}

#[test]
fn published_ports_answer_on_a_floating_address() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let client = switch.host(3).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 2)
            .host("10.0.0.2", 1)
            .host("10.0.0.3", 2);
        let (_planes, b) = hosts::publish(&hosts, &facts).await;
        let _server = listen(&b, "0.0.0.0:80").await;
        for (generation, host) in (1..).zip(&hosts) {
            let floating = open(host, LONG, LONG).await;
            hold(&floating, generation).await;
            connect_to_both(&client, 8080).await;
            let to = (IpAddr::from([10, 99, 0, 100]), 8080).into();
            let own = host.inside(move || TcpStream::connect_timeout(&to, TIMEOUT));
            own.await.unwrap();
            floating.hold(Vec::new()).await;
        }
    });
}
