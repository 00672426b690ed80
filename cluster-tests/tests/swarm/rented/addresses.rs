//! A floating address is where the provider sends clients, and where they get answers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::internet::ROUTER;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::web::{Browser, echo, holder, holders, route_ca};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::cloud::{self, ADDRESS, Cloud};
use super::{PATIENT, hosts, join, lists, on_router};
use crate::backup::has;

const URL: &str = "https://shop.test/";
/// The time in which a false move would have happened, several times over.
const CALM: Duration = Duration::from_secs(30);

/// Forms the swarm, with a site whose only task is on m1.
fn open_shop<'a>(cluster: &'a Cluster, flags: &str) -> Result<Browser<'a>> {
    let first = cluster.host("m1");
    first.cli_words(&format!("swarm init {flags}"), &[])?;
    echo(
        "shop",
        json!({"starling.route": "https://shop.test,port=8000"}),
    )?
    .create(&first.api())?;
    settled(&first.api(), "shop", 1, DEADLINE)?;
    for host in cluster.hosts().skip(1) {
        join(
            cluster,
            host.name(),
            if host.name().starts_with('m') {
                "manager"
            } else {
                "worker"
            },
        )?;
    }
    cluster.wait_all_ready()?;
    Ok(Browser {
        cluster,
        address: ADDRESS.into(),
        roots: route_ca(cluster, first)?,
    })
}

fn id(host: &Host) -> u8 {
    host.address().octets()[3]
}

/// Waits until only one host has the address, and serves the clients that the provider sends there.
fn serving<'a>(browser: &Browser<'a>) -> Result<&'a Host> {
    eventually("the provider leads to the holder", DEADLINE, || {
        let host = holder(browser.cluster, ADDRESS)?;
        let assigned = browser.cluster.in_outside_network(cloud::assigned)?;
        ensure!(assigned == Some(id(host)), "it is at {assigned:?}");
        ensure!(
            browser.get(URL, &["-m", "1"])?.status == 200,
            "no task answers"
        );
        Ok(host)
    })
}

/// Drops the packets that match one of these rules as they arrive at a host; none lifts that.
fn drop_at(host: &Host, rules: &[&str]) -> Result<()> {
    let rules = String::from_iter(rules.iter().map(|it| format!("{it} drop; ")));
    let table = format!(
        "table ip fault {{ chain in {{ type filter hook prerouting priority -400; {rules} }}; }}"
    );
    sh(
        host,
        &format!("nft add table ip fault; nft delete table ip fault; echo '{table}' | nft -f -"),
    )
    .map(drop)
}

#[test]
fn nodes_are_looked_up_and_a_move_that_the_provider_refuses_takes_no_site_down() -> Result<()> {
    let cluster = hosts(2, 1)?;
    let [first, second, stranger] = ["m1", "m2", "w1"].map(|it| cluster.host(it));
    let (browser, cloud) = (open_shop(&cluster, PATIENT)?, Cloud::start(&cluster)?);
    cloud.state().delay = Duration::from_secs(1);
    cloud.state().servers.extend([
        (id(second), ("web-2".into(), second.address())),
        (id(stranger), ("web-3".into(), [192, 0, 2, 3].into())),
    ]);
    sh(first, &cloud.script())?;
    lists(first, "provider-server", "does not know node w1")?;
    has(
        &first.cli_refuses("address move 198.51.100.7 w1", &[])?,
        "starling.server=NAME w1",
    )?;
    has(
        &second.cli_refuses("provider test cloud", &[])?,
        "1 of 4 tests",
    )?;
    first.cli_words("node update --label-add starling.server=web-3 w1", &[])?;
    let tested = second.cli_words("provider test cloud", &[])?;
    has(&tested, "it has the address of the server web-2")?;
    has(&tested, "the token may move it; if ")?;
    lists(first, "provider-server", "")?;

    first.cli_words("address move 198.51.100.7 m2", &[])?;
    ensure!(cluster.in_outside_network(cloud::assigned)? == Some(id(second)));
    ensure!(serving(&browser)?.name() == "m2");
    cloud.state().refuses_one_in = 1;
    let refusal = first.cli_refuses("address move 198.51.100.7 w1", &[])?;
    has(
        &refusal,
        "POST /floating_ips/3/actions/assign: status 503 (unavailable)",
    )?;
    ensure!(holders(&cluster, ADDRESS.into())?.len() == 2);
    browser.soon(URL, &[], 200)?;

    // From here on, only the other manager reaches the provider.
    let leader = cluster.leader()?;
    drop_at(leader, &[&format!("ip saddr {ROUTER}")])?;
    cloud.state().refuses_one_in = 0;
    ensure!(serving(&browser)?.name() == "w1");
    drop_at(leader, &[])?;
    let set = "starling provider set cloud --token-file -";
    sh(first, &format!("echo {} | {set}", cloud::READ_ONLY_TOKEN))?;
    has(
        &first.cli_refuses("provider test cloud", &[])?,
        "PUT /floating_ips/3: status 403 (token_readonly)",
    )?;
    cluster.take_down()
}

#[test]
#[ignore = "scripts/slow provider-drill"]
fn the_address_leaves_a_holder_that_clients_or_tasks_do_not_reach_and_no_other() -> Result<()> {
    let cluster = hosts(3, 0)?;
    let (browser, cloud) = (
        open_shop(&cluster, "--encrypt=false")?,
        Cloud::unreliable(&cluster)?,
    );
    let first = cluster.host("m1");
    sh(first, &cloud.script())?;
    let put = |host: &Host| {
        first.cli_words("address move 198.51.100.7", &[host.name()])?;
        ensure!(serving(&browser)?.name() == host.name());
        // Nothing shows that the other nodes have had their first answers.
        std::thread::sleep(Duration::from_secs(3));
        anyhow::Ok(())
    };
    let leaves = |host: &Host, what: &str, rules: &[&str]| {
        put(host)?;
        drop_at(host, rules)?;
        let began = Instant::now();
        eventually(what, 2 * DEADLINE, || {
            let page = browser.get(URL, &["-m", "1"])?;
            let assigned = cluster.in_outside_network(cloud::assigned)?;
            ensure!(
                page.status == 200 && assigned != Some(id(host)),
                "{:?}",
                first.cli_words("address ls", &[])
            );
            Ok(())
        })?;
        println!(
            "{what}: outage {:.1?}\n{}",
            began.elapsed(),
            first.cli_words("address ls", &[])?
        );
        serving(&browser)?;
        drop_at(host, &[])
    };
    // The swarm's own traffic passes, as on a private network.
    let public = [ROUTER.to_owned(), ADDRESS.to_string()].map(|it| format!("ip saddr {it}"));
    let inbound = format!("ip daddr {ADDRESS}");
    let (public, leader) = ([&*public[0], &*public[1], &*inbound], cluster.leader()?);
    let other = cluster
        .hosts()
        .find(|it| ![leader.name(), "m1"].contains(&it.name()));
    let other = other.context("no third host")?;
    leaves(leader, "the leader's public link is dead", &public)?;
    leaves(other, "the holder reaches no task", &["udp dport 4789"])?;

    put(other)?;
    let before = first.cli_words("address ls", &[])?;
    drop_at(leader, &public)?;
    std::thread::sleep(CALM);
    drop_at(leader, &[])?;
    first.cli_words("service scale shop=0", &[])?;
    std::thread::sleep(CALM);
    has(&first.cli_words("address ls", &[])?, &before)?;
    on_router(&cluster, &format!("ip rule add to {ADDRESS} blackhole"))?;
    lists(first, "address-unserved", "gives other nodes no answer")?;
    cluster.take_down()
}
