//! One replica stays one replica, whatever becomes of its daemon and its host. Needs root.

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
/// Takes its time to end, so that a replacement that does not wait is seen beside it.
const SLOW_TO_END: &str = "trap 'sleep 1; exit 0' TERM; sleep 1000000 & wait";

/// The first process of each container of the service.
fn containers(cluster: &Cluster) -> Vec<Process> {
    let all = cluster.hosts().flat_map(Host::container_processes);
    let mut found: Vec<_> = all.filter(|p| p.args.contains("sleep 1000000")).collect();
    // A shell's child looks like it until it has executed its own program.
    let mut groups = BTreeSet::new();
    found.sort_by_key(|process| process.id.start_time);
    found.retain(|process| groups.insert(process.group.clone()));
    found
}

/// Does the work, and looks all the time that no two containers of the service run.
fn never_two<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let (over, most, looks) = (
        AtomicBool::new(false),
        AtomicUsize::new(0),
        AtomicUsize::new(0),
    );
    let done = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                most.fetch_max(containers(cluster).len(), Ordering::Relaxed);
                looks.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let done = work();
        over.store(true, Ordering::Relaxed);
        done
    })?;
    let (most, looks) = (most.into_inner(), looks.into_inner());
    ensure!(most <= 1, "{most} containers ran at the same time");
    ensure!(looks > 0, "the containers were never counted");
    Ok(done)
}

/// Where the service runs, and the task.
fn place(cluster: &Cluster) -> Result<(&Host, Value)> {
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
fn moves(cluster: &Cluster, from: &Value) -> Result<()> {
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
    let (host, task) = place(cluster)?;
    let before = containers(cluster);
    ensure!(before.len() == 1, "{before:?}");
    never_two(cluster, || {
        host.stop_daemon()?;
        // Longer than a host may be silent.
        std::thread::sleep(Duration::from_secs(3));
        let (state, message) = node_status(cluster, &task)?;
        ensure!(state == "disconnected", "{state}: {message}");
        ensure!(message.contains("back within 4 s"), "{message}");
        host.start()?;
        cluster.wait_all_ready()
    })?;
    let (_, after) = place(cluster)?;
    ensure!(after["ID"] == task["ID"], "{after}");
    let pids = |all: &[Process]| all.iter().map(|p| p.id).collect::<Vec<_>>();
    let now = containers(cluster);
    ensure!(pids(&now) == pids(&before), "{now:?} instead of {before:?}");
    Ok(())
}

fn a_stop(cluster: &Cluster, stop: impl Fn(&Host) -> Result<()>) -> Result<()> {
    let (host, task) = place(cluster)?;
    let begin = Instant::now();
    never_two(cluster, || {
        stop(host)?;
        moves(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    ensure!(took > Duration::from_secs(4), "moved after {took:?}");
    host.start()?;
    cluster.wait_all_ready()?;
    // The host tells what became of its task, in words.
    let api = cluster.host("m1").api();
    eventually("the old task says why it ended", DEADLINE, || {
        let all = tasks(&api, "one")?;
        let old = all.iter().find(|old| old["ID"] == task["ID"]);
        let status = &old.context("forgotten")?["Status"];
        let why = status["Err"].as_str().unwrap_or_default();
        ensure!(status["State"] == "shutdown", "{status}");
        ensure!(why.contains("had not come back in time"), "{status}");
        Ok::<_, anyhow::Error>(())
    })?;
    place(cluster).map(drop)
}

/// Its kernel refuses connections where the supervisor took them: nothing can run there any more.
fn all_processes_are_killed(cluster: &Cluster) -> Result<()> {
    let (host, task) = place(cluster)?;
    let begin = Instant::now();
    never_two(cluster, || {
        host.kill_all()?;
        moves(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    // The absence limit and the grace of the task are 14 s.
    expect_within("the move", took, Duration::from_secs(10));
    host.start()?;
    cluster.wait_all_ready()?;
    place(cluster).map(drop)
}

fn a_shutdown(cluster: &Cluster) -> Result<()> {
    let (host, task) = place(cluster)?;
    // As an init script does that knows what it stops the daemon for.
    let said = host.exec(&["touch", "/run/starling/host-shuts-down"])?;
    ensure!(said.status.success(), "{said:?}");
    let begin = Instant::now();
    never_two(cluster, || {
        host.stop_daemon()?;
        ensure!(begin.elapsed() > Duration::from_secs(1), "no grace");
        moves(cluster, &task)
    })?;
    let took = begin.elapsed();
    println!("            moved after {:.1} s", took.as_secs_f64());
    let left = host.container_processes();
    ensure!(left.is_empty(), "{left:?}");
    host.crash()?;
    host.start()?;
    cluster.wait_all_ready()?;
    place(cluster).map(drop)
}

/// The cluster cannot tell it any more what to stop.
fn a_removal_behind_its_back(cluster: &Cluster) -> Result<()> {
    let (host, task) = place(cluster)?;
    host.cut()?;
    moves(cluster, &task)?;
    let left = host.container_processes();
    ensure!(!left.is_empty(), "it ran on, since nobody reached it");
    cluster
        .host("m1")
        .docker(&["node", "rm", "--force", host.name()])?;
    host.heal()?;
    eventually("it stops what runs elsewhere", DEADLINE, || {
        let left = host.container_processes();
        ensure!(left.is_empty(), "{left:#?}");
        Ok::<_, anyhow::Error>(())
    })?;
    place(cluster).map(drop)
}

#[test]
fn one_replica_is_one_replica() -> Result<()> {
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
        place(&cluster)?;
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
        a_removal_behind_its_back(&cluster)
    })?;
    cluster.take_down()
}
