//! Volumes that have data before their claim, and replicas that share one because of a label for backups or standbys.

use super::claims::{db, mounting, on};
use super::*;
use model::network::{Port, Protocol, PublishMode};
use model::service::EndpointSpec;
use model::task::Placement;
use model::volume::backup::BACKUP_LABEL;
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::named::{NamedVolume, NamedVolumes};

fn labelled(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.insert(BACKUP_LABEL.into(), "every=1h".into());
    spec
}

fn harness() -> Harness {
    let mut h = Harness::new(&["a", "b", "c"]);
    h.set_volume_claims(true).unwrap();
    h
}

impl Harness {
    /// The node reports these volumes, each with its stack and whether it is empty, and the copies of its claims.
    pub(super) fn has_volumes(&mut self, node: &str, volumes: &[(&str, &str, bool)]) {
        let volumes = volumes.iter().map(|&(name, stack, is_empty)| NamedVolume {
            name: name.into(),
            stack: stack.into(),
            is_empty,
            stamp: String::new(),
        });
        let claims = self.store.claims().filter(|it| it.node.as_str() == node);
        let copies = Copies {
            is_reported: true,
            list: claims.map(|claim| VolumeCopy::of(claim)).collect(),
            named: Some(NamedVolumes {
                list: volumes.collect(),
            }),
        };
        let change = crate::volumes::copies::report(&self.store, &node.into(), &copies);
        self.write(Vec::from_iter(change));
        self.settle();
    }

    fn claimed_on(&self) -> Option<&str> {
        self.store.claim("data").map(|claim| claim.node.as_str())
    }

    fn redeploy(&mut self, id: &ServiceId, spec: ServiceSpec) {
        self.update(id, spec).unwrap();
        self.advance(Duration::from_secs(30));
    }
}

fn forced(spec: ServiceSpec) -> ServiceSpec {
    changed(&spec, |task| task.force_update += 1)
}

#[test]
fn labelled_replicas_share_one_host_through_updates_and_get_backups() {
    let mut h = harness();
    let id = h.start(labelled(db(3)));
    assert_eq!(
        (h.placements(&id).as_str(), h.claimed_on()),
        ("a:3", Some("a"))
    );
    let before = h.running(&id);
    h.redeploy(&id, forced(labelled(db(3))));
    assert_eq!(h.placements(&id), "a:3");
    assert!(h.running(&id).iter().all(|task| !before.contains(task)));
    let backups = h.store.claim("data").unwrap().backups.as_ref().unwrap();
    assert_eq!(backups.policy.every, Some(Duration::from_secs(3600)));
}

#[test]
fn a_placement_on_several_hosts_wins_over_the_label() {
    let placed = |placement| changed(&db(2), |task| task.placement = Some(placement));
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 8080,
        mode: PublishMode::Host,
        address: None,
    };
    let endpoint = Some(EndpointSpec {
        mode: None,
        ports: vec![port],
    });
    let limited = |max_replicas| {
        placed(Placement {
            max_replicas,
            ..Placement::default()
        })
    };
    let preferences = vec!["node.labels.zone".into()];
    for (spec, placements, claim) in [
        (limited(2), "a:2", Some("a")),
        (limited(1), "a:1 b:1", None),
        (
            placed(Placement {
                preferences,
                ..Placement::default()
            }),
            "a:1 b:1",
            None,
        ),
        (ServiceSpec { endpoint, ..db(2) }, "a:1 b:1", None),
    ] {
        let mut h = harness();
        let id = h.start(labelled(spec));
        assert_eq!(
            (h.placements(&id).as_str(), h.claimed_on()),
            (placements, claim)
        );
    }
}

#[test]
fn a_label_moves_no_task_and_claims_only_data_that_is_on_one_host() {
    for (spec, claim) in [(on(&db(2), "c"), Some("c")), (db(2), None)] {
        let mut h = harness();
        let id = h.start(spec.clone());
        let before = h.running(&id);
        h.redeploy(&id, labelled(spec));
        assert_eq!((h.running(&id), h.claimed_on()), (before, claim));
    }
}

#[test]
fn only_an_operator_chooses_among_split_data_even_without_the_tasks_that_wrote_it() {
    let mut h = harness();
    for node in ["b", "c"] {
        h.has_volumes(node, &[("data", "", false)]);
    }
    let id = h.start(labelled(db(2)));
    h.redeploy(&id, forced(labelled(db(2))));
    assert_eq!((h.running(&id).len(), h.claimed_on()), (2, None));
    h.execute(Write::ClaimVolume {
        volume: "data".into(),
        node: "c".into(),
        mark: "chosen".into(),
        replace: true,
    })
    .unwrap();
    h.redeploy(&id, forced(forced(labelled(db(2)))));
    assert_eq!(h.placements(&id), "c:2");
}

#[test]
fn replicas_wait_for_the_only_host_with_data_and_ignore_empty_volumes() {
    let mut h = harness();
    h.has_volumes("a", &[("data", "", true)]);
    h.has_volumes("c", &[("data", "", false)]);
    h.cut_off("c");
    let id = h.start(labelled(db(2)));
    assert_eq!(
        h.reason(&id),
        "host-c is down (waits for volume data on host host-c)"
    );
    h.reconnect("c");
    h.settle();
    assert_eq!(
        (h.placements(&id).as_str(), h.claimed_on()),
        ("c:2", Some("c"))
    );
}

#[test]
fn a_first_task_starts_where_its_volumes_have_data_or_waits() {
    let both = || mounting(&db(1), "logs", false);
    let slots = || mounting(&replicated("db", 2), "data{{.Task.Slot}}", false);
    // The volumes with data on b and on c, and the placements or the start of the reason.
    for (spec, on_b, on_c, expected) in [
        (db(1), "", "data", "c:1"),
        (
            db(1),
            "data",
            "data",
            "volume data has data on host-b, host-c: choose one",
        ),
        (on(&db(1), "c"), "data", "data", "c:1"),
        (
            on(&db(1), "a"),
            "",
            "data",
            "volume data has data on host-c, where the task cannot",
        ),
        (both(), "", "logs", "c:1"),
        (both(), "data", "data logs", "c:1"),
        (
            both(),
            "data",
            "logs",
            "volume logs has data on host-c, where the task cannot",
        ),
        (slots(), "", "data1 data2", "c:2"),
        (slots(), "data2", "data1", "b:1 c:1"),
    ] {
        let mut h = harness();
        h.has_volumes("a", &[("data", "", true)]);
        for (node, names) in [("b", on_b), ("c", on_c)] {
            h.has_volumes(
                node,
                &Vec::from_iter(names.split_whitespace().map(|it| (it, "", false))),
            );
        }
        let id = h.start(spec);
        let found = h.placements(&id) + &h.reason(&id);
        assert!(found.starts_with(expected), "{found}, not {expected}");
    }
}

#[test]
fn a_first_task_waits_until_an_operator_chooses_or_one_host_is_left_and_up() {
    for chooses in [true, false] {
        let mut h = harness();
        for node in ["b", "c"] {
            h.has_volumes(node, &[("data", "", false)]);
        }
        h.cut_off("c");
        let id = h.start(db(1));
        assert_eq!(h.claimed_on(), None);
        if chooses {
            h.execute(Write::ClaimVolume {
                volume: "data".into(),
                node: "c".into(),
                mark: "chosen".into(),
                replace: true,
            })
            .unwrap();
            h.settle();
        } else {
            h.has_volumes("b", &[]);
        }
        assert!(
            h.reason(&id).starts_with("host-c is down"),
            "{}",
            h.reason(&id)
        );
        h.reconnect("c");
        h.settle();
        assert_eq!(h.placements(&id), "c:1");
    }
}

#[test]
fn data_that_was_given_up_holds_no_task() {
    let mut h = harness();
    let id = h.start(db(1));
    h.has_volumes("a", &[("data", "", false)]);
    h.cut_off("a");
    h.give_up().unwrap();
    h.advance(Duration::from_secs(30));
    assert_eq!(h.placements(&id), "b:1");
}
