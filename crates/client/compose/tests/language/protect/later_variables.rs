//! Later deploys of a protected stack: the places from which its variables come.

use super::has;
use super::swarm::Swarm;

const WEB: &str = r#"web: {image: i, environment: ["KEY=${KEY:-changeme}"]}"#;
const LOST: &str = "which this deploy lacks";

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
            swarm.deploy(services, "--keep=.env").unwrap();
            has(&format!("{:?}", swarm.spec("web")), "v2");
            is_kept(&mut swarm, services, "./.env");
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
        "has PW from ./.env, which this deploy lacks: set that again",
    );
}
