mod archives;
mod host;
mod plan;
mod rehearsal;

use super::estimate::{Reading, pause};
use super::files::fetch_command;
use super::layout::{Data, Origin, Project, name_of, relative};
use super::verdict::{Existing, Verdict, default_node, place};
use crate::decide::Target;
use crate::decide::archive::Contents;
use crate::report::Report;
use api_types::container::Summary;
use api_types::swarm::Node;
use api_types::system::Info;
use api_types::volume::Volume;
use compose::containers::labels;
use compose::stack::protect::directory_volume;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Each mount is `SOURCE` or `SOURCE:ro`.
fn container(service: &str, mounts: &[&str]) -> Summary {
    let mounts = mounts.iter().map(|text| {
        let source = text.trim_end_matches(":ro");
        match source.starts_with('/') {
            true => json!({"Type": "bind", "Source": source, "Destination": source, "RW": source == *text}),
            false => {
                json!({"Type": "volume", "Name": source, "Destination": "/var/db", "RW": true})
            }
        }
    });
    let container = json!({
        "Names": [format!("/{service}")], "Labels": {labels::SERVICE: service}, "Mounts": Vec::from_iter(mounts),
    });
    api_types::from_value(container).unwrap()
}

fn shop(containers: impl Into<Vec<Summary>>) -> Project {
    Project {
        name: "shop".into(),
        directory: "/srv/shop".into(),
        containers: containers.into(),
    }
}

fn shown(data: &[Data]) -> Vec<String> {
    let services = |it: &Data| Vec::from_iter(it.services.iter().cloned()).join(",");
    (data
        .iter()
        .map(|it| format!("{} {}", it.name, services(it))))
    .collect()
}

/// The volumes and the report. A path with a dot is a file.
fn directories(project: &Project, written: Option<&[&str]>) -> (Vec<String>, String) {
    let mut report = Report::default();
    let mut binds = project.binds(&mut report);
    for bind in &mut binds {
        bind.is_directory = !bind.source.contains('.');
    }
    let written = written.map(|sources| {
        let file = json!({"services": {"web": {"image": "web", "volumes": sources}}});
        let files = compose::Texts::from([("/srv/shop/compose.yaml".into(), file.to_string())]);
        let options = compose::Options {
            working_directory: "/srv/shop".into(),
            no_path_resolution: true,
            ..Default::default()
        };
        project.as_written(&compose::load(&options, &files).unwrap().project)
    });
    let data = project.directories(&binds, written.as_ref(), &mut report);
    (shown(&data), report.text())
}

#[test]
fn nested_directories_become_the_outermost_writable_one() {
    let project = shop([
        container(
            "web",
            &["/srv/shop:ro", "/srv/shop/data/", "/srv/shop/app.db"],
        ),
        container("db", &["/srv/shop/data/db", "/srv/shop/database"]),
        container("proxy", &["/srv/shop/data/static:ro", "/srv/shop/conf:ro"]),
    ]);
    let (volumes, report) = directories(&project, None);
    assert_eq!(
        volumes,
        ["shop_dir.data db,proxy,web", "shop_dir.database db"]
    );
    // The files could not be read.
    assert!(report.contains("has this absolute path, write ./data\n"));
}

#[test]
fn a_directory_elsewhere_is_named_as_the_file_writes_it() {
    let project = shop([container("web", &["/srv/media", "/srv/shop/data"])]);
    let (volumes, report) = directories(&project, Some(&["../media:/a", "/srv/shop/data:/b"]));
    assert_eq!(
        volumes[0],
        format!("{} web", directory_volume("shop", "../media"))
    );
    assert!(report.contains("absolute path, write ./data") && !report.contains("media"));
    let (volumes, report) = directories(&project, None);
    assert_eq!(volumes, ["shop_dir..srv.media web", "shop_dir.data web"]);
    assert!(report.contains("write dir..srv.media as the source"));
    let (volumes, report) = directories(
        &project,
        Some(&["/srv/media:/a", "~/shop/data:/srv/shop/data"]),
    );
    let home = format!("{} web", directory_volume("shop", "~/shop/data"));
    assert_eq!(
        (volumes, report),
        (vec!["shop_dir..srv.media web".into(), home], String::new())
    );

    let project = shop([container("web", &["/srv", "/srv/shop/data"])]);
    assert_eq!(
        directories(&project, None).0,
        ["shop_dir..srv web", "shop_dir.data web"]
    );
    assert_eq!(relative("/srv/shop", "/srv/shop"), ".");
}

#[test]
fn the_paths_of_the_system_are_named_and_not_copied() {
    let mounts = [
        "/",
        "/var",
        "/var/log",
        "/run/dbus",
        "/etc/ssl:ro",
        "/etc/letsencrypt",
    ];
    let (volumes, report) = directories(&shop([container("web", &mounts)]), None);
    assert_eq!(volumes, ["shop_dir..etc.letsencrypt web"]);
    assert!(report.contains("not copied: /, /etc/ssl, /run/dbus, /var, /var/log\n"));
}

#[test]
fn each_volume_of_the_project_is_copied_or_named() {
    let [single, scaled, foreign] = ["a", "b", "c"].map(|it| it.repeat(64));
    let project = shop([
        container("db", &[&single, "external", "share", "bound"]),
        container("web", &[&scaled]),
        container("web", &[]),
    ]);
    let volume = |name: &str, mut more: Value| {
        (more["Name"], more["Driver"]) = (json!(name), json!("local"));
        api_types::from_value::<Volume>(more).unwrap()
    };
    let mut all = Vec::from(
        [&single, &scaled, &foreign, "external", "other"].map(|it| volume(it, json!({}))),
    );
    all.extend([
        volume(
            "shop_idle",
            json!({"Labels": {labels::PROJECT: "shop", "own": "1"}}),
        ),
        volume(
            "share",
            json!({"Options": {"device": ":/x", "o": "password=hush"}}),
        ),
        volume("bound", json!({"Options": {"device": "/x", "o": "bind"}})),
    ]);
    let mut report = Report::default();
    let data = project.volumes(&all, &mut report);
    assert_eq!(
        shown(&data),
        [
            "shop_db.at.var.db db",
            "external db",
            "shop_idle ",
            "bound db"
        ]
    );
    assert!(data[1].labels.is_empty());
    assert_eq!(
        Vec::from_iter(data[2].labels.keys()),
        ["com.docker.stack.namespace", "own"]
    );
    let report = report.text();
    for phrase in [
        "web: its anonymous volumes at /var/db",
        "or pass --accept web:/var/db",
        "share: it is not copied",
        "bound: it becomes a plain",
    ] {
        assert!(
            report.contains(phrase) && !report.contains("hush"),
            "{report}"
        );
    }
}

#[test]
fn a_service_stops_before_those_that_it_needs() {
    let needing = |service, others: &str| {
        let mut container = container(service, &[]);
        (container.labels).insert("com.docker.compose.depends_on".into(), others.into());
        container
    };
    let project = shop([
        needing("db", ""),
        needing("web", "db,gone"),
        needing("job", "db"),
    ]);
    let groups = project.in_stop_order().into_iter();
    let groups = Vec::from_iter(groups.map(|it| Vec::from_iter(it.into_iter().map(name_of))));
    assert_eq!(groups, [vec!["web", "job"], vec!["db"]]);
    let cycle = shop([needing("a", "b"), needing("b", "a")]);
    assert_eq!(cycle.in_stop_order().concat().len(), 2);
}

fn node(name: &str, availability: &str) -> Node {
    let node = json!({
        "ID": name, "Description": {"Hostname": name}, "Status": {"State": "ready"}, "Spec": {"Availability": availability},
    });
    api_types::from_value(node).unwrap()
}

#[test]
fn volumes_that_services_tie_together_go_to_one_node() {
    let data = [
        ("a", "x"),
        ("b", "x y"),
        ("c", "y z"),
        ("d", "z"),
        ("e", "w"),
        ("f", ""),
    ];
    let data = data.map(|(name, services)| Data {
        name: name.into(),
        origin: Origin::Volume(name.into()),
        from: String::new(),
        services: services.split_whitespace().map(str::to_owned).collect(),
        labels: Default::default(),
    });
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|it| node(it, "active"));
    let mut fixed = BTreeMap::from([("d", &w1), ("f", &w2)]);
    let nodes = place(&data, &fixed, &m1).unwrap();
    let nodes = Vec::from_iter(nodes.iter().map(|it| &it.id));
    assert_eq!(nodes, ["w1", "w1", "w1", "w1", "m1", "w2"]);
    fixed.insert("a", &w1);
    assert_eq!(place(&data, &fixed, &m1).unwrap()[1].id, "w1");
    fixed.insert("a", &w2);
    assert!(
        place(&data, &fixed, &m1)
            .unwrap_err()
            .contains("volume move")
    );
}

#[test]
fn data_goes_to_a_node_that_takes_tasks() {
    let (mut target, mut old) = (Target::default(), Info::default());
    target.nodes = vec![
        node("w1", "active"),
        node("m1", "active"),
        node("w2", "drain"),
        node("w3", "active"),
    ];
    target.nodes[3].status.state = "down".into();
    (target.info.swarm.node_id, old.name) = ("m1".into(), "old".into());
    let chosen = |old: &Info, pair: &[(&str, &str)]| {
        let pair = Vec::from_iter(pair.iter().map(|(a, b)| (a.to_string(), b.to_string())));
        default_node(&target, old, &pair)
            .ok()
            .map(|it| it.id.as_str())
    };
    assert_eq!(chosen(&old, &[]), Some("m1"));
    assert_eq!(chosen(&old, &[("old", "w1")]), Some("w1"));
    assert_eq!(
        chosen(&old, &[("old", "w2")]).or(chosen(&old, &[("typo", "w1")])),
        None
    );
    assert_eq!(chosen(&old, &[("old", "w3")]), None);
    old.swarm.node_id = "w1".into();
    assert_eq!(chosen(&old, &[]), Some("w1"));
}

#[test]
fn only_an_untouched_copy_is_replaced_unasked() {
    let verdict = |theirs, copied, is_claimed, may_overwrite| {
        let ours = "ours";
        Existing {
            ours,
            theirs,
            copied,
            is_claimed,
            may_overwrite,
        }
        .verdict()
    };
    let (same, other) = (Some("ours"), Some("other"));
    assert_eq!(
        verdict(same, None, true, false),
        Verdict::Unchanged("ours".into())
    );
    assert_eq!(verdict(same, None, false, false), Verdict::Replace);
    for theirs in [None, other] {
        assert_eq!(verdict(theirs, same, true, false), Verdict::Replace);
        for copied in [None, other] {
            assert_eq!(verdict(theirs, copied, true, false), Verdict::Conflict);
            assert_eq!(verdict(theirs, copied, true, true), Verdict::Replace);
        }
    }
}

#[test]
fn a_checksum_covers_names_owners_and_content() {
    let contents = |path: &str, owner: u64, content: &[u8]| {
        let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_uid(owner);
        header.set_gid(0);
        tar.append_data(&mut header, path, content).unwrap();
        Contents::of(&tar.into_inner().unwrap()[..]).unwrap()
    };
    let base = contents("a", 1, b"x");
    assert_eq!(base.checksum(), contents("./a", 1, b"x").checksum());
    for other in [
        contents("b", 1, b"x"),
        contents("a", 2, b"x"),
        contents("a", 1, b"y"),
    ] {
        assert_ne!(base.checksum(), other.checksum());
        assert_eq!(base.first_difference(&other).as_deref(), Some("a"));
    }
}

#[test]
fn a_slow_upload_lengthens_the_pause() {
    let took = Duration::from_secs(2);
    let readings = [Reading {
        bytes: 100,
        took,
        is_complete: true,
    }; 2];
    assert_eq!(pause(&readings, 1000.0).as_secs(), 8);
    assert_eq!(pause(&readings, 10.0).as_secs(), 24);
}

#[test]
fn the_command_for_files_survives_two_shells() {
    let address = "ssh://me@old:22/var/run/docker.sock";
    assert_eq!(
        fetch_command(address, "/srv/shop", &[".env".into()]),
        "ssh ssh://me@old:22 tar -chf - -C /srv/shop ./.env | tar -xf -"
    );
    assert_eq!(
        fetch_command("ssh://old", "/srv", &["$(a b)".into()]),
        r"ssh ssh://old 'tar -chf - -C /srv '\''./$(a b)'\''' | tar -xf -"
    );
}

#[test]
fn the_printed_deploy_reads_the_files_that_compose_has_read() {
    for (files, flags) in [
        ("/srv/shop/docker-compose.yml", ""),
        ("/srv/shop/prod.yml", "-c prod.yml "),
        (
            "/srv/shop/compose.yaml,/srv/shop/compose.override.yaml",
            "-c compose.yaml -c compose.override.yaml ",
        ),
    ] {
        let mut web = container("web", &[]);
        web.labels.insert(labels::FILES.into(), files.into());
        let started = super::files::started_with(&shop([web]));
        assert_eq!(super::files::deploy_flags(&started), flags);
    }
}

#[test]
fn a_comma_in_the_projects_directory_separates_no_files() {
    let mut web = container("web", &[]);
    (web.labels).insert(labels::FILES.into(), "/a,b/one.yml,/a,b/two.yml".into());
    let mut project = shop([web]);
    project.directory = "/a,b".into();
    let started = super::files::started_with(&project);
    assert_eq!(started.files, ["one.yml", "two.yml"]);
}

#[test]
fn a_port_that_only_the_old_daemon_keeps_private_is_named() {
    let port = |ip, number| serde_json::json!({"IP": ip, "PrivatePort": number, "Type": "tcp"});
    let ports = [
        port("127.0.0.1", 1),
        port("127.0.0.1", 2),
        port("0.0.0.0", 3),
    ];
    let asked =
        serde_json::json!({"1/tcp": [{}], "2/tcp": [{"HostIp": "127.0.0.1"}], "3/tcp": [{}]});
    let container = serde_json::from_value(serde_json::json!({"Ports": ports})).unwrap();
    let details = serde_json::json!({"HostConfig": {"PortBindings": asked}});
    let details = serde_json::from_value(details).unwrap();
    let found = super::survey::bound_by_default(&container, &details);
    assert_eq!(found, [(1, "127.0.0.1")]);
}
