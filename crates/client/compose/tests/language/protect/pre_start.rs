//! The steps of `pre_start` as jobs.

use api_types::starling::Change;

use super::{Swarm, has};

const APP: &str =
    "db: {image: db}, web: {image: web, user: app, working_dir: /app, environment: {A: a, B: b},
    ports: ['80:80'], container_name: site, depends_on: {db: {condition: service_healthy}},
    volumes: [named:/named, ./data:/data, /anonymous],
    pre_start: [{command: migrate, environment: {B: step}}, {image: tools, command: chown}]}";

#[test]
fn steps_run_in_order_with_the_settings_and_data_of_their_service() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(APP, "--protect").unwrap();
    let (first, second) = ("web-pre-start-1", "web-pre-start-2");
    let waits = |name| match swarm.spec(name).starling.clone().unwrap().depends_on {
        Change::Set(all) => Vec::from_iter(
            all.iter()
                .map(|it| format!("{} {}", it.service, it.condition)),
        ),
        _ => Vec::new(),
    };
    assert_eq!(waits(first), ["app_db healthy"]);
    assert_eq!(waits(second), ["app_web-pre-start-1 completed"]);
    assert_eq!(
        waits("web"),
        ["app_db healthy", "app_web-pre-start-2 completed"]
    );
    for (name, expected, fills_volumes) in [
        (first, "web migrate, app in /app, A=a B=step", true),
        (second, "tools chown,  in /app, A=a B=b", false),
    ] {
        let spec = swarm.spec(name);
        let it = spec.task_template.container_spec.clone().unwrap();
        let (args, env) = (it.args.join(" "), it.env.join(" "));
        assert_eq!(
            format!("{} {args}, {} in {}, {env}", it.image, it.user, it.dir),
            expected
        );
        assert_eq!(it.healthcheck.unwrap().test, ["NONE"]);
        assert_eq!(swarm.mounts(name), swarm.mounts("web"));
        for mount in it.mounts.into_iter().filter(|it| it.target != "/data") {
            assert_eq!(mount.volume_options.unwrap().no_copy, !fills_volumes);
        }
        assert!(spec.mode.replicated_job.is_some());
        assert_eq!(spec.task_template.networks[0].aliases, [name]);
        assert!(spec.endpoint_spec.clone().unwrap().ports.is_empty());
    }
    // Otherwise they would run again.
    let before = swarm.facts.deployed.clone();
    swarm.deploy(APP, "").unwrap();
    assert_eq!(swarm.facts.deployed, before);
}

#[test]
fn steps_follow_their_service_or_are_refused() {
    let web = |keys: &str| {
        format!(
            "db: {{image: i}}, web: {{image: i, pre_start: [{{command: a, per_replica: true}}], {keys}}}"
        )
    };
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&web("profiles: [a], scale: 2"), "").unwrap();
    assert_eq!(swarm.facts.deployed.len(), 1);
    swarm.deploy(&web("scale: 0"), "").unwrap();
    let mode = swarm.spec("web-pre-start-1").mode.clone();
    assert_eq!(mode.replicated_job.unwrap().total_completions, Some(0));
    swarm.deploy(&web("deploy: {mode: global}"), "").unwrap();
    assert!(swarm.spec("web-pre-start-1").mode.global_job.is_some());
    for keys in ["scale: 2", "x-schedule: '@daily'"] {
        has(
            &swarm.deploy(&web(keys), "").unwrap_err(),
            "a stack runs a step once",
        );
    }
    let taken = web("user: a") + ", web-pre-start-1: {image: i}";
    has(&swarm.deploy(&taken, "").unwrap_err(), "rename the service");
}

#[test]
fn a_variable_that_only_a_step_uses_can_be_kept() {
    let web = "web: {image: i, pre_start: [{command: a, environment: {KEY: '${KEY}'}}]}";
    let mut swarm = Swarm::with(&["!.env=KEY=hunter2"]);
    swarm.deploy(web, "--protect").unwrap();
    let before = swarm.facts.deployed.clone();
    swarm.check_out(&[]);
    has(&swarm.deploy(web, "").unwrap_err(), "`--keep ./.env`");
    swarm.deploy(web, "--keep=.env").unwrap();
    assert_eq!(swarm.facts.deployed, before);
}
