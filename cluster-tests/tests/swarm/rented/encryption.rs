//! Encryption, NAT and IPv6 between hosts.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::traffic::Traffic;
use cluster_tests::hosts::web::{Browser, echo, route_ca};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::{PATIENT, hosts, join, lists, on_router};
use crate::backup::has;

const URL: &str = "https://shop.test/";
const BLOCK: &str = "nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; udp dport 4790 drop; }'";
const UNBLOCK: &str = "nft delete table inet wall";

/// Runs a task with a route on each host, and returns a client of m1.
fn shop(cluster: &Cluster, address: IpAddr) -> Result<Browser<'_>> {
    let (manager, count) = (cluster.host("m1"), cluster.hosts().count());
    cluster.wait_all_ready()?;
    echo(
        "shop",
        json!({"starling.route": "https://shop.test,port=8000"}),
    )?
    .replicas(count as u64)
    .with(
        "/EndpointSpec",
        json!({"Ports": [{"TargetPort": 8000, "PublishedPort": 8080}]}),
    )
    .create(&manager.api())?;
    settled(&manager.api(), "shop", count, DEADLINE)?;
    let browser = Browser {
        cluster,
        address,
        roots: route_ca(cluster, manager)?,
    };
    browser.soon(URL, &[], 200)?;
    Ok(browser)
}

/// The number of tasks that answer large requests, of which none may fail.
fn answering(browser: &Browser<'_>, url: &str) -> Result<usize> {
    let body = "x".repeat(20_000);
    let tasks =
        (0..12).map(|_| Ok(browser.get(url, &["-d", &body])?.echoed()?["task"].to_string()));
    Ok(tasks.collect::<Result<BTreeSet<_>>>()?.len())
}

fn all_answer(browser: &Browser<'_>, url: &str) -> Result<()> {
    eventually("all tasks answer", DEADLINE, || {
        let count = answering(browser, url)?;
        ensure!(count == browser.cluster.hosts().count(), "{count} do");
        Ok(())
    })
}

#[test]
fn encryption_begins_under_traffic_and_brings_a_worker_behind_nat_in() -> Result<()> {
    let cluster = hosts(1, 2)?;
    let [manager, home, worker] = ["m1", "w1", "w2"].map(|it| cluster.host(it));
    on_router(
        &cluster,
        &format!(
            "nft 'add table ip home; add chain ip home out {{ type nat hook postrouting priority 100; ip saddr {} masquerade random; }}'",
            home.address()
        ),
    )?;
    manager.cli_words(&format!("swarm init --encrypt=false {PATIENT}"), &[])?;
    for host in ["w1", "w2"] {
        join(&cluster, host, "worker")?;
    }
    let (browser, port) = (
        shop(&cluster, manager.address().into())?,
        format!("http://{}:8080/", manager.address()),
    );
    lists(manager, "overlays-unencrypted", "without encryption")?;
    lists(manager, "host-unreached", "between w1 and m1, w2")?;
    ensure!(answering(&browser, &port)? <= 2 && answering(&browser, URL)? <= 2);
    let health = "http://any/.well-known/starling/health";
    browser.at(home.address()).soon(health, &[], 200)?;
    echo(
        "admin",
        json!({"starling.route": "http://admin.test,port=8000"}),
    )?
    .with(
        "/TaskTemplate/Placement",
        json!({"Constraints": ["node.role==manager"]}),
    )
    .create(&manager.api())?;
    browser.at(home.address()).soon(health, &[], 503)?;

    // One connection with full packets between standalone containers, which must follow the new MTU.
    sh(
        manager,
        &format!(
            "starling network create -d overlay --attachable own; starling run -d --name sink --network own {IMAGE} sh -c 'sleep 999 | nc -l -p 9 >/got'"
        ),
    )?;
    sh(
        worker,
        &format!(
            "starling run -d --network own {IMAGE} sh -c 'until nslookup sink.; do sleep 0.1; done; while sleep 0.1; do head -c 20000 /dev/zero; done | nc sink 9'"
        ),
    )?;
    let posts = Traffic::new(&browser, "shop.test")?
        .with_new_connections()
        .with_kept_connections();
    let flows = || {
        let size =
            || anyhow::Ok(sh(manager, "starling exec sink stat -c %s /got")?.parse::<u64>()?);
        let before = size()?;
        eventually("the stream goes on", DEADLINE, || {
            ensure!(size()? > before + 50_000, "it has {before} bytes");
            Ok(())
        })?;
        posts.flows()
    };
    flows()?;

    let (reader, page) = (
        Reader::new(&cluster)?,
        Page::read("docs/guides/network-security.md")?.starting_at("Encrypt the traffic")?,
    );
    sh(worker, BLOCK)?;
    reader.follows(&page, "If a port is closed")?;
    flows()?;
    sh(worker, UNBLOCK)?;
    lists(manager, "encryption-blocked", "")?;
    reader.completes(page)?;
    // A host probes the plain tunnels with ARP until it hears of the last stage. That EtherType is not counted.
    on_router(
        &cluster,
        "nft 'add table ip plain; add chain ip plain through { type filter hook forward priority 0; udp dport { 4789, 4791 } @th,224,16 != 0x0806 counter; udp dport { 4789, 4791 } drop; }'",
    )?;
    lists(manager, "host-unreached", "")?;
    lists(manager, "overlays-unencrypted", "")?;
    all_answer(&browser, &port)?;
    all_answer(&browser, URL)?;
    flows()?;
    has(
        &on_router(
            &cluster,
            "nft list table ip plain; nft delete table ip plain",
        )?,
        "packets 0 ",
    )?;

    manager.cli_words("node drain --wait w1", &[])?;
    home.cli(&["swarm", "leave"])?;
    sh(
        manager,
        "starling node rm -f w1; starling swarm update --encrypt=false",
    )?;
    sh(worker, BLOCK)?;
    flows()?;
    drop(posts);
    cluster.take_down()
}

fn reaches_stage(manager: &Host, stage: &str) -> Result<()> {
    eventually(&format!("encryption is {stage}"), DEADLINE, || {
        let swarm = manager.api().get("/swarm")?;
        ensure!(swarm["Starling"]["Encryption"] == stage, "{swarm}");
        Ok(())
    })
}

#[test]
fn a_later_public_address_turns_encryption_on() -> Result<()> {
    let cluster = hosts(1, 1)?;
    let [manager, worker] = ["m1", "w1"].map(|it| cluster.host(it));
    let (init, address) = (format!("starling swarm init {PATIENT}"), manager.address());
    sh(manager, &format!("{init} --advertise-addr 127.0.0.1"))?;
    sh(
        manager,
        &format!("starling swarm change-address --advertise-addr {address}"),
    )?;
    reaches_stage(manager, "on")?;

    // The first host's tunnels end at a private address, and the second's port is closed.
    on_router(&cluster, &format!("ip route add 192.168.9.1 via {address}"))?;
    sh(
        manager,
        &format!(
            "starling swarm leave --force; ip address add 192.168.9.1 dev eth0; {init} --advertise-addr {address} --data-path-addr 192.168.9.1"
        ),
    )?;
    sh(worker, BLOCK)?;
    join(&cluster, "w1", "worker")?;
    lists(manager, "overlays-unencrypted", "are paused: w1")?;
    reaches_stage(manager, "accepting")?;
    sh(worker, UNBLOCK)?;
    reaches_stage(manager, "on")?;
    all_answer(&shop(&cluster, address.into())?, URL)?;
    cluster.take_down()
}

#[test]
fn a_public_swarm_is_encrypted_and_serves_outsiders_only_its_sites() -> Result<()> {
    let cluster = hosts(1, 1)?;
    let [manager, worker] = ["m1", "w1"].map(|it| cluster.host(it));
    says(
        manager,
        &format!("starling swarm init --api-port 2376 {PATIENT} 2>&1"),
        "is encrypted, and needs UDP port 4790",
    )?;
    sh(manager, BLOCK)?;
    has(
        &join(&cluster, "w1", "worker")?,
        &format!("No answer from {} on that port", manager.address()),
    )?;
    sh(manager, UNBLOCK)?;
    let browser = shop(&cluster, manager.address().into())?;
    all_answer(&browser, URL)?;
    eventually("the doctor is content", DEADLINE, || {
        manager.cli(&["swarm", "doctor"])
    })?;

    for host in [manager, worker] {
        let open = |kind| {
            sh(
                host,
                &format!(
                    "ss -Hln{kind} | awk '$4 !~ /^127|::1]/ {{ sub(/.*:/, \"\", $4); print $4 }}' | sort -nu | xargs"
                ),
            )
        };
        // Plain VXLAN has no socket, and the tests of the data plane send to 4791.
        ensure!(
            open("u")?.trim_end_matches(" 7946") == "4790 4791",
            "{:?}",
            open("u")
        );
        for port in open("t")?
            .split(' ')
            .filter(|it| !["80", "443", "8080"].contains(it))
        {
            ensure!(
                ["2376", "2377", "2378", "7946"].contains(&port),
                "{port} is open"
            );
            for scheme in ["http", "https"] {
                let page = browser.get(
                    &format!("{scheme}://{}:{port}/info", host.address()),
                    &["-k", "-m", "2"],
                );
                ensure!(
                    !page
                        .as_ref()
                        .is_ok_and(|it| it.status == 200 && !it.body.is_empty()),
                    "{port}: {page:?}"
                );
            }
        }
        // A neighbour that routes the tasks' subnets to the host.
        let addresses = sh(
            host,
            "starling exec $(starling ps -q) ip -4 -o address | awk '/eth/ { sub(\"/.*\", \"\", $4); print $4 }'",
        )?;
        ensure!(addresses.lines().count() == 2, "{addresses}");
        for address in addresses.lines() {
            on_router(
                &cluster,
                &format!("ip route replace {address} via {}", host.address()),
            )?;
            let to = format!("{address}:8000").parse()?;
            let reached = cluster.in_outside_network(|| {
                Ok(TcpStream::connect_timeout(
                    &to,
                    std::time::Duration::from_millis(500),
                )?)
            });
            ensure!(reached.is_err(), "{to} answers");
        }
    }
    cluster.take_down()
}

#[test]
fn hosts_with_only_ipv6_need_no_flags_and_their_tasks_reach_the_outside() -> Result<()> {
    let cluster = hosts(2, 1)?;
    on_router(
        &cluster,
        "ip address add 2001:db8::fe/64 dev br0 nodad; ip address add fe80::fe/64 dev br0 nodad; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding",
    )?;
    for (host, number) in cluster.hosts().zip(1..) {
        sh(
            host,
            &format!(
                "ip -4 address flush eth0; echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_redirects
                ip address add 2001:db8::{number}/128 dev eth0 nodad; ip route add default via 2001:db8::fe dev eth0 onlink"
            ),
        )?;
    }
    let manager = cluster.host("m1");
    manager.cli_words(&format!("swarm init {PATIENT}"), &[])?;
    for (host, role) in [("m2", "manager"), ("w1", "worker")] {
        let said = join(&cluster, host, role)?;
        ensure!(said.contains("4790") && !said.contains("WARNING"), "{said}");
    }
    let browser = shop(&cluster, "2001:db8::1".parse()?)?;
    all_answer(&browser, URL)?;
    all_answer(&browser, "http://[2001:db8::1]:8080/")?;
    eventually("the doctor is content", DEADLINE, || {
        manager.cli(&["swarm", "doctor"])
    })?;

    let server = cluster.in_outside_network(|| Ok(TcpListener::bind("[2001:db8::fe]:9")?))?;
    std::thread::spawn(move || {
        let (mut stream, peer) = server.accept()?;
        stream.read_exact(&mut [0])?;
        write!(stream, "from {}", peer.ip())
    });
    says(
        cluster.host("w1"),
        "starling exec $(starling ps -q) sh -c 'echo | nc -w 20 2001:db8::fe 9'",
        "from 2001:db8::3",
    )?;
    cluster.take_down()
}

#[test]
fn the_doctor_finds_a_small_mtu_with_encryption_and_nothing_in_a_rejoin_or_a_local_port()
-> Result<()> {
    let cluster = hosts(1, 1)?;
    let [manager, worker] = ["m1", "w1"].map(|it| cluster.host(it));
    manager.cli_words(&format!("swarm init {PATIENT}"), &[])?;
    join(&cluster, "w1", "worker")?;
    let port = json!({"TargetPort": 8000, "PublishedPort": 3000, "PublishMode": "host", "HostIP": "127.0.0.1"});
    echo(
        "local",
        json!({"starling.route": "http://local.test,port=8000,forward-auth=logn:4180/"}),
    )?
    .with("/EndpointSpec", json!({"Ports": [port]}))
    .with(
        "/TaskTemplate/Placement",
        json!({"Constraints": ["node.role==manager"]}),
    )
    .create(&manager.api())?;
    settled(&manager.api(), "local", 1, DEADLINE)?;
    has(&manager.cli_words("route ls", &[])?, "admits nobody")?;
    lists(manager, "route-auth", "finds no service logn")?;

    worker.cli(&["swarm", "leave"])?;
    let said = join(&cluster, "w1", "worker")?;
    ensure!(
        !said.contains(&format!("No answer from {}", worker.address())),
        "{said}"
    );
    let doctor = || anyhow::Ok(manager.api().get("/swarm/doctor")?.to_string());
    eventually("only the former node is a finding", DEADLINE, || {
        let said = doctor()?;
        has(&said, "the path inside them")?;
        ensure!(
            !said.contains("is closed")
                && !said.contains("port 3000")
                && !said.contains("are lost"),
            "{said}"
        );
        Ok(())
    })?;
    on_router(
        &cluster,
        "nft 'add table ip small; add chain ip small through { type filter hook forward priority 0; ip protocol udp ip length > 1400 drop; }'",
    )?;
    eventually("the doctor names the MTU", DEADLINE, || {
        has(
            &doctor()?,
            "are lost in the tunnels, while small ones arrive",
        )
    })?;
    cluster.take_down()
}
