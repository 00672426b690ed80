//! Networks survive daemon restarts, host crashes and leaving a swarm, and their removal leaves nothing behind.

use super::*;

#[test]
fn networks_survive_restarts_and_are_removed_cleanly() -> Result<()> {
    let cluster = hosts(0, &[])?;
    let host = cluster.host("m1");
    docker(
        host,
        "network create -o com.docker.network.bridge.name=shop0 shop",
    )?;
    serve(host, "web", "--network shop -p 8080:80 --restart always")?;
    serve(host, "app", "--network shop --add-host up:host-gateway")?;
    serve(host, "brief", "--network shop -p 8081:80")?;
    let pid = docker(host, "inspect -f {{.State.Pid}} brief")?;
    let settings = || anyhow::Ok(host.api().get("/containers/web/json")?["NetworkSettings"].take());
    let before = settings()?;

    host.kill_daemon()?;
    wait_reachable_from_host(host, "127.0.0.1:8080", "web")?;
    on_host(host, &format!("kill -9 {pid}"))?;
    host.start()?;
    ensure!(settings()? == before);
    wait_reachable(host, "app", "web", "web")?;
    wait_reachable(host, "app", "up:8080", "web")?;
    wait_reachable_from_host(host, "[::1]:8080", "web")?;
    ensure_run_refused(
        host,
        "--network shop -p 8080:80",
        "port is already allocated",
    )?;
    docker(host, "wait brief")?;
    serve(host, "next", "--network shop -p 8081:80")?;
    wait_reachable_from_host(host, "127.0.0.1:8081", "next")?;

    on_host(host, "nft flush ruleset; ip link del shop0")?;
    wait_reachable_from_host(host, "127.0.0.1:8080", "web")?;

    host.crash()?;
    host.start()?;
    wait_reachable_from_host(host, "127.0.0.1:8080", "web")?;
    ensure_run_refused(
        host,
        "--network shop -p 8080:80",
        "port is already allocated",
    )?;

    docker(host, "rm -f web")?;
    host.kill_daemon()?;
    host.start()?;
    docker(host, "network rm shop")?;
    eventually("nothing is left", DEADLINE, || {
        let all = on_host(
            host,
            "ip -o link; nft list ruleset; find /run -path '*/starling/netns/*' ! -name '*.used'",
        )?;
        ensure!(
            ["shop0", " se-", "starling/netns", "8080"]
                .iter()
                .all(|name| !all.contains(name)),
            "{all}"
        );
        Ok(())
    })
}

#[test]
fn local_networks_coexist_with_a_swarm() -> Result<()> {
    let cluster = hosts(0, &[])?;
    let host = cluster.host("m1");
    // This network has the subnet that tasks would use.
    docker(host, "network create --subnet 172.18.0.0/16 shop")?;
    cluster.form_swarm()?;
    docker(
        host,
        &format!(
            "service create -d --no-resolve-image --init --name task --hostname task-here -p 9090:80 {IMAGE} httpd -f -h /etc"
        ),
    )?;
    wait_reachable_from_host(host, "127.0.0.1:9090", "task")?;
    serve(host, "web", "--network shop -p 8080:80")?;
    ensure_run_refused(host, "-p 9090:80", "address already in use")?;
    ensure_refused(host, "network create -d overlay shop", "already exists")?;
    let task = docker(host, "ps -q -f name=task")?;
    wait_reachable(host, "web", &format!("{}:9090", host.address()), "task")?;
    wait_reachable(host, &task, &format!("{}:8080", host.address()), "web")?;
    ensure_unreachable(host, &task, "172.18.0.2")?;
    ensure!(!host.logs().contains("repaired"), "{}", host.logs());
    docker(host, "swarm leave -f")?;
    wait_reachable_from_host(host, "127.0.0.1:8080", "web")
}

#[test]
fn a_static_address_is_reserved_for_its_container() -> Result<()> {
    let cluster = hosts(0, &[])?;
    let host = cluster.host("m1");
    docker(host, "network create --subnet 172.30.0.0/24 n")?;
    docker(
        host,
        &format!("create --init --name db --network n --ip 172.30.0.2 {IMAGE} sleep 1000000"),
    )?;
    serve(host, "web", "--network n")?;
    docker(host, "start db").map(drop)
}
