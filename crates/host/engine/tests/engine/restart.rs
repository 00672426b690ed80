//! Recovery after the daemon, the supervisor or the host died.

use crate::support::Host;
use engine::{EXIT_UNKNOWN, Phase};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::time::Duration;
use test_support::{eventually, in_time};

async fn started(host: &Host, name: &str, script: &str) -> String {
    let id = host
        .engine()
        .create(host.shell(name, script))
        .await
        .unwrap();
    host.engine().start(&id).await.unwrap();
    id
}

#[tokio::test]
async fn containers_outlive_the_daemon() {
    let mut host = Host::new().await;
    let runs = started(&host, "runs", "echo before; sleep 1000").await;
    let script = "trap 'echo last words; exit 7' USR1; echo waits; sleep 1000 & wait";
    let ends = started(&host, "ends", script).await;
    in_time("its trap is set", async {
        while host.output(&ends).await.is_empty() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let ending = host.engine().inspect(&ends).unwrap().state.pid;
    let made = host
        .engine()
        .create(host.shell("made", "true"))
        .await
        .unwrap();
    let pid = host.engine().inspect(&runs).unwrap().state.pid;
    host.close();
    let process = Pid::from_raw(ending).unwrap();
    kill_process(process, Signal::USR1).unwrap();
    eventually("the process has exited", || {
        test_kill_process(process).is_err()
    })
    .await;
    host.open().await;
    let state = host.engine().inspect(&runs).unwrap().state;
    assert_eq!((state.phase, state.pid), (Phase::Running, pid));
    in_time("the container's exit", host.engine().wait(&ends))
        .await
        .unwrap();
    let state = host.engine().inspect(&ends).unwrap().state;
    assert_eq!((state.phase, state.exit_code), (Phase::Exited, 7));
    assert_eq!(host.output(&ends).await, "waits\nlast words\n");
    let state = host.engine().inspect(&made).unwrap().state;
    assert_eq!(state.phase, Phase::Created);
    // They can be managed as if nothing had happened.
    host.engine().start(&made).await.unwrap();
    in_time("the stop", host.engine().stop(&runs, Some(Duration::ZERO)))
        .await
        .unwrap();
    assert_eq!(host.output(&runs).await, "before\n");
}

#[tokio::test]
async fn an_exit_is_persisted_before_it_is_acknowledged() {
    let mut host = Host::new().await;
    let id = started(&host, "a", "exit 5").await;
    in_time("the container's exit", host.engine().wait(&id))
        .await
        .unwrap();
    eventually("the record", || host.record(&id).contains("\"Exited\"")).await;
    host.close();
    host.open().await;
    let state = host.engine().inspect(&id).unwrap().state;
    assert_eq!((state.phase, state.exit_code), (Phase::Exited, 5));
}

#[tokio::test]
async fn a_dead_supervisor_is_replaced_and_its_containers_exit() {
    let host = Host::new().await;
    let id = started(&host, "a", "sleep 1000").await;
    host.kill_supervisor();
    let state = in_time("the container's exit", host.engine().wait(&id))
        .await
        .unwrap();
    assert_ne!(state.exit_code, 0, "{state:?}");
    assert!(!state.error.is_empty(), "{state:?}");
    // The new supervisor runs new containers once it is up.
    let next = host
        .engine()
        .create(host.shell("b", "exit 4"))
        .await
        .unwrap();
    in_time("a start", async {
        while host.engine().start(&next).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    let state = in_time("the container's exit", host.engine().wait(&next))
        .await
        .unwrap();
    assert_eq!(state.exit_code, 4);
}

#[tokio::test]
async fn after_a_restart_of_the_host_nothing_runs() {
    let mut host = Host::new().await;
    let id = started(&host, "a", "sleep 1000").await;
    eventually("the record", || host.record(&id).contains("\"Running\"")).await;
    host.power_loss().await;
    host.open().await;
    let state = host.engine().inspect(&id).unwrap().state;
    assert_eq!(
        (state.phase, state.exit_code),
        (Phase::Exited, EXIT_UNKNOWN)
    );
    host.engine().remove(&id, false).await.unwrap();
}
