use super::*;

const SESSION: u64 = 7;

/// A server with the member `b`, and the leader's state.
struct Rig {
    outbox: Outbox,
    state: Replication,
    now: Duration,
}

impl Rig {
    /// `b` has caught up, and is not listed.
    fn new(needs_standby: bool) -> Rig {
        let state = Replication {
            members: ["b".into()].into(),
            needs_standby,
            ..Replication::default()
        };
        let mut rig = Rig {
            outbox: Outbox::new("first".into()),
            state,
            now: Duration::ZERO,
        };
        rig.outbox.follow(Order::Replicate(rig.state.clone()));
        rig.commit();
        rig.outbox.begin("b", SESSION, rig.now).unwrap();
        let last = rig
            .outbox
            .push(Some(SESSION), Kind::Completion, rig.now, |_| Vec::new());
        rig.confirm(last);
        rig
    }

    fn push(&mut self, kind: Kind) -> u64 {
        self.outbox.push(None, kind, self.now, |_| Vec::new())
    }

    fn confirm(&mut self, number: u64) {
        self.outbox.queue(SESSION).unwrap().synced(number, self.now);
    }

    /// Returns how many standbys are listed then.
    fn commit(&mut self) -> usize {
        self.outbox.judge_paces(self.now);
        if let Some(request) = self.outbox.request(self.now) {
            self.state.list = List {
                version: request.version + 1,
                ..request
            };
            self.outbox.follow(Order::Replicate(self.state.clone()));
        }
        self.state.list.standbys.len()
    }

    /// Time passes, in which `b` answers pings.
    fn pass(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        while self.now < end {
            self.now = end.min(self.now + Duration::from_millis(200));
            self.outbox.queue(SESSION).unwrap().applied(0, self.now);
            self.commit();
        }
    }

    /// Sends records for so many seconds, one at a time. Returns each number of listed standbys that there was.
    fn run(&mut self, seconds: u64, kind: Kind, [own, standby]: [u64; 2]) -> Vec<usize> {
        let (end, mut listed) = (self.now + Duration::from_secs(seconds), vec![self.commit()]);
        while self.now < end {
            let number = self.push(kind);
            self.pass(standby);
            self.outbox.note_own_sync(Duration::from_millis(own));
            self.confirm(number);
            listed.extend([self.commit(), self.commit()]);
        }
        listed.dedup();
        listed
    }
}

#[test]
fn a_commit_waits_for_its_own_sync_and_not_for_a_checkpoints() {
    let mut rig = Rig::new(false);
    assert_eq!(rig.commit(), 1);
    let (checkpoint, commit) = (rig.push(Kind::Sync), rig.push(Kind::Sync));
    assert!(!rig.outbox.is_confirmed(commit) && !rig.outbox.delays_changes(rig.now, false));
    rig.confirm(commit);
    assert!(rig.outbox.is_confirmed(commit) && !rig.outbox.is_confirmed(checkpoint));
}

#[test]
fn a_standby_is_listed_only_with_the_commits_that_did_not_wait_for_it() {
    let mut rig = Rig::new(false);
    let (early, change) = (rig.push(Kind::Sync), rig.push(Kind::Change));
    assert!(rig.outbox.is_confirmed(early));
    rig.confirm(change);
    assert_eq!(rig.commit(), 0);
    let later = rig.push(Kind::Sync);
    assert!(!rig.outbox.is_confirmed(later));
    rig.confirm(early);
    assert_eq!(rig.commit(), 1);
}

#[test]
fn writers_wait_for_a_standby_that_a_late_request_could_still_list() {
    let mut rig = Rig::new(false);
    assert_eq!(rig.outbox.request(rig.now).unwrap().standbys.len(), 1);
    let commit = rig.push(Kind::Sync);
    rig.now += Duration::from_secs(3600);
    rig.outbox.request(rig.now).unwrap();
    rig.outbox.follow(Order::Replicate(rig.state.clone()));
    assert!(!rig.outbox.is_confirmed(commit) && rig.outbox.delays_changes(rig.now, false));
    assert_eq!(rig.commit(), 0);
    assert!(rig.outbox.is_confirmed(commit));
}

#[test]
fn a_new_server_confirms_nothing_until_the_list_names_it() {
    let mut rig = Rig::new(false);
    rig.outbox = Outbox::new("second".into());
    let commit = rig.push(Kind::Sync);
    assert!(!rig.outbox.is_confirmed(commit));
    rig.outbox.follow(Order::Replicate(rig.state.clone()));
    assert!(!rig.outbox.is_confirmed(commit));
    rig.commit();
    assert!(rig.outbox.is_confirmed(commit));
}

#[test]
fn a_silent_standby_stays_listed_while_it_lacks_nothing_or_is_needed() {
    for needs_standby in [false, true] {
        let mut rig = Rig::new(needs_standby);
        assert_eq!(rig.outbox.delays_changes(rig.now, false), needs_standby);
        rig.commit();
        rig.now += Duration::from_secs(60);
        assert_eq!(rig.commit(), 1);
        let commit = rig.push(Kind::Sync);
        assert_eq!(rig.commit(), usize::from(needs_standby));
        assert_eq!(rig.outbox.is_confirmed(commit), !needs_standby);
    }
}

#[test]
fn a_queue_that_overflows_ends_without_a_confirmation() {
    let mut rig = Rig::new(false);
    rig.commit();
    let mut last = 0;
    for _ in 0..256 {
        assert!(rig.outbox.queue(SESSION).is_some());
        last = rig
            .outbox
            .push(None, Kind::Change, rig.now, |_| vec![0; 1 << 20]);
    }
    assert!(rig.outbox.queue(SESSION).is_none() && !rig.outbox.is_confirmed(last));
    assert_eq!(rig.commit(), 0);
}

#[test]
fn changes_wait_once_the_standby_is_silent_even_if_it_lacks_nothing() {
    let mut rig = Rig::new(false);
    rig.pass(10_000);
    assert!(!rig.outbox.delays_changes(rig.now, false));
    rig.now += Duration::from_millis(2500);
    let change = rig.push(Kind::Change);
    assert!(rig.outbox.delays_changes(rig.now, false) && !rig.outbox.is_confirmed(change));
    assert_eq!(rig.commit(), 0);
    assert!(!rig.outbox.delays_changes(rig.now, false) && rig.outbox.is_confirmed(change));
}

#[test]
fn a_slow_standby_is_dropped_once_and_returns_later_after_each_relapse() {
    for (kind, delay) in [
        (Kind::Sync, 4000),
        (Kind::Sync, 25_000),
        (Kind::Change, 1500),
    ] {
        let mut rig = Rig::new(false);
        for probation in [60, 120, 240] {
            assert_eq!(rig.run(20, kind, [5, delay]), [1, 0], "{delay}");
            assert_eq!(rig.run(600, kind, [5, delay]), [0]);
            assert!(rig.outbox.judge_paces(rig.now));
            assert_eq!(rig.run(probation - 10, kind, [5, 50]), [0]);
            assert_eq!(rig.run(20, kind, [5, 50]), [0, 1]);
            assert!(!rig.outbox.judge_paces(rig.now));
        }
    }
}

#[test]
fn a_slow_standby_that_writers_need_stays_and_is_reported() {
    let mut rig = Rig::new(true);
    assert_eq!(rig.run(600, Kind::Sync, [5, 4000]), [1]);
    assert!(rig.outbox.judge_paces(rig.now));
    assert!(!rig.outbox.queue(SESSION).unwrap().is_too_slow);
}

#[test]
fn neither_distance_nor_a_slow_primary_nor_a_checkpoint_makes_a_standby_slow() {
    let mut rig = Rig::new(false);
    assert_eq!(rig.run(600, Kind::Sync, [1, 400]), [1]);
    assert_eq!(rig.run(600, Kind::Sync, [3000, 6000]), [1]);
    for _ in 0..20 {
        let checkpoint = rig.push(Kind::Sync);
        assert_eq!(rig.run(15, Kind::Sync, [1, 50]), [1]);
        rig.confirm(checkpoint);
    }
    for _ in 0..20 {
        assert_eq!(rig.run(1, Kind::Sync, [1, 15_000]), [1]);
        assert_eq!(rig.run(10, Kind::Sync, [1, 50]), [1]);
    }
}

#[test]
fn a_standby_that_keeps_stalling_stays_out_but_one_that_reconnects_returns() {
    for reconnects in [false, true] {
        let (mut rig, mut returns) = (Rig::new(false), 0);
        rig.commit();
        for _ in 0..20 {
            let commit = rig.push(Kind::Sync);
            rig.now += Duration::from_secs(3);
            assert_eq!(rig.commit(), 0);
            if reconnects {
                rig.outbox.queue(SESSION).unwrap().resume(0, rig.now);
            }
            rig.confirm(commit);
            returns += rig.run(20, Kind::Sync, [1, 50]).last().unwrap();
        }
        assert_eq!(returns, if reconnects { 20 } else { 2 });
    }
}

#[test]
fn only_a_member_has_a_session_and_none_outlasts_its_term() {
    type Edit = fn(&mut Rig);
    let cases: [(Edit, Option<u64>); 5] = [
        (|rig| rig.state.list.version += 1, Some(SESSION)),
        (|rig| rig.outbox.end(SESSION + 1), Some(SESSION)),
        (|rig| rig.outbox.end(SESSION), None),
        (|rig| rig.state.list.term = "next".into(), None),
        (|rig| rig.state.members.clear(), None),
    ];
    for (case, (edit, session)) in cases.into_iter().enumerate() {
        let mut rig = Rig::new(false);
        edit(&mut rig);
        rig.outbox.follow(Order::Replicate(rig.state.clone()));
        assert_eq!(rig.outbox.session_of("b"), session, "{case}");
        assert!(rig.outbox.begin("stranger", 9, rig.now).is_none());
    }
}

#[test]
fn a_record_for_catching_up_goes_only_to_its_own_standby() {
    let mut rig = Rig::new(false);
    rig.state.members.insert("c".into());
    rig.outbox.follow(Order::Replicate(rig.state.clone()));
    rig.outbox.begin("c", 8, rig.now).unwrap();
    (rig.outbox).push(Some(8), Kind::Change, rig.now, |_| Vec::new());
    rig.push(Kind::Change);
    let frames = [SESSION, 8].map(|it| rig.outbox.queue(it).unwrap().take(9).len());
    assert_eq!(frames, [1, 2]);
}

#[test]
fn writers_that_need_a_standby_are_answered_once_one_is_listed_and_has_the_commit() {
    let mut rig = Rig::new(true);
    let commit = rig.push(Kind::Sync);
    rig.confirm(commit);
    assert!(!rig.outbox.is_confirmed(commit));
    assert_eq!(rig.commit(), 1);
    assert!(rig.outbox.is_confirmed(commit));
    assert_eq!(rig.outbox.request(rig.now), None);
}

#[test]
fn with_sync_write_each_change_waits_unless_a_later_one_waits_for_it() {
    let mut rig = Rig::new(false);
    rig.state.each_write = true;
    rig.commit();
    let delays = [false, true].map(|it| rig.outbox.delays_changes(rig.now, it));
    assert_eq!(delays, [true, false]);
}

#[test]
fn a_standby_is_not_listed_while_it_lacks_a_complete_copy_of_the_group() {
    let mut rig = Rig::new(false);
    for (incomplete, listed) in [(["b".into()].into(), 0), (BTreeSet::new(), 1)] {
        rig.state.incomplete = incomplete;
        rig.outbox.follow(Order::Replicate(rig.state.clone()));
        assert_eq!(rig.commit(), listed);
    }
}

#[test]
fn a_new_server_keeps_a_standby_without_a_stream_listed_until_the_first_change() {
    let mut rig = Rig::new(false);
    rig.commit();
    rig.outbox = Outbox::new("second".into());
    rig.outbox.follow(Order::Replicate(rig.state.clone()));
    assert_eq!(rig.commit(), 1);
    rig.push(Kind::Change);
    assert_eq!(rig.commit(), 0);
}

#[test]
fn a_listed_standby_with_a_new_session_stays_listed_only_if_it_has_caught_up() {
    for has_caught_up in [false, true] {
        let mut rig = Rig::new(false);
        rig.commit();
        rig.outbox.begin("b", SESSION, rig.now).unwrap();
        let last = (rig.outbox).push(Some(SESSION), Kind::Completion, rig.now, |_| Vec::new());
        if has_caught_up {
            rig.confirm(last);
        }
        let commit = rig.push(Kind::Sync);
        assert_eq!(rig.commit(), usize::from(has_caught_up));
        assert_eq!(rig.outbox.is_confirmed(commit), !has_caught_up);
    }
}

#[test]
fn writers_slow_down_for_a_standby_that_is_far_behind_unless_it_is_silent_or_too_slow() {
    let mut rig = Rig::new(false);
    for (only, is_congested) in [(Some(SESSION), false), (None, true)] {
        (rig.outbox).push(only, Kind::Change, rig.now, |_| vec![0; 17 << 20]);
        assert_eq!(rig.outbox.is_congested(rig.now), is_congested);
    }
    assert!(!rig.outbox.is_congested(rig.now + Duration::from_secs(1)));
    rig.outbox.queue(SESSION).unwrap().is_too_slow = true;
    assert!(!rig.outbox.is_congested(rig.now));
}
