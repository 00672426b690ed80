//! What a standby's copy survives: damage, restarts and a small disk.

use crate::rig::{DESCRIBE, Rig};
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use test_support::DEADLINE;
use volume_fs::Urgency;

const FILES: &str = "cd content; head -c 3M /dev/urandom >file; mkdir directory; echo small >directory/small; ln -s file link
    truncate -s 5M sparse";
const OVERWRITE: &str = "printf damaged | dd of=file bs=1 seek=2000000 conv=notrunc status=none";

type Cause = fn(&Rig);

fn in_step(before: &str) -> Rig {
    let mut rig = Rig::new(before);
    rig.connect();
    rig.lists(1);
    rig
}

/// Changes a file of the standby and keeps its time, as a disk does.
fn rot(rig: &Rig, file: &str, script: &str) {
    rig.sh(&format!(
        "touch -r standby/content/{file} time; cd standby/content; {script}; touch -r ../../time {file}"
    ));
}

fn damage(rig: &Rig) -> String {
    rig.sh("cat standby/damaged 2>/dev/null || true")
}

fn available(rig: &Rig) -> u64 {
    let disk = rustix::fs::statvfs(rig.path("standby")).unwrap();
    disk.f_bavail * disk.f_frsize
}

#[test]
fn a_comparison_finds_each_kind_of_difference_and_ends_once_that_is_repaired() {
    let mut rig = in_step(FILES);
    let cases: [(&str, Cause); 6] = [
        ("/file", |rig| rot(rig, "file", OVERWRITE)),
        ("/sparse", |rig| {
            rot(rig, "sparse", &OVERWRITE.replace("file", "sparse"))
        }),
        ("/directory", |rig| {
            rot(rig, "directory", "mv directory/small directory/other")
        }),
        ("/file", |rig| {
            drop(rig.python("standby/content", "import os; os.setxattr('file', 'system.posix_acl_access', bytes.fromhex('02000000 01000600ffffffff 0200040007000000 04000400ffffffff 10000400ffffffff 20000400ffffffff'))"))
        }),
        ("/link", |rig| {
            drop(rig.sh("cd standby/content; chown -h 7 link"))
        }),
        ("/past", |rig| drop(rig.sh("echo new >content/past"))),
    ];
    for (path, cause) in cases {
        cause(&rig);
        let comparisons = rig.comparisons.clone().unwrap();
        let compared = std::thread::spawn(move || comparisons.run(Urgency::Soon, &|| Ok(())));
        let error = rig.await_end().unwrap_err().to_string();
        assert!(error.contains(path) && damage(&rig) == error, "{error}");
        assert!(!compared.is_finished());
        rig.connect();
        compared.join().unwrap().unwrap();
        assert_eq!(damage(&rig), "");
        let described = ["content", "standby/content"].map(|it| rig.python(it, DESCRIBE));
        assert_eq!(described[0], described[1]);
    }
}

#[test]
fn a_file_that_a_program_has_changed_is_found_while_idle_and_before_the_next_write() {
    let mut rig = in_step(FILES);
    for write in ["true", "echo more >>mount/file"] {
        rig.sh(&format!("(cd standby/content; {OVERWRITE}); {write}"));
        rig.await_end().unwrap_err();
        assert_eq!(damage(&rig), "the file /file is missing or has changed");
        rig.connect();
        rig.assert_equal();
        assert_eq!(damage(&rig), "");
    }
}

#[test]
fn damage_is_found_without_the_primary_also_after_a_restart() {
    for is_rot in [false, true] {
        let mut rig = in_step("head -c 100 /dev/urandom >content/file");
        // The hash of a chunk follows within two signs of life.
        for _ in 0..3 {
            std::thread::sleep(Duration::from_millis(300));
            rig.assert_equal();
        }
        rig.disconnect(true).unwrap();
        rig.replica.take().unwrap().suspend().unwrap();
        match is_rot {
            true => rot(&rig, "file", &OVERWRITE.replace("2000000", "20")),
            false => drop(rig.sh("touch standby/content/added")),
        }
        rig.new_replica().settle(Instant::now() + DEADLINE).unwrap();
        assert_eq!(damage(&rig).contains("/file"), is_rot);
        assert_eq!(rig.sh("ls standby"), "content\ndamaged\n");
    }
}

#[test]
fn a_suspended_standby_resumes_unless_its_place_is_outdated_or_damaged() {
    let mut rig = in_step(FILES);
    // Catching up makes new directories.
    let root = |rig: &Rig| rig.sh("stat -c %i standby/content");
    let restart = |rig: &mut Rig, meanwhile: &str| {
        rig.disconnect(true).unwrap();
        rig.replica.take().unwrap().suspend().unwrap();
        let before = root(rig);
        let mut writer =
            rig.spawn("echo more >>mount/directory/small; mkdir -p mount/directory/$$");
        rig.sh(meanwhile);
        rig.connect();
        rig.lists(1);
        assert!(writer.wait().unwrap().success());
        rig.assert_equal();
        assert_eq!(damage(rig), "");
        root(rig) == before
    };
    assert!(restart(&mut rig, "cp standby/scratch/session old"));
    assert!(restart(&mut rig, "true"));
    assert!(!restart(&mut rig, "cp old standby/scratch/session"));
    assert!(!restart(&mut rig, "echo >>standby/scratch/session"));
}

#[test]
fn catching_up_needs_room_only_for_the_differences() {
    let mut rig = in_step(
        "mount -o remount,size=20m standby; cd content; for name in a b c; do head -c 4M /dev/urandom >$name; done
         ln a linked; head -c 1M /dev/urandom >mostly-new; ln mostly-new split; chmod 4755 b",
    );
    rig.disconnect(false).unwrap();
    let mut writer = rig.spawn(
        "cd mount; echo changed | dd of=a bs=1 seek=3000000 conv=notrunc; fallocate -p -o 1M -l 1M b; truncate -s 3000001 c
         chown 7:7 c; echo more >>b; cp split copy; mv copy split; dd if=/dev/urandom of=mostly-new bs=100k count=9 conv=notrunc",
    );
    rig.lists(0);
    assert!(writer.wait().unwrap().success());
    rig.connect();
    rig.assert_equal();
}

#[test]
fn a_copy_that_cannot_fit_does_not_begin_and_the_old_one_stays() {
    let mut rig = in_step(
        "mount -o remount,size=4m standby; head -c 2M /dev/urandom | tee old >content/file",
    );
    rig.disconnect(false).unwrap();
    let mut writer = rig.spawn("touch mount/file; sync mount/file");
    rig.lists(0);
    writer.wait().unwrap();
    // The first is refused for its size. The second has the size of the old copy, but no block of it.
    for (script, said) in [
        ("head -c 2M /dev/urandom >>mount/file", "free another 1 MB"),
        ("head -c 2M /dev/urandom >mount/file", "no storage space"),
    ] {
        rig.sh(script);
        rig.connect();
        let error = rig.await_end().unwrap_err().to_string();
        assert!(error.contains(said), "{error}");
        assert_eq!(
            rig.sh("cmp old standby/content/file; ls standby"),
            "content\n"
        );
    }
    rig.sh("mount -o remount,size=5m standby");
    rig.connect();
    rig.lists(1);
    rig.assert_equal();
}

#[test]
fn neither_an_allocation_nor_writes_take_the_reserve() {
    let mut rig = in_step("mount -o remount,size=40m standby");
    rig.sh("fallocate -l 8M mount/fits; fallocate -l 31M mount/large; touch mount/beyond; fallocate -n -l 31M mount/beyond");
    rig.assert_equal();
    assert_eq!(available(&rig), 32 << 20);
    let mut writer = rig.spawn("head -c 40M /dev/zero >mount/written");
    assert_eq!(rig.await_end().unwrap_err().kind(), ErrorKind::StorageFull);
    let reserve = reserve::Reserve::Streams.bytes(40 << 20);
    assert!((reserve..reserve + (1 << 20)).contains(&available(&rig)));
    rig.lists(0);
    assert!(writer.wait().unwrap().success());
}
