//! Abandoned supervisors. Needs root and /bin/busybox.

use std::time::Duration;

use crate::common::{Host, config};
use sandbox::{ContainerSpec, Event, Supervisor, SupervisorConfig};
use test_support::{DEADLINE, eventually};

/// A second supervisor beside the host's, with a daemon that may disconnect.
struct SecondSupervisor<'a> {
    host: &'a Host,
    config: SupervisorConfig,
    pid: i32,
}

impl SecondSupervisor<'_> {
    fn new(host: &Host, idle_seconds: u32) -> SecondSupervisor<'_> {
        let mut config = config(host.directory.path());
        config.exec_root = host.path("other");
        config.args.push("--idle-seconds".into());
        config.args.push(idle_seconds.to_string().into());
        SecondSupervisor {
            host,
            config,
            pid: 0,
        }
    }

    /// Connects a daemon, which disconnects when the value is dropped.
    async fn daemon(&mut self) -> (Supervisor, tokio::sync::mpsc::UnboundedReceiver<Event>) {
        let connected = Supervisor::connect_or_start(&self.config).await;
        let connected = connected.expect("the supervisor answers");
        self.pid = connected.0.pid();
        connected
    }

    /// Starts a container under this supervisor.
    async fn start(&mut self, spec: &ContainerSpec) {
        let (supervisor, _events) = self.daemon().await;
        supervisor
            .start(spec.clone())
            .await
            .expect("the container starts");
    }

    fn is_running(&self) -> bool {
        is_alive(self.pid)
    }

    async fn wait_for_exit(&self) {
        eventually("the supervisor exits", || !self.is_running()).await;
    }
}

impl Drop for SecondSupervisor<'_> {
    fn drop(&mut self) {
        if self.pid > 0 && self.is_running() {
            // SAFETY: takes no pointers. The process is our child, which tokio reaps only after it exits.
            unsafe { libc::kill(self.pid, libc::SIGKILL) };
        }
        if let Err(error) = sandbox::kill_orphans(&self.host.path("other")) {
            eprintln!("containers are left: {error}");
        }
    }
}

/// Whether the process is alive. An exited one is briefly a zombie, until tokio reaps it.
fn is_alive(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

#[tokio::test]
async fn an_idle_supervisor_exits_after_its_timeout() {
    let mut host = Host::new().await;
    let spec = host.shell("exit 3");
    let mut other = SecondSupervisor::new(&host, 2);
    let (supervisor, mut events) = other.daemon().await;
    supervisor
        .start(spec.clone())
        .await
        .expect("the container starts");
    let Some(Event::Exited { exit, .. }) = events.recv().await else {
        panic!("the container ends first");
    };
    assert_eq!(exit.exit_code, 3);
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert!(other.is_running(), "a daemon is connected");
    drop((supervisor, events));
    tokio::time::sleep(Duration::from_millis(500)).await;
    let first = other.pid;
    drop(other.daemon().await);
    assert_eq!(other.pid, first, "the supervisor waits for a daemon");
    other.wait_for_exit().await;
    let (_supervisor, mut events) = other.daemon().await;
    assert_ne!(other.pid, first);
    // An unacknowledged exit is not lost.
    let again = Event::Exited { id: spec.id, exit };
    assert_eq!(events.recv().await, Some(again));
}

#[tokio::test]
async fn a_supervisor_runs_until_its_last_container_exits() {
    let mut host = Host::new().await;
    let spec = host.shell("while [ ! -e /end ]; do sleep 0.05; done");
    let mut other = SecondSupervisor::new(&host, 1);
    other.start(&spec).await;
    // No daemon can find the supervisor any more, but its container keeps running.
    std::fs::remove_dir_all(host.path("other")).unwrap();
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert!(other.is_running(), "its container runs");
    let children = format!("/proc/{0}/task/{0}/children", other.pid);
    let children = std::fs::read_to_string(children).unwrap();
    let container: i32 = children.trim().parse().expect("one container");
    std::fs::write(format!("/proc/{container}/root/end"), "").unwrap();
    other.wait_for_exit().await;
}

#[tokio::test]
async fn a_supervisor_without_its_directory_exits_on_disconnect() {
    let host = Host::new().await;
    let mut other = SecondSupervisor::new(&host, 3600);
    let (supervisor, events) = other.daemon().await;
    std::fs::remove_dir_all(host.path("other")).unwrap();
    assert!(supervisor.list().await.is_ok(), "a daemon is connected");
    drop((supervisor, events));
    other.wait_for_exit().await;
}

#[tokio::test]
async fn a_replaced_supervisor_exits_and_its_successor_keeps_running() {
    let host = Host::new().await;
    let mut other = SecondSupervisor::new(&host, 3600);
    let (old_supervisor, old_events) = other.daemon().await;
    let old = other.pid;
    std::fs::remove_dir_all(host.path("other")).unwrap();
    drop(other.daemon().await);
    assert_ne!(other.pid, old);
    assert!(is_alive(old), "its daemon is still connected");
    drop((old_supervisor, old_events));
    eventually("the old supervisor exits", || !is_alive(old)).await;
    assert!(other.is_running());
}

/// The daemon was killed after it started a supervisor, but before it connected.
#[tokio::test]
async fn a_supervisor_exits_if_no_daemon_ever_connects() {
    let host = Host::new().await;
    let mut other = SecondSupervisor::new(&host, 1);
    let mut child = tokio::process::Command::new(&other.config.binary)
        .args(&other.config.args)
        .arg("--exec-root")
        .arg(&other.config.exec_root)
        .stdout(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let ended = tokio::time::timeout(DEADLINE, child.wait()).await;
    assert!(ended.expect("the supervisor exits").unwrap().success());
    // The next daemon finds a stale socket.
    let (supervisor, _events) = other.daemon().await;
    supervisor.shutdown().await.unwrap();
}
