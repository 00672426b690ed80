//! Rounds between directories. These tests mount, so they need root.

mod damage;
mod faults;
mod fuzz;
mod in_flight;
mod live;
mod rig;

use super::record::{self, Moment, Record};
use super::*;
use crate::mirror::chunk::{CHUNK, PAGE};
use crate::mirror::tests::{describe, past_tick, random::Random};
use crate::mirror::{Basis, Index, LiveTree, Transfer};
use rig::{Disk, Primary, Standby};
use staging::Progress;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use wire::Kind;

/// The sum of the sizes of all files below a directory. Each inode counts once.
fn size_below(directory: &Path) -> u64 {
    let (mut sizes, mut left) = (BTreeMap::new(), vec![directory.to_owned()]);
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata().unwrap() {
                stat if stat.is_dir() => left.push(entry.path()),
                stat => drop(sizes.insert(stat.ino(), stat.len())),
            }
        }
    }
    sizes.values().sum()
}

/// The bytes that this thread reads during `work`.
fn bytes_read(work: impl FnOnce()) -> u64 {
    let count = || {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap();
        text.split_whitespace()
            .nth(1)
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let before = count();
    work();
    count() - before
}

#[test]
fn a_copy_follows_random_changes_through_broken_rounds_and_restarts() {
    for disk in Disk::all() {
        for seed in 0..2 {
            println!("{}, seed {seed}", disk.kind);
            let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
            let (mut random, live, mut held) = (Random(seed), primary.live(), None);
            for round in 0..12 {
                primary.snapshot_around(|primary| {
                    for _ in 0..if round == 0 { 30 } else { 5 } {
                        let _ = random.change(&live);
                    }
                    primary.change_table(&mut random);
                });
                let cut = [usize::MAX, random.below(400_000) as usize][random.below(2) as usize];
                match standby.pull(&primary, cut, &|| Ok(())) {
                    Ok(()) => held = Some(describe(&live)),
                    Err(error) => assert_eq!(error.kind(), ErrorKind::UnexpectedEof, "{error}"),
                }
                assert_eq!(standby.describe(), held, "round {round}");
                match random.below(8) {
                    0 => primary.restart(),
                    1 | 2 => standby.progress = None,
                    _ => {}
                }
            }
            assert!(held.is_some());
        }
    }
}

#[test]
fn a_round_costs_what_has_changed() {
    for disk in Disk::all() {
        let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
        primary.write("idle", 0, 2 * CHUNK, 1);
        primary.write("table", 0, 4 * CHUNK, 2);
        primary.snapshot();
        assert_eq!(standby.round(&primary), 6 * CHUNK);
        let scatter = |primary: &Primary, name, value| {
            (1..4).for_each(|chunk| primary.write(name, chunk * CHUNK + 8192, 8192, value));
        };
        for value in [3, 4] {
            scatter(&primary, "table", value);
            let read = bytes_read(|| primary.snapshot());
            let limit = if disk.kind == "ext4" {
                5 * CHUNK
            } else {
                5 * PAGE
            };
            assert!(read < limit, "{}: {read}", disk.kind);
            let read = bytes_read(|| assert_eq!(standby.round(&primary), 3 * PAGE));
            assert!(read < CHUNK, "{read}");
        }
        fs::rename(primary.live().join("table"), primary.live().join("renamed")).unwrap();
        fs::rename(primary.live().join("idle"), primary.live().join("moved")).unwrap();
        scatter(&primary, "renamed", 5);
        primary.restart();
        primary.snapshot();
        // Damaged hashes are computed again.
        for entry in fs::read_dir(standby.directory.join(record::FILES)).unwrap() {
            fs::write(
                entry.unwrap().path().with_extension(record::SUMS),
                [7; 4096],
            )
            .unwrap();
        }
        assert_eq!(standby.round(&primary), 3 * PAGE);
        assert_eq!(standby.describe(), Some(describe(&primary.live())));

        if disk.kind != "ext4" {
            scatter(&primary, "renamed", 6);
            primary.other = primary.index.take();
            primary.restart();
            assert!(bytes_read(|| primary.snapshot()) < 5 * PAGE);
            assert_eq!(standby.round(&primary), 3 * PAGE);
        }
        fs::remove_file(primary.live().join("renamed")).unwrap();
        primary.snapshot();
        assert_eq!(standby.round(&primary), 0);
        let kept = size_below(&standby.directory);
        assert!(kept < 3 * CHUNK, "{kept}");
    }
}

#[test]
fn a_last_pass_finds_dirty_mapped_pages() {
    const WRITER: &str = "import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin:
    pages[500000] += 1
    pages[1500000] += 1
    print(flush=True)";
    for disk in Disk::all() {
        let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
        primary.write("mapped", 0, CHUNK, 1);
        rustix::fs::fallocate(
            primary.open("mapped"),
            rustix::fs::FallocateFlags::empty(),
            CHUNK,
            CHUNK,
        )
        .unwrap();
        let mut python = Command::new("python3");
        python
            .args(["-c", WRITER])
            .arg(primary.live().join("mapped"));
        let Ok(mut writer) = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() else {
            return test_support::not_checked(
                "python",
                "writes through a mapping: python3 is missing",
            );
        };
        let mut answers = io::BufReader::new(writer.stdout.take().unwrap()).lines();
        for _ in 0..2 {
            primary.snapshot_around(|_| {
                writeln!(writer.stdin.as_ref().unwrap()).unwrap();
                answers.next().unwrap().unwrap();
            });
            standby.round(&primary);
            assert_eq!(standby.describe(), Some(describe(&primary.live())));
        }
        writer.wait().unwrap();
    }
}

#[test]
fn a_new_clone_with_the_inode_of_an_old_one_is_hashed() {
    let Some(disk) = Disk::new("xfs") else { return };
    let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
    for value in 0..4 {
        primary.snapshot_around(|primary| {
            // This makes XFS free the inodes of deleted files.
            rustix::fs::statvfs(primary.live()).unwrap();
            (0..8).for_each(|name| primary.write(&name.to_string(), 0, 100, value));
        });
        assert_eq!(standby.round(&primary), 800);
    }
}

#[test]
fn an_age_needs_the_wall_clock_only_after_a_reboot() {
    let moment = |boot_id: &str, since_boot, since_1970| Moment {
        boot_id: boot_id.into(),
        since_boot,
        since_1970,
    };
    let age = |now: Moment| now.since(&moment("a", 100, 5000)).as_nanos();
    assert_eq!(age(moment("a", 130, 0)), 30);
    assert_eq!(age(moment("b", 130, 5700)), 700);
    assert_eq!(age(moment("b", 130, 0)), 130);
}
