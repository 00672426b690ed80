//! Each exemption of the rules has a history just inside it, and one just outside.

use super::*;
use crate::checks::exemptions::swarm_of;
use crate::volumes::disk::Lease;
use model::ClaimState;
use model::volume::standby::{Job, Member, Orders, Peer, Standby};

const NODES: [&str; 3] = ["a", "b", "c"];

/// The first two hosts have the volume. The second has written to it last, and its task still runs.
fn two_copies() -> Hosts {
    let mut hosts = Hosts::new(0, NODES.len(), Timestamp(0));
    for (host, node) in hosts.all.iter_mut().zip(NODES) {
        host.node = node.into();
    }
    for host in 0..2 {
        (hosts[host].disk.volumes).insert(VOLUME.into(), Directory::default());
        hosts.start(host, VOLUME, &Store::new());
        assert!(hosts.write(host, VOLUME));
    }
    hosts
}

fn is_rejected(hosts: &Hosts, why: &str) -> bool {
    hosts.violation.as_ref().is_some_and(|it| it.contains(why))
}

#[test]
fn a_second_writer_must_be_paused_or_overruled() {
    let expired = Lease::Until(Duration::ZERO);
    for (lease, is_overruled, is_allowed) in [
        (expired, false, true),
        (Lease::Unlimited, true, true),
        (Lease::Until(Duration::from_nanos(1)), false, false),
    ] {
        let mut hosts = two_copies();
        hosts[0].is_overruled = is_overruled;
        hosts[0].disk.volumes.get_mut(VOLUME).unwrap().lease = lease;
        hosts.check_writers(&Store::new());
        assert_eq!(is_rejected(&hosts, "can write"), !is_allowed, "{lease:?}");
    }
}

#[test]
fn the_last_copy_may_be_deleted_only_if_it_is_an_unwanted_standby() {
    for (deleted, is_allowed) in [("unwanted", true), ("other", false)] {
        let mut hosts = two_copies();
        hosts.history.unwanted.insert("unwanted".into());
        let copy = only_standby(&mut hosts, MAX_DELAY);
        hosts.check_deletion(&deleted.into(), copy);
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_allowed);
    }
}

/// Takes a standby copy of the second host's volume after this time, and loses that volume.
fn only_standby(hosts: &mut Hosts, after: Duration) -> Option<StandbyCopy> {
    hosts.now = hosts.now + after;
    copy_to_standby(hosts);
    hosts[1].disk.volumes.clear();
    hosts[2].disk.standbys.remove("copy")
}

#[test]
fn a_standby_may_lose_only_the_writes_that_a_late_report_can_hide() {
    let almost = MAX_DELAY - Duration::from_millis(1);
    for (after, is_allowed) in [(almost, true), (MAX_DELAY, false)] {
        let mut hosts = two_copies();
        hosts[0].disk.volumes = hosts[1].disk.volumes.clone();
        hosts.now = hosts.now + LEASE;
        assert!(hosts.write(1, VOLUME));
        let copy = only_standby(&mut hosts, after);
        hosts.check_loss_of_standby("round", copy);
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_allowed);
    }
}

#[test]
fn removing_a_copy_gives_up_no_later_write() {
    for writes_again in [false, true] {
        let mut hosts = two_copies();
        hosts.remove_on_purpose(hosts[1].disk.volumes.get(VOLUME).cloned());
        assert!(!writes_again || hosts.write(1, VOLUME));
        let files = hosts[1].disk.volumes.remove(VOLUME);
        hosts.check_loss("discarded", files);
        assert_eq!(is_rejected(&hosts, "no other copy"), writes_again);
    }
}

#[test]
fn only_a_requested_failover_may_lose_more_than_the_policy_allows() {
    let almost = 2 * LEASE - Duration::from_millis(1);
    for (lost, is_requested, is_allowed) in [
        (almost, false, true),
        (2 * LEASE, true, true),
        (2 * LEASE, false, false),
    ] {
        let mut hosts = two_copies();
        let failover = Failover {
            id: "failover".into(),
            from: String::new(),
            to: Member {
                id: "copy".into(),
                node: "standby".into(),
                host: String::new(),
            },
            is_forced: false,
            since: hosts.now,
            age: None,
            error: String::new(),
        };
        let copy = StandbyCopy {
            files: Directory::default(),
            term: String::new(),
            taken: hosts.now - lost,
            reserved_for: Some(failover.id.clone()),
            is_damaged: false,
        };
        hosts[0].disk.standbys.insert("copy".into(), copy);
        (hosts.history.requested).extend(is_requested.then(|| failover.id.clone()));
        hosts.check_takeover(&Standbys::default(), None, &failover, lost);
        assert_eq!(
            is_rejected(&hosts, "loses the writes"),
            !is_allowed,
            "{lost:?}"
        );
    }
}

/// The third host, which has reported its copies, gets a round from the second.
fn copy_to_standby(hosts: &mut Hosts) {
    let order = Standby {
        primary: Peer {
            copy: "copy".into(),
            node: hosts[1].node.clone(),
            addr: None,
        },
        term: String::new(),
        volumes: vec![VOLUME.into()],
        every: Duration::ZERO,
        is_sync: false,
        job: Job::Follow,
        images: Vec::new(),
    };
    let orders = Orders {
        standbys: vec![order],
        ..Orders::default()
    };
    hosts[2].daemon.leases.follow(orders, Duration::ZERO);
    let copy = StandbyCopy {
        files: hosts[1].disk.volumes[VOLUME].clone(),
        term: String::new(),
        taken: hosts.now,
        reserved_for: None,
        is_damaged: false,
    };
    let round = Message::Round("copy".into(), Job::Follow, Some(copy), None);
    hosts.answer_peer(1, 2, round);
}

#[test]
fn a_task_starts_beside_a_later_copy_only_if_no_host_has_reported_it() {
    type Events = fn(&mut Hosts);
    let histories: [(Events, bool); 5] = [
        (copy_to_standby, true),
        // Its source has reported it.
        (
            |hosts| {
                hosts.note_copies(1);
                copy_to_standby(hosts);
            },
            false,
        ),
        // The standby has reported it.
        (
            |hosts| {
                copy_to_standby(hosts);
                hosts.note_copies(2);
            },
            false,
        ),
        // The standby has reported an earlier round with the same mark.
        (
            |hosts| {
                copy_to_standby(hosts);
                hosts.note_copies(2);
                copy_to_standby(hosts);
            },
            false,
        ),
        // The standby has reported another later copy.
        (
            |hosts| {
                hosts[2].disk.volumes = hosts[1].disk.volumes.clone();
                copy_to_standby(hosts);
            },
            false,
        ),
    ];
    for (number, (history, is_allowed)) in histories.into_iter().enumerate() {
        let mut hosts = two_copies();
        hosts.note_copies(2);
        history(&mut hosts);
        assert_eq!(hosts[2].disk.standbys.len(), 1);
        hosts[1].disk.volumes.clear();
        hosts.start(0, VOLUME, &swarm_of(&NODES));
        assert_eq!(
            is_rejected(&hosts, "host 2 has later writes"),
            !is_allowed,
            "history {number}"
        );
    }
}

#[test]
fn a_move_leaves_other_files_behind_only_in_a_directory_that_was_never_the_volume() {
    // The mark of the source's directory, whether a task has written to it, and whether one uses it.
    for (mark, is_written, is_used, is_allowed) in [
        ("", false, false, true),
        ("mark", false, false, false),
        ("", true, false, false),
        ("", false, true, false),
    ] {
        let mut hosts = two_copies();
        let other = Directory {
            mark: mark.into(),
            is_leaving: true,
            writes: [(0, 0)].into(),
            ..Directory::default()
        };
        let copy = hosts[1].disk.volumes.insert(VOLUME.into(), other).unwrap();
        hosts[2]
            .disk
            .volumes
            .insert(VOLUME.into(), copy.marked("move"));
        assert!(!is_written || hosts.write(1, VOLUME));
        if !is_used {
            hosts[1].users.clear();
        }
        let view = swarm_of(&NODES);
        let source = view.node(&hosts[1].node).unwrap();
        let claim = Claim::with_mark(
            VOLUME.into(),
            "mark".into(),
            "db",
            source,
            ClaimState::Marked,
        );
        let moved = Move {
            id: "move".into(),
            receiver: hosts[2].node.clone(),
            from: String::new(),
            to: String::new(),
            phase: moves::Phase::Finishing,
            progress: Default::default(),
            copied: true,
            since: hosts.now,
            stopped_at: None,
            error: String::new(),
            fault: None,
            undoes: None,
        };
        hosts.check_switch(&claim, &moved);
        assert_eq!(
            is_rejected(&hosts, "moved from"),
            !is_allowed,
            "{mark:?} {is_written} {is_used}"
        );
    }
}

#[test]
fn the_last_copy_is_discarded_only_if_the_source_had_outlived_the_move() {
    // What the source has recorded in its chain, and whether a task has written after the move.
    for (recorded, writes_again, is_allowed) in [
        ("move", false, true),
        ("earlier", true, true),
        ("earlier", false, false),
    ] {
        let mut hosts = two_copies();
        let key = (VOLUME.to_owned(), "move".to_owned());
        let copy = hosts[1].disk.volumes[VOLUME].clone().marked("move");
        hosts[2].disk.sealed.insert(key.clone(), copy);
        hosts[1].disk.volumes.get_mut(VOLUME).unwrap().follows = vec![recorded.into()];
        assert!(!writes_again || hosts.write(1, VOLUME));
        hosts.note_fault_of_disk(1);
        hosts[1].disk.volumes.clear();
        let copy = hosts[2].disk.sealed.remove(&key);
        hosts.check_discard(&"move".into(), copy);
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_allowed);
    }
}

#[test]
fn the_last_copy_expires_only_just_after_a_fault_and_with_a_backup() {
    let almost = EXPIRY - Duration::from_millis(1);
    // The time since the fault, and whether the lost volume and the backup have the copy's writes.
    for (passed, was_successor, is_saved, is_allowed) in [
        (almost, true, true, true),
        (EXPIRY, true, true, false),
        (almost, false, true, false),
        (almost, true, false, false),
    ] {
        let mut hosts = two_copies();
        hosts.stored = hosts[usize::from(is_saved)].disk.volumes[VOLUME].clone();
        hosts.note_fault_of_disk(usize::from(was_successor));
        hosts.now = hosts.now + passed;
        let files = hosts[1].disk.volumes.remove(VOLUME);
        hosts.check_expiry(files);
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_allowed);
    }
}

#[test]
fn a_host_keeps_a_superseded_copy_only_for_an_overruled_write() {
    for is_overruled in [true, false] {
        let mut hosts = two_copies();
        hosts[1].is_overruled = is_overruled;
        assert!(hosts.write(1, VOLUME));
        hosts.delete_superseded(1, VOLUME);
        assert_eq!(hosts[1].disk.volumes.contains_key(VOLUME), is_overruled);
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_overruled);
    }
}

#[test]
fn removing_a_copy_gives_up_only_a_standby_without_later_writes() {
    for writes_again in [false, true] {
        let mut hosts = two_copies();
        let written = hosts[1].disk.volumes[VOLUME].written;
        assert!(!writes_again || hosts.write(1, VOLUME));
        copy_to_standby(&mut hosts);
        hosts.note_copies(2);
        hosts[1].disk.volumes.clear();
        hosts.give_up_until(written);
        hosts.start(0, VOLUME, &swarm_of(&NODES));
        assert_eq!(is_rejected(&hosts, "has later writes"), writes_again);
    }
}

#[test]
fn a_round_replaces_the_last_copy_only_of_a_directory_that_was_never_the_volume() {
    for (mark, written, is_allowed) in [("", 0, true), ("mark", 0, false), ("", 1, false)] {
        let mut hosts = two_copies();
        let lost = Directory {
            mark: mark.into(),
            written,
            writes: [(0, 1)].into(),
            ..Directory::default()
        };
        for files in [lost, Directory::default()] {
            hosts[1].disk.volumes.insert(VOLUME.into(), files);
            copy_to_standby(&mut hosts);
        }
        assert_eq!(is_rejected(&hosts, "no other copy"), !is_allowed);
    }
}
