//! Only an old copy without writes of its own expires, and only while its successor is in good order.

use super::in_step::{SYNC, WRITE};
use super::*;
use crate::tests::copies::cache;
use crate::volumes::expiry;
use model::usage::HostUsage;
use model::volume::backup::{BACKUP_LABEL, Saved, VolumeBackupChange};
use model::volume::copies::{Copies, Usage, VolumeCopy};
use model::volume::moves::{Fate, MoveChange, Phase, SPARE_LIFE};

impl Swarm {
    /// The number of copies that would expire after this time, with these nodes short of room.
    fn expiring(&self, after: Duration, short_of_room: &[&str]) -> usize {
        let nodes = short_of_room.iter().map(|it| (*it).into()).collect();
        expiry::decide(&self.h.store, &nodes, self.h.now + after).len()
    }

    fn expire(&mut self, after: Duration) {
        self.h.write(expiry::decide(
            &self.h.store,
            &BTreeSet::new(),
            self.h.now + after,
        ));
    }

    fn fates(&self, node: &str) -> Vec<Fate> {
        let fate = |order| match order {
            Order::Retire { fate, .. } => Some(fate),
            _ => None,
        };
        self.h
            .orders_of(node)
            .into_iter()
            .filter_map(fate)
            .collect()
    }

    /// Waits for the next backup, and ends it.
    fn end_backup(&mut self, saved: Saved) {
        let limit = self.now + SECOND * 900;
        while self.claim().backup_run().is_none() && self.now < limit {
            self.pass(5);
        }
        let (id, volume) = (self.claim().backup_run().unwrap().id.clone(), "data".into());
        let saved = Some(Saved {
            id: "a".into(),
            ..saved
        });
        self.h
            .write(vec![Change::VolumeBackups(VolumeBackupChange::End {
                id,
                volume,
                saved,
                error: None,
            })]);
    }
}

#[test]
fn of_failovers_only_one_with_sync_write_leaves_a_copy_that_expires() {
    for (label, fate) in [
        (WRITE, Fate::Expired),
        (SYNC, Fate::Kept),
        (AUTO, Fate::Kept),
    ] {
        let mut s = Swarm::newest(label);
        s.cut("a");
        assert_eq!(
            (s.claim().node.as_str(), s.expiring(SPARE_LIFE / 2, &[])),
            ("c", 0)
        );
        s.expire(SPARE_LIFE);
        assert_eq!(s.fates("a"), [fate], "{label}");
        let (id, volume) = (s.claim().retired[0].id.clone(), "data".into());
        assert_eq!(
            s.h.is_refused(Change::Move(MoveChange::Expire { id, volume })),
            fate == Fate::Kept
        );
    }
}

#[test]
fn a_forced_failover_to_a_standby_that_is_not_in_step_leaves_a_copy_that_stays() {
    let mut s = in_step::with_sync(WRITE);
    s.lose("a", 30);
    assert_eq!(s.fail_over("c", true), "");
    s.pass(5);
    assert_eq!(
        (s.fates("a"), s.expiring(SPARE_LIFE, &["a"])),
        (vec![Fate::Kept], 0)
    );
}

#[test]
fn a_copy_from_before_the_upgrade_stays() {
    let mut s = in_step::with_sync(AUTO);
    s.h.replay_as(Release::V0_6);
    s.h.move_data_to("b");
    s.h.raise_to_floor();
    s.pass(5);
    s.h.move_data_to("c");
    s.expire(SPARE_LIFE);
    assert_eq!(
        [s.fates("a"), s.fates("b")],
        [[Fate::Kept], [Fate::Expired]]
    );
}

#[test]
fn a_spare_copy_goes_early_for_a_newer_one_or_if_its_room_is_needed() {
    let mut s = Swarm::newest(AUTO);
    s.h.move_data_to("b");
    let now = Duration::ZERO;
    assert_eq!(
        [
            s.expiring(now, &[]),
            s.expiring(now, &["c"]),
            s.expiring(now, &["a"])
        ],
        [0, 0, 1]
    );
    s.pass(5);
    s.h.move_data_to("c");
    s.expire(now);
    assert_eq!(
        [s.fates("a"), s.fates("b")],
        [[Fate::Expired], [Fate::Spare]]
    );
    s.h.fill_disk("b");
    assert_eq!(s.expiring(now, &[]), 1);
}

#[test]
fn a_failover_that_may_lose_writes_keeps_the_earlier_spare_copies_too() {
    let mut s = Swarm::newest(AUTO);
    s.h.move_data_to("b");
    s.pass(5);
    s.expire(SPARE_LIFE);
    s.cut("b");
    assert_eq!(
        (s.claim().retired.len(), s.expiring(SPARE_LIFE, &[])),
        (2, 0)
    );
    assert_eq!([s.fates("a"), s.fates("b")], [[Fate::Kept], [Fate::Kept]]);
}

#[test]
fn nothing_expires_while_the_successor_does_not_run_or_its_host_is_down() {
    let mut s = Swarm::newest("copies=1");
    s.h.move_data_to("b");
    s.deploy(labelled(db(0), "copies=1"));
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 0);
    s.deploy(labelled(db(1), "copies=1"));
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 1);
    s.lose("b", 10);
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 0);
    s.boot("b");
    s.expire(SPARE_LIFE);
    assert_eq!(s.fates("a"), [Fate::Expired]);
    // Without a task, nobody would notice that the volume is missing.
    s.deploy(labelled(db(0), "copies=1"));
    assert_eq!(s.fates("a"), [Fate::Spare]);
    s.deploy(labelled(db(1), "copies=1"));
    assert_eq!(s.fates("a"), [Fate::Expired]);
    s.lose("b", 10);
    assert_eq!(
        s.fates("a"),
        [Fate::Spare],
        "a host that hears of it only now keeps its copy"
    );
}

#[test]
fn with_a_destination_the_successor_needs_a_sound_backup_from_after_the_takeover() {
    let mut s = Swarm::newest(AUTO);
    let mut spec = labelled(db(1), AUTO);
    spec.labels.insert(BACKUP_LABEL.into(), "every=5m".into());
    s.h.write(vec![Change::VolumeBackups(
        VolumeBackupChange::SetDestination(Box::default()),
    )]);
    s.deploy(spec);
    s.end_backup(Saved::default());
    s.h.move_data_to("b");
    assert_eq!(s.expiring(SPARE_LIFE, &["a"]), 0);
    s.end_backup(Saved {
        shrunk_from: Some("large".into()),
        ..Saved::default()
    });
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 0, "the volume has shrunk");
    s.end_backup(Saved::default());
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 1);
    let yesterday = model::Timestamp(s.h.now.0 - 86_400_000_000_000);
    assert!(
        expiry::decide(&s.h.store, &["a".into()].into(), yesterday).is_empty(),
        "a backup with a time in the future may be from before the takeover"
    );
    let (volume, damage) = ("data".into(), Some("cut".into()));
    s.h.write(vec![Change::VolumeBackups(VolumeBackupChange::Checked {
        volume,
        damage,
    })]);
    assert_eq!(s.expiring(SPARE_LIFE, &[]), 0);
}

#[test]
fn a_restored_swarm_lets_no_copy_expire() {
    let mut s = Swarm::newest(AUTO);
    s.h.move_data_to("b");
    let mut claim = s.claim().clone();
    assert!(claim.spare(&claim.retired[0]).is_some());
    claim.restore();
    assert!(claim.retired.iter().all(|it| claim.spare(it).is_none()));
}

#[test]
fn a_last_round_leaves_no_copy_that_expires() {
    let mut s = Swarm::newest(AUTO);
    s.leave(model::node::Away::Host);
    s.edit = outages::last_round;
    s.pass(5);
    assert!(s.claim().retired[0].is_handed_over);
    assert_eq!(s.expiring(SPARE_LIFE, &["a"]), 0);
}

#[test]
fn nothing_expires_while_the_successor_starts_is_being_replaced_or_is_in_doubt() {
    let troubles: [fn(&mut Swarm); 4] = [
        |s| {
            s.deploy(labelled(db(0), AUTO));
            s.h.agents.get_mut("b").unwrap().silent = true;
            s.h.update(&s.db, labelled(db(1), AUTO)).unwrap();
            s.h.settle();
            assert_eq!(s.h.store.tasks_using(s.claim()).count(), 1);
        },
        |s| {
            s.h.apply(vec![Change::Standbys(StandbyChange::Begin {
                id: "failover".into(),
                standby: s.state().members[0].id.clone(),
                is_forced: false,
            })]);
        },
        |s| {
            s.h.move_until(Phase::Copying, "c");
        },
        |s| {
            let newer = crate::tests::copies::copy("newer", &[s.claim().mark.as_str()]);
            let copies = Copies {
                is_reported: true,
                list: [newer].into(),
                named: None,
            };
            let id = "c".into();
            s.h.apply(vec![Change::SetNodeCopies { id, copies }]);
        },
    ];
    for (case, trouble) in troubles.into_iter().enumerate() {
        let mut s = Swarm::newest(AUTO);
        s.h.move_data_to("b");
        s.pass(5);
        assert_eq!(s.expiring(SPARE_LIFE, &[]), 1);
        trouble(&mut s);
        assert_eq!(s.expiring(SPARE_LIFE, &[]), 0, "{case}");
    }
}

#[test]
fn a_node_is_short_of_room_if_its_standby_fails_and_the_volume_would_leave_less_than_a_fifth_free()
{
    let mut s = Swarm::newest(AUTO);
    let sized = |copy, bytes| VolumeCopy {
        usage: Some(Usage {
            bytes,
            written_at: model::Timestamp(0),
        }),
        is_settled: false,
        ..copy
    };
    let mut status = s.status();
    let own = sized(VolumeCopy::of(s.claim()), 100);
    s.h.has("a", &[sized(cache(), 900), own]);
    for (is_reachable, error, available, is_short) in [
        (true, "full", Some(299), true),
        (true, "full", Some(300), false),
        (true, "full", None, false),
        (true, "", Some(299), false),
        (false, "full", Some(299), false),
    ] {
        (status.copies[0].is_reachable, status.copies[0].error) = (is_reachable, error.into());
        let disk = available.map(|disk_available| HostUsage {
            disk_total: 1000,
            disk_available,
            ..HostUsage::default()
        });
        let reports = BTreeMap::from_iter(disk.map(|it| ("c".into(), it.into())));
        assert_eq!(
            expiry::short_of_room(&s.h.store, std::slice::from_ref(&status), &reports),
            BTreeSet::from_iter(is_short.then(|| "c".into())),
            "{is_reachable} {error:?} {available:?}"
        );
    }
}
