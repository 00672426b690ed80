//! Rotations of the CA.

use super::*;
use model::backup::{BackupChange, Schedule};
use model::trust::{CaChange, CertificateRecord, Endorsement, MAX_ENDORSEMENTS, Phase};

const NODES: [&str; 2] = ["a", "b"];

impl Harness {
    fn reporting() -> Harness {
        let mut harness = Harness::new(&NODES);
        harness.confirm(&NODES);
        harness
    }

    fn cluster_now(&self) -> Arc<Cluster> {
        Arc::clone(self.store.cluster().unwrap())
    }

    fn phase(&self) -> Option<Phase> {
        self.cluster_now().trust.rotation.as_ref().map(|r| r.phase)
    }

    fn confirmations(&self, nodes: &[&str]) -> Vec<Change> {
        let confirmation = |id: &&str| Change::SetNodeCertificate {
            id: (*id).into(),
            record: CertificateRecord {
                serial: self.cluster_now().trust.serial,
                ..CertificateRecord::default()
            },
        };
        nodes.iter().map(confirmation).collect()
    }

    fn confirm(&mut self, nodes: &[&str]) {
        self.write(self.confirmations(nodes));
        self.settle();
    }

    fn change_ca(&mut self, change: CaChange, skip_absent: bool) -> Result<Written, ControlError> {
        let version = self.cluster_now().meta.version;
        let answer = self.execute(Write::RotateCa {
            version,
            change,
            skip_absent,
        });
        self.settle();
        answer
    }

    fn start_of(&self, root: &str) -> CaChange {
        CaChange::Start {
            to: Box::new(RootCa {
                cert_pem: root.into(),
                key_pem: format!("key of {root}"),
            }),
            endorsement: Endorsement {
                signer_pem: self.cluster_now().ca.cert_pem.clone(),
                root_pem: root.into(),
                signature: Vec::new(),
            },
            force_rotate: 1,
        }
    }

    fn rotate_to(&mut self, root: &str) -> Result<Written, ControlError> {
        self.change_ca(self.start_of(root), false)
    }
}

#[test]
fn each_phase_waits_for_all_nodes() {
    let mut harness = Harness::reporting();
    let web = harness.create(replicated("web", 2));
    harness.settle();
    let tasks = harness.running(&web);
    harness.rotate_to("new").unwrap();
    let version = harness.cluster_now().meta.version;
    for (phase, signer) in [(Phase::Trusting, ""), (Phase::Issuing, "new")] {
        harness.confirm(&["a"]);
        assert_eq!(harness.phase(), Some(phase));
        let cluster = harness.cluster_now();
        assert_eq!(cluster.signer().cert_pem, signer);
        let nodes = harness.store.nodes().map(|node| &**node);
        let problem = cluster.rotation_problem(nodes).unwrap().problem;
        assert!(
            problem.contains("waits for host-b (it has not"),
            "{problem}"
        );
        harness.confirm(&["b"]);
    }
    let cluster = harness.cluster_now();
    assert_eq!(
        (harness.phase(), &*cluster.ca.key_pem),
        (None, "key of new")
    );
    assert_eq!(cluster.trust.endorsements.len(), 1);
    assert_eq!(
        cluster.meta.version, version,
        "a client's update would fail"
    );
    assert_eq!(harness.running(&web), tasks);
}

#[test]
fn a_new_root_outdates_the_last_backup_and_makes_the_next_one_due() {
    for paused in [false, true] {
        let mut harness = Harness::reporting();
        let schedule = Schedule {
            paused,
            ..Schedule::default()
        };
        harness.write(vec![
            Change::Backup(BackupChange::SetSchedule(Box::new(schedule))),
            Change::Backup(BackupChange::Saved),
        ]);
        let before = harness.cluster_now().backups.clone();
        harness.advance(Duration::from_secs(1));
        harness.rotate_to("new").unwrap();
        harness.confirm(&NODES);
        assert_eq!(harness.cluster_now().backups, before);
        harness.confirm(&NODES);
        let after = harness.cluster_now().backups.clone();
        assert_eq!(after.schedule, before.schedule);
        assert_eq!(after.due > before.due, !paused);
        assert!(after.predates_root);
        harness.write(vec![Change::Backup(BackupChange::Saved)]);
        assert!(!harness.cluster_now().backups.predates_root);
    }
}

#[test]
fn the_start_replaces_all_join_secrets() {
    let mut harness = Harness::reporting();
    let create = Write::CreateToken {
        name: "rack".into(),
        role: Role::Worker,
        labels: Default::default(),
    };
    harness.execute(create).unwrap();
    let old = harness.cluster_now();
    harness.rotate_to("new").unwrap();
    let new = harness.cluster_now();
    assert_ne!(new.worker_token, old.worker_token);
    assert_ne!(new.manager_token, old.manager_token);
    assert_ne!(new.tokens[0].secret, old.tokens[0].secret);
    assert_eq!(new.tokens[0].name, "rack");
}

#[test]
fn the_next_leader_continues() {
    let mut harness = Harness::reporting();
    harness.rotate_to("new").unwrap();
    harness.step(Input::LostLeadership);
    harness.apply(harness.confirmations(&NODES));
    harness.leader = Leader::new(Limits::default());
    harness.step(Input::BecameLeader);
    while harness.commit() {}
    assert_eq!(harness.phase(), Some(Phase::Issuing));
}

#[test]
fn only_absent_nodes_are_skipped_and_only_on_request() {
    let mut harness = Harness::reporting();
    harness.agents.get_mut(&NodeId::from("b")).unwrap().silent = true;
    harness.advance(Duration::from_secs(60));
    assert_eq!(harness.state("b"), NodeState::Down);
    harness.rotate_to("new").unwrap();
    harness.confirm(&["a"]);
    let b = harness.store.node(&"b".into()).unwrap();
    assert_eq!(harness.cluster_now().waits_for(b), Some("it is down"));
    harness.change_ca(CaChange::Continue, true).unwrap();
    for phase in [Phase::Trusting, Phase::Issuing] {
        assert_eq!(harness.phase(), Some(phase));
        harness.confirm(&["a"]);
    }
    assert_eq!(harness.cluster_now().ca.cert_pem, "new");
}

#[test]
fn an_abort_keeps_the_new_root_trusted_until_its_certificates_are_gone() {
    let mut harness = Harness::reporting();
    harness.rotate_to("first").unwrap();
    harness.rotate_to("second").unwrap();
    assert_eq!(harness.cluster_now().target().cert_pem, "second");
    harness.change_ca(CaChange::Abort, false).unwrap();
    assert_eq!(harness.phase(), None);

    harness.rotate_to("third").unwrap();
    harness.confirm(&NODES);
    let error = harness.rotate_to("fourth").unwrap_err().to_string();
    assert!(error.contains("let it end first"), "{error}");
    harness.change_ca(CaChange::Abort, false).unwrap();
    let cluster = harness.cluster_now();
    assert_eq!(
        (cluster.signer(), &*cluster.roots()),
        (&cluster.ca, "third")
    );
    harness.confirm(&NODES);
    assert_eq!(
        (harness.phase(), &*harness.cluster_now().roots()),
        (None, "")
    );
    assert!(harness.change_ca(CaChange::Abort, false).is_err());
}

#[test]
fn a_wait_for_a_full_disk_names_it() {
    let mut harness = Harness::reporting();
    harness.fill_disk("b");
    harness.rotate_to("new").unwrap();
    let b = harness.store.node(&"b".into()).unwrap();
    let reason = harness.cluster_now().waits_for(b);
    assert_eq!(reason, Some("its disk is nearly full"));
}

#[test]
fn nodes_that_cannot_take_part_are_named() {
    let mut harness = Harness::new(&NODES);
    harness.confirm(&["a"]);
    let error = harness.rotate_to("new").unwrap_err().to_string();
    assert!(
        error.contains("not reported theirs yet: host-b;"),
        "{error}"
    );
    assert_eq!(harness.cluster_now().trust, Default::default());
}

#[test]
fn endorsements_form_a_bounded_chain() {
    let mut harness = Harness::reporting();
    let stale = harness.start_of("stale");
    for number in 0..MAX_ENDORSEMENTS + 2 {
        harness.rotate_to(&format!("root {number}")).unwrap();
        harness.confirm(&NODES);
        harness.confirm(&NODES);
    }
    assert_eq!(
        harness.change_ca(stale, false),
        Err(ControlError::OutOfSequence)
    );
    let chain = &harness.cluster_now().trust.endorsements;
    assert_eq!(chain.len(), MAX_ENDORSEMENTS);
    assert!(chain.windows(2).all(|w| w[0].root_pem == w[1].signer_pem));
}
