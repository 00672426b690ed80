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
    swarm.deploy_untracked(services, "--protect");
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
        "BIND, KEY, PASSED are not set; the last deploy read them from ./.env: keep what the swarm has with `--keep ./.env`",
    );
    has(
        &refusal,
        "TOKEN is not set; the last deploy read it from ./web.env",
    );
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
fn a_port_opens_only_as_its_file_asks() {
    let private = "={services: {web: {ports: !override ['127.0.0.1:8000:80']}}}";
    let public = "web: {image: i, ports: ['8000:80']}";
    for has_record in [true, false] {
        let mut swarm = Swarm::with(&[&format!("compose.override.yaml{private}")]);
        (swarm.deploy(public, "--protect -c=compose.yaml -c=compose.override.yaml")).unwrap();
        swarm.forget_flags();
        swarm.facts.swarm.record.take_if(|_| !has_record);
        let refusal = swarm.deploy(public, "").unwrap_err();
        has(&refusal, "`-c compose.yaml -c compose.override.yaml`");
        assert_eq!(refusal.contains("as *:8000"), has_record, "{refusal}");
    }
    let bound = |name: &str, ports: &str| {
        format!("{name}: {{image: i, environment: ['A=${{A:-a}}'], ports: [{ports}]}}")
    };
    for (name, ports, is_refused) in [
        ("web", "'${BIND:-0.0.0.0}:9000:80'", true),
        ("www", "'${BIND:-0.0.0.0}:8000:80'", true),
        ("www", "'${BIND:-0.0.0.0}:9000:80'", false),
        ("web", "'${BIND:-0.0.0.0}:8000:81'", false),
        ("web", "'${BIND:-0.0.0.0}:8000:80/udp'", false),
        ("web", "'${BIND:-127.0.0.1}:8000:80'", false),
        ("web", "'${NEW:-0.0.0.0}:8000:80'", false),
    ] {
        let mut swarm = deployed(
            &["!.env=BIND=127.0.0.2\nA=b"],
            &bound("web", "'${BIND:-0.0.0.0}:8000:80'"),
        );
        swarm.check_out(&[]);
        let outcome = swarm.deploy(&bound(name, ports), "--accept=.env");
        assert_eq!(outcome.is_err(), is_refused, "{name} {ports}: {outcome:?}");
    }
}

#[test]
fn a_secret_from_a_variable_is_kept_with_its_file() {
    let web = "web: {image: i, secrets: [word]}";
    let mut swarm = deployed(&["!.env=WORD=w", "token=t"], web);
    swarm.deploy(web, "").unwrap();
    swarm.check_out(&["token=t"]);
    has(
        &swarm.deploy(web, "--keep=other").unwrap_err(),
        "`--keep WORD`",
    );
    for name in ["WORD", ".env"] {
        swarm.deploy(web, &format!("--keep={name}")).unwrap();
        assert_eq!(swarm.mounts("web"), ["word [w]"]);
    }
}

#[test]
fn only_what_an_option_names_is_uploaded_of_gits_own_and_ignored_files() {
    let web = service("web", "'./site:/www:ro'");
    let mut swarm = Swarm::with(&[
        "site/a=1",
        "?site/.git/config=2",
        "!site/x/b=3",
        "!site/x/c=4",
    ]);
    swarm.disk.ignored.insert("/ann/app/site/x".into());
    let refusal = swarm
        .deploy(&web, "--protect --upload=site/x/b")
        .unwrap_err();
    has(&refusal, "Git does not track ./site/x/c,");
    swarm.deploy(&web, "--protect --upload=site/x").unwrap();
    assert_eq!(swarm.mounts("web"), ["/www [/ a=1 x/ x/b=3 x/c=4]"]);
}

#[test]
fn without_git_a_link_or_the_home_directory_needs_an_option() {
    for (source, is_refused) in [
        ("./link", true),
        ("~/key", true),
        ("../key", false),
        ("./inner", false),
    ] {
        let mut swarm = Swarm::with(&["../key=1", "link=", "inner=", "a=1"]);
        swarm.disk.git = None;
        let links = [
            ("/ann/app/link", "/ann/key"),
            ("/ann/app/inner", "/ann/app/a"),
        ];
        swarm.disk.links = links.map(|it| (it.0.into(), it.1.into())).into();
        let outcome = swarm.deploy(&service("web", &format!("'{source}:/k:ro'")), "--protect");
        assert_eq!(outcome.is_err(), is_refused, "{source}: {outcome:?}");
    }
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
    let others = [
        "-c=compose.yaml -c=next.yaml",
        "-c=prod.yaml -c=compose.yaml",
    ];
    for flags in ["-c=compose.yaml"].into_iter().chain(others) {
        has(
            &swarm.deploy(web, flags).unwrap_err(),
            "`-c compose.yaml -c prod.yaml`",
        );
    }
    swarm.check_out(&[&format!("next.yaml{more}")]);
    swarm.deploy(web, "-c=compose.yaml -c=next.yaml").unwrap();
    has(
        &swarm.said,
        "Compose files: ./next.yaml (new), ./prod.yaml (gone)",
    );
    for (file, is_lost) in [("prod.yaml", false), ("?prod.yaml", true)] {
        let mut swarm = start(file);
        swarm.check_out(&[]);
        has(&swarm.deploy(web, "").unwrap_err(), "with -c");
        assert_eq!(swarm.deploy(web, "-c=compose.yaml").is_err(), is_lost);
    }
    // Where Git was never used, only a rename is plain.
    let mut swarm = Swarm::with(&[&format!("prod.yaml{more}")]);
    swarm.disk.git = None;
    (swarm.deploy(web, "--protect -c=compose.yaml -c=prod.yaml")).unwrap();
    swarm.check_out(&[&format!("next.yaml{more}")]);
    swarm.disk.git = None;
    has(&swarm.deploy(web, "").unwrap_err(), "./prod.yaml");
    swarm.deploy(web, "-c=compose.yaml -c=next.yaml").unwrap();
}

#[test]
fn the_only_file_is_not_forgotten() {
    let web = "web: {image: i}";
    for file in ["deploy/prod.yaml", "prod/compose.yaml", "!prod.yaml"] {
        let (entry, path) = (
            format!("{file}={{services: {{{web}}}}}"),
            file.trim_start_matches('!'),
        );
        let mut swarm = Swarm::with(&[&entry]);
        swarm.deploy(web, &format!("--protect -c={path}")).unwrap();
        swarm.deploy(web, &format!("-c={path}")).unwrap();
        let record = swarm.facts.swarm.record.clone();
        swarm.deploy(web, "").unwrap();
        assert_eq!(swarm.facts.swarm.record, record);
        swarm.forget_flags();
        swarm.check_out(&Vec::from_iter((file == path).then_some(&*entry)));
        has(&swarm.deploy(web, "").unwrap_err(), &format!("-c {path}"));
        // A commit has moved it.
        swarm.check_out(&[]);
        assert_eq!(swarm.deploy(web, "").is_ok(), file == path);
    }
}

#[test]
fn an_ignored_file_of_one_mount_is_new_in_another() {
    let key = service("web", "'./tls/key:/k:ro'");
    let mut swarm = deployed(&["tls/a=1", "!tls/key=k"], &key);
    for both in [
        format!("{key}, {}", service("site", "'./tls:/w:ro'")),
        service("web", "'./tls/key:/k:ro', './tls:/w:ro'"),
    ] {
        has(
            &swarm.deploy(&both, "").unwrap_err(),
            "Git does not track ./tls/key,",
        );
    }
    swarm
        .deploy(&service("web", "'./public:/w:ro'"), "")
        .unwrap();
}

#[test]
fn an_empty_directory_outside_of_the_project_needs_no_option_until_it_has_a_file() {
    let web = service("web", "'~/logs:/l:ro'");
    let mut swarm = Swarm::with(&["?../logs/"]);
    swarm.disk.git = None;
    swarm.deploy(&web, "--protect").unwrap();
    swarm.disk.files.insert("/ann/logs/a".into(), "1".into());
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "not among the project's files",
    );
}

#[test]
fn a_printed_path_leaves_the_home_directory_to_the_shell() {
    let mut swarm = Swarm::with(&["?../my logs/"]);
    swarm.disk.git = None;
    swarm.disk.files.insert("/ann/my logs/a".into(), "1".into());
    let refusal = swarm.deploy(&service("web", "'~/my logs:/l:ro'"), "--protect");
    has(&refusal.unwrap_err(), "`--upload ~/'my logs'`");
}

#[test]
fn an_untracked_file_outlasts_another_shape_of_its_mount() {
    let laptop = ["conf/a=1", "!conf/key=k", "!key.pem=p"];
    for (before, after, clone, lacks) in [
        (
            "'./conf/key:/c/key:ro'",
            "'./conf:/c:ro'",
            "conf/a=1",
            "./conf/key",
        ),
        (
            "'./key.pem:/c/key.pem:ro'",
            "'./tls:/c:ro'",
            "conf/a=1",
            "./tls/key.pem",
        ),
        ("'./conf:/c:ro'", "'./etc:/e:ro'", "etc/a=1", "./etc/key"),
    ] {
        let mut swarm = Swarm::with(&laptop);
        let include = if before.contains("conf:") {
            "--upload=conf/key"
        } else {
            ""
        };
        (swarm.deploy(&service("web", before), &format!("--protect {include}"))).unwrap();
        swarm.check_out(&[clone]);
        let refusal = swarm.deploy(&service("web", after), "").unwrap_err();
        has(
            &refusal,
            &format!("this checkout lacks {lacks}, which the running"),
        );
        swarm.check_out(&[clone, &format!("!{}=k", &lacks[2..])]);
        swarm.deploy(&service("web", after), "").unwrap();
    }
    let mut swarm = Swarm::with(&["conf/a=1", "?conf/key=k"]);
    swarm.deploy_untracked(&service("web", "'./conf:/c:ro'"), "--protect");
    swarm.check_out(&["www/index=1"]);
    swarm.deploy(&service("web", "'./www:/w:ro'"), "").unwrap();
    has(&swarm.said, "Uploads: ./conf (gone)");
}

#[test]
fn an_untracked_file_does_not_become_empty_or_a_directory() {
    for (volume, kept, had) in [
        ("'./conf/key:/k:ro'", "conf/key", "/k [=k]"),
        ("'./conf:/k:ro'", "conf", "/k [/ a=1 key=k]"),
        ("./conf:/k", "conf", "/k [a=1 key=k]"),
    ] {
        for instead in ["?conf/key=", "?conf/key/"] {
            let (mut swarm, web) = (
                Swarm::with(&["conf/a=1", "?conf/key=k"]),
                service("web", volume),
            );
            swarm.deploy(&web, "--protect --upload=conf/key").unwrap();
            swarm.check_out(&["conf/a=1", instead]);
            has(&swarm.deploy(&web, "").unwrap_err(), "lacks ./conf/key,");
            swarm.deploy(&web, &format!("--keep={kept}")).unwrap();
            assert_eq!(swarm.mounts("web").pop().unwrap(), had, "{instead}");
        }
    }
}

#[test]
fn a_commit_may_delete_the_last_file_of_a_directory_but_not_a_mounted_file() {
    let web = service("web", "'./plugins:/p:ro'");
    let mut swarm = deployed(&["plugins/a=1"], &web);
    swarm.check_out(&[]);
    swarm.deploy(&web, "--keep=plugins").unwrap();
    assert_eq!(swarm.mounts("web"), ["/p [/]"]);
    let web = service("web", "'./a.conf:/a:ro'");
    let mut swarm = deployed(&["a.conf=1"], &web);
    swarm.check_out(&[]);
    has(&swarm.deploy(&web, "").unwrap_err(), "lacks ./a.conf");
}

#[test]
fn empty_accepts_no_loss_of_a_setting_in_a_volume() {
    let db = service("db", "./data:/d");
    let mut swarm = Swarm::with(&["data/a=1", "!data/key=k"]);
    swarm.deploy(&db, "--protect --upload=data/key").unwrap();
    for clone in [&["data/a-", "!data/key=k"][..], &["data/a=1"]] {
        swarm.check_out(clone);
        has(
            &swarm.deploy(&db, "--empty=data").unwrap_err(),
            "this checkout lacks",
        );
    }
}

#[test]
fn a_placeholder_that_a_local_run_has_filled_stays_data() {
    let db = service("db", "./data:/d");
    let mut swarm = deployed(&["data/users="], &db);
    swarm.edit("data/users", "local");
    for has_git in [true, false] {
        swarm.disk.git.take_if(|_| !has_git);
        swarm.deploy(&db, "--keep=data").unwrap();
        assert_eq!(swarm.mounts("db")[1], "/d [users=]");
    }
    swarm.check_out(&["data/users=committed"]);
    swarm.deploy(&db, "").unwrap();
    assert_eq!(swarm.mounts("db")[1], "/d [users=committed]");
}

#[test]
fn a_new_template_does_not_upload_its_ignored_copy_unasked() {
    let web = service("web", "./www:/w");
    let mut swarm = deployed(&["www/a.example=1", "!www/a=2", "!www/pass=3"], &web);
    swarm.check_out(&[
        "www/a.example=1",
        "!www/a=2",
        "www/pass.example=4",
        "!www/pass=3",
    ]);
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "Git does not track ./www/pass,",
    );
    swarm.deploy(&web, "--omit=www/pass").unwrap();
    assert_eq!(
        swarm.mounts("web")[1],
        "/w [a=2 a.example=1 pass.example=4]"
    );
    has(&swarm.said, "; without pass");
}

#[test]
fn after_an_error_of_git_nothing_outside_of_the_project_is_uploaded() {
    let mut swarm = Swarm::with(&["../sibling.txt=1"]);
    swarm.disk.error = Some("dubious ownership".into());
    let refusal = swarm.deploy(&service("web", "'../sibling.txt:/s:ro'"), "--protect");
    has(&refusal.unwrap_err(), "not among the project's files");
}

#[test]
fn a_record_that_was_cut_still_tells_new_and_missing_files() {
    let web = service("web", "'./www:/w:ro'");
    let tracked = (0..3000).map(|it| format!("www/page-{it:030}=1"));
    let all = Vec::from_iter(tracked.chain((0..40).map(|it| format!("?www/built-{it}=1"))));
    let all = Vec::from_iter(all.iter().map(String::as_str));
    let mut swarm = deployed(&all, &web);
    assert!(swarm.facts.swarm.record.as_ref().unwrap().uploads[0].is_partial);
    swarm.check_out(&[&all[..], &["!www/pass=1"]].concat());
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "Git does not track ./www/pass,",
    );
    swarm.check_out(&all);
    swarm.disk.git = None;
    swarm
        .disk
        .files
        .remove(&format!("/ann/app/www/page-{:030}", 2999));
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "this checkout lacks ./www,",
    );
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
        "`--omit ./site/b --omit ./site/pass`",
    );
    for flags in ["--protect --omit=site/pass --upload=site/b", ""] {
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
        "Git does not track ./site/key,",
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
fn an_empty_file_is_uploaded_with_the_others() {
    let mut swarm = Swarm::with(&["data/a.ini=1", "data/acme.json="]);
    let db = service("db", "./data:/d");
    swarm.deploy(&db, "--protect").unwrap();
    let files = "/d [a.ini=1 acme.json=]";
    assert_eq!(swarm.mounts("db"), ["/d app_dir.data", files]);
}

#[test]
fn an_upload_that_only_root_could_read_is_named_once() {
    for (user, warns) in [("root", true), ("www", false)] {
        let mut swarm = Swarm::with(&["?conf/key=1", "conf/open=2"]);
        swarm.disk.private.insert("/ann/app/conf/key".into());
        let web = format!("web: {{image: i, user: {user}, volumes: ['./conf:/c:ro']}}");
        for warns in [warns, false] {
            swarm.deploy_untracked(&web, "--protect");
            let said = &swarm.said;
            assert_eq!(
                said.contains("may not read some (./conf/key)"),
                warns,
                "{said}"
            );
        }
    }
}
