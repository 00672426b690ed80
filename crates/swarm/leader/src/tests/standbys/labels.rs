//! Whose labels count, and for which replicas.

use super::*;
use crate::tests::deployers::ask;
use model::actor::STACK_LABEL;
use model::volume::backup::{BACKUP_LABEL, BEFORE_LABEL, Policy, SNAPSHOT_LABEL};

const ADMINS: &str = "every=1h,keep-last=3";
const BESIDE_DB: (&str, &str) = (notation::writers::WRITES_WITH_LABEL, "db");

fn with(mut spec: ServiceSpec, labels: &[(&str, &str)]) -> ServiceSpec {
    (spec.labels).extend(labels.iter().map(|it| (it.0.into(), it.1.into())));
    spec
}

/// A service of the stack `shop` with all labels, at their most harmful.
fn deployers(replicas: u64, volume: &str, read_only: bool) -> ServiceSpec {
    let spec = on(
        &mounting(&replicated("shop_x", replicas), volume, read_only),
        "a",
    );
    let labels = [
        (STACK_LABEL, "shop"),
        BESIDE_DB,
        (BACKUP_LABEL, "every=1m,keep-last=1"),
        (SNAPSHOT_LABEL, "max-pause=1ms"),
        (BEFORE_LABEL, "false"),
        (STANDBY_LABEL, "copies=2"),
    ];
    with(spec, &labels)
}

impl Swarm {
    /// The admin's `db` writes `data` and `shop_data`, of which its node names `owner` as the stack.
    fn sharing(owner: Option<&str>) -> Swarm {
        let mut s = Swarm::with(AUTO);
        let spec = labelled(mounting(&db(1), "shop_data", false), AUTO);
        s.deploy(with(spec, &[(BACKUP_LABEL, ADMINS)]));
        if let Some(owner) = owner {
            s.h.has_volumes("a", &[("data", "", false), ("shop_data", owner, false)]);
        }
        s
    }

    fn ask(&mut self, spec: ServiceSpec) {
        ask(&mut self.h, Write::CreateService(Arc::new(spec))).unwrap();
        self.pass(5);
    }

    fn policies(&self, volume: &str) -> (Policy, model::volume::standby::Policy) {
        let claim = self.h.store.claim(volume).unwrap();
        let backups = claim.backups.clone().unwrap_or_default();
        (
            backups.policy,
            claim.standbys.clone().unwrap_or_default().policy,
        )
    }
}

#[test]
fn replicas_move_and_fail_over_together() {
    let mut s = Swarm::with(AUTO);
    let web = s.h.start(labelled(
        mounting(&replicated("web", 2), "uploads", false),
        AUTO,
    ));
    s.pass(5);
    assert_eq!(s.h.placements(&web), "b:2");
    assert_eq!(s.h.ask_move("uploads", Some("c")), "");
    for pass in [Pass::First, Pass::Last] {
        s.pass(1);
        s.h.tell("c", "uploads", copied(pass));
    }
    s.pass(5);
    assert_eq!(s.h.placements(&web), "c:2");
    let claim = s.h.store.claim("uploads").unwrap();
    let standby = claim.standbys.as_ref().unwrap().members[0].node.clone();
    s.lose("c", 25);
    assert_eq!(s.h.placements(&web), format!("{standby}:2"));
}

#[test]
fn a_deployers_labels_reach_no_volume_that_its_stack_does_not_own() {
    // With the last owner, they would reach `data` through the admin's service.
    for owner in [None, Some(""), Some("bank"), Some("shop")] {
        for (replicas, read_only) in [(0, false), (0, true), (1, false)] {
            let mut s = Swarm::sharing(owner);
            let before = ["data", "shop_data"].map(|it| s.policies(it));
            s.ask(deployers(replicas, "shop_data", read_only));
            assert_eq!(
                ["data", "shop_data"].map(|it| s.policies(it)),
                before,
                "{owner:?}"
            );
            // Its constraint would rule out every standby.
            s.lose("a", 25);
            assert_ne!(s.claim().node.as_str(), "a", "{owner:?}");
        }
    }
}

#[test]
fn a_deployers_labels_follow_the_owner_that_the_node_reports() {
    let mut s = Swarm::sharing(Some(""));
    s.h.execute(Write::RemoveService(s.db.clone())).unwrap();
    s.ask(deployers(0, "shop_data", false));
    let asked = |s: &Swarm| {
        let (backups, standbys) = s.policies("shop_data");
        (backups.retention.last, standbys.copies)
    };
    assert_eq!(asked(&s), (0, 0));
    s.h.has_volumes("a", &[("shop_data", "shop", false)]);
    s.pass(5);
    assert_eq!(asked(&s), (1, 2));
}

#[test]
fn a_deployers_own_volume_is_protected_apart_from_a_shared_one() {
    let mut s = Swarm::sharing(Some(""));
    let before = s.policies("shop_data");
    s.ask(mounting(
        &deployers(1, "shop_own", false),
        "shop_data",
        false,
    ));
    let (backups, standbys) = s.policies("shop_own");
    assert_eq!((backups.retention.last, standbys.copies), (1, 2));
    assert_eq!(s.policies("shop_data"), before);
    assert_eq!(s.state().volumes, ["data", "shop_data"]);
}

#[test]
fn a_deployer_labels_an_admins_template_only_if_its_stack_owns_the_volumes() {
    for owner in ["", "shop"] {
        let mut s = Swarm::sharing(Some(owner));
        let admins = mounting(&replicated("shop_x", 0), "shop_data", false);
        let id =
            s.h.start(with(admins.clone(), &[(STACK_LABEL, "shop"), BESIDE_DB]));
        let before = s.policies("data");
        let labels = [(STACK_LABEL, "shop"), (STANDBY_LABEL, "copies=2")];
        let (version, spec) = (
            s.h.service(&id).meta.version,
            Arc::new(with(admins, &labels)),
        );
        let answer = ask(&mut s.h, Write::UpdateService { id, version, spec });
        s.pass(5);
        let refusal = answer.err().map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(
            refusal.contains("shop does not own"),
            owner.is_empty(),
            "{refusal}"
        );
        assert_eq!(s.policies("data"), before);
    }
}

#[test]
fn a_deployers_labels_stay_confined_after_a_rollback_to_an_admins_template() {
    let mut s = Swarm::sharing(Some("shop"));
    let admins = mounting(&replicated("shop_x", 0), "shop_data", false);
    let id =
        s.h.start(with(admins.clone(), &[(STACK_LABEL, "shop"), BESIDE_DB]));
    let before = s.policies("data");
    let labels = [(STACK_LABEL, "shop"), (STANDBY_LABEL, "copies=2")];
    let update = Write::UpdateService {
        id: id.clone(),
        version: s.h.service(&id).meta.version,
        spec: Arc::new(with(admins, &labels)),
    };
    ask(&mut s.h, update).unwrap();
    s.pass(5);
    let rollback = Write::RollbackService {
        id: id.clone(),
        version: s.h.service(&id).meta.version,
        to: Some(1),
    };
    ask(&mut s.h, rollback).unwrap();
    s.pass(5);
    let spec = &s.h.service(&id).spec;
    assert!(spec.task.volumes_of.is_none() && spec.labels.contains_key(STANDBY_LABEL));
    assert_eq!(s.policies("data"), before);
}

#[test]
fn a_volume_that_no_service_mounts_keeps_its_claim_but_not_its_standbys() {
    let mut s = Swarm::with(AUTO);
    s.deploy(labelled(db(0), AUTO));
    assert_eq!(s.nodes(), "ab");
    let standby = copy(&s.state().members[0].id);
    s.h.execute(Write::RemoveService(s.db.clone())).unwrap();
    s.pass(5);
    assert_eq!(s.nodes(), "a");
    assert_eq!(
        s.fate(standby),
        (0, 1),
        "its copy is retired, and not deleted"
    );
}

/// Stores a service that an earlier release has accepted.
fn stored(s: &mut Swarm, spec: ServiceSpec) -> ServiceId {
    let (id, spec) = (ServiceId::from("stored"), spec.into());
    s.h.write(vec![Change::CreateService {
        id: id.clone(),
        spec,
    }]);
    s.h.settle();
    id
}

/// `replicas` slots, each with the most volumes that a service may mount.
fn with_most_mounts(replicas: u64) -> ServiceSpec {
    let add = |spec, n| mounting(&spec, &format!("d{n}-{{{{.Task.Slot}}}}"), false);
    labelled((0..512).fold(replicated("big", replicas), add), AUTO)
}

/// Expanding all names in each pass, or for each claim, would take these two tests many minutes.
#[test]
fn a_service_with_the_most_mounts_in_many_slots_delays_no_failover() {
    let mut s = Swarm::with(AUTO);
    let big = stored(&mut s, on(&with_most_mounts(100), "none"));
    s.lose("a", 25);
    assert_ne!(s.claim().node.as_str(), "a");
    s.h.execute(Write::RemoveService(big)).unwrap();
}

#[test]
fn a_service_with_the_most_mounts_fails_over() {
    let mut s = Swarm::with(AUTO);
    let big = stored(&mut s, with_most_mounts(1));
    s.pass(5);
    assert_eq!(s.h.placements(&big), "b:1");
    s.lose("b", 25);
    let node = s.h.store.claim("d511-1").unwrap().node.clone();
    assert_ne!(node.as_str(), "b");
    assert_eq!(s.h.placements(&big), format!("{node}:1"));
}
