//! Standby copies between two engines.

use crate::snapshots::{SmallDisk, writer};
use crate::support::Host;
use engine::{RoundOptions, StandbyCopy, StandbySource, Transfer, VolumeMark, VolumeRequest};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{fs, path::PathBuf};
use test_support::{eventually, in_time};
use tokio::task::{JoinHandle, spawn_blocking};

const LONG: Duration = Duration::from_secs(3600);

fn names() -> Vec<String> {
    vec!["logs".into(), "data".into()]
}

pub(crate) fn file(host: &Host, volume: &str) -> PathBuf {
    host.path(&format!("data/volumes/{volume}/_data/file"))
}

fn request(name: &str) -> VolumeRequest {
    VolumeRequest {
        name: name.into(),
        labels: [("of".into(), name.into())].into(),
        ..VolumeRequest::default()
    }
}

pub(crate) fn fresh() -> RoundOptions {
    RoundOptions {
        max_pause: Duration::from_secs(300),
        max_age: Duration::ZERO,
        term: "term".into(),
        is_last: false,
        has_stopped: false,
    }
}

fn recent() -> RoundOptions {
    RoundOptions {
        max_age: LONG,
        ..fresh()
    }
}

fn copies(host: &Host) -> Vec<StandbyCopy> {
    host.engine().standby_copies().unwrap()
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T, impl ToString>, part: &str) {
    let text = result.err().expect("an error").to_string();
    assert!(text.contains(part), "{text}");
}

/// A primary whose volumes each have a file with their name, and a standby.
pub(crate) async fn hosts() -> (Host, Host, StandbySource) {
    let (from, to) = (Host::new().await, Host::new().await);
    for name in names() {
        from.engine().create_volume(request(&name)).await.unwrap();
        from.engine().mark_volume(&name, "old").unwrap();
        (from.engine().record_chain(&name, "old", &["older".into()])).unwrap();
        fs::write(file(&from, &name), &name).unwrap();
    }
    let source = from.engine().standby_source(names());
    (from, to, source)
}

/// Returns the bytes that were sent.
fn receive(to: &Host, id: &'static str, socket: UnixStream) -> JoinHandle<io::Result<u64>> {
    let (engine, transfer) = (to.engine().clone(), Arc::<Transfer>::default());
    spawn_blocking(move || {
        engine.receive_round(id, &names(), socket, Arc::clone(&transfer))?;
        Ok(transfer.bytes.load(Relaxed))
    })
}

pub(crate) async fn round(
    source: &StandbySource,
    to: &Host,
    id: &'static str,
    options: RoundOptions,
) -> io::Result<u64> {
    let (ours, theirs) = UnixStream::pair()?;
    let received = receive(to, id, ours);
    let served = in_time("the round", source.serve(theirs, options)).await;
    let received = received.await?;
    assert_eq!(served.is_ok(), received.is_ok(), "{served:?} {received:?}");
    received
}

/// A round that stands still after its snapshot, until the result is awaited.
async fn stalled(
    source: &StandbySource,
    to: &Host,
    options: RoundOptions,
) -> impl Future<Output = io::Result<u64>> + use<> {
    let ((ours, mut near), (mut far, theirs)) =
        (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
    tokio::spawn(source.serve(theirs, options));
    let received = receive(to, "slow", ours);
    let relay = |mut from: UnixStream, mut to: UnixStream| {
        std::thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(std::net::Shutdown::Write)
        })
    };
    relay(far.try_clone().unwrap(), near.try_clone().unwrap());
    let asked = spawn_blocking(move || {
        let mut number = [0; 8];
        near.read_exact(&mut number).unwrap();
        far.write_all(&number).unwrap();
        near.read_exact(&mut number).unwrap();
        (near, far, number)
    });
    let (near, mut far, number) = in_time("the first request", asked).await.unwrap();
    async move {
        let _ = far.write_all(&number);
        relay(near, far);
        in_time("the round", received).await?
    }
}

#[tokio::test]
async fn a_standby_is_reserved_and_installed_through_restarts() {
    let (from, mut to, source) = hosts().await;
    let config = writer(&from, "writer", "data", "exec sleep 1000");
    let id = from.engine().create(config).await.unwrap();
    from.engine().start(&id).await.unwrap();
    assert_fails(
        round(&source, &to, "../one", fresh()).await,
        "not a valid ID",
    );
    let other = from.engine().standby_source(vec!["data".into()]);
    assert_fails(round(&other, &to, "one", fresh()).await, "other volumes");
    assert!(copies(&to)[0].snapshot.is_none());
    assert_fails(
        to.engine()
            .reserve_standby("one", "new", &Default::default()),
        "no complete copy",
    );

    assert_eq!(round(&source, &to, "one", fresh()).await.unwrap(), 8);
    let taken = Instant::now();
    fs::write(file(&from, "data"), "later").unwrap();
    assert_eq!(round(&source, &to, "one", recent()).await.unwrap(), 0);
    let (least, snapshot) = (taken.elapsed(), copies(&to).remove(0).snapshot.unwrap());
    assert!((least..LONG).contains(&snapshot.age), "{snapshot:?}");
    assert_eq!((&*snapshot.term, snapshot.bytes), ("term", 8));

    to.engine()
        .reserve_standby("one", "first", &Default::default())
        .unwrap();
    to.engine().release_standby("one", "other").unwrap();
    assert_fails(round(&source, &to, "one", fresh()).await, "reserved");
    to.engine().release_standby("one", "first").unwrap();
    assert_eq!(round(&source, &to, "one", fresh()).await.unwrap(), 5);
    drop((source, other));
    eventually("the snapshots are deleted", || {
        from.names_in("snapshots").is_empty()
    })
    .await;

    to.engine().create_volume(request("data")).await.unwrap();
    to.engine().mark_volume("data", "earlier").unwrap();
    to.engine()
        .reserve_standby("one", "first", &Default::default())
        .unwrap();
    to.engine()
        .reserve_standby("one", "new", &Default::default())
        .unwrap();
    assert_fails(
        to.engine().create_volume(request("logs")).await,
        "being moved",
    );
    to.engine().discard_copy("new", "data").unwrap();
    to.engine().install_copy("first", "data").unwrap();
    assert!(!to.engine().has_copy("first", "data").unwrap());
    to.engine().install_copy("new", "data").unwrap();
    assert_eq!(file(&to, "data").metadata().unwrap().nlink(), 1);
    to.close();
    to.open().await;
    let engine = to.engine();
    assert_fails(engine.release_standby("one", "new"), "must be completed");
    assert_fails(
        engine.reserve_standby("one", "other", &Default::default()),
        "must be completed",
    );
    engine
        .reserve_standby("one", "new", &Default::default())
        .unwrap();
    for (name, text) in [("data", "later"), ("logs", "logs")] {
        assert!(engine.has_copy("new", name).unwrap());
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| engine.install_copy("new", name).unwrap());
            }
        });
        assert_eq!(fs::read_to_string(file(&to, name)).unwrap(), text);
        assert_eq!(
            engine.volume_mark(name).unwrap(),
            VolumeMark::Marked("new".into())
        );
        assert_eq!(
            engine.volume(name).unwrap().volume.labels,
            request(name).labels
        );
    }
    assert!(to.names_in("standbys").is_empty());
}

#[tokio::test]
async fn a_complete_copy_is_retired_and_a_damaged_one_is_left_alone() {
    let (_from, to, source) = hosts().await;
    for id in ["damaged", "whole"] {
        round(&source, &to, id, recent()).await.unwrap();
    }
    let closed = UnixStream::pair().unwrap().0;
    assert_fails(receive(&to, "empty", closed).await.unwrap(), "was lost");
    let record = to.path("data/standbys/damaged/standby.json");
    fs::write(
        &record,
        fs::read_to_string(&record).unwrap().replace("logs", "lags"),
    )
    .unwrap();
    assert_eq!(copies(&to).len(), 2);
    assert_fails(to.engine().retire_standby("damaged"), "is damaged");
    let before = to.engine().volume_copies().unwrap();
    for id in ["empty", "whole", "whole"] {
        to.engine().retire_standby(id).unwrap();
    }
    let retired = to.engine().volume_copies().unwrap();
    assert_eq!((retired.len(), &retired), (2, &before));
    for copy in retired {
        assert_eq!(
            copy.name,
            model::volume::moves::retired_name(&copy.volume, "whole")
        );
        assert_eq!(
            fs::read_to_string(file(&to, &copy.name)).unwrap(),
            copy.volume
        );
        assert_eq!(copy.source(), Some("old"));
        assert_eq!(copy.follows, ["older"]);
    }
    assert!(record.exists());
    to.engine().remove_standby("damaged").unwrap();
    assert!(to.names_in("standbys").is_empty());
}

#[tokio::test]
async fn a_damaged_copy_is_reported_until_a_round_and_retired_with_what_is_left() {
    let (_from, mut to, source) = hosts().await;
    let remove_data = |to: &Host| {
        let files = fs::read_dir(to.path("data/standbys/one/files")).unwrap();
        let mut paths = files.map(|it| it.unwrap().path());
        fs::remove_file(paths.find(|it| fs::read(it).unwrap() == b"data").unwrap()).unwrap();
    };
    round(&source, &to, "one", fresh()).await.unwrap();
    remove_data(&to);
    let step = to
        .engine()
        .read_back_standby("one", &mut Default::default());
    assert!(step.unwrap().is_damaged);
    to.close();
    to.open().await;
    let copy = copies(&to).remove(0);
    assert!(copy.snapshot.is_none());
    assert_eq!(
        copy.damage.unwrap(),
        "the file /file is missing or has changed"
    );
    assert_fails(
        to.engine()
            .reserve_standby("one", "new", &Default::default()),
        "is damaged",
    );
    assert_eq!(round(&source, &to, "one", fresh()).await.unwrap(), 4);
    let copy = copies(&to).remove(0);
    assert!(copy.snapshot.is_some() && copy.damage.is_none());

    to.engine()
        .reserve_standby("one", "first", &Default::default())
        .unwrap();
    remove_data(&to);
    assert_fails(
        to.engine()
            .reserve_standby("one", "second", &Default::default()),
        "is damaged",
    );
    to.engine().retire_standby("one").unwrap();
    let [data, logs] = ["data", "logs"].map(|it| model::volume::moves::retired_name(it, "one"));
    assert_eq!(fs::read(file(&to, &logs)).unwrap(), b"logs");
    assert!(!file(&to, &data).exists());
    let labels = to.engine().volume(&data).unwrap().volume.labels;
    assert!(labels["starling.damaged"].contains("/file"));
}

#[tokio::test]
async fn a_damaged_snapshot_fails_one_round_and_is_replaced() {
    let (from, to, source) = hosts().await;
    round(&source, &to, "one", fresh()).await.unwrap();
    let name = from.names_in("snapshots").pop_first().unwrap();
    fs::write(
        from.path(&format!("data/snapshots/{name}/data/_data/file")),
        "daft",
    )
    .unwrap();
    assert_fails(round(&source, &to, "two", recent()).await, "was damaged");
    round(&source, &to, "two", recent()).await.unwrap();
    to.engine()
        .reserve_standby("two", "new", &Default::default())
        .unwrap();
    to.engine().install_copy("new", "data").unwrap();
    assert_eq!(fs::read(file(&to, "data")).unwrap(), b"data");
}

#[tokio::test]
async fn a_last_round_needs_volumes_that_are_leaving_throughout() {
    let (from, to, source) = hosts().await;
    let last = || RoundOptions {
        is_last: true,
        ..recent()
    };
    let leave = |name| from.engine().prepare_leaving(name, true).unwrap();
    leave("data");
    assert_fails(round(&source, &to, "slow", last()).await, "logs was open");
    leave("logs");
    let slow = stalled(&source, &to, last()).await;
    from.engine().cancel_leaving("data", "old").unwrap();
    fs::write(file(&from, "data"), "later").unwrap();
    leave("data");
    assert_fails(slow.await, "data was open");
    assert!(copies(&to)[0].snapshot.is_none());
    assert_eq!(round(&source, &to, "slow", last()).await.unwrap(), 5);
}

#[tokio::test]
async fn a_volume_that_was_replaced_is_not_committed() {
    let (from, to, source) = hosts().await;
    let slow = stalled(&source, &to, fresh()).await;
    from.engine()
        .retire_volume("data", "old", "former")
        .unwrap();
    from.engine().create_volume(request("data")).await.unwrap();
    assert_fails(slow.await, "removed or replaced");
    assert!(copies(&to)[0].snapshot.is_none());
}

#[tokio::test]
async fn a_slow_standby_holds_up_no_other() {
    let (from, to, source) = hosts().await;
    let disk = SmallDisk(from.path("data/snapshots"));
    fs::create_dir(&disk.0).unwrap();
    rustix::mount::mount(
        "tmpfs",
        &disk.0,
        "tmpfs",
        rustix::mount::MountFlags::empty(),
        c"size=2m",
    )
    .unwrap();
    let slow = stalled(&source, &to, fresh()).await;
    fs::write(file(&from, "data"), "later").unwrap();
    assert_eq!(round(&source, &to, "quick", fresh()).await.unwrap(), 9);
    assert_eq!(slow.await.unwrap(), 8);

    // The disk has room for only one snapshot of this size.
    let source = from.engine().standby_source(names());
    fs::write(file(&from, "data"), vec![1; 1 << 20]).unwrap();
    let slow = stalled(&source, &to, fresh()).await;
    fs::write(file(&from, "data"), vec![2; 1 << 20]).unwrap();
    assert_eq!(
        round(&source, &to, "quick", fresh()).await.unwrap(),
        1 << 20
    );
    assert_fails(slow.await, "make room");
}

#[tokio::test]
async fn a_dropped_round_or_a_missed_deadline_costs_no_new_mirror() {
    let (from, to, source) = hosts().await;
    let config = writer(&from, "writer", "data", "exec sleep 1000");
    let id = from.engine().create(config).await.unwrap();
    from.engine().start(&id).await.unwrap();
    round(&source, &to, "one", fresh()).await.unwrap();
    let mirrors = from.names_in("snapshots");

    let (mut ours, theirs) = UnixStream::pair().unwrap();
    assert!(futures_util::FutureExt::now_or_never(source.serve(theirs, fresh())).is_none());
    ours.set_read_timeout(Some(test_support::DEADLINE)).unwrap();
    assert_eq!(ours.read(&mut [0]).unwrap(), 0);

    fs::write(file(&from, "data"), vec![1; 16 << 20]).unwrap();
    let mut options = RoundOptions {
        max_pause: Duration::from_millis(1),
        ..fresh()
    };
    while let Err(error) = round(&source, &to, "one", options.clone()).await {
        assert!(options.max_pause < test_support::DEADLINE, "{error}");
        options.max_pause *= 3;
    }
    assert_eq!(from.names_in("snapshots"), mirrors);
    assert_eq!(
        copies(&to).remove(0).snapshot.unwrap().bytes,
        (16 << 20) + 4
    );
}

#[tokio::test]
async fn only_a_damaged_record_of_a_whole_synchronous_copy_is_replaced_and_its_files_stay() {
    let host = Host::new().await;
    let (socket, _) = UnixStream::pair().unwrap();
    host.engine()
        .receive_stream("s", &names(), "data", &socket, &|| ())
        .unwrap();
    let record = host.path("data/standbys/s/standby.json");
    let is_kept = |content: &[u8]| {
        fs::write(&record, content).unwrap();
        host.engine().replace_damaged_record("s", &names()).unwrap();
        fs::read(&record).unwrap() == content
    };
    assert!(is_kept(&fs::read(&record).unwrap()) && is_kept(br#"{"format":3}"#));
    assert!(!is_kept(b"") && !is_kept(b"\xff") && !is_kept(br#"{"format":2}"#));
    fs::remove_dir(host.path("data/standbys/s/trees/logs")).unwrap();
    assert!(is_kept(b""), "it may be partly installed");
    assert_fails(host.engine().check_can_vacate("data"), "is damaged");
    for name in names() {
        fs::create_dir_all(host.path(&format!("data/standbys/s/trees/{name}/_data/kept"))).unwrap();
    }
    assert!(!is_kept(b""));
    host.engine().retire_standby("s").unwrap();
    let retired = host.engine().volumes().into_iter();
    assert_eq!(
        retired
            .filter(|it| it.volume.mountpoint.join("kept").exists())
            .count(),
        2
    );
}

/// Makes the copy synchronous, with a stream that ends at once.
pub(crate) fn begin_stream(to: &Host, id: &str) {
    let (socket, _) = UnixStream::pair().unwrap();
    let received = to
        .engine()
        .receive_stream(id, &names(), "data", &socket, &|| ());
    received.unwrap();
}

#[tokio::test]
async fn a_copy_stays_complete_while_it_changes_between_rounds_and_streams() {
    let (from, to, source) = hosts().await;
    let is_complete = || copies(&to)[0].snapshot.is_some();
    round(&source, &to, "slow", fresh()).await.unwrap();
    begin_stream(&to, "slow");
    assert!(is_complete());
    let names = to.names_in("standbys/slow");
    assert_eq!(names, ["standby.json".into(), "trees".into()].into());
    let streamed = to.path("data/standbys/slow/trees/data/_data/file");
    assert_eq!(fs::read(&streamed).unwrap(), b"data");

    fs::write(file(&from, "data"), "later").unwrap();
    let slow = stalled(&source, &to, fresh()).await;
    assert!(is_complete());
    assert_eq!(fs::read(&streamed).unwrap(), b"data");
    slow.await.unwrap();
    assert!(is_complete() && !streamed.try_exists().unwrap());
    assert_eq!(round(&source, &to, "slow", fresh()).await.unwrap(), 0);

    begin_stream(&to, "slow");
    to.engine().reserve_for_failover("slow", "new").unwrap();
    to.engine().install_copy("new", "data").unwrap();
    assert_eq!(fs::read(file(&to, "data")).unwrap(), b"later");
}

#[tokio::test]
async fn a_synchronous_copy_that_is_damaged_never_becomes_the_volume() {
    let (_from, to, source) = hosts().await;
    round(&source, &to, "one", fresh()).await.unwrap();
    let files = fs::read_dir(to.path("data/standbys/one/files")).unwrap();
    let mut paths = files.map(|it| it.unwrap().path());
    fs::write(
        paths.find(|it| fs::read(it).unwrap() == b"data").unwrap(),
        "daft",
    )
    .unwrap();
    begin_stream(&to, "one");
    let copy = copies(&to).remove(0);
    assert!(copy.snapshot.is_none() && copy.damage.is_some());
    assert_fails(to.engine().reserve_for_failover("one", "new"), "is damaged");
    let for_move = to
        .engine()
        .reserve_standby("one", "new", &Default::default());
    assert_fails(for_move, "is damaged");
    to.engine().retire_standby("one").unwrap();
    let retired = model::volume::moves::retired_name("data", "one");
    let labels = to.engine().volume(&retired).unwrap().volume.labels;
    assert!(labels["starling.damaged"].contains("/file"));
}
