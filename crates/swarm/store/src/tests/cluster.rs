//! The cluster's backups, its recovery after a restore, its trust and its audit log.

use super::networks::network;
use crate::since;
use crate::testing::*;
use crate::{MAX_REQUESTS, Store};
use model::audit::AuditRecord;
use model::backup::{BackupChange, Backups, RecoveryChange, Run, Schedule};
use model::change::RequestId;
use model::cluster::{JoinSecret, RootCa};
use model::control::Written;
use model::service::RevisionCause;
use model::trust::{JoinSecrets, Trust};
use model::{Change, Feature, Proposal, Task, Timestamp};
use std::sync::Arc;
use std::time::Duration;

fn backups(f: &Fixture) -> &Backups {
    &f.store.cluster().unwrap().backups
}

fn set_trust(serial: u64, secrets: Option<Box<JoinSecrets>>) -> [Change; 1] {
    let ca = RootCa {
        cert_pem: "new".into(),
        key_pem: String::new(),
    };
    [Change::SetTrust {
        trust: Box::new(Trust {
            serial,
            ..Trust::default()
        }),
        ca: Some(ca),
        secrets,
    }]
}

#[test]
fn a_backup_counts_once_and_only_if_it_wrote_a_file() {
    let mut f = Fixture::new().in_cluster(since::OUTDATED_BACKUPS, false);
    let ran = |due, file: &str| {
        BackupChange::Ran(Run {
            due,
            at: due,
            file: file.into(),
            ..Run::default()
        })
    };
    for change in [
        BackupChange::RemoveSchedule,
        BackupChange::RunNow,
        ran(Timestamp(0), "f"),
    ] {
        f.assert_refused([Change::Backup(change)], "backup schedule not found");
    }
    let every = Duration::from_secs(60);
    f.must_apply([Change::Backup(BackupChange::SetSchedule(Box::new(
        Schedule {
            every,
            ..Schedule::default()
        },
    )))]);
    let due = f.store.time();
    f.must_apply([Change::Backup(ran(due, ""))]);
    assert_eq!((backups(&f).due, backups(&f).last_good), (due, None));
    f.must_apply([Change::Backup(ran(due, "f"))]);
    assert_eq!(
        (backups(&f).due, backups(&f).last_good),
        (due + every, Some(f.store.time()))
    );
    f.assert_refused([Change::Backup(ran(due, "f"))], "not due any more");
}

#[test]
fn a_new_root_outdates_the_backups_that_exist() {
    let format = since::OUTDATED_BACKUPS;
    for (format, is_restored, is_saved, is_outdated) in [
        (format, false, false, false),
        (format, true, false, true),
        (format, false, true, true),
        (format - 1, false, true, false),
    ] {
        let mut f = Fixture::new().in_cluster(format, is_restored);
        if is_saved {
            f.must_apply([Change::Backup(BackupChange::Saved)]);
        }
        f.must_apply(set_trust(1, None));
        assert_eq!(backups(&f).predates_root, is_outdated);
    }
}

#[test]
fn a_feature_is_available_from_its_format_on() {
    let format = Feature::Queues.format();
    let has = |format| {
        Fixture::new()
            .in_cluster(format, false)
            .store
            .has(Feature::Queues)
    };
    assert!(has(format) && !has(format - 1));
}

#[test]
fn trust_and_users_change_from_their_version_only() {
    let mut f = Fixture::new().in_cluster(5, false);
    let version = f.store.index();
    let secrets = |if_version| {
        let secret = JoinSecret("new".into());
        Some(Box::new(JoinSecrets {
            if_version,
            worker: secret.clone(),
            manager: secret,
            labelled: vec![],
        }))
    };
    for stale in [
        set_trust(0, None),
        set_trust(2, None),
        set_trust(1, secrets(version - 1)),
        [Change::SetUsers {
            if_version: version - 1,
            users: Box::default(),
        }],
    ] {
        f.assert_refused(stale, "out of sequence");
    }
    f.must_apply(set_trust(1, secrets(version)));
    assert_eq!(f.store.cluster().unwrap().worker_token.0, "new");
    f.must_apply([Change::SetNodeCertificate {
        id: "n1".into(),
        record: Default::default(),
    }]);
    assert!(f.store.node(&"n1".into()).unwrap().certificate.is_some());
}

#[test]
fn a_restored_service_stays_frozen_until_it_is_updated() {
    let freeze = |id: &str| {
        [Change::Recovery(RecoveryChange::Freeze(
            id.into(),
            "newer".into(),
        ))]
    };
    Fixture::new()
        .in_cluster(5, false)
        .assert_refused(freeze("s"), "was not restored");
    let mut f = Fixture::new().in_cluster(5, true);
    f.assert_refused(freeze("x"), "service x not found");
    f.must_apply(freeze("s"));
    f.must_apply(
        [RecoveryChange::Heard("n1".into()), RecoveryChange::EndWait].map(Change::Recovery),
    );
    let recovery = f.store.recovery().unwrap();
    assert_eq!((recovery.unheard.len(), recovery.awaited.len()), (1, 0));
    assert!(f.store.is_frozen(&"s".into()));
    f.update(RevisionCause::Update, |_| {});
    assert!(!f.store.is_frozen(&"s".into()));
}

#[test]
fn an_adopted_task_is_checked_like_a_new_one() {
    let mut f = Fixture::new().in_cluster(5, true);
    f.running("t", "n1");
    let known = f.task("t").clone();
    let adopt = |id: &str, service: &str, node: Option<&str>| {
        let task = Task {
            id: id.into(),
            service: service.into(),
            node: node.map(Into::into),
            ..Task::clone(&known)
        };
        [Change::Recovery(RecoveryChange::AdoptTask(Box::new(task)))]
    };
    f.assert_refused(adopt("t", "s", Some("n1")), "task t already exists");
    f.assert_refused(adopt("a", "x", Some("n1")), "service x not found");
    f.assert_refused(adopt("a", "s", None), "must have a node");
    f.assert_refused(adopt("a", "s", Some("x")), "node x not found");
    f.must_apply(adopt("a", "s", Some("n2")));
    assert_eq!(f.task("a").meta.version, f.store.index());
    f.assert_refused(adopt("b", "s", Some("n2")), "more than one task");
}

#[test]
fn an_audit_record_names_the_user_of_a_revision_and_the_events_that_it_caused() {
    let mut f = Fixture::new();
    let record = Arc::new(AuditRecord {
        at: Timestamp(0),
        user: "ada".into(),
        action: "create".into(),
        object: "db".into(),
    });
    let service = |id: &str| Change::CreateService {
        id: id.into(),
        spec: spec(id),
    };
    let entry = [
        vec![service("a"), service("b")],
        vec![service("db"), Change::Audit(record.clone())],
    ];
    let applied = f.store.apply(
        3,
        &entry.map(|changes| Proposal {
            request: None,
            at: seconds(3),
            changes,
        }),
    );
    assert_eq!(applied.causes, [(2..3, record.clone())]);
    assert_eq!(
        f.store.service_by_name("db").unwrap().history[0].user,
        "ada"
    );
    assert_eq!(Store::restore(f.store.snapshot()).audit_records(), [record]);
}

#[test]
fn a_retry_learns_what_it_created_or_that_this_may_be_forgotten() {
    let mut f = Fixture::new();
    let ingress = network("i", "ingress", 1, "10.0.0.0/24");
    f.propose(
        Some(0),
        [
            ingress,
            Change::CreateService {
                id: "db".into(),
                spec: spec("db"),
            },
        ],
    )
    .unwrap();
    f.propose(Some(1), [network("a", "a", 2, "10.0.1.0/24")])
        .unwrap();
    let written = [0, 1].map(|id| {
        f.store
            .applied_request(RequestId(id))
            .unwrap()
            .written
            .clone()
    });
    assert_eq!(
        written,
        [Written::Service("db".into()), Written::Network("a".into())]
    );
    assert_eq!(f.store.last_request(), Some(RequestId(1)));
    assert!(!f.store.may_have_forgotten(RequestId(2)));
    for id in 2..=MAX_REQUESTS {
        f.propose(Some(id as u128), []).unwrap();
    }
    assert_eq!(
        [0, 1].map(|id| f.store.may_have_forgotten(RequestId(id))),
        [true, false]
    );
}
