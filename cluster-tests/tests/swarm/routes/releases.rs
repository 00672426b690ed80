//! A release is judged by what clients get.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::web::{Browser, echo, route_ca};
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::{SHOP, SHOP_ROUTE, SHOP_URL};

/// Runs `work` while requests are sent, none of which may fail.
fn serving(browser: &Browser<'_>, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            while !is_over.load(Relaxed) {
                let page = browser.get(SHOP_URL, &[])?;
                ensure!(page.status == 200, "{page:?}");
                // Its errors must last for a while, so they begin now.
                browser.get("https://shop.example.com/broken", &[])?;
                std::thread::sleep(std::time::Duration::from_millis(50));
            }
            Ok(())
        });
        let done = work();
        is_over.store(true, Relaxed);
        done.and(client.join().expect("the client does not panic"))
    })
}

#[test]
fn updates_of_a_routes_port_fail_no_request_and_a_failing_route_is_listed() -> Result<()> {
    let story = Story::begin("releases behind a route");
    let cluster = Cluster::builder().workers(1).start()?;
    let manager = cluster.host("m1");
    manager.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    let broken = format!("https://{SHOP}/broken,port=8000");
    let shop = echo("shop", json!({"starling.route": SHOP_ROUTE}))?;
    shop.replicas(2).create(&manager.api())?;
    echo("broken", json!({"starling.route": broken}))?.create(&manager.api())?;
    settled(&manager.api(), "shop", 2, DEADLINE)?;
    let browser = Browser {
        cluster: &cluster,
        address: manager.address().into(),
        roots: route_ca(&cluster, manager)?,
    };
    browser.soon(SHOP_URL, &[], 200)?;
    let route = |options: &str| format!("https://{SHOP},{options}");
    let update = "service update shop --update-monitor 1s --route-add";
    serving(&browser, || {
        story.step("a task out of reach fails the update", || {
            for (options, why) in [
                ("port=9000,ready-timeout=1s", "port 9000 refuses"),
                ("port=8000,ready=/broken,ready-timeout=1s", "answers 500"),
            ] {
                let said = manager.cli_refuses(update, &[&route(options)])?;
                ensure!(said.contains(why), "{said}");
            }
            Ok(())
        })?;
        story.step("tasks change their port and protocol", || {
            let route = route("port=9000,protocol=h2c,ready=/");
            manager.cli_words(update, &[&route, "--env-add", "PORT=9000"])?;
            let seen = browser.get(SHOP_URL, &[])?.echoed()?;
            ensure!(seen["uri"] != "/", "not HTTP/2: {seen}");
            Ok(())
        })?;
        story.step("only the route that keeps failing is a problem", || {
            eventually("it is listed", 2 * DEADLINE, || {
                let list = manager.api().get("/swarm/problems")?;
                let all = list["Problems"].as_array().into_iter().flatten();
                let mut ids = Vec::from_iter(all.filter_map(|it| it["ID"].as_str()));
                ids.retain(|id| id.starts_with("route-failing/"));
                ensure!(ids == [format!("route-failing/{SHOP}/broken")], "{list}");
                Ok(())
            })
        })
    })?;
    cluster.take_down()
}
