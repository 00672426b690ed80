//! Containers whose volume has a lease.

use std::time::Duration;

use crate::common::{Host, config, exec_shell, output};
use crate::timed_freezes::{LONG, frozen, is_frozen};
use sandbox::spec::{Hook, Hooks};
use sandbox::{ContainerSpec, FreezeEnd, StartError, VolumeLease, boot_time};
use test_support::{eventually, in_time};

const SHORT: Duration = Duration::from_millis(200);

fn lease(name: &str, left: Option<Duration>) -> VolumeLease {
    VolumeLease {
        name: name.into(),
        directory: (1, 1),
        until: left.map(|left| boot_time() + left),
    }
}

async fn set(host: &Host, name: &str, left: Option<Duration>) {
    host.supervisor.set_lease(&lease(name, left)).await.unwrap();
}

/// Starts a container that says so if it runs after SIGTERM or SIGUSR1.
async fn writer(host: &mut Host, volumes: &[&str], replaced: bool) -> ContainerSpec {
    let mut spec = host.shell("trap 'echo ran; exit' TERM USR1; echo ready; sleep 1000 & wait");
    spec.leases = volumes.iter().map(|name| lease(name, None)).collect();
    (spec.stop.replaced, spec.stop.grace_ms) = (replaced, 3_000_000);
    host.start(&spec).await;
    eventually("the trap is set", || output(&spec) == "ready\n").await;
    spec
}

async fn expired() -> (Host, [ContainerSpec; 1]) {
    let mut host = Host::new().await;
    let spec = writer(&mut host, &["a"], true).await;
    set(&host, "a", Some(Duration::ZERO)).await;
    assert!(is_frozen(&spec));
    (host, [spec])
}

async fn assert_killed(host: &mut Host, spec: &ContainerSpec) {
    assert_eq!(host.exit(&spec.id).await.exit_code, 137);
    assert_eq!(output(spec), "ready\n");
}

#[tokio::test]
async fn the_earliest_deadline_freezes_and_a_stop_then_kills() {
    let mut host = Host::new().await;
    let spec = writer(&mut host, &["a", "b"], false).await;
    set(&host, "a", Some(LONG)).await;
    set(&host, "b", Some(SHORT)).await;
    // The client stays connected and silent, as a stopped daemon does.
    eventually("the deadline", || is_frozen(&spec)).await;
    set(&host, "a", Some(LONG)).await;
    assert!(is_frozen(&spec));
    for signal in [libc::SIGUSR1, libc::SIGTERM] {
        host.supervisor.signal(&spec.id, signal).await.unwrap();
    }
    assert_killed(&mut host, &spec).await;
}

#[tokio::test]
async fn only_a_later_deadline_counts() {
    let (host, [spec]) = expired().await;
    set(&host, "a", Some(LONG)).await;
    set(&host, "a", Some(Duration::ZERO)).await;
    assert!(!is_frozen(&spec));
    assert_eq!(host.exec(&spec, "exit 7").await.0, 7);
}

#[tokio::test]
async fn a_pause_and_an_expiry_do_not_end_each_other() {
    let (host, [spec]) = expired().await;
    host.supervisor.freeze(&spec.id).await.unwrap();
    host.supervisor.thaw(&spec.id).await.unwrap();
    assert!(is_frozen(&spec));
    host.supervisor.freeze(&spec.id).await.unwrap();
    set(&host, "a", Some(LONG)).await;
    assert!(is_frozen(&spec));
    host.supervisor.thaw(&spec.id).await.unwrap();
    assert!(!is_frozen(&spec));
}

#[tokio::test]
async fn a_hold_and_an_expiry_do_not_end_each_other() {
    let (host, specs) = expired().await;
    frozen(&host, &specs).await.release().await.unwrap();
    assert!(is_frozen(&specs[0]));
    let timed = host
        .supervisor
        .timed_freeze(&[specs[0].id.clone()], Duration::ZERO);
    timed.freeze().await.unwrap();
    assert_eq!(timed.release().await, Ok(FreezeEnd::Deadline));
    assert!(is_frozen(&specs[0]));
    let timed = frozen(&host, &specs).await;
    set(&host, "a", Some(LONG)).await;
    assert!(is_frozen(&specs[0]));
    timed.release().await.unwrap();
    assert!(!is_frozen(&specs[0]));
}

#[tokio::test]
async fn an_exec_is_refused_after_the_deadline() {
    let (host, [spec]) = expired().await;
    let exec = host.supervisor.exec(&spec.id, exec_shell("true"));
    let error = in_time("the refusal", exec).await.unwrap_err();
    assert!(error.to_string().contains("lease"), "{error}");
}

#[tokio::test]
async fn an_absence_and_a_shutdown_kill_after_the_deadline() {
    let (mut host, [task]) = expired().await;
    let other = writer(&mut host, &["b"], false).await;
    set(&host, "b", Some(Duration::ZERO)).await;
    let mut config = config(host.directory.path());
    config.absence_limit = Duration::ZERO;
    host.reconnect_with(&config).await;
    host.supervisor.leave().await.unwrap();
    assert_killed(&mut host, &task).await;
    assert!(is_frozen(&other));
    host.supervisor.stop_all().await.unwrap();
    assert_killed(&mut host, &other).await;
}

#[tokio::test]
async fn the_first_lease_reaches_starts_in_progress() {
    let mut host = Host::new().await;
    let mut spec = host.shell("echo ran");
    spec.leases = vec![lease("a", None)];
    let (bundle, waits) = (host.path(&spec.id), host.path("waits"));
    let script = format!("echo >{}; exec sleep 1000", waits.display());
    let programs = vec![Hook {
        path: "/bin/busybox".into(),
        args: vec!["sh".into(), "-c".into(), script],
        env: Vec::new(),
        timeout: 1000,
    }];
    spec.hooks = Some(Hooks { bundle, programs });
    for is_in_setup in [false, true] {
        let expiry = async {
            if is_in_setup {
                eventually("the hook runs", || waits.exists()).await;
            }
            set(&host, "a", Some(Duration::ZERO)).await;
        };
        let both = async { tokio::join!(biased; host.start_error(&spec), expiry) };
        let (error, ()) = in_time("the refusal", both).await;
        assert!(matches!(error, StartError::NoLease(_)), "{error}");
        drop(std::fs::remove_file(&waits));
    }
    assert_eq!(output(&spec), "");
}
