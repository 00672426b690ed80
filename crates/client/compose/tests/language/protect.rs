//! `--protect` and `--https`.

mod absolute;
mod backups;
mod conditions;
mod hosts;
mod keys;
mod later_data;
mod later_files;
mod later_mounts;
mod later_settings;
mod later_sources;
mod later_swarm;
mod later_variables;
mod later_ways;
mod pre_start;
mod risks;
mod routes;
mod stores;
mod story;
mod swarm;
mod volumes;

use compose::stack::protect::{anonymous_volume, directory_volume};
use swarm::Swarm;

const SYNC: &str = "sync=write,failover=auto";
const ROUNDS: &str = "every=1m,failover=auto";

fn service(name: &str, volumes: &str) -> String {
    format!("{name}: {{image: i, volumes: [{volumes}]}}")
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[test]
fn names_are_readable_and_differ_for_different_paths() {
    assert_eq!(directory_volume("shop", "data/db"), "shop_dir.data.db");
    let anonymous = anonymous_volume("shop", "db", "/var/lib/mysql/");
    assert_eq!(anonymous, "shop_db.at.var.lib.mysql");
    let paths = ["a/b", "a.b", "a b", "ab", "../a/b", ".a/b", ".", "..", "ä"];
    let names = std::collections::BTreeSet::from_iter(paths.map(|it| directory_volume("s", it)));
    assert_eq!(names.len(), paths.len());
}

#[test]
fn settings_travel_and_each_directory_of_data_is_one_volume() {
    let mut swarm = Swarm::with(&[
        "a.conf=1",
        "?b.conf=2",
        "site/x=3",
        "?site/y=4",
        "../keys/k=5",
    ]);
    let web = "./a.conf:/a, ./b.conf:/b, './site:/site:ro', '../keys:/keys:ro', ./data/up:/up, ~/logs:/logs";
    let db = "./data:/data, /var/run/docker.sock:/sock, '/etc/localtime:/t:ro'";
    let reader = "'./data/up/new:/new:ro'";
    let all = [
        service("web", web),
        service("db", db),
        service("reader", reader),
    ];
    swarm.deploy_untracked(&all.join(","), "--protect");
    let logs = format!("/logs {}", directory_volume("app", "~/logs"));
    let archives = ["/a [=1]", "/b [=2]", "/site [/ x=3 y=4]", "/keys [/ k=5]"];
    assert_eq!(
        swarm.mounts("web"),
        [&["/up app_dir.data/up", &logs], &archives[..]].concat()
    );
    assert_eq!(
        swarm.mounts("db"),
        [
            "/data app_dir.data",
            "/sock /var/run/docker.sock",
            "/t /etc/localtime"
        ]
    );
    assert_eq!(swarm.mounts("reader"), ["/new app_dir.data/up/new"]);
    assert_eq!(
        ["web", "db", "reader"].map(|it| swarm.label(it, "standby")),
        [SYNC; 3]
    );
    assert_eq!(
        ["db", "reader"].map(|it| swarm.label(it, "backup").is_empty()),
        [false, true]
    );
    // The stack remembers the option.
    let before = swarm.facts.deployed.clone();
    swarm.deploy(&all.join(","), "").unwrap();
    assert_eq!(swarm.facts.deployed, before);
}

#[test]
fn data_of_the_client_is_never_uploaded_unasked() {
    let mut swarm = Swarm::with(&[
        "data/app.example.ini=template",
        "?data/app.ini=copy",
        "data/db.sample=text",
        "?data/db=\0rows",
        "data/cache/.gitkeep",
        "?data/notes.txt=private",
        "readme=text",
    ]);
    let both = [service("db", "./data:/data"), service("web", "'.:/app:ro'")].join(",");
    let flags = "--protect --omit=compose.yaml";
    let refusal = swarm.deploy(&both, flags).unwrap_err();
    swarm.deploy_untracked(&both, flags);
    let settings = "/data [app.example.ini=template app.ini=copy cache/ db.sample=text]";
    assert_eq!(swarm.mounts("db"), ["/data app_dir.data", settings]);
    assert_eq!(
        swarm.mounts("web"),
        ["/app/data app_dir.data", "/app [/ data/ readme=text]"]
    );
    has(
        &refusal,
        "start without the files that Git does not track (db, notes.txt)",
    );
    has(
        &refusal,
        "`tar -C ./data -c . | starling volume import --label com.docker.stack.namespace=app app_dir.data`",
    );

    // Without its writer, the directory is still data.
    let mut swarm = Swarm::with(&["?data/notes.txt=private"]);
    swarm
        .deploy(&service("db", "./data:/data"), "--protect --empty=data")
        .unwrap();
    swarm
        .deploy(&service("db", "'./data:/data:ro'"), "")
        .unwrap();
    assert_eq!(swarm.mounts("db"), ["/data app_dir.data"]);

    let mut swarm = Swarm::with(&["?my data/a=1"]);
    let refusal = swarm.deploy(&service("db", "'./my data:/d'"), "--protect");
    has(&refusal.unwrap_err(), "`tar -C './my data' -c . | ");

    for content in ["", "\0rows"] {
        let mut swarm = Swarm::with(&[&format!("?app.db={content}")]);
        let refusal = swarm.deploy(&service("db", "./app.db:/var/app/db"), "--protect");
        has(
            &refusal.unwrap_err(),
            "mount a directory at /var/app instead",
        );
    }
}

#[test]
fn without_git_the_user_decides_once() {
    let mut swarm = Swarm::with(&["conf/a=1", "data/b=2"]);
    swarm.disk.git = None;
    let db = service("db", "./conf:/conf, ./data:/data, ./new:/new");
    let refusal = swarm.deploy(&db, "--protect").unwrap_err();
    has(&refusal, "`--upload ./conf`");
    has(&refusal, "`--empty ./data`");
    has(
        &swarm.deploy(&db, "--protect --upload=cnf").unwrap_err(),
        "no service mounts that path",
    );
    for flags in ["--protect --upload=conf --empty=./data/", ""] {
        swarm.deploy(&db, flags).unwrap();
        assert_eq!(
            swarm.mounts("db"),
            ["/data app_dir.data", "/new app_dir.new", "/conf [/ a=1]"]
        );
    }
}

#[test]
fn a_running_service_never_loses_its_data_to_a_new_volume() {
    let changes = [
        (
            "./data:/data",
            "./data:/data",
            "ssh HOST tar -C /ann/app/data -c . | starling volume import --label com.docker.stack.namespace=app app_dir.data",
        ),
        (
            "named:/data",
            "./data:/data",
            "starling volume export app_named | starling volume import --label com.docker.stack.namespace=app app_dir.data",
        ),
        ("/data", "/data", "--accept app_db.at.data"),
    ];
    for (before, after, cure) in changes {
        let mut swarm = Swarm::with(&[]);
        swarm.deploy(&service("db", before), "").unwrap();
        has(
            &swarm
                .deploy(&service("db", after), "--protect")
                .unwrap_err(),
            cure,
        );
        swarm.facts.swarm.volumes = vec!["app_dir.data".into(), "app_db.at.data".into()];
        swarm.deploy(&service("db", after), "--protect").unwrap();
        has(&swarm.said, "; replaces ");
        let refusal = swarm.deploy(&service("db", after), "--protect=false");
        has(&refusal.unwrap_err(), "it would lose volume");
    }
    // Nor to another spelling of its path, after the stack was removed.
    let mut swarm = Swarm::with(&[]);
    swarm.facts.swarm.volumes = vec!["app_dir.data".into()];
    let renamed = service("db", "./db:/data");
    has(
        &swarm.deploy(&renamed, "--protect").unwrap_err(),
        "not the data in volume app_dir.data",
    );
    swarm.deploy(&renamed, "--protect --empty=./db").unwrap();
}

#[test]
fn a_mount_keeps_its_kind_whatever_the_next_client_has() {
    let mut swarm = Swarm::with(&["conf/a=1", "data/db/b=2"]);
    let db = service("db", "'./conf:/conf:ro', ./data/db:/db");
    swarm.deploy(&db, "--protect").unwrap();
    // A new outer directory does not take the inner one's place.
    let more = format!("{db}, {}", service("tool", "./data:/all"));
    swarm.deploy(&more, "").unwrap();
    assert_eq!(swarm.mounts("db")[0], "/db app_dir.data.db");
    assert_eq!(
        swarm.mounts("tool")[..2],
        ["/all app_dir.data", "/all/db app_dir.data.db"]
    );
    // Without a record, nothing says which files the service has.
    swarm.facts.swarm.record = None;
    let writable = service("db", "./conf:/conf, ./data/db:/db");
    has(
        &swarm.deploy(&writable, "").unwrap_err(),
        "would now get a volume",
    );
    swarm.disk.git = None;
    has(
        &swarm.deploy(&db, "").unwrap_err(),
        "deploy from a checkout",
    );
    swarm.disk.files.clear();
    has(
        &swarm.deploy(&db, "").unwrap_err(),
        "this checkout lacks ./conf,",
    );
}

#[test]
fn anonymous_volumes_get_names_that_outlast_the_image() {
    let mut swarm = Swarm::with(&[]);
    swarm.declared = vec!["/var/lib/db/".into(), "/mounted".into()];
    swarm.facts.swarm.volumes = vec!["app_db.at.migrated".into()];
    let db = service("db", "/written, named:/mounted");
    swarm.deploy(&db, "--protect").unwrap();
    let expected = [
        "/mounted app_named",
        "/written app_db.at.written",
        "/migrated app_db.at.migrated",
        "/var/lib/db app_db.at.var.lib.db",
    ];
    assert_eq!(swarm.mounts("db"), expected);
    swarm.declared.clear();
    swarm.deploy(&db, "").unwrap();
    assert_eq!(swarm.mounts("db"), expected);
    has(
        &swarm.deploy("db: {image: i, scale: 2}", "").unwrap_err(),
        "several tasks would now share",
    );
}

#[test]
fn what_cannot_be_protected_or_cannot_work_is_refused_with_a_cure() {
    let large = format!("large={}", "x".repeat(600 << 10));
    for (settings, cure) in [
        ("volumes: [/srv/db:/db]", "Write `db-data:/db`"),
        ("volumes: [bound:/db]", "remove its driver_opts"),
        ("volumes: [plugin:/db]", "remove its driver and"),
        (
            "volumes: [named:/db], deploy: {mode: global}",
            "`starling.mounts.disposable: /db`",
        ),
        (
            "volumes: [named:/db], scale: 2, ports: ['127.0.0.1:1:1']",
            "write `replicas: 1`",
        ),
        (
            "volumes: [./missing.conf:/c]",
            "it does not exist: create it",
        ),
        ("volumes: ['./large:/c:ro']", "exceeds the limit of 500 KiB"),
        ("network_mode: none", "`internal: true`"),
        (
            "network_mode: 'container:vpn'",
            "reach the other service by its name",
        ),
        (
            "post_start: [{command: a}]",
            "put the command into the entrypoint",
        ),
        (
            "networks: {default: {ipv4_address: 10.0.0.2}}, command: ping 10.0.0.2",
            "write the name db there",
        ),
    ] {
        let mut swarm = Swarm::with(&[&large]);
        let db = format!("db: {{image: i, {settings}}}");
        has(&swarm.deploy(&db, "--protect").unwrap_err(), cure);
        swarm.deploy(&db, "").unwrap();
    }
    let mut swarm = Swarm::with(&[]);
    let shared =
        "db: {image: i, volumes: [/srv/db:/db], deploy: {labels: {starling.mounts.shared: /db}}}";
    swarm.deploy(shared, "--protect").unwrap();
    assert_eq!(swarm.mounts("db"), ["/db /srv/db"]);
    let needs_no_claim = service("db", "share:/db, logs:/logs, mislabelled:/files");
    let mut swarm = Swarm::with(&[]);
    let refusal = swarm.deploy(&needs_no_claim, "--protect").unwrap_err();
    has(&refusal, "`starling.mounts.shared: /files`");
    (swarm.deploy(
        &needs_no_claim,
        "--protect --accept=db:host-directory --accept=db:shared-writer",
    ))
    .unwrap();
}

#[test]
fn labels_in_the_file_win_for_all_services_of_a_volume() {
    let mut swarm = Swarm::with(&[]);
    let db = "db: {image: i, volumes: [named:/d], deploy: {labels: {starling.standby: every=5s}}}";
    let all = format!(
        "{db}, {}, {}",
        service("web", "named:/d"),
        service("cache", "other:/d")
    );
    swarm.deploy(&all, "--protect").unwrap();
    assert_eq!(
        ["db", "web", "cache"].map(|it| swarm.label(it, "standby")),
        ["every=5s", "every=5s", SYNC]
    );
}

#[test]
fn a_backup_made_by_hand_outlasts_the_next_scheduled_one() {
    let mut swarm = Swarm::with(&[]);
    swarm
        .deploy(&service("db", "named:/d"), "--protect")
        .unwrap();
    let labels = model::VolumeLabels::of(&swarm.spec("db").labels);
    let policy = labels.backups.unwrap().unwrap();
    // The rules for hours, days and weeks keep only the newest backup of each period.
    let (every, within) = (policy.every.unwrap(), policy.retention.within);
    assert!(within > every, "{policy:?}");
}

#[test]
fn distant_hosts_get_rounds_but_no_measurement_takes_sync_away() {
    let (mut swarm, db) = (Swarm::with(&[]), service("db", "named:/d"));
    swarm.open_exit = "db has privileges";
    for (millis, flags, standby, said) in [
        (1, "--protect", SYNC, "because db has privileges"),
        (30, "", SYNC, "--protect=rounds is faster"),
        (30, "--protect=rounds", ROUNDS, "each minute"),
        (1, "", ROUNDS, "each minute"),
    ] {
        swarm.facts.swarm.round_trip = millis * 1_000_000;
        swarm.deploy(&db, flags).unwrap();
        assert_eq!(swarm.label("db", "standby"), standby, "{millis} ms");
        has(&swarm.said, said);
    }
    swarm.facts.swarm.hosts = 1;
    swarm.deploy(&db, "").unwrap();
    has(&swarm.said, "standbys begin as soon as hosts join");
    has(
        &swarm.said,
        "not in force yet: failovers need three hosts, and backups need",
    );
    (swarm.facts.swarm.hosts, swarm.facts.swarm.has_backups) = (3, true);
    swarm.deploy(&db, "").unwrap();
    assert!(!swarm.said.contains("not in force"), "{}", swarm.said);
    swarm.facts.swarm.has_claims = false;
    has(&swarm.deploy(&db, "").unwrap_err(), "--volume-claims");
}

#[test]
fn services_behave_as_under_compose() {
    let mut swarm = Swarm::with(&[]);
    let proxy = "proxy: {image: i, network_mode: host, restart: always, command: 'to localhost:80'}, metrics: {image: i, network_mode: host}";
    let app = "my.app: {image: i, ports: ['127.0.0.1:80:80'], environment: ['A={{ .Name }}', 'B={{.Task.Slot}}']}";
    swarm
        .deploy(&format!("{proxy}, {app}"), "--protect --spread")
        .unwrap();
    assert_eq!(
        swarm.mounts("proxy"),
        ["/.starling-same-host app_same-host"]
    );
    assert_eq!(swarm.mounts("my-app"), swarm.mounts("proxy"));
    assert!(swarm.mounts("metrics").is_empty());
    let task = |name| swarm.spec(name).task_template.clone();
    assert_eq!(
        ["proxy", "my-app"].map(|it| task(it).restart_policy.unwrap().condition),
        ["any", "on-failure"]
    );
    assert_eq!(
        task("my-app").container_spec.unwrap().env,
        [r#"A={{"{{"}} .Name }}"#, "B={{.Task.Slot}}"]
    );
}

#[test]
fn a_name_is_remembered_and_takes_the_place_of_port_80() {
    let mut swarm = Swarm::with(&[]);
    let all = "web: {image: i, ports: ['80:8000', '22:22']}, api: {image: i}";
    for flags in [
        "--https=web=Shop.example.com --https=api=api.example.com",
        "",
    ] {
        swarm.deploy(all, flags).unwrap();
        assert_eq!(
            swarm.label("web", "route.https-1"),
            "https://shop.example.com,port=8000"
        );
        assert_eq!(
            swarm.label("api", "route.https-1"),
            "https://api.example.com,port=3000"
        );
        assert_eq!(
            swarm.spec("web").endpoint_spec.clone().unwrap().ports.len(),
            1
        );
    }
    has(
        &swarm.deploy(all, "--https=web=").unwrap_err(),
        "services.web.ports: it publishes 80",
    );
    has(
        &swarm.deploy(all, "--https=wev=a").unwrap_err(),
        "did you mean \"web\"",
    );
    swarm.deploy(all, "--https=web= --https=api=").unwrap();
    assert_eq!(swarm.label("web", "route.https-1"), "");
}

#[test]
fn no_other_change_of_a_mount_starts_a_running_service_empty() {
    let all = service("all", "./data:/all");
    let db = |volume: &str| format!("{all}, {}", service("db", volume));
    for (flags, before, after, cure) in [
        (
            "",
            "./data/db:/db",
            "./data/db:/db",
            "`ssh HOST tar -C /ann/app/data -c",
        ),
        ("", "/srv/db:/db", "named:/db", "`--accept app_named`"),
        (
            "--protect",
            "./db:/db",
            "named:/db",
            "volume export app_dir.db",
        ),
        (
            "--protect",
            "./data/db:/db",
            "./data/pg:/db",
            "`starling volume import --path pg app_dir.data app_dir.data.tar && rm",
        ),
    ] {
        let mut swarm = Swarm::with(&[]);
        swarm.deploy(&db(before), flags).unwrap();
        has(&swarm.deploy(&db(after), "--protect").unwrap_err(), cure);
    }
    // The first deploy has not seen that the image has a volume.
    let mut swarm = Swarm::with(&[]);
    swarm.deploy("db: {image: i}", "--protect").unwrap();
    swarm.declared = vec!["/db".into()];
    has(
        &swarm.deploy("db: {image: i}", "").unwrap_err(),
        "service cp app_db:/db/. -",
    );
    swarm
        .deploy("db: {image: i}", "--empty=app_db.at.db")
        .unwrap();
}

#[test]
fn a_deploy_that_is_repeated_changes_nothing() {
    let mut swarm = Swarm::with(&["?data/app.yml=1", "?conf/key=2"]);
    let binds = "./data:/data, ./data/app.yml:/app.yml, '/data/media:/media:ro', './plugins:/p:ro', './conf:/conf:ro'";
    for _ in 0..2 {
        swarm.deploy_untracked(&service("db", binds), "--protect");
        let expected = [
            "/data app_dir.data",
            "/media /data/media",
            "/app.yml [=1]",
            "/p [/]",
            "/conf [/ key=2]",
        ];
        assert_eq!(swarm.mounts("db"), expected);
    }
    // A clean checkout lacks the key.
    swarm.disk.files.remove("/ann/app/conf/key");
    swarm
        .disk
        .files
        .insert("/ann/app/conf/".into(), String::new());
    has(
        &swarm.deploy(&service("db", binds), "").unwrap_err(),
        "this checkout lacks ./conf/key,",
    );
}

#[test]
fn a_reader_uploads_no_data_and_a_checkout_hides_none_silently() {
    let mut swarm = Swarm::with(&["?data/rows=text"]);
    let services = format!(
        "{}, tool: {{image: i, profiles: [a], volumes: [./data:/d]}}",
        service("web", "'./data:/d:ro'")
    );
    swarm.deploy_untracked(&services, "--protect");
    assert_eq!(swarm.mounts("web"), ["/d app_dir.data"]);

    let mut swarm = Swarm::with(&[
        "data/app.ini=1",
        "data/seed=SQLite format 3\0",
        "?data/app.db=\0",
    ]);
    let services = [
        service("db", "./data:/d"),
        service("web", "'./data/app.db:/db:ro'"),
    ]
    .join(",");
    has(
        &swarm.deploy(&services, "--protect").unwrap_err(),
        "it looks like data",
    );
    swarm.facts.swarm.volumes = vec!["app_dir.data".into()];
    swarm.deploy(&services, "--protect").unwrap();
    assert_eq!(swarm.mounts("db"), ["/d app_dir.data", "/d [app.ini=1]"]);
    assert_eq!(swarm.mounts("web"), ["/db app_dir.data/app.db"]);
    has(
        &swarm.said,
        "hide those with the same names in the volume of ./data (app.ini)",
    );
}
