//! Containers that the supervisor stops by itself. Needs root and /bin/busybox.

use std::time::Duration;

use crate::common::{Host, config, entries, output};
use sandbox::{
    ContainerSpec, SHUTDOWN_MARK, STOPPED_WITH_HOST, STOPPED_WITHOUT_DAEMON, Status, StopRule,
    Supervisor,
};
use test_support::eventually;

/// A script that prints a line on its stop signal and exits.
const EXITS_ON_SIGNAL: &str =
    "trap 'echo asked; exit 0' USR1; echo ready; while :; do sleep 0.02; done";
/// A script that prints a line on its stop signal and keeps running.
const IGNORES_SIGNAL: &str = "trap 'echo asked' TERM; echo ready; while :; do sleep 0.02; done";

fn replaced(mut spec: ContainerSpec, signal: i32, grace_ms: u64) -> ContainerSpec {
    spec.stop = StopRule {
        signal,
        grace_ms,
        replaced: true,
    };
    spec
}

fn is_running(pid: i32) -> bool {
    std::path::Path::new(&format!("/proc/{pid}")).exists()
}

/// Replaces the host's daemon with one that has this absence limit.
async fn restart_daemon(host: &mut Host, limit: Duration) {
    let mut config = config(host.directory.path());
    config.absence_limit = limit;
    host.reconnect_with(&config).await;
}

#[tokio::test]
async fn replaced_containers_stop_when_no_daemon_returns() {
    const LIMIT: Duration = Duration::from_secs(3);
    let mut host = Host::new().await;
    restart_daemon(&mut host, LIMIT).await;
    let exiting = replaced(host.shell(EXITS_ON_SIGNAL), libc::SIGUSR1, 20_000);
    let ignoring = replaced(host.shell(IGNORES_SIGNAL), libc::SIGTERM, 500);
    let own = host.shell(IGNORES_SIGNAL);
    let mut pids = Vec::new();
    for spec in [&exiting, &ignoring, &own] {
        pids.push(host.start(spec).await.pid);
        eventually("the trap is set", || output(spec) == "ready\n").await;
    }

    // The daemon repeatedly returns in time, so nothing happens.
    for _ in 0..4 {
        host.disconnect();
        tokio::time::sleep(LIMIT / 3).await;
        restart_daemon(&mut host, LIMIT).await;
    }
    assert!(pids.iter().all(|pid| is_running(*pid)));
    assert_eq!(output(&exiting), "ready\n");

    host.disconnect();
    eventually("the first two exit", || {
        !is_running(pids[0]) && !is_running(pids[1])
    })
    .await;
    assert!(is_running(pids[2]), "the third is not marked as replaced");
    assert_eq!(output(&exiting), "ready\nasked\n");
    assert_eq!(entries(ignoring.log.path())[1].1, "asked\n");
    restart_daemon(&mut host, Duration::from_secs(60)).await;
    for (spec, code) in [(&exiting, 0), (&ignoring, 137)] {
        let exit = host.exit(&spec.id).await;
        assert_eq!(exit.exit_code, code);
        assert_eq!(exit.error, STOPPED_WITHOUT_DAEMON);
    }
}

#[tokio::test]
async fn a_leaving_daemon_is_absent_immediately() {
    let mut host = Host::new().await;
    restart_daemon(&mut host, Duration::from_millis(300)).await;
    let spec = replaced(host.shell(EXITS_ON_SIGNAL), libc::SIGUSR1, 20_000);
    host.start(&spec).await;
    eventually("the trap is set", || output(&spec) == "ready\n").await;
    host.supervisor.leave().await.unwrap();
    // The daemon is slow to exit, and its connection is still open.
    assert_eq!(host.exit(&spec.id).await.error, STOPPED_WITHOUT_DAEMON);
}

#[tokio::test]
async fn a_host_shutdown_stops_containers_gracefully() {
    let mut host = Host::new().await;
    let mut exiting = host.shell(EXITS_ON_SIGNAL);
    exiting.stop.signal = libc::SIGUSR1;
    let mut ignoring = host.shell(IGNORES_SIGNAL);
    ignoring.stop.grace_ms = 300;
    for spec in [&exiting, &ignoring] {
        host.start(spec).await;
        eventually("the trap is set", || output(spec) == "ready\n").await;
    }
    let late = host.shell("true");
    let supervisor = host.supervisor.pid();
    host.disconnect();
    // SAFETY: takes no pointers; the process is our child, reaped by tokio only after its end.
    let terminate = || unsafe { libc::kill(supervisor, libc::SIGTERM) };
    // A user signals all processes with this name. The host is not shutting down, so the containers keep running.
    terminate();
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(output(&exiting), "ready\n");
    // An init system signals all remaining processes at shutdown.
    let mark = host.exec_root().join(SHUTDOWN_MARK);
    std::fs::write(&mark, "").unwrap();
    terminate();
    eventually("the supervisor exits", || {
        let stat = std::fs::read_to_string(format!("/proc/{supervisor}/stat"));
        stat.is_ok_and(|stat| stat.contains(") Z")) || !is_running(supervisor)
    })
    .await;
    assert_eq!(output(&exiting), "ready\nasked\n");
    std::fs::remove_file(mark).unwrap();
    // The next supervisor reports the exits and works as usual.
    host.reconnect().await;
    for (spec, code) in [(&exiting, 0), (&ignoring, 137)] {
        let exit = host.exit(&spec.id).await;
        assert_eq!(
            (exit.exit_code, exit.error.as_str()),
            (code, STOPPED_WITH_HOST)
        );
    }
    assert_eq!(host.run(&late).await.0.exit_code, 0);
}

#[tokio::test]
async fn a_daemon_can_stop_all_containers() {
    let mut host = Host::new().await;
    let mut exiting = host.shell(EXITS_ON_SIGNAL);
    exiting.stop.signal = libc::SIGUSR1;
    host.start(&exiting).await;
    eventually("the trap is set", || output(&exiting) == "ready\n").await;
    let ignoring = host.shell(IGNORES_SIGNAL);
    host.start(&ignoring).await;
    eventually("the trap is set", || output(&ignoring) == "ready\n").await;
    host.supervisor.stop_all().await.unwrap();
    // The cluster also stops the container, which receives the signal only once.
    eventually("the trap runs", || output(&ignoring) == "ready\nasked\n").await;
    let again = host.supervisor.signal(&ignoring.id, libc::SIGTERM).await;
    again.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(output(&ignoring), "ready\nasked\n");
    host.supervisor.kill_all(&ignoring.id).await.unwrap();
    host.exit(&ignoring.id).await;
    host.supervisor.acknowledge(&ignoring.id, 1).await.unwrap();
    let late = host.shell("true");
    let refused = host.start_error(&late).await.to_string();
    assert!(refused.contains("shutting down"), "{refused}");
    assert_eq!(host.exit(&exiting.id).await.error, STOPPED_WITH_HOST);
    let held = host.supervisor.list().await.unwrap();
    assert!(matches!(held[0].status, Status::Exited(_)), "{held:?}");
    host.supervisor.acknowledge(&exiting.id, 1).await.unwrap();
}

/// A second connection does not make the supervisor lose the first.
#[tokio::test]
async fn containers_keep_running_while_any_daemon_is_connected() {
    let mut host = Host::new().await;
    restart_daemon(&mut host, Duration::from_millis(300)).await;
    let spec = replaced(host.shell(EXITS_ON_SIGNAL), libc::SIGUSR1, 20_000);
    let pid = host.start(&spec).await.pid;
    let other = Supervisor::connect(&host.exec_root()).await.unwrap();
    assert!(other.is_some());
    host.supervisor.leave().await.unwrap();
    tokio::time::sleep(Duration::from_millis(900)).await;
    assert!(is_running(pid));
}
