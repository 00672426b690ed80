//! Backups of volumes: policies, the start of runs, and reports. The tests play the part of the nodes.

mod checks;
mod images;
mod lists;
mod minutes;
mod places;
mod stops;
mod times;

use super::claims::{db, mounting, on};
use super::*;
use crate::volumes::backups::{
    DOWN_LIMIT, NotOrdered, PROGRESS_PAUSE, RUNS_PER_USER, STALL_LIMIT, orders, report,
};
use model::volume::backup::{
    BACKUP_LABEL, BEFORE_LABEL, ClaimBackups, Destination, Location, News, Order, Phase, Policy,
    Progress, Report, Retention, SNAPSHOT_LABEL, Saved, VolumeBackupChange,
};

const HOUR: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);
const STACK: &str = "com.docker.stack.namespace";
const HOURLY: (&str, &str) = (BACKUP_LABEL, "every=1h,keep-last=3");

fn labeled(mut spec: ServiceSpec, labels: &[(&str, &str)]) -> ServiceSpec {
    (spec.labels).extend(labels.iter().map(|it| (it.0.into(), it.1.into())));
    spec
}

/// A service on `a` that writes to these volumes.
fn writer(name: &str, volumes: &[&str], labels: &[(&str, &str)]) -> ServiceSpec {
    let spec = on(&replicated(name, 1), "a");
    let spec = (volumes.iter()).fold(spec, |spec, volume| mounting(&spec, volume, false));
    labeled(spec, labels)
}

pub(super) fn destination(path: &str, paused: bool) -> VolumeBackupChange {
    let location = Location {
        destination: path.into(),
        s3: None,
    };
    VolumeBackupChange::SetDestination(Box::new(Destination {
        location,
        paused,
        ..Destination::default()
    }))
}

fn at(phase: Phase, steps: u64) -> News {
    let progress = Progress {
        steps,
        ..Progress::default()
    };
    News::Progress(phase, progress)
}

fn stored() -> News {
    let saved = Saved {
        id: "a".repeat(64),
        ..Saved::default()
    };
    let (saved, error) = (Some(saved), None);
    News::Ended { saved, error }
}

fn failed() -> News {
    let (saved, error) = (None, Some("the disk is full".into()));
    News::Ended { saved, error }
}

/// Nodes `a` and `b`, the older node `c`, claims and a destination.
fn harness() -> Harness {
    let mut h = Harness::new(&["a", "b", "c"]);
    for node in ["a", "b"] {
        h.upgraded.insert(node.into());
        h.connect(&node.into());
    }
    h.set_volume_claims(true).unwrap();
    assert_eq!(h.ask_backups(destination("/backups", false)), "");
    h
}

impl Harness {
    /// Returns the refusal, or an empty text.
    pub(super) fn ask_backups(&mut self, change: VolumeBackupChange) -> String {
        let answer = self.execute(Write::VolumeBackups(change));
        self.settle();
        answer.err().map(|it| it.to_string()).unwrap_or_default()
    }

    pub(super) fn ask_backup(&mut self, volume: &str) -> String {
        self.ask_backups(VolumeBackupChange::Request(volume.into()))
    }

    fn backups(&self, volume: &str) -> ClaimBackups {
        let claim = self.store.claim(volume).unwrap();
        *claim.backups.clone().unwrap_or_default()
    }

    fn backup_phase(&self, volume: &str) -> Option<Phase> {
        self.backups(volume).run.map(|run| run.phase)
    }

    fn backup_error(&self, volume: &str) -> String {
        let failure = self.backups(volume).failure;
        failure.map(|it| it.error.to_string()).unwrap_or_default()
    }

    fn backup_report(&self, volume: &str, news: News) -> Report {
        let (id, volume) = (self.backups(volume).run.unwrap().id, volume.into());
        Report { id, volume, news }
    }

    /// Commits a report of the claim's node. Returns whether it needed an entry.
    fn tell_backup(&mut self, volume: &str, news: News) -> bool {
        let node = &self.store.claim(volume).unwrap().node;
        let told = self.backup_report(volume, news);
        let changes = report(&self.store, self.now, node, told).unwrap();
        let has_any = !changes.is_empty();
        self.write(changes);
        self.settle();
        has_any
    }

    /// As `advance`, without the steps between: all agents are heard first.
    fn skip(&mut self, time: Duration) {
        self.now = self.now + time;
        self.elect_again();
    }

    fn elect_again(&mut self) {
        self.step(Input::LostLeadership);
        self.step(Input::BecameLeader);
        for node in Vec::from_iter(self.agents.keys().cloned()) {
            self.connect(&node);
        }
        self.settle();
    }
}

#[test]
fn a_failed_check_withdraws_the_retention_until_it_is_repaired() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[HOURLY]));
    let checked = |damage: &str| VolumeBackupChange::Checked {
        volume: "data".into(),
        damage: (!damage.is_empty()).then(|| damage.into()),
    };
    for (damage, last) in [("cut", 0), ("", 3)] {
        assert_eq!(h.ask_backups(checked(damage)), "");
        let ordered = Vec::from_iter(orders(&h.store).into_values().flatten());
        let [Order::Volumes { volumes, .. }] = &ordered[..] else {
            panic!("{ordered:?}");
        };
        assert_eq!(volumes[0].1.last, last);
    }
}

#[test]
fn labels_are_validated() {
    let create = |h: &mut Harness, label| {
        let write = Write::CreateService(Arc::new(labeled(db(1), &[label])));
        h.execute(write).unwrap_err().to_string()
    };
    let mut h = harness();
    assert!(create(&mut h, (BACKUP_LABEL, "rarer")).contains(BACKUP_LABEL));
    let id = h.start(db(1));
    let invalid = labeled(db(1), &[(SNAPSHOT_LABEL, "mode=fast")]);
    assert!(h.update(&id, invalid).is_err());
}

#[test]
fn a_schedule_runs_at_its_times_and_ends_with_its_label_or_service() {
    let mut h = harness();
    let every_minute = writer("db", &["data"], &[(BACKUP_LABEL, "every=1m,keep-last=1")]);
    let id = h.start(every_minute.clone());
    let tasks = h.running(&id);
    h.tell_backup("data", stored());
    h.advance(SECOND * 59);
    assert_eq!(h.backup_phase("data"), None);
    h.advance(SECOND);
    assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));

    // The run continues, and prunes nothing.
    h.update(&id, writer("db", &["data"], &[])).unwrap();
    h.settle();
    let order = &orders(&h.store)["a"][0];
    assert!(matches!(order, Order::Volumes { volumes, .. } if volumes[0].1.keeps_all()));
    h.tell_backup("data", stored());
    assert_eq!(h.backups("data").policy, Policy::default());

    h.update(&id, every_minute).unwrap();
    h.settle();
    assert_eq!(h.running(&id), tasks);
    h.execute(Write::RemoveService(id)).unwrap();
    h.advance(SECOND * 70);
    let state = h.backups("data");
    assert_eq!((state.run, state.policy), (None, Policy::default()));
    assert!(state.last_good.is_some());
}

#[test]
fn of_several_writers_the_safest_options_count_and_readers_have_no_say() {
    let mut h = harness();
    h.ask_backups(VolumeBackupChange::RemoveDestination);
    let second = [
        (BACKUP_LABEL, "every=2h,keep-last=1,keep-daily=7"),
        (SNAPSHOT_LABEL, "max-pause=9s"),
        (BEFORE_LABEL, "second"),
    ];
    h.start(writer("y", &["data", "logs"], &second));
    let x = h.start(writer("x", &["data"], &[HOURLY, (BEFORE_LABEL, "first")]));
    let reader = mounting(&replicated("reader", 1), "data", true);
    h.start(labeled(reader, &[(BACKUP_LABEL, "every=1m")]));
    let (data, logs) = (h.backups("data").policy, h.backups("logs").policy);
    let retention = Retention {
        last: 3,
        daily: 7,
        ..Retention::default()
    };
    assert_eq!((data.every, data.retention), (Some(HOUR), retention));
    assert_eq!((logs.every, logs.retention.last), (Some(HOUR * 2), 1));
    assert_eq!(data.snapshot, logs.snapshot);
    let options = (data.snapshot.max_pause, data.snapshot.before.as_str());
    assert_eq!(options, (SECOND * 9, "first"));
    assert_eq!(data.snapshot.before_service, x.to_string());
    h.start(writer("z", &["data"], &[(BACKUP_LABEL, "every=3h")]));
    assert!(h.backups("data").policy.retention.keeps_all());
}

#[test]
fn the_frequent_backups_of_a_stack_share_a_run_unless_one_would_impose_on_another() {
    let mut h = harness();
    h.ask_backups(VolumeBackupChange::RemoveDestination);
    let (often, shop) = ((BACKUP_LABEL, "every=1m"), (STACK, "shop"));
    h.start(writer("db", &["db"], &[often, shop]));
    h.start(writer("web", &["web"], &[often, shop]));
    h.start(writer(
        "rarer",
        &["rarer"],
        &[(BACKUP_LABEL, "every=2m"), shop],
    ));
    h.start(writer("other", &["other"], &[often, (STACK, "blog")]));
    let shares = (notation::writers::WRITES_WITH_LABEL, "blog");
    h.start(writer("reaches", &["own", "other"], &[often, shop, shares]));
    h.start(writer(
        "runs",
        &["runs"],
        &[often, shop, (BEFORE_LABEL, "dump")],
    ));
    h.ask_backups(destination("/backups", false));
    let run = |h: &Harness, volume: &str| h.backups(volume).run.map(|it| it.id);
    let with_db = |h: &Harness| {
        let all = ["db", "web", "rarer", "other", "own", "runs"].into_iter();
        Vec::from_iter(all.filter(|it| run(h, it).is_some() && run(h, it) == run(h, "db")))
    };
    assert_eq!(with_db(&h), ["db", "web"]);
    let all = ["web", "db", "rarer", "other", "own", "runs"];
    for expected in [&["db", "web"][..], &["db"]] {
        while let Some(volume) = all.iter().find(|it| run(&h, it).is_some()) {
            h.tell_backup(volume, if *volume == "db" { stored() } else { failed() });
        }
        h.ask_backup("db");
        assert_eq!(with_db(&h), expected);
    }
}

#[test]
fn volumes_of_one_task_share_a_run_and_a_node_has_a_limit_of_runs() {
    let mut h = harness();
    h.start(writer("db", &["data", "logs"], &[]));
    assert_eq!(h.ask_backup("logs"), "");
    let others = Vec::from_iter((0..RUNS_PER_USER).map(|n| format!("v{n}")));
    for volume in &others {
        h.start(writer(volume, &[volume], &[HOURLY]));
    }
    let all = orders(&h.store);
    assert_eq!((all.len(), all["a"].len()), (1, RUNS_PER_USER));
    assert!(matches!(&all["a"][0], Order::Volumes { volumes, .. } if volumes.len() == 2));
    let last = others.last().unwrap();
    h.tell_backup("data", stored());
    assert_eq!(h.backup_phase(last), None);
    h.tell_backup("logs", failed());
    assert_eq!(h.backup_phase(last), Some(Phase::Snapshot));
}

#[test]
fn a_request_that_cannot_be_served_is_refused_with_the_reason() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[]));
    h.start(on(&writer("old", &["old"], &[]), "c"));
    assert!(h.ask_backup("none").contains("has no claim"));
    h.store_as_old("c");
    assert!(
        h.ask_backup("old")
            .contains("node host-c runs starling 0.6.0")
    );
    let cancel = VolumeBackupChange::Cancel("data".into());
    assert!(h.ask_backups(cancel).contains("is not being backed up"));
    let (volume, policy) = ("data".into(), Policy::default());
    let step = VolumeBackupChange::SetPolicy { volume, policy };
    assert_ne!(h.ask_backups(step), "");
    h.cut_off("a");
    assert!(h.ask_backup("data").contains("node host-a is down"));
    h.ask_backups(destination("/backups", true));
    assert!(h.ask_backup("data").contains("is a clone"));
    h.ask_backups(VolumeBackupChange::RemoveDestination);
    assert!(h.ask_backup("data").contains("no destination"));
}

#[test]
fn a_clone_orders_nothing() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[HOURLY]));
    let prune = h.backup_report("data", at(Phase::Pruning, 0));
    h.ask_backups(destination("/backups", true));
    h.skip(HOUR * 3);
    assert!(orders(&h.store).is_empty() && h.backups("data").run.is_none());
    assert_eq!(report(&h.store, h.now, &"a".into(), prune), Err(NotOrdered));
}

#[test]
fn only_the_runs_node_reports_and_only_pruning_is_always_logged() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[HOURLY]));
    let prune = h.backup_report("data", at(Phase::Pruning, 0));
    let refused = report(&h.store, h.now, &"b".into(), prune.clone());
    assert_eq!(refused, Err(NotOrdered));
    let order = orders(&h.store);
    assert!(h.tell_backup("data", at(Phase::Saving, 1)));
    assert!(!h.tell_backup("data", at(Phase::Saving, 2)));
    h.advance(PROGRESS_PAUSE);
    // A daemon that was restarted begins again.
    assert!(h.tell_backup("data", at(Phase::Snapshot, 3)));
    assert_eq!(h.backup_phase("data"), Some(Phase::Saving));
    assert!((0..3).all(|_| h.tell_backup("data", at(Phase::Pruning, 0))));
    assert_eq!(orders(&h.store), order);
    let (saved, error) = (Some(Saved::default()), None);
    h.tell_backup("data", News::Ended { saved, error });
    assert!(h.backup_error("data").contains("valid backup"));
    assert_eq!(report(&h.store, h.now, &"a".into(), prune), Err(NotOrdered));
}

#[test]
fn a_move_waits_for_the_run_and_the_next_one_is_on_the_new_node() {
    let mut h = harness();
    h.start(labeled(db(1), &[HOURLY]));
    let prune = h.backup_report("data", at(Phase::Pruning, 0));
    assert_eq!(h.ask_move("data", Some("b")), "");
    let moving = h.store.claim("data").unwrap().moving().unwrap();
    assert_eq!(moving.phase, model::volume::moves::Phase::Waiting);
    h.tell_backup("data", stored());
    assert_eq!(report(&h.store, h.now, &"a".into(), prune), Err(NotOrdered));
    assert_eq!(h.ask_backup("data"), "");
    assert!(orders(&h.store).is_empty());
    h.move_data_to("b");
    assert_eq!(h.backups("data").run.unwrap().node.as_str(), "b");
}

#[test]
fn a_run_without_progress_fails_and_the_next_waits() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[HOURLY]));
    h.skip(STALL_LIMIT - SECOND);
    h.tell_backup("data", at(Phase::Snapshot, 1));
    h.skip(STALL_LIMIT - SECOND);
    assert_eq!(h.backup_error("data"), "");
    h.advance(SECOND);
    assert!(h.backup_error("data").contains("no progress"));
    assert_eq!(h.backup_phase("data"), None);
    h.advance(h.backups("data").failure.unwrap().retry_delay());
    assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));
}

#[test]
fn a_run_outlasts_a_short_absence_of_its_node_and_a_waiting_request_fails_with_the_reason() {
    let mut h = harness();
    h.start(writer("db", &["data"], &[HOURLY]));
    assert_eq!(h.ask_backup("data"), "");
    h.cut_off("a");
    assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));
    h.advance(DOWN_LIMIT);
    let state = h.backups("data");
    assert_eq!((state.run, state.requested), (None, None));
    assert!(h.backup_error("data").contains("bring it back"));
    // The schedule adds no failures meanwhile.
    h.advance(SECOND * 130);
    assert_eq!(h.backups("data").failure, state.failure);
    h.reconnect("a");
    h.settle();
    assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));
}

#[test]
fn a_claim_keeps_its_first_mark_through_moves_and_restores() {
    for is_current in [false, true] {
        let mut h = harness();
        if !is_current {
            h.replay_as(Release::V0_5);
        }
        let id = h.start(db(1));
        let claim = |h: &Harness| h.store.claim("data").unwrap().clone();
        let first = claim(&h).mark.to_string();
        for _ in 0..=model::volume::copies::MAX_CHAIN {
            h.move_data_to(if claim(&h).node.as_str() == "a" {
                "b"
            } else {
                "a"
            });
        }
        assert_eq!(claim(&h).lineage().last() == Some(&first), is_current);
        if !is_current {
            continue;
        }
        h.update(&id, db(0)).unwrap();
        h.settle();
        let (volume, node, mark) = ("data".into(), claim(&h).node.clone(), "restored".into());
        h.execute(Write::ClaimVolume {
            volume,
            node,
            mark,
            replace: true,
        })
        .unwrap();
        assert_eq!(claim(&h).mark.as_str(), "restored");
        assert_eq!(claim(&h).origin, Some(first));
    }
}

#[test]
fn a_move_waits_only_for_a_backup_that_makes_progress() {
    let mut h = harness();
    h.start(labeled(db(1), &[HOURLY]));
    let claim = h.store.claim("data").unwrap();
    let receiver = if claim.node.as_str() == "a" { "b" } else { "a" };
    h.tell_backup("data", at(Phase::Saving, 1));
    assert_eq!(h.ask_move("data", Some(receiver)), "");
    let phase = |h: &Harness| h.store.claim("data").unwrap().moving().unwrap().phase;
    for progress in 2..5 {
        h.advance(SECOND * 15);
        h.tell_backup("data", at(Phase::Saving, progress));
    }
    assert_eq!(phase(&h), model::volume::moves::Phase::Waiting);
    h.advance(SECOND * 21);
    assert_eq!(phase(&h), model::volume::moves::Phase::Copying);
    assert!(h.backup_error("data").contains("a move waited"));
}
