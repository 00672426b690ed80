//! Each exemption of the rules has a history just inside it, and one just outside.

use super::*;
use crate::volumes::disk::{Lease, StandbyCopy};
use model::volume::standby::Member;

/// Two hosts with the volume. The second has written to it last, and its task still runs.
fn two_copies() -> Hosts {
    let mut hosts = Hosts::new(0, 2, Timestamp(0));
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
        let files = hosts[1].disk.volumes.remove(VOLUME);
        hosts.check_deletion(&deleted.into(), files);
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
