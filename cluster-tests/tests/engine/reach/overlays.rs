//! Standalone containers on attachable overlay networks.

use super::{DEADLINE, says, shell};
use anyhow::Result;
use cluster_tests::hosts::service::{SERVE_PAGES, Service, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;

const FIXED: &str = "10.77.0.200";

#[test]
fn containers_and_tasks_meet_on_an_overlay() -> Result<()> {
    let story = Story::begin("containers on overlays");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    manager.docker_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    manager.docker_words(
        "network create -d overlay --attachable --subnet 10.77.0.0/24 shop",
        &[],
    )?;
    manager.docker_words("network create -d overlay closed", &[])?;
    Service::named("web")
        .runs(SERVE_PAGES)
        .constraint("node.hostname==m1")
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .with("/TaskTemplate/ContainerSpec/Hostname", json!("the-task"))
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
        .create(&manager.api())?;
    settled(&manager.api(), "web", 1, DEADLINE)?;
    story.step("names lead both ways", || names(manager, worker))?;
    story.step("what cannot be had is refused", || {
        says(
            worker,
            &format!("! docker run --rm --network closed {IMAGE} true"),
            "not manually attachable",
        )?;
        says(
            worker,
            &format!("! docker run --rm --network nosuch {IMAGE} true"),
            "not found",
        )?;
        says(manager, &format!("! {}", take_fixed()), "already in use")
    })?;
    story.step("connect and disconnect", || connect(manager, worker))?;
    story.step("the address is free when the container has ended", || {
        ends(manager, worker)
    })?;
    story.step("it is back after a loss of power", || {
        soon(
            worker,
            "docker start standalone; docker update --restart always standalone",
            "standalone",
        )?;
        worker.crash()?;
        worker.start()?;
        fetches(worker, "docker exec standalone", "web", "the-task")
    })?;
    story.step("the address is free when its node has left", || {
        manager.docker_words("service rm web", &[])?;
        soon(manager, "! docker network rm shop", "in use by container")?;
        worker.docker_words("swarm leave", &[])?;
        soon(manager, &take_fixed(), FIXED)?;
        soon(manager, "docker network rm shop", "shop")
    })?;
    cluster.take_down()
}

fn soon(host: &Host, script: &str, words: &str) -> Result<()> {
    eventually(script, DEADLINE, || says(host, script, words))
}

fn fetches(host: &Host, inside: &str, name: &str, page: &str) -> Result<()> {
    soon(
        host,
        &format!("{inside} timeout 5 wget -qO- http://{name}"),
        page,
    )
}

fn take_fixed() -> String {
    format!("docker run --rm --network shop --ip {FIXED} {IMAGE} ip address")
}

fn names(manager: &Host, worker: &Host) -> Result<()> {
    let run = format!(
        "run -d --init --name standalone -h the-standalone --network shop --network-alias friend --ip {FIXED}"
    );
    worker.docker_words(&run, &[IMAGE, "sh", "-c", SERVE_PAGES])?;
    says(
        worker,
        "docker inspect -f '{{.NetworkSettings.Networks.shop.IPAddress}}' standalone",
        FIXED,
    )?;
    fetches(worker, "docker exec standalone", "web", "the-task")?;
    fetches(
        manager,
        "starling service exec web",
        "standalone",
        "the-standalone",
    )?;
    soon(
        manager,
        &format!("docker run --rm --network shop {IMAGE} wget -qO- http://friend"),
        "the-standalone",
    )
}

fn connect(manager: &Host, worker: &Host) -> Result<()> {
    manager.docker_words(
        "run -d --init --name late -h the-late",
        &[IMAGE, "sh", "-c", SERVE_PAGES],
    )?;
    manager.docker_words("network connect --alias newcomer shop late", &[])?;
    says(manager, "docker network inspect shop", "\"Name\": \"late\"")?;
    fetches(worker, "docker exec standalone", "newcomer", "the-late")?;
    fetches(manager, "docker exec late", "standalone", "the-standalone")?;
    worker.docker_words("network disconnect shop standalone", &[])?;
    shell(
        worker,
        "docker exec standalone ip address >addresses; ! grep 10.77 addresses",
    )?;
    soon(manager, &take_fixed(), FIXED)?;
    soon(
        worker,
        &format!(
            "docker network connect --ip {FIXED} shop standalone; docker exec standalone ip address"
        ),
        FIXED,
    )?;
    fetches(worker, "docker exec standalone", "late", "the-late")?;
    manager.docker_words("rm -f late", &[]).map(drop)
}

fn ends(manager: &Host, worker: &Host) -> Result<()> {
    worker.kill_daemon()?;
    worker.start()?;
    fetches(worker, "docker exec standalone", "web", "the-task")?;
    says(manager, &format!("! {}", take_fixed()), "already in use")?;
    // No daemon sees this exit, so the next one must detect it.
    manager.kill_daemon()?;
    worker.docker_words("stop standalone", &[])?;
    worker.kill_daemon()?;
    manager.start()?;
    worker.start()?;
    soon(manager, &take_fixed(), FIXED)
}
