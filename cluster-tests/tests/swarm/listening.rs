//! A successor replaces its predecessor only once it listens where that one did. Needs root.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{
    SERVE_PAGES, Service, force_update, ids, serving, settled, summary, update, update_over,
};
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::{Api, Cluster, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

/// The nodes poll the ports of a young task more often than this.
const UNTIL_REPORTED: Duration = Duration::from_secs(2);

pub(crate) fn cluster_with_network(workers: u8) -> Result<(Cluster, Api)> {
    let cluster = Cluster::builder().workers(workers).start()?;
    let api = cluster.host("m1").api();
    let addresses = json!({"Config": [{"Subnet": "10.77.0.0/24"}]});
    let network = json!({"Name": "shop", "Driver": "overlay", "IPAM": addresses});
    api.post("/networks/create", &network)?;
    Ok((cluster, api))
}

pub(crate) fn on_network(name: &str, command: &str) -> Service {
    Service::named(name)
        .runs(command)
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
}

pub(crate) fn release(api: &Api, name: &str, command: &str) -> Result<()> {
    update(api, name, |spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sh", "-c", command]);
    })
}

pub(crate) fn log(cluster: &Cluster, service: &str) -> Result<String> {
    cluster
        .host("m1")
        .cli_words("service logs --raw", &[service])
}

/// Waits until each replica has logged that it listens, and its node has seen that.
fn all_listen(cluster: &Cluster, service: &str, count: usize) -> Result<()> {
    eventually(&format!("{service} listens"), DEADLINE, || {
        let log = log(cluster, service)?;
        ensure!(log.matches("listens").count() == count, "{log}");
        Ok(())
    })?;
    std::thread::sleep(UNTIL_REPORTED);
    Ok(())
}

fn completes(api: &Api, name: &str) -> Result<()> {
    let state = update_over(api, name, 2 * DEADLINE)?;
    ensure!(state == "completed", "{}", summary(api, name)?);
    Ok(())
}

#[test]
fn slow_programs_lose_no_request_and_find_their_peers() -> Result<()> {
    let story = Story::begin("listening");
    let (cluster, api) = cluster_with_network(1)?;
    let after = |wait: &str| format!("{wait}; echo listens; {SERVE_PAGES}");
    story.step("a published service listens after 8 s", || {
        let port = json!({"TargetPort": 80, "PublishedPort": 8080});
        (on_network("site", &after("sleep 8")).replicas(2))
            .updates("stop-first", 1)
            .with("/EndpointSpec", json!({"Ports": [port]}))
            .create(&api)?;
        all_listen(&cluster, "site", 2)?;
        let address = (cluster.host("m1").address(), 8080).into();
        eventually("it answers", DEADLINE, || {
            cluster.in_outside_network(|| ask(address))
        })?;
        let visitors = Visitors::start_within(&cluster, cluster.hosts(), 8080, DEADLINE)?;
        force_update(&api, "site")?;
        completes(&api, "site")?;
        visitors.stop()?.all_answered()
    })?;
    story.step("an internal one listens after 3 s", || {
        let inner = on_network("inner", &after("sleep 3")).replicas(2);
        inner.updates("start-first", 1).create(&api)?;
        all_listen(&cluster, "inner", 2)?;
        let calls = "while :; do wget -q -O - http://inner/ || echo lost; sleep 0.1; done";
        on_network("caller", calls).create(&api)?;
        settled(&api, "caller", 1, DEADLINE)?;
        force_update(&api, "inner")?;
        completes(&api, "inner")?;
        let log = log(&cluster, "caller")?;
        ensure!(log.lines().count() > 5 && !log.contains("lost"), "{log}");
        api.delete("/services/caller").map(drop)
    })?;
    story.step(
        "members listen only after they have found all peers",
        || {
            let count = "$(nslookup -type=a tasks.db. | grep -c 10.77.0)";
            let wait = format!("until [ {count} -ge 2 ]; do sleep 0.2; done");
            let db = on_network("db", &after(&wait)).replicas(2);
            db.updates("stop-first", 1).create(&api)?;
            all_listen(&cluster, "db", 2)?;
            force_update(&api, "db")?;
            completes(&api, "db")
        },
    )?;
    story.end("none lost");
    cluster.take_down()
}

#[test]
fn a_release_may_drop_a_side_port_but_not_its_only_one() -> Result<()> {
    let (cluster, api) = cluster_with_network(0)?;
    let plain = format!("echo listens; {SERVE_PAGES}");
    let lean = on_network("lean", &format!("httpd -p 9000; {plain}")).replicas(2);
    lean.updates("start-first", 1).create(&api)?;
    (on_network("deaf", &plain).updates("start-first", 1)).create(&api)?;
    all_listen(&cluster, "lean", 2)?;
    all_listen(&cluster, "deaf", 1)?;
    let old = ids(&settled(&api, "deaf", 1, DEADLINE)?);
    release(&api, "lean", &plain)?;
    release(&api, "deaf", "exec httpd -f -p 127.0.0.1:80")?;
    completes(&api, "lean")?;
    ensure!(update_over(&api, "deaf", DEADLINE)? == "paused");
    let service = api.get("/services/deaf")?;
    let message = service["UpdateStatus"]["Message"].as_str();
    let message = message.context("no message")?;
    ensure!(message.contains("does not listen on port 80"), "{message}");
    ensure!(
        ids(&serving(&api, "deaf")?) == old,
        "{}",
        summary(&api, "deaf")?
    );
    cluster.take_down()
}
