//! The history of stacks, and rollbacks.

mod atomic;
mod code;
mod default_returns;
mod first_starts;
mod guard;
mod handovers;
mod one_off;
mod plans;
mod records;
mod removal;
mod restores;
mod returns;
mod rights;
mod settings;
mod stops;
mod variables;
mod writers;

use super::*;
use model::actor::STACK_LABEL;
use model::dependency::{Condition, Dependency};
use model::schedule::JobSchedule;
use model::stack::{DeployedService, Stack, StackAction, StackDeploy, StackWrite};
use model::task::{RestartCondition, RestartPolicy};

const LONG: Duration = Duration::from_secs(40);

/// A cluster in which the image `bad` does not start.
fn start() -> Harness {
    let mut h = Harness::new(&["a"]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    h
}

/// The same with a node of this version, whose host answers probes.
fn start_current() -> Harness {
    let mut h = super::routing::current(&["a"]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    h
}

fn atomic(h: &mut Harness, specs: &[ServiceSpec], remove: &[&str]) {
    h.execute(deployment(h, specs, remove, Some(LONG))).unwrap();
}

/// A service that finds no node, and so neither runs nor fails.
fn pending(name: &str) -> ServiceSpec {
    changed(&app(name, "v2"), |it| {
        it.placement
            .get_or_insert_default()
            .constraints
            .push("node.id==none".into())
    })
}

fn routing(mut spec: ServiceSpec, route: &str) -> ServiceSpec {
    spec.labels.insert("starling.route".into(), route.into());
    spec.routes = model::route::of_labels(&spec.labels).unwrap();
    spec
}

fn mounting(spec: ServiceSpec, volume: &str) -> ServiceSpec {
    changed(&spec, |it| {
        it.container.mounts.push(model::container::Mount {
            kind: model::container::MountKind::Volume(None),
            source: volume.into(),
            target: "/data".into(),
            read_only: false,
            consistency: String::new(),
        })
    })
}

fn app(name: &str, image: &str) -> ServiceSpec {
    let mut spec = changed(&replicated(&format!("shop_{name}"), 1), |it| {
        it.container.image = image.into()
    });
    spec.labels.insert(STACK_LABEL.into(), "shop".into());
    spec
}

fn job(name: &str, image: &str) -> ServiceSpec {
    let once = RestartPolicy {
        condition: RestartCondition::None,
        ..RestartPolicy::default()
    };
    let mut spec = changed(&app(name, image), |it| it.restart = Some(once));
    spec.mode = Mode::ReplicatedJob {
        max_concurrent: None,
        total_completions: None,
    };
    spec
}

fn nightly(image: &str) -> ServiceSpec {
    let schedule = Some(JobSchedule {
        cron: "@daily".into(),
        ..JobSchedule::default()
    });
    ServiceSpec {
        schedule,
        ..job("nightly", image)
    }
}

fn publishing(mut spec: ServiceSpec) -> ServiceSpec {
    use model::network::{Port, Protocol, PublishMode};
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 8100,
        mode: PublishMode::Ingress,
        address: None,
    };
    spec.endpoint.get_or_insert_default().ports.push(port);
    spec
}

fn shop(h: &Harness) -> &Stack {
    h.store.stack("shop").expect("a history")
}

fn id(h: &Harness, name: &str) -> ServiceId {
    h.store
        .service_by_name(&format!("shop_{name}"))
        .unwrap()
        .id
        .clone()
}

fn request(h: &Harness, action: StackAction) -> Write {
    let after = h.store.stack("shop").map_or(0, |it| it.number());
    Write::Stack(StackWrite {
        name: "shop".into(),
        after,
        action,
    })
}

fn deployment(
    h: &Harness,
    specs: &[ServiceSpec],
    remove: &[&str],
    timeout: Option<Duration>,
) -> Write {
    let services = specs.iter().map(|spec| DeployedService {
        version: h
            .store
            .service_by_name(&spec.name)
            .map_or(0, |it| it.meta.version),
        spec: Arc::new(spec.clone()),
    });
    let remove = remove.iter().map(|it| format!("shop_{it}")).collect();
    request(
        h,
        StackAction::Deploy(StackDeploy {
            may_return: false,
            source: Default::default(),
            remove,
            services: services.collect(),
            timeout,
        }),
    )
}

fn deploy(h: &mut Harness, specs: &[ServiceSpec], remove: &[&str]) {
    assert_eq!(
        h.execute(deployment(h, specs, remove, None)),
        Ok(Written::Done)
    );
    h.advance(LONG);
}

fn roll_back(h: &mut Harness, to: u64) {
    h.execute(request(h, StackAction::Rollback(to))).unwrap();
    h.advance(LONG);
}

#[track_caller]
fn refused(h: &mut Harness, write: Write, text: &str) {
    let before = images(h);
    let error = h.execute(write).unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
    assert_eq!(images(h), before);
}

fn images(h: &Harness) -> String {
    let each = h
        .store
        .services_in("shop")
        .map(|it| format!("{}={}", &it.spec.name[5..], it.spec.task.container.image));
    Vec::from_iter(BTreeSet::from_iter(each)).join(" ")
}

fn history(h: &Harness) -> String {
    let each = shop(h)
        .revisions
        .iter()
        .map(|it| format!("{} {}", it.cause.name(), it.outcome.name()));
    Vec::from_iter(each).join(", ")
}

fn update_of(h: &Harness, spec: &ServiceSpec) -> Write {
    let old = h.store.service_by_name(&spec.name).unwrap();
    Write::UpdateService {
        id: old.id.clone(),
        version: old.meta.version,
        spec: Arc::new(spec.clone()),
    }
}

fn rollback_of(h: &Harness, name: &str) -> Write {
    let id = id(h, name);
    let version = h.service(&id).meta.version;
    Write::RollbackService {
        id,
        version,
        to: None,
    }
}

fn removal(id: &SecretOrConfigId) -> Write {
    Write::RemoveSecretOrConfig {
        id: id.clone(),
        kind: SecretOrConfigKind::Secret,
    }
}

#[test]
fn a_rollback_returns_all_services_together_and_runs_no_job() {
    let mut h = start();
    deploy(
        &mut h,
        &[
            app("web", "v1"),
            app("old", "v1"),
            app("db", "v1"),
            nightly("v1"),
            job("migrate", "v1"),
            job("seed", "v1"),
        ],
        &[],
    );
    deploy(
        &mut h,
        &[
            app("web", "v2"),
            app("new", "v2"),
            nightly("v2"),
            job("migrate", "v2"),
        ],
        &["old", "seed"],
    );
    h.create(replicated("other", 5));
    let db = id(&h, "db");
    h.update(&db, changed(&app("db", "v1"), |it| it.force_update = 1))
        .unwrap();
    h.advance(LONG);
    let (running, write) = (h.running(&db), request(&h, StackAction::Rollback(1)));
    let plan = crate::plan(h.store.clone(), h.now, &Limits::default(), write.clone()).unwrap();
    assert_eq!(
        (
            plan.start.len(),
            plan.stop.len(),
            plan.replace.len(),
            plan.fails
        ),
        (1, 0, 1, false),
        "{plan:?}"
    );
    assert_eq!(
        plan.unchanged, 3,
        "db, migrate, and new, which leaves later"
    );
    h.send(write);
    assert_eq!(h.queue.len(), 1);
    h.commit();
    let returned = "db=v1 migrate=v2 new=v2 nightly=v1 old=v1 seed=v1 web=v1";
    assert_eq!(images(&h), returned);
    // A service that leaves stays until the others run.
    h.advance(LONG);
    assert_eq!(images(&h), returned.replace("new=v2 ", ""));
    assert_eq!(
        history(&h),
        "deploy succeeded, deploy succeeded, found succeeded, rollback succeeded"
    );
    let runs =
        ["migrate", "seed", "nightly"].map(|it| h.store.tasks_of_service(&id(&h, it)).count());
    assert_eq!((runs, h.running(&db)), ([2, 0, 0], running));
    let last = shop(&h).last().unwrap();
    assert_eq!(
        (
            last.user.as_str(),
            last.restores,
            last.service("shop_web").unwrap().revision
        ),
        ("root", 1, 3)
    );
    assert_eq!(
        h.store.audit_records().pop().unwrap().action,
        "stack.rollback"
    );
}

#[test]
fn a_failed_deploy_leaves_mixed_revisions_and_is_not_a_target() {
    let mut h = start();
    deploy(&mut h, &[app("web", "v1"), nightly("v1")], &[]);
    let mut web = app("web", "bad");
    web.update.get_or_insert_default().failure_action = model::service::FailureAction::Rollback;
    deploy(&mut h, &[web, nightly("v2")], &[]);
    assert_eq!(images(&h), "nightly=v2 web=v1");
    assert_eq!(h.store.left_behind(shop(&h)), [h.service(&id(&h, "web"))]);
    deploy(&mut h, &[app("web", "v3"), nightly("v3")], &[]);
    assert_eq!(
        history(&h),
        "deploy succeeded, deploy failed, deploy succeeded"
    );
    assert!(h.store.left_behind(shop(&h)).is_empty());
    assert_eq!(shop(&h).rollback_target().unwrap().number, 1);
}

#[test]
fn a_port_passes_between_services_in_both_directions() {
    let mut h = start();
    deploy(&mut h, &[publishing(app("a", "v1")), app("b", "v1")], &[]);
    deploy(&mut h, &[app("a", "v1"), publishing(app("b", "v1"))], &[]);
    let ports = |h: &Harness| ["a", "b"].map(|it| h.service(&id(h, it)).endpoint.ports.len());
    assert_eq!(ports(&h), [0, 1]);
    roll_back(&mut h, 1);
    assert_eq!(ports(&h), [1, 0]);
}

#[test]
fn a_refused_service_leaves_the_whole_stack_as_it_is() {
    let mut h = start();
    let key = h.secret("key", 1);
    let first = [app("a", "v1"), with_secret(&app("b", "v1"), &key, "key")];
    deploy(&mut h, &first, &[]);
    deploy(&mut h, &[app("a", "v2"), app("b", "v2")], &[]);
    h.execute(removal(&key)).unwrap();
    for (write, text) in [
        (
            request(&h, StackAction::Rollback(1)),
            "service shop_b cannot return to revision 1: secret not found: key",
        ),
        (request(&h, StackAction::Rollback(9)), "has no revision 9"),
        (request(&h, StackAction::Forget), "still has services"),
        (request(&h, StackAction::Promote), "no canaries"),
        (
            deployment(&h, &first, &[], None),
            "service shop_b: secret not found",
        ),
        (
            deployment(&h, &[replicated("other", 1)], &[], None),
            "needs the label",
        ),
        (
            deployment(&h, &[app("c", "v1"), app("c", "v2")], &[], None),
            "twice",
        ),
        (
            deployment(&h, &[], &[], Some(Duration::ZERO)),
            "between 1s and 24h",
        ),
    ] {
        refused(&mut h, write, text);
    }
    deploy(&mut h, &[], &[]);
    assert_eq!(shop(&h).number(), 2);
}

#[test]
fn of_two_concurrent_deploys_one_is_applied() {
    let mut h = start();
    let tokens = ["a", "b"].map(|name| h.send(deployment(&h, &[app(name, "v1")], &[], None)));
    h.settle();
    assert_eq!(tokens.map(|it| h.replies[&it].is_ok()), [true, false]);
    assert_eq!(images(&h), "a=v1");
}

#[test]
fn ten_revisions_of_a_hundred_services_are_small_and_a_huge_one_is_refused() {
    let mut h = start();
    let release = |image: &str, bytes: usize| {
        Vec::from_iter((0..100).map(|n| ServiceSpec {
            mode: Mode::Replicated { replicas: Some(0) },
            ..changed(&app(&n.to_string(), image), |it| {
                it.container.env.push(format!("A={}", "a".repeat(bytes)))
            })
        }))
    };
    for n in 1..=12 {
        h.execute(deployment(&h, &release(&format!("v{n}"), 1000), &[], None))
            .unwrap();
    }
    assert!(shop(&h).revisions.iter().map(|it| it.number).eq(3..=12));
    assert!(h.store.size() < 8 << 20, "{}", h.store.size());
    assert_eq!(Store::restore(h.store.snapshot()).size(), h.store.size());
    roll_back(&mut h, 3);
    assert_eq!(images(&h).matches("=v3").count(), 100);
    let huge = deployment(&h, &release("v1", 40_000), &[], None);
    refused(&mut h, huge, "too large");
}

#[test]
fn a_deploy_that_is_too_large_for_a_revision_is_predicted_as_its_single_writes() {
    let mut h = start();
    let published = |name: &str| publishing(app(name, "v1"));
    deploy(&mut h, &[published("old"), app("kept", "v1")], &[]);
    let mut specs = Vec::from_iter((0..500).map(|n| ServiceSpec {
        mode: Mode::Replicated { replicas: Some(0) },
        ..app(&n.to_string(), "v1")
    }));
    specs.extend([app("kept", "v2"), published("new")]);
    let predict = |specs: &[ServiceSpec], remove: &[&str], timeout| {
        let write = deployment(&h, specs, remove, timeout);
        crate::plan(h.store.clone(), h.now, &Limits::default(), write)
    };
    let plan = predict(&specs, &["old"], None).unwrap();
    assert!(plan.unrecorded.unwrap().contains("too large"));
    let counts = |it: &model::plan::WritePlan| (it.replace.len(), it.start.len());
    assert_eq!(plan.parts.len(), 502);
    let tasks = specs[500].replicas() as usize;
    assert_eq!(counts(&plan.parts[500]), (tasks, 0));
    assert_eq!(counts(&plan.parts[501]), (0, tasks));
    let small = predict(&specs[500..], &["old"], None).unwrap();
    assert_eq!(small.unrecorded, None);

    let refusal = |specs: &[_], remove: &[_], timeout| {
        predict(specs, remove, timeout).unwrap_err().to_string()
    };
    assert!(refusal(&specs, &[], None).contains("service shop_new: port '8100'"));
    assert!(refusal(&specs, &["old"], Some(LONG)).contains("too large"));
    specs.push(published("second"));
    assert!(refusal(&specs, &["old"], None).contains("service shop_second: port '8100'"));
    specs[0].labels = Default::default();
    assert!(refusal(&specs, &["old"], None).contains("needs the label"));
}

#[test]
fn the_image_of_a_pruned_service_is_kept_until_the_last_service_goes() {
    use crate::images::{Directory, Holdings};
    let mut h = start();
    h.write(vec![Change::CreateNode(Box::new(node("b")))]);
    h.connect(&"b".into());
    let image = "sha256:1".to_owned();
    deploy(
        &mut h,
        &[changed(&app("old", "v1"), super::images::pin(&image))],
        &[],
    );
    deploy(&mut h, &[app("web", "v1")], &["old"]);
    let mut directory = Directory::default();
    for (node, held) in [
        ("a", [(image.clone(), image.clone())].into()),
        ("b", BTreeMap::new()),
    ] {
        directory.report(
            &node.into(),
            Holdings {
                port: 1,
                held,
                ..Holdings::default()
            },
        );
    }
    // Backups and transfers find their images in this list.
    assert!(h.store.specs_with_history().any(|it| it.name == "shop_old"));
    let orders = directory.orders(&h.store);
    assert!(orders.pinned.contains(&image) && orders.of(&"b".into()).any(|it| it.0 == image));
    h.execute(Write::RemoveService(id(&h, "web"))).unwrap();
    assert_eq!(h.store.stack("shop"), None);
    assert!(directory.orders(&h.store).pinned.is_empty());
}

#[test]
fn a_rollback_repeats_no_migration_that_is_not_a_job() {
    let once = |name: &str, image: &str| ServiceSpec {
        mode: Mode::Replicated { replicas: Some(1) },
        ..job(name, image)
    };
    let mut h = start();
    let migrations = ["failed", "pruned", "slow"];
    deploy(&mut h, &[once("server", "v1")], &[]);
    deploy(&mut h, &migrations.map(|it| once(it, "exits")), &[]);
    let release = [
        once("failed", "bad"),
        once("slow", "v2"),
        once("server", "v2"),
    ];
    deploy(&mut h, &release, &["pruned"]);
    let before = BTreeSet::from_iter(h.store.tasks().map(|it| it.id.clone()));
    for _ in 0..2 {
        roll_back(&mut h, 2);
        assert_eq!(images(&h), "failed=bad pruned=exits server=v1 slow=exits");
        let new = h.store.tasks().filter(|it| !before.contains(&it.id));
        assert_eq!(
            Vec::from_iter(new.map(|it| &*it.service_name)),
            ["shop_server"]
        );
        assert!(
            history(&h).ends_with("rollback succeeded"),
            "{}",
            history(&h)
        );
    }
}

#[test]
fn a_rollback_takes_the_current_credentials_only_to_their_own_registry() {
    let auth = |text: &str| Some(model::service::RegistryAuth(text.into()));
    for (image, expected) in [("a.example/web:2", "new"), ("b.example/web:2", "old")] {
        let mut h = start();
        for (image, text) in [("a.example/web:1", "old"), (image, "new")] {
            let spec = ServiceSpec {
                registry_auth: auth(text),
                ..app("web", image)
            };
            deploy(&mut h, &[spec], &[]);
        }
        roll_back(&mut h, 1);
        assert_eq!(h.service(&id(&h, "web")).spec.registry_auth, auth(expected));
    }
}

#[test]
fn a_rollback_restores_the_source() {
    let mut h = start_current();
    for (commit, message, is_valid) in [
        ("a1", "", true),
        ("main", "", false),
        ("b2", "a\nb", false),
        ("b2", "b", true),
    ] {
        let mut write = deployment(&h, &[app("web", commit)], &[], None);
        if let Write::Stack(StackWrite {
            action: StackAction::Deploy(plan),
            ..
        }) = &mut write
        {
            (plan.source.commit, plan.source.message) = (commit.into(), message.into());
        }
        assert_eq!(h.execute(write).is_ok(), is_valid);
        h.advance(LONG);
    }
    roll_back(&mut h, 1);
    assert_eq!(
        Vec::from_iter(shop(&h).revisions.iter().map(|it| &it.source.commit)),
        ["a1", "b2", "a1"]
    );
}

#[test]
fn a_rollback_to_sync_replaces_the_tasks_and_sync_runs_no_scheduled_job() {
    let mut h = start_current();
    let specs = |label: &str| {
        [app("db", "1"), nightly("1")].map(|spec| {
            let mut spec = mounting(spec, "data");
            spec.labels.insert("starling.standby".into(), label.into());
            spec
        })
    };
    let tasks =
        |h: &Harness| ["db", "nightly"].map(|it| h.store.tasks_of_service(&id(h, it)).count());
    deploy(&mut h, &specs("sync=commit"), &[]);
    deploy(&mut h, &specs("every=1m"), &[]);
    assert_eq!(tasks(&h), [2, 0]);
    roll_back(&mut h, 1);
    assert_eq!(tasks(&h), [3, 0]);
}
