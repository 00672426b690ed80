//! The decisions of a host without a swarm, and its file.

use super::state::FAILURE_SHOWN;
use super::*;
use engine::{ContainerRecord, MountConfig, MountKind, MountOrigin, Volume, VolumeMount};
use leader::volumes::backups::STALL_LIMIT;
use model::backup::S3Access;
use model::volume::backup::{BACKUP_LABEL, KeyBytes, News, Phase, Progress, Saved};
use std::os::unix::fs::PermissionsExt;

const HOURLY: &str = "every=1h,keep-last=2";

fn minute(minutes: i64) -> Timestamp {
    Timestamp(minutes * 60_000_000_000)
}

/// A volume whose name begins with `ro` is mounted read-only, and one with `anon` is anonymous.
fn container(label: &str, volumes: &[&str]) -> ContainerRecord {
    let mount = |name: &&str| MountConfig {
        origin: MountOrigin::Declared,
        target: name.into(),
        read_only: name.starts_with("ro"),
        kind: MountKind::Volume(VolumeMount {
            name: (*name).into(),
            anonymous: name.starts_with("anon"),
            ..VolumeMount::default()
        }),
    };
    let mut record = ContainerRecord::default();
    record.config.labels = [(BACKUP_LABEL.into(), label.into())].into();
    record.config.mounts = volumes.iter().map(mount).collect();
    record
}

/// The volume `nfs` is on a server, and `claimed` has a claim.
fn plan(containers: &[ContainerRecord], created_at: u64) -> BackupPlan {
    let volume = |name: &str| Volume {
        name: name.into(),
        labels: BTreeMap::new(),
        options: BTreeMap::from_iter((name == "nfs").then(|| ("device".into(), ":/".into()))),
        created_at,
        owner: None,
        mountpoint: PathBuf::new(),
    };
    let volumes = ["data", "wal", "other", "ro", "anon", "nfs", "claimed"].map(volume);
    let containers = containers.iter().cloned().map(Arc::new).collect();
    BackupPlan::new(containers, volumes.into(), false, &|it| it == "claimed")
}

fn set_destination(path: &str) -> VolumeBackupChange {
    let mut destination = Destination::default();
    destination.location.destination = path.into();
    destination.location.s3 = Some(S3Access {
        secret_key: "secret".into(),
        ..S3Access::default()
    });
    (destination.salt, destination.key) = (vec![1; 64], KeyBytes(vec![2; 64]));
    VolumeBackupChange::SetDestination(Box::new(destination))
}

fn hourly() -> State {
    let mut state = State::default();
    state.follow(plan(&[container(HOURLY, &["data", "wal"])], 1), minute(0));
    state.apply(set_destination("s3://a"), minute(0)).unwrap();
    state
}

fn begin(state: &mut State, id: &str, at: i64) -> Vec<String> {
    let begun = state.begin(&id.into(), minute(at));
    begun.map_or_else(Vec::new, |(volumes, _)| volumes.into_keys().collect())
}

fn tell(state: &mut State, id: &str, volume: &str, news: News, at: i64) -> Answer {
    let (id, volume) = (id.into(), volume.into());
    state.note(Report { id, volume, news }, minute(at))
}

fn stored(error: &str) -> News {
    let (saved, error) = (
        Some(Saved::default()),
        (!error.is_empty()).then(|| error.into()),
    );
    News::Ended { saved, error }
}

fn pruning() -> News {
    News::Progress(Phase::Pruning, Progress::default())
}

fn problems(state: &State, at: Timestamp) -> String {
    Vec::from_iter(state.problems(at).iter().map(ToString::to_string)).join("\n")
}

#[test]
fn labels_cover_only_named_writable_local_volumes_without_a_claim() {
    let mut task = container(HOURLY, &["other"]);
    task.config.managed = true;
    let all = container(HOURLY, &["data", "ro", "anon", "nfs", "claimed"]);
    let ignored = [
        container("every=soon", &["wal"]),
        container(HOURLY, &["ro"]),
    ];
    let plan = plan(&[&[task, all], &ignored[..]].concat(), 1);
    assert_eq!(Vec::from_iter(plan.covered.keys()), ["data"]);
    assert!(!plan.volumes.contains_key("claimed"));
    assert_eq!(plan.problems.len(), 3, "{:?}", plan.problems);
}

#[test]
fn containers_that_disagree_lose_no_backup() {
    let labelled = |labels: &[&str]| {
        let containers = labels.iter().map(|it| container(it, &["data"]));
        let plan = plan(&Vec::from_iter(containers), 1);
        (plan.covered["data"].policy.clone(), plan.problems.len())
    };
    let (agreed, problems) = labelled(&[HOURLY, HOURLY]);
    assert_eq!((agreed.retention.last, problems), (2, 0));
    let (merged, problems) = labelled(&[HOURLY, "keep-last=1"]);
    assert!(merged.retention.keeps_all());
    assert_eq!((merged.every, problems), (agreed.every, 1));
}

#[test]
fn the_volumes_of_a_container_are_taken_together_and_one_run_at_a_time() {
    let mut state = hourly();
    assert_eq!(begin(&mut state, "one", 0), ["data", "wal"]);
    let request = VolumeBackupChange::Request("other".into());
    state.apply(request, minute(1)).unwrap();
    for volume in ["data", "wal"] {
        assert!(begin(&mut state, "early", 2).is_empty());
        tell(&mut state, "one", volume, stored(""), 2);
    }
    assert_eq!(begin(&mut state, "two", 2), ["other"]);
    tell(&mut state, "two", "other", stored(""), 3);
    assert_eq!(state.next_time(minute(59)), Some(minute(60)));
    assert!(begin(&mut state, "early", 59).is_empty());
    assert_eq!(problems(&state, minute(119)), "");
    assert!(problems(&state, minute(121)).contains("wal is overdue"));
}

#[test]
fn a_run_that_is_no_longer_wanted_may_not_prune() {
    let endings: [fn(&mut State); 5] = [
        |it| (it.apply(VolumeBackupChange::Cancel("data".into()), minute(1))).unwrap(),
        |it| (it.apply(VolumeBackupChange::RemoveDestination, minute(1))).unwrap(),
        |it| it.apply(set_destination("s3://b"), minute(1)).unwrap(),
        |it| it.end_stalled(minute(1) + STALL_LIMIT),
        // The volumes were created again.
        |it| it.follow(plan(&[container(HOURLY, &["data"])], 2), minute(1)),
    ];
    for end in endings {
        let mut state = hourly();
        begin(&mut state, "one", 0);
        state.apply(set_destination("s3://a"), minute(1)).unwrap();
        let mut prune = |id| tell(&mut state, id, "data", pruning(), 1);
        assert_eq!(prune("other"), Answer::Refused);
        assert_eq!(prune("one"), Answer::Accepted);
        state.end_stalled(minute(0) + STALL_LIMIT);
        assert!(state.run_of("data").is_some());
        end(&mut state);
        let answer = tell(&mut state, "one", "data", pruning(), 2);
        assert_eq!(answer, Answer::Refused);
    }
}

#[test]
fn failures_and_a_missing_destination_are_problems() {
    let mut state = hourly();
    begin(&mut state, "one", 0);
    tell(&mut state, "one", "data", stored("it is locked"), 1);
    assert!(state.volumes["data"].backups.last_good.is_some());
    assert!(problems(&state, minute(1)).contains("could not be deleted (it is locked)"));
    state.follow(plan(&[container(HOURLY, &["wal"])], 1), minute(2));
    assert!(problems(&state, minute(2)).contains("volume data are damaged or"));
    assert!(!problems(&state, minute(2) + FAILURE_SHOWN).contains("data"));
    (state.apply(VolumeBackupChange::RemoveDestination, minute(3))).unwrap();
    assert!(problems(&state, minute(3)).contains("wal is not backed up"));
    assert_eq!(state.next_time(minute(59)), None);
    let request = VolumeBackupChange::Request("data".into());
    assert!(state.apply(request, minute(3)).is_err());
}

#[test]
fn the_file_is_private_and_keeps_the_destination_the_results_and_an_unfinished_run() {
    let root = tempfile::tempdir().unwrap();
    let (local, path) = (
        LocalBackups::open(root.path()),
        root.path().join(file::NAME),
    );
    let labelled = || plan(&[container(HOURLY, &["data", "wal"])], 1);
    local.replan(&labelled);
    local.save();
    assert!(!path.try_exists().unwrap());
    *lock(&local.0.state) = hourly();
    begin(&mut lock(&local.0.state), "one", 5);
    tell(&mut lock(&local.0.state), "one", "data", stored("full"), 6);
    let (volume, damage) = ("data".into(), Some("cut".into()));
    (local.apply(VolumeBackupChange::Checked { volume, damage })).unwrap();
    local.save();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let next = LocalBackups::open(root.path());
    next.replan(&labelled);
    assert_eq!(next.destination().unwrap(), local.destination().unwrap());
    assert_eq!(next.states()["data"], local.states()["data"]);
    assert!(
        next.problems()
            .iter()
            .any(|it| it.remedy.contains("backup verify --repair data"))
    );
    assert_eq!(next.states()["wal"].requested, Some(minute(5)));
    next.apply(VolumeBackupChange::RemoveDestination).unwrap();
    assert!(!std::fs::read_to_string(path).unwrap().contains("secret"));
}

#[test]
fn a_damaged_or_later_file_is_shown_and_never_overwritten() {
    let good = String::from_utf8(file::encode(&hourly())).unwrap();
    for (content, why) in [
        (good.replace("s3://a", "s3://b"), "is damaged"),
        (good[..good.len() / 2].to_owned(), "is damaged"),
        (String::new(), "is damaged"),
        (r#"{"format":2}"#.to_owned(), "a later version"),
    ] {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(file::NAME);
        std::fs::write(&path, &content).unwrap();
        let local = LocalBackups::open(root.path());
        local.replan(&|| plan(&[container(HOURLY, &["data"])], 1));
        assert!(local.destination().is_err());
        assert!(local.apply(set_destination("s3://c")).is_err());
        assert!(local.apply(VolumeBackupChange::RemoveDestination).is_err());
        local.save();
        assert!(matches!(&local.problems()[..], [only] if only.problem.contains(why)));
        assert_eq!(std::fs::read_to_string(path).unwrap(), content);
    }
}
