//! Later deploys of a protected stack from other checkouts: its variables, files and ports.

use super::swarm::Swarm;
use super::{has, service};

const WEB: &str = r#"web: {image: i, ports: ["${BIND:-0.0.0.0}:8000:80"], env_file: [{path: web.env, required: false}],
    environment: ["URL=pg://${USER_NAME:-app}:${KEY:-changeme}@db", PASSED, "LEVEL=${LEVEL:-info}"]}"#;
const LAPTOP: [&str; 2] = [
    "!.env=KEY=hunter2\nBIND=127.0.0.1\nPASSED=on\nLEVEL=info\nUNUSED=1",
    "!web.env=TOKEN=t{{0}}p",
];

fn deployed(files: &[&str], services: &str) -> Swarm {
    let mut swarm = Swarm::with(files);
    swarm.deploy(services, "--protect").unwrap();
    swarm
}

#[test]
fn a_fresh_clone_keeps_the_variables_or_is_refused() {
    let mut swarm = deployed(&LAPTOP, WEB);
    let (specs, record) = (
        swarm.facts.deployed.clone(),
        swarm.facts.swarm.record.clone(),
    );
    assert!(!format!("{record:?}").contains("hunter2"));
    swarm.check_out(&["!.env-", "!web.env-"]);
    // A pipeline passes an empty value for a secret that it lacks.
    swarm.environment.insert("KEY".into(), String::new());
    let refusal = swarm.deploy(WEB, "").unwrap_err();
    has(
        &refusal,
        "has BIND, KEY, PASSED from ./.env, which this deploy lacks: keep what the swarm has with `--keep ./.env`",
    );
    has(&refusal, "has TOKEN from ./web.env");
    has(&refusal, "would open its port 127.0.0.1:8000 as *:8000");
    for _ in 0..2 {
        swarm.deploy(WEB, "--keep=.env --keep=web.env").unwrap();
        assert_eq!(
            (&swarm.facts.deployed, &swarm.facts.swarm.record),
            (&specs, &record)
        );
    }
    // The value outlasts a commit that uses it in another way.
    let moved = WEB.replace("URL=pg://", "DSN=postgres://");
    swarm.deploy(&moved, "--keep=.env --keep=web.env").unwrap();
    has(
        &format!("{:?}", swarm.spec("web")),
        "DSN=postgres://app:hunter2@db",
    );
    has(&swarm.said, "Variables of app_web: DSN (new), URL (gone)");
    let accepted = "--accept=.env --accept=web.env";
    has(
        &swarm.deploy(WEB, accepted).unwrap_err(),
        "`--accept app_web:8000`",
    );
    swarm
        .deploy(WEB, &format!("{accepted} --accept=app_web:8000"))
        .unwrap();
    has(&swarm.said, "Ports of app_web: 127.0.0.1:8000 -> *:8000");
    swarm.deploy(WEB, "").unwrap();
}

#[test]
fn a_variable_that_a_commit_removes_or_changes_is_not_a_loss() {
    let mut swarm = deployed(&LAPTOP, WEB);
    swarm.check_out(&[]);
    swarm
        .deploy(r#"web: {image: i, ports: ["8000:80"]}"#, "")
        .unwrap();

    let mut swarm = deployed(&[".env=KEY=a\nPASSED=b", "web.env=A=1\nB=2"], WEB);
    swarm.check_out(&[".env=KEY=a", "web.env=A=1"]);
    swarm.deploy(WEB, "").unwrap();
    // These have only left the repository.
    swarm.check_out(&["!.env-", "!web.env-"]);
    assert_eq!(swarm.deploy(WEB, "").unwrap_err().lines().count(), 2);
    swarm.check_out(&[]);
    swarm.deploy(WEB, "").unwrap();
}

#[test]
fn without_a_record_a_missing_variable_opens_no_port() {
    let mut swarm = deployed(&LAPTOP, WEB);
    swarm.facts.swarm.record = None;
    swarm.check_out(&[]);
    has(&swarm.deploy(WEB, "").unwrap_err(), "set the variable BIND");
}

#[test]
fn a_second_file_is_not_forgotten() {
    let (web, more) = (
        "web: {image: i}",
        "={services: {web: {environment: [A=1]}}}",
    );
    let start = |file: &str| {
        let mut swarm = Swarm::with(&[&format!("{file}{more}"), &format!("next.yaml{more}")]);
        swarm
            .deploy(web, "--protect -c=compose.yaml -c=prod.yaml")
            .unwrap();
        swarm
    };
    let mut swarm = start("prod.yaml");
    for flags in ["", "-c=compose.yaml"] {
        has(
            &swarm.deploy(web, flags).unwrap_err(),
            "`-c compose.yaml -c prod.yaml`",
        );
    }
    swarm.deploy(web, "-c=compose.yaml -c=next.yaml").unwrap();
    has(
        &swarm.said,
        "Compose files: ./next.yaml (new), ./prod.yaml (gone)",
    );
    for (file, is_lost) in [("prod.yaml", false), ("?prod.yaml", true)] {
        let mut swarm = start(file);
        swarm.check_out(&[]);
        assert_eq!(swarm.deploy(web, "").is_err(), is_lost);
    }
}

#[test]
fn a_pipeline_brings_its_changes_and_keeps_the_files_that_it_lacks() {
    let web =
        "web: {image: i, secrets: [token], volumes: ['./conf:/c:ro', ./key.pem:/k, ./data:/d]}";
    let private = [
        "?conf/tls/key=k",
        "?key.pem=p",
        "?token=t",
        "?data/app.ini=i",
    ];
    let public = |text: &'static str| ["data/app.ini.example=e", text];
    let mut swarm = deployed(&[&private[..], &public("conf/a=1")].concat(), web);
    swarm.check_out(&public("conf/a=2"));
    has(&swarm.deploy(web, "").unwrap_err(), "`--keep ./token`");
    let refusal = swarm.deploy(web, "--keep=token").unwrap_err();
    for source in ["conf", "key.pem", "data"] {
        has(&refusal, &format!("`--keep ./{source}`"));
    }
    let kept = "--keep=token --keep=conf --keep=key.pem --keep=data";
    swarm.deploy(web, kept).unwrap();
    let mounts = [
        "/d app_dir.data",
        "token [t]",
        "/c [/ a=2 tls/ tls/key=k]",
        "/k [=p]",
        "/d [app.ini=i app.ini.example=e]",
    ];
    assert_eq!(swarm.mounts("web"), mounts);
    has(&swarm.said, "Files: ./conf/a (changed)");
    // Neither the pipeline nor the laptop replaces a task again.
    let specs = swarm.facts.deployed.clone();
    swarm.deploy(web, kept).unwrap();
    swarm.check_out(&[&private[..], &public("conf/a=2")].concat());
    swarm.deploy(web, "").unwrap();
    assert_eq!(swarm.facts.deployed, specs);
}

#[test]
fn a_setting_goes_only_when_a_commit_deletes_it() {
    for volume in ["./conf:/c", "'./conf:/c:ro'"] {
        let (web, all) = (service("web", volume), ["conf/a=1", "conf/sub/b=2"]);
        let outcome = |files: &[&str], edit: &dyn Fn(&mut Swarm)| {
            let mut swarm = deployed(&all, &web);
            swarm.check_out(files);
            edit(&mut swarm);
            swarm
                .deploy(&web, "")
                .map(|()| swarm.mounts("web").concat() + &swarm.said)
        };
        has(&outcome(&all[..1], &|_| {}).unwrap(), "./conf/sub/b (gone)");
        has(
            &outcome(&["conf/a=1", "!conf/sub/b=2"], &|_| {}).unwrap(),
            "sub/b=2",
        );
        has(&outcome(&all, &|it| it.disk.git = None).unwrap(), "sub/b=2");
        let pointer = "conf/sub/b=version https://git-lfs.github.com/spec/v1";
        for (files, whose) in [
            (&["conf/a=1", "!conf/sub/b-"], "the running stack has"),
            (&["conf/a=1", "conf/sub/b-"], "Git tracks"),
            (&["conf/a-", "conf/sub/b-"], "Git tracks"),
            (&["conf/a=1", pointer], "Git LFS has"),
        ] {
            has(
                &outcome(files, &|_| {}).unwrap_err(),
                &format!("./conf/sub/b, which {whose}"),
            );
        }
        let unfetched = |it: &mut Swarm| {
            let git = it.disk.git.as_mut().unwrap();
            git.unfetched.insert("/ann/app/conf/sub".into());
        };
        has(
            &outcome(&all[..1], &unfetched).unwrap_err(),
            "`git submodule update",
        );
        has(
            &outcome(&all[..1], &|it| it.disk.git = None).unwrap_err(),
            "lacks ./conf/sub/b",
        );
        let failing = |it: &mut Swarm| it.disk.error = Some("dubious ownership".into());
        has(&outcome(&all, &failing).unwrap_err(), "dubious ownership");
        for umask in [0o002, 0o077] {
            let said = outcome(&all, &|it| it.disk.umask = umask).unwrap();
            assert!(!said.contains("Files:"), "{said}");
        }
    }
}

#[test]
fn a_new_file_in_a_directory_of_data_is_named() {
    let db = service("db", "./data:/d");
    let mut swarm = deployed(&["data/a=1"], &db);
    swarm.check_out(&["data/a=1", "data/users=2", "!data/cert=3"]);
    swarm.deploy(&db, "").unwrap();
    has(
        &swarm.said,
        "hide those with the same names in the volume of ./data (users)",
    );
    has(
        &swarm.said,
        "stay behind (cert): for a read-only setting, add `--upload ./data/cert`",
    );
    for flags in ["--upload=data/cert --omit=data/users", ""] {
        swarm.deploy(&db, flags).unwrap();
        assert_eq!(swarm.mounts("db"), ["/d app_dir.data", "/d [a=1 cert=3]"]);
    }
    swarm.check_out(&["data/a=1", "data/b=2", "!data/cert=3"]);
    swarm.disk.git = None;
    has(
        &swarm.deploy(&db, "").unwrap_err(),
        "include them with `--upload ./data/b`",
    );
}

#[test]
fn ignored_files_and_links_that_leave_the_project_need_an_option() {
    let web = service("web", "'./site:/www:ro', './app.conf:/c:ro'");
    let mut swarm = Swarm::with(&["site/a=1", "!site/pass=2", "?site/b=3", "app.conf=4"]);
    has(
        &swarm.deploy(&web, "--protect").unwrap_err(),
        "`--omit ./site/pass`",
    );
    for flags in ["--protect --omit=site/pass", ""] {
        swarm.deploy(&web, flags).unwrap();
        assert_eq!(swarm.mounts("web")[0], "/www [/ a=1 b=3]");
    }
    for flags in ["--upload=site/pass", "--upload=site", ""] {
        swarm.deploy(&web, flags).unwrap();
        assert_eq!(swarm.mounts("web")[0], "/www [/ a=1 b=3 pass=2]");
    }
    // The remembered option does not cover what comes later.
    swarm.check_out(&[
        "site/a=1",
        "!site/pass=2",
        "?site/b=3",
        "!site/key=5",
        "app.conf=4",
    ]);
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "Git ignores ./site/key,",
    );
    swarm.disk.files.remove("/ann/app/site/key");
    for target in ["/root/key", "/root/other", "/ann/.git/config"] {
        swarm.disk.files.insert(target.into(), "private".into());
        (swarm.disk.links).insert("/ann/app/app.conf".into(), target.into());
        has(
            &swarm.deploy(&web, "").unwrap_err(),
            "`--upload ./app.conf`",
        );
        for flags in ["--upload=app.conf", ""] {
            swarm.deploy(&web, flags).unwrap();
            has(&swarm.said, "; from ../");
        }
    }
}

#[test]
fn a_file_that_was_taken_for_a_directory_becomes_a_file() {
    let (mut swarm, web) = (Swarm::with(&[]), service("web", "./secret.yml:/s"));
    has(
        &swarm.deploy(&web, "--protect").unwrap_err(),
        "`--omit ./secret.yml`",
    );
    swarm.deploy(&web, "--protect --empty=secret.yml").unwrap();
    swarm.check_out(&["?secret.yml=1"]);
    swarm.deploy(&web, "").unwrap();
    assert_eq!(swarm.mounts("web"), ["/s [=1]"]);
    swarm.check_out(&[]);
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "`--keep ./secret.yml`",
    );
}

#[test]
fn a_database_is_data_although_git_tracks_it() {
    for file in ["acme.json=", "app.sqlite=SQLite format 3\0", "state.db=\0"] {
        let name = file.split('=').next().unwrap();
        let refusal =
            Swarm::with(&[file]).deploy(&service("db", &format!("./{name}:/f")), "--protect");
        has(&refusal.unwrap_err(), "it looks like data");
    }
    let swarm = deployed(
        &["data/state.db=\0", "data/logo.png=\0"],
        &service("db", "./data:/d"),
    );
    assert_eq!(swarm.mounts("db"), ["/d app_dir.data", "/d [logo.png=\0]"]);
}

#[test]
fn an_empty_file_is_not_uploaded_while_a_node_would_mount_it_over_its_data() {
    for (are_all_new, files) in [(true, "/d [a.ini=1 acme.json=]"), (false, "/d [a.ini=1]")] {
        let mut swarm = Swarm::with(&["data/a.ini=1", "data/acme.json="]);
        swarm.facts.swarm.keeps_records = are_all_new;
        let db = service("db", "./data:/d");
        swarm.deploy(&db, "--protect").unwrap();
        assert_eq!(swarm.mounts("db"), ["/d app_dir.data", files]);
    }
}
