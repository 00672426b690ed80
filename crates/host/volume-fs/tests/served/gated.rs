//! Output commit, with the test as the daemon. Its own network namespace counts as a member's.

use crate::alone::{blocked, ends};
use crate::rig::{Rig, until};
use crate::waits::status;
use sandbox::gate::{Marks, network_of};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use test_support::DEADLINE;
use volume_fs::{Progress, Replica, volume_key};

/// The time in which a record that nothing keeps back would be applied.
const GRACE: Duration = Duration::from_millis(200);

struct Gate {
    marks: Marks,
    path: PathBuf,
    progress: Arc<Progress>,
    _directory: tempfile::TempDir,
}

impl Gate {
    fn new() -> Gate {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("marks");
        let marks = Marks::create(&path).unwrap();
        marks.identify(
            marks.add_member().unwrap(),
            network_of("thread-self").unwrap(),
        );
        marks.allow(true);
        Gate {
            marks,
            path,
            progress: Arc::default(),
            _directory: directory,
        }
    }

    fn join(&self, rig: &Rig, name: &str) {
        self.marks.add_volume(volume_key(name)).unwrap();
        rig.server.join(&self.path, volume_key(name)).unwrap();
    }

    /// Gives the rig this standby, and puts it behind the gate.
    fn add(&self, rig: &mut Rig, name: &str, replica: Replica) {
        rig.replica = Some(replica.beside(&self.progress, name));
        rig.state.each_write = true;
        rig.connect();
        rig.lists(1);
        self.join(rig, name);
        self.settle();
    }

    fn volume(&self, name: &str, change_delay: Duration) -> Rig {
        let mut rig = Rig::new("true");
        rig.change_delay = change_delay;
        let replica = rig.new_replica();
        self.add(&mut rig, name, replica);
        rig
    }

    fn settle(&self) {
        assert!(self.marks.confirm_until(Instant::now() + DEADLINE));
        until("all standbys keep up", || self.marks.is_ready());
    }
}

#[test]
fn only_a_member_gets_early_answers_and_only_while_nothing_is_in_doubt() {
    let gate = Gate::new();
    let mut rig = gate.volume("a", Duration::from_millis(20));
    let early = |rig: &Rig, runner: &str| {
        let before = status(rig).waits.early;
        rig.sh(&format!(
            "{runner} sh -c 'echo 1 >>mount/file; sync mount/file'"
        ));
        status(rig).waits.early - before
    };
    assert!(early(&rig, "") > 0);
    gate.settle();
    assert_eq!(rig.sh("cat standby/content/file"), "1\n");
    assert_eq!(early(&rig, "unshare --net"), 0);
    gate.marks.set_lifted(0, true);
    let demands = gate.marks.demands().count();
    assert_eq!(early(&rig, ""), 0);
    assert_ne!(gate.marks.demands().count(), demands);
    gate.marks.set_lifted(0, false);
    rig.state.needs_standby = true;
    rig.lists(1);
    assert_eq!(early(&rig, ""), 0);
    rig.state.needs_standby = false;
    rig.lists(1);
    gate.progress.leave();
    until("the server knows", || !gate.marks.is_ready());
    assert_eq!(early(&rig, ""), 0);
    assert!(gate.marks.ticket().is_empty());
}

#[test]
fn a_broken_stream_makes_writers_wait_and_keeps_the_gate_open() {
    let gate = Gate::new();
    let mut rig = gate.volume("a", Duration::ZERO);
    rig.disconnect(true).unwrap();
    until("the server knows", || !gate.marks.is_ready());
    let writer = blocked(&rig, "mkdir mount/new");
    assert!(gate.marks.ticket().is_empty());
    rig.connect();
    assert!(ends(writer).success());
}

#[test]
fn a_row_never_reaches_the_standby_before_its_file() {
    let gate = Gate::new();
    let (files, rows) = (
        gate.volume("files", GRACE),
        gate.volume("rows", Duration::ZERO),
    );
    let [file, row] = [&files, &rows].map(|it| it.path("standby/content/new"));
    rows.sh(&format!(
        ": >{}; : >mount/new",
        files.path("mount/new").display()
    ));
    assert_eq!(status(&files).waits.early, 1);
    until("the standby has the row", || row.exists());
    assert!(file.exists());
}

#[test]
fn a_volume_that_goes_on_alone_keeps_no_other_waiting() {
    let gate = Gate::new();
    let (mut files, mut rows) = (
        gate.volume("files", GRACE * 3),
        gate.volume("rows", Duration::ZERO),
    );
    rows.sh(&format!(
        ": >{}; : >mount/new",
        files.path("mount/new").display()
    ));
    files.disconnect(true).unwrap();
    let row = rows.path("standby/content/new");
    if !files.path("standby/content/new").exists() {
        rows.await_end().unwrap();
        assert!(!row.exists() && !gate.marks.ticket().is_empty());
        files.lists(0);
        rows.connect();
    }
    until("the standby has the row", || row.exists());
    assert!(gate.marks.confirm_until(Instant::now() + DEADLINE));
}

#[test]
fn no_change_overtakes_a_sync_on_the_standby() {
    // The standby's disk is a volume too, whose syncs take as long as the test likes.
    let (gate, mut disk) = (Gate::new(), Rig::new("true"));
    disk.connect();
    disk.lists(1);
    let mut rig = Rig::new("true");
    gate.add(
        &mut rig,
        "a",
        Replica::new(disk.path("mount/content"), disk.path("mount/scratch")),
    );
    disk.assert_equal();
    disk.disconnect(true).unwrap();
    let (syncs, page) = (
        status(&disk).waits.round_trips,
        disk.path("content/content/page"),
    );
    let writer = rig.spawn("echo 1 >mount/log; sync mount/log; : >mount/page");
    until("the standby syncs", || {
        status(&disk).waits.round_trips > syncs
    });
    until("the page is written", || rig.path("content/page").exists());
    std::thread::sleep(GRACE);
    assert!(!page.exists() && !gate.marks.ticket().is_empty());
    disk.connect();
    assert!(ends(writer).success() && gate.marks.confirm_until(Instant::now() + DEADLINE));
    assert!(page.exists());
}

#[test]
fn a_new_server_begins_with_the_gate_closed() {
    let gate = Gate::new();
    let mut rig = gate.volume("a", Duration::ZERO);
    rig.sh("echo 1 >mount/file");
    gate.settle();
    rig.disconnect(false).unwrap();
    rig.server.stop().unwrap();
    let program = env!("CARGO_BIN_EXE_starling-volume-fs");
    rig.server
        .start(program.as_ref(), &rig.path("content"))
        .unwrap();
    gate.join(&rig, "a");
    assert!(!gate.marks.confirm_until(Instant::now() + GRACE));
    rig.lists(0);
    assert!(gate.marks.ticket().is_empty());
}

#[test]
#[ignore = "scripts/slow standby-power"]
fn writes_until_the_power_fails() {
    /// A record is far larger than a page, so that its sync ends later unless the page waits for it.
    const RECORD: usize = 60_000;
    let disk = PathBuf::from(std::env::var_os("STARLING_STANDBY").unwrap());
    let (gate, mut rig) = (Gate::new(), Rig::new(": >content/log; : >content/page"));
    let replica = Replica::new(disk.join("content"), disk.join("scratch"));
    gate.add(&mut rig, "a", replica);
    let open = |name| File::options().write(true).open(rig.path(name)).unwrap();
    let (log, page) = (open("mount/log"), open("mount/page"));
    for number in 1..10_000 {
        let record = format!("{number:RECORD$}\n");
        (log.write_all_at(record.as_bytes(), (number - 1) * record.len() as u64)).unwrap();
        log.sync_data().unwrap();
        page.write_all_at(format!("{number:9}").as_bytes(), 0)
            .unwrap();
        page.sync_data().unwrap();
        if number % 20 == 0 {
            gate.settle();
            assert!(status(&rig).waits.early > 0);
            println!("\nTOLD {number} records");
        }
    }
}
