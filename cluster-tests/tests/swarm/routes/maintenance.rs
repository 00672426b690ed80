//! Changes and faults of the control plane fail no request.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{force_update, ids, settled, update_over};
use cluster_tests::hosts::traffic::Traffic;
use cluster_tests::hosts::web::{Browser, echo, holder, route_ca, routers};
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::{SHOP, SHOP_ROUTE, SHOP_URL, add_address};

#[test]
fn updates_renewals_upgrades_and_a_lost_quorum_fail_no_request() -> Result<()> {
    let story = Story::begin("maintenance");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let leader = cluster.leader()?;
    // A stall of the test machine must not count as the loss of a host.
    leader.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    let shop = echo("shop", json!({"starling.route": SHOP_ROUTE}))?;
    shop.replicas(3).create(&leader.api())?;
    let chat = json!({
        "starling.route": "https://chat.example.com,port=8000",
        "starling.route.grpc": "https://chat.example.com/grpc,port=8000,protocol=h2c",
    });
    echo("chat", chat)?.create(&leader.api())?;
    let address = add_address(&cluster, "")?;
    let browser = Browser {
        cluster: &cluster,
        address: address.into(),
        roots: route_ca(&cluster, leader)?,
    };
    settled(&leader.api(), "shop", 3, DEADLINE)?;
    browser.soon(SHOP_URL, &[], 200)?;
    browser.soon("https://chat.example.com/", &[], 200)?;
    let front = holder(&cluster, address)?;
    let posts = Traffic::new(&browser, SHOP)?;
    let posts = posts.with_new_connections().with_kept_connections();
    let streams = Traffic::new(&browser, "chat.example.com")?.with_streams();
    let flows = || posts.flows().and_then(|()| streams.flows());
    let step = |what: &str, act: &dyn Fn() -> Result<()>| {
        story.step(what, || act().and_then(|()| flows()))
    };
    let replace_tasks = || {
        let api = cluster.leader()?.api();
        let old = ids(&settled(&api, "shop", 3, DEADLINE)?);
        force_update(&api, "shop")?;
        ensure!(update_over(&api, "shop", DEADLINE)? == "completed");
        ensure!(old.is_disjoint(&ids(&settled(&api, "shop", 3, DEADLINE)?)));
        Ok(())
    };
    flows()?;

    step("a forced update", &replace_tasks)?;
    step("changes of routes", &|| {
        let (leader, new) = (cluster.leader()?, "https://new.example.com");
        for service in ["shop", "chat"] {
            let route = format!("{new}/{service},port=8000");
            leader.cli_words("service update -d --route-add", &[&route, service])?;
            browser.soon(&format!("{new}/{service}"), &[], 200)?;
        }
        leader.cli_words(
            "service update -d --route-rm",
            &[&format!("{new}/chat"), "chat"],
        )?;
        browser.soon(&format!("{new}/chat"), &[], 404).map(drop)
    })?;
    step("a renewal", &|| {
        cluster.leader()?.cli(&["route", "renew", SHOP])?;
        eventually("clients see a second certificate", DEADLINE, || {
            let count = posts.seen().certificates.len();
            ensure!(count == 2, "they have seen {count}");
            Ok(())
        })
    })?;
    step(
        "kill -9 of every daemon, and a restart without a quorum",
        &|| {
            let router = routers(front)[0].id;
            cluster.hosts().try_for_each(|host| host.kill_daemon())?;
            flows()?;
            front.launch()?;
            front.wait_ready()?;
            flows()?;
            cluster.start_all()?;
            cluster.wait_all_ready()?;
            ensure!(router.alive() && routers(front).len() == 1);
            Ok(())
        },
    )?;
    step("an upgrade of every daemon", &|| {
        let next = cluster.dir().join("starling");
        fs::copy(front.binary()?, &next)?;
        for host in cluster.hosts() {
            let old = routers(host)[0].id;
            host.upgrade(&next)?;
            cluster.wait_all_ready()?;
            // Only open streams keep an old router.
            let expected = 1 + usize::from(host.name() == front.name());
            eventually("a new router has taken over", DEADLINE, || {
                let all = routers(host);
                let is_new = all.iter().any(|router| router.id != old);
                ensure!(is_new && all.len() == expected, "{all:?}");
                Ok(())
            })?;
        }
        Ok(())
    })?;
    step("another forced update", &replace_tasks)?;
    ensure!(holder(&cluster, address)?.name() == front.name());
    for (kind, answers) in posts.seen().answers.iter().chain(&streams.seen().answers) {
        println!("{kind}: {} answers, no failure", answers.len());
    }
    drop(streams);
    eventually("the old router exits", DEADLINE, || {
        ensure!(routers(front).len() == 1, "{:?}", routers(front));
        Ok(())
    })?;
    posts.flows()?;
    drop(posts);
    story.end("no request failed");
    cluster.take_down()
}
