//! Routes, certificates and floating addresses, as they are applied. Races end here.

use crate::testing::*;
use crate::{Event, Store};
use model::address::{AddressSpec, FloatingAddress, MAX_ADDRESSES};
use model::network::{Port, Protocol, PublishMode};
use model::route::{MAX_ROUTES, ROUTE_LABEL, Route, of_labels};
use model::routing::RoutingChange;
use model::service::{EndpointSpec, RevisionCause};
use model::site_certificate::{CertificateChange, SiteCertificate};
use model::{
    Change, Network, NetworkSpec, SecretOrConfig, SecretOrConfigKind, SecretOrConfigSpec,
    ServiceSpec,
};
use std::sync::Arc;

/// The service `s`, the ingress network, and the secrets `one` and `two`, whose IDs are their names.
fn fixture() -> Fixture {
    let mut f = Fixture::new().in_cluster(5, false);
    f.must_apply([Change::CreateNetwork(Box::new(Network {
        id: "ingress".into(),
        meta: Default::default(),
        spec: Arc::new(NetworkSpec::default_ingress()),
        subnets: Vec::new(),
        vni: 4096,
        data_port: 4789,
        hosts: Vec::new(),
        standalone_containers: Default::default(),
    }))]);
    for name in ["one", "two"] {
        f.must_apply([Change::CreateSecretOrConfig(Box::new(SecretOrConfig {
            id: name.into(),
            kind: SecretOrConfigKind::Secret,
            meta: Default::default(),
            spec: Arc::new(SecretOrConfigSpec {
                name: name.into(),
                ..Default::default()
            }),
        }))]);
    }
    f
}

fn route(text: &str) -> impl FnOnce(&mut ServiceSpec) {
    move |spec| {
        spec.labels
            .insert(ROUTE_LABEL.into(), format!("{text},port=8000"));
        spec.routes = of_labels(&spec.labels).unwrap();
        let route = &mut spec.routes[0];
        for secret in route.auth.iter_mut().chain(&mut route.cert) {
            secret.id = Some(secret.name.as_str().into());
        }
    }
}

fn publish(protocol: Protocol, published: u16, mode: PublishMode) -> impl FnOnce(&mut ServiceSpec) {
    move |spec| {
        let ports = vec![Port {
            name: String::new(),
            protocol,
            target: 80,
            published,
            mode,
            address: None,
        }];
        spec.endpoint = Some(EndpointSpec { mode: None, ports });
    }
}

fn create(id: &str, edit: impl FnOnce(&mut ServiceSpec)) -> [Change; 1] {
    let (id, mut spec) = (id.into(), spec(id));
    edit(Arc::make_mut(&mut spec));
    [Change::CreateService { id, spec }]
}

fn roll_back(f: &Fixture, cause: RevisionCause) -> [Change; 1] {
    [Change::UpdateService {
        id: "s".into(),
        if_version: f.service().meta.version,
        spec: f.service().previous_spec.clone().unwrap(),
        cause,
        status: None,
    }]
}

fn routing(change: RoutingChange) -> [Change; 1] {
    [Change::Routing(Box::new(change))]
}

#[test]
fn a_host_and_path_belong_to_one_service_while_any_spec_in_use_has_them() {
    let mut f = fixture();
    assert!(!f.store.has_routes());
    f.update(RevisionCause::Update, route("https://a.b"));
    f.assert_refused(create("t", route("http://a.b")), "a.b is already in use");
    f.must_apply(create("t", route("http://a.b/x")));
    f.update(RevisionCause::Update, |spec| {
        route("https://c.d")(spec);
        spec.update_canary = 1;
        Arc::make_mut(&mut spec.task).force_update += 1;
    });
    f.assert_refused(create("u", route("https://a.b")), "already in use");
    f.assert_refused(create("u", route("https://c.d")), "already in use");
    assert_eq!(Store::restore(f.store.snapshot()).tables, f.store.tables);
    f.must_apply(roll_back(&f, RevisionCause::Rollback(0)));
    assert_eq!(
        f.service().spec.routes[0].host,
        "a.b",
        "the canaries' route is undone"
    );
    f.must_apply(create("u", route("https://c.d")));
    assert_eq!(f.store.routed_services().count(), 3);
    f.must_apply(["s", "t", "u"].map(|id| Change::RemoveService { id: id.into() }));
    assert_eq!(f.store.tables.indexes.routes, Default::default());
}

#[test]
fn the_routes_of_a_host_share_a_certificate_whose_secret_can_be_exchanged() {
    let mut f = fixture();
    f.update(RevisionCause::Update, route("https://a.b,cert=one"));
    for other in ["", ",issuer=internal", ",cert=two"] {
        let text = format!("https://a.b/x{other}");
        f.assert_refused(create("t", route(&text)), "one certificate");
    }
    f.must_apply(create("t", route("https://a.b/x,cert=one")));
    f.update(RevisionCause::Update, route("https://a.b,cert=two"));
    f.must_apply(create("u", route("https://c.d")));
    f.assert_refused(
        create("v", route("https://c.d/x,issuer=internal")),
        "one certificate",
    );
}

#[test]
fn routes_and_the_routers_ports_exclude_each_other() {
    for (port, mode) in [(80, PublishMode::Ingress), (443, PublishMode::Host)] {
        let mut f = fixture();
        f.update(RevisionCause::Update, publish(Protocol::Tcp, port, mode));
        f.assert_refused(
            create("t", route("http://a.b")),
            &format!("publishes port {port}"),
        );
        f.update(RevisionCause::Update, |spec| {
            spec.endpoint = None;
            route("http://a.b")(spec);
        });
        f.assert_refused(
            create("t", publish(Protocol::Tcp, port, mode)),
            "has routes",
        );
        f.assert_refused(
            [Change::RemoveNetwork {
                id: "ingress".into(),
            }],
            "in use",
        );
        f.must_apply(create("t", publish(Protocol::Udp, port, mode)));
        f.must_apply(create("u", route("http://c.d")));
        f.assert_refused(roll_back(&f, RevisionCause::Rollback(0)), "has routes");
        f.must_apply(roll_back(&f, RevisionCause::FailedUpdate));
        assert_eq!(f.service().spec.endpoint, Some(EndpointSpec::default()));
    }
}

#[test]
fn an_automatic_rollback_keeps_the_routes_if_the_earlier_ones_are_impossible() {
    let remove = [Change::RemoveSecretOrConfig { id: "one".into() }];
    let taken = create("t", route("https://a.b"));
    for (obstacle, text) in [(remove, "one not found"), (taken, "already in use")] {
        let mut f = fixture();
        f.update(RevisionCause::Update, route("https://a.b,auth=one"));
        f.assert_refused(obstacle.clone(), "use");
        f.update(RevisionCause::Update, |spec| {
            route("https://c.d,auth=two")(spec);
            Arc::make_mut(&mut spec.task).force_update = 1;
        });
        f.must_apply(obstacle);
        let failed = f.service().spec.clone();
        f.assert_refused(roll_back(&f, RevisionCause::Rollback(0)), text);
        f.must_apply(roll_back(&f, RevisionCause::FailedUpdate));
        let spec = &f.service().spec;
        assert_eq!(spec.task.force_update, 0);
        assert_eq!(
            (&spec.routes, &spec.labels),
            (&failed.routes, &failed.labels)
        );
    }
}

#[test]
fn the_routes_of_a_swarm_are_limited() {
    let mut f = fixture();
    let one = |n| Route {
        host: format!("h{n}"),
        ..Route::default()
    };
    f.update(RevisionCause::Update, |spec| {
        spec.routes = (0..MAX_ROUTES).map(one).collect()
    });
    f.assert_refused(create("t", route("http://a.b")), "at most 10000 routes");
    f.update(RevisionCause::Update, |spec| {
        spec.routes[0] = one(MAX_ROUTES)
    });
}

#[test]
fn certificates_change_only_from_the_state_that_was_read() {
    let mut f = fixture();
    let (size, host) = (f.store.size(), || "a.b".to_owned());
    let change = |change| routing(RoutingChange::Certificate(change));
    let put = |expected| {
        let certificate = Box::new(SiteCertificate {
            host: host(),
            ..Default::default()
        });
        change(CertificateChange::Put {
            expected,
            certificate,
        })
    };
    f.must_apply(put(0));
    assert!(matches!(f.last.events[..], [Event::SiteCertificate(_)]));
    let first = f.store.index();
    f.assert_refused(put(0), "out of sequence");
    f.must_apply(put(first));
    let remove = |expected| {
        change(CertificateChange::Remove {
            expected,
            host: host(),
        })
    };
    f.assert_refused(remove(first), "out of sequence");
    let restored = Store::restore(f.store.snapshot());
    assert!(restored.size() > size && restored.size() == f.store.size());
    f.must_apply(remove(
        restored.site_certificate("a.b").unwrap().meta.changed,
    ));
    assert_eq!(f.store.size(), size);
    let ca = change(CertificateChange::CreateCa(
        f.store.cluster().unwrap().ca.clone(),
    ));
    f.must_apply(ca.clone());
    f.assert_refused(ca, "already a CA");
}

#[test]
fn an_address_changes_only_from_the_generation_that_was_read() {
    let mut f = fixture();
    let version = f.store.cluster().unwrap().meta.version;
    let put = |last: usize, expected, holder: &str, generation| {
        let address = format!("192.0.2.{last}/24").parse().unwrap();
        let address = FloatingAddress {
            spec: AddressSpec {
                address,
                ..Default::default()
            },
            holder: Some(holder.into()),
            generation,
            ..Default::default()
        };
        routing(RoutingChange::PutAddress { expected, address })
    };
    f.assert_refused(put(1, Some(0), "n1", 1), "not found");
    f.must_apply(put(1, None, "n1", 1));
    f.assert_refused(put(1, None, "n2", 1), "already exists");
    f.assert_refused(put(1, Some(1), "gone", 2), "node gone not found");
    f.assert_refused(put(1, Some(1), "n2", 1), "must rise");
    f.must_apply(put(1, Some(1), "n2", 2));
    f.assert_refused(put(1, Some(1), "n1", 2), "out of sequence");
    (2..=MAX_ADDRESSES).for_each(|last| f.must_apply(put(last, None, "n1", 1)));
    f.assert_refused(put(200, None, "n1", 1), "too many");
    let remove = routing(RoutingChange::RemoveAddress([192, 0, 2, 1].into()));
    f.must_apply(remove.clone());
    f.assert_refused(remove, "not found");
    assert_eq!(f.store.cluster().unwrap().meta.version, version);
}
