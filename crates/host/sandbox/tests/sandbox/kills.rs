//! A container's process 1 does not notice that an exec is killed. Needs root and /bin/busybox.

use std::fs;

use crate::common::{Host, config, exec_shell};
use crate::versions::{is_running, released_supervisor};
use sandbox::spec::Seccomp;
use sandbox::{ContainerSpec, Supervisor};
use test_support::{eventually, in_time};

/// Scripts whose processes wait for their children, each with the number of times that it sleeps at once.
const WAITING: [(&str, usize); 6] = [
    ("exec sleep 1000", 1),
    ("sleep 1000 || exit 1", 1),
    ("sleep 1000 | sleep 1000 | cat", 2),
    ("sh -c 'sh -c \"sleep 1000; true\"; true'; true", 1),
    ("test \"$(sleep 1000 | cat)\" = ok", 1),
    ("sleep 1000 & sleep 1000 & wait", 2),
];
/// Scripts that only a reaper can clean up after.
const CARELESS: [(&str, usize); 5] = [
    ("sleep 1000 & exec sleep 1000", 2),
    ("(sleep 1000 &); sleep 1000; true", 2),
    ("(setsid sh -c 'sleep 1000; true' &); sleep 1000; true", 2),
    ("while :; do sleep 1000; done", 1),
    ("su web -c 'sleep 1000; true'; true", 1),
];

/// The command lines of the other processes in the PID namespace of `first`. That of a zombie is empty.
fn others(first: i32) -> Vec<String> {
    let namespace = |pid: i32| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
    let all = fs::read_dir("/proc").unwrap().flatten();
    let all = all.filter_map(|it| it.file_name().to_str()?.parse().ok());
    let inside = all.filter(|pid| *pid != first && namespace(*pid) == namespace(first));
    Vec::from_iter(inside.filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()))
}

/// Process 1 of `spec` reaps nothing, so whatever it inherits stays as a zombie.
async fn leave_nothing(supervisor: &Supervisor, spec: &ContainerSpec, scripts: &[(&str, usize)]) {
    let first = supervisor.start(spec.clone()).await.unwrap().pid;
    for &(script, sleeps) in scripts {
        for is_dropped in [false, true] {
            let started = supervisor.start_exec(&spec.id, exec_shell(script));
            let mut handle = started.await.unwrap();
            eventually(&format!("`{script}` sleeps"), || {
                let all = others(first);
                all.iter().filter(|it| it.starts_with("sleep")).count() == sleeps
            })
            .await;
            if !is_dropped {
                handle.kill().await.unwrap();
                in_time(script, handle.wait()).await.unwrap();
            }
            drop(handle);
            let gone = format!("`{script}` has left nothing");
            eventually(&gone, || others(first).is_empty()).await;
        }
    }
}

#[tokio::test]
async fn a_killed_exec_leaves_nothing_to_process_1() {
    let mut host = Host::new().await;
    let mut spec = host.command(&["sleep", "2000"]);
    // The reaper then cannot kill a process of another user.
    spec.cap_drop = vec!["KILL".into()];
    let scripts = [&WAITING[..], &CARELESS].concat();
    leave_nothing(&host.supervisor, &spec, &scripts).await;
}

#[tokio::test]
async fn an_exec_that_ends_by_itself_does_not_wait_for_its_children() {
    let mut host = Host::new().await;
    let spec = host.command(&["sleep", "2000"]);
    host.start(&spec).await;
    let ended = in_time("the exec", host.exec(&spec, "sleep 1000 & exit 3")).await;
    assert_eq!(ended.0, 3);
}

#[tokio::test]
async fn without_a_reaper_the_parents_reap_what_is_killed() {
    let mut host = Host::new().await;
    let mut spec = host.command(&["sleep", "2000"]);
    spec.seccomp = Seccomp::Custom(r#"{"defaultAction": "SCMP_ACT_ALLOW"}"#.into());
    leave_nothing(&host.supervisor, &spec, &WAITING).await;
}

#[tokio::test]
async fn a_supervisor_without_reapers_is_not_asked_to_kill() {
    let Some(released) = test_support::released("0.7.0") else {
        return;
    };
    let mut host = Host::new().await;
    host.supervisor.shutdown().await.unwrap();
    let own = host.supervisor.pid();
    eventually("the supervisor exits", || !is_running(own)).await;
    let _old = released_supervisor(&released, &host.exec_root()).await;
    let connected = Supervisor::connect(&host.exec_root()).await.unwrap();
    let (old, _events) = connected.expect("the old supervisor answers");
    let spec = host.command(&["sleep", "2000"]);
    leave_nothing(&old, &spec, &WAITING).await;
    old.kill_all(&spec.id).await.unwrap();
    host.reconnect_with(&config(host.directory.path())).await;
}
