//! A service with one replica does not run twice when its daemon or its host fails. Needs root.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled, summary, tasks};
use cluster_tests::hosts::{Cluster, Host, Process, Story, eventually};
use serde_json::Value;
use test_support::{DEADLINE, expect_within};

/// How long tasks run on without their daemon; a minute by default.
const ABSENCE_LIMIT: &str = "4s";
/// Exits slowly, so that a replacement that does not wait overlaps with it.
const SLOW_TO_END: &str = "trap 'sleep 1; exit 0' TERM; sleep 1000000 & wait";
/// Short compared to that exit. Each count reads a file of every process of the machine.
const COUNT_EVERY: Duration = Duration::from_millis(150);

/// The first process of each container of the service.
fn containers(cluster: &Cluster) -> Vec<Process> {
    let all = cluster.container_processes().into_iter();
    let mut found: Vec<_> = all.filter(|p| p.args.contains("sleep 1000000")).collect();
    // A shell's child looks like it until it has executed its own program.
    let mut groups = BTreeSet::new();
    found.sort_by_key(|process| process.id.start_time);
    found.retain(|process| groups.insert(process.group.clone()));
    found
}

/// Runs `work`, and meanwhile checks that two containers of the service never run at the same time.
fn never_two<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let (over, most, polls) = (
        AtomicBool::new(false),
        AtomicUsize::new(0),
        AtomicUsize::new(0),
    );
    let done = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                most.fetch_max(containers(cluster).len(), Ordering::Relaxed);
                polls.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(COUNT_EVERY);
            }
        });
        let done = work();
        over.store(true, Ordering::Relaxed);
        done
    })?;
    let (most, polls) = (most.into_inner(), polls.into_inner());
    ensure!(most <= 1, "{most} containers ran at the same time");
    ensure!(polls > 0, "the containers were never counted");
    Ok(done)
}

/// Returns the service's task and its host.
fn current_task(cluster: &Cluster) -> Result<(&Host, Value)> {
    let api = cluster.host("m1").api();
    let task = settled(&api, "one", 1, DEADLINE)?.remove(0);
    let node = api.get(&format!("/nodes/{}", task["NodeID"].as_str().unwrap_or("")))?;
    let name = node["Description"]["Hostname"]
        .as_str()
        .context("no name")?;
    Ok((cluster.host(name), task))
}

fn node_status(cluster: &Cluster, task: &Value) -> Result<(String, String)> {
    let id = task["NodeID"].as_str().context("no node")?;
    let node = cluster.host("m1").api().get(&format!("/nodes/{id}"))?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let status = &node["Status"];
    Ok((text(&status["State"]), text(&status["Message"])))
}

/// Waits until the service runs elsewhere.
fn wait_for_move(cluster: &Cluster, from: &Value) -> Result<()> {
    let api = cluster.host("m1").api();
    eventually("the task runs on another host", DEADLINE, || {
        let all = tasks(&api, "one")?;
        let new = all
            .iter()
            .find(|task| task["Status"]["State"] == "running" && task["DesiredState"] == "running");
        let moved = new.is_some_and(|new| new["NodeID"] != from["NodeID"]);
        ensure!(moved, "{}", summary(&api, "one")?);
        Ok(())
    })
}

fn a_restart(cluster: &Cluster) -> Result<()> {
    let (host, task) = current_task(cluster)?;
    let before = containers(cluster);
    ensure!(before.len() == 1, "{before:?}");
    never_two(cluster, || {
        host.stop_daemon()?;
        // Wait longer than the heartbeat timeout.
        std::thread::sleep(Duration::from_secs(3));
        let (state, message) = node_status(cluster, &task)?;
        ensure!(state == "disconnected", "{state}: {message}");
        ensure!(message.contains("back within 4 s"), "{message}");
        host.start()?;
        cluster.wait_all_ready()
    })?;
    let (_, after) = current_task(cluster)?;
    ensure!(after["ID"] == task["ID"], "{after}");
    let pids = |all: &[Process]| all.iter().map(|p| p.id).collect::<Vec<_>>();
    let now = containers(cluster);
    ensure!(pids(&now) == pids(&before), "{now:?} instead of {before:?}");
    Ok(())
}

fn a_stop(cluster: &Cluster, stop: impl Fn(&Host) -> Result<()>) -> Result<()> {
    let (host, task) = current_task(cluster)?;
    let begin = Instant::now();
    never_two(cluster, || {
        stop(host)?;
        wait_for_move(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    ensure!(took > Duration::from_secs(4), "moved after {took:?}");
    host.start()?;
    cluster.wait_all_ready()?;
    // The host reports why its task stopped.
    let api = cluster.host("m1").api();
    eventually("the old task says why it ended", DEADLINE, || {
        let all = tasks(&api, "one")?;
        let old = all.iter().find(|old| old["ID"] == task["ID"]);
        let status = &old.context("the old task is not listed")?["Status"];
        let why = status["Err"].as_str().unwrap_or_default();
        ensure!(status["State"] == "shutdown", "{status}");
        ensure!(why.contains("had not come back in time"), "{status}");
        Ok::<_, anyhow::Error>(())
    })?;
    current_task(cluster).map(drop)
}

/// The kernel refuses connections to the supervisor's port, which proves that no task runs there any more.
fn all_processes_are_killed(cluster: &Cluster) -> Result<()> {
    let (host, task) = current_task(cluster)?;
    let begin = Instant::now();
    never_two(cluster, || {
        host.kill_all()?;
        wait_for_move(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    // Waiting for the absence limit and the task's grace period would take 14 s.
    expect_within("the move", took, Duration::from_secs(10));
    host.start()?;
    cluster.wait_all_ready()?;
    current_task(cluster).map(drop)
}

fn a_shutdown(cluster: &Cluster) -> Result<()> {
    let (host, task) = current_task(cluster)?;
    // An init script creates this file when it stops the daemon for a host shutdown.
    let output = host.exec(&["touch", "/run/starling/host-shuts-down"])?;
    ensure!(output.status.success(), "{output:?}");
    let begin = Instant::now();
    never_two(cluster, || {
        host.stop_daemon()?;
        ensure!(
            begin.elapsed() > Duration::from_secs(1),
            "the task got no grace period"
        );
        wait_for_move(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    let left = host.container_processes();
    ensure!(left.is_empty(), "{left:?}");
    host.crash()?;
    host.start()?;
    cluster.wait_all_ready()?;
    current_task(cluster).map(drop)
}

/// The managers cannot send a removed node the tasks to stop.
fn a_removal_during_a_partition(cluster: &Cluster) -> Result<()> {
    let (host, task) = current_task(cluster)?;
    host.cut()?;
    wait_for_move(cluster, &task)?;
    let left = host.container_processes();
    ensure!(
        !left.is_empty(),
        "the container on the partitioned host stopped"
    );
    cluster
        .host("m1")
        .docker(&["node", "rm", "--force", host.name()])?;
    host.heal()?;
    eventually("the removed host stops its container", DEADLINE, || {
        let left = host.container_processes();
        ensure!(left.is_empty(), "{left:#?}");
        Ok::<_, anyhow::Error>(())
    })?;
    current_task(cluster).map(drop)
}

#[test]
fn a_single_replica_does_not_run_twice() -> Result<()> {
    let story = Story::begin("one replica");
    let cluster = story.step("1 manager, 2 workers, 1 replica", || {
        let cluster = Cluster::builder()
            .workers(2)
            .daemon_args(&["--absence-limit", ABSENCE_LIMIT])
            .start()?;
        Service::named("one")
            .runs(SLOW_TO_END)
            .constraint("node.role==worker")
            .create(&cluster.host("m1").api())?;
        current_task(&cluster)?;
        Ok(cluster)
    })?;
    story.step("a daemon is restarted: nothing moves", || {
        a_restart(&cluster)
    })?;
    story.step("a daemon is stopped and does not come back", || {
        a_stop(&cluster, Host::stop_daemon)
    })?;
    story.step("a daemon is killed and does not come back", || {
        a_stop(&cluster, Host::kill_daemon)
    })?;
    story.step("all processes of a host are killed", || {
        all_processes_are_killed(&cluster)
    })?;
    story.step("a host shuts down", || a_shutdown(&cluster))?;
    story.step("a host is removed while it is cut off", || {
        a_removal_during_a_partition(&cluster)
    })?;
    cluster.take_down()
}
