//! Restart policies, and what happens to containers when the daemon or the host stops.

use super::{DEADLINE, SERVER, docker, one_host, run, wait_for_output, wait_for_states};
use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, eventually};

#[test]
fn policies_restart_exited_containers() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let wait_for_status_and_restarts = |name: &str, expected| {
        wait_for_output(
            host,
            &format!("inspect -f {{{{.State.Status}}}},{{{{.RestartCount}}}} {name}"),
            expected,
        )
    };
    run(
        host,
        "--name fails --restart on-failure:2",
        "echo ran; exit 3",
    )?;
    run(
        host,
        "--name mends --restart on-failure",
        "[ -e /ran ] || ! touch /ran",
    )?;
    run(host, "--name loops --restart always", "true")?;
    wait_for_status_and_restarts("fails mends", "exited,2 exited,1")?;
    wait_for_output(host, "logs fails", "ran ran ran")?;
    wait_for_states(host, "loops", "restarting")?;
    docker(host, "stop loops")?;
    docker(host, "start fails")?;
    wait_for_output(host, "logs fails", "ran ran ran ran ran ran")?;

    run(
        host,
        "--name web --restart unless-stopped",
        "trap exit HUP; echo up; sleep 1000 & wait",
    )?;
    wait_for_output(host, "logs web", "up")?;
    docker(host, "kill -s HUP web")?;
    wait_for_status_and_restarts("web", "running,1")?;
    docker(host, "kill web")?;
    wait_for_states(host, "web loops", "exited exited")
}

#[test]
fn policies_apply_after_daemon_and_host_crashes() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let all = "no always unless-stopped on-failure";
    for policy in all.split(' ') {
        run(host, &format!("--name {policy} --restart {policy}"), SERVER)?;
    }
    docker(host, &format!("stop -t 0 {all}"))?;
    host.kill_daemon()?;
    host.start()?;
    wait_for_states(host, all, "exited running exited exited")?;

    docker(host, &format!("start {all}"))?;
    // Kill the daemon first, or it might see its containers exit.
    host.kill_daemon()?;
    host.crash()?;
    host.start()?;
    wait_for_states(host, all, "exited running running running")?;
    wait_for_output(
        host,
        "events --since 1 --until 1ms --format {{.Action}} -f container=always",
        "die start",
    )
}

#[test]
fn host_shutdown_stops_gracefully_and_boot_restarts_by_policy() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    for policy in ["no", "unless-stopped"] {
        run(host, &format!("--name {policy} --restart {policy}"), SERVER)?;
        wait_for_output(host, &format!("logs {policy}"), "up")?;
    }
    docker(host, "pause no")?;
    host.exec(&["touch", "/run/starling/host-shuts-down"])?;
    host.stop_daemon()?;
    ensure!(host.container_processes().is_empty());
    host.crash()?;
    host.start()?;
    wait_for_output(host, "logs unless-stopped", "up term up")?;
    wait_for_output(host, "logs no", "up term")?;
    wait_for_output(host, "wait no", "0")
}

#[test]
fn the_absence_limit_is_for_tasks_only() -> Result<()> {
    let cluster = Cluster::builder()
        .daemon_args(&["--absence-limit", "1s"])
        .start()?;
    let host = cluster.host("m1");
    run(
        host,
        "--name plain --stop-signal KILL --label com.docker.swarm.task.id=copied",
        "exec sleep 1000",
    )?;
    let pid = docker(host, "inspect -f {{.State.Pid}} plain")?;
    Service::named("web").create(&host.api())?;
    settled(&host.api(), "web", 1, DEADLINE)?;
    host.stop_daemon()?;
    eventually("the task stops", DEADLINE, || {
        match host.container_processes() {
            left if left.len() == 1 => Ok(()),
            left => Err(format!("{left:?}")),
        }
    })?;
    host.start()?;
    wait_for_output(host, "inspect -f {{.State.Pid}} plain", &pid)
}
