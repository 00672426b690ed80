//! A floating address leaves a lost host.

use std::net::Ipv6Addr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::traffic::Traffic;
use cluster_tests::hosts::web::{Browser, echo, holder, holders, route_ca, spare_address};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;
use test_support::{DEADLINE, expect_within};

use super::{SHOP, SHOP_ROUTE, SHOP_URL, add_address, lists, move_address};

/// Creates a service with a task on each host, and returns its client.
fn open_shop<'a>(cluster: &'a Cluster, flags: &str) -> Result<Browser<'a>> {
    let leader = cluster.leader()?;
    let shop = echo("shop", json!({"starling.route": SHOP_ROUTE}))?;
    let hosts = cluster.hosts().count();
    shop.replicas(hosts as u64).create(&leader.api())?;
    settled(&leader.api(), "shop", hosts, DEADLINE)?;
    Ok(Browser {
        cluster,
        address: add_address(cluster, flags)?.into(),
        roots: route_ca(cluster, leader)?,
    })
}

/// Cuts the power of a host under load. Returns how long no request succeeded.
fn lose(browser: &Browser<'_>, host: &Host) -> Result<Duration> {
    browser.soon(SHOP_URL, &[], 200)?;
    let traffic = Traffic::new(browser, SHOP)?.with_new_connections();
    traffic.flows()?;
    let cut = Instant::now();
    host.cut()?;
    let late = cut.elapsed();
    host.crash()?;
    let outage = traffic.back_after(cut + late)? + late;
    Traffic::new(browser, SHOP)?
        .with_new_connections()
        .flows()?;
    Ok(outage)
}

#[test]
fn a_site_survives_the_power_cut_of_the_host_in_front() -> Result<()> {
    let story = Story::begin("failover");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let browser = open_shop(&cluster, "")?;
    let address = spare_address(&cluster);
    let worker = cluster.host("w1");
    story.step("another machine's address is refused", || {
        // That of the clients.
        let [a, b, c, _] = address.octets();
        let add = format!("address add {a}.{b}.{c}.254/24");
        let refusal = cluster.leader()?.cli_refuses(&add, &[])?;
        ensure!(refusal.contains("with the MAC address "), "{refusal}");
        Ok(())
    })?;
    story.step("planned moves fail no request", || {
        move_address(&cluster, address, cluster.leader()?)?;
        browser.soon(SHOP_URL, &[], 200)?;
        let traffic = Traffic::new(&browser, SHOP)?;
        let traffic = traffic.with_new_connections().with_kept_connections();
        std::thread::scope(|scope| {
            let slow = scope.spawn(|| browser.get(&format!("{SHOP_URL}sleep/4"), &["-d", "x"]));
            // The request has to arrive first.
            std::thread::sleep(Duration::from_secs(1));
            traffic.flows()?;
            move_address(&cluster, address, worker)?;
            let page = slow.join().expect("it does not panic")?;
            ensure!(page.status == 200, "{page:?}");
            traffic.flows()
        })
    })?;
    story.step("a worker holds the address", || {
        move_address(&cluster, address, worker)?;
        let outage = lose(&browser, worker)?;
        expect_within("failover from a worker", outage, Duration::from_secs(3));
        Ok(())
    })?;
    story.step("the leader holds the address", || {
        let leader = cluster.leader()?;
        move_address(&cluster, address, leader)?;
        let outage = lose(&browser, leader)?;
        expect_within("failover from the leader", outage, Duration::from_secs(6));
        Ok(())
    })?;
    story.step("the hosts return, and the address stays", || {
        let front = holder(&cluster, address)?;
        cluster.start_all()?;
        cluster.wait_all_ready()?;
        for host in cluster.hosts() {
            browser.at(host.address()).soon(SHOP_URL, &[], 200)?;
        }
        lists(
            cluster.leader()?,
            "address ls",
            &[&address.to_string(), front.name()],
        )
    })?;
    story.end("served");
    cluster.take_down()
}

#[test]
fn addresses_of_both_families_follow_drains_and_partitions() -> Result<()> {
    const V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x35, 0, 0, 0, 0, 0, 0x200);
    let story = Story::begin("floating addresses");
    let cluster = Cluster::builder().workers(2).start()?;
    let manager = cluster.host("m1");
    for (number, host) in (2..).zip(cluster.hosts()) {
        sh(
            host,
            &format!("ip address add fd00:35::{number}/64 dev eth0 nodad"),
        )?;
    }
    cluster.in_outside_network(|| {
        let add = "address add fd00:35::1/64 dev br0 nodad".split(' ');
        ensure!(Command::new("ip").args(add).status()?.success());
        Ok(())
    })?;
    let job = "service create -d --name claim --mode replicated-job";
    manager.cli_words(job, &[IMAGE, "sh", "-c", "echo claims $STARLING_ADDRESS"])?;
    let on_workers = "--constraint node.role==worker";
    let browser = open_shop(&cluster, &format!("{on_workers} --on-move claim"))?;
    let v4 = spare_address(&cluster);
    manager.cli_words(&format!("address add {V6}/64 {on_workers}"), &[])?;
    let both_at = |host: &Host| {
        for address in [v4.into(), V6.into()] {
            eventually("the address has moved", DEADLINE, || {
                let names = Vec::from_iter(holders(&cluster, address)?.into_iter().map(Host::name));
                ensure!(names == [host.name()], "{names:?} have {address}");
                Ok(())
            })?;
            browser.at(address).soon(SHOP_URL, &[], 200)?;
        }
        let claim = format!("claims {v4}");
        lists(
            manager,
            "service logs claim",
            &[&format!("@{}", host.name()), &claim],
        )
    };
    let (first, second) = (cluster.host("w1"), cluster.host("w2"));
    story.step("a drained node gives both up", || {
        manager.cli_words("node update --availability drain w2", &[])?;
        both_at(first)?;
        manager
            .cli_words("node update --availability active w2", &[])
            .map(drop)
    })?;
    story.step("an update of the job runs it on the holder", || {
        manager.cli_words(
            "service update -d claim --args",
            &["sh -c 'echo claims $STARLING_ADDRESS for $STARLING_NODE'"],
        )?;
        lists(manager, "service logs claim", &["@w1", "for w1"])
    })?;
    story.step("a healed partition leaves one holder", || {
        first.part()?;
        eventually("both hosts have it", DEADLINE, || {
            ensure!(holders(&cluster, V6.into())?.len() == 2, "not yet");
            Ok(())
        })?;
        first.rejoin()?;
        both_at(second)
    })?;
    story.step("a removed address leaves its host", || {
        manager.cli(&["address", "rm", &V6.to_string()])?;
        eventually("no host has it", DEADLINE, || {
            ensure!(holders(&cluster, V6.into())?.is_empty(), "one has");
            Ok(())
        })
    })?;
    story.end("moved");
    cluster.take_down()
}
