//! How long a stack is down for its visitors: predicted, and after the end of a daemon.

use super::super::facts::overlay;
use super::super::routing::{SITE, routed};
use super::one_host::{member, spread};
use super::what_if::brief;
use super::*;
use model::container::{Healthcheck, Mount, MountKind};
use model::network::{Port, Protocol, PublishMode};
use model::node::Away;
use model::service::{EndpointSpec, HostWait};
use model::task::NetworkAttachment;

fn publishing(spec: ServiceSpec, published: u16, address: Option<&str>) -> ServiceSpec {
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published,
        mode: address.map_or(PublishMode::Ingress, |_| PublishMode::Host),
        address: address.map(|it| it.parse().unwrap()),
    };
    let (mode, ports) = (None, vec![port]);
    ServiceSpec {
        endpoint: Some(EndpointSpec { mode, ports }),
        ..spec
    }
}

fn binding(spec: &ServiceSpec, path: &str) -> ServiceSpec {
    let mount = Mount {
        kind: MountKind::Bind(None),
        source: path.into(),
        target: path.into(),
        ..mounting(spec, "any", false).task.container.mounts[0].clone()
    };
    changed(spec, |task| task.container.mounts.push(mount))
}

fn needs_person(specs: &[ServiceSpec]) -> String {
    let mut s = Swarm::for_stacks();
    s.stack(specs);
    let effects = s.what_if().hosts.into_iter().flat_map(|it| it.effects);
    let all = effects.filter(|it| it.needs_person);
    let all = BTreeSet::from_iter(all.map(|it| format!("{}: {}", it.name, it.reason)));
    Vec::from_iter(all).join("; ")
}

#[test]
fn a_port_on_a_hosts_loopback_needs_a_person_if_it_is_the_only_way_in() {
    let local = || publishing(member("admin", ""), 8080, Some("127.0.0.1"));
    assert_eq!(
        needs_person(&[local(), member("db", "data")]),
        "admin: its stack is reached only at 127.0.0.1:8080 of this host"
    );
    let with_socket = binding(&local(), "/var/run/docker.sock");
    assert!(needs_person(&[with_socket]).contains("only at 127.0.0.1:8080"));
    let public = publishing(member("web", ""), 8000, None);
    assert_eq!(needs_person(&[local(), public]), "");
    let mut with_route = member("web", "");
    let site = routed("web", 1, SITE);
    with_route.labels.extend(
        site.labels
            .iter()
            .map(|(key, value)| (key.clone(), value.clone())),
    );
    with_route.routes = site.routes;
    assert_eq!(needs_person(&[local(), with_route]), "");
}

#[test]
fn a_proxy_that_reads_containers_must_end_up_beside_them() {
    let web = changed(&member("web", ""), |task| {
        let rule = "traefik.http.routers.web.rule";
        task.container
            .labels
            .insert(rule.into(), "Host(`a`)".into());
    });
    let proxy = binding(&member("proxy", ""), "/var/run/docker.sock");
    let proxy = publishing(proxy, 8000, None);
    let lost = "web: its proxy reads the containers of one host, and would not find it";
    assert_eq!(needs_person(std::slice::from_ref(&web)), lost);
    assert_eq!(needs_person(&[web.clone(), proxy.clone()]), "");
    assert_eq!(needs_person(&[spread(web), spread(proxy)]), lost);
}

#[test]
fn a_site_stops_for_as_long_as_its_database_and_only_it_gets_a_second_replica() {
    let mut s = Swarm::for_stacks();
    let web = publishing(member("web", ""), 8000, None);
    s.stack(&[member("db", "data"), member("worker", ""), web]);
    let said = "a volume data 12, a service db 29, a service web 29, a service worker 8";
    assert_eq!(brief(&s.what_if()), said);
    let (web, worker) = (s.first_effect("web"), s.first_effect("worker"));
    assert_eq!(
        [web.reason, web.remedy, worker.remedy],
        [
            "it needs service db",
            "give service web a second replica",
            ""
        ]
    );
}

#[test]
fn the_observed_start_counts_unless_it_made_new_data() {
    let check = Healthcheck {
        start_period: SECOND * 100,
        ..Healthcheck::default()
    };
    let slow = |name, volumes| {
        changed(&member(name, volumes), |task| {
            task.container.image = "slow".into();
            task.container.healthcheck = Some(check.clone());
        })
    };
    let mut s = Swarm::for_stacks();
    let mut specs = [slow("db", "data"), slow("web", "")];
    let mut deploy = |specs: &[ServiceSpec]| {
        (s.h.agents.values_mut()).for_each(|it| it.slow_image = Some("slow"));
        s.stack(specs);
        (s.h.agents.values_mut()).for_each(|it| it.slow_image = None);
        s.h.settle();
        s.pass(30);
        brief(&s.what_if())
    };
    let said = "a volume data 12, a service db 129, a service web 23";
    assert_eq!(deploy(&specs), said);
    specs[0] = changed(&specs[0], |task| task.force_update = 1);
    assert_eq!(deploy(&specs), said.replace("129", "44"));
}

#[test]
fn the_callers_on_a_host_without_a_daemon_follow_a_failover() {
    let on = |spec: ServiceSpec, networks: &str| {
        changed(&spec, |task| {
            let attach = |target: &str| NetworkAttachment {
                target: target.into(),
                ..NetworkAttachment::default()
            };
            task.networks = networks.split(' ').map(attach).collect();
        })
    };
    let waiting = ServiceSpec {
        host_wait: Some(HostWait::Forever),
        ..member("waits", "")
    };
    let mut on_share = binding(&member("share", ""), "/nfs");
    (on_share.labels).insert("starling.mounts.shared".into(), "/nfs".into());
    let specs = [
        on(on_share, "back"),
        on(member("db", "data"), "back"),
        on(member("web", ""), "back front"),
        on(member("proxy", ""), "front"),
        on(member("apart", ""), "other"),
        on(waiting, "back"),
        on(binding(&member("files", ""), "/srv/files"), "back"),
    ];
    for one_host in [true, false] {
        let mut s = Swarm::for_stacks();
        (s.h.absence_limit, s.h.answering) = (Some(SECOND * 60), ["a".into()].into());
        s.h.connect(&"a".into());
        for network in ["back", "front", "other"] {
            s.h.execute(overlay(network, &[])).unwrap();
        }
        let pause = |s: &mut Swarm, availability| {
            (["b", "c"].iter()).for_each(|it| s.h.set_availability(it, availability));
        };
        pause(&mut s, model::Availability::Pause);
        s.stack(&(specs.clone()).map(|it| if one_host { it } else { spread(it) }));
        pause(&mut s, model::Availability::Active);
        s.pass(15);
        s.leave(Away::Daemon);
        s.lose("a", 10);
        let all = "db web proxy apart waits files share";
        assert_eq!(s.hosts(all), "a a a a a a a", "nothing has moved yet");
        s.pass(12);
        assert_eq!(s.h.state("a"), NodeState::Disconnected);
        assert_eq!(s.hosts(all).replace('c', "b"), "b b b a a a a");
    }
}
