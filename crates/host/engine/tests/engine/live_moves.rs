//! A volume moves between two engines by rounds.

use crate::standbys::{assert_fails, file, hosts};
use crate::support::Host;
use engine::{IncomingCopy, MoveSource, Transfer, VolumeMark};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::net::Shutdown;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

const MIB: u64 = 1 << 20;

/// Runs `work` with a connection to a source that has just started. It breaks after `cut` bytes from the source.
fn connect<T>(from: &Host, cut: u64, work: impl FnOnce(&UnixStream) -> T) -> T {
    let ((ours, near), (far, theirs)) = (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
    let relay = |from: &UnixStream, mut to: &UnixStream, limit| {
        let _ = io::copy(&mut from.take(limit), &mut to);
        let _ = [from, to].map(|it| it.shutdown(Shutdown::Both));
    };
    let engine = from.engine();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            engine.serve_move("data", &mut MoveSource::default(), &theirs, || Ok(()))
        });
        scope.spawn(|| relay(&far, &near, cut));
        scope.spawn(|| relay(&near, &far, u64::MAX));
        let ours = ours;
        work(&ours)
    })
}

fn incoming(to: &Host) -> (IncomingCopy, Arc<Transfer>) {
    let transfer = Arc::<Transfer>::default();
    (
        to.engine().incoming_copy("move", "data", transfer.clone()),
        transfer,
    )
}

pub(crate) fn copy(from: &Host, copy: &IncomingCopy) -> io::Result<()> {
    connect(from, u64::MAX, |socket| copy.copy(socket, || false))
}

pub(crate) fn finish(from: &Host, copy: &IncomingCopy) -> io::Result<()> {
    connect(from, u64::MAX, |socket| copy.finish(socket))
}

fn leave(from: &Host) {
    from.engine().prepare_leaving("data", true).unwrap();
}

fn assert_installs(from: &Host, to: &Host) {
    to.engine().install_copy("move", "data").unwrap();
    assert!(fs::read(file(to, "data")).unwrap() == fs::read(file(from, "data")).unwrap());
    assert_eq!(file(to, "data").metadata().unwrap().nlink(), 1);
    assert_eq!(
        to.engine().volume_mark("data").unwrap(),
        VolumeMark::Marked("move".into())
    );
    assert_eq!(
        to.engine().volume("data").unwrap().volume.labels["of"],
        "data"
    );
    assert!(to.names_in("incoming").is_empty());
}

/// The temporary copy of the volume's only file.
fn stored(to: &Host) -> PathBuf {
    let name = to.names_in("incoming").pop_first().unwrap();
    let mut files = fs::read_dir(to.path(&format!("data/incoming/{name}/files"))).unwrap();
    files.next().unwrap().unwrap().path().with_extension("")
}

#[tokio::test]
async fn a_volume_moves_under_a_writer_and_without_a_snapshot() {
    let (from, to, _source) = hosts().await;
    fs::write(file(&from, "data"), vec![1; 6 * MIB as usize]).unwrap();
    let (path, is_done) = (file(&from, "data"), AtomicBool::new(false));
    let (incoming, transfer) = incoming(&to);
    connect(&from, u64::MAX, |socket| {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let table = File::options().write(true).open(&path).unwrap();
                for row in (0_u64..).take_while(|_| !is_done.load(Relaxed)) {
                    table
                        .write_all_at(&row.to_be_bytes(), row * 99_991 % (7 * MIB))
                        .unwrap();
                    fs::write(path.with_extension("new"), row.to_string()).unwrap();
                    fs::rename(path.with_extension("new"), path.with_extension("row")).unwrap();
                    std::thread::sleep(std::time::Duration::from_millis(1));
                }
            });
            let copied = incoming.copy(socket, || false);
            is_done.store(true, Relaxed);
            copied.unwrap();
        });
        assert!(transfer.total.load(Relaxed) >= 6 * MIB);
        assert!(!from.path("data/snapshots").exists());

        // Nothing takes it for a copy of the volume.
        let engine = to.engine();
        engine.install_copy("move", "data").unwrap();
        assert!(!engine.has_copy("move", "data").unwrap() && engine.volumes().is_empty());
        assert!(engine.standby_copies().unwrap().is_empty());
        assert!(engine.volume_copies().unwrap().is_empty());

        leave(&from);
        incoming.finish(socket).unwrap();
    });
    assert_installs(&from, &to);
    let row = |host| fs::read(file(host, "data").with_extension("row")).ok();
    assert_eq!(row(&to), row(&from));
}

#[tokio::test]
async fn a_move_resumes_after_broken_connections_and_restarts() {
    let (mut from, mut to, source) = hosts().await;
    drop(source);
    let mut received = 0;
    for (is_last, size) in [(false, 5 * MIB), (true, 8 * MIB)] {
        fs::write(file(&from, "data"), vec![1; size as usize]).unwrap();
        if is_last {
            leave(&from);
        }
        for cut in [MIB * 3 / 2, MIB, u64::MAX] {
            let (incoming, transfer) = incoming(&to);
            let result = connect(&from, cut, |socket| match is_last {
                true => incoming.finish(socket),
                false => incoming.copy(socket, || false),
            });
            let is_lost = |it: io::Error| {
                [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset].contains(&it.kind())
            };
            assert_eq!(result.err().map(is_lost), (cut != u64::MAX).then_some(true));
            received += transfer.bytes.load(Relaxed);
            drop(incoming);
            for host in [&mut from, &mut to] {
                host.close();
                host.open().await;
            }
        }
        assert_eq!(received, size, "no page has travelled twice");
    }
    assert_installs(&from, &to);
}

#[tokio::test]
async fn only_an_undisturbed_last_round_after_a_first_copy_is_sealed() {
    let (from, to, _source) = hosts().await;
    let (incoming, _) = incoming(&to);
    assert_fails(finish(&from, &incoming), "the first copy was lost");
    copy(&from, &incoming).unwrap();
    assert_fails(
        finish(&from, &incoming),
        "open to containers during the last copy",
    );

    // The source opens and closes the volume after its listing.
    leave(&from);
    let ((ours, mut near), (mut far, theirs)) =
        (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
    let engine = from.engine();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            engine.serve_move("data", &mut MoveSource::default(), &theirs, || Ok(()))
        });
        let (mut answers, mut back) = (far.try_clone().unwrap(), near.try_clone().unwrap());
        scope.spawn(move || io::copy(&mut answers, &mut back));
        scope.spawn(move || {
            io::copy(&mut (&near).take(8), &mut far).unwrap();
            let mut count = [0; 8];
            near.read_exact(&mut count).unwrap();
            engine.cancel_leaving("data", "old").unwrap();
            engine.prepare_leaving("data", true).unwrap();
            let _ = io::copy(&mut count.chain(&near), &mut far);
            far.shutdown(Shutdown::Both)
        });
        let ours = ours;
        assert_fails(
            incoming.finish(&ours),
            "open to containers during the last copy",
        );
    });
    assert!(!to.engine().has_copy("move", "data").unwrap());
    finish(&from, &incoming).unwrap();
    assert_installs(&from, &to);
}

#[tokio::test]
async fn a_temporary_copy_goes_with_its_move_and_a_sealed_one_only_on_an_order() {
    let (from, to, _source) = hosts().await;
    let engine = to.engine();
    let left = || {
        engine.discard_unused_incoming().unwrap();
        to.names_in("incoming").len()
    };
    let (first, _) = incoming(&to);
    copy(&from, &first).unwrap();
    assert_eq!(left(), 1);
    drop(first);
    assert_eq!(left(), 0);

    let (second, _) = incoming(&to);
    copy(&from, &second).unwrap();
    engine.discard_copy("move", "data").unwrap();
    assert_fails(copy(&from, &second), "canceled");
    assert!(to.names_in("incoming").is_empty());

    let (third, _) = incoming(&to);
    leave(&from);
    copy(&from, &third)
        .and_then(|()| finish(&from, &third))
        .unwrap();
    drop(third);
    assert!(left() == 1 && engine.has_copy("move", "data").unwrap());
    engine.discard_copy("move", "data").unwrap();
    assert_eq!(left(), 0);
}

#[tokio::test]
async fn what_a_program_changes_in_a_temporary_copy_is_repaired_and_what_the_disk_changes_fails_the_move()
 {
    let (from, to, _source) = hosts().await;
    leave(&from);
    let (incoming, _) = incoming(&to);
    let harm = |keeps_time| {
        let stored = File::options().write(true).open(stored(&to)).unwrap();
        let modified = stored.metadata().unwrap().modified().unwrap();
        stored.write_all_at(b"X", 0).unwrap();
        if keeps_time {
            stored.set_modified(modified).unwrap();
        }
    };
    // The second question comes between the first round and the reading.
    let questions = std::cell::Cell::new(0);
    let decay = || {
        if questions.replace(questions.get() + 1) == 1 {
            harm(true);
        }
        false
    };
    let copied = connect(&from, u64::MAX, |socket| incoming.copy(socket, decay));
    assert_fails(copied, "check that disk");
    incoming.discard().unwrap();

    copy(&from, &incoming).unwrap();
    harm(true);
    assert_fails(finish(&from, &incoming), "check that disk");
    assert!(!to.engine().has_copy("move", "data").unwrap());
    incoming.discard().unwrap();

    copy(&from, &incoming).unwrap();
    harm(false);
    finish(&from, &incoming).unwrap();
    assert_installs(&from, &to);
}
