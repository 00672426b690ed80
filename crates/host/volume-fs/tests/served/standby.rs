//! A standby under random changes and faults.

use crate::alone::{blocked, ends, worker};
use crate::rig::{Rig, until};
use rustix::fs::{CWD, FallocateFlags, RenameFlags};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, UNIX_EPOCH};
use volume_fs::Urgency;

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % limit
    }

    /// Few names, so that changes meet.
    fn path(&mut self, root: &Path) -> PathBuf {
        let mut path = root.to_owned();
        while path == root || (path.is_dir() && self.below(4) > 0) {
            path.push(self.below(8).to_string());
        }
        path
    }

    fn change(&mut self, root: &Path) -> io::Result<()> {
        let (path, other, offset, length) = (
            self.path(root),
            self.path(root),
            self.below(300_000),
            self.below(70_000),
        );
        let open = || {
            File::options()
                .create(true)
                .truncate(false)
                .write(true)
                .open(&path)
        };
        match self.below(19) {
            0..=2 => fs::create_dir(&path),
            3 => fs::remove_dir(&path),
            4..=6 => fs::remove_file(&path),
            7 | 8 => fs::rename(&path, other),
            9 => Ok(rustix::fs::renameat_with(
                CWD,
                &path,
                CWD,
                other,
                RenameFlags::EXCHANGE,
            )?),
            10 => fs::hard_link(&path, other),
            11 => std::os::unix::fs::symlink("no/where", &path),
            12 => open()?.set_len(offset),
            13 => fs::set_permissions(&path, PermissionsExt::from_mode(offset as u32 & 0o7777)),
            14 => std::os::unix::fs::lchown(&path, Some(offset as u32), Some(length as u32)),
            15 => Ok(rustix::fs::fallocate(
                open()?,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                offset,
                length,
            )?),
            _ => open()?.write_all_at(&vec![offset as u8; length as usize], offset),
        }
    }
}

#[test]
fn a_standby_catches_up_amid_changes_and_broken_connections() {
    for seed in 0..std::env::var("STARLING_SEEDS").map_or(2, |it| it.parse().unwrap()) {
        let (mut rig, mut random) = (Rig::new(""), Random(seed));
        let mount = rig.path("mount");
        (0..3000).for_each(|_| drop(random.change(&mount)));
        File::create(mount.join("dated"))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
        // The second time, it has an old copy.
        for _ in 0..2 {
            // A new server knows no names.
            rig.server.stop().unwrap();
            rig.state.list = Default::default();
            rig.start();
            rig.lists(0);
            let is_done = AtomicBool::new(false);
            std::thread::scope(|scope| {
                for mut random in [(); 2].map(|()| Random(random.below(1 << 30))) {
                    let (is_done, mount) = (&is_done, &mount);
                    scope.spawn(move || {
                        (0..5000)
                            .take_while(|_| !is_done.load(Relaxed))
                            .for_each(|_| drop(random.change(mount)))
                    });
                }
                for _ in 0..10 {
                    rig.connect();
                    std::thread::sleep(Duration::from_millis(random.below(40)));
                    rig.disconnect(true).unwrap();
                }
                rig.connect();
                rig.lists(1);
                // No change may look like damage, which would end the connection.
                let compared = rig
                    .comparisons
                    .as_ref()
                    .unwrap()
                    .run(Urgency::Soon, &|| Ok(()));
                is_done.store(true, Relaxed);
                assert!(compared.is_ok(), "{:?}", rig.disconnect(false));
            });
            rig.assert_equal();
            rig.disconnect(true).unwrap();
            let mut replica = rig.replica.take().unwrap();
            replica
                .settle(Instant::now() + test_support::DEADLINE)
                .unwrap();
            assert_eq!(rig.sh("ls standby"), "content\n");
        }
    }
}

/// Takes the standby away, and makes random changes and more than its queue holds.
fn overflow(rig: &mut Rig, random: &mut Random) {
    rig.disconnect(true).unwrap();
    rig.replica.take().unwrap().suspend().unwrap();
    let writer = blocked(
        rig,
        "dd if=/dev/urandom of=mount/large bs=5000 count=1 seek=300 conv=notrunc,fsync",
    );
    rig.lists(0);
    assert!(ends(writer).success());
    let mount = rig.path("mount");
    (0..500).for_each(|_| drop(random.change(&mount)));
    rig.python(
        "mount",
        "file = open('flood', 'wb')\nfor _ in range(260): file.seek(0); file.write(bytes(1 << 20))",
    );
    (0..500).for_each(|_| drop(random.change(&mount)));
}

#[test]
fn after_an_overflow_a_standby_gets_only_what_it_has_missed_unless_there_is_doubt() {
    let mut rig = Rig::new("mount -t tmpfs none content; yes | head -c 5M >content/large");
    let (mount, mut random) = (rig.path("mount"), Random(0));
    (0..2000).for_each(|_| drop(random.change(&mount)));
    rig.connect();
    rig.lists(1);
    let spoil =
        "cd standby; touch -r content/large time; printf x | dd of=content/large conv=notrunc";
    let spoil_unseen = format!("{spoil}; touch -r time content/large");
    let first_byte = |rig: &Rig| rig.sh("head -c 1 standby/content/large");

    overflow(&mut rig, &mut random);
    rig.sh("mv mount/large mount/renamed; truncate -s 4100000 mount/renamed; truncate -s 5M mount/renamed
        fallocate -p -o 3000000 -l 9000 mount/renamed; echo other >mount/large");
    std::thread::scope(|scope| {
        let mut random = Random(1);
        let mount = &mount;
        scope.spawn(move || (0..3000).for_each(|_| drop(random.change(mount))));
        rig.connect();
        rig.lists(1);
    });
    rig.assert_equal();
    rig.sh("mv mount/renamed mount/large");
    rig.assert_equal();

    // It skips the unchanged blocks, and so does not count as a comparison.
    overflow(&mut rig, &mut random);
    rig.sh(&spoil_unseen);
    let replica = rig.new_replica();
    let (comparisons, is_asked) = (replica.comparisons(), &AtomicBool::new(false));
    rig.replica = Some(replica);
    std::thread::scope(|scope| {
        let step = move || {
            is_asked.store(true, Relaxed);
            Ok(())
        };
        let compared = scope.spawn(move || comparisons.run(Urgency::Soon, &step));
        until("the comparison is wanted", || is_asked.load(Relaxed));
        rig.connect();
        assert!(rig.await_end().unwrap_err().to_string().contains("/large"));
        assert_eq!(first_byte(&rig), "x");
        rig.connect();
        compared.join().unwrap().unwrap();
    });
    rig.lists(1);
    rig.assert_equal();

    overflow(&mut rig, &mut random);
    rig.sh(spoil);
    rig.connect();
    assert!(rig.await_end().is_err());
    rig.connect();
    rig.lists(1);
    rig.assert_equal();

    // A crash leaves no place in the stream.
    overflow(&mut rig, &mut random);
    rig.sh(&format!("{spoil_unseen}; rm scratch/session"));
    rig.connect();
    rig.lists(1);
    rig.assert_equal();
}

#[test]
fn a_write_waits_for_the_standby_until_the_leader_has_removed_it() {
    let mut rig = Rig::new("echo first >content/file");
    rig.state.each_write = true;
    rig.connect();
    rig.lists(1);
    assert_eq!(
        rig.sh("echo second >mount/file; cat standby/content/file"),
        "second\n"
    );
    rig.disconnect(true).unwrap();
    let writer = blocked(&rig, "dd if=/dev/zero of=mount/file count=1 conv=notrunc");
    rig.lists(0);
    assert!(ends(writer).success());
    // It goes on from its queue, in the same files.
    let inode = rig.sh("stat -c %i standby/content/file");
    rig.connect();
    rig.lists(1);
    assert_eq!(
        rig.sh("cmp content/file standby/content/file; stat -c %i standby/content/file"),
        inode
    );
}

#[test]
fn a_mapping_larger_than_the_queue_does_not_end_the_stream() {
    let mut rig = Rig::new("mount -t tmpfs none content; truncate -s 400M content/file");
    rig.connect();
    rig.lists(1);
    rig.python("mount", "import mmap, os, signal; signal.alarm(90); pages = mmap.mmap(os.open('file', os.O_RDWR), 0); pages[::4096] = b'x' * 102400; pages.flush()");
    rig.sh("cmp content/file standby/content/file");
}

#[test]
fn the_memory_of_a_long_queue_is_returned() {
    let mut rig = Rig::new("mount -t tmpfs none content; touch content/file");
    rig.connect();
    rig.lists(1);
    rig.sh("echo changed >mount/file");
    rig.disconnect(true).unwrap();
    let writer = blocked(&rig, "sync mount/file");
    rig.lists(0);
    assert!(ends(writer).success());
    let script = format!(
        "awk '/^RssAnon/ {{ printf $2 }}' /proc/{}/status",
        worker(&rig).as_raw_pid()
    );
    let mebibytes = |rig: &Rig| rig.sh(&script).parse::<u64>().unwrap() >> 10;
    // The names stay in memory, between the records.
    rig.python(
        "mount",
        "for name in range(1000): open(str(name), 'wb').write(bytes(65536))",
    );
    assert!(mebibytes(&rig) > 60);
    rig.connect();
    rig.lists(1);
    until("the memory is returned", || mebibytes(&rig) < 8);
}
