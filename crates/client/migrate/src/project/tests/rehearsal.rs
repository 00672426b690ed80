//! The comparison of a deploy with the containers, and the wait for its services.

use super::super::access::User;
use super::super::compare::{Findings, Original, Settings};
use super::super::layout::{Data, Origin};
use super::super::progress::{Ports, lack, unprotected};
use crate::decide::archive::Member;
use crate::report::{Level, Report};
use api_types::stack_record::RecordedFile;
use api_types::task::Task;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn parsed<T: DeserializeOwned>(value: Value) -> T {
    api_types::from_value(value).unwrap()
}

fn web() -> Original {
    let bind = |source, target| json!({"Type": "bind", "Source": source, "Destination": target});
    let port = |ip, port| json!({"IP": ip, "PublicPort": port, "Type": "tcp"});
    let network =
        json!({"IPAddress": "172.18.0.2", "IPPrefixLen": 16, "Aliases": ["www", "0123456789ab"]});
    Original {
        summary: parsed(json!({
            "Names": ["/shop-web-1"],
            "Mounts": [bind("/srv/shop/data/web", "/data"), bind("/srv/shop/app.conf", "/app.conf")],
            "Ports": [port("0.0.0.0", 80), port("127.0.0.1", 9000), port("0.0.0.0", 32768)],
        })),
        details: parsed(json!({
            "Config": {"Hostname": "0123456789ab", "Env": ["KEY=hush", "LANG=C", "http_proxy=x"], "Cmd": ["serve"]},
            "HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "80"}], "9000/tcp": [{"HostPort": "9000"}]}},
            "NetworkSettings": {"Networks": {"shop_default": network}},
            "State": {"Running": true},
        })),
        image: "web:1".into(),
        image_config: Some(parsed(json!({"Env": ["LANG=C"]}))),
        tag_has_moved: false,
        copied_as: None,
        users: [0, 33]
            .map(|uid| User {
                uid,
                ..User::default()
            })
            .into(),
        neighbours: ["mysql".to_owned()].into(),
    }
}

/// The names for `--accept`, and `warning` if there is one.
fn findings(accepted: &[String], find: impl Fn(&mut Findings<'_>)) -> String {
    let mut report = Report::accepting(accepted);
    find(&mut Findings {
        report: &mut report,
        service: "web",
        is_rehearsed: true,
    });
    let text = report.text();
    assert!(!text.contains("hush"), "{text}");
    let names = text
        .lines()
        .filter_map(|it| Some(it.split_once("--accept web:")?.1));
    let warning = (report.count(Level::Step) > 0).then_some("warning");
    Vec::from_iter(names.chain(warning)).join(" ")
}

/// Compares with an equal service, after `changes` to it.
fn compared(old: &Original, changes: &[(&str, Value)], accepted: &[String]) -> String {
    let mut spec = json!({
        "Labels": {"starling.route": "https://shop.example.com,port=80"},
        "EndpointSpec": {"Ports": []},
        "TaskTemplate": {"Networks": [{"Aliases": ["www"]}], "ContainerSpec": {
            "Image": "web:1@sha256:0000000000000000000000000000000000000000000000000000000000000000",
            "Env": ["KEY=hush"], "Args": ["serve"], "User": "", "Hostname": "", "Healthcheck": {},
            "Mounts": [{"Source": "shop_dir.data", "Target": "/data/", "VolumeOptions": {"Subpath": "web"}}],
            "Secrets": [{"File": {"Name": "/app.conf"}}],
        }},
    });
    for (path, value) in changes {
        let path = path.replace('~', "/TaskTemplate/ContainerSpec/");
        *spec.pointer_mut(&path).unwrap() = value.clone();
    }
    let data = [Data {
        name: "shop_dir.data".into(),
        origin: Origin::Path("/srv/shop/data".into()),
        from: String::new(),
        services: Default::default(),
        labels: Default::default(),
    }];
    findings(accepted, |to| old.compare(&parsed(spec.clone()), &data, to))
}

#[test]
fn each_difference_from_the_container_is_named() {
    assert_eq!(compared(&web(), &[], &[]), "");
    let with = |variable: &str| json!(["KEY=hush", variable]);
    for (path, value, expected) in [
        ("~Image", json!("web:2"), "image"),
        ("~Env", json!(["KEY=hush2"]), "KEY"),
        ("~Env", json!([]), "KEY"),
        ("~Args", json!(["other"]), "command"),
        ("~Args", json!([]), "command"),
        ("~User", json!("7"), "user"),
        ("~Hostname", json!("web"), "hostname"),
        ("~Mounts", json!([]), "/data"),
        ("~Mounts/0/Source", json!("shop_data"), "/data"),
        ("~Mounts/0/VolumeOptions/Subpath", json!(""), "/data"),
        ("~Secrets", json!([]), "/app.conf"),
        ("/TaskTemplate/Networks", json!([]), "www"),
        ("/Labels", json!({}), "80 9000"),
        (
            "/EndpointSpec/Ports",
            json!([{"PublishedPort": 9000}]),
            "9000",
        ),
        ("~Env", with("DB=tcp://hush@mysql:3306"), "DB"),
        ("~Env", with("DB=http://172.18.0.1:80/hush"), "DB"),
        ("~Env", with("PROXIES=127.0.0.1,172.16.0.0/12"), "warning"),
        ("~Env", with("ROOT_HOST=172.%"), "warning"),
        ("~Env", with("OTHER=172.19.0.1 0.0.0.0/0 1% mysql2"), ""),
    ] {
        assert_eq!(compared(&web(), &[(path, value)], &[]), expected, "{path}");
    }
    let accepted = ["web:KEY".to_owned()];
    assert_eq!(compared(&web(), &[("~Env", json!([]))], &accepted), "");
}

#[test]
fn a_moved_tag_and_a_port_that_a_default_keeps_private_are_refused_without_a_checkout_too() {
    let mut old = web();
    assert_eq!(findings(&[], |to| old.without_checkout(to)), "");
    (old.summary.ports[0].ip, old.summary.ports[0].private_port) = ("10.1.1.1".into(), 80);
    assert_eq!(findings(&[], |to| old.without_checkout(to)), "80");
    for (address, expected) in [("", "80"), ("10.1.1.2", "")] {
        let mut ports: Vec<api_types::service::PortConfig> =
            parsed(json!([{"PublishedPort": 80, "TargetPort": 80}]));
        ports[0].host_ip = address.into();
        let ports = [("/EndpointSpec/Ports", json!(ports))];
        assert_eq!(compared(&old, &ports, &[]), expected);
    }
    old.tag_has_moved = true;
    let accepted = ["web:80".to_owned()];
    assert_eq!(findings(&accepted, |to| old.without_checkout(to)), "image");
}

#[test]
fn what_the_checkout_omits_must_be_the_images() {
    let (mut old, omitted) = (web(), [("~Args", json!([]))]);
    let config = old.details.config.as_mut().unwrap();
    (config.user, config.entrypoint) = ("7".into(), parsed(json!(["init"])));
    assert_eq!(compared(&old, &[], &[]), "command user");
    let image = json!({"Env": ["LANG=C"], "User": "7", "Entrypoint": ["init"], "Cmd": ["serve"]});
    old.image_config = Some(parsed(image));
    assert_eq!(compared(&old, &omitted, &[]), "");
}

#[test]
fn a_tag_that_has_moved_needs_a_digest() {
    let mut old = web();
    old.tag_has_moved = true;
    assert_eq!(compared(&old, &[], &[]), "");
    assert_eq!(compared(&old, &[("~Image", json!("web:1"))], &[]), "image");
}

#[test]
fn an_image_that_a_registry_hides_needs_the_name_of_its_copy() {
    let mut old = web();
    old.copied_as = Some("web:1-migrated".into());
    let with = |image: &str| compared(&old, &[("~Image", json!(image))], &[]);
    assert_eq!(with("web:1"), "image");
    assert_eq!(with("web:1-migrated"), "");
}

#[test]
fn an_unhealthy_container_needs_another_check() {
    let mut old = web();
    old.details.state = parsed(json!({"Running": true, "Health": {"Status": "unhealthy"}}));
    assert_eq!(compared(&old, &[], &[]), "health");
    let disabled = [("~Healthcheck", json!({"Test": ["NONE"]}))];
    assert_eq!(compared(&old, &disabled, &[]), "");
}

#[test]
fn an_upload_must_stay_readable_and_complete() {
    let found = |user: &str, owner, new: &[(&str, u32, &str)]| {
        let (mut old, content) = (web(), b"a".to_vec());
        old.details.config.as_mut().unwrap().user = user.into();
        let member = Member {
            uid: owner,
            mode: 0o600,
            ..Member::default()
        };
        let files = Settings::from([("key".to_owned(), (member, content))]);
        let file =
            |it: &(&str, u32, &str)| parsed(json!({"Path": it.0, "Mode": it.1, "Digest": it.2}));
        let new: Vec<RecordedFile> = new.iter().map(file).collect();
        findings(&[], |to| old.upload("/conf", (&files, &new), to))
    };
    let same = "ypeBEsobvcr6";
    assert_eq!(found("", 33, &[("key", 0o600, same)]), "/conf");
    assert_eq!(found("", 33, &[("key", 0o644, same)]), "");
    assert_eq!(found("", 0, &[("key", 0o600, same)]), "");
    assert_eq!(found("33", 33, &[("key", 0o600, same)]), "");
    assert_eq!(found("", 0, &[("key", 0o600, "AAAA")]), "/conf");
    assert_eq!(found("", 0, &[]), "/conf");
}

#[test]
fn a_service_works_once_its_tasks_run_and_a_port_is_open() {
    let why = |ports: Value, status: Value, is_open| {
        let service = parsed(json!({"ID": "a", "Spec": {"EndpointSpec": {"Ports": ports}}}));
        let task: Task = parsed(json!({"Status": status}));
        lack(
            &service,
            &[&task],
            &Ports::of(&service, &[], &[]),
            is_open,
            true,
        )
        .unwrap_or_default()
    };
    let (port, none) = (|| json!([{"TargetPort": 80}]), || json!([]));
    let state = |state: &str| json!({"State": state, "Err": "exit 1"});
    assert_eq!(why(port(), state("running"), true), "");
    assert_eq!(why(none(), state("running"), false), "");
    assert_eq!(why(none(), state("complete"), false), "");
    assert!(why(port(), state("running"), false).ends_with("its port 80"));
    assert!(why(port(), state("complete"), false).contains("complete"));
    assert_eq!(
        why(none(), state("failed"), false),
        "its task is failed: exit 1"
    );
    let unready = json!({"State": "running", "Unready": true});
    assert!(why(none(), unready, false).contains("health check"));
    let routes = [("a", 8000), ("a", 0), ("b", 1)];
    let routes = routes.map(|it| parsed(json!({"ServiceID": it.0, "Options": {"Port": it.1}})));
    assert_eq!(
        Ports::of(&parsed(json!({"ID": "a"})), &routes, &[]).tcp,
        [8000].into()
    );
    let ended: Task = parsed(json!({"Status": state("complete")}));
    let server = lack(
        &parsed(json!({})),
        &[&ended],
        &Ports::default(),
        false,
        false,
    );
    assert!(server.unwrap().contains("complete"));
}

#[test]
fn a_hosts_ports_reach_a_task_that_is_not_healthy() {
    let reach = |spec: Value, container: &str| {
        let networks = [parsed(json!({"Id": "n1", "Name": "host"}))];
        let status = json!({"State": "starting", "ContainerStatus": {"ContainerID": container}});
        let ports = Ports::of(&parsed(json!({"Spec": spec})), &[], &networks);
        ports.reach_before_health(&parsed(json!({"Status": status})))
    };
    let port = |mode| json!({"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishMode": mode}]}});
    let on = |network| json!({"TaskTemplate": {"Networks": [{"Target": network}]}});
    assert!(reach(port("host"), "c") && reach(on("n1"), "c") && reach(on("host"), "c"));
    assert!(!reach(port("ingress"), "c") && !reach(on("n2"), "c") && !reach(port("host"), ""));
}

#[test]
fn only_protection_that_can_come_is_awaited() {
    let lacks = |has_backups: bool, backups: Value, effects: &[(&str, &str)]| {
        let effect = |it: &(&str, &str)| json!({"Kind": it.0, "Name": it.1, "Summary": it.0, "NeedsPerson": true});
        let what_if = json!({"Hosts": [{"Effects": Vec::from_iter(effects.iter().map(effect))}]});
        let claims = [parsed(json!({"Volume": "db", "Backups": backups}))];
        let swarm = parsed(json!({"HasBackups": has_backups}));
        let (lacks, is_coming) = unprotected("shop", &swarm, &claims, &parsed(what_if));
        (lacks.len(), is_coming)
    };
    let saved = || json!({"LastGood": {}});
    assert_eq!(lacks(true, saved(), &[("volume", "other")]), (0, false));
    assert_eq!(lacks(true, saved(), &[("volume", "db")]), (1, true));
    assert_eq!(
        lacks(true, saved(), &[("volume", "db"), ("quorum", "")]),
        (1, false)
    );
    assert_eq!(lacks(true, json!({"Failure": {}}), &[]), (1, true));
    assert_eq!(lacks(false, json!({}), &[]), (1, false));
}
