//! `--traefik-routes`, and the paths and local ports of `--https`.

use api_types::network::Network;
use compose::stack::protect::Https;

use super::{Swarm, has};

const ON: &str = "--protect --traefik-routes";

/// A service whose container has a router for `a.org`. `R.` and `M.` stand for that router and for middlewares.
fn labelled(labels: &str, keys: &str) -> String {
    let labels = format!("traefik.enable=true, 'R.rule=Host(`a.org`)', {labels}")
        .replace("R.", "traefik.http.routers.web.")
        .replace("M.", "traefik.http.middlewares.");
    format!("web: {{image: i, labels: [{labels}], {keys}}}")
}

fn routes(swarm: &Swarm, service: &str) -> Vec<String> {
    Vec::from_iter(compose::routes::of(&swarm.spec(service).labels).map(|it| it.1.clone()))
}

fn ports(swarm: &Swarm, service: &str) -> Vec<u32> {
    let ports = swarm.spec(service).endpoint_spec.clone().unwrap().ports;
    Vec::from_iter(ports.iter().map(|it| it.published_port))
}

#[test]
fn labels_of_containers_become_routes_that_the_stack_remembers() {
    let office = "R.middlewares=office, M.office.ipallowlist.sourcerange=192.0.2.0/24";
    let (mut swarm, web) = (Swarm::with(&[]), labelled(office, ""));
    swarm.deploy(&web, "").unwrap();
    has(&swarm.said, "`--traefik-routes` serves it");
    assert!(routes(&swarm, "web").is_empty());
    for flags in ["--traefik-routes", "", "--protect"] {
        swarm.deploy(&web, flags).unwrap();
        assert_eq!(
            routes(&swarm, "web"),
            ["https://a.org,port=3000,allow=192.0.2.0/24"]
        );
        assert_eq!(
            swarm.said.contains("Traefik's own configuration"),
            flags == "--traefik-routes"
        );
    }
    for flags in ["--traefik-routes=false", ""] {
        swarm.deploy(&web, flags).unwrap();
        assert!(routes(&swarm, "web").is_empty() && !swarm.said.contains("Traefik"));
    }
}

#[test]
fn a_written_route_replaces_only_the_translation_of_its_url() {
    let admin = "'traefik.http.routers.admin.rule=Host(`a.org`) && PathPrefix(`/admin`)',
        traefik.http.routers.admin.middlewares=office, M.office.ipallowlist.sourcerange=192.0.2.0/24";
    let written = "deploy: {labels: {starling.route: 'https://a.org,port=80'}}";
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&labelled(admin, written), ON).unwrap();
    assert_eq!(
        routes(&swarm, "web"),
        [
            "https://a.org,port=80",
            "https://a.org/admin,port=3000,allow=192.0.2.0/24"
        ]
    );
}

#[test]
fn other_users_of_basic_auth_need_another_secret() {
    let mut swarm = Swarm::with(&[]);
    let mut deploy = |user: &str| {
        let labels = format!("R.middlewares=login, 'M.login.basicAuth.users={user}:$$2y'");
        swarm.deploy(&labelled(&labels, ""), ON).unwrap();
        (
            routes(&swarm, "web").concat(),
            swarm.said.contains("secret create htpasswd-login-"),
        )
    };
    let (first, again, other) = (deploy("ann"), deploy("ann"), deploy("bob"));
    has(&first.0, "auth=htpasswd-login-");
    assert!(first.0 == again.0 && first.0 != other.0);
    assert_eq!([first.1, again.1, other.1], [true, false, true]);
}

#[test]
fn a_route_leads_to_the_port_that_traefik_would_choose() {
    for (labels, keys, port) in [
        (
            "traefik.http.services.x.loadBalancer.server.port=9000",
            "expose: [80]",
            9000,
        ),
        ("", "expose: [53/udp, 81-82]", 81),
        ("", "expose: [4000], ports: ['8080:90']", 90),
        ("R.service=web-app", "expose: [4000]", 3000),
    ] {
        let (mut swarm, web) = (Swarm::with(&[]), labelled(labels, keys));
        for reads_images in [true, false] {
            swarm.reads_images = reads_images;
            swarm.deploy(&web, ON).unwrap();
            assert_eq!(
                routes(&swarm, "web"),
                [format!("https://a.org,port={port}")]
            );
        }
    }
    let two = "R.service=web, traefik.http.services.web.loadbalancer.passhostheader=true,
        'traefik.http.routers.b.rule=Host(`b.org`)', traefik.http.routers.b.service=b,
        traefik.http.services.b.loadbalancer.server.port=90";
    let (mut swarm, web) = (Swarm::with(&[]), labelled(two, ""));
    swarm.deploy(&web, ON).unwrap();
    swarm.reads_images = false;
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "a.org would lose its route",
    );
}

#[test]
fn what_may_restrict_a_route_withholds_it_and_a_served_one_is_not_lost_unasked() {
    let closed = labelled("R.middlewares=login@file", "");
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&closed, ON).unwrap();
    assert!(routes(&swarm, "web").is_empty());
    has(&swarm.said, "https://a.org gets no route");
    has(&swarm.said, "not translated: middleware login@file");
    let open = labelled("R.middlewares=again, M.again.retry.attempts=2", "");
    swarm.deploy(&open, "").unwrap();
    has(
        &swarm.said,
        "not translated: middleware again: routes lack retry",
    );
    has(&swarm.deploy(&closed, "").unwrap_err(), "`--accept a.org`");
    for (after, flags, count) in [
        (&*closed, "--accept=a.org", 0),
        ("web: {image: i}", "", 0),
        (&open.replace("a.org", "b.org"), "", 1),
        (&closed, "--https=web=a.org", 1),
    ] {
        swarm.deploy(&open, "").unwrap();
        swarm.deploy(after, flags).unwrap();
        assert_eq!(routes(&swarm, "web").len(), count);
    }
}

#[test]
fn only_a_missing_network_of_traefik_is_replaced() {
    let named = "traefik.docker.network=proxy";
    for (labels, on, scope, expected) in [
        ("", "proxy", "local", "app_proxy"),
        ("", "proxy", "swarm", "proxy"),
        (named, "proxy, base", "local", "app_proxy base"),
        ("", "proxy, base", "local", "base proxy"),
        (named, "base", "local", "base"),
    ] {
        let mut swarm = Swarm::with(&[]);
        swarm.networks.push(Network {
            name: "proxy".into(),
            scope: scope.into(),
            ..Network::default()
        });
        let web = labelled(labels, &format!("networks: [{on}]"));
        for flags in [ON, ""] {
            swarm.deploy(&web, flags).unwrap();
            let networks = swarm.spec("web").task_template.networks.iter();
            assert_eq!(
                Vec::from_iter(networks.map(|it| &*it.target)).join(" "),
                expected
            );
        }
    }
}

#[test]
fn a_stack_with_its_own_traefik_is_left_to_that() {
    let all = labelled("", "") + ", proxy: {image: i, ports: ['443:443']}";
    let mut swarm = Swarm::with(&[]);
    has(
        &swarm.deploy(&all, ON).unwrap_err(),
        "it publishes 443, which --traefik-routes needs",
    );
    swarm.deploy(&all, "--protect").unwrap();
    assert!(!swarm.said.contains("--traefik-routes"), "{}", swarm.said);
    swarm
        .deploy(&labelled("", "network_mode: host"), ON)
        .unwrap();
    has(
        &swarm.said,
        "no route: jobs and services on the host's network",
    );
}

const LOCAL: &str = "web: {image: i, ports: ['127.0.0.1:8000:80', '127.0.0.1:9000:9000']},
    api: {image: i, ports: ['127.0.0.1:4000:4000']}";

#[test]
fn paths_of_one_name_replace_the_local_ports_of_two_services() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(LOCAL, "--protect").unwrap();
    has(&swarm.said, "`--https api=NAME:4000[/PATH]`");
    swarm.deploy(LOCAL, "--https=web=a.org").unwrap();
    has(
        &swarm.said,
        "HTTPS to port 80, instead of publishing 8000 at 127.0.0.1",
    );
    for flags in ["--https=api=A.org/api/V1/", ""] {
        swarm.deploy(LOCAL, flags).unwrap();
        assert_eq!(routes(&swarm, "web"), ["https://a.org,port=80"]);
        assert_eq!(routes(&swarm, "api"), ["https://a.org/api/V1,port=4000"]);
        assert_eq!(
            [ports(&swarm, "web"), ports(&swarm, "api")],
            [vec![9000], vec![]]
        );
        assert!(!swarm.said.contains("=NAME"), "{}", swarm.said);
    }
    swarm.deploy(LOCAL, "--https=api=").unwrap();
    assert_eq!(ports(&swarm, "api"), [4000]);
    for text in ["a=/api", "a=b/c,strip", "a=b/../c", "a=b//c", "a=b/c:80"] {
        has(&Https::parse(text).unwrap_err(), "[:PORT][/PATH]");
    }
}

#[test]
fn a_public_port_beside_the_route_is_named() {
    let mut swarm = Swarm::with(&[]);
    let file = "web: {image: i, ports: ['3000:80', '2222:22']}";
    swarm
        .deploy(
            file,
            "--protect --https=web=a.org:80 --accept=web:plain-port",
        )
        .unwrap();
    has(
        &swarm.said,
        "HTTPS to port 80, and 3000 stays open without TLS\n",
    );
    assert_eq!(ports(&swarm, "web").len(), 2);
}

#[test]
fn a_local_port_stays_if_something_may_use_it() {
    let mut swarm = Swarm::with(&[]);
    let beside = format!("{LOCAL}, agent: {{image: i, network_mode: host}}");
    // The second deploy finds both the name and the port, as after one of 0.6.0.
    for services in [&beside, LOCAL] {
        swarm.deploy(services, "--https=api=a.org").unwrap();
        assert_eq!(ports(&swarm, "api"), [4000]);
    }
}

#[test]
fn the_end_of_the_option_removes_routes_whatever_their_labels_say() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&labelled("", ""), ON).unwrap();
    let closed = labelled("R.middlewares=login@file", "");
    swarm.deploy(&closed, "--traefik-routes=false").unwrap();
    assert!(routes(&swarm, "web").is_empty());
}
