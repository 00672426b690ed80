//! What other hosts on the underlay can read from networks and inject into them.

use super::super::DataPlane;
use super::facts::Facts;
use super::hosts::{Host, Switch, TIMEOUT, address_of_host, connect, inside, listen, with_switch};
use model::doctor::Examination;
use model::network::TunnelKey;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, socket};
use std::io::{Read as _, Write as _};
use std::net::UdpSocket;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const SECRET: &[u8] = b"nobody else may read this";

/// Captures all traffic between hosts.
async fn tap(switch: &Switch) -> OwnedFd {
    let open = || {
        let flags = SockFlag::SOCK_NONBLOCK;
        socket(
            AddressFamily::Packet,
            SockType::Raw,
            flags,
            SockProtocol::EthAll,
        )
    };
    switch.run_inside(open).await.unwrap()
}

fn captured_secret(tap: &OwnedFd) -> bool {
    let mut frame = vec![0; 65_535];
    let mut heard = 0;
    while let Ok(length) = recv(tap.as_raw_fd(), &mut frame, MsgFlags::empty()) {
        heard += 1;
        if frame[..length]
            .windows(SECRET.len())
            .any(|part| part == SECRET)
        {
            return true;
        }
    }
    assert!(heard > 0, "no frames were captured");
    false
}

/// Sends a host a forged VXLAN packet with a datagram for port 5000 of the container at 10.0.1.3.
async fn inject(from: &Host, to: &'static str) {
    from.inside(forged_vxlan_sender(to)).await;
}

pub(super) fn forged_vxlan_sender(to: &'static str) -> impl FnOnce() -> usize + Send {
    let mut packet = vec![8, 0, 0, 0];
    packet.extend([0, 16, 1, 0]);
    packet.extend([2, 0x42, 10, 0, 1, 3, 2, 0x42, 10, 0, 1, 2, 8, 0]);
    let mut header = vec![
        0x45, 0, 0, 31, 0, 0, 0, 0, 64, 17, 0, 0, 10, 0, 1, 2, 10, 0, 1, 3,
    ];
    let words = header
        .chunks(2)
        .map(|word| u32::from(word[0]) << 8 | u32::from(word[1]));
    let sum: u32 = words.sum();
    let sum = !u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    header[10..12].copy_from_slice(&sum.to_be_bytes());
    packet.extend(header);
    packet.extend([19, 136, 19, 136, 0, 11, 0, 0]);
    packet.extend(b"bad");
    move || {
        let any = if to.starts_with('[') {
            "[::]:0"
        } else {
            "0.0.0.0:0"
        };
        UdpSocket::bind(any).unwrap().send_to(&packet, to).unwrap()
    }
}

async fn is_injected(container: &Path, inject: impl AsyncFnOnce()) -> bool {
    let socket = inside(container, || UdpSocket::bind("10.0.1.3:5000").unwrap()).await;
    socket
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    inject().await;
    socket.recv(&mut [0; 8]).is_ok()
}

async fn send_secret(a: &Path, b: &Path) {
    let server = listen(b, "10.0.1.3:80").await;
    let mut client = connect(a, "10.0.1.3:80").await.unwrap();
    let (mut served, _) = server.accept().unwrap();
    served.set_read_timeout(Some(TIMEOUT)).unwrap();
    // Larger than any packet.
    client.write_all(&SECRET.repeat(400)).unwrap();
    let mut heard = vec![0; SECRET.len() * 400];
    served.read_exact(&mut heard).unwrap();
    assert_eq!(heard, SECRET.repeat(400));
}

/// The tunnel keys of the first two hosts.
pub(super) fn keys(planes: [&DataPlane; 2]) -> [(u8, TunnelKey); 2] {
    let [one, two] = planes.map(|plane| plane.tunnel_key().unwrap());
    [(1, one), (2, two)]
}

/// Starts the containers `a` and `b`, each on its host.
async fn join(planes: [&DataPlane; 2], facts: &Facts) -> [PathBuf; 2] {
    for plane in planes {
        plane.apply(facts.all()).await.unwrap();
    }
    let a = planes[0].attach(&facts.joining("a")).await.unwrap();
    [a, planes[1].attach(&facts.joining("b")).await.unwrap()]
}

/// On a kernel with WireGuard, the two ends use different implementations.
#[test]
fn kernel_and_userspace_tunnels_interoperate() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let (one, two) = (hosts[0].open().await, hosts[1].open().await);
        two.0.secure.force_userspace();
        let keys = keys([&one, &two]);
        let facts = Facts::encrypted("net1", "10.0.1.0/24", &keys)
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let [a, b] = join([&one, &two], &facts).await;
        send_secret(&a, &b).await;
        // `swarm doctor` probes the port in both directions.
        let examination = Examination {
            former_keys: Vec::new(),
            number: 1,
            place: 0,
            hosts: vec![address_of_host(1), address_of_host(2)],
            data_port: 4789,
            encrypted: true,
            connect: Vec::new(),
        };
        let (asked, other) = tokio::join!(
            one.try_encrypted(&examination),
            two.try_encrypted(&examination)
        );
        assert!(asked.unwrap()[1] && other.unwrap()[0]);
    });
}

#[test]
fn outsiders_cannot_read_or_write_encrypted_networks() {
    with_switch(async |switch: &Switch| {
        let hosts = [
            switch.host(1).await,
            switch.host(2).await,
            switch.host(3).await,
        ];
        let (one, two) = (hosts[0].open().await, hosts[1].open().await);
        let keys = keys([&one, &two]);
        let networks = [
            Facts::network("net1", "10.0.1.0/24"),
            Facts::encrypted("net1", "10.0.1.0/24", &keys),
        ];
        for (network, encrypted) in networks.into_iter().zip([false, true]) {
            let facts = network
                .member("a", "10.0.1.2", 1)
                .member("b", "10.0.1.3", 2);
            let [a, b] = join([&one, &two], &facts).await;
            let wire = tap(switch).await;
            send_secret(&a, &b).await;
            assert_eq!(captured_secret(&wire), !encrypted);
            for (address, reaches) in [("10.99.0.2:4789", !encrypted), ("[fd99::2]:4791", false)] {
                // Only nodes reach the plain port.
                let from = &hosts[if reaches { 0 } else { 2 }];
                let arrived = is_injected(&b, async || inject(from, address).await).await;
                assert_eq!(arrived, reaches, "{address}, encrypted: {encrypted}");
            }
            for (plane, task) in [(&one, "a"), (&two, "b")] {
                plane.detach(&task.into()).await;
            }
        }
        // A new daemon keeps the previous one's key.
        drop(one);
        assert_eq!(hosts[0].open().await.tunnel_key(), Some(keys[0].1));
    });
}

#[test]
fn a_new_daemon_breaks_no_encrypted_connection() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let (one, two) = (hosts[0].open().await, hosts[1].open().await);
        let keys = keys([&one, &two]);
        let facts = Facts::encrypted("net1", "10.0.1.0/24", &keys)
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        let [a, b] = join([&one, &two], &facts).await;
        let server = listen(&b, "10.0.1.3:80").await;
        let mut client = connect(&a, "10.0.1.3:80").await.unwrap();
        let (mut served, _) = server.accept().unwrap();
        drop(one);
        let one = hosts[0].open().await;
        // The device is free when the last daemon's tasks have ended.
        let end = Instant::now() + TIMEOUT;
        while let Err(error) = one.apply(facts.all()).await {
            assert!(Instant::now() < end, "{error:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // The side that did not restart sends first, in a session that the other side no longer knows.
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        served.write_all(SECRET).unwrap();
        let mut heard = vec![0; SECRET.len()];
        client.read_exact(&mut heard).unwrap();
        assert_eq!(heard, SECRET);
    });
}

#[test]
fn a_firewall_that_drops_decrypted_packets_is_detected() {
    with_switch(async |switch: &Switch| {
        let hosts = [
            switch.host(1).await,
            switch.host(2).await,
            switch.host(3).await,
        ];
        let planes = [
            hosts[0].open().await,
            hosts[1].open().await,
            hosts[2].open().await,
        ];
        let facts = Facts::encrypted("net1", "10.0.1.0/24", &keys([&planes[0], &planes[1]]))
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        join([&planes[0], &planes[1]], &facts).await;
        hosts[1].run("nft add table inet f { chain i { type filter hook input priority 0 ; policy drop ; udp dport { 4789, 4790 } accept ; } ; }").await;
        let each = planes.iter().enumerate().map(async |(place, plane)| {
            let examination = Examination {
                former_keys: Vec::new(),
                number: 1,
                place,
                hosts: [1, 2, 3].map(address_of_host).into(),
                data_port: 4789,
                encrypted: true,
                connect: Vec::new(),
            };
            let found = plane.try_decrypted(&examination).await;
            (found.peers, found.heard)
        });
        let found = futures_util::future::join_all(each).await;
        assert_eq!(
            found,
            [(vec![1], vec![1]), (vec![0], vec![]), (vec![], vec![])]
        );
    });
}
