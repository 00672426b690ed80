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
