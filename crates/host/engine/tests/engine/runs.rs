//! Containers that run more than once.

use crate::support::Host;
use engine::{ContainerConfig, Phase, RestartPolicy, StopOptions, WaitCondition};
use std::time::Duration;
use test_support::{eventually, in_time};

const IMMEDIATELY: StopOptions = StopOptions {
    signal: None,
    timeout: Some(Duration::ZERO),
};

#[test]
fn each_run_reports_its_own_exit() {
    on_threads(async |host| {
        let engine = host.engine();
        let counts = host.shell("a", "echo >> /runs; exit $(wc -l < /runs)");
        engine.create(counts).await.unwrap();
        for run in 1..=20_u8 {
            let end = engine.wait_for("a", WaitCondition::NextExit).unwrap();
            engine.start("a").await.unwrap();
            let state = in_time("the container's exit", end).await;
            assert_eq!((state.run, state.exit_code), (run.into(), run.into()));
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_exit_does_not_affect_a_later_run() {
    let mut host = Host::new().await;
    let id = host
        .engine()
        .create(host.shell("a", "sleep 1000"))
        .await
        .unwrap();
    host.engine().start("a").await.unwrap();
    for run in 1..=5 {
        let supervisor = host.engine().supervisor();
        host.close();
        supervisor.kill_all(&id).await.unwrap();
        drop(supervisor);
        // The next daemon receives this exit twice: in the list, and as a report.
        host.open().await;
        assert_eq!(
            in_time("the container's exit", host.engine().wait("a"))
                .await
                .unwrap()
                .run,
            run
        );
        host.engine().start("a").await.unwrap();
        host.engine()
            .supervisor()
            .acknowledge(&id, run)
            .await
            .unwrap();
        host.engine()
            .pause("a")
            .await
            .expect("the container is running");
        host.engine().unpause("a").await.unwrap();
        assert!(host.engine().inspect("a").unwrap().state.is_in(run + 1));
    }
}

#[test]
fn concurrent_commands_keep_start_and_die_events_paired() {
    on_threads(async |host| {
        let engine = host.engine();
        let config = ContainerConfig {
            restart: RestartPolicy::Always,
            ..host.shell("a", "sleep 0.02")
        };
        engine.create(config).await.unwrap();
        let mut events = engine.events();
        for _ in 0..15 {
            let all = async {
                tokio::join!(
                    engine.start("a"),
                    engine.restart("a", IMMEDIATELY),
                    engine.stop_with("a", IMMEDIATELY),
                    engine.restart("a", IMMEDIATELY)
                )
            };
            let results = in_time("all commands", all).await;
            assert!(
                matches!(results, (Ok(_), Ok(()), Ok(()), Ok(()))),
                "{results:?}"
            );
        }
        engine.remove("a", true).await.unwrap();
        let actions = std::iter::from_fn(|| Some(events.try_recv().ok()?.action.name()));
        let actions: Vec<_> = actions
            .filter(|name| name == "start" || name == "die")
            .collect();
        assert!(
            actions.len() >= 30 && actions.chunks(2).all(|run| run == ["start", "die"]),
            "{actions:?}"
        );
        assert_eq!(engine.supervisor().list().await.unwrap(), []);
    });
}

#[tokio::test]
async fn a_restart_that_fails_is_tried_again() {
    let host = Host::new().await;
    let engine = host.engine();
    let config = ContainerConfig {
        restart: RestartPolicy::Always,
        ..host.shell(
            "a",
            "[ -e /ran ] && exec sleep 1000; touch /ran; rm /bin/sh",
        )
    };
    let id = engine.create(config).await.unwrap();
    engine.start("a").await.unwrap();
    let state = || engine.inspect("a").unwrap().state;
    eventually("a failed start", || state().failed_starts > 0).await;
    assert_eq!((state().name(), state().exit_code), ("restarting", 127));
    std::fs::remove_file(host.path("data/rootfs").join(id).join("upper/bin/sh")).unwrap();
    eventually("the second run", || state().is_in(2)).await;
}

#[tokio::test]
async fn auto_remove_containers_are_removed_after_a_power_loss() {
    let mut host = Host::new().await;
    let mut id = String::new();
    for name in ["whole", "cut"] {
        let config = ContainerConfig {
            auto_remove: true,
            ..host.shell(name, "sleep 1000")
        };
        id = host.engine().create(config).await.unwrap();
        assert_eq!(
            host.engine().start(name).await.unwrap().state.phase,
            Phase::Running
        );
    }
    host.power_loss().await;
    std::fs::write(host.path("data/containers").join(id).join("record"), "").unwrap();
    host.open().await;
    assert!(host.engine().list().is_empty() && host.engine().unreadable().is_empty());
    assert!(host.names_in("containers").is_empty() && host.names_in("rootfs").is_empty());
}

#[tokio::test]
async fn an_interrupted_removal_deletes_volumes_only_if_requested() {
    let mut host = Host::new().await;
    host.import("keeps:1", &["VOLUME /data"]).await;
    for (mark, left) in [("removed", 0), ("removed-alone", 1)] {
        let config = ContainerConfig {
            image: "keeps:1".into(),
            ..host.shell("a", "true")
        };
        let id = host.engine().create(config).await.unwrap();
        host.close();
        let directory = host.path("data/containers").join(id);
        std::fs::rename(&directory, directory.with_extension(mark)).unwrap();
        host.open().await;
        assert!(host.names_in("containers").is_empty());
        assert_eq!(host.engine().volumes().len(), left);
    }
}

#[tokio::test]
async fn a_volume_without_a_record_is_removed_only_if_empty() {
    let mut host = Host::new().await;
    host.close();
    for made in ["begun", "empty/_data", "full/_data/kept"] {
        std::fs::create_dir_all(host.path("data/volumes").join(made)).unwrap();
    }
    std::fs::write(host.path("data/volumes/empty/volume.json.new"), "{").unwrap();
    host.open().await;
    assert_eq!(host.names_in("volumes"), ["full".to_owned()].into());
}

/// Stops the threads before dropping the host. Otherwise a task that holds the engine would replace the killed
/// supervisor.
fn on_threads(test: impl AsyncFnOnce(&Host)) {
    let host;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    host = runtime.block_on(Host::new());
    runtime.block_on(test(&host));
}
