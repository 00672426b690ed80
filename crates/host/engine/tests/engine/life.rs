//! Starting, stopping, exiting and removing.

use crate::support::Host;
use engine::{ContainerAction, ContainerConfig, Phase, ResourceConfig, StopError};
use std::time::{Duration, Instant};
use test_support::{eventually, in_time};

async fn started(host: &Host, config: ContainerConfig) -> String {
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    id
}

#[tokio::test]
async fn the_life_cycle_is_reported_in_events() {
    let host = Host::new().await;
    let engine = host.engine();
    let mut events = engine.events();
    let id = started(&host, host.shell("a", "exit 3")).await;
    let state = in_time("the container's exit", engine.wait(&id))
        .await
        .unwrap();
    assert_eq!(state.exit_code, 3);
    engine.remove(&id, false).await.unwrap();
    for action in ["create", "start", "die", "destroy"] {
        let event = in_time("an event", events.recv()).await.unwrap();
        assert_eq!(
            (event.action.name().as_str(), event.container.id.as_str()),
            (action, id.as_str())
        );
    }
    assert!(engine.inspect(&id).is_err());
    assert!(host.names_in("containers").is_empty());
}

#[tokio::test]
async fn a_stop_sends_the_stop_signal_first() {
    let host = Host::new().await;
    let engine = host.engine();
    let config = ContainerConfig {
        stop_signal: "INT".into(),
        ..host.shell(
            "a",
            "trap 'echo asked; exit 0' INT; echo up; while :; do sleep 0.05; done",
        )
    };
    let id = started(&host, config).await;
    while host.output(&id).await != "up\n" {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    in_time("the stop", engine.stop(&id, None)).await.unwrap();
    let state = engine.inspect(&id).unwrap().state;
    assert_eq!((state.phase, state.exit_code), (Phase::Exited, 0));
    assert_eq!(host.output(&id).await, "up\nasked\n");
    engine
        .stop(&id, None)
        .await
        .expect("stopping twice succeeds");
    let error = engine.kill(&id, 15).await.unwrap_err();
    assert!(matches!(error, StopError::NotRunning(_)), "{error}");
}

#[tokio::test]
async fn a_stop_kills_all_processes_if_the_signal_is_ignored() {
    let host = Host::new().await;
    let engine = host.engine();
    let script = "trap '' TERM; sleep 1001 & sleep 1001 & echo up; while :; do sleep 0.1; done";
    let config = ContainerConfig {
        stop_timeout: Some(Duration::from_millis(300)),
        ..host.shell("a", script)
    };
    let id = started(&host, config).await;
    while host.output(&id).await != "up\n" {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let stop_started = Instant::now();
    in_time("the stop", engine.stop(&id, None)).await.unwrap();
    assert!(stop_started.elapsed() >= Duration::from_millis(300));
    let state = engine.inspect(&id).unwrap().state;
    assert_eq!((state.phase, state.exit_code), (Phase::Exited, 137));
}

#[tokio::test]
async fn running_containers_are_removed_by_force_only() {
    let host = Host::new().await;
    let engine = host.engine();
    let id = started(&host, host.shell("a", "sleep 1000")).await;
    let error = engine.remove(&id, false).await.unwrap_err();
    assert!(
        error.to_string().contains("container is running"),
        "{error}"
    );
    let waits = tokio::spawn({
        let (engine, id) = (engine.clone(), id.clone());
        async move { engine.wait(&id).await }
    });
    in_time("the removal", engine.remove("a", true))
        .await
        .unwrap();
    let state = in_time("the wait", waits).await.unwrap().unwrap();
    assert_eq!(state.exit_code, 137);
    assert!(engine.list().is_empty());
    assert!(engine.remove("a", true).await.is_err());
}

#[tokio::test]
async fn a_missing_command_does_not_start() {
    let host = Host::new().await;
    let engine = host.engine();
    let config = ContainerConfig {
        entrypoint: vec!["/bin/nope".into()],
        ..host.shell("a", "")
    };
    let id = engine.create(config).await.unwrap();
    let error = engine.start(&id).await.unwrap_err();
    assert!(error.to_string().contains("/bin/nope"), "{error}");
    let state = engine.inspect(&id).unwrap().state;
    assert_eq!((state.phase, state.exit_code), (Phase::Created, 127));
    assert_eq!(state.error, error.to_string());
    engine.remove(&id, false).await.unwrap();
}

#[tokio::test]
async fn an_oom_kill_is_reported() {
    let host = Host::new().await;
    let mut events = host.engine().events();
    let config = ContainerConfig {
        resources: ResourceConfig {
            memory_bytes: 16 << 20,
            ..ResourceConfig::default()
        },
        ..host.shell("a", "tail /dev/zero")
    };
    let (state, _) = host.run(config).await;
    assert!(state.ended_by_oom(), "{state:?}");
    assert_eq!(state.exit_code, 137);
    loop {
        let event = in_time("an event", events.recv()).await.unwrap();
        if event.action == ContainerAction::Oom {
            break;
        }
    }
}

#[tokio::test]
async fn an_oom_kill_that_the_container_outlives_is_reported_at_once_and_only_once() {
    let mut host = Host::new().await;
    let mut config = host.shell(
        "a",
        "trap 'tail /dev/zero; echo killed' USR1; trap 'exit 3' TERM; echo ready; while :; do sleep 600 & wait; done",
    );
    config.resources.memory_bytes = 16 << 20;
    config.resources.tuning.memory_swap = 16 << 20;
    let id = started(&host, config).await;
    let pid = host.engine().inspect(&id).unwrap().state.pid;
    let pid = rustix::process::Pid::from_raw(pid).unwrap();
    let exhaust = || rustix::process::kill_process(pid, rustix::process::Signal::USR1).unwrap();
    let log = host.path(&format!("data/containers/{id}/{id}-json.log"));
    let logged =
        |word: &str| std::fs::read_to_string(&log).map_or(0, |it| it.matches(word).count());
    eventually("its traps", || logged("ready") == 1).await;

    let mut events = host.engine().events();
    exhaust();
    let event = in_time("the event", events.recv()).await.unwrap();
    assert_eq!(event.action, ContainerAction::Oom);
    let state = host.engine().inspect(&id).unwrap().state;
    assert!(state.oom_killed && state.phase == Phase::Running);
    let is_recorded =
        |host: &Host, kills| host.record(&id).contains(&format!("\"oom_kills\":{kills}"));
    eventually("the record", || {
        is_recorded(&host, 1) && logged("killed") == 1
    })
    .await;

    // The next daemon reports a kill that none has seen, and the one after it does not.
    host.close();
    exhaust();
    eventually("the second kill", || logged("killed") == 2).await;
    host.open().await;
    let mut events = host.engine().events_since_open();
    let event = in_time("the event", events.recv()).await.unwrap();
    assert_eq!(event.action, ContainerAction::Oom);
    eventually("the record", || is_recorded(&host, 2)).await;
    host.close();
    host.open().await;
    let mut events = host.engine().events_since_open();
    host.engine().stop(&id, None).await.unwrap();
    while let Ok(event) = events.try_recv() {
        assert_ne!(event.action, ContainerAction::Oom);
    }
    let state = host.engine().inspect(&id).unwrap().state;
    assert_eq!(state.exit_code, 3);
    assert!(state.oom_killed && !state.ended_by_oom());
}

#[tokio::test]
async fn many_containers_start_and_are_removed_concurrently() {
    const COUNT: usize = 40;
    let host = Host::new().await;
    let engine = host.engine();
    let start_time = Instant::now();
    let starts = (0..COUNT).map(|n| {
        let config = host.shell(&format!("c{n}"), "sleep 1000");
        let engine = engine.clone();
        tokio::spawn(async move {
            let id = engine.create(config).await.unwrap();
            engine.start(&id).await.unwrap();
        })
    });
    for start in starts.collect::<Vec<_>>() {
        in_time("a start", start).await.unwrap();
    }
    println!("{COUNT} containers: {:?}", start_time.elapsed());
    let running = engine
        .list()
        .iter()
        .filter(|c| c.state.phase == Phase::Running)
        .count();
    assert_eq!(running, COUNT);
    let removals = (0..COUNT).map(|n| {
        let engine = engine.clone();
        tokio::spawn(async move { engine.remove(&format!("c{n}"), true).await.unwrap() })
    });
    for removal in removals.collect::<Vec<_>>() {
        in_time("a removal", removal).await.unwrap();
    }
    assert!(engine.list().is_empty());
    assert!(host.names_in("rootfs").is_empty());
    eventually("an empty trash", || host.names_in("trash").is_empty()).await;
}

#[tokio::test]
async fn a_name_never_hides_an_id() {
    let host = Host::new().await;
    let engine = host.engine();
    let id = engine.create(host.shell("one", "true")).await.unwrap();
    engine.create(host.shell(&id, "true")).await.unwrap();
    assert_eq!(engine.inspect(&id).unwrap().record.id, id);
}
