//! What commits wait for, with a standby at a distance.

use crate::alone::{blocked, ends};
use crate::rig::{Rig, until};
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};
use volume_fs::Status;

/// The standby's end of a connection whose changes and answers take so long.
pub(crate) fn delayed(server: UnixStream, changes: Duration, answers: Duration) -> UnixStream {
    if changes.is_zero() && answers.is_zero() {
        return server;
    }
    let (standby, near) = UnixStream::pair().unwrap();
    relay(
        server.try_clone().unwrap(),
        near.try_clone().unwrap(),
        changes,
    );
    relay(near, server, answers);
    standby
}

fn relay(mut from: UnixStream, mut to: UnixStream, delay: Duration) {
    let (sender, pieces) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            drop(sender.send((Instant::now() + delay, buffer[..length].to_vec())));
        }
    });
    thread::spawn(move || {
        for (due, bytes) in pieces {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            drop(to.write_all(&bytes));
        }
        to.shutdown(Shutdown::Both)
    });
}

pub(crate) fn status(rig: &Rig) -> Status {
    rig.server.exchange(None).unwrap().unwrap()
}

fn round_trips(rig: &Rig, script: &str) -> u64 {
    let before = status(rig).waits.round_trips;
    rig.sh(&format!("cd mount; {script}"));
    status(rig).waits.round_trips - before
}

#[test]
fn only_a_file_that_has_changed_since_its_sync_costs_a_round_trip() {
    let mut rig = Rig::new(
        "mount -t tmpfs none content; cd content; mkdir a b; seq 1000 | xargs touch; ln 9 a/link",
    );
    rig.delay = Duration::from_millis(20);
    rig.connect();
    rig.lists(1);
    for (change, expected) in [
        ("true", 0),
        ("echo more >>1", 1),
        ("truncate -s 9 2; chmod 600 3; fallocate -l 9 4", 3),
        ("echo more >>5; sync -d 5; sync -d 5", 2),
        ("touch a/new", 2),
        ("mv a/new b", 3),
        ("ln 6 b/link", 2),
        ("mv b/new b/link", 3),
        ("echo more >>a/link; rm a/link", 2),
        (
            "/usr/bin/python3 -c \"import mmap, os; mmap.mmap(os.open('1', os.O_RDWR), 0)[0] = 1\"",
            1,
        ),
    ] {
        let all = "find . -exec sync {} +";
        let script = format!("{change}; {all}");
        assert_eq!(round_trips(&rig, &script), expected, "{change}");
        assert_eq!(round_trips(&rig, all), 0, "{change}");
    }
    rig.assert_equal();
    rig.disconnect(true).unwrap();
    rig.sh("sync mount/*");
}

#[test]
fn a_sync_of_an_unchanged_file_waits_for_an_earlier_one_and_for_a_standby_that_is_unknown() {
    let mut rig = Rig::new("mount -t tmpfs none content; touch content/file");
    rig.connect();
    rig.lists(1);
    rig.sh("echo more >mount/file");
    rig.disconnect(true).unwrap();
    let mut first = blocked(&rig, "sync mount/file");
    until("it counts as held", || status(&rig).holds_writers);
    first.kill().unwrap();
    ends(first);
    let second = blocked(&rig, "sync mount/file");
    rig.connect();
    assert!(ends(second).success());
    rig.disconnect(false).unwrap();
    rig.server.stop().unwrap();
    rig.start();
    rig.lists(1);
    let third = blocked(&rig, "sync mount/file");
    rig.lists(0);
    assert!(ends(third).success());
}

#[test]
fn commits_go_on_without_a_standby_that_stays_slow() {
    let mut rig = Rig::new("mount -t tmpfs none content");
    rig.delay = Duration::from_millis(1300);
    rig.connect();
    rig.lists(1);
    let writer =
        rig.spawn("until [ -e done ]; do echo row >mount/file; sync mount/file; sleep 0.05; done");
    until("it counts as slow", || status(&rig).has_slow_standby);
    rig.lists(0);
    let before = status(&rig).waits;
    assert!(before.standby > Duration::from_secs(5) && before.standby > 10 * before.disk);
    until("commits go on", || {
        status(&rig).waits.commits > before.commits + 20
    });
    rig.sh("touch done");
    assert!(ends(writer).success());
    rig.assert_equal();
    let after = status(&rig);
    assert!(after.request.is_none() && after.waits.standby == before.standby);
}
