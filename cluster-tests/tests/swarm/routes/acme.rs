//! Certificates from Pebble.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::web::{Browser, echo, spare_address};
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::{SHOP, SHOP_ROUTE, SHOP_URL, add_address, lists, move_address};
use crate::pebble::Pebble;

#[test]
fn a_name_gets_one_certificate_through_failures_and_leader_changes() -> Result<()> {
    if !Pebble::is_installed() {
        not_checked("pebble", "Debian's package pebble is missing");
        return Ok(());
    }
    let story = Story::begin("ACME");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let worker = cluster.host("w1");
    let address = spare_address(&cluster);
    let pebble = Pebble::start(&cluster, worker, address)?;
    let browser = Browser {
        cluster: &cluster,
        address: address.into(),
        roots: pebble.root.clone(),
    };
    let leader = cluster.leader()?;
    leader.cli_words(&format!("swarm update {}", pebble.flags()), &[])?;
    echo("shop", json!({"starling.route": SHOP_ROUTE}))?.create(&leader.api())?;

    story.step("a name that leads nowhere says why", || {
        let challenge = "acme-challenge";
        lists(leader, "route ls", &[SHOP, challenge]).with_context(|| pebble.log())?;
        lists(leader, "swarm doctor", &[SHOP, challenge])
    })?;
    story.step("a worker answers the challenge", || {
        add_address(&cluster, "--constraint node.role==worker")?;
        cluster.leader()?.cli(&["route", "renew", SHOP])?;
        for host in cluster.hosts() {
            browser.at(host.address()).soon(SHOP_URL, &[], 200)?;
        }
        ensure!(pebble.issued() == 1, "{}", pebble.log());
        Ok(())
    })?;
    story.step("the leader dies during an order", || {
        let leader = cluster.leader()?;
        leader.cli(&["address", "rm", &address.to_string()])?;
        add_address(&cluster, "")?;
        move_address(&cluster, address, cluster.follower()?)?;
        let orders = || pebble.log().matches("Added order").count();
        let before = orders();
        let add = "service update -d --route-add https://new.example.com,port=8000 shop";
        leader.cli_words(add, &[])?;
        eventually("the order is placed", DEADLINE, || {
            (orders() > before).then_some(()).context("none yet")
        })?;
        leader.crash()?;
        browser.soon("https://new.example.com/", &[], 200)?;
        browser.soon(SHOP_URL, &[], 200)?;
        ensure!(pebble.issued() == 2, "{}", pebble.log());
        Ok(())
    })?;
    story.end("issued");
    drop(pebble);
    cluster.take_down()
}
