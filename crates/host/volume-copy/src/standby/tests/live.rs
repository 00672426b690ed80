//! Rounds from a tree that changes, as in a move.

use super::*;
use crate::mirror::Frame;

/// Lists the tree and fetches it. Returns the bytes of content that were sent.
pub(super) fn round(primary: &mut Primary, receiver: &mut Standby, kind: Kind) -> u64 {
    primary.list(kind, |_| {}).unwrap();
    receiver.kind = kind;
    receiver.round(primary)
}

fn assert_incomplete(receiver: &Standby) {
    let record = Record::read(&receiver.directory).unwrap().unwrap();
    assert!(record.snapshot.is_none());
    let refused = trees::build(&receiver.directory, &record, false)
        .err()
        .unwrap();
    assert!(
        refused.to_string().contains("no complete copy"),
        "{refused}"
    );
}

#[test]
fn the_last_round_completes_a_copy_of_a_tree_that_changed_at_any_time() {
    for (disk, seeds) in Disk::all().zip([0..6, 6..8]) {
        for seed in seeds {
            println!("{}, seed {seed}", disk.kind);
            let (mut primary, mut receiver) = (Primary::new(&disk), Standby::new(&disk));
            let (mut random, live) = (Random(seed), primary.live());
            let change = |primary: &Primary, random: &mut Random, count| {
                for _ in 0..count {
                    let _ = random.change(&live);
                }
                primary.change_table(random);
            };
            change(&primary, &mut random, 40);
            receiver.kind = Kind::Live;
            for _ in 0..6 {
                let during = |primary: &Primary| {
                    if random.below(5) == 0 {
                        change(primary, &mut random, 1);
                    }
                };
                primary.list(Kind::Live, during).unwrap();
                change(&primary, &mut random, 8);
                let cut = [usize::MAX, random.below(400_000) as usize][random.below(2) as usize];
                if let Err(error) = receiver.pull(&primary, cut, &|| Ok(())) {
                    assert_eq!(error.kind(), ErrorKind::UnexpectedEof, "{error}");
                }
                assert_incomplete(&receiver);
                match random.below(6) {
                    0 => primary.restart(),
                    1 => receiver.progress = None,
                    _ => {}
                }
            }
            round(&mut primary, &mut receiver, Kind::Last);
            assert_eq!(receiver.describe(), Some(describe(&live)));
            remove(&live).and(remove(&receiver.directory)).unwrap();
        }
    }
}

#[test]
fn a_live_round_keeps_what_has_changed_since_its_listing() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut receiver) = (Primary::new(&disk), Standby::new(&disk));
    let live = primary.live();
    let path = |name: &str| live.join(name);
    fs::create_dir(path("folder")).unwrap();
    let names = [
        "written",
        "shrunk",
        "gone",
        "renamed",
        "linked",
        "folder/file",
    ];
    for (name, value) in names.into_iter().zip(1..) {
        primary.write(name, 0, CHUNK, value);
    }
    primary.list(Kind::Live, |_| {}).unwrap();
    primary.write("written", PAGE, PAGE, 9);
    primary.open("shrunk").set_len(PAGE).unwrap();
    fs::remove_file(path("gone")).unwrap();
    fs::rename(path("renamed"), path("other")).unwrap();
    fs::hard_link(path("linked"), path("again")).unwrap();
    fs::remove_dir_all(path("folder")).unwrap();
    std::os::unix::fs::symlink("/", path("folder")).unwrap();
    receiver.kind = Kind::Live;
    assert_eq!(receiver.round(&primary), 6 * CHUNK);
    assert_incomplete(&receiver);

    // The renamed file could not be read, and the shrunk one has become a small file with another key.
    assert_eq!(round(&mut primary, &mut receiver, Kind::Last), CHUNK + PAGE);
    assert_eq!(receiver.describe(), Some(describe(&live)));
}

#[test]
fn a_last_round_costs_what_has_changed() {
    for disk in Disk::all() {
        let (mut primary, mut receiver) = (Primary::new(&disk), Standby::new(&disk));
        primary.write("idle", 0, 8 * CHUNK, 1);
        primary.write("table", 0, 2 * CHUNK, 2);
        assert_eq!(round(&mut primary, &mut receiver, Kind::Live), 10 * CHUNK);
        let held = size_below(&receiver.directory);
        assert!(held < 11 * CHUNK, "{held}");
        fs::rename(primary.live().join("table"), primary.live().join("renamed")).unwrap();
        (0..2).for_each(|chunk| primary.write("renamed", chunk * CHUNK, 100, 3));

        let read = bytes_read(|| primary.list(Kind::Last, |_| {}).unwrap());
        assert!(read < 3 * CHUNK, "{}: {read}", disk.kind);
        receiver.kind = Kind::Last;
        let read = bytes_read(|| assert_eq!(receiver.round(&primary), 2 * PAGE));
        assert!(read < CHUNK, "{}: {read}", disk.kind);
        assert_eq!(receiver.describe(), Some(describe(&primary.live())));
    }
}

#[test]
fn a_last_round_fails_if_a_file_changes() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut receiver) = (Primary::new(&disk), Standby::new(&disk));
    primary.write("table", 0, CHUNK, 1);
    round(&mut primary, &mut receiver, Kind::Live);
    let grow = |primary: &Primary| {
        let size = primary.open("table").metadata().unwrap().len();
        primary.write("table", size, PAGE, 2);
    };
    let during = primary.list(Kind::Last, grow).unwrap_err();

    primary.list(Kind::Last, |_| {}).unwrap();
    primary.write("table", CHUNK, 1, 3);
    receiver.kind = Kind::Last;
    let after = receiver.pull(&primary, usize::MAX, &|| Ok(())).unwrap_err();
    for error in [during, after] {
        assert!(
            error.to_string().contains("changed during the last copy"),
            "{error}"
        );
    }
    assert_incomplete(&receiver);
}

#[test]
fn only_a_live_round_takes_other_pages_than_the_listed_ones() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut stream) = (Primary::new(&disk), Vec::new());
    primary.write("table", 0, PAGE, 1);
    primary.list(Kind::Live, |_| {}).unwrap();
    primary.write("table", 0, PAGE, 2);
    let index = primary.index.unwrap();
    fuzz::serve(Kind::Live, &index, &fuzz::requests(&index), &mut stream).unwrap();
    for kind in [Kind::Snapshot, Kind::Live, Kind::Last] {
        let received = fuzz::receive(kind, &disk.directory(), &stream);
        assert_eq!(received.is_ok(), kind == Kind::Live, "{kind:?}");
    }
}

#[test]
fn a_volume_that_cannot_fit_is_refused_before_its_listing() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let mut stream = Vec::new();
    Frame::Estimate(100_000_000).write(&mut stream).unwrap();
    let error = fuzz::receive(Kind::Live, &disk.directory(), &stream).unwrap_err();
    let error = crate::mirror::explain(error);
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    assert!(error.to_string().contains("needs 100 MB"), "{error}");
}
