//! Whatever ends a round, the copy has the old snapshot or the new one.

use super::*;
use std::cell::Cell;

/// A snapshot that differs from that of the previous value in each way that a journal knows.
fn advance(primary: &mut Primary, value: u8) -> Option<Vec<String>> {
    primary.open("table").set_len(0).unwrap();
    primary.write("table", 0, 100, value);
    primary.write("table", (1 + u64::from(value % 2)) * CHUNK, 100, value);
    remove(&primary.live().join(format!("log{}", value - 1))).unwrap();
    primary.write(&format!("log{value}"), 0, 100, value);
    primary.snapshot();
    Some(describe(&primary.live()))
}

#[test]
fn a_kill_or_a_power_loss_at_any_step_leaves_one_snapshot() {
    let (Some(source), Some(standby_disk)) = (Disk::new("xfs"), Disk::new("ext4")) else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&source), Standby::new(&standby_disk));
    let (mut old, mut value) = (advance(&mut primary, 1), 1);
    standby.round(&primary);
    for loses_power in [false, true] {
        let mut replayed = 0;
        for steps in 0_u32.. {
            value += 1;
            let (new, left) = (advance(&mut primary, value), Cell::new(steps));
            let step = || {
                left.set(left.get().checked_sub(1).ok_or(ErrorKind::Other)?);
                Ok(())
            };
            let is_done = standby.pull(&primary, usize::MAX, &step).is_ok();
            standby.progress = None;
            if loses_power {
                standby_disk.lose_power();
            }
            // A round applies a committed journal too.
            if !loses_power && steps % 2 == 0 {
                standby.round(&primary);
            }
            let held = standby.describe();
            assert!(
                held == new || held == old && !is_done,
                "after {steps} steps: {held:#?}"
            );
            replayed += u32::from(held == new);
            standby.round(&primary);
            assert_eq!(standby.describe(), new, "after {steps} steps");
            old = new;
            if is_done {
                break;
            }
        }
        assert!(replayed > 5, "{replayed}");
    }
}

#[test]
fn a_stream_that_is_cut_again_and_again_sends_each_page_once() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby, mut old) = (Primary::new(&disk), Standby::new(&disk), None);
    for value in 1..=2 {
        primary.write("table", 0, 2 * CHUNK, value);
        primary.snapshot();
        let mut attempts = 0;
        while standby
            .pull(&primary, attempts * attempts * 101, &|| Ok(()))
            .is_err()
        {
            assert_eq!(standby.describe(), old);
            attempts += 1;
            assert!(attempts < 50);
            standby.progress.take_if(|_| attempts % 3 == 0);
        }
        assert_eq!(standby.transfer.bytes.swap(0, Relaxed), 2 * CHUNK);
        old = standby.describe();
        assert_eq!(old, Some(describe(&primary.live())));
    }
}

#[test]
fn what_arrived_of_an_earlier_snapshot_is_not_taken_for_the_next() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
    for value in 1..=2 {
        (0..5).for_each(|chunk| primary.write("table", chunk * CHUNK, 2 * PAGE, value));
        primary.snapshot();
        standby
            .pull(&primary, 9 * PAGE as usize, &|| Ok(()))
            .unwrap_err();
        for hole in [0..CHUNK, CHUNK..CHUNK + PAGE, 3 * CHUNK..5 * CHUNK] {
            journal::punch(&primary.open("table"), hole, u64::MAX).unwrap();
        }
        primary.write("table", 2 * CHUNK, 1, 9);
        primary.snapshot();
        standby.round(&primary);
        assert_eq!(standby.describe(), Some(describe(&primary.live())));
    }
}

#[test]
fn a_round_gives_way_before_the_disk_is_full() {
    let (Some(source), Some(standby_disk)) = (Disk::new("xfs"), Disk::new("ext4")) else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&source), Standby::new(&standby_disk));
    primary.write("table", 0, 4 * CHUNK, 1);
    primary.snapshot();
    standby.round(&primary);
    let (old, other) = (
        standby.describe(),
        File::create(standby_disk.directory().join("other")).unwrap(),
    );
    let space = || reserve::Reserve::Copies.on(&other).unwrap();
    let floor = space().reserve;
    let step = || {
        assert!(space().free + CHUNK / 4 > floor);
        Ok(())
    };
    // No room for the pages, none to apply them, and none for the growth.
    for (room, size, travels) in [(2, 4, true), (6, 4, true), (2, 8, false)] {
        other.set_len(0).unwrap();
        rustix::fs::syncfs(&other).unwrap();
        rustix::fs::fallocate(
            &other,
            rustix::fs::FallocateFlags::empty(),
            0,
            space().free - floor - room * CHUNK,
        )
        .unwrap();
        primary.write("table", 0, size * CHUNK, 2);
        primary.snapshot();
        standby.transfer = Transfer::default();
        let error = standby.pull(&primary, usize::MAX, &step).unwrap_err();
        assert_eq!(error.kind() == ErrorKind::StorageFull, travels, "{error}");
        assert_eq!(standby.transfer.bytes.load(Relaxed) > 0, travels);
        assert_eq!(standby.describe(), old);
        assert!(size_below(&record::staged(&standby.directory, 2)) < PAGE);
    }
    other.set_len(0).unwrap();
    rustix::fs::syncfs(&other).unwrap();
    standby.round(&primary);
    assert_eq!(standby.describe(), Some(describe(&primary.live())));
}

#[test]
fn only_what_can_take_over_is_committed() {
    let (Some(source), Some(standby_disk)) = (Disk::new("xfs"), Disk::new("ext4")) else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&source), Standby::new(&standby_disk));
    let (live, outside) = (primary.live(), standby_disk.directory());
    std::os::unix::fs::symlink(&outside, live.join("aa")).unwrap();
    fs::create_dir(live.join("zz")).unwrap();
    primary.write("zz/file", 0, 3000, 1);
    fs::hard_link(live.join("zz/file"), live.join("zz/link")).unwrap();
    primary.snapshot();
    let untouched = describe(&outside);
    standby.flip = 1;
    standby.pull(&primary, 2500, &|| Ok(())).unwrap_err();
    standby.round(&primary);
    let (old, valid) = (
        standby.describe(),
        primary.index.as_ref().unwrap().listing.clone(),
    );
    let mut with = |at: usize, bytes: &[u8], standby: &mut Standby| {
        let listing = &mut primary.index.as_mut().unwrap().listing;
        listing.clone_from(&valid);
        listing[at..][..bytes.len()].copy_from_slice(bytes);
        standby.pull(&primary, usize::MAX, &|| Ok(()))
    };
    let name = valid.windows(4).position(|it| it == b"\0\x02zz").unwrap() + 2;
    for other in [b"..", b"z/", b"z\0", b"aa"] {
        assert_eq!(
            with(name, other, &mut standby).unwrap_err().kind(),
            ErrorKind::InvalidData
        );
        assert_eq!(standby.describe(), old);
    }
    for at in (0..valid.len()).step_by(7) {
        let is_committed = with(at, &[valid[at] ^ 0x41], &mut standby).is_ok();
        assert!(!is_committed || standby.tree().is_some());
    }
    assert_eq!(describe(&outside), untouched);

    with(0, &[], &mut standby).unwrap();
    // XFS stores larger attributes than ext4.
    rustix::fs::setxattr(
        live.join("zz"),
        "user.large",
        &[1; 20_000],
        rustix::fs::XattrFlags::empty(),
    )
    .unwrap();
    primary.snapshot();
    let error = standby.pull(&primary, usize::MAX, &|| Ok(())).unwrap_err();
    assert!(error.to_string().contains("user.large"), "{error}");
    assert_eq!(standby.describe(), old);
}

#[test]
fn damage_between_a_reservation_and_the_takeover_breaks_the_seal() {
    let (Some(source), Some(standby_disk)) = (Disk::new("ext4"), Disk::new("ext4")) else {
        return;
    };
    let (mut primary, mut standby) = (Primary::new(&source), Standby::new(&standby_disk));
    primary.write("file", 0, 100, 1);
    primary.snapshot();
    standby.round(&primary);
    let content = standby.tree().unwrap();
    let is_broken = || crate::mirror::seal::is_broken(content.parent().unwrap()).unwrap();
    assert!(!is_broken());
    fs::remove_file(content.join("file")).unwrap();
    assert!(is_broken());
}
