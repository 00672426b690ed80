//! A protected volume gets no second writer unasked.

use super::*;
use crate::tests::deployers::ask;
use crate::writers::{Conflict, shared};
use model::container::{Mount, MountKind, VolumeOptions};
use model::one_off::ONE_OFF_LABEL;
use model::volume::backup::BACKUP_LABEL;
use model::volume::claim::CLAIM_LABEL;
use model::volume::storage::SHARED_MOUNTS_LABEL;
use notation::mounts::PROTECTED_LABEL;
use notation::writers::WRITES_WITH_LABEL;

const SECOND: &str = "would be a second writer of the protected volume shop_data";

pub(super) fn with(mut spec: ServiceSpec, key: &str, value: &str) -> ServiceSpec {
    spec.labels.insert(key.into(), value.into());
    spec
}

pub(super) fn scaled(spec: ServiceSpec, replicas: u64) -> ServiceSpec {
    let replicas = Some(replicas);
    let mode = Mode::Replicated { replicas };
    ServiceSpec { mode, ..spec }
}

/// A service of the protected stack `shop`.
fn member(name: &str, image: &str) -> ServiceSpec {
    with(app(name, image), PROTECTED_LABEL, "true")
}

/// One with a volume.
pub(super) fn db(name: &str, image: &str) -> ServiceSpec {
    mounting(member(name, image), "shop_data")
}

/// A service without a stack.
fn lone(name: &str, volume: &str) -> ServiceSpec {
    mounting(replicated(name, 1), volume)
}

fn copy() -> ServiceSpec {
    with(lone("copy_db", "shop_data"), STACK_LABEL, "copy")
}

pub(super) fn creation(spec: ServiceSpec) -> Write {
    Write::CreateService(Arc::new(spec))
}

pub(super) fn dry_run(h: &Harness, write: Write) -> Result<(), String> {
    let plan = crate::plan(h.store.clone(), h.now, &Limits::default(), write);
    plan.map(drop).map_err(|it| it.to_string())
}

/// Stores a service without a check, as an earlier version has.
fn store(h: &mut Harness, spec: ServiceSpec) -> ServiceId {
    let (id, spec) = (ServiceId::from(spec.name.as_str()), Arc::new(spec));
    h.write(vec![Change::CreateService {
        id: id.clone(),
        spec,
    }]);
    h.advance(LONG);
    id
}

fn listed(h: &Harness) -> Vec<Conflict> {
    Vec::from_iter(shared(&h.store).iter().map(|it| it.conflict))
}

/// Takes single steps until a task of the service has a node.
fn await_node(h: &mut Harness, name: &str) {
    let (service, end) = (id(h, name), h.now + LONG);
    while h
        .store
        .tasks_of_service(&service)
        .all(|it| it.node.is_none())
    {
        assert!(h.now < end, "{}", h.reason(&service));
        if !(h.commit() || h.work()) {
            h.advance(Duration::from_millis(50));
        }
    }
}

pub(super) fn swarm_with(specs: &[ServiceSpec]) -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.set_volume_claims(true).unwrap();
    deploy(&mut h, specs, &[]);
    h
}

#[test]
fn a_service_of_another_stack_or_of_none_is_refused_in_every_form() {
    let unclaimed = changed(&copy(), |it| {
        let labels = [(CLAIM_LABEL.into(), "false".into())].into();
        it.container.mounts[0].kind = MountKind::Volume(Some(VolumeOptions {
            labels,
            ..VolumeOptions::default()
        }));
    });
    let global = ServiceSpec {
        mode: Mode::Global,
        ..copy()
    };
    let templated = with(lone("t", "{{.Service.Labels.of}}_data"), "of", "shop");
    let (idle, none) = (scaled(copy(), 0), lone("none", "shop_data"));
    let intruders = [copy(), none, unclaimed, global, templated, idle];
    let labelled = mounting(app("db", "v1"), "shop_data");
    let labelled = with(labelled, BACKUP_LABEL, "every=1h");
    for owner in [db("db", "v1"), scaled(db("db", "v1"), 0), labelled] {
        let mut h = swarm_with(std::slice::from_ref(&owner));
        for spec in intruders.clone() {
            let tried = dry_run(&h, creation(spec.clone()));
            assert!(tried.unwrap_err().contains(SECOND));
            refused(&mut h, creation(spec), SECOND);
        }
        let plain = h.create(replicated("plain", 1));
        let error = h.update(&plain, lone("plain", "shop_data")).unwrap_err();
        assert!(error.to_string().contains("beside shop_db"), "{error}");

        // The protected service arrives second.
        let mut h = swarm_with(&[]);
        h.create(copy());
        let write = deployment(&h, &[owner], &[], None);
        assert!(dry_run(&h, write.clone()).unwrap_err().contains(SECOND));
        refused(&mut h, write, SECOND);
    }
}

#[test]
fn readers_unprotected_volumes_and_named_writers_pass() {
    let nfs = mounting(app("files", "v1"), "nfs");
    let nfs = with(nfs, SHARED_MOUNTS_LABEL, "/data");
    let mut h = swarm_with(&[
        db("db", "v1"),
        with(nfs, PROTECTED_LABEL, "true"),
        mounting(app("cache", "v1"), "cache"),
    ]);
    let reader = lone("reader", "shop_data");
    h.create(changed(&reader, |it| {
        it.container.mounts[0].read_only = true
    }));
    h.create(lone("nfs", "nfs"));
    h.create(lone("cache", "cache"));
    h.create(with(lone("first", "own"), BACKUP_LABEL, "every=1h"));
    h.advance(LONG);
    h.create(lone("second", "own"));

    let wrong = with(copy(), WRITES_WITH_LABEL, "copy,shop_web");
    refused(&mut h, creation(wrong), SECOND);
    h.create(with(copy(), WRITES_WITH_LABEL, "other, shop"));
    let tool = lone("tool", "shop_data");
    refused(&mut h, creation(tool.clone()), SECOND);
    let naming = with(db("db", "v1"), WRITES_WITH_LABEL, "tool");
    deploy(&mut h, &[naming], &[]);
    h.create(tool);
    assert_eq!(listed(&h), []);
}

#[test]
fn a_template_may_read_and_a_stack_does_not_name_itself() {
    let mut h = swarm_with(&[db("db", "v1")]);
    let templated = with(lone("t", "{{.Service.Labels.of}}_data"), "of", "shop");
    h.create(changed(&templated, |it| {
        it.container.mounts[0].read_only = true
    }));
    // A stack's name in the label stands only for the services of another stack.
    let renamed = with(db("postgres", "v1"), WRITES_WITH_LABEL, "shop");
    refused(&mut h, creation(renamed), SECOND);
}

#[test]
fn an_earlier_writer_without_protection_is_listed_too() {
    let mut h = swarm_with(&[]);
    store(&mut h, copy());
    store(&mut h, db("db", "v1"));
    assert_eq!(listed(&h), [Conflict::OtherStack]);
    h.update(
        &id(&h, "db"),
        changed(&db("db", "v1"), |it| it.force_update = 1),
    )
    .unwrap();
}

#[test]
fn one_template_names_another_volume_for_each_service() {
    let own = |spec| mounting(spec, "{{.Service.Name}}-data");
    let mut h = swarm_with(&[with(own(app("db", "v1")), PROTECTED_LABEL, "true")]);
    h.create(own(replicated("other", 1)));
}

#[test]
fn a_global_writer_is_listed_and_a_one_off_task_is_not() {
    let mut h = swarm_with(&[db("db", "v1")]);
    let once = changed(&mounting(job("once", "v1"), "shop_data"), |it| {
        (it.container.labels).insert(ONE_OFF_LABEL.into(), id(&h, "db").to_string());
    });
    let (id, spec) = ("once".into(), Arc::new(with(once, STACK_LABEL, "copy")));
    h.write(vec![Change::CreateService { id, spec }]);
    assert!(h.store.service(&"once".into()).is_some());
    assert_eq!(listed(&h), []);
    let mode = Mode::Global;
    store(&mut h, ServiceSpec { mode, ..copy() });
    assert_eq!(listed(&h), [Conflict::OtherStack]);
}

#[test]
fn a_service_that_an_open_deploy_prunes_is_not_listed() {
    // A single replica would make room at once.
    let mut h = swarm_with(&[scaled(db("db", "v1"), 2)]);
    h.send(deployment(&h, &[db("new", "other")], &["db"], None));
    h.commit();
    let old = h.store.service_by_name("shop_db").unwrap();
    assert!(old.handover.is_leaving);
    assert_eq!(listed(&h), []);
}

#[test]
fn a_stored_writer_may_get_another_volume() {
    let mut h = swarm_with(&[db("db", "v1")]);
    let other = store(&mut h, copy());
    let wider = changed(&copy(), |it| {
        it.container.mounts.push(Mount {
            source: "own".into(),
            target: "/own".into(),
            ..it.container.mounts[0].clone()
        });
    });
    h.update(&other, wider).unwrap();
}

#[test]
fn the_dry_run_of_an_update_sees_a_renamed_service() {
    let mut h = swarm_with(&[db("db", "v1")]);
    let id = store(&mut h, scaled(db("postgres", "v1"), 0));
    let write = Write::UpdateService {
        version: h.store.service(&id).unwrap().meta.version,
        id,
        spec: Arc::new(db("postgres", "v1")),
    };
    assert!(dry_run(&h, write).unwrap_err().contains(SECOND));
}

#[test]
fn a_request_in_flight_is_not_a_second_writer_beside_one_with_its_name() {
    let mut h = swarm_with(&[]);
    h.send(creation(db("db", "v1")));
    let second = h.send(creation(with(db("db", "v1"), STACK_LABEL, "copy")));
    h.settle();
    let error = h.replies.remove(&second).unwrap().unwrap_err();
    assert!(!error.to_string().contains(SECOND), "{error}");
}

#[test]
fn more_replicas_do_not_reach_the_volume_of_another_stack() {
    let per_slot = |spec| mounting(spec, "part-{{.Task.Slot}}");
    let parts = with(per_slot(app("parts", "v1")), PROTECTED_LABEL, "true");
    let mut h = swarm_with(&[scaled(parts.clone(), 2)]);
    refused(&mut h, creation(lone("two", "part-2")), "volume part-2");
    h.create(lone("three", "part-3"));
    let error = h.update(&id(&h, "parts"), scaled(parts, 3)).unwrap_err();
    assert!(
        error.to_string().contains("part-3, beside three"),
        "{error}"
    );
}

#[test]
fn of_two_requests_in_flight_only_the_first_gets_the_volume() {
    let mut h = swarm_with(&[]);
    h.send(creation(db("db", "v1")));
    let second = h.send(creation(copy()));
    h.settle();
    let error = h.replies.remove(&second).unwrap().unwrap_err();
    assert!(error.to_string().contains(SECOND), "{error}");
    h.execute(Write::RemoveService(id(&h, "db"))).unwrap();
    h.create(copy());
}

#[test]
fn a_renamed_service_needs_a_prune_and_starts_after_the_old_one_has_stopped() {
    for timeout in [None, Some(LONG)] {
        let mut h = swarm_with(&[db("db", "postgres:15")]);
        let renamed = [db("postgres", "postgres:16")];
        let write = deployment(&h, &renamed, &[], timeout);
        refused(&mut h, write, "--prune");
        refused(&mut h, creation(renamed[0].clone()), "--prune");
        dry_run(&h, creation(renamed[0].clone())).unwrap_err();
        dry_run(&h, deployment(&h, &renamed, &["db"], timeout)).unwrap();

        let old = id(&h, "db");
        h.execute(deployment(&h, &renamed, &["db"], timeout))
            .unwrap();
        await_node(&mut h, "postgres");
        assert!(
            !h.store
                .tasks_of_service(&old)
                .any(|it| it.holds_resources())
        );
        h.advance(LONG);
        roll_back(&mut h, 1);
        assert_eq!(images(&h), "db=postgres:15");
    }
}

#[test]
fn no_service_joins_one_that_has_left_the_files() {
    let mut h = swarm_with(&[db("db", "mysql")]);
    let other = [db("new", "mariadb")];
    let write = super::settings::leaving(&h, &other, "db");
    assert!(dry_run(&h, write.clone()).unwrap_err().contains(SECOND));
    refused(&mut h, write, "`--prune`");
    // They may share it while both are in the files, and then go on with that.
    deploy(&mut h, &other, &[]);
    let write = super::settings::leaving(&h, &[db("new", "mariadb:2")], "db");
    h.execute(write).unwrap();
}

#[test]
fn a_service_that_is_split_off_starts_after_the_former_writer_has_stopped() {
    let needs_db = vec![Dependency {
        service: "shop_db".into(),
        condition: Condition::Healthy,
    }];
    for depends_on in [Vec::new(), needs_db] {
        let mut h = swarm_with(&[saved("app", "all")]);
        let old = h.running(&id(&h, "app")).pop_first().unwrap();
        let rest = ServiceSpec {
            depends_on,
            ..member("app", "web")
        };
        h.execute(deployment(&h, &[saved("db", "postgres"), rest], &[], None))
            .unwrap();
        await_node(&mut h, "db");
        assert!(h.store.task(&old).is_none_or(|it| !it.holds_resources()));
        h.advance(LONG);
        assert_eq!(history(&h), "deploy succeeded, deploy succeeded");
        assert_eq!(h.running(&id(&h, "app")).len(), 1);
    }
}

fn saved(name: &str, image: &str) -> ServiceSpec {
    with(db(name, image), BACKUP_LABEL, "every=1h")
}

/// Takes single steps, in none of which two services have a task on one volume. Returns who writes to `shop_data` then.
fn only_writer(h: &mut Harness) -> String {
    let end = h.now + LONG;
    loop {
        let users =
            |claim| BTreeSet::from_iter(h.store.tasks_using(claim).map(|it| &*it.service_name));
        let all = BTreeMap::from_iter(h.store.claims().map(|it| (&*it.volume, users(it))));
        assert!(all.values().all(|it| it.len() < 2), "{all:?}");
        if h.now >= end {
            return String::from_iter(all["shop_data"].iter().copied());
        }
        if !(h.commit() || h.work()) {
            h.advance(Duration::from_millis(50));
        }
    }
}

#[test]
fn a_volume_passes_between_running_services_and_back_with_one_writer() {
    let other = |name, image| {
        with(
            mounting(member(name, image), "shop_other"),
            BACKUP_LABEL,
            "every=1h",
        )
    };
    for (before, after) in [
        (
            vec![saved("app", "all")],
            [member("app", "web"), saved("db", "pg")],
        ),
        (
            vec![saved("app", "all"), app("db", "pg")],
            [member("app", "web"), saved("db", "pg")],
        ),
        (
            vec![saved("app", "all"), other("db", "pg")],
            [other("app", "all"), saved("db", "pg")],
        ),
    ] {
        let mut h = swarm_with(&before);
        h.send(deployment(&h, &after, &[], None));
        assert_eq!(only_writer(&mut h), "shop_db");
        let rollback = request(&h, StackAction::Rollback(1));
        h.send_accepting(&[Risk::OtherVolumes], rollback);
        assert_eq!(only_writer(&mut h), "shop_app");
    }
}

#[test]
fn a_service_that_is_rolled_back_alone_does_not_join_the_volumes_new_writer() {
    let rolling_back = |image| ServiceSpec {
        update: Some(model::service::UpdateConfig {
            failure_action: model::service::FailureAction::Rollback,
            ..member("app", image).update_config()
        }),
        ..member("app", image)
    };
    // With a missing image, the former writer never stops.
    for (image, writer, waiting) in [("bad", "shop_app", "db"), ("web", "shop_db", "app")] {
        let mut h = swarm_with(&[saved("app", "all")]);
        h.agents.get_mut("a").unwrap().missing_image = Some("bad");
        h.send(deployment(
            &h,
            &[rolling_back(image), saved("db", "pg")],
            &[],
            None,
        ));
        assert_eq!(only_writer(&mut h), writer);
        if image == "web" {
            let service = h.store.service_by_name("shop_app").unwrap();
            let (id, version) = (service.id.clone(), service.meta.version);
            h.send(Write::RollbackService {
                id,
                version,
                to: None,
            });
            assert_eq!(only_writer(&mut h), writer);
            let forced = changed(&saved("app", "all"), |it| it.force_update = 1);
            h.update(&super::id(&h, "app"), forced).unwrap();
            assert_eq!(only_writer(&mut h), writer);
            assert!(
                h.reason(&super::id(&h, "app"))
                    .contains("stack rollback shop")
            );
        }
        assert!(
            h.reason(&super::id(&h, waiting))
                .contains("volume shop_data")
        );
        h.send(request(&h, StackAction::Rollback(1)));
        assert_eq!(only_writer(&mut h), "shop_app");
    }
}

#[test]
fn a_split_is_undone_and_repeated_beside_a_shared_volume_and_with_start_first() {
    let with_sockets = |spec: ServiceSpec| {
        let sockets = mounting(app("", ""), "sockets");
        changed(&spec, |it| {
            (it.container.mounts).extend(sockets.task.container.mounts.iter().map(|it| Mount {
                target: "/run".into(),
                ..it.clone()
            }));
        })
    };
    let starting_first = ServiceSpec {
        update: Some(model::service::UpdateConfig {
            order: Some(model::service::UpdateOrder::StartFirst),
            ..app("db", "pg").update_config()
        }),
        ..saved("db", "pg")
    };
    let writers = |h: &Harness| {
        let tasks = h.store.tasks_using(h.store.claim("shop_data").unwrap());
        String::from_iter(tasks.map(|it| &*it.service_name))
    };
    let becomes = |h: &mut Harness, name: &str| {
        let end = h.now + LONG;
        while h.now < end {
            assert!(["", "shop_app", "shop_db"].contains(&&*writers(h)));
            if !(h.commit() || h.work()) {
                h.advance(Duration::from_millis(50));
            }
        }
        assert_eq!(writers(h), name);
    };
    let whole = [saved("app", "all")];
    for split in [
        [member("app", "web"), saved("db", "pg")].map(with_sockets),
        [member("app", "web"), starting_first],
    ] {
        let mut h = swarm_with(&whole);
        for is_rollback in [true, false] {
            h.send_accepting(&[Risk::Unprotected], deployment(&h, &split, &[], None));
            becomes(&mut h, "shop_db");
            h.send(match is_rollback {
                true => request(&h, StackAction::Rollback(1)),
                false => deployment(&h, &whole, &["db"], None),
            });
            becomes(&mut h, "shop_app");
            assert_eq!(images(&h), "app=all");
        }
    }
}

#[test]
fn a_service_that_is_added_after_a_rollback_does_not_wait() {
    let mut h = swarm_with(&[saved("app", "all")]);
    deploy(&mut h, &[member("app", "web"), saved("db", "pg")], &[]);
    roll_back(&mut h, 1);
    h.advance(LONG);
    let tool = h.create(saved("tool", "shell"));
    h.advance(LONG);
    assert_eq!(h.running(&tool).len(), 1, "{}", h.reason(&tool));
}

#[test]
fn services_that_have_shared_a_volume_do_not_wait_for_each_other() {
    let mut h = swarm_with(&[saved("app", "all"), saved("db", "pg")]);
    deploy(&mut h, &[member("app", "web"), saved("db", "pg2")], &[]);
    let service = h.store.service_by_name("shop_app").unwrap();
    let (id, version) = (service.id.clone(), service.meta.version);
    h.execute(Write::RollbackService {
        id,
        version,
        to: None,
    })
    .unwrap();
    h.advance(LONG);
    assert_eq!(
        h.store
            .tasks_using(h.store.claim("shop_data").unwrap())
            .count(),
        2
    );
}

#[test]
fn the_services_of_one_file_share_a_volume() {
    let mut h = swarm_with(&[db("a", "web"), db("b", "web")]);
    let by_command = changed(&db("c", "web"), |it| it.container.args = vec!["c".into()]);
    let by_env = changed(&db("d", "web"), |it| it.container.env = vec!["D=1".into()]);
    let migration = mounting(job("e", "web"), "shop_data");
    let twin = with(db("g", "web"), WRITES_WITH_LABEL, "shop_a,shop_b");
    for spec in [by_command, by_env, migration, db("f", "proxy"), twin] {
        deploy(&mut h, &[spec], &[]);
    }
    for replicas in [0, 1] {
        h.update(&id(&h, "a"), scaled(db("a", "web"), replicas))
            .unwrap();
    }
    assert_eq!(listed(&h), []);
}

#[test]
fn stored_writers_are_listed_and_updated_but_do_not_return_from_zero() {
    let pairs = [
        (copy(), Conflict::OtherStack),
        (db("postgres", "v1"), Conflict::Renamed),
    ];
    for (second, conflict) in pairs {
        let mut h = swarm_with(&[db("db", "v1")]);
        let other = store(&mut h, second.clone());
        assert_eq!(listed(&h), [conflict]);
        let problems = problems::of_swarm(&h.store, &problems::Facts::default(), h.now);
        let problem = problems.iter().find(|it| it.kind == "second-writer");
        assert_eq!(problem.unwrap().service, second.name);

        let stopped = ServiceSpec {
            stopped: Some(1),
            ..scaled(second.clone(), 0)
        };
        let forced = changed(&second, |it| it.force_update = 1);
        for spec in [forced, stopped, second.clone(), scaled(second.clone(), 0)] {
            h.update(&other, spec).unwrap();
        }
        assert_eq!(listed(&h), []);
        let error = h.update(&other, second.clone()).unwrap_err();
        assert!(error.to_string().contains(SECOND), "{error}");
        h.update(&id(&h, "db"), scaled(db("db", "v1"), 0)).unwrap();
        h.update(&other, second).unwrap();
    }
}

#[test]
fn a_service_that_a_failed_deploy_has_pruned_is_not_scaled_up() {
    let mut h = swarm_with(&[scaled(db("db", "v1"), 0)]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    deploy(&mut h, &[db("new", "other"), app("web", "bad")], &["db"]);
    let error = h.update(&id(&h, "db"), db("db", "v1")).unwrap_err();
    assert!(error.to_string().contains(SECOND), "{error}");
}

#[test]
fn a_deployer_learns_no_name_and_reaches_no_more_volumes_with_the_label() {
    let mut h = swarm_with(&[]);
    h.create(with(copy(), PROTECTED_LABEL, "true"));
    let error = ask(&mut h, creation(db("db", "v1"))).unwrap_err();
    let error = error.to_string();
    assert!(error.contains(SECOND) && !error.contains("copy"), "{error}");
    let foreign = mounting(app("db", "v1"), "copy_data");
    let answer = ask(&mut h, creation(with(foreign, WRITES_WITH_LABEL, "copy")));
    assert!(matches!(answer, Err(ControlError::PermissionDenied(_))));
}

/// It writes to these directories of the volume.
fn at(name: &str, paths: &[&str]) -> ServiceSpec {
    changed(&saved(name, name), |task| {
        let whole = task.container.mounts.remove(0);
        task.container.mounts.extend(paths.iter().map(|path| Mount {
            target: format!("/data/{path}"),
            kind: MountKind::Volume(Some(VolumeOptions {
                subpath: (*path).into(),
                ..Default::default()
            })),
            ..whole.clone()
        }));
    })
}

#[test]
fn a_rollback_to_a_directory_that_has_passed_waits() {
    for (before, waits) in [
        (saved("app", "app"), true),
        (at("app", &["files", "db"]), true),
        (at("app", &["files", "db/log"]), true),
        (at("app", &["files", "other"]), false),
    ] {
        let mut h = swarm_with(&[before]);
        deploy(&mut h, &[at("app", &["files"]), at("db", &["db"])], &[]);
        let service = h.store.service_by_name("shop_app").unwrap();
        let (app, version) = (service.id.clone(), service.meta.version);
        let (id, to) = (app.clone(), None);
        h.execute(Write::RollbackService { id, version, to })
            .unwrap();
        h.advance(LONG);
        let wanted = &h.store.service(&app).unwrap().spec.task.container.mounts;
        let mut tasks = h.store.tasks_using(h.store.claim("shop_data").unwrap());
        assert_eq!(tasks.all(|it| it.spec.container.mounts != *wanted), waits);
        assert_eq!(
            h.reason(&app).contains("shop_db"),
            waits,
            "{}",
            h.reason(&app)
        );
    }
}

#[test]
fn a_directory_of_a_volume_passes_with_one_writer() {
    let needing_db = ServiceSpec {
        depends_on: vec![Dependency {
            service: "shop_db".into(),
            condition: Condition::Healthy,
        }],
        ..at("app", &["a"])
    };
    let split = || [at("app", &["a"]), at("db", &["b"])];
    for (before, after) in [
        (vec![at("app", &["a", "b"])], split()),
        (vec![saved("app", "app")], split()),
        (vec![at("app", &["a", "b"])], [needing_db, at("db", &["b"])]),
        (vec![at("app", &["a", "b"]), at("db", &["c"])], split()),
        (vec![at("app", &["b"]), at("db", &["a"])], split()),
    ] {
        let mut h = swarm_with(&before);
        h.send(deployment(&h, &after, &[], None));
        let has_b = |task: &&model::Task| {
            let mut mounts = task.spec.container.mounts.iter();
            mounts.any(|it| !["/data/a", "/data/c"].contains(&&*it.target))
        };
        let writers = |h: &Harness| {
            let tasks = h.store.tasks_using(h.store.claim("shop_data").unwrap());
            String::from_iter(tasks.filter(has_b).map(|it| &*it.service_name))
        };
        let end = h.now + LONG;
        while h.now < end {
            let found = writers(&h);
            assert!(["", "shop_app", "shop_db"].contains(&&*found), "{found}");
            if !(h.commit() || h.work()) {
                h.advance(Duration::from_millis(50));
            }
        }
        assert_eq!(writers(&h), "shop_db");
        assert_eq!(history(&h), "deploy succeeded, deploy succeeded");
    }
}
