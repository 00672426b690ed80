//! Volumes with a lease, and their writers.

use crate::snapshots::{SmallDisk, writer};
use crate::support::Host;
use engine::contents::VolumeImport;
use engine::{
    ContainerConfig, HealthConfig, Lease, RestartPolicy, StartError, State, StopOptions,
    VolumeRequest, boot_time,
};
use futures_util::future::join_all;
use rustix::mount::MountFlags;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;
use test_support::{eventually, in_time};

const SHORT: Duration = Duration::from_millis(500);
/// Longer than any test.
const LONG: Duration = Duration::from_secs(3000);
const SIGUSR1: i32 = 10;
/// Says so if it runs after a signal.
const SCRIPT: &str = "trap 'echo ran; exit' TERM USR1; echo >/data/ready; sleep 1000 & wait";

async fn set(host: &Host, lease: Lease) {
    in_time("the change", host.engine().set_lease("data", lease))
        .await
        .unwrap();
}

async fn grant(host: &Host, left: Duration) {
    set(host, Lease::Until(boot_time() + left)).await;
}

fn state(host: &Host, id: &str) -> State {
    host.engine().inspect(id).unwrap().state
}

fn leased(host: &Host) -> Vec<String> {
    host.engine().leased_volumes().unwrap()
}

async fn created(host: &Host, name: &str) -> String {
    host.engine()
        .create(writer(host, name, "data", SCRIPT))
        .await
        .unwrap()
}

async fn with_writer(edit: impl FnOnce(&mut ContainerConfig)) -> (Host, String) {
    let host = Host::new().await;
    let mut config = writer(&host, "writer", "data", SCRIPT);
    edit(&mut config);
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
    let ready = host.path("data/volumes/data/_data/ready");
    eventually("it is ready", || ready.exists()).await;
    (host, id)
}

async fn assert_killed(host: &Host, id: &str) {
    let state = state(host, id);
    assert_eq!((state.is_up(), state.exit_code, state.run), (false, 137, 1));
    assert_eq!(state.reason(), "");
    assert_eq!(host.output(id).await, "");
}

#[tokio::test]
async fn writers_are_paused_without_a_daemon_and_stay_so_under_the_next() {
    let (mut host, id) = with_writer(|_| ()).await;
    let mut reader = writer(&host, "reader", "data", "exec sleep 1000");
    reader.mounts[0].read_only = true;
    let reader = host.engine().create(reader).await.unwrap();
    host.engine().start(&reader).await.unwrap();
    grant(&host, SHORT).await;
    host.close();
    eventually("the deadline", || host.is_frozen(&id)).await;
    host.open().await;
    assert_eq!(leased(&host), ["data"]);
    host.engine()
        .commit(&id, Default::default(), true)
        .await
        .unwrap();
    assert!(host.is_frozen(&id) && !host.is_frozen(&reader));
    eventually("it is shown", || state(&host, &id).name() == "paused").await;
    assert!(state(&host, &id).reason().contains("lease"));
    assert_eq!(state(&host, &reader).name(), "running");
    let refusal = host.engine().unpause(&id).await.unwrap_err().to_string();
    assert!(
        refusal.contains("stays paused, because the lease"),
        "{refusal}"
    );
    let options = StopOptions {
        signal: Some(SIGUSR1),
        timeout: Some(LONG),
    };
    in_time("the stop", host.engine().stop_with(&id, options))
        .await
        .unwrap();
    assert_killed(&host, &id).await;
}

#[tokio::test]
async fn after_a_reboot_a_start_waits_for_the_lease() {
    let (mut host, id) = with_writer(|it| it.restart = RestartPolicy::Always).await;
    let other = created(&host, "other").await;
    grant(&host, LONG).await;
    host.power_loss().await;
    host.open().await;
    tokio::time::pause();
    let error = host.engine().start(&other).await.unwrap_err();
    tokio::time::resume();
    assert!(matches!(error, StartError::NoLease(_)), "{error}");
    assert_eq!(state(&host, &id).run, 1);
    let (started, ()) = tokio::join!(host.engine().start(&other), async {
        grant(&host, Duration::ZERO).await;
        grant(&host, LONG).await;
        grant(&host, Duration::ZERO).await;
    });
    started.unwrap();
    eventually("the restart", || state(&host, &id).is_in(2)).await;
}

#[tokio::test]
async fn starts_around_the_first_lease_have_its_deadline() {
    let host = Host::new().await;
    let ids = join_all(["w1", "w2", "w3", "w4"].map(|name| created(&host, name))).await;
    let racing = join_all(ids[1..].iter().map(|id| host.engine().start(id)));
    let (racing, later) = tokio::join!(racing, async {
        grant(&host, SHORT * 4).await;
        host.engine().start(&ids[0]).await
    });
    for (id, started) in ids.iter().zip([later].into_iter().chain(racing)) {
        match started {
            Ok(_) => eventually("the deadline", || host.is_frozen(id)).await,
            // A busy machine may need longer than the lease.
            Err(error) => assert!(matches!(error, StartError::NoLease(_)), "{error}"),
        }
    }
    set(&host, Lease::Unlimited).await;
    assert!(leased(&host).is_empty() && !ids.iter().any(|id| host.is_frozen(id)));
    eventually("none is shown as paused", || {
        !ids.iter().any(|id| state(&host, id).is_shown_as_paused())
    })
    .await;
}

#[tokio::test]
async fn a_revocation_kills_writers_and_ends_their_restarts() {
    let (host, id) = with_writer(|it| it.restart = RestartPolicy::Always).await;
    let other = created(&host, "other").await;
    grant(&host, Duration::ZERO).await;
    host.engine().kill(&id, SIGUSR1).await.unwrap();
    let (waited, ()) = tokio::join!(host.engine().start(&other), set(&host, Lease::Revoked));
    assert!(matches!(waited, Err(StartError::Failed { .. })));
    assert_killed(&host, &id).await;
    assert!(leased(&host).is_empty());
    for lease in [Lease::Revoked, Lease::Unlimited] {
        host.engine().set_lease("missing", lease).await.unwrap();
    }
    let missing = host.engine().set_lease("missing", Lease::Until(LONG)).await;
    assert_eq!(missing.unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test]
async fn writers_of_a_retired_copy_stay_paused_until_the_revocation() {
    let (mut host, id) = with_writer(|_| ()).await;
    host.engine().mark_volume("data", "mark").unwrap();
    grant(&host, Duration::ZERO).await;
    host.engine().kill(&id, SIGUSR1).await.unwrap();
    assert!(host.engine().retire_volume("data", "mark", "old").unwrap());
    assert!(leased(&host).is_empty());
    for volume in ["old", "data"] {
        let (state, _) = host
            .run(writer(&host, volume, volume, "echo >/data/new"))
            .await;
        assert_eq!(state.exit_code, 0);
    }
    host.close();
    host.open().await;
    grant(&host, LONG).await;
    set(&host, Lease::Unlimited).await;
    assert!(host.is_frozen(&id));
    set(&host, Lease::Revoked).await;
    assert_killed(&host, &id).await;
}

#[tokio::test]
async fn in_a_swarm_only_an_import_with_a_new_mark_replaces_a_leased_volume() {
    let host = Host::new().await;
    let import = |mark: Option<&str>| {
        let how = VolumeImport {
            force: true,
            mark: mark.map(Into::into),
            is_in_swarm: true,
            ..VolumeImport::default()
        };
        let tar = fs::File::open(host.path("image.tar")).unwrap();
        host.engine().import_volume("data", how, tar)
    };
    import(Some("old")).await.unwrap();
    import(None).await.unwrap();
    let rows = host.path("data/volumes/data/_data/rows");
    fs::write(&rows, "kept").unwrap();
    grant(&host, LONG).await;
    for mark in [None, Some("old")] {
        let error = import(mark).await.unwrap_err().to_string();
        assert!(error.contains("without --no-claim"), "{error}");
        assert_eq!(fs::read(&rows).unwrap(), b"kept");
        assert_eq!(leased(&host), ["data"]);
    }
    import(Some("new")).await.unwrap();
    assert!(!rows.exists());
}

#[tokio::test]
async fn a_new_volume_has_nothing_of_an_earlier_lease() {
    let host = Host::new().await;
    let request = VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    };
    host.engine().create_volume(request).await.unwrap();
    grant(&host, LONG).await;
    let tar = fs::File::open(host.path("image.tar")).unwrap();
    host.engine()
        .import_volume("data", VolumeImport::default(), tar)
        .await
        .unwrap();
    assert!(leased(&host).is_empty());
    grant(&host, LONG).await;
    host.engine().remove_volume("data", false).await.unwrap();
    let id = created(&host, "writer").await;
    host.engine().start(&id).await.unwrap();
    grant(&host, Duration::ZERO).await;
    assert!(host.is_frozen(&id));
}

#[tokio::test]
async fn a_lease_needs_no_free_space() {
    let host = Host::new().await;
    let disk = SmallDisk(host.path("data/volumes"));
    rustix::mount::mount("tmpfs", &disk.0, "tmpfs", MountFlags::empty(), c"size=64k").unwrap();
    let id = created(&host, "writer").await;
    host.engine().start(&id).await.unwrap();
    fs::write(disk.0.join("other"), vec![1; 64 << 10]).unwrap_err();
    grant(&host, Duration::ZERO).await;
    assert!(host.is_frozen(&id));
    grant(&host, LONG).await;
    assert!(!host.is_frozen(&id) && leased(&host) == ["data"]);
}

#[tokio::test]
async fn a_probe_is_repeated_after_an_expiry() {
    let host = Host::new().await;
    let id = crate::snapshots::probed_writer(&host).await;
    grant(&host, Duration::ZERO).await;
    grant(&host, LONG).await;
    crate::snapshots::assert_probe_is_repeated(&host, &id).await;
}

#[tokio::test]
async fn the_start_period_excludes_paused_time() {
    let (period, begun) = (SHORT * 4, boot_time());
    let check = HealthConfig {
        test: vec!["CMD".into(), "false".into()],
        interval: SHORT,
        start_interval: SHORT / 5,
        start_period: period,
        ..HealthConfig::default()
    };
    let (host, id) = with_writer(|it| it.healthcheck = Some(check)).await;
    grant(&host, Duration::ZERO).await;
    tokio::time::sleep(period).await;
    let health = || state(&host, &id).health.unwrap();
    let before = health().log;
    grant(&host, LONG).await;
    eventually("the next probe", || health().log != before).await;
    // On a busy machine, it may really have run for that long.
    assert!(health().failing_streak == 0 || boot_time() - begun >= period * 2);
}
