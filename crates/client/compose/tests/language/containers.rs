//! Projects on one host: files in, requests and plans out.

mod accepted;
mod plans;

use compose::containers::{Peer, Peers, Templates, hash, plan, templates};
use compose::{Error, Options, Project, Texts};
use serde_json::{Value, json};

fn convert(text: &str) -> Result<(Project, Templates, Vec<String>), Error> {
    let files = [
        ("/app/compose.yaml", text),
        ("/app/key", "sesame"),
        ("/app/seccomp.json", "{ }"),
    ];
    let files: Texts = files.map(|(path, text)| (path.into(), text.into())).into();
    let options = Options {
        working_directory: "/app".into(),
        ..Options::default()
    };
    let (project, mut warnings) = (compose::load(&options, &files)?.project, Vec::new());
    let templates = templates(&project, &files, &mut warnings)?;
    Ok((
        project,
        templates,
        warnings.iter().map(ToString::to_string).collect(),
    ))
}

/// A file with a service `web` that has these keys, and one object of each kind for it to reference.
fn file_with(keys: &str) -> String {
    format!(
        "services: {{db: {{image: d}}, web: {{image: i, {keys}}}}}
networks: {{back: , front: }}
volumes: {{data: }}
models: {{m: {{model: m}}}}
configs: {{motd: {{content: hi}}, tagged: {{file: key, labels: [a=b]}}, filled: {{file: key, template_driver: golang}}}}
secrets: {{key: {{file: key}}, far: {{external: true}}, driven: {{file: key, driver: d}}}}"
    )
}

/// Whether all of `part` is in `whole`.
fn is_superset(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(part) => {
            whole.is_object()
                && part
                    .iter()
                    .all(|(key, part)| is_superset(&whole[key], part))
        }
        _ => whole == part,
    }
}

#[test]
fn service_keys_are_converted() {
    let peers = Peers::from([(
        "db".into(),
        vec![Peer {
            id: "ID".into(),
            name: "app-db-1".into(),
        }],
    )]);
    for case in include_str!("containers/keys.txt").split("\n\n") {
        let (keys, expected) = case.split_once('\n').unwrap();
        let (_, templates, warnings) = convert(&file_with(keys)).expect(keys);
        let request = templates["web"].replica(2, &peers).unwrap();
        let mut all = json!(request.config);
        for part in [
            json!(request.host_config),
            json!(request.networking_config.endpoints_config),
        ] {
            all.as_object_mut()
                .unwrap()
                .extend(part.as_object().unwrap().clone());
        }
        all["Files"] = templates["web"]
            .files
            .iter()
            .map(|it| {
                format!(
                    "{} {}:{} {:o} {}",
                    it.target,
                    it.uid,
                    it.gid,
                    it.mode,
                    String::from_utf8_lossy(&it.content)
                )
            })
            .collect();
        let expected = serde_json::from_str(&format!("{{{expected}}}")).expect(keys);
        assert!(
            is_superset(&all, &expected) && warnings.is_empty(),
            "{keys}\n{all}\n{warnings:?}"
        );
    }
}

#[test]
fn network_and_volume_keys_are_converted() {
    let (project, templates, _) = convert("
services: {web: {image: i}}
volumes: {data: {name: mine, driver: local, driver_opts: {type: tmpfs}, labels: [a=b]}}
networks:
  default:
    {driver: bridge, driver_opts: {o: p}, internal: true, attachable: true, enable_ipv4: true, enable_ipv6: false, labels: [a=b],
     ipam: {driver: default, options: {q: r}, config: [{subnet: 10.1.0.0/16, ip_range: 10.1.1.0/24, gateway: 10.1.0.9, aux_addresses: {h: 10.1.0.5}}]}}
").unwrap();
    let plan = plan(
        &project,
        &templates,
        &Default::default(),
        &Default::default(),
    )
    .unwrap();
    let network = json!({
        "Name": "app_default", "Driver": "bridge", "Options": {"o": "p"}, "Internal": true, "Attachable": true,
        "EnableIPv4": true, "EnableIPv6": false,
        "Labels": {"a": "b", "com.docker.compose.network": "default", "com.docker.compose.config-hash": null},
        "IPAM": {"Driver": "default", "Options": {"q": "r"}, "Config": [
            {"Subnet": "10.1.0.0/16", "IPRange": "10.1.1.0/24", "Gateway": "10.1.0.9", "AuxiliaryAddresses": {"h": "10.1.0.5"}},
        ]},
    });
    let volume = json!({
        "Name": "mine", "Driver": "local", "DriverOpts": {"type": "tmpfs"},
        "Labels": {"a": "b", "com.docker.compose.volume": "data", "com.docker.compose.config-hash": null},
    });
    assert!(
        is_superset(&json!(plan.networks[0].request), &network),
        "{plan:?}"
    );
    assert!(is_superset(&json!(plan.volumes[0]), &volume), "{plan:?}");
}

/// Parses lines that each have the expected key and the file's content.
fn cases(text: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = text
        .lines()
        .map(|line| line.trim().split_once(' ').unwrap());
    pairs.map(|(key, keys)| (format!("services.web.{key}: "), file_with(keys)))
}

#[test]
fn unsupported_keys_are_refused() {
    let all = "devices devices: [fuse]
        storage_opt storage_opt: {size: 1G}
        cpu_rt_period cpu_rt_period: 1000
        cpu_rt_runtime cpu_rt_runtime: 1000
        models models: [m]
        provider provider: {type: t}
        use_api_socket use_api_socket: true
        volumes.0.type volumes: [{type: npipe, source: a, target: /a}]
        security_opt security_opt: [seccomp=absent.json]
        secrets.far.external secrets: [far]
        secrets.driven.driver secrets: [driven]
        secrets.key secrets: [{source: key, uid: nobody}]
        configs.filled.template_driver configs: [filled]
        configs.motd configs: [motd], read_only: true
        configs.motd configs: [{source: motd, target: /run/motd}], tmpfs: /run";
    for (key, file) in cases(all) {
        let reported = convert(&file).err().expect(&key).to_string();
        assert!(reported.contains(&key), "{key}{reported}");
    }
}

#[test]
fn ignored_keys_cause_a_warning() {
    let all = "credential_spec credential_spec: {file: f}
        cpu_count cpu_count: 2
        cpu_percent cpu_percent: 50
        deploy.labels deploy: {labels: [a=b]}
        deploy.placement deploy: {placement: {constraints: [node.role==manager]}}
        deploy.endpoint_mode deploy: {endpoint_mode: vip}
        deploy.rollback_config deploy: {rollback_config: {parallelism: 1}}
        deploy.restart_policy.delay deploy: {restart_policy: {delay: 1s}}
        deploy.restart_policy.window deploy: {restart_policy: {window: 1s}}
        deploy.restart_policy.max_attempts deploy: {restart_policy: {max_attempts: 1}}
        deploy.resources.reservations.cpus deploy: {resources: {reservations: {cpus: 1}}}
        deploy.resources.reservations.generic_resources deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: k, value: 1}}]}}}
        deploy.update_config.max_failure_ratio deploy: {update_config: {max_failure_ratio: 0.5}}
        deploy.update_config.failure_action deploy: {update_config: {failure_action: continue}}
        deploy.update_config.monitor deploy: {update_config: {monitor: 1s}}
        volumes.0.bind.selinux volumes: ['./a:/a:z']
        configs.tagged.labels configs: [tagged]
        secrets.key secrets: [{source: key, uid: '7'}], read_only: true";
    for (key, file) in cases(all) {
        let (_, _, reported) = convert(&file).expect(&key);
        assert!(
            matches!(&reported[..], [only] if only.starts_with(&key)),
            "{key}{reported:?}"
        );
    }
}

#[test]
fn no_label_depends_on_a_password() {
    let keys = "environment: [A=hi], command: x hi, entrypoint: hi, healthcheck: {test: hi}, logging: {options: {token: hi}}, configs: [motd], post_start: [{command: hi}]";
    let [one, other] = ["one", "other"].map(|password| {
        let (project, templates, _) = convert(&file_with(keys).replace("hi", password)).unwrap();
        (
            hash(&project, "web"),
            templates["web"].request.config.labels.clone(),
        )
    });
    assert_eq!(one, other);
}

#[test]
fn an_included_project_reads_secrets_from_its_own_env_file() {
    let mut files = Texts::from([(
        "/app/compose.yaml".into(),
        "include: [a/c.yaml, b/c.yaml]".into(),
    )]);
    for name in ["a", "b"] {
        let text = format!(
            "services: {{{name}: {{image: i, secrets: [{name}]}}}}\nsecrets: {{{name}: {{environment: WORD}}}}"
        );
        files.insert(format!("/app/{name}/c.yaml"), text);
        files.insert(format!("/app/{name}/.env"), format!("WORD={name}"));
    }
    let options = Options {
        working_directory: "/app".into(),
        ..Options::default()
    };
    let project = compose::load(&options, &files).unwrap().project;
    let templates = templates(&project, &files, &mut Vec::new()).unwrap();
    for name in ["a", "b"] {
        assert_eq!(templates[name].files[0].content, name.as_bytes());
    }
}
