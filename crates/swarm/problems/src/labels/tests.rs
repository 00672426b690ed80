//! Each problem of a label begins with its cause, and ends with its remedy.

use super::*;
use crate::tests::{apply, swarm};
use model::actor::STACK_LABEL;
use model::container::{Mount, MountKind, VolumeOptions};
use model::node::ManagerStatus;
use model::task::Placement;
use model::volume::backup::BACKUP_LABEL;
use model::volume::backup::VolumeBackupChange;
use model::volume::claim::CLAIM_LABEL;
use model::volume::copies::Copies;
use model::volume::named::{NamedVolume, NamedVolumes};
use model::volume::standby::{Member, STANDBY_LABEL, StandbyChange, Standbys};
use model::{Change, Claim, ClaimState, Mode};
use std::sync::Arc;

const AUTO: &str = "failover=auto";

/// A service with these mounts: `NAME`, `NAME:ro`, `NAME:cache`, or a path to bind.
pub(crate) fn service(name: &str, replicas: u64, mounts: &str) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: name.into(),
        mode: Mode::Replicated {
            replicas: Some(replicas),
        },
        ..ServiceSpec::default()
    };
    let mount = |text: &str| {
        let (source, option) = text.split_once(':').unwrap_or((text, ""));
        let options = VolumeOptions {
            labels: [(CLAIM_LABEL.into(), "false".into())].into(),
            ..VolumeOptions::default()
        };
        Mount {
            kind: match source.starts_with('/') {
                true => MountKind::Bind(None),
                false => MountKind::Volume((option == "cache").then_some(options)),
            },
            source: source.into(),
            target: format!("/mnt/{}", source.trim_start_matches('/')),
            read_only: option == "ro",
            consistency: String::new(),
        }
    };
    Arc::make_mut(&mut spec.task).container.mounts = mounts.split_whitespace().map(mount).collect();
    spec
}

fn with(mut spec: ServiceSpec, key: &str, value: &str) -> ServiceSpec {
    spec.labels.insert(key.into(), value.into());
    spec
}

fn placed(mut spec: ServiceSpec, max_replicas: u64, constraint: &str) -> ServiceSpec {
    Arc::make_mut(&mut spec.task).placement = Some(Placement {
        max_replicas,
        constraints: constraint.split_whitespace().map(String::from).collect(),
        ..Placement::default()
    });
    spec
}

/// The nodes `n`, `b` and `c`, a destination for backups, and the volume `data` on `n`.
struct World(Store);

impl World {
    fn new(managers: &str, specs: impl IntoIterator<Item = ServiceSpec>) -> World {
        let mut store = swarm();
        let first = Node::clone(store.node(&"n".into()).unwrap());
        let mut changes = vec![Change::VolumeBackups(VolumeBackupChange::SetDestination(
            Box::default(),
        ))];
        let node = |id: &str| Node {
            id: id.into(),
            ..first.clone()
        };
        changes.extend(["b", "c"].map(|id| Change::CreateNode(Box::new(node(id)))));
        changes.extend(managers.split_whitespace().zip(1..).map(|(id, raft_id)| {
            Change::SetNodeManager {
                id: id.into(),
                manager: Some(ManagerStatus {
                    raft_id,
                    addr: id.into(),
                }),
            }
        }));
        changes.extend(specs.into_iter().map(|spec| Change::CreateService {
            id: spec.name.as_str().into(),
            spec: spec.into(),
        }));
        apply(&mut store, changes);
        World(store)
    }

    fn has(&mut self, node: &str, volume: &str, is_empty: bool) {
        let (name, stack) = (volume.into(), String::new());
        let list = [NamedVolume {
            name,
            stack,
            is_empty,
            stamp: String::new(),
        }]
        .into();
        let copies = Copies {
            named: Some(NamedVolumes { list }),
            ..Copies::default()
        };
        apply(
            &mut self.0,
            vec![Change::SetNodeCopies {
                id: node.into(),
                copies,
            }],
        );
    }

    fn claim(&mut self, volume: &str, node: &str) {
        let node = self.0.node(&node.into()).unwrap();
        let claim = Claim::with_mark(volume.into(), "m".into(), "", node, ClaimState::Adopted);
        apply(&mut self.0, vec![Change::CreateClaim(Box::new(claim))]);
    }

    fn standby(&mut self, node: &str, label: &str) {
        let labels = [(STANDBY_LABEL.into(), label.into())].into();
        let standbys = Box::new(Standbys {
            policy: model::VolumeLabels::of(&labels).standbys.unwrap().unwrap(),
            members: vec![Member {
                id: "s".into(),
                node: node.into(),
                host: node.into(),
            }],
            ..Standbys::default()
        });
        let (volume, mark) = ("data".into(), "t".into());
        apply(
            &mut self.0,
            vec![Change::Standbys(StandbyChange::Set {
                volume,
                mark,
                standbys,
            })],
        );
    }

    /// Each of `expected` is the start of a problem's severity and ID, and then a part of its text or remedy.
    #[track_caller]
    fn lists(&self, expected: &[(&str, &str)]) {
        let mut found = of_swarm(&self.0);
        found.retain(|it| Kind::of(it) != Some(Kind::HostFiles));
        let is_it = |(problem, (id, part)): (&Problem, &(&str, &str))| {
            format!("{} {}", problem.severity.name(), problem.id()).starts_with(id)
                && warning(problem.clone()).contains(part)
        };
        assert!(
            found.len() == expected.len() && found.iter().zip(expected).all(is_it),
            "expected {expected:?}, found {found:#?}"
        );
    }
}

#[test]
fn a_risk_despite_standbys_is_a_warning_until_it_is_accepted() {
    use notation::conditions::ACCEPTED_LABEL as ACCEPTED;
    use notation::mounts::{PROTECTED_LABEL as PROTECTED, PROTECTED_STANDBY as SYNC};
    let store = "Redis answers before";
    for (image, standby, labels, expected) in [
        ("redis", SYNC, &[][..], Some(("warning", store))),
        (
            "redis",
            SYNC,
            &[(ACCEPTED, "unsaved-writes")],
            Some(("note", store)),
        ),
        ("redis", SYNC, &[(PROTECTED, "true")], Some(("note", store))),
        ("redis", SYNC, &[(ACCEPTED, "cache")], None),
        (
            "app",
            SYNC,
            &[(ACCEPTED, "unread-image")],
            Some(("note", "unknown")),
        ),
        (
            "app",
            AUTO,
            &[(PROTECTED, "true")],
            Some(("note", "rounds")),
        ),
        ("app", AUTO, &[(PROTECTED, "rounds")], None),
    ] {
        let mut spec = with(service("db", 1, "files"), STANDBY_LABEL, standby);
        Arc::make_mut(&mut spec.task).container.image = image.into();
        let spec = labels.iter().fold(spec, |spec, it| with(spec, it.0, it.1));
        let mut world = World::new("n b c", []);
        let format = model::feature::Release::CURRENT.format();
        let (id, spec) = ("db".into(), spec.into());
        let changes = vec![
            Change::RaiseFormat { format },
            Change::CreateService { id, spec },
        ];
        apply(&mut world.0, changes);
        world.lists(expected.as_slice());
    }
}

#[test]
fn a_protected_reader_of_volumes_that_are_yet_to_be_claimed_has_no_problem() {
    let reader = with(service("web", 1, "a:ro b:ro"), STANDBY_LABEL, AUTO);
    World::new("n b c", [reader.clone()]).lists(&[("warning", "writes to no named volume")]);
    let reader = with(reader, notation::mounts::PROTECTED_LABEL, "rounds");
    World::new("n b c", [reader]).lists(&[]);
}

#[test]
fn a_label_that_cannot_act_is_a_problem() {
    let global = ServiceSpec {
        mode: Mode::Global,
        ..service("web", 1, "files")
    };
    for (spec, expected) in [
        (service("web", 2, "files"), None),
        (service("web", 0, "files /etc/app:ro"), None),
        (
            placed(service("web", 2, "files{{.Task.Slot}}"), 1, ""),
            None,
        ),
        (
            placed(service("web", 2, "files"), 1, ""),
            Some(("warning", "each with its own volume files")),
        ),
        (
            global,
            Some(("warning", "its own volume files on each host")),
        ),
        (
            service("web", 1, ""),
            Some(("warning", "writes to no named volume")),
        ),
        (
            service("web", 1, "files:ro"),
            Some(("warning", "writes to no named volume")),
        ),
        (
            service("web", 1, "/srv"),
            Some(("warning", "bind mount at /mnt/srv")),
        ),
        (
            service("web", 1, "files /srv"),
            Some(("note", "bind mount at /mnt/srv")),
        ),
        (
            service("web", 2, "files:cache"),
            Some(("warning", "volume files cannot be claimed")),
        ),
        (
            service("web", 1, "files tmp:cache"),
            Some(("note", "volume tmp cannot be claimed")),
        ),
        (
            service("web", 1, "v{{.Node.ID}}"),
            Some(("warning", "cannot be claimed")),
        ),
    ] {
        for (key, value, kind) in [
            (BACKUP_LABEL, "every=1h", "backup"),
            (STANDBY_LABEL, AUTO, "standby"),
        ] {
            let world = World::new("n b c", [with(spec.clone(), key, value)]);
            match expected {
                Some((severity, part)) => {
                    world.lists(&[(&format!("{severity} {kind}-label/web"), part)])
                }
                None => world.lists(&[]),
            }
        }
    }
    let invalid = with(service("db", 1, "data"), STANDBY_LABEL, "copies=9");
    World::new("", [invalid]).lists(&[("warning standby-label/db", "from 1 to")]);
}

#[test]
fn split_data_is_named_until_one_host_has_it() {
    let plain = service("web", 2, "files");
    World::new("", [service("web", 2, "files:cache")]).lists(&[]);
    World::new("", [plain.clone()])
        .lists(&[("note volume-split/files", "gets its own volume files")]);
    for (spec, split, left) in [
        (
            with(plain.clone(), BACKUP_LABEL, "every=1h"),
            "warning backup-label/web",
            "warning volume-split/files",
        ),
        (
            plain,
            "warning volume-split/files",
            "note volume-split/files",
        ),
        (
            service("web", 1, "files"),
            "warning volume-split/files",
            "note volume-split/files",
        ),
    ] {
        let mut world = World::new("", [spec]);
        world.has("n", "files", true);
        world.has("b", "files", false);
        world.has("c", "files", false);
        world.lists(&[(split, "split over b, c")]);
        world.lists(&[(split, "'starling volume claim files NODE'")]);
        world.claim("files", "b");
        world.lists(&[(left, "under that name on c is neither used")]);
        world.has("c", "other", false);
        world.lists(&[]);
    }
}

#[test]
fn a_failover_that_one_lost_manager_rules_out_is_a_problem() {
    for (managers, label, standby, expected) in [
        (
            "n",
            AUTO,
            "b",
            "one manager, so volume data does not fail over if n is lost",
        ),
        (
            "n b",
            "copies=1",
            "c",
            "two managers, so volume data does not fail over",
        ),
        ("b", AUTO, "b", "are paused if b is lost"),
        ("b c", AUTO, "", "are paused if b is lost"),
        ("b", "copies=1", "b", ""),
        ("b", AUTO, "c", ""),
        ("b", AUTO, "", ""),
        ("n b c", AUTO, "b", ""),
    ] {
        let mut world = World::new(
            managers,
            [with(service("db", 1, "data"), STANDBY_LABEL, label)],
        );
        if !standby.is_empty() {
            world.standby(standby, label);
        }
        let problem = [("warning failover-at-risk/db", expected)];
        world.lists(&problem[..usize::from(!expected.is_empty())]);
    }
    let new = with(service("db", 1, "new"), STANDBY_LABEL, AUTO);
    World::new("b", [new.clone()])
        .lists(&[("warning failover-at-risk/db", "if it is placed on b")]);
    World::new("b", [placed(new, 0, "node.id!=b")]).lists(&[]);
}

#[test]
fn a_reader_that_cannot_follow_a_failover_is_a_problem_of_both_deploys() {
    let app = with(service("app", 1, "data"), STANDBY_LABEL, AUTO);
    let reader = service("nginx", 1, "data:ro cache");
    for (spec, expected) in [
        (reader.clone(), "its volume cache stays behind"),
        (
            placed(service("nginx", 1, "data:ro"), 0, "node.id==n"),
            "exclude the standby b",
        ),
        (with(reader, STANDBY_LABEL, AUTO), ""),
        (service("nginx", 1, "data:ro cache:cache"), ""),
        (service("nginx", 1, "data cache"), ""),
    ] {
        let mut world = World::new("n b c", [app.clone(), spec.clone()]);
        world.standby("b", AUTO);
        let problem = [("warning reader-left-behind/nginx", expected)];
        let problem = &problem[..usize::from(!expected.is_empty())];
        world.lists(problem);
        for deployed in [&app, &spec] {
            let write = Write::CreateService(deployed.clone().into());
            let notes = |role| {
                let mut plan = WritePlan::default();
                of_dry_run(&world.0, &Grant::of(role), &write, &mut plan);
                plan.notes.len()
            };
            assert_eq!(
                [UserRole::Admin, UserRole::Deployer].map(notes),
                [problem.len(), 0]
            );
        }
    }
}

#[test]
fn a_deployers_label_on_a_foreign_volume_is_a_problem_of_its_stack() {
    let spec = with(service("shop_x", 0, "data"), BACKUP_LABEL, "keep-last=1");
    let mut spec = with(spec, STACK_LABEL, "shop");
    World::new("", [service("db", 1, "data"), spec.clone()]).lists(&[]);
    Arc::make_mut(&mut spec.task).volumes_of = Some("shop".into());
    let world = World::new("", [service("db", 1, "data"), spec]);
    world.lists(&[("warning label-denied/shop_x", "do not apply to volume data")]);
    assert_eq!(of_swarm(&world.0)[0].stack, "shop");
}

/// Work that grows with the square of the mounts would take hours.
#[test]
fn the_most_mounts_in_many_slots_are_examined_in_linear_time() {
    let mounts = String::from_iter((0..512).map(|n| format!("d{n}-{{{{.Task.Slot}}}} ")));
    let spec = placed(service("db", 100, &mounts), 0, "node.labels.none==such");
    let mut spec = with(with(spec, STANDBY_LABEL, "every=1m"), STACK_LABEL, "pr-1");
    Arc::make_mut(&mut spec.task).volumes_of = Some("pr-1".into());
    let reader = service("reader", 1, "d511-100:ro own");
    let world = World::new("n b c", [spec, reader]);
    world.lists(&[(
        "warning reader-left-behind/reader",
        "volume own stays behind",
    )]);
}

#[test]
fn a_writable_bind_is_a_problem_if_its_service_may_move() {
    let bound = || service("db", 1, "/srv/db");
    for (spec, expected) in [
        (bound(), Some("warning")),
        (placed(bound(), 0, "node.id==b"), Some("note")),
        (with(bound(), "starling.mounts.shared", "/mnt/srv/db"), None),
        (service("db", 1, "/srv/db:ro /var/run/docker.sock"), None),
    ] {
        let found = of_swarm(&World::new("n", [spec]).0);
        assert_eq!(
            found.first().map(|it| it.severity.name()),
            expected,
            "{found:?}"
        );
    }
}

#[test]
fn a_stack_for_one_host_is_told_which_volumes_to_move() {
    let member = |name, volumes| {
        let spec = with(service(name, 1, volumes), STACK_LABEL, "shop");
        with(spec, "starling.stack.host", "shared")
    };
    let mut world = World::new(
        "",
        [
            member("db", "x y"),
            member("web", "w"),
            member("cache", "z"),
        ],
    );
    world.claim("x", "n");
    world.claim("y", "n");
    world.lists(&[]);
    world.claim("w", "b");
    world.claim("z", "c");
    let host = &world.0.claim("x").unwrap().host;
    let moves =
        format!("run 'starling volume move w {host}', and then 'starling volume move z {host}'");
    world.lists(&[("warning stack-apart", &moves)]);
    let db = world.0.service(&"db".into()).unwrap();
    assert!(concerns(&db.id, &db.spec)(&of_swarm(&world.0)[0]));
}
