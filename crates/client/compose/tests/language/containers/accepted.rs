//! Spellings that Docker Compose accepts, with the values that it gives them.

use compose::stack;

use super::*;

fn load(keys: &str, dotenv: &str, is_stack: bool) -> (Project, Vec<String>) {
    let text = format!("services: {{web: {{image: i, {keys}}}}}\nvolumes: {{data: }}");
    let files = Texts::from([
        ("/app/compose.yaml".into(), text),
        ("/app/.env".into(), dotenv.into()),
    ]);
    let options = Options {
        working_directory: "/app".into(),
        name: Some("app".into()),
        is_stack,
        ..Options::default()
    };
    let loaded = compose::load(&options, &files).expect(keys);
    let warnings = loaded.warnings.iter().map(ToString::to_string).collect();
    (loaded.project, warnings)
}

fn host_config(keys: &str) -> Value {
    let (_, templates, warnings) = convert(&file_with(keys)).expect(keys);
    assert!(warnings.is_empty(), "{warnings:?}");
    json!(templates["web"].request.host_config)
}

#[test]
fn restart_conditions_may_have_the_names_of_restart_policies() {
    for (condition, on_one_host, in_a_stack) in [
        ("always", "always", "any"),
        ("unless-stopped", "unless-stopped", "any"),
        ("no", "no", "none"),
        ("'no'", "no", "none"),
        ("none", "no", "none"),
        ("on-failure", "on-failure", "on-failure"),
        ("''", "always", "any"),
    ] {
        let keys = format!("deploy: {{restart_policy: {{condition: {condition}}}}}");
        assert_eq!(host_config(&keys)["RestartPolicy"]["Name"], on_one_host);
        let project = load(&keys, "", true).0;
        let stack = stack::convert(&project, &Texts::new(), &mut Vec::new()).unwrap();
        let policy = &stack.services[0].task_template.restart_policy;
        assert_eq!(policy.as_ref().unwrap().condition, in_a_stack);
    }
}

#[test]
fn an_empty_dns_server_is_dropped() {
    let servers = |list| host_config(&format!("dns: {list}"))["Dns"].clone();
    assert_eq!(servers("['${X:-}', 10.0.0.1]"), json!(["10.0.0.1"]));
    assert_eq!(servers("['${X:-}']"), Value::Null);
    assert_eq!(servers("'${X:-}'"), Value::Null);
}

#[test]
fn a_host_may_have_several_addresses() {
    for hosts in [
        "['h=10.0.0.1,[::1]']",
        "['h:10.0.0.1,::1']",
        "{h: '10.0.0.1,::1'}",
    ] {
        let host = host_config(&format!("extra_hosts: {hosts}"));
        assert_eq!(host["ExtraHosts"], json!(["h:10.0.0.1", "h:::1"]));
        let project = load(&format!("build: {{extra_hosts: {hosts}}}"), "", false).0;
        let build = project.services["web"].build.as_ref().unwrap();
        assert_eq!(build.extra_hosts.len(), 2);
    }
}

#[test]
fn every_unquoted_operator_of_a_shell_causes_a_warning() {
    for (command, operator) in [
        ("a; b", Some(";")),
        ("a 2>&1", Some(">&")),
        ("a >f", Some(">")),
        ("a <f", Some("<")),
        ("a &", Some("&")),
        ("a|b", Some("|")),
        ("sh -c 'a; b' && c", Some("&&")),
        ("sh -c 'a; b'", None),
        (r#"sh -c "a \" > f""#, None),
        (r"find -exec a {} \;", None),
        ("a '&&' b", None),
    ] {
        for key in ["command", "entrypoint"] {
            let warnings = load(&format!("{key}: {}", json!(command)), "", false).1;
            let named = warnings
                .iter()
                .map(|it| it.split(" so ").nth(1).and_then(|it| it.split(' ').next()));
            assert_eq!(
                Vec::from_iter(named.flatten()),
                Vec::from_iter(operator),
                "{command}"
            );
        }
    }
}

#[test]
fn variables_without_effect_cause_a_warning() {
    for name in ["COMPOSE_COMPATIBILITY", "COMPOSE_STATUS_STDOUT"] {
        let count = |value, is_stack| {
            let warnings = load("", &format!("{name}={value}"), is_stack).1;
            let start = format!("{name}: ignored: ");
            warnings.iter().filter(|it| it.starts_with(&start)).count()
        };
        assert_eq!([count("true", false), count("1", false)], [1, 1]);
        assert_eq!([count("false", false), count("true", true)], [0, 0]);
    }
}

#[test]
fn the_selinux_label_of_a_volume_is_treated_like_that_of_a_bind() {
    let of = |mount: &str| convert(&file_with(&format!("volumes: [{mount}]"))).unwrap();
    let (plain, bind) = (of("'data:/v'"), of("'/a:/v:z'"));
    for mount in [
        "'data:/v:z'",
        // As `docker compose config` prints it.
        "{type: volume, source: data, target: /v, bind: {selinux: Z}, volume: {}}",
    ] {
        let keys = format!("volumes: [{mount}]");
        assert_eq!(load(&keys, "", false).1, [""; 0]);
        let (project, templates, warnings) = of(mount);
        assert_eq!(warnings, bind.2);
        // The label causes no recreation.
        assert_eq!(hash(&project, "web"), hash(&plain.0, "web"));
        assert_eq!(
            json!(templates["web"].request.host_config),
            json!(plain.1["web"].request.host_config)
        );
        let mut warnings = Vec::new();
        stack::convert(&load(&keys, "", true).0, &Texts::new(), &mut warnings).unwrap();
        assert!(warnings.iter().any(|it| it.message.contains("z and Z")));
    }
}
