//! Routes, their certificates and floating addresses.

use super::networks::address;
use super::{id, labels, meta, root_ca, secret_or_config, subnet, text, texts, time};
use model::address::{
    AddressSpec, CheckedAddress, FloatingAddress, HeldAddress, ProbedAddress, TaskChecks,
};
use model::provider::{Call, Goal, Provider, ProviderSpec, Purpose, Server, Token};
use model::route::{Route, RouteSecret, Upstream};
use model::routing::*;
use model::site_certificate::*;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use std::sync::Arc;

/// A strategy for a struct from one for each field.
macro_rules! fields {
    ($name:ident { $($field:ident: $values:expr),+ $(,)? }) => {
        ($($values,)+).prop_map(|($($field,)+)| $name { $($field),+ }).boxed()
    };
}

pub fn route() -> BoxedStrategy<Route> {
    let secret = || {
        of(fields!(RouteSecret {
            name: text(),
            id: of(id())
        }))
    };
    let basics = (text(), text(), text(), any::<u16>(), of(text()));
    let options = (
        vec(subnet(), 0..3),
        secret(),
        secret(),
        labels(),
        of(any::<u32>()),
        of(text()),
        of(any::<u32>()),
    );
    (basics, options, any::<[bool; 8]>())
        .prop_map(|(basics, options, flags)| {
            let (name, host, path, port, redirect) = basics;
            let (allow, auth, cert, headers, canary, ready, ready_seconds) = options;
            let [https, h2c, strip, sticky, hsts, compress, log, internal] = flags;
            Route {
                tls: strip != log,
                rewrite: ready.clone(),
                exact_redirects: headers.clone(),
                max_body: canary.map(u64::from),
                rate: canary.map(|requests| model::route::Rate {
                    requests,
                    seconds: port.into(),
                    burst: ready_seconds,
                }),
                forward_auth: redirect.clone().map(|service| {
                    Box::new(model::route::ForwardAuth {
                        service,
                        stack: name.clone(),
                        port,
                        path: path.clone(),
                        headers: vec![host.clone()],
                    })
                }),
                name,
                https,
                host,
                path,
                port,
                h2c,
                redirect,
                strip,
                sticky,
                hsts,
                compress,
                log,
                allow,
                auth,
                cert,
                internal,
                headers,
                canary,
                ready,
                ready_seconds,
            }
        })
        .boxed()
}

pub fn settings() -> BoxedStrategy<RoutingSettings> {
    let binding = fields!(AccountBinding {
        id: text(),
        key: vec(any::<u8>(), 0..8)
    });
    let set = fields!(RoutingSettings {
        acme_binding: of(binding),
        acme_email: text(),
        acme_directory: text(),
        acme_ca: text(),
        trusted_proxies: vec(subnet(), 0..3),
        router_constraints: texts()
    });
    of(set).prop_map(Option::unwrap_or_default).boxed()
}

fn key() -> impl Strategy<Value = PrivateKey> {
    text().prop_map(PrivateKey)
}

fn account() -> BoxedStrategy<AcmeAccount> {
    fields!(AcmeAccount {
        directory: text(),
        email: text(),
        url: text(),
        key: key(),
        thumbprint: text(),
        binding: text()
    })
}

fn address_spec() -> BoxedStrategy<AddressSpec> {
    fields!(AddressSpec {
        provider: text(),
        address: subnet(),
        interface: text(),
        constraints: texts(),
        on_move: text()
    })
}

fn floating() -> BoxedStrategy<FloatingAddress> {
    fields!(FloatingAddress {
        spec: address_spec(),
        holder: of(id()),
        generation: any::<u64>(),
        moved_at: time(),
        is_unserved: any::<bool>(),
        former_holders: vec(id(), 0..2),
        reason: text()
    })
}

fn provider() -> BoxedStrategy<Provider> {
    let token = text().prop_map(|text| Token { text });
    let spec = fields!(ProviderSpec {
        name: text(),
        template: text(),
        url: text(),
        token: token,
        moves_addresses: any::<bool>(),
        has_newer_template: any::<bool>(),
        zones: texts(),
        records: texts(),
        dns_wait: any::<u64>().prop_map(std::time::Duration::from_nanos)
    });
    let purposes = vec![
        Purpose::Address,
        Purpose::Record,
        Purpose::Challenge,
        Purpose::Cleanup,
        Purpose::Zone,
    ];
    let goal = fields!(Goal {
        purpose: proptest::sample::select(purposes),
        subject: text(),
        value: text()
    });
    let call = fields!(Call {
        goal: goal,
        confirmed_at: of(time()),
        failure: of(Just(Default::default()))
    });
    let server = fields!(Server {
        node: id(),
        asked: text(),
        found: text(),
        reason: text()
    });
    fields!(Provider {
        servers: vec(server, 0..2),
        spec: spec,
        calls: vec(call, 0..2)
    })
}

pub fn state() -> BoxedStrategy<RoutingState> {
    fields!(RoutingState {
        providers: vec(provider().prop_map(Arc::new), 0..2),
        account: of(account()),
        ca: of(root_ca()),
        addresses: vec(floating(), 0..3),
        suspended: any::<bool>()
    })
}

pub fn certificate() -> BoxedStrategy<SiteCertificate> {
    let issued = fields!(Issued {
        chain_pem: text(),
        key: key(),
        not_before: time(),
        not_after: time(),
        directory: text()
    });
    let order = fields!(Order {
        txt: text(),
        directory: text(),
        url: text(),
        key: key(),
        token: text(),
        begun_at: time()
    });
    let failure = fields!(OrderFailure {
        count: any::<u32>(),
        at: time(),
        retry_at: time(),
        directory: text(),
        reason: text()
    });
    fields!(SiteCertificate {
        host: text(),
        meta: meta(),
        issued: of(issued),
        order: of(order),
        failure: of(failure),
        history: vec(time(), 0..3),
        history_directories: texts(),
        renew: any::<bool>()
    })
}

fn certificate_change() -> BoxedStrategy<CertificateChange> {
    use CertificateChange::{CreateCa, Put, Remove, SetAccount};
    prop_oneof![
        account().prop_map(SetAccount),
        root_ca().prop_map(CreateCa),
        fields!(Put {
            expected: any::<u64>(),
            certificate: certificate().prop_map(Box::new)
        }),
        fields!(Remove {
            expected: any::<u64>(),
            host: text()
        }),
    ]
    .boxed()
}

pub fn change() -> BoxedStrategy<RoutingChange> {
    use RoutingChange::{Certificate, PutAddress, RemoveAddress, Resume};
    prop_oneof![
        fields!(PutAddress {
            expected: of(any::<u64>()),
            address: floating()
        }),
        address().prop_map(RemoveAddress),
        Just(Resume),
        certificate_change().prop_map(Certificate),
    ]
    .boxed()
}

pub fn write() -> BoxedStrategy<RoutingWrite> {
    use RoutingWrite::{AddAddress, Certificate, MoveAddress, RemoveAddress, Renew, Resume};
    prop_oneof![
        address_spec().prop_map(AddAddress),
        address().prop_map(RemoveAddress),
        fields!(MoveAddress {
            address: address(),
            to: of(id())
        }),
        text().prop_map(Renew),
        Just(Resume),
        certificate_change().prop_map(Certificate),
    ]
    .boxed()
}

pub fn status() -> BoxedStrategy<RouteStatus> {
    use CertificateSource::{Acme, Internal, Secret};
    let source = proptest::sample::select(vec![Internal, Acme, Secret]);
    let certificate = fields!(CertificateStatus {
        source: source,
        not_after: of(time()),
        problem: text(),
        retry_at: of(time()),
        ends_soon: any::<bool>()
    });
    fields!(RouteStatus {
        service: id(),
        service_name: text(),
        stack: text(),
        route: route(),
        ready: any::<u64>(),
        certificate: of(certificate),
        error: text()
    })
}

fn item() -> BoxedStrategy<RoutingItem> {
    let router = fields!(RouterSettings {
        trusted_proxies: vec(subnet(), 0..3),
        acme_thumbprint: text(),
        acme_tokens: texts(),
        lists_tokens: any::<bool>()
    });
    let upstream = fields!(Upstream {
        tls: any::<bool>(),
        port: any::<u16>(),
        h2c: any::<bool>()
    });
    let upstreams = fields!(TaskUpstreams {
        tasks: vec(id(), 0..3),
        upstreams: vec(upstream, 0..3)
    });
    let service = fields!(RoutedService {
        stack: text(),
        upstreams: vec(upstreams, 0..2),
        id: id(),
        name: text(),
        routes: vec(route(), 0..3),
        canaries: vec(id(), 0..3)
    });
    let served = fields!(ServedCertificate {
        host: text(),
        chain_pem: text(),
        key: key()
    });
    let held = fields!(HeldAddress {
        address: subnet(),
        interface: text(),
        generation: any::<u64>(),
        finishes: any::<bool>(),
        only_checks: any::<bool>(),
        only_probes: any::<bool>()
    });
    prop_oneof![
        router.prop_map(Arc::new).prop_map(RoutingItem::Router),
        service.prop_map(Arc::new).prop_map(RoutingItem::Service),
        served.prop_map(Arc::new).prop_map(RoutingItem::Certificate),
        secret_or_config()
            .prop_map(Arc::new)
            .prop_map(RoutingItem::Secret),
        held.prop_map(RoutingItem::Address),
    ]
    .boxed()
}

pub fn router_update() -> BoxedStrategy<RouterUpdate> {
    let routing = fields!(RoutingUpdate {
        index: any::<u64>(),
        complete: any::<bool>(),
        put: vec(item(), 0..4),
        removed: vec(item().prop_map(|it| it.key()), 0..4)
    });
    let backends = fields!(Backends {
        service: id(),
        tasks: vec((id(), address()), 0..3),
        expects_task: any::<bool>()
    });
    let egress = fields!(Egress {
        device: text(),
        source: of(address())
    });
    fields!(RouterUpdate {
        is_out_of_service: any::<bool>(),
        routing: routing,
        backends: vec(backends, 0..3),
        egress: egress
    })
}

pub fn router_status() -> BoxedStrategy<RouterStatus> {
    let probed = fields!(ProbedAddress {
        address: address(),
        owner: text()
    });
    let checked = fields!(CheckedAddress {
        address: address(),
        generation: any::<u64>(),
        is_reached: any::<bool>()
    });
    let tasks = fields!(TaskChecks {
        unreached: vec(id(), 0..2),
        missed: vec(id(), 0..2)
    });
    let tunnels = (any::<[bool; 2]>(), vec(id(), 0..2), vec(id(), 0..2));
    let lists = [(); 3].map(|()| vec(address(), 0..3));
    let router = (any::<u64>(), vec(text(), 0..3), any::<bool>());
    let checks = (vec(probed, 0..3), vec(checked, 0..2), of(tasks));
    (tunnels, lists, router, checks)
        .prop_map(
            |(tunnels, [refused, unplugged, finished], router, checks)| RouterStatus {
                encryption: model::encryption::Encryption::of(tunnels.0[0]),
                spare_works: tunnels.0[1],
                silent: tunnels.1,
                blocked: tunnels.2,
                index: router.0,
                failing_routes: router.1,
                failing: router.2,
                refused,
                unplugged,
                finished,
                probed: checks.0,
                checked: checks.1,
                tasks: checks.2,
            },
        )
        .boxed()
}

pub fn counters() -> BoxedStrategy<RouteCounters> {
    fields!(RouteCounters {
        service: text(),
        route: text(),
        responses: any::<[u64; 5]>(),
        latency: any::<[u64; LATENCY_BOUNDS_MS.len() + 1]>(),
        latency_micros: any::<u64>()
    })
}
