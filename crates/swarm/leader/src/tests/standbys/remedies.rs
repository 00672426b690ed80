//! Standbys that cannot take over, and the commands that end their failovers.

use super::*;
use model::volume::restore::Import;

impl Swarm {
    /// `volume import --force`, or a restore. Returns whether the volume has got a new claim.
    fn import_on(&mut self, node: &str) -> bool {
        let import = Import {
            claim: self.claim(),
            node: self.h.store.node(&node.into()).unwrap(),
            force: true,
            is_lost: self.h.agents[self.claim().node.as_str()].silent,
            is_in_doubt: false,
            awaits_nodes: false,
        };
        let write = Write::ClaimVolume {
            volume: "data".into(),
            node: node.into(),
            mark: "imported".into(),
            replace: true,
        };
        import.replaces_claim().unwrap() && self.h.execute(write).is_ok()
    }

    /// A swarm whose primary is lost, and whose failover to `b` cannot succeed.
    fn stuck(label: &str) -> Swarm {
        let mut s = Swarm::with(label);
        s.damaged = "b";
        s.lose("a", 30);
        assert_eq!(s.claim().failing_over().unwrap().to.host, "host-b");
        s
    }

    /// The seconds until the failover fails, and its error.
    fn await_failure(&mut self) -> (u32, String) {
        let seconds = (1..100).find(|_| {
            self.pass(1);
            self.claim().failing_over().is_none()
        });
        let error = self.state().failover.as_ref().unwrap().error.clone();
        (seconds.unwrap(), error)
    }
}

#[test]
fn a_blocked_standby_is_replaced_and_dropped_once_the_other_has_a_copy() {
    let mut s = Swarm::with(AUTO);
    (s.blocked, s.age) = ("b", None);
    s.pass(5);
    assert_eq!(s.nodes(), "abc");
    s.age = Some(SECOND);
    s.pass(1);
    assert_eq!(s.nodes(), "ac");
}

#[test]
fn no_failover_begins_while_its_standby_is_blocked() {
    let mut s = Swarm::with("copies=2,every=10s,failover=auto");
    s.blocked = "bc";
    s.lose("a", 30);
    assert_eq!(s.state().failover, None);
    assert!(s.status().obstacle.starts_with("on host-b: in use"));
    s.blocked = "b";
    s.pass(3);
    assert_eq!(s.h.placements(&s.db), "c:1");
}

#[test]
fn a_failed_failover_stays_visible_before_the_next_attempt() {
    let mut s = Swarm::stuck(AUTO);
    let first = s.claim().failing_over().unwrap().id.clone();
    // The only standby may have many files.
    s.pass(14 * 60);
    assert_eq!(s.claim().failing_over().unwrap().id, first);
    let mut seen = 0;
    for _ in 0..70 {
        s.pass(1);
        let last = s.state().failover.as_ref().unwrap();
        seen += usize::from(last.id == first && last.error.contains("could not prepare"));
    }
    assert_eq!(seen, 5);
    assert_ne!(s.claim().failing_over().unwrap().id, first);
}

#[test]
fn a_restore_giving_up_the_claim_or_another_standby_ends_a_failover() {
    let mut s = Swarm::stuck(AUTO);
    assert!(s.import_on("c"));
    s.pass(1);
    assert_eq!(s.h.placements(&s.db), "c:1");

    let mut s = Swarm::stuck(AUTO);
    let standby = copy(&s.state().members[0].id);
    s.h.execute(Write::GiveUpClaim("data".into())).unwrap();
    s.h.settle();
    assert_eq!((s.h.running(&s.db).len(), s.fate(standby)), (1, (0, 1)));

    let mut s = Swarm::stuck("copies=2,every=10s,failover=auto");
    assert_eq!(s.fail_over("c", false), "");
    s.pass(2);
    assert_eq!(s.h.placements(&s.db), "c:1");
}

#[test]
fn after_an_import_on_the_primary_no_failover_brings_back_the_replaced_files() {
    let mut s = Swarm::with(AUTO);
    let standby = copy(&s.state().members[0].id);
    assert!(!s.import_on("a"), "a running task keeps its claim");
    s.deploy(labelled(db(0), AUTO));
    assert!(s.import_on("a"));
    assert_eq!(s.claim().standbys, None);
    assert_eq!(s.fate(standby), (0, 1));
}

#[test]
fn a_failover_ends_as_soon_as_its_copy_is_reported_damaged() {
    let mut s = Swarm::stuck(AUTO);
    s.edit = |_, _, report| {
        for copy in &mut report.copies {
            (copy.snapshot, copy.error) = (None, "damaged".into());
        }
        true
    };
    s.pass(2);
    assert_eq!(s.claim().failing_over(), None);
}

#[test]
fn a_standby_that_reports_an_error_or_no_copy_gets_a_minute_and_one_that_is_down_gets_less() {
    let cases: [(fn(&mut Swarm), _, _); 3] = [
        (
            |s| {
                s.edit = |_, _, report| {
                    (report.copies.iter_mut()).for_each(|it| it.error = "busy".into());
                    true
                };
            },
            45..50,
            "busy",
        ),
        (|s| s.age = None, 45..50, "it took too long"),
        (|s| s.lose("b", 0), 1..15, "node host-b is down"),
    ];
    for (trouble, seconds, why) in cases {
        let mut s = Swarm::stuck(AUTO);
        trouble(&mut s);
        let (waited, error) = s.await_failure();
        assert!(seconds.contains(&waited), "{waited} s: {error}");
        assert!(error.ends_with(why), "{error}");
    }
}

#[test]
fn a_slow_standby_gives_way_to_another_which_gets_more_time() {
    let mut s = Swarm::stuck("copies=2,every=10s,failover=auto");
    s.damaged = "bc";
    assert!(s.await_failure().0 < 60);
    s.pass(10);
    let next = s.claim().failing_over().unwrap().clone();
    assert_eq!(next.to.host, "host-c");
    s.pass(120);
    assert_eq!(s.claim().failing_over(), Some(&next));
}

#[test]
fn a_failover_that_replaces_another_gets_its_own_time() {
    let mut s = Swarm::stuck("copies=2,every=10s,failover=auto");
    s.damaged = "bc";
    assert_eq!(s.fail_over("c", false), "");
    assert!(s.await_failure().0 >= 60);
}
