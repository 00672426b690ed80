//! The file system itself.

use crate::rig::{Rig, until};
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;

#[test]
fn locks_mappings_links_and_attributes_work_as_in_a_plain_directory() {
    // Before Linux 6.6, a tmpfs has no attributes of users.
    let mut rig = Rig::new("mkdir plain; umount standby");
    rig.connect();
    rig.lists(1);
    let [served, plain] = ["mount", "plain"].map(|it| rig.python(it, include_str!("calls.py")));
    assert_eq!(served, plain);
    assert!(
        plain.contains("locked range Resource temporarily unavailable")
            && plain.contains("b'still here'"),
        "{plain}"
    );
    rig.assert_equal();
    rig.disconnect(false).unwrap();
    rig.connect();
    rig.assert_equal();
}

#[test]
fn a_full_disk_fails_the_write_and_the_standby_gets_what_has_fitted() {
    let mut rig = Rig::new("mount -t tmpfs -o size=1500k none content");
    rig.connect();
    rig.lists(1);
    for fill in [
        "fallocate -l 2M mount/none",
        "dd if=/dev/urandom of=mount/large bs=1M count=2",
    ] {
        assert!(rig.sh(&format!("! {fill} 2>&1")).contains("No space left"));
    }
    rig.assert_equal();
    rig.sh("rm mount/large");
    until("the space is free", || {
        std::fs::write(rig.path("mount/next"), vec![1; 1 << 20]).is_ok()
    });
    rig.assert_equal();
}

#[test]
fn nothing_in_a_volume_leads_its_server_outside() {
    let rig = Rig::new(
        "mkdir outside content/directory content/bound; echo secret >outside/file; touch content/file; mount --bind outside content/bound",
    );
    // The kernel still takes these for what they were, and the server has closed them.
    rig.sh("stat mount/directory mount/file; (cd mount; seq 700 | xargs touch)
            rm -r content/directory content/file; ln -s ../outside content/directory; ln -s $PWD/outside/file content/file");
    for attempt in [
        "cat mount/directory/file",
        "touch mount/directory/new",
        "truncate -s 1 mount/file",
        "cat mount/bound/file",
        "touch mount/bound/new",
    ] {
        rig.sh(&format!("! {attempt}"));
    }
    assert_eq!(rig.sh("ls outside; cat outside/file"), "file\nsecret\n");
}

#[test]
fn mapped_pages_that_were_not_synced_are_written_back_for_a_snapshot() {
    let rig = Rig::new("truncate -s 2M content/file");
    let mut writer = rig.spawn(
        "exec /usr/bin/python3 -c \"import mmap, os, time
pages = mmap.mmap(os.open('mount/file', os.O_RDWR), 0); pages[::8192] = b'x' * 256; os.mkdir('written'); time.sleep(90)\"",
    );
    until("it has written", || rig.path("written").exists());
    // The kernel then opens the mount without a request, so only the pages wait for the server.
    rig.sh("stat mount/.");
    let worker = worker(&rig);
    kill_process(worker, Signal::STOP).unwrap();
    let resumer = rig.spawn(&format!("sleep 0.2; kill -CONT {}", worker.as_raw_pid()));
    rig.server
        .write_back(std::time::Instant::now() + test_support::DEADLINE)
        .unwrap();
    let content = std::fs::read(rig.path("content/file")).unwrap();
    writer.kill().unwrap();
    assert!(!ends(writer).success() && ends(resumer).success());
    assert!(content.iter().step_by(8192).all(|it| *it == b'x'));
}

/// Starts a program, and waits until the server keeps it waiting.
pub(crate) fn blocked(rig: &Rig, program: &str) -> Child {
    let mut child = rig.spawn(&format!("exec {program}"));
    let mut looks = 0;
    until("it waits", || {
        assert_eq!(child.try_wait().unwrap(), None, "{program}");
        let place = std::fs::read_to_string(format!("/proc/{}/wchan", child.id())).unwrap();
        looks = if place.contains("request_wait") || place.contains("fuse") {
            looks + 1
        } else {
            0
        };
        std::thread::sleep(std::time::Duration::from_millis(20));
        looks == 10
    });
    child
}

pub(crate) fn ends(mut child: Child) -> std::process::ExitStatus {
    until("it ends", || child.try_wait().unwrap().is_some());
    child.wait().unwrap()
}

pub(crate) fn worker(rig: &Rig) -> Pid {
    let socket = rig.server.stream("none").unwrap();
    rustix::net::sockopt::socket_peercred(socket).unwrap().pid
}

/// Each writer then waits, because the listed standby is away.
fn without_its_standby() -> Rig {
    let mut rig = Rig::new("touch content/file");
    rig.connect();
    rig.lists(1);
    rig.sh("echo changed >mount/file");
    rig.disconnect(true).unwrap();
    rig
}

#[test]
fn a_waiting_writer_can_be_killed_and_another_signal_does_not_fail_its_sync() {
    let mut rig = without_its_standby();
    let [mut killed, signalled] =
        [(); 2].map(|()| blocked(&rig, "dd if=/dev/null of=mount/file conv=notrunc,fsync"));
    for child in [&killed, &signalled] {
        kill_process(Pid::from_child(child), Signal::USR1).unwrap();
    }
    killed.kill().unwrap();
    assert_eq!(ends(killed).signal(), Some(9));
    rig.connect();
    assert!(ends(signalled).success());
}

#[test]
fn a_server_that_dies_or_hangs_frees_its_writers() {
    for (signal, cause) in [
        (Signal::KILL, "was killed, perhaps for lack of memory"),
        (Signal::ABORT, "has crashed (signal: 6"),
        (Signal::STOP, "did not answer for 30 s"),
    ] {
        let rig = without_its_standby();
        assert!(rig.server.failure().is_none());
        let writer = blocked(&rig, "sync mount/file");
        kill_process(worker(&rig), signal).unwrap();
        assert!(!ends(writer).success());
        let found = rig.server.failure().unwrap().cause;
        assert!(found.starts_with(cause), "{found}");
        until("it is gone", || {
            matches!(rig.server.exchange(None), Ok(None))
        });
        rig.sh("! touch mount/new");
        rig.server.stop().unwrap();
        rig.start();
        rig.sh("sync mount/file");
        rig.server.abort();
        until("it is gone", || {
            matches!(rig.server.exchange(None), Ok(None))
        });
        assert!(rig.server.failure().is_none());
    }
}

#[test]
fn a_change_marks_its_file_and_the_directories_above_it() {
    let rig = Rig::new("mkdir -p content/a/b content/c/d; echo text >content/a/b/file");
    let names = ["a", "a/b", "a/b/file", "c", "c/d", "c/d/b", "c/d/b/file"];
    let touched_by = |script: &str| {
        let mark = rig.server.changes(None).unwrap().mark;
        rig.sh(&format!("cd mount; {script}"));
        let touched = rig.server.changes(Some(mark)).unwrap().touched;
        let inode = |name: &str| Some(rig.path("content").join(name).metadata().ok()?.ino());
        let is_touched = |name: &&str| inode(name).is_some_and(|it| touched.contains(&it));
        Vec::from_iter(names.into_iter().filter(is_touched)).join(" ")
    };
    assert_eq!(touched_by("cat a/b/file"), "");
    for change in ["echo more >>a/b/file", "chmod 600 a/b/file"] {
        assert_eq!(touched_by(change), "a a/b a/b/file", "{change}");
    }
    assert_eq!(touched_by("mkdir c/d/new"), "c c/d");
    // The file is then below other directories than at its first change.
    let moved = "echo >>a/b/file; mv a/b c/d; echo >>c/d/b/file";
    assert_eq!(touched_by(moved), "a c c/d c/d/b c/d/b/file");
    assert_eq!(touched_by("rm c/d/b/file"), "c c/d c/d/b");
}
