//! What the swarm supplies to a later deploy: the flags that it remembers, and its variables.

use super::has;
use super::swarm::Swarm;

const WEB: &str = r#"web: {image: i, env_file: [.env, web.env], environment: ["URL=pg://app:${KEY:-changeme}@db"]}"#;
const PLAIN: &str = r#"web: {image: i, environment: ["KEY=${KEY:-changeme}"]}"#;

fn variables(swarm: &Swarm) -> String {
    let container = swarm.spec("web").task_template.container_spec.clone();
    container.unwrap().env.join(" ")
}

fn set(swarm: &mut Swarm, pairs: &[(&str, &str)]) {
    (swarm.variables).extend(pairs.iter().map(|it| (it.0.into(), it.1.into())));
}

#[test]
fn a_later_deploy_needs_none_of_the_flags() {
    let web = format!("{PLAIN}, job: {{image: i, profiles: [jobs]}}");
    let prod = "prod.yaml=services: {web: {environment: [MODE=live]}}";
    let mut swarm = Swarm::with(&[prod, "!prod.env=KEY=secret", "!.env=KEY=own"]);
    let flags = "--protect -c=compose.yaml -c=prod.yaml --env-file=prod.env --profile=jobs";
    swarm.deploy(&web, flags).unwrap();
    let before = (
        swarm.facts.deployed.clone(),
        swarm.facts.swarm.record.clone(),
    );
    swarm.deploy(&web, "").unwrap();
    assert_eq!(variables(&swarm), "KEY=secret MODE=live");
    swarm.check_out(&[prod, "!.env=KEY=own"]);
    has(
        &swarm.deploy(&web, "").unwrap_err(),
        "KEY is not set as before",
    );
    // A pipeline lacks the file, which the stack still remembers.
    swarm.deploy(&web, "--keep=prod.env").unwrap();
    assert_eq!(
        (
            swarm.facts.deployed.clone(),
            swarm.facts.swarm.record.clone()
        ),
        before
    );
    swarm.deploy(&web, "--keep=prod.env --profile=").unwrap();
    assert!(swarm.facts.swarm.record.unwrap().profiles.is_empty());
}

#[test]
fn a_renamed_file_of_variables_must_be_named() {
    let mut swarm = Swarm::with(&["prod.env=KEY=live", ".env=KEY=dev"]);
    swarm
        .deploy(PLAIN, "--protect --env-file=prod.env")
        .unwrap();
    swarm.check_out(&["live.env=KEY=live", ".env=KEY=dev"]);
    has(&swarm.deploy(PLAIN, "").unwrap_err(), "with --env-file");
    for flags in ["--env-file=live.env", ""] {
        swarm.deploy(PLAIN, flags).unwrap();
        assert_eq!(variables(&swarm), "KEY=live");
    }
}

#[test]
fn a_record_names_no_file_outside_of_the_checkout() {
    let mut swarm = Swarm::with(&[]);
    (swarm.disk.files).insert("/keys".into(), "KEY=private".into());
    swarm.deploy(PLAIN, "--protect").unwrap();
    swarm.facts.swarm.record.as_mut().unwrap().env_files =
        vec!["../../keys".into(), "/keys".into()];
    swarm.deploy(PLAIN, "").unwrap();
    assert_eq!(variables(&swarm), "KEY=changeme");
}

#[test]
fn the_swarm_replaces_the_values_of_any_checkout() {
    let mut swarm = Swarm::with(&["!.env=KEY=hunter2", "!web.env=TOKEN=t"]);
    swarm.deploy_untracked(WEB, "--protect");
    let before = variables(&swarm);
    set(&mut swarm, &[("KEY", "hunter2"), ("TOKEN", "t")]);
    for files in [
        &["!.env=KEY=own", "!web.env=TOKEN=own"][..],
        &[],
        &["!.env=", "!web.env="],
    ] {
        swarm.check_out(files);
        swarm.deploy(WEB, "").unwrap();
        assert_eq!(variables(&swarm), before, "{files:?}");
    }
    set(&mut swarm, &[("KEY", "new"), ("LEVEL", "info")]);
    swarm.deploy(WEB, "").unwrap();
    assert_eq!(
        variables(&swarm),
        "KEY=new LEVEL=info TOKEN=t URL=pg://app:new@db"
    );
    swarm.variables.remove("LEVEL");
    swarm.deploy(WEB, "").unwrap();
    // The file still asks for this one.
    swarm.variables.remove("KEY");
    for files in [&["!web.env="][..], &["!.env=KEY=own", "!web.env="]] {
        swarm.check_out(files);
        has(
            &swarm.deploy(WEB, "").unwrap_err(),
            "read it from the swarm",
        );
    }
}

#[test]
fn neither_a_shell_nor_a_developer_changes_them_unasked() {
    let mut swarm = Swarm::with(&["web.env="]);
    set(&mut swarm, &[("KEY", "hunter2"), ("HOME", "/srv")]);
    swarm.deploy(WEB, "--protect").unwrap();
    swarm.environment.insert("KEY".into(), "other".into());
    let refusal = swarm.deploy(WEB, "").unwrap_err();
    has(&refusal, "KEY has one value in the swarm");
    assert!(!refusal.contains("hunter2"));
    swarm.environment.remove("KEY");
    swarm.check_out(&["web.env=", "!.env=KEY=own\nDEBUG=1"]);
    has(
        &swarm.deploy(WEB, "").unwrap_err(),
        "./.env would add DEBUG",
    );
    swarm.check_out(&["web.env=", ".env=KEY=own\nDEBUG=1"]);
    swarm.deploy(WEB, "").unwrap();
}

#[test]
fn a_copy_of_the_template_is_a_loss() {
    let secret = "web: {image: i, secrets: [word]}";
    for (web, name, why) in [
        (PLAIN, "KEY", "is that of ./.env.example"),
        (secret, "WORD", "`--keep WORD`"),
    ] {
        let files = |value: &str| {
            [
                format!(".env.example={name}=example"),
                format!("!.env={name}={value}"),
            ]
        };
        let mut swarm = Swarm::with(&files("real").each_ref().map(String::as_str));
        swarm.deploy(web, "--protect").unwrap();
        let mut deploy = |value: &str, flags: &str| {
            swarm.check_out(&files(value).each_ref().map(String::as_str));
            swarm.deploy(web, flags)
        };
        has(&deploy("example", "").unwrap_err(), why);
        deploy("example", "--keep=.env").unwrap();
        deploy("example", "").unwrap_err();
        deploy("rotated", "").unwrap();
        deploy("example", "--accept=.env").unwrap();
        deploy("example", "").unwrap();
    }
}

#[test]
fn a_template_that_came_later_is_named_only_if_nothing_else_is_wrong() {
    let later = [".env.example=KEY=example", "!.env=KEY=example"];
    for is_from_shell in [false, true] {
        let mut swarm = Swarm::with(&["!.env=KEY=real"]);
        let real = is_from_shell.then(|| ("KEY".into(), "real".into()));
        swarm.environment.extend(real);
        swarm.deploy(PLAIN, "--protect").unwrap();
        swarm.environment.remove("KEY");
        swarm.check_out(&later);
        let refusal = swarm.deploy(PLAIN, "").unwrap_err();
        let names_it = refusal.contains("is that of");
        assert_eq!(names_it, !is_from_shell, "{refusal}");
    }
}

#[test]
fn a_secret_that_is_both_kept_and_accepted_keeps_its_content() {
    let web = "web: {image: i, secrets: [word]}";
    let mut swarm = Swarm::with(&[".env.example=WORD=example", "!.env=WORD=real"]);
    swarm.deploy(web, "--protect").unwrap();
    swarm.check_out(&[".env.example=WORD=example", "!.env=WORD=example"]);
    swarm.deploy(web, "--keep=WORD --accept=.env").unwrap();
    assert_eq!(swarm.mounts("web"), ["word [real]"]);
}

#[test]
fn a_developers_value_does_not_follow_one_that_has_left_the_swarm() {
    let web = "web: {image: i, env_file: [.env]}";
    let mut swarm = Swarm::with(&["!.env=TOKEN=own"]);
    set(&mut swarm, &[("TOKEN", "t"), ("KEY", "k")]);
    swarm.deploy(web, "--protect").unwrap();
    swarm.variables.remove("TOKEN");
    let refusal = swarm.deploy(web, "").unwrap_err();
    has(&refusal, "read it from the swarm");
}

#[test]
fn the_swarm_stands_in_only_for_an_untracked_file_that_a_service_has_read() {
    let web = "web: {image: i, env_file: [web.env]}";
    let mut swarm = Swarm::with(&["web.env=TOKEN=t"]);
    swarm.deploy(web, "--protect").unwrap();
    set(&mut swarm, &[("TOKEN", "other")]);
    swarm.check_out(&["web.env="]);
    swarm.deploy(web, "").unwrap();
    assert_eq!(variables(&swarm), "");

    let mut swarm = Swarm::with(&["!web.env=KEY=secret"]);
    swarm.deploy(PLAIN, "--protect --env-file=web.env").unwrap();
    set(&mut swarm, &[("KEY", "secret")]);
    swarm.check_out(&[]);
    has(&swarm.deploy(web, "").unwrap_err(), "web.env");
}

#[test]
fn a_developer_adds_a_variable_only_by_a_new_name_in_the_usual_file() {
    for (env, other, is_added) in [
        ("OLD=1", "", false),
        ("OLD=1", "NEW=1", false),
        ("OLD=1\nNEW=1", "", true),
    ] {
        let mut swarm = Swarm::with(&["!.env=OLD=1", "!web.env=MORE=1"]);
        swarm.deploy_untracked(WEB, "--protect");
        set(&mut swarm, &[("KEY", "k")]);
        swarm.check_out(&[
            &format!("!.env={env}"),
            &format!("!web.env=MORE=1\n{other}"),
        ]);
        let refusal = swarm.deploy(WEB, "").err();
        let names_it = refusal.as_ref().map(|it| it.contains("would add NEW"));
        assert_eq!(names_it, is_added.then_some(true), "{refusal:?}");
    }
}
