//! Problems begin and end with the state.

mod hold;
mod hosts_and_users;
mod memory;
mod releases;
mod time_limits;

use super::*;
use model::cluster::{JoinSecret, RootCa};
use model::problem::Severity;
use model::schedule::{JobRun, JobSchedule, RunState};
use model::service::{Mode, RevisionCause, UpdateState};
use model::volume::backup::{BACKUP_LABEL, Destination, Phase, VolumeBackupChange};
use model::{Change, Cluster, ClusterSpec, Node, Proposal, ServiceSpec};
use model::{Claim, ClaimState, DesiredState, NewTask, TaskState, TaskStatus};
use std::sync::Arc;

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) fn apply(store: &mut Store, changes: Vec<Change>) {
    let (request, at) = (None, Timestamp(0));
    let applied = store.apply(
        store.index() + 1,
        &[Proposal {
            request,
            at,
            changes,
        }],
    );
    assert_eq!(applied.outcomes, [Ok(())]);
}

fn change(store: &mut Store, change: VolumeBackupChange) {
    apply(store, vec![Change::VolumeBackups(change)]);
}

/// A swarm with the claimed volume `data`.
pub(crate) fn swarm() -> Store {
    let cluster = Cluster {
        id: "c".into(),
        meta: Default::default(),
        spec: ClusterSpec {
            volume_claims: true,
            ..ClusterSpec::default()
        },
        ca: RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        },
        trust: Default::default(),
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: JoinSecret("w".into()),
        manager_token: JoinSecret("m".into()),
        tokens: Vec::new(),
    };
    let node = Node {
        id: "n".into(),
        meta: Default::default(),
        spec: Default::default(),
        role: model::Role::Worker,
        description: None,
        status: Default::default(),
        manager: None,
        certificate: None,
        copies: Default::default(),
    };
    let claim = Claim::with_mark("data".into(), "t".into(), "db", &node, ClaimState::Adopted);
    let (mut store, format) = (
        Store::new(),
        model::feature::Release::OLDEST_IN_SWARM.format(),
    );
    let changes = vec![
        Change::CreateCluster(Box::new(cluster)),
        Change::RaiseFormat { format },
        Change::CreateNode(Box::new(node)),
        Change::CreateClaim(Box::new(claim)),
    ];
    apply(&mut store, changes);
    store
}

/// The texts of the problems that count, and those of the notes.
fn said(store: &Store, after: Duration) -> [String; 2] {
    let all = list(store, &Facts::default(), after);
    [true, false].map(|counts| {
        all.iter()
            .filter(|it| it.counts() == counts)
            .map(|it| it.text.as_str())
            .collect()
    })
}

#[test]
fn an_unprotected_volume_is_told_what_protect_gives_but_not_to_replace_its_label() {
    let remedy = |store: &Store| {
        let mut all = list(store, &Facts::default(), HOUR).into_iter();
        let note = all.find(|it| Kind::of(it) == Some(Kind::VolumeUnprotected));
        note.unwrap().remedy
    };
    assert!(remedy(&swarm()).starts_with("no service mounts it"));
    let (of_stack, _) = with_service(Mode::Replicated { replicas: Some(1) });
    assert_eq!(
        remedy(&of_stack),
        "run 'starling backup set', and deploy stack shop with 'starling stack deploy --protect'"
    );
    let (mut store, id) = (swarm(), "s".into());
    let spec = crate::labels::tests::service("db", 1, "data").into();
    apply(&mut store, vec![Change::CreateService { id, spec }]);
    let advises_label = |store: &Store| remedy(store).contains("standby=sync=write,failover=auto");
    assert!(advises_label(&store));
    let change = model::volume::standby::StandbyChange::Set {
        volume: "data".into(),
        mark: store.claim("data").unwrap().mark.clone(),
        standbys: Box::default(),
    };
    apply(&mut store, vec![Change::Standbys(change)]);
    assert!(!advises_label(&store));
}

#[test]
fn failed_and_overdue_backups_count_and_missing_ones_are_notes() {
    let mut store = swarm();
    let bare = "volume data has no standby and is not being backed up, so what is written to it is lost with its host";
    assert_eq!(said(&store, HOUR), ["", bare]);

    let spec = ServiceSpec {
        name: "db".into(),
        labels: [(BACKUP_LABEL.into(), "every=1h".into())].into(),
        mode: Mode::Replicated { replicas: Some(0) },
        ..crate::labels::tests::service("db", 0, "data")
    };
    let policy = spec.labels.volumes().backups.clone().unwrap().unwrap();
    let (id, spec, volume) = ("s".into(), spec.into(), || String::from("data"));
    apply(&mut store, vec![Change::CreateService { id, spec }]);
    change(
        &mut store,
        VolumeBackupChange::SetPolicy {
            volume: volume(),
            policy,
        },
    );
    assert!(said(&store, HOUR)[0].contains("but the swarm has no destination"));

    change(
        &mut store,
        VolumeBackupChange::SetDestination(Box::default()),
    );
    assert_eq!(said(&store, HOUR), ["", ""]);
    assert_eq!(
        said(&store, HOUR * 2),
        ["the backup of volume data is overdue", ""]
    );
    let (id, volumes, phase) = ("r".into(), vec![volume()], Phase::Snapshot);
    change(&mut store, VolumeBackupChange::Begin { id, volumes, phase });
    let (id, volume, saved, error) = ("r".into(), volume(), None, Some("full".into()));
    change(
        &mut store,
        VolumeBackupChange::End {
            id,
            volume,
            saved,
            error,
        },
    );
    assert_eq!(
        said(&store, HOUR),
        ["the last backup of volume data has failed (full)", ""]
    );
    let mut removed = store.clone();
    apply(&mut removed, vec![Change::RemoveService { id: "s".into() }]);
    let (volume, policy) = ("data".into(), Default::default());
    change(
        &mut removed,
        VolumeBackupChange::SetPolicy { volume, policy },
    );
    assert_eq!(said(&removed, HOUR), ["", bare]);

    let paused = Destination {
        paused: true,
        ..Destination::default()
    };
    change(
        &mut store,
        VolumeBackupChange::SetDestination(paused.into()),
    );
    let [findings, notes] = said(&store, HOUR * 2);
    assert!(
        findings.is_empty() && notes.contains("is a clone"),
        "{findings}"
    );
}

#[test]
fn a_bucket_gets_a_note_unless_it_has_shown_that_it_keeps_versions() {
    for (is_bucket, keeps_versions) in [(true, false), (true, true), (false, false)] {
        let (mut store, mut destination) = (swarm(), Destination::default());
        destination.location.s3 = is_bucket.then(Default::default);
        destination.keeps_versions = keeps_versions;
        let set = VolumeBackupChange::SetDestination(destination.into());
        change(&mut store, set);
        let [findings, notes] = said(&store, HOUR);
        assert_eq!(
            (findings.as_str(), notes.contains("to keep versions")),
            ("", is_bucket && !keeps_versions)
        );
    }
}

#[test]
fn a_stretched_interval_is_a_note() {
    use model::volume::backup::{Stretch, StretchedBy};
    let store = swarm();
    let mut claim = Claim::clone(store.claim("data").unwrap());
    let backups = claim.backups.get_or_insert_default();
    (backups.policy.every, backups.policy.is_auto) = (Some(HOUR), true);
    let (every, by) = (HOUR / 12, StretchedBy::Cpu);
    backups.last_good.get_or_insert_default().stretch = Some(Stretch { every, by });
    let found = volumes::of_backups(&store, &claim, Timestamp(0));
    let text =
        "volume data gets a backup only every 5 minutes, because each takes too much CPU time";
    assert!(matches!(&found[..], [it] if it.text == text && !it.counts()));
}

#[test]
fn damage_to_the_backups_of_images_counts_even_if_all_are_stored_again() {
    let mut store = swarm();
    change(
        &mut store,
        VolumeBackupChange::SetDestination(Box::default()),
    );
    let remedies = |store: &mut Store, images: &[&str], error: &str| {
        let (images, error) = (
            images.iter().map(|it| (*it).into()).collect(),
            (!error.is_empty()).then(|| error.into()),
        );
        change(store, VolumeBackupChange::ImagesSaved { images, error });
        let all = list(store, &Facts::default(), HOUR).into_iter();
        let ours = all.filter(|it| Kind::of(it) == Some(Kind::ImageBackup) && it.counts());
        String::from_iter(ours.map(|it| it.remedy))
    };
    assert_eq!(remedies(&mut store, &[], "cut"), "", "nothing is pinned");
    let mut spec = ServiceSpec {
        name: "db".into(),
        ..ServiceSpec::default()
    };
    Arc::make_mut(&mut spec.task).image_pin = Some(model::image::ImagePin {
        id: "1".into(),
        ..Default::default()
    });
    let (id, spec) = ("s".into(), spec.into());
    apply(&mut store, vec![Change::CreateService { id, spec }]);
    assert!(remedies(&mut store, &[], "cut").contains("the leader tries again"));
    assert!(remedies(&mut store, &["1"], "cut").contains("backup verify --repair .images"));
    assert_eq!(remedies(&mut store, &["1"], ""), "");
}

fn list(store: &Store, facts: &Facts, after: Duration) -> Vec<Problem> {
    let now = Timestamp(0) + after;
    let mut all = of_swarm(store, facts, now);
    all.extend(store.services().flat_map(|it| of_service(store, it, now)));
    sort(&mut all);
    all
}

fn ids(all: Vec<Problem>) -> String {
    Vec::from_iter(all.iter().filter(|it| it.counts()).map(Problem::id)).join(" ")
}

fn with_service(mode: Mode) -> (Store, Service) {
    let labels = [(model::actor::STACK_LABEL.into(), "shop".into())].into();
    let spec = ServiceSpec {
        name: "db".into(),
        labels,
        mode,
        ..crate::labels::tests::service("db", 1, "data:ro")
    };
    let (mut store, id, spec) = (swarm(), "s".into(), spec.into());
    set_node(&mut store, NodeState::Ready);
    apply(&mut store, vec![Change::CreateService { id, spec }]);
    let service = Service::clone(store.services().next().unwrap());
    (store, service)
}

pub(crate) fn set_node(store: &mut Store, state: NodeState) {
    let status = model::node::NodeStatus {
        state,
        ..Default::default()
    };
    apply(
        store,
        vec![Change::SetNodeStatus {
            id: "n".into(),
            status,
        }],
    );
}

fn set_task(id: &str, state: TaskState, error: &str) -> Change {
    let mut status = TaskStatus::new(state, Timestamp(0), "");
    status.error = error.into();
    Change::SetTaskStatus {
        id: id.into(),
        status,
    }
}

pub(crate) fn assign(store: &mut Store, service: &Service, id: &str) {
    let mode = &service.spec.mode;
    let task = NewTask {
        id: id.into(),
        service: service.id.clone(),
        spec_version: service.spec_version,
        slot: u64::from(!mode.is_global()),
        node: mode.is_global().then(|| "n".into()),
        desired: if mode.is_job() {
            DesiredState::Complete
        } else {
            DesiredState::Running
        },
        start_after: None,
        restarts: Vec::new(),
    };
    apply(
        store,
        vec![
            Change::CreateTask(task),
            set_task(id, TaskState::Pending, ""),
        ],
    );
    let status = TaskStatus::new(TaskState::Assigned, Timestamp(0), "");
    apply(
        store,
        vec![Change::AssignTask {
            id: id.into(),
            node: "n".into(),
            generic: Vec::new(),
            status,
        }],
    );
}

fn update_status(state: UpdateState) -> model::UpdateStatus {
    model::UpdateStatus {
        state,
        started_at: Some(Timestamp(0)),
        completed_at: None,
        message: String::new(),
        reason: None,
        total_slots: 1,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    }
}

fn fail(store: &mut Store, id: &str) {
    let dismiss = Change::SetDesired {
        id: id.into(),
        desired: DesiredState::Shutdown,
    };
    apply(
        store,
        vec![set_task(id, TaskState::Failed, "exit 3"), dismiss],
    );
}

#[test]
fn a_stranded_volume_without_copies_leads_to_an_archive() {
    let (mut store, service) = with_service(Mode::default());
    assign(&mut store, &service, "a");
    apply(&mut store, vec![set_task("a", TaskState::Running, "")]);
    set_node(&mut store, NodeState::Down);
    let all = list(&store, &Facts::default(), HOUR);
    let command = "'starling volume import --force --node NODE data FILE'";
    assert!(all.iter().any(|it| it.remedy.contains(command)), "{all:?}");
}

#[test]
fn the_volumes_of_a_lost_host_that_no_service_mounts_are_one_note() {
    for (source, expected) in [
        ("other", "host-down/n volumes-unused/n"),
        ("data", "host-down/n volume-stranded/data volumes-unused/n"),
        (
            "dat{{.Task.Slot}}",
            "host-down/n volume-stranded/data volumes-unused/n",
        ),
        (
            "{{.Service.Name}}",
            "host-down/n volume-stranded/data volumes-unused/n",
        ),
    ] {
        let mut store = swarm();
        let node = store.node(&"n".into()).unwrap();
        let old = Claim::with_mark("old".into(), "u".into(), "gone", node, ClaimState::Adopted);
        let spec = ServiceSpec {
            mode: Mode::Replicated { replicas: Some(0) },
            ..crate::labels::tests::service("db", 0, source)
        };
        let (id, spec) = ("s".into(), spec.into());
        apply(
            &mut store,
            vec![
                Change::CreateClaim(Box::new(old)),
                Change::CreateService { id, spec },
            ],
        );
        set_node(&mut store, NodeState::Down);
        let mut all = list(&store, &Facts::default(), HOUR);
        let note = all.pop().unwrap();
        assert!(!note.counts() && note.text.ends_with("old"), "{note:?}");
        assert_eq!(format!("{} {}/n", ids(all), note.kind), expected);
    }
}

#[test]
fn a_back_off_is_named_with_the_command_that_ends_it() {
    for (restarts, is_named) in [(3, false), (4, true)] {
        let (mut store, service) = with_service(Mode::default());
        assign(&mut store, &service, "a");
        fail(&mut store, "a");
        let task = NewTask {
            id: "b".into(),
            service: service.id.clone(),
            spec_version: service.spec_version,
            slot: 1,
            node: None,
            desired: DesiredState::Ready,
            start_after: Some(Timestamp(0) + HOUR),
            restarts: vec![Timestamp(0); restarts],
        };
        apply(&mut store, vec![Change::CreateTask(task)]);
        let all = list(&store, &Facts::default(), Duration::ZERO);
        let remedy = "back-off, which 'starling service restart db' ends";
        let names_it = all.iter().any(|it| it.remedy.contains(remedy));
        assert_eq!(names_it, is_named, "{all:?}");
    }
}

#[test]
fn a_failure_is_a_problem_until_a_task_runs_but_a_start_or_an_election_is_none() {
    for mode in [Mode::default(), Mode::Global] {
        let (mut store, service) = with_service(mode);
        let text = |store: &Store| said(store, Duration::ZERO)[0].clone();
        assign(&mut store, &service, "a");
        assert_eq!(text(&store), "");
        assert!(said(&store, HOUR)[0].contains("has not started"));
        let failed = "service db has 0 of 1 healthy tasks (a task failed: exit 3)";
        fail(&mut store, "a");
        assert_eq!(text(&store), failed);
        assign(&mut store, &service, "b");
        assert_eq!(text(&store), failed);
        apply(&mut store, vec![set_task("b", TaskState::Running, "")]);
        for (state, expected) in [
            (NodeState::Unknown, ""),
            (
                NodeState::Down,
                "host-down/n service-replicas/db volume-stranded/data",
            ),
            (NodeState::Ready, ""),
        ] {
            set_node(&mut store, state);
            assert_eq!(ids(list(&store, &Facts::default(), HOUR)), expected);
        }
    }
}

#[test]
fn an_update_that_waits_for_the_volume_of_a_drained_node_names_the_remedy() {
    let (mut store, mut service) = with_service(Mode::default());
    let mut spec = ServiceSpec::clone(&service.spec);
    std::sync::Arc::make_mut(&mut spec.task).container.mounts = vec![model::container::Mount {
        kind: model::container::MountKind::Volume(None),
        source: "data".into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    }];
    service.id = "mounter".into();
    spec.name = "mounter".into();
    let node = store.node(&"n".into()).unwrap();
    let drain = Change::UpdateNodeSpec {
        id: node.id.clone(),
        if_version: node.meta.version,
        spec: model::node::NodeSpec {
            availability: model::Availability::Drain,
            ..node.spec.clone()
        },
    };
    let (id, spec) = (service.id.clone(), spec.into());
    apply(&mut store, vec![drain, Change::CreateService { id, spec }]);
    let task = model::NewTask {
        id: "a".into(),
        service: service.id.clone(),
        spec_version: store.service(&service.id).unwrap().spec_version,
        slot: 1,
        node: None,
        desired: DesiredState::Ready,
        start_after: None,
        restarts: Vec::new(),
    };
    let waits = set_task("a", TaskState::Pending, "n is drained");
    apply(&mut store, vec![Change::CreateTask(task), waits]);
    service.update_status = Some(update_status(UpdateState::Updating));
    let all = of_service(&store, &service, Timestamp(0));
    let stuck = all
        .iter()
        .find(|it| Kind::of(it) == Some(Kind::UpdateStuck));
    assert!(stuck.unwrap().remedy.contains("node activate n"), "{all:?}");
}

#[test]
fn a_rollback_counts_for_a_day_and_canaries_after_one() {
    let (mut store, mut service) = with_service(Mode::default());
    assign(&mut store, &service, "a");
    apply(&mut store, vec![set_task("a", TaskState::Running, "")]);
    let found = |it: &Service| {
        [HOUR, DAY * 2].map(|after| ids(of_service(&store, it, Timestamp(0) + after)))
    };
    service.history[0].cause = RevisionCause::FailedUpdate;
    assert_eq!(found(&service), ["update-rolled-back/db", ""]);
    service.history[0].cause = RevisionCause::Rollback(0);
    for (state, expected) in [
        (UpdateState::Updating, [""; 2]),
        (UpdateState::Paused, ["update-paused/db"; 2]),
        (
            UpdateState::AwaitingPromotion,
            ["", "update-awaits-promotion/db"],
        ),
    ] {
        service.update_status = Some(update_status(state));
        assert_eq!(found(&service), expected);
    }
}

#[test]
fn a_job_that_keeps_failing_is_a_problem_until_it_completes() {
    let (mut store, job) = with_service(Mode::GlobalJob);
    assign(&mut store, &job, "a");
    for (last, next, expected) in [
        ("a", "b", "job-blocked/db"),
        ("b", "c", "job-blocked/db"),
        ("c", "d", "job-failed/db"),
    ] {
        fail(&mut store, last);
        assign(&mut store, &job, next);
        assert_eq!(ids(of_service(&store, &job, Timestamp(0))), expected);
    }
    apply(&mut store, vec![set_task("d", TaskState::Complete, "")]);
    assert_eq!(said(&store, DAY)[0], "");
}

#[test]
fn a_scheduled_job_fails_and_is_overdue_unless_it_is_stopped() {
    let (store, mut job) = with_service(Mode::GlobalJob);
    let found =
        |it: &Service| [HOUR, DAY].map(|after| ids(of_service(&store, it, Timestamp(0) + after)));
    Arc::make_mut(&mut job.spec).schedule = Some(JobSchedule {
        cron: "0 * * * *".into(),
        ..JobSchedule::default()
    });
    assert_eq!(found(&job), ["", "job-overdue/db"]);
    job.schedule_status.last_run = Some(JobRun {
        due: None,
        state: RunState::TimedOut,
    });
    assert_eq!(
        found(&job),
        ["job-failed/db", "job-failed/db job-overdue/db"]
    );
    Arc::make_mut(&mut job.spec).stopped = Some(1);
    assert_eq!(found(&job), [""; 2]);
}

#[test]
fn the_failure_of_a_scheduled_job_lasts_through_its_next_run() {
    let (store, mut job) = with_service(Mode::GlobalJob);
    job.schedule_status.has_failed = true;
    job.schedule_status.last_run = Some(JobRun::started(None));
    assert_eq!(ids(of_service(&store, &job, Timestamp(2))), "job-failed/db");
    job.schedule_status.has_failed = false;
    assert_eq!(of_service(&store, &job, Timestamp(2)), []);
}

#[test]
fn the_quorum_is_at_risk_when_a_manager_is_lost_and_no_other_may_be() {
    for (total, reached, count) in [(0, 0, 0), (1, 1, 0), (3, 2, 1), (5, 4, 0), (5, 3, 1)] {
        let voters = Vec::from_iter((0..total).map(|id| (id, id < reached)));
        assert_eq!(
            hosts::of_swarm(&swarm(), &voters).len(),
            count,
            "{voters:?}"
        );
    }
}

#[test]
fn an_outdated_schedule_a_late_backup_and_a_frozen_service_are_problems() {
    let (store, service) = with_service(Mode::default());
    let mut cluster = Cluster::clone(store.cluster().unwrap());
    cluster.backups.schedule = Some(model::backup::Schedule {
        state_key: Default::default(),
        every: HOUR,
        keep: 1,
        recipients: Vec::new(),
        destination: "/b".into(),
        s3: None,
        paused: false,
    });
    let found = upkeep::of_swarm(&store, &cluster, Timestamp(0) + HOUR);
    assert_eq!(ids(found), "backup-schedule-outdated/swarm");
    cluster.backups.schedule = Some(model::backup::Schedule {
        state_key: model::volume::backup::KeyBytes(vec![1]),
        every: HOUR,
        ..Default::default()
    });
    assert_eq!(upkeep::of_swarm(&store, &cluster, Timestamp(0) + HOUR), []);
    cluster
        .backups
        .recovery
        .get_or_insert_default()
        .frozen
        .insert(service.id, "db differs".into());
    let found = upkeep::of_swarm(&store, &cluster, Timestamp(0) + DAY);
    assert_eq!(found[0].stack, "shop");
    assert_eq!(ids(found), "service-frozen/s backup-overdue/swarm");
}

#[test]
fn a_standby_and_a_backup_with_its_age_are_offered_for_a_lost_host() {
    let store = swarm();
    let mut claim = Claim::clone(store.claim("data").unwrap());
    assert!(is_unprotected(&claim));
    let member = model::volume::standby::Member {
        id: "m".into(),
        node: "n".into(),
        host: "w2".into(),
    };
    claim.standbys.get_or_insert_default().members.push(member);
    assert!(!is_unprotected(&claim));
    claim.node = "removed".into();
    claim.backups.get_or_insert_default().last_good = Some(Default::default());
    let found = volumes::stranded(&store, &claim, Timestamp(0) + 3 * HOUR);
    let remedy = found.unwrap().remedy;
    let expected = "bring the host back, or choose a copy or a backup from 'starling volume copies data' with 'starling volume use data COPY' (it has a standby, and a backup that is 3 hours old)";
    assert_eq!(remedy, expected);
}

#[test]
fn a_deployer_sees_its_stack_without_the_reasons_of_volumes() {
    let (mut store, _) = with_service(Mode::default());
    set_node(&mut store, NodeState::Down);
    let status = model::volume::standby::Status {
        volumes: vec!["data".into()],
        shortage: "bank_db".into(),
        ..Default::default()
    };
    let mut all = list(
        &store,
        &Facts {
            standbys: vec![status],
            ..Facts::default()
        },
        HOUR,
    );
    assert!(format!("{all:?}").contains("bank_db"));
    confine(&mut all, &["shop".into()].into());
    assert!(!format!("{all:?}").contains("bank_db"));
    assert_eq!(
        ids(all.clone()),
        "service-replicas/db volume-stranded/data standby-shortage/data"
    );
    confine(&mut all, &["bank".into()].into());
    assert_eq!(all, []);
}

#[test]
fn many_problems_of_one_kind_hide_no_other() {
    let mut all = vec![Kind::HostDown.error("n", "é".repeat(5_000), ""); MAX_OF_A_KIND + 7];
    all.push(Kind::BackupFailed.warning(SWARM, "", ""));
    let list = limited(all);
    assert_eq!(
        (list.omitted, list.problems[0].text.chars().count()),
        (7, 1_001)
    );
    assert_eq!(list.problems[MAX_OF_A_KIND].severity, Severity::Warning);
}
