//! The decisions, for two swarms on the hosts `m1` and `w1`.

mod transfers;

use super::archive::Contents;
use super::services::{self, State};
use super::volumes::{self, Verdict};
use super::*;
use crate::mock::{args, of};
use crate::report::{Level, Report};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

fn swarms() -> Swarms {
    let mut swarms = Swarms::default();
    swarms.target.cluster.data_path_port = 4799;
    for name in ["m1", "w1"] {
        let node = |prefix: &str| {
            of(json!({
                "ID": format!("{prefix}-{name}"),
                "Spec": {"Availability": "active"},
                "Description": {"Hostname": name},
                "Status": {"State": "ready", "Addr": name},
            }))
        };
        swarms.source.nodes.push(node("d"));
        swarms.target.nodes.push(node("s"));
        swarms.source.hosts.push(DockerHost {
            info: of(json!({"Name": name, "Swarm": {"NodeID": format!("d-{name}")}})),
            ..DockerHost::default()
        });
    }
    swarms
}

fn container(id: &str, volume: &str, is_running: bool) -> Container {
    of(json!({
        "Id": id,
        "Name": format!("/{id}"),
        "State": {"Running": is_running, "StartedAt": "then"},
        "Mounts": [{"Type": "volume", "Name": volume, "Destination": "/data", "RW": true}],
    }))
}

impl Swarms {
    fn with_service(mut self, name: &str, replicas: u64, volume: &str) -> Swarms {
        self.source.services.push(of(json!({"ID": name, "Spec": {
            "Name": name,
            "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": volume}]}},
        }})));
        self
    }

    /// Adds a task that is older than those before, with its container and its volume.
    fn with_task(
        mut self,
        (service, slot): (&str, u64),
        host: usize,
        volume: &str,
        state: &str,
    ) -> Swarms {
        let (id, node) = (
            format!("c{}", self.source.tasks.len()),
            &self.source.nodes[host].id,
        );
        self.source.tasks.push(of(json!({
            "ServiceID": service, "Slot": slot, "NodeID": node,
            "Status": {"State": state, "ContainerStatus": {"ContainerID": id}},
        })));
        let host = &mut self.source.hosts[host];
        host.volumes
            .push(of(json!({"Name": volume, "Driver": "local"})));
        host.with_volumes
            .push(container(&id, volume, state == "running"));
        self
    }

    fn volumes(&self) -> (Vec<String>, Report) {
        self.volumes_of(&[])
    }

    /// The transfers, such as `data s-w1 claimed`, and the report. With `kept`, files that Starling has stay.
    fn volumes_of(&self, only: &[String]) -> (Vec<String>, Report) {
        let mut report = Report::default();
        let migrants = services::translate(self, only, &mut report).unwrap();
        let users = volumes::users(self, &migrants, &mut report);
        let transfers = volumes::transfers(self, &users, only.is_empty(), &mut report);
        let lines = transfers.iter().map(|it| {
            let claim = if it.claims { " claimed" } else { "" };
            let kept = if it.keeps_ours { " kept" } else { "" };
            format!("{} {}{claim}{kept}", it.volume.name, it.node.id)
        });
        (lines.collect(), report)
    }

    fn refuses_volume(&self, level: Level, words: &str) {
        let (transfers, report) = self.volumes();
        assert_eq!(
            (transfers.len(), report.count(level)),
            (0, 1),
            "{}",
            report.text()
        );
        assert!(report.text().contains(words), "{}", report.text());
    }
}

fn database(state: &str) -> Swarms {
    swarms()
        .with_service("db", 1, "data")
        .with_task(("db", 1), 1, "data", state)
}

#[test]
fn a_single_task_gets_the_volume_of_the_host_where_it_last_ran() {
    let (transfers, report) = database("shutdown")
        .with_task(("db", 1), 0, "data", "shutdown")
        .volumes();
    assert_eq!(transfers, ["data s-w1 claimed"]);
    assert!(report.text().contains("the one on m1 is not copied"));
}

#[test]
fn replicas_keep_a_volume_on_each_host_unless_it_is_named_by_slot() {
    let two = |source, [a, b]: [&str; 2]| {
        let swarms = swarms().with_service("web", 2, source);
        swarms
            .with_task(("web", 1), 1, a, "shutdown")
            .with_task(("web", 2), 0, b, "shutdown")
            .volumes()
            .0
    };
    assert_eq!(two("v", ["v", "v"]), ["v s-m1", "v s-w1"]);
    assert_eq!(
        two("v{{.Task.Slot}}", ["v1", "v2"]),
        ["v1 s-w1 claimed", "v2 s-m1 claimed"]
    );
}

#[test]
fn a_volume_that_can_be_written_waits() {
    database("running").refuses_volume(Level::Wait, "service db can write");
    database("starting").refuses_volume(Level::Wait, "service db can write");
    let mut swarms = database("shutdown");
    swarms.source.hosts[1]
        .with_volumes
        .push(container("tool", "data", true));
    swarms.refuses_volume(Level::Wait, "container tool can write");
}

#[test]
fn a_volume_that_cannot_be_read_or_placed_is_named_with_its_remedy() {
    let changed = |change: fn(&mut Swarms)| {
        let mut swarms = database("shutdown");
        change(&mut swarms);
        swarms
    };
    changed(|it| it.source.hosts.truncate(1)).refuses_volume(Level::Error, "on w1: add a --from");
    changed(|it| it.target.nodes.truncate(1)).refuses_volume(Level::Error, "--node OLD=NEW");
    changed(|it| it.source.hosts[1].volumes[0].driver = "rexray".into())
        .refuses_volume(Level::Error, "rexray");
    let unreadable: [fn(&mut Swarms); 3] = [
        |it| it.source.hosts[1].with_volumes.clear(),
        |it| {
            it.source.hosts[1].with_volumes[0]
                .mounts
                .push(of(json!({"Destination": "/data/inner"})))
        },
        |it| {
            it.source.hosts[1].with_volumes[0].host_config =
                of(json!({"Mounts": [{"Source": "data", "VolumeOptions": {"Subpath": "a"}}]}))
        },
    ];
    for change in unreadable {
        changed(change).refuses_volume(Level::Error, "docker create -v data:");
    }
    let other = database("shutdown").with_service("other", 1, "data");
    other
        .with_task(("other", 1), 0, "data", "shutdown")
        .refuses_volume(Level::Error, "starling.claim=false");
}

#[test]
fn a_service_without_tasks_needs_an_unambiguous_volume() {
    let mut swarms = database("shutdown").with_task(("db", 1), 0, "data", "shutdown");
    swarms.source.tasks.clear();
    swarms.refuses_volume(Level::Error, "which is current");
    swarms.source.hosts[1].with_volumes.clear();
    assert_eq!(swarms.volumes().0, ["data s-m1 claimed"]);
}

#[test]
fn a_writer_that_started_during_the_copy_is_noticed() {
    let before = [container("a", "data", false)];
    let mut again = before.clone();
    assert_eq!(volumes::writer_since(&before, &again, "data"), None);
    again[0].state.as_mut().unwrap().started_at = "later".into();
    assert_eq!(volumes::writer_since(&before, &again, "data"), Some("a"));
    assert_eq!(
        volumes::writer_since(&before, &[container("b", "data", false)], "data"),
        Some("b")
    );
    let running = [container("a", "data", true)];
    assert_eq!(volumes::writer_since(&before, &running, "data"), Some("a"));
    let mut harmless = [container("b", "data", false), container("c", "data", true)];
    harmless[0].state = of(json!({"Status": "created"}));
    harmless[1].mounts[0].rw = false;
    assert_eq!(volumes::writer_since(&before, &harmless, "data"), None);
}

/// Members are a path, an owner and content; content that starts with `=` is a hard link.
fn contents(members: &[(&str, u64, &str)]) -> Contents {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, owner, content) in members {
        let mut header = tar::Header::new_gnu();
        header.set_uid(*owner);
        header.set_gid(0);
        header.set_mode(0o600);
        header.set_size(0);
        if let Some(target) = content.strip_prefix('=') {
            header.set_entry_type(tar::EntryType::Link);
            tar.append_link(&mut header, path, target).unwrap();
        } else {
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, content.as_bytes())
                .unwrap();
        }
    }
    Contents::of(&tar.into_inner().unwrap()[..]).unwrap()
}

#[test]
fn files_in_starling_are_replaced_only_on_request() {
    let docker = contents(&[("./a", 70, "x"), ("./b", 70, "=./a")]);
    let verdict = |ours: &[(&str, u64, &str)], lacks_claim, may| {
        volumes::verdict(&contents(ours), &docker, lacks_claim, may)
    };
    let same = [("b", 70, "x"), ("a", 70, "=b")];
    assert_eq!(verdict(&same, false, true), Verdict::Unchanged);
    assert_eq!(verdict(&same, true, false), Verdict::Import { force: true });
    assert_eq!(verdict(&[], false, false), Verdict::Import { force: false });
    for other in [
        [("a", 70, "y"), ("b", 70, "=a")],
        [("a", 0, "x"), ("b", 0, "=a")],
    ] {
        assert_eq!(verdict(&other, true, false), Verdict::Conflict);
        assert_eq!(
            verdict(&other, false, true),
            Verdict::Import { force: true }
        );
    }
}

#[test]
fn ids_become_names_and_chosen_ports_stay() {
    let mut swarms = swarms();
    swarms.renames.push(("w1".into(), "new".into()));
    swarms
        .source
        .networks
        .push(of(json!({"Id": "n1", "Name": "back"})));
    let port = |published| json!({"Protocol": "tcp", "TargetPort": 80, "PublishedPort": published});
    swarms.source.services.push(of(json!({
        "Spec": {
            "Networks": [{"Target": "n1"}],
            "EndpointSpec": {"Ports": [port(0), port(8080)]},
            "TaskTemplate": {
                "ContainerSpec": {"Secrets": [{"SecretID": "old", "SecretName": "a"}, {"SecretName": "b"}]},
                "Placement": {"Constraints": ["node.id != d-m1", "node.id==d-w1", "node.hostname == W1", "node.labels.a == d-m1"]},
            },
        },
        "Endpoint": {"Ports": [port(8080), port(30000)]},
    })));
    let migrants = services::translate(&swarms, &[], &mut Report::default()).unwrap();
    assert_eq!(
        migrants[0].needs(),
        ["network back", "secret a", "secret b"]
    );
    let ids = BTreeMap::from([("secret a".to_owned(), "ours".to_owned())]);
    let spec = services::with_ids(migrants[0].spec.clone(), &ids);
    let shown = json!(spec);
    assert_eq!(
        shown["EndpointSpec"]["Ports"],
        json!([port(30000), port(8080)])
    );
    assert_eq!(
        shown["TaskTemplate"]["ContainerSpec"]["Secrets"],
        json!([{"File": null, "SecretID": "ours", "SecretName": "a"}])
    );
    let trial = trials::without_constraints_on(spec, &BTreeSet::from(["a".to_owned()]));
    assert_eq!(
        trial.task_template.placement.unwrap().constraints,
        [
            "node.hostname!=m1",
            "node.hostname==new",
            "node.hostname==new"
        ]
    );
}

#[test]
fn only_a_stopped_copy_is_changed_and_a_started_one_keeps_its_volumes() {
    let mut swarms = database("shutdown");
    let mut spec = swarms.source.services[0].spec.clone();
    services::stamp(&mut spec);
    let stopped = services::stopped(spec.clone());
    swarms.source.services[0].spec.mode = of(json!({"Replicated": {"Replicas": 0}}));
    for (ours, is_open, is_switched) in [
        (stopped.clone(), true, false),
        (spec, false, false),
        (services::started(stopped.clone()), false, true),
        (services::stopped(services::started(stopped)), false, true),
    ] {
        swarms.target.services = vec![Service {
            spec: ours,
            ..Service::default()
        }];
        let migrants = services::translate(&swarms, &[], &mut Report::default()).unwrap();
        assert_eq!(
            (migrants[0].is_open(), migrants[0].state == State::Switched),
            (is_open, is_switched)
        );
        assert_eq!(swarms.volumes().0.is_empty(), is_switched);
        assert_eq!(
            json!(migrants[0].spec.mode)["Replicated"]["Replicas"],
            u64::from(is_open)
        );
    }
    assert!(services::translate(&swarms, &["typo".into()], &mut Report::default()).is_err());
}

#[test]
fn node_labels_are_added_and_a_shared_vxlan_port_is_a_problem() {
    let mut swarms = swarms();
    swarms.source.nodes[1].spec.labels = of(json!({"disk": "ssd", "zone": "a"}));
    swarms.target.nodes[1].spec.labels = of(json!({"zone": "b"}));
    for (port, problems) in [(4799, 0), (0, 1), (4787, 1), (4790, 0)] {
        swarms.target.cluster.data_path_port = port;
        let mut report = Report::default();
        let labelled = nodes::compare(&swarms, &mut report);
        assert_eq!(
            json!(labelled[0].spec.labels),
            json!({"disk": "ssd", "zone": "b"})
        );
        assert_eq!(
            (
                labelled.len(),
                report.count(Level::Note),
                report.count(Level::Error)
            ),
            (1, 2, problems)
        );
    }
}

#[test]
fn autolock_is_not_dropped_unasked() {
    let mut swarms = swarms();
    swarms.target.cluster.data_path_port = 4799;
    (swarms.source.cluster.spec.encryption_config).auto_lock_managers = true;
    let is_held_back = |swarms: &Swarms, accepted: &[String]| {
        let mut report = Report::accepting(accepted);
        nodes::compare(swarms, &mut report);
        report.holds_back("swarm")
    };
    assert!(is_held_back(&swarms, &[]) && !is_held_back(&swarms, &["autolock".into()]));
    (swarms.target.cluster.spec.encryption_config).auto_lock_managers = true;
    assert!(!is_held_back(&swarms, &[]));
}

#[test]
fn a_network_keeps_its_subnet_unless_that_is_taken() {
    let network = |name, subnet| -> Network {
        of(json!({
            "Name": name, "Scope": "swarm", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": subnet}]},
            "Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097", "encrypted": ""},
        }))
    };
    let (mut swarms, mut report) = (swarms(), Report::default());
    swarms
        .target
        .networks
        .push(network("ours", "10.255.0.0/16"));
    let free = networks::request(&swarms, &network("a", "10.0.1.0/24"), &mut report).unwrap();
    assert_eq!(
        json!([free.ipam.unwrap().config, free.options]),
        json!([[{"Subnet": "10.0.1.0/24"}], {"encrypted": ""}])
    );
    let taken = networks::request(&swarms, &network("b", "10.255.1.0/24"), &mut report).unwrap();
    assert_eq!(taken.ipam.unwrap().config, None);
    swarms.target.networks[0].options.clear();
    assert_eq!(
        networks::request(&swarms, &network("ours", "10.0.2.0/24"), &mut report),
        None
    );
    assert_eq!(
        (report.count(Level::Note), report.count(Level::Error)),
        (1, 1)
    );
}

#[test]
fn the_image_of_the_newest_container_comes_before_what_its_tag_means_now() {
    let mut swarms = database("running");
    swarms.source.tasks[0].spec = of(json!({"ContainerSpec": {"Image": "db:1"}}));
    swarms.source.hosts[1]
        .containers
        .push(of(json!({"Id": "c0", "ImageID": "sha256:aa"})));
    let candidates = |image| images::candidates(&swarms.source, &swarms.source.services[0], image);
    assert_eq!(candidates("db:1")[0], (1, "sha256:aa".into()));
    assert_eq!(candidates("db:2"), [(0, "db:2".into()), (1, "db:2".into())]);
}

#[test]
fn a_volume_whose_service_a_user_runs_in_starling_is_never_replaced() {
    let deployed = |state, claimed_by: Option<&str>| {
        let mut swarms = database(state);
        swarms.target.services.clone_from(&swarms.source.services);
        swarms
            .target
            .claims
            .extend(claimed_by.map(|it| of(json!({"Volume": "data", "Service": it}))));
        swarms
    };
    deployed("shutdown", Some("(imported)")).refuses_volume(Level::Note, "is kept");
    deployed("shutdown", Some("db")).refuses_volume(Level::Error, "may lack Docker's files");
    deployed("running", None).refuses_volume(Level::Error, "still writes");
    assert_eq!(
        deployed("shutdown", None).volumes().0,
        ["data s-w1 claimed kept"]
    );
}

#[test]
fn a_share_that_was_created_by_hand_is_needed_on_every_node() {
    let mut swarms = database("running");
    swarms.source.hosts[1].volumes[0].options = of(json!({"device": ":/export"}));
    assert_eq!(swarms.volumes().0, ["data s-m1", "data s-w1"]);
}

#[test]
fn a_volume_that_binds_a_directory_is_named_if_the_hosts_change() {
    let mut swarms = swarms().with_service("db", 1, "data");
    let container = &mut swarms.source.services[0].spec.task_template.container_spec;
    container.as_mut().unwrap().mounts[0].volume_options =
        of(json!({"DriverConfig": {"Options": {"device": "/srv/db"}}}));
    assert_eq!(swarms.volumes().1.text(), "");
    swarms.target.nodes[1].status.addr = "new".into();
    assert!(swarms.volumes().1.text().contains("/srv/db of its host"));
}

#[test]
fn volumes_of_replicas_need_all_hosts_and_a_node_each() {
    let replicas = || {
        let swarms = swarms().with_service("web", 2, "v");
        swarms
            .with_task(("web", 1), 0, "v", "shutdown")
            .with_task(("web", 2), 1, "v", "shutdown")
    };
    let mut swarms = replicas();
    swarms.source.tasks.clear();
    swarms.source.hosts.truncate(1);
    swarms.refuses_volume(Level::Error, "on w1: add a --from");
    let mut swarms = replicas();
    swarms.renames.push(("w1".into(), "m1".into()));
    swarms.refuses_volume(Level::Error, "two hosts would go to m1");
}

#[test]
fn a_service_that_has_run_to_its_end_is_not_started_again() {
    for (condition, state, runs_once) in [
        ("none", "complete", true),
        ("none", "failed", true),
        ("on-failure", "complete", true),
        ("on-failure", "shutdown", false),
        ("any", "complete", false),
    ] {
        let mut source = database(state)
            .with_task(("db", 1), 1, "data", "failed")
            .source;
        source.services[0].spec.task_template.restart_policy = of(json!({"Condition": condition}));
        assert_eq!(services::last_tasks(&source, &source.services[0]).len(), 1);
        assert_eq!(
            services::runs_once(&source, &source.services[0]),
            runs_once,
            "{condition} {state}"
        );
    }
}

#[test]
fn a_writer_that_was_removed_during_the_copy_is_noticed() {
    let writer = |id: &str, is_writable: &str| {
        let event = of(
            json!({"Action": "mount", "Actor": {"ID": "data", "Attributes": {"container": id, "read/write": is_writable}}}),
        );
        volumes::removed_writer(&[event], &[container("reader", "data", false)], "data")
    };
    assert_eq!(
        [
            writer("reader", "true"),
            writer("gone", "false"),
            writer("gone", "true")
        ],
        [None, None, Some("gone".into())]
    );
    let others = [("unmount", "data"), ("mount", "logs")].map(|(action, volume)| {
        of(json!({"Action": action, "Actor": {"ID": volume, "Attributes": {"container": "gone"}}}))
    });
    assert_eq!(volumes::removed_writer(&others, &[], "data"), None);
}

#[test]
fn an_image_with_a_digest_is_pulled_if_the_architecture_changes() {
    let mut swarms = swarms();
    let reference =
        console::reference::Reference::parse(&format!("db:1@sha256:{}", "a".repeat(64))).unwrap();
    assert!(!images::needs_registry(&swarms, &reference));
    for node in &mut swarms.target.nodes {
        node.description.platform.architecture = "aarch64".into();
    }
    assert!(images::needs_registry(&swarms, &reference));
}

#[test]
fn a_service_that_returned_to_docker_must_be_removed_before_another_switch() {
    let level = |state, changed_at: &str, is_stopped| {
        let mut swarms = database(state);
        swarms.source.tasks[0].status.timestamp = of(json!(changed_at));
        let mut ours: Service = of(json!({"UpdatedAt": "2026-01-02T00:00:00Z"}));
        ours.spec = services::started(swarms.source.services[0].spec.clone());
        if is_stopped {
            ours.spec = services::stopped(ours.spec);
        }
        swarms.target.services.push(ours);
        services::stopped_after_switch(&swarms, &swarms.source.services[0]).map(|it| it.0)
    };
    let (before, after) = ("2026-01-01T00:00:00Z", "2026-01-09T00:00:00Z");
    assert_eq!(level("shutdown", before, true), Some(Level::Note));
    assert_eq!(level("shutdown", after, true), Some(Level::Error));
    assert_eq!(level("running", before, true), Some(Level::Error));
    assert_eq!(level("shutdown", after, false), None);
}

#[test]
fn an_empty_volume_of_a_users_service_does_not_pass_for_a_copy() {
    assert_eq!(volumes::kept(false, true).0, Level::Error);
    assert_eq!(volumes::kept(false, false).0, Level::Note);
    let (level, why) = volumes::kept(true, true);
    assert!(level == Level::Note && why.contains("may lack Docker's files"));
}

#[test]
fn credentials_are_stored_with_a_service_that_is_unchanged() {
    let writes = |is_current, flags| services::needs_write(is_current, &args(flags));
    assert!(writes(true, "--with-registry-auth"));
    assert!(writes(false, "") && !writes(true, ""));
}

#[test]
fn images_with_the_same_layers_differ_by_any_setting() {
    let image = |id: &str, config: Value| of(json!({"Id": id, "Config": config}));
    let plain = image("a", json!({}));
    assert!(images::is_same(
        &plain,
        &image("b", json!({"User": "", "Labels": null, "Hostname": ""}))
    ));
    for config in [
        json!({"User": "app"}),
        json!({"Healthcheck": {"Test": ["NONE"]}}),
        json!({"Volumes": {"/v": {}}}),
        json!({"WorkingDir": "/w"}),
        json!({"StopSignal": "SIGINT"}),
        json!({"Labels": {"a": "b"}}),
    ] {
        assert!(
            !images::is_same(&plain, &image("b", config.clone())),
            "{config}"
        );
    }
}

#[test]
fn an_image_that_the_manager_has_pulled_needs_credentials_too() {
    let note = |has_credentials| images::Pull::PulledByManager.note("db:1", has_credentials);
    assert!(note(false).contains("--with-registry-auth") && !note(true).contains("log in"));
}

#[test]
fn a_subnet_inside_the_ingress_network_is_given_up_only_after_a_refusal() {
    let network = |name: &str, subnet: &str| -> Network {
        of(json!({
            "Name": name, "Scope": "swarm", "Driver": "overlay", "Ingress": name == "ingress",
            "IPAM": {"Config": [{"Subnet": subnet}]},
        }))
    };
    let (mut swarms, mut report) = (swarms(), Report::default());
    swarms
        .target
        .networks
        .push(network("ingress", "10.255.0.0/16"));
    let [inside, outside] = ["10.255.1.0/24", "10.0.1.0/24"]
        .map(|it| networks::request(&swarms, &network("a", it), &mut report).unwrap());
    assert_eq!(report.text(), "");
    assert_eq!(networks::fallback(&swarms, &outside), None);
    let other = networks::fallback(&swarms, &inside).unwrap();
    assert!(inside.ipam.unwrap().config.is_some() && other.ipam.unwrap().config.is_none());
}

#[test]
fn an_encrypted_ingress_network_needs_an_encrypted_swarm() {
    let ingress = of(json!({"Name": "ingress", "Ingress": true, "Options": {"encrypted": ""}}));
    let mut swarms = swarms();
    for is_encrypted in [false, true] {
        swarms.target.cluster.spec = of(json!({"Starling": {"Encrypt": is_encrypted}}));
        let mut report = Report::default();
        networks::request(&swarms, &ingress, &mut report);
        assert_eq!(report.holds_back("network ingress"), !is_encrypted);
    }
}

#[test]
fn a_service_that_depends_on_the_default_runtime_is_a_problem() {
    let problem = |runtime: Option<&str>, task: &Value, image_env: &[&str]| {
        let mut swarms = database("running");
        match runtime {
            Some(name) => swarms.source.hosts[1].info.default_runtime = name.into(),
            None => swarms.source.hosts.truncate(1),
        }
        // The service has not run on this host.
        swarms.source.hosts[0].info.default_runtime = "kata".into();
        let special = runtimes::special(&swarms.source, &swarms.source.services[0]);
        let spec = of(json!({"Name": "db", "TaskTemplate": task}));
        let image_env = Vec::from_iter(image_env.iter().map(|it| (*it).to_owned()));
        runtimes::problem(&special, &spec, &image_env).unwrap_or_default()
    };
    let (nvidia, all) = (Some("nvidia"), "NVIDIA_VISIBLE_DEVICES=all");
    let with_env = |variable: &str| json!({"ContainerSpec": {"Env": [variable]}});
    let reserving = |kind: &str| {
        let resource = json!({"DiscreteResourceSpec": {"Kind": kind, "Value": 1}});
        json!({"Resources": {"Reservations": {"GenericResources": [resource]}}})
    };
    let plain = with_env("A=1");
    for (text, words) in [
        (problem(nvidia, &with_env(all), &[]), "update --gpus 1 db"),
        (problem(nvidia, &plain, &[all]), "runtime nvidia on w1"),
        (
            problem(nvidia, &reserving("NVIDIA-GPU"), &[]),
            "--gpus 1 --generic-resource-rm NVIDIA-GPU db",
        ),
        (problem(None, &with_env(all), &[]), "no --from"),
        (problem(Some("runsc"), &plain, &[]), "runtime runsc"),
    ] {
        assert!(text.contains(words), "{words}: {text}");
    }
    for text in [
        problem(Some("runc"), &with_env(all), &[]),
        problem(None, &plain, &[]),
        problem(nvidia, &reserving("SSD"), &[]),
        problem(nvidia, &with_env("NVIDIA_VISIBLE_DEVICES=void"), &[all]),
        problem(nvidia, &reserving("nvidia.com/gpu"), &[all]),
    ] {
        assert_eq!(text, "");
    }
}

#[test]
fn traefik_s_labels_are_noted_as_routes_with_the_middlewares_of_other_services() {
    let mut swarms = swarms()
        .with_service("web", 1, "data")
        .with_service("proxy", 1, "acme");
    swarms.source.services[0].spec.labels = of(json!({
        "traefik.http.routers.web.rule": "Host(`example.com`)",
        "traefik.http.routers.web.middlewares": "gzip",
        "traefik.http.services.web.loadbalancer.server.port": "80",
    }));
    swarms.source.services[1].spec.labels = of(json!({
        "traefik.http.middlewares.gzip.compress": "true",
    }));
    let mut report = Report::default();
    services::translate(&swarms, &["web".to_owned()], &mut report).unwrap();
    let route = "\n    starling.route: https://example.com,port=80,compress\n";
    assert!(report.text().contains(route), "{}", report.text());
    assert!(!report.holds_back("service web"));
}
