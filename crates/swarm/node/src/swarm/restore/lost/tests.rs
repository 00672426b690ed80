use super::super::repositories::choose;
use super::super::rewrite::tests::{node, restored};
use super::super::rewrite::{NewSwarm, rewrite};
use super::*;
use crate::swarm::restore::repositories;
use model::container::{Mount, MountKind};
use model::task::Placement;
use model::{Change, Mode, Role, ServiceSpec, Task, TaskState, TaskStatus};
use pki::random::OsIds;
use repository::{Backup, Description, Inventory};

const SAVED_AT: i64 = 1_000;

/// The worker `w1` runs `db` with the claimed volume `db`. `late` and `fresh` have not claimed theirs.
fn saved() -> Snapshot {
    let mut store = restored(false, 1);
    let service = |name: &str| {
        let mut spec = ServiceSpec {
            name: name.into(),
            mode: Mode::Replicated { replicas: Some(1) },
            ..ServiceSpec::default()
        };
        let task = Arc::make_mut(&mut spec.task);
        task.container.mounts.push(Mount {
            kind: MountKind::Volume(None),
            source: name.into(),
            target: "/data".into(),
            read_only: false,
            consistency: String::new(),
        });
        task.placement = (name == "fresh").then(|| Placement {
            constraints: vec!["node.id==w1".into()],
            ..Placement::default()
        });
        let (id, spec) = (name.into(), Arc::new(spec));
        Change::CreateService { id, spec }
    };
    let proposal = Proposal {
        request: None,
        at: Timestamp(SAVED_AT),
        changes: ["db", "late", "fresh"].map(service).into(),
    };
    let applied = store.apply(store.index() + 1, &[proposal]);
    assert_eq!(applied.outcomes, [Ok(())]);
    let mut state = store.snapshot();
    state.time = Timestamp(SAVED_AT);
    let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
    cluster.spec.volume_claims = true;
    let running = TaskStatus::new(TaskState::Running, Timestamp(0), "");
    let task = Task {
        slot: 1,
        node: Some("w1".into()),
        desired: model::DesiredState::Running,
        ..Task::new("t".into(), "db".into(), running)
    };
    let w1 = node("w1", Role::Worker);
    let claim = Claim::new("db".into(), &task, &w1, ClaimState::Marked);
    state.claims.push(Arc::new(claim));
    state.tasks.push(Arc::new(task));
    state
}

fn backup(id: &str, swarm: &str, lineage: &str, at: i64) -> Backup {
    let description = Description {
        at: Timestamp(at),
        host: "w1".into(),
        lineage: lineage.into(),
        swarm: swarm.into(),
        ..Description::default()
    };
    Backup {
        id: id.into(),
        description,
        ..Backup::default()
    }
}

fn newest(repositories: impl IntoIterator<Item = (String, Vec<Backup>)>) -> Newest {
    let chosen = |(volume, backups): (String, _)| {
        let damaged = Vec::new();
        let chosen = choose(
            &saved(),
            &volume,
            Inventory {
                files: Default::default(),
                refreshed: Default::default(),
                cpu: Default::default(),
                traffic: Default::default(),
                backups,
                damaged,
                damage: None,
            },
            None,
        );
        (volume, chosen.unwrap())
    };
    Newest(Ok(repositories.into_iter().map(chosen).collect()))
}

fn backups(volumes: &[(&str, i64)]) -> Newest {
    newest(volumes.iter().map(|(volume, at)| {
        let made = backup(&format!("id-{volume}"), "", &format!("mark-{volume}"), *at);
        ((*volume).to_owned(), vec![made])
    }))
}

#[test]
fn the_backups_of_another_swarm_are_neither_preferred_nor_claimed() {
    let foreign = || backup("foreign", "other", "x", SAVED_AT + 1);
    let newest = newest([
        ("db".into(), vec![backup("own", "c", "t", 1), foreign()]),
        ("theirs".into(), vec![foreign()]),
    ]);
    let state = without_hosts(false, &newest);
    assert_eq!(open(&state), ["db"]);
    let plan = volumes(&state, &state.claims, &newest, &[]).remove(0);
    assert_eq!((&*plan.backup_id, plan.warnings.len()), ("own", 1));
    let (backups, damaged) = (Vec::new(), vec!["id".into()]);
    let unread = choose(
        &state,
        "db",
        Inventory {
            files: Default::default(),
            refreshed: Default::default(),
            cpu: Default::default(),
            traffic: Default::default(),
            backups,
            damaged,
            damage: None,
        },
        None,
    );
    assert!(matches!(unread, Some(Err(_))), "damage is not absence");
}

#[test]
fn a_time_chooses_the_backups_and_lets_no_volume_start_empty() {
    let until = SAVED_AT + 10;
    let chosen = |volume: &str, times: &[i64]| {
        let made = |at: &i64| backup(&(at - SAVED_AT).to_string(), "c", "t", *at);
        let found = Inventory {
            files: Default::default(),
            refreshed: Default::default(),
            cpu: Default::default(),
            traffic: Default::default(),
            backups: times.iter().map(made).collect(),
            damaged: Vec::new(),
            damage: None,
        };
        let chosen = choose(&saved(), volume, found, Some(Timestamp(until)));
        (volume.to_owned(), chosen.unwrap())
    };
    let plan = |times_of_db: &[i64]| {
        let all = [chosen("db", times_of_db), chosen("later", &[until + 1])];
        let newest = Newest(Ok(all.into()));
        let state = without_hosts(false, &newest);
        assert_eq!(open(&state), ["db"]);
        volumes(&state, &state.claims, &newest, &[]).remove(0)
    };
    let in_time = plan(&[until - 1, until, until + 1]);
    assert_eq!((&*in_time.backup_id, &*in_time.doubt), ("10", ""));
    assert!(plan(&[until + 1]).doubt.contains("after the time"));
}

#[tokio::test]
async fn only_a_copy_of_the_destination_replaces_it() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [own, copy, other] = [0, 1, 2].map(|number| model::volume::backup::Location {
        destination: dirs[number].path().display().to_string(),
        s3: None,
    });
    let destination = backup::open_destination(own.clone(), "passphrase")
        .await
        .unwrap();
    std::fs::write(dirs[1].path().join(".salt"), &destination.salt).unwrap();
    for (found_at, expected) in [(&own, &own), (&other, &own), (&copy, &copy)] {
        let mut state = saved();
        let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
        cluster.volume_backups.destination = Some(destination.clone());
        let note = repositories::relocate(&mut state, Some(found_at.clone())).await;
        let used = &repositories::destination(&state).unwrap().location;
        assert_eq!((used, note.is_some()), (expected, *expected == copy));
    }
}

fn without_hosts(clone: bool, newest: &Newest) -> Snapshot {
    let mut saved = saved();
    claim_later_volumes(&mut saved, newest, &mut OsIds);
    let cluster = saved.cluster.clone().unwrap();
    let now = Timestamp(2_000_000_000);
    let new_swarm = NewSwarm {
        format: wire::log::formats::NEWEST,
        clone,
        cluster: cluster.id.clone(),
        ca: cluster.ca.clone(),
        node: node("newer", Role::Manager),
        key: String::new(),
        now,
        node_wait: std::time::Duration::from_secs(120),
        hosts_lost: true,
    };
    end_tasks(rewrite(saved, &cluster, new_swarm, &mut OsIds), now).unwrap()
}

fn open(state: &Snapshot) -> Vec<String> {
    let claims = open_claims(state);
    claims.iter().map(|it| it.volume.clone()).collect()
}

#[test]
fn lost_hosts_are_not_awaited_and_their_tasks_have_ended() {
    let state = without_hosts(false, &backups(&[]));
    let view = Store::restore(state.clone());
    let recovery = view.recovery().unwrap();
    assert!(recovery.awaited.is_empty() && recovery.unheard.is_empty());
    let w1 = view.node(&"w1".into()).unwrap();
    assert_eq!(w1.status.state, NodeState::Down);
    assert!(!view.task(&"t".into()).unwrap().may_run());
    assert_eq!(view.claim("db").unwrap().node, w1.id);
    let found = obstacles(&state);
    assert!(
        matches!(&found[..], [it] if it.contains("service fresh (node.id==w1)")),
        "{found:?}"
    );
}

#[test]
fn volumes_that_may_have_been_claimed_later_wait_for_their_restore() {
    let newest = backups(&[("late", 1), ("newer", SAVED_AT + 1), ("released", 1)]);
    for clone in [false, true] {
        let state = without_hosts(clone, &newest);
        assert_eq!(open(&state), ["db", "late", "newer"]);
        assert_eq!(state.claims[1].mark.as_str(), "mark-late");
        let plan = volumes(&state, &state.claims, &newest, &["newer".into()]);
        assert_eq!((plan[1].unused, plan[2].unused), (false, true));
        let plan = plan.iter().map(|it| (&*it.backup_id, it.exists_here));
        let expected = [("", false), ("id-late", false), ("id-newer", true)];
        assert_eq!(Vec::from_iter(plan), expected);
        let note = unclaimed(&state.claims, &newest).unwrap();
        assert!(note.ends_with(": released."), "{note}");
    }
}

#[test]
fn a_destination_that_cannot_be_read_lets_no_volume_start_empty() {
    let newest = Newest(Err("refused".into()));
    let state = without_hosts(false, &newest);
    assert_eq!(open(&state), ["db", "fresh", "late"]);
    let plan = volumes(&state, &state.claims, &newest, &[]);
    assert!(plan.iter().all(|it| it.error == "refused"));
}

#[test]
fn a_repeated_restore_leaves_later_claims_and_returned_hosts_alone() {
    let state = without_hosts(false, &backups(&[]));
    assert_eq!(open(&state), ["db"]);
    let (mut claimed, mut returned) = (state.clone(), state);
    Arc::make_mut(&mut claimed.claims[0]).meta.version = claimed.index + 1;
    for node in &mut returned.nodes {
        Arc::make_mut(node).copies.is_reported = true;
    }
    assert!(open(&claimed).is_empty() && open(&returned).is_empty());
}

#[test]
fn the_images_of_all_revisions_are_loaded_or_named() {
    let mut store = Store::restore(saved());
    for id in ["1", "2", "3"] {
        let old = store.service(&"db".into()).unwrap();
        let mut spec = ServiceSpec::clone(&old.spec);
        let task = Arc::make_mut(&mut spec.task);
        task.container.image = id.into();
        task.image_pin.get_or_insert_default().id = id.into();
        let changes = vec![Change::UpdateService {
            id: old.id.clone(),
            if_version: old.meta.version,
            spec: Arc::new(spec),
            cause: model::service::RevisionCause::Update,
            status: None,
        }];
        let (request, at) = (None, Timestamp(SAVED_AT));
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
    let state = store.snapshot();
    assert_eq!(Vec::from_iter(pinned_images(&state)), ["1", "2", "3"]);
    assert_eq!(without_rollback(&state, &["1".into()]), ["db"]);
    assert_eq!(without_rollback(&state, &["3".into()]), [""; 0]);
}
