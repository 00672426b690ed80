//! Supervisors of two versions side by side. Needs root and /bin/busybox. One test needs released binaries.

use std::path::Path;

use crate::common::{Host, config, output};
use sandbox::{ContainerSpec, Supervisor, SupervisorConfig, unsupported_containers};
use test_support::eventually;

const EXITS_ON_TERM: &str =
    "trap 'echo asked; exit 5' TERM; echo ready; while :; do sleep 0.02; done";

/// Simulates an upgrade with a copy of the binary.
fn upgraded(host: &Host) -> SupervisorConfig {
    let mut config = config(host.directory.path());
    let new = host.path("upgraded");
    std::fs::copy(&config.binary, &new).unwrap();
    config.binary = new;
    config
}

pub(crate) fn is_running(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

async fn start(host: &Host, spec: &ContainerSpec) -> i32 {
    let started = host.start(spec).await;
    eventually("the trap is set", || output(spec) == "ready\n").await;
    started.pid
}

/// Parent of a process.
fn parent(pid: i32) -> i32 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let (_, rest) = stat.rsplit_once(") ").unwrap();
    rest.split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn an_old_supervisor_keeps_its_containers_until_they_end() {
    let mut host = Host::new().await;
    let (first, second) = (host.shell(EXITS_ON_TERM), host.shell(EXITS_ON_TERM));
    let old = host.supervisor.pid();
    let first_pid = start(&host, &first).await;
    start(&host, &second).await;

    host.reconnect_with(&upgraded(&host)).await;
    let new = host.supervisor.pid();
    assert_ne!(new, old);
    let third = host.shell(EXITS_ON_TERM);
    let third_pid = start(&host, &third).await;
    assert_eq!((parent(first_pid), parent(third_pid)), (old, new));

    // One daemon sees and drives all of them.
    let held = host.supervisor.list().await.unwrap();
    assert_eq!(held.len(), 3, "{held:?}");
    for spec in [&first, &third] {
        assert_eq!(host.exec(spec, "echo here").await, (0, "here\n".into()));
    }
    host.supervisor
        .signal(&first.id, libc::SIGTERM)
        .await
        .unwrap();
    assert_eq!(host.exit(&first.id).await.exit_code, 5);
    host.supervisor.acknowledge(&first.id, 1).await.unwrap();
    assert!(is_running(old), "the old supervisor still has a container");
    host.supervisor.kill_all(&second.id).await.unwrap();
    assert_eq!(host.exit(&second.id).await.exit_code, 137);
    host.supervisor.acknowledge(&second.id, 1).await.unwrap();
    eventually("the old supervisor exits", || !is_running(old)).await;
    assert_eq!(host.exec(&third, "echo here").await, (0, "here\n".into()));

    // The next daemon finds only the new supervisor, whichever directory it uses.
    host.reconnect_with(&upgraded_again(&host)).await;
    assert_eq!(host.supervisor.pid(), new);
    host.supervisor.kill_all(&third.id).await.unwrap();
    host.exit(&third.id).await;
    host.supervisor.acknowledge(&third.id, 1).await.unwrap();
}

/// The configuration for the copy that [`upgraded`] created.
fn upgraded_again(host: &Host) -> SupervisorConfig {
    let mut config = config(host.directory.path());
    config.binary = host.path("upgraded");
    config
}

#[tokio::test]
async fn an_old_supervisor_without_containers_is_replaced() {
    let mut host = Host::new().await;
    let old = host.supervisor.pid();
    host.reconnect_with(&upgraded(&host)).await;
    assert_ne!(host.supervisor.pid(), old);
    eventually("the old supervisor exits", || !is_running(old)).await;
    assert!(!host.exec_root().join("supervisors").exists());
}

#[tokio::test]
async fn a_supervisor_crash_affects_only_its_own_containers() {
    let mut host = Host::new().await;
    let first = host.shell(EXITS_ON_TERM);
    let old = host.supervisor.pid();
    start(&host, &first).await;
    host.reconnect_with(&upgraded(&host)).await;
    let second = host.shell(EXITS_ON_TERM);
    let second_pid = start(&host, &second).await;
    // SAFETY: takes no pointers. The process is our child, which tokio reaps only after it exits.
    unsafe { libc::kill(old, libc::SIGKILL) };
    while host.event().await != sandbox::Event::SupervisorLost {}
    host.reconnect_with(&upgraded_again(&host)).await;
    assert_eq!(host.exit(&first.id).await.exit_code, 137);
    assert!(is_running(second_pid));
    host.supervisor.acknowledge(&first.id, 1).await.unwrap();
    host.supervisor.kill_all(&second.id).await.unwrap();
}

pub(crate) struct KillOnDrop(std::process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // It may have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) async fn released_supervisor(binary: &Path, exec_root: &Path) -> KillOnDrop {
    // Remove the previous supervisor's socket.
    std::fs::remove_file(exec_root.join("supervisor.sock")).unwrap();
    let child = std::process::Command::new(binary)
        .args(["supervisor", "--exec-root"])
        .arg(exec_root)
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let child = KillOnDrop(child);
    let socket = exec_root.join("supervisor.sock");
    eventually("the supervisor listens", || {
        std::os::unix::net::UnixStream::connect(&socket).is_ok()
    })
    .await;
    child
}

#[tokio::test]
async fn a_supervisor_below_the_oldest_protocol_is_replaced_only_without_containers() {
    for version in ["0.1.0", "0.3.0"] {
        let Some(released) = test_support::released(version) else {
            return;
        };
        let mut host = Host::new().await;
        host.supervisor.shutdown().await.unwrap();
        let own = host.supervisor.pid();
        eventually("the supervisor exits", || !is_running(own)).await;
        let (exec_root, config) = (host.exec_root(), config(host.directory.path()));
        let old = released_supervisor(&released, &exec_root).await;
        let old_pid = i32::try_from(old.0.id()).unwrap();
        let connected = Supervisor::connect(&exec_root).await.unwrap();
        let (old_client, mut events) = connected.expect("the old supervisor answers");
        let spec = host.shell(EXITS_ON_TERM);
        let pid = old_client.start(spec.clone()).await.unwrap().pid;
        eventually("the trap is set", || output(&spec) == "ready\n").await;

        let found = unsupported_containers(&exec_root).await.unwrap();
        assert_eq!(found, std::slice::from_ref(&spec.id));
        let refused = Supervisor::connect_or_start(&config).await.unwrap_err();
        assert!(refused.to_string().contains("6 or later"), "{refused}");
        assert!(is_running(pid) && is_running(old_pid));

        old_client.signal(&spec.id, libc::SIGTERM).await.unwrap();
        test_support::in_time("the exit", events.recv()).await;
        assert!(unsupported_containers(&exec_root).await.unwrap().is_empty());
        host.reconnect_with(&config).await;
        eventually("the old supervisor exits", || !is_running(old_pid)).await;
        assert_eq!(host.exit(&spec.id).await.exit_code, 5);
    }
}
