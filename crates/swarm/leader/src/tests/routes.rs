//! Requests for routes, certificates and floating addresses, and what routes do to tasks.

use super::facts::publishing;
use super::*;
use model::actor::{Grant, UserRole};
use model::address::AddressSpec;
use model::route::of_labels;
use model::routing::RoutingWrite;
use model::service::{EndpointMode, EndpointSpec, FailureAction, UpdateConfig, UpdateState};

const LONG: Duration = Duration::from_secs(30);
const CHAIN: &str = "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
const KEY: &str = "-----BEGIN EC PRIVATE KEY-----\r\nhiddenAA\r\n-----END EC PRIVATE KEY-----\r\n";

fn swarm() -> Harness {
    Harness::new(&["a", "b", "c"])
}

fn with_routes(mut spec: ServiceSpec, texts: &[&str]) -> ServiceSpec {
    let label = |(at, text): (usize, &&str)| (format!("starling.route.{at}"), (*text).into());
    spec.labels = texts.iter().enumerate().map(label).collect();
    spec.routes = of_labels(&spec.labels).unwrap();
    spec
}

fn web(texts: &[&str]) -> ServiceSpec {
    with_routes(replicated("web", 3), texts)
}

fn create(spec: ServiceSpec) -> Write {
    Write::CreateService(Arc::new(spec))
}

fn routing(write: RoutingWrite) -> Write {
    Write::Routing(Box::new(write))
}

fn add_address(text: &str, on_move: &str) -> Write {
    routing(RoutingWrite::AddAddress(AddressSpec {
        address: text.parse().unwrap(),
        on_move: on_move.into(),
        ..AddressSpec::default()
    }))
}

fn secret(h: &mut Harness, name: &str, data: &str) -> SecretOrConfigId {
    let spec = Arc::new(SecretOrConfigSpec {
        name: name.into(),
        data: SecretOrConfigData(data.as_bytes().to_vec().into()),
        ..SecretOrConfigSpec::default()
    });
    let kind = SecretOrConfigKind::Secret;
    match h.execute(Write::CreateSecretOrConfig { kind, spec }) {
        Ok(Written::SecretOrConfig(id)) => id,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn refused(h: &mut Harness, write: Write, text: &str) -> String {
    let said = h.execute(write).expect_err(text).to_string();
    assert!(said.contains(text), "{said:?} instead of {text:?}");
    said
}

/// The running tasks after an update has ended.
fn updated(h: &mut Harness, id: &ServiceId, spec: ServiceSpec) -> BTreeSet<TaskId> {
    h.update(id, spec).unwrap();
    h.advance(LONG);
    h.running(id)
}

fn on_ingress(h: &Harness, service: &ServiceId) -> usize {
    let ingress = h.store.networks().find(|it| it.spec.ingress).unwrap();
    let is_attached = |id: &&TaskId| {
        let task = h.store.task(id).unwrap();
        task.attachments.iter().any(|it| it.network == ingress.id)
    };
    h.running(service).iter().filter(is_attached).count()
}

#[test]
fn only_a_route_to_a_new_port_replaces_tasks() {
    let mut h = swarm();
    let id = h.create(web(&[]));
    h.settle();
    let first = h.running(&id);
    assert_eq!(
        updated(&mut h, &id, web(&["http://a.b,redirect=http://c.d"])),
        first
    );
    assert_eq!(h.store.networks().len(), 0);
    let second = updated(&mut h, &id, web(&["http://a.b,port=80"]));
    assert!(second.is_disjoint(&first));
    assert_eq!(on_ingress(&h, &id), 3);
    let status = h.service(&id).update_status.clone().unwrap();
    assert_eq!(
        (status.state, status.total_slots),
        (UpdateState::Completed, 3)
    );
    let ingress = h.store.networks().next().unwrap().clone();
    assert_eq!(
        (ingress.hosts.len(), h.service(&id).endpoint.addresses.len()),
        (3, 1)
    );
    refused(
        &mut h,
        Write::RemoveNetwork(ingress.id.clone()),
        "depends on it",
    );
    for routes in [
        &["http://a.b,port=80", "http://c.d,port=80"][..],
        &["http://e.f,port=80"],
        &[],
    ] {
        assert_eq!(updated(&mut h, &id, web(routes)), second, "{routes:?}");
    }
    assert!(updated(&mut h, &id, web(&["http://a.b,port=81"])).is_disjoint(&second));
}

#[test]
fn with_a_published_port_no_task_is_replaced() {
    let mut h = swarm();
    let spec = || ServiceSpec {
        endpoint: publishing("web", 8080).endpoint,
        ..replicated("web", 3)
    };
    let id = h.create(spec());
    h.settle();
    let before = h.running(&id);
    let port = spec().endpoint.unwrap().ports[0].target;
    let route = format!("http://a.b,port={port}");
    let after = updated(&mut h, &id, with_routes(spec(), &[&route]));
    assert_eq!((after.len(), after.intersection(&before).count()), (3, 3));
}

#[test]
fn a_service_without_a_virtual_address_can_have_routes() {
    let mut h = swarm();
    let endpoint = Some(EndpointSpec {
        mode: Some(EndpointMode::DnsRr),
        ports: Vec::new(),
    });
    let id = h.create(ServiceSpec {
        endpoint,
        ..web(&["http://a.b,port=80"])
    });
    h.settle();
    assert_eq!(
        (on_ingress(&h, &id), h.service(&id).endpoint.addresses.len()),
        (3, 0)
    );
}

#[test]
fn a_failed_first_route_is_rolled_back_and_not_the_image() {
    let mut h = swarm();
    let spec = |image: &str, texts: &[&str]| ServiceSpec {
        update: Some(UpdateConfig {
            failure_action: FailureAction::Rollback,
            ..UpdateConfig::default()
        }),
        ..changed(&web(texts), |task| task.container.image = image.into())
    };
    let id = h.create(spec("image:1", &[]));
    updated(&mut h, &id, spec("image:2", &[]));
    h.update(&id, spec("image:2", &["http://a.b,port=80"]))
        .unwrap();
    let version = h.service(&id).spec_version;
    h.advance(Duration::from_secs(1));
    let tasks = Vec::from_iter(h.store.tasks_of_service(&id));
    let new = tasks.iter().find(|it| it.spec_version == version).unwrap();
    let (task, status) = (
        new.id.clone(),
        TaskStatus::new(TaskState::Failed, h.now, "failed"),
    );
    h.write(vec![Change::SetTaskStatus { id: task, status }]);
    h.advance(LONG);
    assert_eq!(*h.service(&id).spec, spec("image:2", &[]));
}

#[test]
fn conflicts_name_the_other_service_and_dry_runs_list_routes() {
    let mut h = swarm();
    let proxy = h.create(publishing("proxy", 443));
    refused(
        &mut h,
        create(web(&["http://a.b,port=80"])),
        "service proxy publishes port 443",
    );
    h.execute(Write::RemoveService(proxy)).unwrap();
    let id = h.create(web(&[
        "http://a.b,port=80",
        "http://b.b,port=80",
        "http://c.b,port=80",
    ]));
    h.settle();
    refused(
        &mut h,
        create(publishing("proxy", 80)),
        "while service web has routes",
    );
    let plan = |role, write| {
        crate::plan_as(
            &model::Actor::new("ann", Grant::of(role)),
            |_| Ok(()),
            &|_, _, _| (),
            h.store.clone(),
            h.now,
            &Limits::default(),
            write,
        )
    };
    let rival = create(with_routes(replicated("rival", 1), &["https://a.b,port=1"]));
    let said = |role| plan(role, rival.clone()).unwrap_err().to_string();
    assert!(said(UserRole::Admin).contains("in use by service web"));
    assert!(said(UserRole::Deployer).contains("outside of your stacks"));
    let spec = Arc::new(web(&[
        "http://b.b,port=80",
        "http://c.b,port=80,log",
        "https://d.b,port=80",
    ]));
    let version = h.service(&id).meta.version;
    let plan = plan(UserRole::Admin, Write::UpdateService { id, version, spec }).unwrap();
    let notes = [
        "route http://a.b would be removed",
        "route http://c.b would be changed",
        "route https://d.b would be added",
    ];
    assert_eq!(plan.notes, notes);
    assert_eq!((plan.unchanged, plan.fails), (3, false));
}

#[test]
fn of_two_racing_requests_for_a_route_one_loses() {
    let mut h = swarm();
    let rival = |name| create(with_routes(replicated(name, 1), &["http://a.b,port=80"]));
    let tokens = [h.send(rival("one")), h.send(rival("two"))];
    h.settle();
    assert!(h.replies[&tokens[0]].is_ok());
    let said = h.replies[&tokens[1]].clone().unwrap_err().to_string();
    assert!(said.contains("in use by service one"), "{said}");
}

#[test]
fn the_secrets_of_routes_are_limited_for_a_service_a_deployer_and_the_swarm() {
    let mut h = swarm();
    let in_stack = |stack: &str| (model::actor::STACK_LABEL.to_owned(), stack.to_owned());
    let data = format!("ann:$2y$05${}\n#{}", "h".repeat(53), "x".repeat(500_000));
    let ids = Vec::from_iter((0..6).map(|at| {
        let spec = Arc::new(SecretOrConfigSpec {
            name: format!("a_{at}"),
            labels: [in_stack("a")].into(),
            data: SecretOrConfigData(data.as_bytes().into()),
            ..SecretOrConfigSpec::default()
        });
        let kind = SecretOrConfigKind::Secret;
        match h.execute(Write::CreateSecretOrConfig { kind, spec }) {
            Ok(Written::SecretOrConfig(id)) => id,
            other => panic!("{other:?}"),
        }
    }));
    // The first letter of the name is the stack.
    let with = |name: &str, secrets: std::ops::Range<usize>| {
        let text = |at| format!("http://{name}.b/{at},port=1,auth=a_{at}");
        let texts = Vec::from_iter(secrets.clone().map(text));
        let texts = Vec::from_iter(texts.iter().map(String::as_str));
        let mut spec = with_routes(replicated(name, 0), &texts);
        spec.labels.extend([in_stack(&name[..1])]);
        for (route, id) in spec.routes.iter_mut().zip(&ids[secrets]) {
            route.auth.as_mut().unwrap().id = Some(id.clone());
        }
        spec
    };
    refused(&mut h, create(with("a", 0..5)), "a service may have 2MiB");
    for at in 0..4 {
        h.create(with(&format!("b{at}"), 0..4));
    }
    let as_deployer_of = |stacks: &[&str]| {
        let mut grant = Grant::of(UserRole::Deployer);
        grant.stacks.extend(stacks.iter().map(|it| it.to_string()));
        let (state, limits, write) = (h.store.clone(), Limits::default(), create(with("a", 0..1)));
        let plan = crate::plan_as(
            &model::Actor::new("ann", grant.clone()),
            |_| Ok(()),
            &|_, _, _| (),
            state,
            h.now,
            &limits,
            write,
        );
        plan.map(drop).map_err(|it| it.to_string())
    };
    assert_eq!(as_deployer_of(&["a"]), Ok(()));
    let said = as_deployer_of(&["a", "b"]).unwrap_err();
    assert!(said.contains("your stacks would have 8.1"), "{said}");

    // An earlier version has stored more than a service and the swarm may have.
    for at in 0..9 {
        let spec = Arc::new(with(&format!("old{at}"), 0..5));
        let id = format!("old{at}").as_str().into();
        h.write(vec![Change::CreateService { id, spec }]);
    }
    let small = h.create(with("small", 0..1));
    h.create(with("c", 0..4));
    let said = refused(&mut h, create(with("d", 0..2)), "the limit is 32MiB");
    assert!(said.contains("service old"), "{said}");
    let spec = Arc::new(with("old9", 0..6));
    h.write(vec![Change::CreateService {
        id: "old9".into(),
        spec,
    }]);
    h.update(&small, with("small", 1..2)).unwrap();
    assert!(h.update(&small, with("small", 1..3)).is_err());
    let id = ServiceId::from("old0");
    h.update(&id, with("old0", 1..6)).unwrap();
    h.update(&id, with("old0", 0..0)).unwrap();
    let version = h.service(&id).meta.version;
    h.execute(Write::RollbackService {
        id,
        version,
        to: None,
    })
    .unwrap();
}

#[test]
fn secrets_are_resolved_checked_and_kept() {
    let mut h = swarm();
    let with = |option: &str| web(&[&format!("https://a.b,port=80,{option}")]);
    refused(&mut h, create(with("auth=none")), "secret not found: none");
    let user = format!("ann:$2y$05${}", "h".repeat(53));
    for (name, option, data, why) in [
        ("key", "cert", KEY.to_owned(), "no certificate"),
        ("chain", "cert", CHAIN.to_owned(), "no private key"),
        (
            "cut",
            "cert",
            format!("{}{CHAIN}{KEY}", &CHAIN[..33]),
            "END line",
        ),
        ("long", "cert", CHAIN.repeat(17) + KEY, "more than 16"),
        (
            "two",
            "cert",
            format!("{CHAIN}{KEY}{}", KEY.replace("AA", "BB")),
            "several private keys",
        ),
        (
            "locked",
            "cert",
            CHAIN.to_owned() + &KEY.replace("EC ", "ENCRYPTED "),
            "is encrypted",
        ),
        (
            "md5",
            "auth",
            format!("{user}\nbob:$apr1$hidden"),
            "line 2 is not",
        ),
        ("slow", "auth", user.replace("$05$", "$15$"), "cost 4 to 14"),
        ("empty", "auth", "# hidden\n".to_owned(), "no user"),
    ] {
        secret(&mut h, name, &data);
        let said = refused(&mut h, create(with(&format!("{option}={name}"))), why);
        assert!(!said.contains("hidden"), "{said}");
    }
    let users = secret(&mut h, "users", &format!("\u{feff}{user}\r\n\r\n"));
    let tls = secret(&mut h, "tls", &format!("{KEY}{CHAIN}"));
    let id = h.create(with("auth=users,cert=tls"));
    assert!(h.service(&id).spec.route_secrets().eq([&users, &tls]));
    let remove = Write::RemoveSecretOrConfig {
        id: users,
        kind: SecretOrConfigKind::Secret,
    };
    refused(&mut h, remove.clone(), "service: web");
    refused(
        &mut h,
        routing(RoutingWrite::Renew("a.b".into())),
        "comes from secret tls",
    );
    h.update(&id, with("cert=tls")).unwrap();
    h.execute(remove).unwrap();
    let version = h.service(&id).meta.version;
    refused(
        &mut h,
        Write::RollbackService {
            id,
            version,
            to: None,
        },
        "secret not found: users",
    );
}

#[test]
fn a_renewal_is_recorded_for_a_host_with_an_https_route() {
    let mut h = swarm();
    h.create(web(&["https://a.b,port=80", "http://c.d,port=80"]));
    refused(
        &mut h,
        routing(RoutingWrite::Renew("c.d".into())),
        "not found",
    );
    h.execute(routing(RoutingWrite::Renew("A.b.".into())))
        .unwrap();
    assert!(h.store.site_certificate("a.b").unwrap().renew);
    assert_eq!(
        h.store.audit_records().last().unwrap().action,
        "route.renew"
    );

    let update = |h: &Harness, acme_binding| {
        let cluster = h.store.cluster().unwrap();
        let (version, mut spec) = (cluster.meta.version, cluster.spec.clone());
        spec.routing.acme_directory = "https://ca.test".into();
        spec.routing.acme_binding = acme_binding;
        Write::UpdateCluster {
            version,
            spec,
            rotate_worker_token: false,
            rotate_manager_token: false,
        }
    };
    let (id, key) = ("id".into(), vec![1]);
    let bound = update(
        &h,
        Some(model::site_certificate::AccountBinding { id, key }),
    );
    h.execute(bound).unwrap();
    let mut site = (**h.store.site_certificate("a.b").unwrap()).clone();
    site.history = vec![h.store.cluster().unwrap().meta.updated_at; 5];
    let (expected, certificate) = (site.meta.changed, Box::new(site));
    let put = model::site_certificate::CertificateChange::Put {
        expected,
        certificate,
    };
    h.execute(routing(RoutingWrite::Certificate(put))).unwrap();
    let renew = routing(RoutingWrite::Renew("a.b".into()));
    refused(&mut h, renew, "5 certificates");
}

#[test]
fn an_address_is_added_moved_and_removed() {
    let mut h = swarm();
    let address = [192, 0, 2, 10].into();
    let relocate = |to: Option<&str>| {
        routing(RoutingWrite::MoveAddress {
            address,
            to: to.map(NodeId::from),
        })
    };
    let holder = |h: &Harness| h.store.cluster()?.routing.address(address)?.holder.clone();
    h.create(web(&[]));
    refused(&mut h, add_address("192.0.2.0/24", ""), "of its network");
    refused(&mut h, add_address("192.0.2.10/24", "web"), "no job web");
    h.execute(add_address("192.0.2.10/24", "")).unwrap();
    assert_eq!(holder(&h), Some("a".into()));
    refused(&mut h, add_address("192.0.2.10/25", ""), "already exists");
    h.store_as_old("c");
    refused(&mut h, relocate(Some("c")), "runs starling 0.6.0");
    refused(&mut h, relocate(Some("gone")), "node gone not found");
    h.execute(relocate(None)).unwrap();
    assert_eq!(holder(&h), Some("b".into()));
    h.execute(relocate(Some("a"))).unwrap();
    assert_eq!(holder(&h), Some("a".into()));
    h.execute(routing(RoutingWrite::RemoveAddress(address)))
        .unwrap();
    assert_eq!(holder(&h), None);
    assert_eq!(h.store.audit_records().last().unwrap().object, "192.0.2.10");
    refused(&mut h, relocate(None), "not found");
}

#[test]
fn a_job_runs_for_one_address_only() {
    let mut h = swarm();
    h.create(spec("one", Mode::GlobalJob));
    h.create(spec("two", Mode::GlobalJob));
    h.settle();
    h.execute(add_address("192.0.2.9/24", "")).unwrap();
    h.execute(add_address("192.0.2.10/24", "one")).unwrap();
    let why = "already runs for floating address 192.0.2.10";
    refused(&mut h, add_address("192.0.2.11/24", "one"), why);
    h.execute(add_address("192.0.2.11/24", "two")).unwrap();
}

#[test]
fn an_address_that_is_added_again_has_a_higher_generation() {
    let mut h = swarm();
    let address = [192, 0, 2, 10].into();
    let generation = |h: &Harness| h.store.cluster().unwrap().routing.addresses[0].generation;
    h.execute(add_address("192.0.2.10/24", "")).unwrap();
    for _ in 0..3 {
        let relocate = RoutingWrite::MoveAddress { address, to: None };
        h.execute(routing(relocate)).unwrap();
    }
    let before = generation(&h);
    h.execute(routing(RoutingWrite::RemoveAddress(address)))
        .unwrap();
    h.execute(add_address("192.0.2.10/24", "")).unwrap();
    assert!(generation(&h) > before);
}
