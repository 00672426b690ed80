//! Whatever is damaged, a copy has the volume's bytes or is refused, and a round repairs it.

use super::*;
use crate::standby::check::{self, Depth};
use crate::standby::read_back::ReadBack;
use crate::standby::read_back::Reading;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    Changed,
    /// The disk changes a byte, which leaves the times alone.
    Decayed,
    Truncated,
    Extended,
    Missing,
}

const BY_PROGRAMS: [Harm; 4] = [
    Harm::Changed,
    Harm::Truncated,
    Harm::Extended,
    Harm::Missing,
];

impl Harm {
    fn apply(self, path: &Path) {
        let file = File::options().read(true).write(true).open(path).unwrap();
        let (stat, mut byte) = (file.metadata().unwrap(), [0]);
        let data = rustix::fs::seek(&file, rustix::fs::SeekFrom::Data(0)).unwrap();
        past_tick();
        match self {
            Harm::Changed | Harm::Decayed => {
                file.read_exact_at(&mut byte, data).unwrap();
                file.write_all_at(&[!byte[0]], data).unwrap();
            }
            Harm::Truncated => file.set_len(data + 1).unwrap(),
            Harm::Extended => file.write_all_at(b"more", stat.len() + CHUNK).unwrap(),
            Harm::Missing => fs::remove_file(path).unwrap(),
        }
        if self == Harm::Decayed {
            file.set_modified(stat.modified().unwrap()).unwrap();
        }
    }
}

const SMALL: u64 = 3000;
const TABLE: u64 = 2 * CHUNK + 5000;

fn pair(disk: &Disk) -> (Primary, Standby) {
    let (mut primary, mut standby) = (Primary::new(disk), Standby::new(disk));
    fs::create_dir(primary.live().join("db")).unwrap();
    primary.write("small", 0, SMALL, 1);
    primary.write("db/table", 0, TABLE, 2);
    primary.snapshot();
    standby.round(&primary);
    (primary, standby)
}

/// The file of this size in a directory of the copy.
fn of_size(directory: PathBuf, size: u64) -> PathBuf {
    let mut paths = fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path());
    paths
        .find(|it| it.extension().is_none() && it.metadata().unwrap().len() == size)
        .unwrap()
}

impl Standby {
    fn file(&self, size: u64) -> PathBuf {
        of_size(self.directory.join(record::FILES), size)
    }

    fn record(&self) -> Record {
        Record::read(&self.directory).unwrap().unwrap()
    }

    fn damage(&self) -> Option<String> {
        check::damage(&self.directory)
    }

    #[track_caller]
    fn assert_refused(&self, part: &str) {
        let error = trees::build(&self.directory, &self.record(), false)
            .err()
            .unwrap();
        assert!(error.to_string().contains(part), "{error}");
        assert!(self.damage().unwrap().contains(part));
    }

    /// Returns the bytes that the repair has fetched.
    #[track_caller]
    fn assert_repaired(&mut self, primary: &Primary) -> u64 {
        let bytes = self.round(primary);
        assert_eq!(self.damage(), None);
        assert_eq!(self.describe(), Some(describe(&primary.live())));
        // This ends the reservation, as the next round would.
        assert_eq!(self.round(primary), 0);
        bytes
    }
}

#[test]
fn a_copy_with_a_damaged_file_never_takes_over_and_a_round_fetches_only_what_it_lacks() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (primary, mut standby) = pair(&disk);
    for harm in BY_PROGRAMS {
        for (size, path) in [(SMALL, "file /small "), (TABLE, "file /db/table ")] {
            for is_noticed in [true, false] {
                println!("{harm:?} {path}");
                harm.apply(&standby.file(size));
                if is_noticed {
                    standby.assert_refused(path);
                }
                let expected = match harm {
                    Harm::Changed => size.min(PAGE),
                    Harm::Extended => size % PAGE,
                    _ => size,
                };
                assert_eq!(standby.assert_repaired(&primary), expected);
            }
        }
    }
}

#[test]
fn damage_is_not_forgotten_when_the_same_file_changes_during_a_round() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby) = pair(&disk);
    primary.write("db/table", CHUNK, 10, 3);
    primary.snapshot();
    let (table, staged) = (standby.file(TABLE), record::staged(&standby.directory, 2));
    let once = std::sync::Once::new();
    let step = || {
        if staged.try_exists().unwrap() {
            once.call_once(|| Harm::Changed.apply(&table));
        }
        Ok(())
    };
    let error = standby.pull(&primary, usize::MAX, &step).unwrap_err();
    assert!(error.to_string().contains("did not keep"), "{error}");
    standby.assert_refused("/db/table");
    assert_eq!(standby.assert_repaired(&primary), PAGE);
}

#[test]
fn a_damaged_record_listing_or_hash_file_is_replaced() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby) = pair(&disk);
    for (value, harm) in (3..).zip(BY_PROGRAMS) {
        println!("{harm:?}");
        harm.apply(&standby.directory.join("standby.json"));
        assert!(!matches!(Record::read(&standby.directory), Ok(Some(_))));
        assert_eq!(standby.assert_repaired(&primary), 0);

        harm.apply(&record::listing_path(
            &standby.directory,
            standby.record().round,
        ));
        standby.assert_refused("list of files");
        assert_eq!(standby.assert_repaired(&primary), SMALL + TABLE);

        harm.apply(&standby.file(TABLE).with_extension(record::SUMS));
        primary.write("db/table", PAGE, 10, value);
        primary.snapshot();
        assert_eq!(standby.assert_repaired(&primary), PAGE);
    }
    assert!(size_below(&standby.directory) < TABLE + CHUNK);
    let (path, newer) = (standby.directory.join("standby.json"), r#"{"format":2}"#);
    fs::write(&path, newer).unwrap();
    standby.pull(&primary, usize::MAX, &|| Ok(())).unwrap_err();
    assert_eq!(fs::read_to_string(path).unwrap(), newer);
}

#[test]
fn damage_to_a_committed_round_that_is_not_applied_yet_is_found() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby) = pair(&disk);
    let mut value = 2;
    for harm in [Harm::Decayed, Harm::Truncated, Harm::Missing] {
        for kind in ["journal", "pages", "new file", "hashes"] {
            println!("{harm:?} {kind}");
            value += 1;
            primary.write("db/table", CHUNK, PAGE, value);
            remove(&primary.live().join(format!("log{}", value - 1))).unwrap();
            primary.write(&format!("log{value}"), 0, 100, value);
            primary.snapshot();
            let (directory, round) = (standby.directory.clone(), standby.record().round + 1);
            let step = || match Record::read(&directory)?.unwrap().round == round {
                true => Err(ErrorKind::Other.into()),
                false => Ok(()),
            };
            standby.pull(&primary, usize::MAX, &step).unwrap_err();
            let staged = record::staged(&directory, round);
            harm.apply(&match kind {
                "journal" => staged.join(kind),
                "pages" => of_size(staged, TABLE),
                "new file" => of_size(staged, 100),
                _ => of_size(staged, TABLE).with_extension(record::SUMS),
            });
            match kind {
                "hashes" => assert_eq!(standby.describe(), Some(describe(&primary.live()))),
                _ => standby.assert_refused("missing or"),
            }
            standby.assert_repaired(&primary);
        }
    }
}

#[test]
fn what_the_disk_has_changed_is_found_by_reading_back_in_steps_or_at_once() {
    let Some(disk) = Disk::new("xfs") else { return };
    let (mut primary, mut standby) = pair(&disk);
    primary.write("large", 0, 20 * CHUNK, 4);
    primary.snapshot();
    standby.round(&primary);
    let large = File::options()
        .write(true)
        .open(standby.file(20 * CHUNK))
        .unwrap();
    let stamp = large.metadata().unwrap().modified().unwrap();
    large.write_all_at(&[5], 20 * CHUNK - 1).unwrap();
    large.set_modified(stamp).unwrap();
    assert_eq!(standby.round(&primary), 0);

    let mut state = ReadBack::default();
    let Reading { bytes, is_damaged } = state.step(&standby.directory).unwrap().unwrap();
    assert!(
        (16 * CHUNK..18 * CHUNK).contains(&bytes) && !is_damaged,
        "{bytes}"
    );
    standby.round(&primary);
    let Reading { bytes, is_damaged } = state.step(&standby.directory).unwrap().unwrap();
    assert!(bytes < 8 * CHUNK && is_damaged, "{bytes}");
    standby.assert_refused("/large");
    assert_eq!(standby.assert_repaired(&primary), PAGE);
    // The next reading is not due, also after a restart.
    assert_eq!(ReadBack::default().step(&standby.directory).unwrap(), None);
    Harm::Changed.apply(&standby.directory.join("read-back"));
    assert!(
        ReadBack::default()
            .step(&standby.directory)
            .unwrap()
            .is_some()
    );

    Harm::Decayed.apply(&standby.file(SMALL));
    // A failover goes on when its time for reading is over.
    trees::read_for(&standby.directory, &standby.record(), Duration::ZERO).unwrap();
    assert_eq!(standby.damage(), None);
    check::copy(
        &standby.directory,
        &standby.record(),
        Depth::All,
        &|| Ok(()),
    )
    .unwrap();
    standby.assert_refused("/small");
    assert_eq!(standby.assert_repaired(&primary), SMALL);
}

#[test]
fn zeros_that_the_file_system_stores_as_holes_are_no_damage() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
    primary.write("mixed", 0, 2 * PAGE, 0);
    primary.write("mixed", 3 * PAGE, PAGE, 1);
    primary.snapshot();
    standby.round(&primary);
    let file = journal::create(&standby.file(4 * PAGE)).unwrap();
    journal::punch(&file, 0..PAGE, u64::MAX).unwrap();
    file.write_all_at(&[0], 2 * PAGE).unwrap();
    assert_eq!(standby.describe(), Some(describe(&primary.live())));
}

#[test]
fn damage_to_the_primarys_snapshot_never_reaches_a_standby() {
    for disk in Disk::all() {
        for harm in BY_PROGRAMS.into_iter().chain([Harm::Decayed]) {
            for name in ["small", "db/table"] {
                println!("{} {harm:?} {name}", disk.kind);
                let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
                fs::create_dir(primary.live().join("db")).unwrap();
                primary.write("small", 0, SMALL, 1);
                primary.write("db/table", 0, CHUNK / 2, 2);
                primary.snapshot();
                harm.apply(&primary.mirrored(name));
                // The chunk of a file that grows is hashed again.
                primary.write("db/table", CHUNK / 2, 10, 3);
                let taken = primary.try_snapshot(|_| {});
                match taken.and_then(|()| standby.pull(&primary, usize::MAX, &|| Ok(()))) {
                    Ok(()) => assert_eq!(standby.describe(), Some(describe(&primary.live()))),
                    Err(error) => {
                        let text = error.to_string();
                        assert!(
                            text.contains("another program") || text.contains("was damaged"),
                            "{text}"
                        );
                        assert_eq!(standby.describe(), None);
                    }
                }
                remove(primary.live().parent().unwrap()).unwrap();
            }
        }
    }
}

#[test]
fn btrfs_keeps_the_flag_against_copy_on_write() {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let (Some(btrfs), Some(ext4)) = (Disk::new("btrfs"), Disk::new("ext4")) else {
        return;
    };
    for copies_blocks in [false, true] {
        let mut primary = Primary::new(&btrfs);
        primary.copies_blocks = copies_blocks;
        fs::create_dir(primary.live().join("db")).unwrap();
        primary.write("db/earlier", 0, 5000, 1);
        ioctl_setflags(
            File::open(primary.live().join("db")).unwrap(),
            IFlags::NOCOW,
        )
        .unwrap();
        primary.write("db/table", 0, CHUNK, 2);
        primary.write("db/small", 0, 5000, 3);
        primary.snapshot();
        let flags = |root: PathBuf| {
            ["", "db", "db/earlier", "db/table", "db/small"].map(|it| {
                ioctl_getflags(File::open(root.join(it)).unwrap())
                    .unwrap()
                    .contains(IFlags::NOCOW)
            })
        };
        let expected = [false, true, false, true, true];
        assert_eq!(flags(primary.mirrored("")), expected);
        for (disk, expected) in [(&btrfs, expected), (&ext4, [false; 5])] {
            let mut standby = Standby::new(disk);
            standby.round(&primary);
            assert_eq!(flags(standby.tree().unwrap()), expected);
            assert_eq!(standby.describe(), Some(describe(&primary.live())));
        }
    }
}
