//! Standalone containers on attachable overlay networks.

use super::{DEADLINE, ensure_output, shell};
use anyhow::Result;
use cluster_tests::hosts::service::{SERVE_PAGES, Service, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;

const STATIC_IP: &str = "10.77.0.200";

#[test]
fn containers_and_tasks_communicate_on_an_overlay() -> Result<()> {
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
    story.step("containers and tasks resolve each other", || {
        check_name_resolution(manager, worker)
    })?;
    story.step("unavailable networks and addresses are refused", || {
        ensure_output(
            worker,
            &format!("! docker run --rm --network closed {IMAGE} true"),
            "not manually attachable",
        )?;
        ensure_output(
            worker,
            &format!("! docker run --rm --network nosuch {IMAGE} true"),
            "not found",
        )?;
        ensure_output(
            manager,
            &format!("! {}", run_with_static_ip()),
            "already in use",
        )
    })?;
    story.step("connect and disconnect", || connect(manager, worker))?;
    story.step("a stopped container is disconnected by name or ID", || {
        reconnect_stopped(worker)
    })?;
    story.step("the address is free when the container has exited", || {
        check_address_release(manager, worker)
    })?;
    story.step("the container is back after a host crash", || {
        wait_for_output(
            worker,
            "docker start standalone; docker update --restart always standalone",
            "standalone",
        )?;
        worker.crash()?;
        worker.start()?;
        wait_for_page(worker, "docker exec standalone", "web", "the-task")
    })?;
    story.step("the address is free when its node has left", || {
        manager.docker_words("service rm web", &[])?;
        wait_for_output(manager, "! docker network rm shop", "in use by container")?;
        worker.docker_words("swarm leave", &[])?;
        wait_for_output(manager, &run_with_static_ip(), STATIC_IP)?;
        wait_for_output(manager, "docker network rm shop", "shop")
    })?;
    cluster.take_down()
}

fn wait_for_output(host: &Host, script: &str, expected: &str) -> Result<()> {
    eventually(script, DEADLINE, || ensure_output(host, script, expected))
}

fn wait_for_page(host: &Host, inside: &str, name: &str, page: &str) -> Result<()> {
    wait_for_output(
        host,
        &format!("{inside} timeout 5 wget -qO- http://{name}"),
        page,
    )
}

fn run_with_static_ip() -> String {
    format!("docker run --rm --network shop --ip {STATIC_IP} {IMAGE} ip address")
}

fn check_name_resolution(manager: &Host, worker: &Host) -> Result<()> {
    let run = format!(
        "run -d --init --name standalone -h the-standalone --network shop --network-alias friend --ip {STATIC_IP}"
    );
    worker.docker_words(&run, &[IMAGE, "sh", "-c", SERVE_PAGES])?;
    ensure_output(
        worker,
        "docker inspect -f '{{.NetworkSettings.Networks.shop.IPAddress}}' standalone",
        STATIC_IP,
    )?;
    wait_for_page(worker, "docker exec standalone", "web", "the-task")?;
    wait_for_page(
        manager,
        "starling service exec web",
        "standalone",
        "the-standalone",
    )?;
    wait_for_output(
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
    ensure_output(manager, "docker network inspect shop", "\"Name\": \"late\"")?;
    wait_for_page(worker, "docker exec standalone", "newcomer", "the-late")?;
    wait_for_page(manager, "docker exec late", "standalone", "the-standalone")?;
    worker.docker_words("network disconnect shop standalone", &[])?;
    shell(
        worker,
        "docker exec standalone ip address >addresses; ! grep 10.77 addresses",
    )?;
    wait_for_output(manager, &run_with_static_ip(), STATIC_IP)?;
    wait_for_output(
        worker,
        &format!(
            "docker network connect --ip {STATIC_IP} shop standalone; docker exec standalone ip address"
        ),
        STATIC_IP,
    )?;
    wait_for_page(worker, "docker exec standalone", "late", "the-late")?;
    manager.docker_words("rm -f late", &[]).map(drop)
}

/// The steps with which Portainer and Watchtower replace a container, and undo that.
fn reconnect_stopped(worker: &Host) -> Result<()> {
    let script = format!(
        r#"ids() {{ docker inspect -f '{{{{range $name, $it := .NetworkSettings.Networks}}}}{{{{$name}}}}={{{{$it.NetworkID}}}}{{{{end}}}}' $1; }}
        docker run -d --name old --network shop {IMAGE} sleep 600
        running=$(ids old); id=${{running#shop=}}
        docker kill old; docker wait old; test "$(ids old)" = $running
        docker network disconnect -f $id old; test -z "$(ids old)"
        docker network connect $id old; test "$(ids old)" = $running
        docker network disconnect shop old; test -z "$(ids old)"
        docker create --name new --network shop {IMAGE} true
        docker network disconnect $id new; test -z "$(ids new)"
        docker network connect shop new; docker network connect $id new; test "$(ids new)" = $running
        docker start -a new; docker rm old new"#
    );
    shell(worker, &script).map(drop)
}

fn check_address_release(manager: &Host, worker: &Host) -> Result<()> {
    worker.kill_daemon()?;
    worker.start()?;
    wait_for_page(worker, "docker exec standalone", "web", "the-task")?;
    ensure_output(
        manager,
        &format!("! {}", run_with_static_ip()),
        "already in use",
    )?;
    // No daemon sees this exit, so the next one must detect it.
    manager.kill_daemon()?;
    worker.docker_words("stop standalone", &[])?;
    worker.kill_daemon()?;
    manager.start()?;
    worker.start()?;
    wait_for_output(manager, &run_with_static_ip(), STATIC_IP)
}
