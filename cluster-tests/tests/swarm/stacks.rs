//! Stacks, with our command line and with Docker's. Needs root and Docker's command line.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, ids, running, settled, tasks};
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const DEPLOY: &str = "stack deploy --resolve-image never";
const BASE: &str = r#"
version: "3.13"
x-quick: &quick {update_config: {monitor: 200ms}, restart_policy: {delay: 100ms}}
x-base: &base {image: "IMAGE", command: [sh, -c, "RUNS"], deploy: *quick}
"#;

/// A file that uses only features that Docker's stacks also have.
const CLASSIC: &str = r#"
services:
  web:
    <<: *base
    environment: {B: "2", A: "1", A.b: "3"}
    ports: ["8081:81", "8080:80"]
    networks: {front: {aliases: [www]}, default: }
    volumes: ["data:/data:z", "/etc:/host:ro", /anonymous, {type: tmpfs, target: /t}]
    secrets: [key]
    configs: [{source: site, target: /site, mode: 0440}]
    extra_hosts: ["b:10.0.0.2", "a:10.0.0.1"]
    cap_add: [net_admin]
    ulimits: {nofile: 512}
    labels: {of: container}
    healthcheck: {test: "true", interval: 200ms}
    deploy: {<<: *quick, labels: {of: service}, resources: {limits: {cpus: "0.5", memory: 64M}}}
  agent:
    <<: *base
    networks: [outside]
    deploy: {<<: *quick, mode: global}
networks: {front: {attachable: true}, outside: {external: true, name: host}}
volumes: {data: }
secrets: {key: {file: key}}
configs: {site: {file: key}}
"#;

/// A file with settings that Docker deploys although it ignores them.
const LAX: &str = r#"
services:
  app:
    <<: *base
    container_name: one
    depends_on: [agent, traefik]
    networks: {default: {driver_opts: {a: b}}}
    configs: [{source: site, target: ./site}]
    healthcheck: {test: [CMD-SHELL, "test -s /site", unused], interval: 200ms}
    deploy: {<<: *quick, placement: {preferences: [{spread: node.id}]}}
  agent:
    <<: *base
    container_name: one
    deploy: {<<: *quick, mode: global, placement: {constraints: [node.labels.x==1], max_replicas_per_node: 1}}
configs: {site: {file: key}}
"#;

const SHOP: &str = r#"
services:
  web:
    <<: *base
    environment: [VERSION]
    secrets: [password]
    configs: [site]
    shm_size: 3m
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {<<: *quick, placement: {constraints: [node.role == manager]}}
  migrate:
    image: IMAGE
    command: test -e /gate/$VERSION
    volumes: ["./gate:/gate"]
    depends_on: {db: {condition: service_healthy}}
  db:
    <<: *base
    healthcheck: {test: "true", interval: 200ms}
  once: {image: "IMAGE", command: sleep 0.3, environment: [VERSION], restart: "no"}
secrets: {password: {environment: PASSWORD}}
configs: {site: {content: "-site$VERSION"}}
"#;

/// The manager host, whose directory holds the stack's files.
struct Shell<'a>(&'a Host);

impl Shell<'_> {
    fn write(&self, name: &str, text: &str) -> Result<String> {
        let path = self.0.dir().join(name);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        fs::write(&path, text)?;
        Ok(path.display().to_string())
    }

    /// Writes `text` as the stack file, and returns the command line that deploys it.
    fn deploy(&self, stack: &str, text: &str) -> Result<String> {
        let text = [BASE, text]
            .concat()
            .replace("IMAGE", IMAGE)
            .replace("RUNS", RUN_UNTIL_STOPPED);
        Ok(format!(
            "{DEPLOY} -c {} {stack}",
            self.write("stack.yaml", &text)?
        ))
    }

    /// Returns the IDs and versions of all services, secrets, configs and networks.
    fn objects(&self) -> Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for path in ["/services", "/secrets", "/configs", "/networks"] {
            let mut list: Vec<Value> = serde_json::from_value(self.0.api().get(path)?)?;
            // It appears by itself, shortly after the swarm.
            list.retain(|it| it["Name"] != "docker_gwbridge");
            all.extend(
                list.iter()
                    .map(|it| json!([it["Id"], it["ID"], it["Version"]]).to_string()),
            );
        }
        Ok(all)
    }

    fn in_web(&self, script: &str) -> Result<String> {
        let id = self.0.cli_words("ps -q --filter name=shop_web", &[])?;
        self.0.cli_words("exec", &[id.trim(), "sh", "-c", script])
    }

    fn release(&self, version: u32, password: &str) -> Result<String> {
        self.write(
            ".env",
            &format!("VERSION={version}\r\nPASSWORD={password}\r\n"),
        )?;
        Ok(self.deploy("shop", SHOP)? + " --detach=false")
    }
}

fn ensure_contains(text: String, parts: &[&str]) -> Result<()> {
    ensure!(
        parts.iter().all(|it| text.contains(it)),
        "not all of {parts:?} in:\n{text}"
    );
    Ok(())
}

#[test]
fn stacks() -> Result<()> {
    let story = Story::begin("stacks");
    let cluster = Cluster::builder().workers(1).start()?;
    let shell = Shell(cluster.host("m1"));
    // A long heartbeat period prevents tasks from being replaced if the machine stalls.
    shell
        .0
        .cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    story.step("a change of tool restarts nothing", || both_tools(&shell))?;
    story.step("what Docker ignores is accepted", || lax(&shell))?;
    story.step("refused deployments and dry runs change nothing", || {
        refusals(&shell)
    })?;
    story.step("a failed migration keeps the old version", || {
        migrations(&shell)
    })?;
    story.step("secrets rotate", || rotation(&shell))?;
    story.step(
        "a failed wait reports the reason; prune and rm leave nothing",
        || failures_and_removal(&shell),
    )?;
    ensure_contains(
        cluster
            .host("w1")
            .cli_refuses(&shell.release(1, "one")?, &[])?,
        &["not a swarm manager"],
    )?;
    cluster.take_down()
}

#[test]
fn one_node() -> Result<()> {
    let story = Story::begin("a cluster of one node");
    let cluster = Cluster::builder().start()?;
    let shell = Shell(cluster.host("m1"));
    story.step(
        "an image that is rebuilt under its name is deployed",
        || rebuilt(&shell),
    )?;
    story.step(
        "--depends-on delays a service, also across a restart",
        || depends_on(shell.0),
    )?;
    story.step("a task and its host reach each other", || own_host(&shell))?;
    story.step(
        "an update loses no request, and prunes nothing of a profile",
        || under_load(&cluster, &shell),
    )?;
    cluster.take_down()
}

fn rebuilt(shell: &Shell) -> Result<()> {
    // No registry listens there.
    const NAME: &str = "127.0.0.1:1/app";
    let host = shell.0;
    let text = format!(
        "services: {{web: {{<<: *base, image: '{NAME}'}}, job: {{image: '{NAME}', command: 'true', deploy: {{mode: replicated-job}}}}}}"
    );
    let never = shell.deploy("shop", &text)? + " --detach=false";
    let deploy = never.replace(DEPLOY, "stack deploy");
    let build = |version: &str| {
        let file = shell.write(
            "app/Dockerfile",
            &format!("FROM {IMAGE}\nENV VERSION={version}"),
        )?;
        host.cli_words("build -t", &[NAME, file.trim_end_matches("Dockerfile")])
    };
    build("one")?;
    host.cli_words(&deploy, &[])?;
    build("two")?;
    let warned = host.try_cli(&Vec::from_iter(never.split(' ')))?.stderr;
    ensure_contains(
        String::from_utf8(warned)?,
        &["does not update shop_job, shop_web"],
    )?;
    ensure_contains(shell.in_web("echo $VERSION")?, &["one"])?;
    ensure_contains(
        host.cli_words(&deploy, &[])?,
        &["Updating service shop_job"],
    )?;
    ensure_contains(shell.in_web("echo $VERSION")?, &["two"])?;
    ensure_contains(
        host.cli_words(&deploy, &[])?,
        &["shop_job is up to date", "shop_web is up to date"],
    )
}

fn depends_on(host: &Host) -> Result<()> {
    let (api, create) = (
        host.api(),
        "service create --no-resolve-image --init --name",
    );
    let job =
        format!("{create} job -d --mode replicated-job --restart-condition none {IMAGE} false");
    let app = format!("{create} app --depends-on job:completed {IMAGE} sleep 600");
    ensure_contains(
        host.cli_refuses(&app.replace("--init", "--dry-run"), &[])?,
        &["no such service"],
    )?;
    host.cli_words(&job, &[])?;
    ensure_contains(
        host.cli_refuses(&app, &[])?,
        &["waits for job", "non-zero exit (1)"],
    )?;
    host.docker_words("service update -d --env-add A=1 app", &[])?;
    host.kill_daemon()?;
    host.start()?;
    eventually("a dependency cycle is refused", DEADLINE, || {
        ensure_contains(
            host.cli_refuses("service update --depends-on app job", &[])?,
            &["would wait for itself"],
        )
    })?;
    ensure!(
        tasks(&api, "app")?.is_empty(),
        "app did not wait for the job"
    );
    host.cli_words("service update -d --args true job", &[])?;
    settled(&api, "app", 1, DEADLINE)?;
    host.cli_words("service update -d app --depends-on", &[""])?;
    let shown = host.cli_words("service inspect --pretty app", &[])?;
    ensure!(!shown.contains("Depends on"), "{shown}");
    Ok(())
}

fn both_tools(shell: &Shell) -> Result<()> {
    let (host, api) = (shell.0, shell.0.api());
    shell.write("key", "first")?;
    let deploy = shell.deploy("old", CLASSIC)?;
    let made = [
        "Creating network old_front\n",
        "Creating secret old_key\n",
        "Creating config old_site\n",
        "Creating service old_web\n",
    ];
    ensure_contains(host.cli_words(&deploy, &["--detach=false"])?, &made)?;
    for name in ["old_web", "old_agent"] {
        host.cli_words("service update -f", &[name])?;
    }
    let spec = |name: &str| {
        api.get(&format!("/services/{name}"))
            .map(|it| it["Spec"].clone())
    };
    let ours = [spec("old_web")?, spec("old_agent")?];
    host.docker_words(&deploy, &[])?;
    let dockers = [spec("old_web")?, spec("old_agent")?];
    ensure!(ours == dockers, "{}\n{}", json!(ours), json!(dockers));
    let before = shell.objects()?;
    ensure_contains(
        host.cli_words(&deploy, &["--detach=false"])?,
        &["Service old_web is up to date"],
    )?;
    let file = host.dir().join("stack.yaml");
    let normalized = host.cli_words("stack config -c", &[&file.to_string_lossy()])?;
    let normalized = shell.write("elsewhere/understood.yaml", &normalized)?;
    host.cli_words(DEPLOY, &["-c", &normalized, "old"])?;
    ensure!(shell.objects()? == before, "something was written");
    host.docker_words(DEPLOY, &["-c", &normalized, "old"])?;
    let printed = [spec("old_web")?, spec("old_agent")?];
    ensure!(ours == printed, "{}\n{}", json!(ours), json!(printed));
    let modes = "{{.Spec.EndpointSpec.Mode}} {{.Endpoint.Spec.Mode}}";
    ensure_contains(
        host.docker_words("service inspect old_web -f", &[modes])?,
        &["vip vip"],
    )?;
    for line in [
        "stack ls",
        "stack ls --format json",
        "stack services old",
        "stack ps old -q -f desired-state=running",
    ] {
        let (ours, dockers) = (host.cli_words(line, &[])?, host.docker_words(line, &[])?);
        ensure!(ours == dockers, "{line}:\n{ours}\n{dockers}");
    }
    let first = ids(&running(&api, "old_web")?);
    let scaled = shell.deploy(
        "old",
        &CLASSIC.replace("labels: {of: service}", "replicas: 2"),
    )?;
    host.cli_words(&scaled, &[])?;
    ensure!(ids(&settled(&api, "old_web", 2, DEADLINE)?).is_superset(&first));
    ensure_contains(
        host.docker_words("stack rm old", &[])?,
        &["secret old_key", "network old_front"],
    )
}

fn lax(shell: &Shell) -> Result<()> {
    let (host, api) = (shell.0, shell.0.api());
    let deploy = shell.deploy("lax", LAX)?;
    let made = host.try_cli(&Vec::from_iter(deploy.split(' ')))?;
    ensure!(made.status.success(), "{made:?}");
    ensure_contains(
        String::from_utf8(made.stderr)?,
        &["no service traefik", "\"node.id\" is ignored", "CMD-SHELL"],
    )?;
    // It does not wait for the global service, which has no node.
    let first = ids(&settled(&api, "lax_app", 1, DEADLINE)?);
    // Docker's client sends back the endpoint mode that the stack left out.
    host.docker_words("service scale -d lax_app=2", &[])?;
    ensure!(ids(&settled(&api, "lax_app", 2, DEADLINE)?).is_superset(&first));
    host.docker_words(&deploy, &[])?;
    let network = &api.get("/services/lax_app")?["Spec"]["TaskTemplate"]["Networks"][0];
    ensure!(network["DriverOpts"] == json!({"a": "b"}), "{network}");
    // Its maximum of one replica per node does not block an update.
    for change in ["--constraint-rm node.labels.x==1", "--force"] {
        host.cli_words(&format!("service update {change} lax_agent"), &[])?;
    }
    let nowhere = shell.deploy("lax2", &LAX.replace("mode: global, ", ""))? + " --dry-run";
    let tried = host.try_cli(&Vec::from_iter(nowhere.split(' ')))?;
    ensure_contains(
        String::from_utf8(tried.stderr)?,
        &["service lax2_app: it will wait for lax2_agent"],
    )?;
    host.cli_words("stack rm --detach=false lax", &[]).map(drop)
}

fn refusals(shell: &Shell) -> Result<()> {
    let before = shell.objects()?;
    for (good, bad, why) in [
        (
            "/anonymous",
            "relative",
            "service bad_web: invalid mount target",
        ),
        (
            "attachable: true",
            "ipam: {config: [{subnet: 10.9.0.0/24, gateway: 10.8.0.1}]}",
            "network bad_front: ",
        ),
        (
            "site: {file: key",
            "site: {template_driver: x, file: key",
            "config bad_site: unrecognized template driver",
        ),
        (
            "key: {file: key",
            "key: {external: true",
            "secret not found: key",
        ),
        ("name: host", "name: absent", "declared as external"),
    ] {
        ensure_contains(
            shell
                .0
                .cli_refuses(&shell.deploy("bad", &CLASSIC.replace(good, bad))?, &[])?,
            &[why],
        )?;
    }
    let nowhere = CLASSIC.replace(
        "labels: {of: service}",
        "placement: {constraints: [node.labels.a == b]}",
    );
    let line = shell.deploy("bad", &nowhere)? + " --dry-run";
    let tried = shell.0.try_cli(&Vec::from_iter(line.split(' ')))?;
    assert_eq!(tried.status.code(), Some(3));
    ensure_contains(
        String::from_utf8(tried.stderr)?,
        &["would fail to run: bad_web"],
    )?;
    let release = shell.release(1, "one")?;
    ensure_contains(
        shell.0.cli_refuses(&release, &["--dry-run"])?,
        &[
            "shop_migrate cannot start on",
            "would fail to run: shop_migrate",
        ],
    )?;
    shell.write("gate/1", "")?;
    let plan = shell.0.cli_words(&release, &["--dry-run"])?;
    ensure_contains(
        plan,
        &[
            "create secret shop_password",
            "create service shop_web",
            "on m1",
        ],
    )?;
    ensure!(shell.objects()? == before, "something was written");
    Ok(())
}

fn migrations(shell: &Shell) -> Result<()> {
    let (host, api) = (shell.0, shell.0.api());
    let shown = || shell.in_web("echo $VERSION-$(cat /run/secrets/password /site)");
    ensure_contains(
        host.cli_words(&shell.release(1, "one")?, &[])?,
        &["shop_once: completed"],
    )?;
    ensure_contains(shell.in_web("grep /dev/shm /proc/mounts")?, &["size=3072k"])?;
    let db = ids(&running(&api, "shop_db")?);

    let second = shell.release(2, "two")?;
    ensure_contains(
        host.cli_refuses(&second, &[])?,
        &["shop_migrate", "non-zero exit (1)"],
    )?;
    ensure_contains(shown()?, &["1-one-site1"])?;
    let killed = ids(&running(&api, "shop_web")?);
    host.cli_words(
        "kill",
        &[host.cli_words("ps -q --filter name=shop_web", &[])?.trim()],
    )?;
    eventually("the old version runs again", DEADLINE, || {
        ensure!(!ids(&running(&api, "shop_web")?).is_subset(&killed));
        ensure_contains(shown()?, &["1-one-site1"])
    })?;

    shell.write("gate/2", "")?;
    ensure_contains(
        host.cli_words(&second, &[])?,
        &[
            "Updating service shop_migrate",
            "shop_web is up to date",
            "shop_once is up to date",
        ],
    )?;
    ensure_contains(shown()?, &["2-two-site2"])?;
    let (before, runs) = (shell.objects()?, ids(&tasks(&api, "shop_migrate")?));
    let printed = host.cli_words(&second, &[])?;
    ensure!(
        shell.objects()? == before,
        "something was written:\n{printed}"
    );
    ensure!(
        ids(&tasks(&api, "shop_migrate")?).is_subset(&runs)
            && ids(&running(&api, "shop_db")?) == db
    );
    Ok(())
}

fn rotation(shell: &Shell) -> Result<()> {
    let (host, third) = (shell.0, shell.release(2, "three")?);
    ensure_contains(
        host.cli_words(&third, &["--dry-run"])?,
        &[
            "create secret shop_password.v3",
            "replace",
            "keep service shop_db",
        ],
    )?;
    host.cli_words(&third, &[])?;
    ensure_contains(shell.in_web("cat /run/secrets/password")?, &["three"])?;
    let names = host.cli_words("secret ls --format {{.Name}}", &[])?;
    ensure!(
        names
            .lines()
            .eq(["shop_password", "shop_password.v2", "shop_password.v3"]),
        "{names}"
    );
    host.cli_words("service rollback -d shop_web", &[])?;
    eventually("the previous secret is back", DEADLINE, || {
        ensure_contains(shell.in_web("cat /run/secrets/password")?, &["two"])
    })
}

fn failures_and_removal(shell: &Shell) -> Result<()> {
    let host = shell.0;
    let undone = "services: {db: {<<: *base, command: 'false', healthcheck: {test: 'false'}, deploy: {update_config: {failure_action: rollback}}}}";
    ensure_contains(
        host.cli_refuses(&shell.deploy("shop", undone)?, &["--detach=false"])?,
        &["shop_db: service update rolled back", "without --prune"],
    )?;
    // Deploy again while the rollback is still being monitored.
    let good = "services: {db: {<<: *base, healthcheck: {test: 'true', interval: 200ms}}}";
    ensure_contains(
        host.cli_words(&shell.deploy("shop", good)?, &["--detach=false"])?,
        &["shop_db is up to date", "shop_db: converged"],
    )?;
    let crashes = shell.deploy(
        "shop",
        "services: {crash: {<<: *base, command: sh -c 'echo cannot open it >&2; exit 7', healthcheck: {test: 'false'}}}",
    )?;
    ensure_contains(
        host.cli_refuses(&crashes, &["--prune", "--detach=false"])?,
        &["shop_crash", "keep exiting", "(7)", "  | cannot open it"],
    )?;
    // A deploy that fails prunes nothing.
    ensure_contains(
        host.cli_words("stack services shop --format {{.Name}}", &[])?,
        &["shop_crash", "shop_db"],
    )?;
    ensure_contains(
        host.cli_words("stack rm --detach=false shop", &[])?,
        &["Removing service shop_crash"],
    )?;
    for kind in ["stack", "secret", "config", "network"] {
        let left = host.cli_words(kind, &["ls"])?;
        ensure!(!left.contains("shop"), "{left}");
    }
    ensure_contains(
        host.cli_refuses("stack ps absent", &[])?,
        &["nothing found in stack: absent"],
    )
}

fn own_host(shell: &Shell) -> Result<()> {
    let host = shell.0;
    let _server = host.in_network(|| Ok(TcpListener::bind("0.0.0.0:7070")?))?;
    let file = r#"
services:
  web:
    <<: *base
    init: true
    command: httpd -f
    extra_hosts: ["up:host-gateway"]
    ports: [{target: 80, published: 8088, mode: host, host_ip: 127.0.0.1}]
"#;
    host.cli_words(&shell.deploy("near", file)?, &["--detach=false"])?;
    ensure_contains(
        host.cli_words("stack ps near", &[])?,
        &[" 127.0.0.1:8088->80/tcp"],
    )?;
    let up = format!(
        "compose -p near -f {}/stack.yaml up -d",
        host.dir().display()
    );
    ensure_contains(
        host.cli_refuses(&up, &[])?,
        &["service exec near_web", "with -p"],
    )?;
    ensure!(!host.cli_words("ps -a", &[])?.contains("near-web"));
    host.cli_words(
        "service create --name by-hand --init --network near_default --host up:host-gateway",
        &[IMAGE, "httpd", "-f"],
    )?;
    for service in ["near_web", "by-hand"] {
        host.cli_words(
            &format!("service exec {service} nc -w 10 up 7070 -e true"),
            &[],
        )?;
    }
    Ok(())
}

fn under_load(cluster: &Cluster, shell: &Shell) -> Result<()> {
    let host = shell.0;
    let file = r#"
services:
  web:
    <<: *base
    init: true
    command: sh -c "echo $PAGE > /tmp/index.html; exec httpd -f -h /tmp"
    ports: ["8090:80"]
    deploy: {update_config: {order: start-first, monitor: 200ms}}
  tools: {<<: *base, profiles: [debug]}
"#;
    let deploy = |page: &str, flag: &str| {
        let variables = shell.write("page.env", &format!("PAGE={page}"))?;
        host.cli_words(
            &shell.deploy("load", file)?,
            &["--detach=false", "--env-file", &variables, flag],
        )
    };
    deploy("one", "--profile=debug")?;
    let page = || host.in_network(|| ask("127.0.0.1:8090".parse()?));
    for manager in cluster.managers() {
        let page = || manager.in_network(|| ask("127.0.0.1:8090".parse()?));
        eventually("the port answers", DEADLINE, || {
            ensure_contains(page()?, &["one"])
        })?;
    }
    let visitors = Visitors::start(cluster, cluster.managers(), 8090)?;
    deploy("two", "--prune")?;
    eventually("the new page is served", DEADLINE, || {
        ensure_contains(page()?, &["two"])
    })?;
    visitors.stop()?.all_answered()?;
    settled(&host.api(), "load_tools", 1, DEADLINE).map(drop)
}

#[test]
fn the_example_runs_as_the_readme_says() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    let script = format!(
        "cd '{}/shop'; starling() {{ '{}' \"$@\"; }}
         starling tag {IMAGE} busybox
         starling build -t shop .
         starling compose up --plan
         starling compose up --wait
         starling compose down
         starling {DEPLOY} --detach=false shop
         starling service exec shop_web wget -qO- 127.0.0.1:8000",
        env!("CARGO_MANIFEST_DIR"),
        host.binary()?.display()
    );
    let output = host.exec(&["sh", "-ec", &script])?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "{printed}");
    ensure_contains(
        printed,
        &["it is built if the pull fails", "today: apples\n"],
    )?;
    cluster.take_down()
}
