//! Restart policies, and what becomes of containers when the daemon or the host ends.

use super::{DEADLINE, SERVER, docker, one_host, prints, run, states};
use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, eventually};

#[test]
fn policies_start_what_has_ended() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let ends = |name: &str, expected| {
        prints(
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
    ends("fails mends", "exited,2 exited,1")?;
    prints(host, "logs fails", "ran ran ran")?;
    states(host, "loops", "restarting")?;
    docker(host, "stop loops")?;
    docker(host, "start fails")?;
    prints(host, "logs fails", "ran ran ran ran ran ran")?;

    run(
        host,
        "--name web --restart unless-stopped",
        "trap exit HUP; echo up; sleep 1000 & wait",
    )?;
    prints(host, "logs web", "up")?;
    docker(host, "kill -s HUP web")?;
    ends("web", "running,1")?;
    docker(host, "kill web")?;
    states(host, "web loops", "exited exited")
}

#[test]
fn policies_hold_over_the_end_of_daemon_and_host() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let all = "no always unless-stopped on-failure";
    for policy in all.split(' ') {
        run(host, &format!("--name {policy} --restart {policy}"), SERVER)?;
    }
    docker(host, &format!("stop -t 0 {all}"))?;
    host.kill_daemon()?;
    host.start()?;
    states(host, all, "exited running exited exited")?;

    docker(host, &format!("start {all}"))?;
    // First, or it might see its containers end.
    host.kill_daemon()?;
    host.crash()?;
    host.start()?;
    states(host, all, "exited running running running")?;
    prints(
        host,
        "events --since 1 --until 1ms --format {{.Action}} -f container=always",
        "die start",
    )
}

#[test]
fn a_host_that_shuts_down_gives_grace_and_starts_again_by_policy() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    for policy in ["no", "unless-stopped"] {
        run(host, &format!("--name {policy} --restart {policy}"), SERVER)?;
        prints(host, &format!("logs {policy}"), "up")?;
    }
    docker(host, "pause no")?;
    host.exec(&["touch", "/run/starling/host-shuts-down"])?;
    host.stop_daemon()?;
    ensure!(host.container_processes().is_empty());
    host.crash()?;
    host.start()?;
    prints(host, "logs unless-stopped", "up term up")?;
    prints(host, "logs no", "up term")?;
    prints(host, "wait no", "0")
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
    eventually("the end of the task", DEADLINE, || {
        match host.container_processes() {
            left if left.len() == 1 => Ok(()),
            left => Err(format!("{left:?}")),
        }
    })?;
    host.start()?;
    prints(host, "inspect -f {{.State.Pid}} plain", &pid)
}
