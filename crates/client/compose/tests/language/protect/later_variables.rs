//! Later deploys of a protected stack: the places from which its variables come.

use super::has;
use super::swarm::Swarm;

const WEB: &str = r#"web: {image: i, environment: ["KEY=${KEY:-changeme}"]}"#;
const LOST: &str = "; the last deploy read ";

fn key(swarm: &Swarm) -> String {
    let containers = swarm.spec("web").task_template.container_spec.iter();
    let mut all = containers.flat_map(|it| &it.env);
    all.find_map(|it| it.strip_prefix("KEY="))
        .unwrap_or_default()
        .into()
}

/// The deploy is refused, and `--keep` with the printed name keeps the value, also a second time.
fn is_kept(swarm: &mut Swarm, services: &str, name: &str) {
    let refusal = swarm.deploy(services, "").unwrap_err();
    has(&refusal, LOST);
    has(&refusal, &format!("`--keep {name}`"));
    for _ in 0..2 {
        swarm.deploy(services, &format!("--keep={name}")).unwrap();
        assert_eq!(key(swarm), "hunter2", "{services}");
    }
    has(&swarm.deploy(services, "").unwrap_err(), LOST);
    swarm.deploy(services, &format!("--accept={name}")).unwrap();
    assert_ne!(key(swarm), "hunter2");
    swarm.deploy(services, "").unwrap();
}

#[test]
fn a_weaker_source_does_not_stand_in_for_a_forgotten_one() {
    for weaker in [".env=KEY=dev", "!.env=KEY=dev", ".env=KEY=${KEY:-dev}"] {
        for named in ["prod.env=KEY=hunter2", "!prod.env=KEY=hunter2"] {
            let mut swarm = Swarm::with(&[weaker, named]);
            swarm.deploy(WEB, "--protect --env-file=prod.env").unwrap();
            swarm.forget_flags();
            is_kept(&mut swarm, WEB, "./prod.env");
        }
        let mut swarm = Swarm::with(&[weaker]);
        swarm.environment.insert("KEY".into(), "hunter2".into());
        swarm.deploy(WEB, "--protect").unwrap();
        swarm.environment.remove("KEY");
        is_kept(&mut swarm, WEB, "KEY");
    }
}

#[test]
fn a_value_changes_in_its_file_or_by_the_environment_and_may_move() {
    for file in [".env", "!.env"] {
        let mut swarm = Swarm::with(&[&format!("{file}=KEY=1")]);
        swarm.deploy(WEB, "--protect").unwrap();
        swarm.check_out(&[&format!("{file}=KEY=2")]);
        swarm.deploy(WEB, "--keep=.env").unwrap();
        assert_eq!(key(&swarm), "2");
        swarm.environment.insert("KEY".into(), "3".into());
        swarm.deploy(WEB, "--keep=.env").unwrap();
        swarm.environment.remove("KEY");
        swarm.check_out(&["other.env=KEY=3"]);
        swarm.deploy(WEB, "--env-file=other.env").unwrap();
        assert_eq!(key(&swarm), "3");
    }
}

#[test]
fn an_empty_value_is_missing_unless_it_was_empty_or_committed() {
    let from_file = "web: {image: i, env_file: .env}";
    for services in [WEB, from_file] {
        let mut swarm = Swarm::with(&["!.env=KEY=hunter2\nEMPTY="]);
        swarm.deploy(services, "--protect").unwrap();
        swarm.deploy(services, "").unwrap();
        swarm.check_out(&["!.env=KEY=\nEMPTY="]);
        is_kept(&mut swarm, services, "./.env");

        let mut swarm = Swarm::with(&[".env=KEY=a"]);
        swarm.deploy(services, "--protect").unwrap();
        swarm.check_out(&[".env=KEY="]);
        swarm.deploy(services, "").unwrap();
    }
}

#[test]
fn an_env_file_passes_the_clients_variables_on() {
    let services = "web: {image: i, env_file: app.env}";
    for line in ["KEY", "KEY=${KEY:-changeme}"] {
        let mut swarm = Swarm::with(&[&format!("app.env={line}")]);
        swarm.environment.insert("KEY".into(), "hunter2".into());
        swarm.deploy(services, "--protect").unwrap();
        swarm.environment.remove("KEY");
        is_kept(&mut swarm, services, "KEY");
    }
}

#[test]
fn an_uncommitted_line_is_kept_and_a_committed_one_arrives() {
    let with_tag = WEB.replace("image: i", "image: 'i:${TAG}'");
    for services in [&with_tag, "web: {image: i, env_file: .env}"] {
        for (committed, has_git) in [("", true), ("KEY=dev", true), ("KEY=dev", false)] {
            let mut swarm = Swarm::with(&[&format!(".env=TAG=v1\n{committed}")]);
            swarm.edit(".env", "TAG=v1\r\nexport KEY=hunter2");
            swarm.deploy(services, "--protect").unwrap();
            swarm.deploy(services, "").unwrap();
            swarm.check_out(&[&format!(".env=TAG=v2\n{committed}")]);
            swarm.disk.git.take_if(|_| !has_git);
            // The file's own value may come from a commit, so only the variable's name overrides it.
            let name = if committed.is_empty() {
                "./.env"
            } else {
                "KEY"
            };
            assert_eq!(
                swarm.deploy(services, "--keep=.env").is_ok(),
                committed.is_empty()
            );
            swarm.deploy(services, &format!("--keep={name}")).unwrap();
            has(&format!("{:?}", swarm.spec("web")), "v2");
            is_kept(&mut swarm, services, name);
        }
    }
}

#[test]
fn a_commit_that_reads_the_file_in_another_way_still_asks_for_it() {
    let optional =
        |path| format!("web: {{image: i, env_file: [{{path: {path}, required: false}}]}}");
    for (before, after) in [
        (optional(".env"), WEB.into()),
        (WEB.into(), optional(".env")),
        (optional(".env"), optional("web.env")),
    ] {
        let mut swarm = Swarm::with(&["!.env=KEY=hunter2"]);
        swarm.deploy(&before, "--protect").unwrap();
        swarm.check_out(&[]);
        has(&swarm.deploy(&after, "").unwrap_err(), "`--keep ./.env`");
        swarm.deploy(&after, "--keep=.env").unwrap();
        assert_eq!(key(&swarm), "hunter2", "{after}");
        // Its directory names all files of variables in it.
        swarm.deploy(&after, "--keep=.").unwrap();
        assert_eq!(key(&swarm), "hunter2", "{after}");
    }
}

#[test]
fn no_service_gets_the_variables_of_one_that_was_removed() {
    let with = |name: &str| {
        format!("{name}: {{image: i, env_file: [{{path: {name}.env, required: false}}]}}")
    };
    for own in ["!web.env=OWN=1", "!web.env-"] {
        let mut swarm = Swarm::with(&["!db.env=KEY=hunter2", own]);
        (swarm.deploy(&format!("{}, {}", with("web"), with("db")), "--protect")).unwrap();
        swarm.check_out(&[]);
        swarm.deploy(&with("web"), "--keep=.").unwrap();
        assert_eq!(key(&swarm), "");
    }
}

#[test]
fn the_same_checkout_deploys_again_whatever_its_file_refers_to() {
    for text in [
        "PW=a\nKEY=u:${PW}@db",
        "KEY=${KEY:-a}",
        "KEY=a\nOTHER=${KEY}",
        "KEY=${PW:?}",
    ] {
        for (services, has_git) in [
            (WEB, true),
            (WEB, false),
            ("web: {image: i, env_file: .env}", true),
        ] {
            let mut swarm = Swarm::with(&[&format!("!.env={text}")]);
            swarm
                .environment
                .extend(text.contains('?').then(|| ("PW".into(), "a".into())));
            swarm.disk.git.take_if(|_| !has_git);
            swarm.deploy(services, "--protect").unwrap();
            let specs = swarm.facts.deployed.clone();
            assert_eq!(swarm.deploy(services, ""), Ok(()), "{text}");
            assert_eq!(swarm.facts.deployed, specs);
        }
    }
}

#[test]
fn a_pipeline_may_use_temporary_files_and_repeat_a_value() {
    let mut swarm = Swarm::with(&["?../tmp.1=KEY=1", "?../more.1={}"]);
    (swarm.deploy(
        WEB,
        "--protect --env-file=../tmp.1 -c=compose.yaml -c=../more.1",
    ))
    .unwrap();
    swarm.check_out(&["?../tmp.2=KEY=2", "?../more.2={}"]);
    (swarm.deploy(WEB, "--env-file=../tmp.2 -c=compose.yaml -c=../more.2")).unwrap();
    swarm.forget_flags();
    swarm.check_out(&["!.env=KEY=dev"]);
    assert_eq!(swarm.deploy(WEB, "").unwrap_err().lines().count(), 2);

    let mut swarm = Swarm::with(&["!.env=KEY=1"]);
    swarm.deploy(WEB, "--protect").unwrap();
    swarm.check_out(&[]);
    swarm.environment.insert("KEY".into(), "1".into());
    swarm.deploy(WEB, "").unwrap();
    swarm.environment.remove("KEY");
    swarm.check_out(&["!.env=KEY=2"]);
    swarm.deploy(WEB, "").unwrap();
}

#[test]
fn a_variable_without_which_the_services_get_the_same_is_not_missing() {
    let both = "web: {image: i, env_file: [a.env, b.env]}";
    let mut swarm = Swarm::with(&["!a.env=KEY=1", "!b.env=B=1"]);
    swarm.deploy(both, "--protect").unwrap();
    swarm.check_out(&["!a.env=", "!b.env=B=1\nKEY=1"]);
    swarm.deploy(both, "").unwrap();

    let literal = "prod.yaml={services: {web: {environment: [KEY=literal]}}}";
    let (mut swarm, files) = (
        Swarm::with(&[literal, "!.env=KEY=hunter2"]),
        "-c=compose.yaml -c=prod.yaml",
    );
    swarm.deploy(WEB, &format!("--protect {files}")).unwrap();
    swarm.check_out(&[literal]);
    swarm.deploy(WEB, files).unwrap();
}

#[test]
fn tracked_files_in_another_order_are_not_a_commit() {
    let mut swarm = Swarm::with(&["a.env=KEY=dev", "b.env=KEY=hunter2"]);
    (swarm.deploy(WEB, "--protect --env-file=a.env --env-file=b.env")).unwrap();
    has(
        &swarm
            .deploy(WEB, "--env-file=b.env --env-file=a.env")
            .unwrap_err(),
        LOST,
    );
    swarm.check_out(&["a.env=KEY=dev", "b.env="]);
    swarm
        .deploy(WEB, "--env-file=a.env --env-file=b.env")
        .unwrap();
}

#[test]
fn a_secret_does_not_get_a_weaker_value() {
    let web = "web: {image: i, secrets: [word]}";
    for weaker in [".env=WORD=dev", "!.env=WORD=dev"] {
        let mut swarm = Swarm::with(&[weaker, "!prod.env=WORD=w"]);
        swarm.deploy(web, "--protect --env-file=prod.env").unwrap();
        swarm.forget_flags();
        has(&swarm.deploy(web, "").unwrap_err(), "`--keep WORD`");
        for name in ["WORD", "prod.env"] {
            swarm.deploy(web, &format!("--keep={name}")).unwrap();
            assert_eq!(swarm.mounts("web"), ["word [w]"]);
        }
        swarm.deploy(web, "--accept=WORD").unwrap();
        assert_eq!(swarm.mounts("web"), ["word [dev]"]);
    }
}

#[test]
fn included_projects_do_not_get_each_others_values() {
    let project = |name: &str| {
        format!(
            r#"{name}/compose.yaml={{services: {{{name}: {{image: i, environment: ["KEY=${{KEY:-x}}"]}}}}}}"#
        )
    };
    let (p, q) = (project("p"), project("q"));
    let services = "other: {image: i}}, include: [p/compose.yaml, q/compose.yaml], x-end: {";
    for first in ["p/.env=", "p/.env=KEY=1", "!p/.env=KEY=1"] {
        let mut swarm = Swarm::with(&[&p, &q, first, "!q/.env=KEY=2"]);
        swarm.deploy(services, "--protect").unwrap();
        swarm.deploy(services, "").unwrap();
        swarm.check_out(&[&p, &q, first]);
        has(
            &swarm.deploy(services, "--keep=q/.env").unwrap_err(),
            "read it from ./q/.env",
        );
    }
}

#[test]
fn a_value_that_the_file_spells_out_is_not_a_variable() {
    let services = "web: {image: i, environment: [KEY=a]}";
    let mut swarm = Swarm::with(&["!.env=KEY=a"]);
    swarm.deploy(services, "--protect").unwrap();
    swarm.check_out(&[]);
    swarm.deploy(services, "").unwrap();
}

#[test]
fn an_included_project_has_its_own_file() {
    let db =
        r#"db/compose.yaml={services: {web: {image: i, environment: ["KEY=${KEY:-changeme}"]}}}"#;
    let services = "other: {image: i}}, include: [db/compose.yaml], x-end: {";
    let mut swarm = Swarm::with(&[".env=TZ=UTC", db, "!db/.env=KEY=hunter2"]);
    swarm.deploy(services, "--protect").unwrap();
    swarm.deploy(services, "").unwrap();
    swarm.check_out(&[".env=TZ=UTC", db]);
    is_kept(&mut swarm, services, "./db/.env");
}

#[test]
fn no_value_is_cut_out_of_another_text_than_the_recorded_one() {
    let url = |end| format!(r#"web: {{image: i, environment: ["URL=pg://u:${{PW}}@db{end}"]}}"#);
    let mut swarm = Swarm::with(&["!.env=PW=correct-horse"]);
    swarm.deploy(&url(""), "--protect").unwrap();
    let rolled_back = swarm.facts.deployed.clone();
    swarm.deploy(&url("?ssl"), "").unwrap();
    swarm.facts.deployed = rolled_back;
    swarm.check_out(&[]);
    let refusal = swarm.deploy(&url("?ssl"), "--keep=.env").unwrap_err();
    has(
        &refusal,
        "PW is not set; the last deploy read it from ./.env: set it again",
    );
}
