//! A deployer with Docker's own client: its stack, and what it is refused. Needs root and Docker's command line.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{SERVE_PAGES, Service, ids, running, settled};
use cluster_tests::hosts::visitors::ask;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const STACK: &str = "com.docker.stack.namespace";
const DEPLOY: &str = "stack deploy --detach=true --resolve-image never";

/// The deployer's clients. They run on a follower, whose API port they use, and the tasks run on the leader.
struct Deployer<'a> {
    host: &'a Host,
    admin: &'a Host,
    dir: String,
}

impl Deployer<'_> {
    /// Runs a line that starts with `docker` or `starling`. Returns whether it succeeded, and all that it printed.
    fn run(&self, line: &str) -> Result<(bool, String)> {
        let (program, rest) = line.split_once(' ').context("no arguments")?;
        let program = match program {
            "starling" => self.host.binary()?.display().to_string(),
            other => other.to_owned(),
        };
        let line = format!("{program} --config {}/config {rest}", self.dir);
        let output = self.host.exec(&Vec::from_iter(line.split_whitespace()))?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok((output.status.success(), text))
    }

    fn ok(&self, line: &str) -> Result<String> {
        let (succeeded, text) = self.run(line)?;
        ensure!(succeeded, "{line}: {text}");
        Ok(text)
    }

    fn refused(&self, line: &str, why: &str) -> Result<()> {
        let (succeeded, text) = self.run(line)?;
        ensure!(!succeeded && text.contains(why), "{line}: {text}");
        Ok(())
    }

    fn sees(&self, line: &str, wanted: &str) -> Result<()> {
        eventually(line, DEADLINE, || {
            let text = self.ok(line)?;
            ensure!(text.contains(wanted), "{text}");
            Ok(())
        })
    }

    /// Writes the stack's file with `more` settings for its service, and returns the arguments that deploy it.
    fn deploy(&self, more: Value) -> Result<String> {
        let on_leader = format!("node.hostname=={}", self.admin.name());
        let mut web = json!({
            "image": IMAGE,
            "command": ["sh", "-c", format!("echo started; {SERVE_PAGES}")],
            "stop_signal": "SIGKILL",
            "ports": ["8080:80"],
            "networks": ["default", "proxy"],
            "volumes": ["data:/data"],
            "secrets": ["key"],
            "configs": ["site"],
            "deploy": {"placement": {"constraints": [on_leader]}, "update_config": {"monitor": "200ms"}},
        });
        for (key, value) in more.as_object().context("settings")? {
            web[key] = value.clone();
        }
        let stack = json!({
            "version": "3.9",
            "services": {"web": web},
            "networks": {"proxy": {"external": true}},
            "volumes": {"data": {}},
            "secrets": {"key": {"file": "key"}},
            "configs": {"site": {"file": "key"}},
        });
        fs::write(format!("{}/key", self.dir), "content\n")?;
        fs::write(format!("{}/shop.yml", self.dir), stack.to_string())?;
        Ok(format!("{DEPLOY} -c {}/shop.yml shop", self.dir))
    }
}

#[test]
fn a_deployer_manages_its_stack_and_nothing_else() -> Result<()> {
    let story = Story::begin("deployers");
    let cluster = Cluster::builder().managers(2).start()?;
    let (admin, host) = (cluster.host("m1"), cluster.host("m2"));
    let dir = cluster.dir().display().to_string();
    let ci = Deployer { host, admin, dir };
    story.step("an admin prepares the swarm", || {
        let dir = &ci.dir;
        fs::write(format!("{dir}/key"), "private")?;
        for line in [
            "swarm update --api-port 2376 --dispatcher-heartbeat 20s --volume-claims",
            "network create -d overlay --label starling.shared-with=shop,blog proxy",
            &format!("network create -d overlay --label {STACK}=bank bank_net"),
            &format!("secret create --label {STACK}=bank bank_key {dir}/key"),
        ] {
            admin.cli_words(line, &[])?;
        }
        let bank = Service::named("bank_db").with("/Labels", json!({STACK: "bank"}));
        bank.create(&admin.api())?;
        let create =
            "user create ci --role deployer --stack shop --stack blog --port 8080-8089 --output";
        host.cli_words(create, &[&format!("{dir}/ci.tar")])?;
        ci.ok(&format!("docker context import ci {dir}/ci.tar"))?;
        ci.sees("docker -c ci node ls", "m1")
    })?;
    story.step("it deploys, enters and updates its stack", || {
        own_stack(&ci)
    })?;
    story.step("our client manages its second stack", || second_stack(&ci))?;
    story.step("it sees no other stack", || reads(&ci))?;
    story.step("it is refused the rest", || refusals(&ci))?;
    story.step("the node rejects a volume that leads to the host", || {
        let dir = &ci.dir;
        let bind = format!("-o type=none -o o=bind -o device={dir}");
        admin.cli_words(
            &format!("volume create --label {STACK}=shop {bind} shop_host"),
            &[],
        )?;
        ci.ok("docker -c ci service update -d --mount-add src=shop_host,dst=/host shop_web")?;
        ci.sees(
            "docker -c ci service ps --no-trunc shop_web",
            "has driver options",
        )
    })?;
    story.step("its texts do not control a terminal", || texts(&ci))?;
    story.step("it removes its stack", || {
        ci.ok("docker -c ci stack rm shop")?;
        for kind in ["service", "secret", "config", "network"] {
            let left = admin.cli_words(&format!("{kind} ls"), &[])?;
            ensure!(!left.contains("shop_"), "{left}");
        }
        Ok(())
    })?;
    story.end("a deployer is confined to its stack");
    Ok(())
}

fn own_stack(ci: &Deployer<'_>) -> Result<()> {
    let api = ci.admin.api();
    ci.ok(&format!("docker -c ci {}", ci.deploy(json!({}))?))?;
    settled(&api, "shop_web", 1, DEADLINE)?;
    let port = SocketAddr::from((ci.host.address(), 8080));
    eventually("the port answers", DEADLINE, || {
        ci.host.in_network(|| ask(port))
    })?;
    ci.ok("starling -c ci service exec shop_web cp /run/secrets/key /site /data")?;
    ci.sees("docker -c ci service logs shop_web", "started")?;

    let update = ci.deploy(json!({"environment": {"VERSION": "2"}}))?;
    ci.ok(&format!("docker -c ci {update}"))?;
    ci.sees("starling -c ci service exec shop_web env", "VERSION=2")?;
    let kept = ci.ok("starling -c ci service exec shop_web cat /data/key /data/site")?;
    ensure!(kept == "content\ncontent\n", "{kept}");

    // Neither our client nor an admin's update may remove the mark that makes the node check the volume.
    let tasks = ids(&settled(&api, "shop_web", 1, DEADLINE)?);
    ci.ok(&format!("starling -c ci {update}"))?;
    ci.admin
        .docker_words("service update -d --label-add seen=1 shop_web", &[])?;
    let plan = ci.ok("starling -c ci service update --dry-run --label-add seen=2 shop_web")?;
    ensure!(ids(&running(&api, "shop_web")?) == tasks, "{plan}");
    ci.ok("starling -c ci service exec shop_web true").map(drop)
}

fn second_stack(ci: &Deployer<'_>) -> Result<()> {
    let deploy = ci
        .deploy(json!({"ports": ["8081:80"]}))?
        .replace(".yml shop", ".yml blog");
    ci.ok(&format!("starling -c ci {deploy}"))?;
    settled(&ci.admin.api(), "blog_web", 1, DEADLINE)?;
    ci.ok("starling -c ci service restart -d blog_web")?;
    ci.ok("starling -c ci service rollback -d blog_web")?;
    ci.sees("starling -c ci service history blog_web", "rollback")?;
    ci.ok("starling -c ci service update -d -f --update-canary 1 --update-monitor 100ms blog_web")?;
    eventually("the deployer promotes its canary", DEADLINE, || {
        ci.ok("starling -c ci service promote -d blog_web")
    })?;
    let canary = json!({"update_config": {"x-canary": 1, "monitor": "100ms"}});
    let next = ci.deploy(
        json!({"ports": ["8081:80"], "environment": ["A=1"], "volumes": [], "deploy": canary}),
    )?;
    let next = next
        .replace(".yml shop", ".yml blog")
        .replace("--detach=true", "--atomic");
    let printed = ci.ok(&format!("starling -c ci {next}"))?;
    ensure!(printed.contains("stack promote blog"), "{printed}");
    let printed = ci.ok("starling -c ci stack promote blog")?;
    ensure!(printed.contains("has succeeded"), "{printed}");
    ci.sees("starling -c ci stack logs blog", "| started")?;
    ci.ok("starling -c ci stack rollback -d --to 1 blog")?;
    ci.sees(
        "starling -c ci stack history blog --format {{.Cause}}:{{.User}}",
        "rollback:ci",
    )?;
    let dockerfile = format!("{}/Dockerfile", ci.dir);
    fs::write(dockerfile, format!("FROM {IMAGE}"))?;
    let builds = ci.deploy(json!({"build": "."}))?;
    ci.refused(
        &format!("starling -c ci {builds} --build"),
        "user update --build",
    )?;
    for verb in ["history", "rollback", "promote", "logs"] {
        ci.refused(&format!("starling -c ci stack {verb} bank"), "bank")?;
    }
    ci.ok("starling -c ci stack rm blog").map(drop)
}

fn reads(ci: &Deployer<'_>) -> Result<()> {
    let events = format!(
        "events --since 1 --until {}",
        std::time::UNIX_EPOCH.elapsed()?.as_secs()
    );
    for line in [
        "stack ls",
        "service ls",
        "secret ls",
        "network ls",
        "node ps m1 m2",
        &events,
    ] {
        let text = ci.ok(&format!("docker -c ci {line}"))?;
        ensure!(
            text.contains("shop") && !text.contains("bank"),
            "{line}: {text}"
        );
    }
    // With two managers, an admin always gets a warning.
    let warnings = "info --format {{.Swarm.Warnings}}";
    ensure!(ci.admin.cli_words(warnings, &[])?.contains("WARNING"));
    let text = ci.ok(&format!("starling -c ci {warnings}"))?;
    ensure!(!text.contains("WARNING"), "{text}");
    ci.sees("starling -c ci volume ls", "shop_data")?;
    ci.refused("docker -c ci service logs bank_db", "no such")?;
    ci.refused("docker -c ci service rm bank_db", "not found")?;
    let bank = settled(&ci.admin.api(), "bank_db", 1, DEADLINE)?;
    let task = bank[0]["ID"].as_str().context("an ID")?;
    ci.refused(
        &format!("starling -c ci service exec {task} true"),
        "no such",
    )
}

fn texts(ci: &Deployer<'_>) -> Result<()> {
    let admin = ci.admin;
    ci.ok(&format!(
        "docker -c ci service create -d --no-resolve-image --name shop_e --restart-condition none \
         --constraint node.hostname==m1 --label {STACK}=shop --label x=\x1b]0;T\x07 {IMAGE} /no\x1b[2K"
    ))?;
    eventually("the task fails", DEADLINE, || {
        let tasks = admin.docker_words("service ps --no-trunc shop_e", &[])?;
        ensure!(
            tasks.contains("/no") && !tasks.contains('\x1b'),
            "{tasks:?}"
        );
        Ok(())
    })?;
    let pretty = admin.cli_words("service inspect --pretty shop_e", &[])?;
    ensure!(pretty.contains("x=?]0;T?"), "{pretty:?}");
    let json = admin.cli_words("service inspect shop_e", &[])?;
    ensure!(json.contains(r"\u001b]0;T"), "{json}");
    let log = fs::read_to_string(admin.log_file())?;
    ensure!(log.contains("/no?[2K") && !log.contains('\x1b'), "{log:?}");
    Ok(())
}

fn refusals(ci: &Deployer<'_>) -> Result<()> {
    let bind = json!({"volumes": [format!("{}:/host:ro", ci.dir)]});
    ci.refused(
        &format!("docker -c ci {}", ci.deploy(bind.clone())?),
        "bind mount",
    )?;
    ci.refused(
        &format!("starling -c ci {} --dry-run", ci.deploy(bind)?),
        "bind mount",
    )?;
    for (line, why) in [
        (
            "service update -d --cap-add SYS_ADMIN shop_web",
            "--cap-add SYS_ADMIN",
        ),
        (
            "service update -d --publish-add 8090:80 shop_web",
            "your ports (8080-8089)",
        ),
        (
            "service update -d --network-add bank_net shop_web",
            "bank_net",
        ),
        (
            "service update -d --secret-add bank_key shop_web",
            "bank_key",
        ),
        (
            &format!("service create -d --no-resolve-image {IMAGE}"),
            STACK,
        ),
        ("network create -d macvlan shop_lan", "local network"),
        ("network rm proxy", "not in one of your stacks"),
        ("node update --availability drain m1", "admin"),
        ("swarm join-token manager", "admin"),
        (&format!("create {IMAGE} true"), "admin"),
        (&format!("tag {IMAGE} other"), "admin"),
    ] {
        ci.refused(&format!("docker -c ci {line}"), why)?;
    }
    ci.refused(
        "starling -c ci service exec --privileged shop_web true",
        "omit --privileged",
    )?;

    let bind = json!([{"Type": "bind", "Source": ci.dir, "Target": "/host"}]);
    Service::named("shop_agent")
        .with("/Labels", json!({STACK: "shop"}))
        .with("/TaskTemplate/ContainerSpec/Mounts", bind)
        .create(&ci.admin.api())?;
    settled(&ci.admin.api(), "shop_agent", 1, DEADLINE)?;
    ci.refused("starling -c ci service exec shop_agent true", "bind mount")?;
    ci.refused(
        "docker -c ci service update -d --force shop_agent",
        "only an admin",
    )
}
