//! Certificates from Pebble.

use std::cell::RefCell;
use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::web::{Browser, echo, spare_address};
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::{SHOP, SHOP_ROUTE, SHOP_URL, add_address, lists, move_address};
use crate::pebble::{BINDING, Pebble};

const CDN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/cdn.py");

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

#[test]
fn behind_a_cdn_a_bound_account_gets_certificates_beside_a_service_s_own() -> Result<()> {
    if !Pebble::is_installed() {
        not_checked("pebble", "Debian's package pebble is missing");
        return Ok(());
    }
    let story = Story::begin("ACME behind a CDN");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, outside) = (cluster.host("m1"), cluster.host("w1"));
    let cdn = outside.run("cdn", &["python3", CDN, &manager.address().to_string()])?;
    let pebble = Pebble::start_with(&cluster, outside, outside.address(), true)?;
    let browser = Browser {
        cluster: &cluster,
        address: outside.address().into(),
        roots: pebble.root.clone(),
    };
    let update = format!(
        "swarm update --router-constraint node.role==manager {}",
        pebble.flags()
    );
    manager.cli_words(&update, &[])?;
    let labels = json!({
        "starling.route": format!("{SHOP_ROUTE},allow=192.0.2.1"),
        "starling.route.own": format!("http://{SHOP}/.well-known/acme-challenge,port=8000"),
    });
    echo("shop", labels)?.create(&manager.api())?;
    // `allow` refuses the client, but only after a handshake.
    let seen = RefCell::new(BTreeSet::new());
    let serves = |issued: usize| {
        eventually(&format!("certificate {issued} is served"), DEADLINE, || {
            let page = browser.get(SHOP_URL, &["-w", "%{certs}"]);
            let page = page.with_context(|| pebble.log())?;
            let serial = page.body.lines().find(|it| it.starts_with("Serial Number"));
            let mut seen = seen.borrow_mut();
            seen.insert(serial.context("no serial number")?.to_owned());
            ensure!(
                page.status == 403 && seen.len() == issued,
                "{}",
                pebble.log()
            );
            Ok(())
        })
    };

    story.step(
        "without a binding, the swarm's certificate stands in",
        || {
            lists(manager, "route ls", &[SHOP, "--acme-eab-id"])?;
            lists(manager, "swarm doctor", &[SHOP, "no valid certificate"])?;
            browser.soon(SHOP_URL, &["-k"], 403)?;
            ensure!(browser.get(SHOP_URL, &[]).is_err());
            Ok(())
        },
    )?;
    story.step("with one, the challenge is answered over TLS", || {
        let file = cluster.dir().join("eab.key");
        std::fs::write(&file, format!("{}\n", BINDING.1))?;
        let bind = format!(
            "swarm update --acme-eab-id {} --acme-eab-key-file",
            BINDING.0
        );
        manager.cli_words(&bind, &[&file.display().to_string()])?;
        serves(1)
    })?;
    story.step("other challenges reach the service", || {
        let path = "/.well-known/acme-challenge/mail";
        let direct = browser.at(manager.address());
        direct
            .soon(&format!("http://{SHOP}{path}"), &[], 200)?
            .echoed()?;
        browser
            .soon(&format!("https://{SHOP}{path}"), &[], 200)?
            .echoed()
            .map(drop)
    })?;
    story.step("the weekly limit holds only for its directory", || {
        for issued in 2..=5 {
            manager.cli(&["route", "renew", SHOP])?;
            serves(issued)?;
        }
        let refused = manager.try_cli(&["route", "renew", SHOP])?;
        let said = String::from_utf8_lossy(&refused.stderr);
        ensure!(
            !refused.status.success() && said.contains("5 certificates"),
            "{refused:?}"
        );
        let other = format!("{}?other", pebble.directory);
        manager.cli_words("swarm update --acme-directory", &[&other])?;
        serves(6)
    })?;
    story.step("nothing shows the key of the binding", || {
        let mut shown = std::fs::read_to_string(manager.log_file())?;
        for command in ["info", "info --format json", "audit --format json"] {
            shown += &manager.cli_words(command, &[])?;
        }
        ensure!(
            shown.contains(BINDING.0)
                && !shown.contains(BINDING.1)
                && !shown.contains("secret-of-the")
        );
        Ok(())
    })?;
    story.end("issued");
    drop((pebble, cdn));
    cluster.take_down()
}
