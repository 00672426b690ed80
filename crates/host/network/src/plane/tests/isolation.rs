//! Hosts are isolated from containers and non-members, and services from one another.

use super::facts::Facts;
use super::hosts::{
    self, Host, Switch, assert_delivery, attach, cannot_connect, connect, inside, listen, run, udp,
    with_switch,
};
use super::secrecy::forged_vxlan_sender;
use model::network::Protocol;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, sendto, socket};
use std::net::Ipv6Addr;
use std::os::fd::AsRawFd as _;
use std::path::Path;

/// An Ethernet frame, addressed to `to`, with an IPv6 router advertisement.
fn advertisement(to: [u8; 6]) -> Vec<u8> {
    let addresses = ["fe80::1", "ff02::1"]
        .map(|a| a.parse::<Ipv6Addr>().unwrap().octets())
        .concat();
    let mut message = [134, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0];
    let summed = [&addresses[..], &[0, 16, 0, 58], &message].concat();
    let sum: u32 = summed
        .chunks(2)
        .map(|w| u32::from(w[0]) << 8 | u32::from(w[1]))
        .sum();
    let sum = !u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let headers = [
        2, 0x42, 10, 0, 1, 2, 0x86, 0xdd, 0x60, 0, 0, 0, 0, 16, 58, 255,
    ];
    [&to[..], &headers, &addresses, &message].concat()
}

/// Sends advertisements on all of a container's devices, and returns the host's devices that got a default route.
async fn routes_after_advertising(host: &Host, container: &Path) -> Vec<String> {
    let advertise = || {
        let socket = socket(
            AddressFamily::Packet,
            SockType::Raw,
            SockFlag::empty(),
            None,
        )
        .unwrap();
        for device in getifaddrs().unwrap().filter(|d| d.interface_name != "lo") {
            let Some(device) = device.address.as_ref().and_then(|a| a.as_link_addr()) else {
                continue;
            };
            // 01:80:c2:00:00:0e is link-local: a bridge delivers it to the host instead of forwarding it.
            for to in [[0x33, 0x33, 0, 0, 0, 1], [1, 0x80, 0xc2, 0, 0, 0x0e]] {
                sendto(
                    socket.as_raw_fd(),
                    &advertisement(to),
                    device,
                    MsgFlags::empty(),
                )
                .unwrap();
            }
        }
    };
    inside(container, advertise).await;
    tokio::time::sleep(hosts::QUIET_PERIOD).await;
    let routes = host.inside(|| std::fs::read_to_string("/proc/thread-self/net/ipv6_route"));
    let routes = routes.await.unwrap();
    let by_router = routes
        .lines()
        .filter(|route| route.contains(" fe800000000000000000000000000001 "));
    by_router
        .filter_map(|route| route.rsplit(' ').next().map(str::to_owned))
        .collect()
}

#[test]
fn no_task_becomes_the_hosts_router() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let facts = Facts::ingress("10.0.0.0/24")
            .member("a", "10.0.0.5", 1)
            .host("10.0.0.2", 1)
            .and_network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let a = attach(&plane, &facts, "a").await;
        // This also holds after nftables is flushed and while no daemon repairs it.
        hosts::stop(plane).await;
        host.run("nft flush ruleset").await;
        assert_eq!(routes_after_advertising(&host, &a).await, [""; 0]);

        // Reset the devices to their settings in version 0.2, which accept advertisements.
        let devices = [
            "sbnet1",
            "sbingress",
            "shingress",
            "starling0",
            "sca-1",
            "sca-2",
        ];
        for device in devices {
            host.run(&format!("ip link set {device} group 0")).await;
            let setting = format!("/proc/sys/net/ipv6/conf/{device}/accept_ra");
            host.inside(|| std::fs::write(setting, "1")).await.unwrap();
        }
        let routed = routes_after_advertising(&host, &a).await;
        assert!(routed.iter().any(|device| device == "sbnet1"), "{routed:?}");
        host.run("ip -6 route flush proto ra").await;
        host.open().await;
        assert_eq!(routes_after_advertising(&host, &a).await, [""; 0]);
    });
}

#[test]
fn the_host_accepts_nothing_from_overlay_networks() {
    with_switch(async |switch: &Switch| {
        let (host, neighbour) = (switch.host(1).await, switch.host(2).await);
        host.set("ipv4/conf/all/rp_filter", "0").await;
        host.set("ipv4/conf/default/rp_filter", "0").await;
        neighbour.run("ip route add default via 10.99.0.1").await;
        let facts = Facts::ingress("10.0.0.0/24")
            .member("a", "10.0.0.5", 1)
            .host("10.0.0.2", 1)
            .and_network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let a = plane.attach(&facts.joining("a")).await.unwrap();
        let servers = [host.inside(udp(9)).await, neighbour.inside(udp(9)).await];
        let client = inside(&a, udp(0)).await;
        let send = async |expected| {
            // The bridge's own MAC address, and the host's on the ingress network.
            for (device, mac) in [("eth1", "02:44:00:00:10:02"), ("eth0", "02:42:0a:00:00:02")] {
                // A container with CAP_NET_RAW is not bound by its own rules.
                run(&a, "nft flush ruleset").await;
                run(&a, &format!("ip route replace 10.99.0.0/24 dev {device}")).await;
                for (server, to) in servers.iter().zip(["10.99.0.1", "10.99.0.2"]) {
                    run(
                        &a,
                        &format!("ip neighbour replace {to} lladdr {mac} dev {device}"),
                    )
                    .await;
                    client.send_to(b"?", (to, 9)).unwrap();
                    assert_delivery(server, expected);
                }
            }
        };
        hosts::stop(plane).await;
        send(false).await;
        host.run("nft flush ruleset").await;
        send(true).await;
    });
}

#[test]
fn vxlan_packets_are_accepted_only_from_nodes() {
    with_switch(async |switch: &Switch| {
        let hosts = [
            switch.host(1).await,
            switch.host(2).await,
            switch.host(3).await,
        ];
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let (planes, b) = hosts::publish(&hosts[..2], &facts).await;
        let server = inside(&b, udp(5000)).await;
        let inject_from = async |host: &Host, expected| {
            host.inside(forged_vxlan_sender("10.99.0.2:4789")).await;
            assert_delivery(&server, expected);
        };
        // A new task gets its first packet. Many runs at once under `chrt -r 1` show whether its port was ready.
        inject_from(&hosts[0], true).await;
        inject_from(&hosts[2], false).await;
        // A task that is not on the network, sending from its host's address.
        for (plane, task) in planes.iter().zip(["y", "z"]) {
            inside(
                &attach(plane, &facts, task).await,
                forged_vxlan_sender("10.99.0.2:4789"),
            )
            .await;
            assert_delivery(&server, false);
        }

        // A third-party VXLAN network on the same port is not affected.
        for (host, own, other) in [(&hosts[1], 2, 3), (&hosts[2], 3, 2)] {
            host.run(&format!(
                "ip link add other up type vxlan id 77 dstport 4789 remote 10.99.0.{other}"
            ))
            .await;
            host.run(&format!("ip address add 192.168.77.{own}/24 dev other"))
                .await;
        }
        let _other = hosts[1].listen("192.168.77.2:80").await.unwrap();
        hosts[2].connect("192.168.77.2:80").await;

        planes[1].apply(facts.all()).await.unwrap();
        inject_from(&hosts[2], false).await;
        hosts[1].run("nft add table inet mine { chain early { type filter hook prerouting priority -150 ; ip saddr 10.99.0.3 udp dport 4789 meta mark set 4789 ; } ; }").await;
        inject_from(&hosts[2], true).await;
    });
}

#[test]
fn a_multihomed_host_sends_from_its_data_path_address() {
    with_switch(async |switch: &Switch| {
        let (one, two) = (switch.host(1).await, switch.host(2).await);
        one.run("ip address add 10.99.0.11/24 dev eth0").await;
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let (one, two) = (one.open_at([10, 99, 0, 11].into()).await, two.open().await);
        for plane in [&one, &two] {
            plane.apply(facts.all()).await.unwrap();
        }
        let (a, b) = (
            attach(&one, &facts, "a").await,
            attach(&two, &facts, "b").await,
        );
        let _server = listen(&b, "10.0.1.3:80").await;
        connect(&a, "10.0.1.3:80").await.unwrap();
    });
}

#[test]
fn the_ingress_network_reaches_only_published_ports() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let network = Facts::ingress("10.0.0.0/24")
            .with_subnet("fd00::/64")
            .client("a", "10.0.0.4 fd00::4", 1)
            .member("b", "10.0.0.5 fd00::5", 2)
            .host("10.0.0.2 fd00::2", 1)
            .host("10.0.0.3 fd00::3", 2);
        let facts = network.clone().published();
        let (planes, b) = hosts::publish(&hosts, &facts).await;
        let a = attach(&planes[0], &facts, "a").await;
        let _servers = [listen(&b, "[::]:80").await, listen(&b, "[::]:9000").await];
        let datagrams = inside(&b, udp(80)).await;
        for address in ["10.0.0.5:80", "[fd00::5]:80"] {
            cannot_connect(&a, address).await;
        }
        // The receiver still filters after the sender flushes its own rules.
        for plane in planes {
            hosts::stop(plane).await;
        }
        run(&a, "nft flush ruleset").await;
        for (address, unpublished) in [
            ("10.0.0.5:80", "10.0.0.5:9000"),
            ("[fd00::5]:80", "[fd00::5]:9000"),
        ] {
            connect(&a, address).await.unwrap();
            cannot_connect(&a, unpublished).await;
        }
        let client = inside(&a, udp(0)).await;
        client.send_to(b"?", "10.0.0.5:80").unwrap();
        assert_delivery(&datagrams, false);

        // Ports that are published later are opened for running tasks.
        let plane = hosts[1].open().await;
        plane.apply(facts.all()).await.unwrap();
        plane
            .apply(network.published_for(&[Protocol::Udp]).all())
            .await
            .unwrap();
        client.send_to(b"?", "10.0.0.5:80").unwrap();
        assert_delivery(&datagrams, true);
        cannot_connect(&a, "10.0.0.5:80").await;
    });
}
