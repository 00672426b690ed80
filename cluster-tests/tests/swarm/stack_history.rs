//! A release of a stack is one unit: its history, its rollback and atomic deploys. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{ids, tasks};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A version whose name starts with `bad` exits, and `slow` never becomes healthy.
const SHOP: &str = r#"
x-app: &app {build: ., image: "127.0.0.1:1/shop", secrets: [key], stop_signal: SIGKILL}
services:
  web:
    <<: *app
    command: sh -c 'echo serving `cat /version`; grep -q bad /version && exit 7; exec sleep 600'
    healthcheck: {test: "! grep -e bad -e slow /version", interval: 200ms, retries: 9999}
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy:
      update_config: {monitor: 500ms, failure_action: rollback}
      rollback_config: {monitor: 200ms}
      restart_policy: {delay: 100ms}
  migrate: {<<: *app, command: sh -c 'echo migrated to `cat /version`'}
  report: {<<: *app, command: cat /version, x-schedule: "0 0 29 2 *"}
secrets: {key: {file: key}}
"#;

/// The manager that the client talks to.
struct Shop<'a>(&'a Host);

impl Shop<'_> {
    /// Writes the sources of a version, and returns the command line that deploys them.
    fn release(&self, version: &str, flags: &str) -> Result<String> {
        let dir = self.0.dir().join("shop");
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("version"), version)?;
        fs::write(dir.join("key"), format!("+password-{version}"))?;
        fs::write(
            dir.join("Dockerfile"),
            format!("FROM {IMAGE}\nCOPY version /"),
        )?;
        fs::write(dir.join("compose.yaml"), SHOP)?;
        Ok(format!(
            "stack deploy --build {flags} -c {}/compose.yaml shop",
            dir.display()
        ))
    }

    /// Checks the exit code and parts of the output, which is returned with single spaces between its words.
    fn says(&self, line: &str, code: i32, parts: &[&str]) -> Result<String> {
        let output = self.0.try_cli(&Vec::from_iter(line.split(' ')))?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        println!("$ {line}\n{text}");
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        ensure!(
            output.status.code() == Some(code),
            "{line}: {}",
            output.status
        );
        ensure!(
            parts.iter().all(|it| words.contains(it)),
            "{line}: not all of {parts:?}"
        );
        ensure!(!words.contains("rpc error"), "{line}");
        ensure!(!words.contains("+password"), "{line} shows a secret");
        Ok(words)
    }

    /// Checks the image and the secret of the web service and of the scheduled job.
    fn runs(&self, version: &str) -> Result<()> {
        eventually("the version runs", DEADLINE, || {
            let seen = self
                .0
                .cli_words("service exec shop_web cat /version /run/secrets/key", &[])?;
            ensure!(seen == format!("{version}+password-{version}"), "{seen}");
            Ok(())
        })?;
        let release = |name: &str| -> Result<Value> {
            let it = self.0.api().get(&format!("/services/{name}"))?;
            Ok(json!([
                it["Starling"]["ImageID"],
                it["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"]
            ]))
        };
        let (web, report) = (release("shop_web")?, release("shop_report")?);
        ensure!(web == report, "{web}\n{report}");
        Ok(())
    }
}

#[test]
fn a_release_is_one_unit() -> Result<()> {
    let story = Story::begin("stacks have history");
    let cluster = Cluster::builder().managers(3).start()?;
    let shop = Shop(cluster.follower()?);
    shop.0
        .cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    story.step("a first deploy that fails leaves its last lines", || {
        let said = shop.says(&shop.release("bad0", "--atomic")?, 1, &["has no services"])?;
        ensure!(said.contains("| serving bad0 Its whole log"));
        shop.says("stack rm shop", 0, &["Removing secret shop_key"])?;
        shop.says(
            "stack deploy --atomic --timeout 25h shop",
            125,
            &["1s and 24h"],
        )?;
        shop.says("stack history shop", 1, &["has no history"])
    })?;
    story.step("three services share one build", || {
        let said = shop.says(
            &shop.release("one", "--atomic")?,
            0,
            &["Revision 1 of stack shop has succeeded"],
        )?;
        for once in ["Built ", "starling.image.share"] {
            ensure!(said.matches(once).count() == 1, "{once}");
        }
        shop.says(
            "stack logs shop",
            0,
            &["| serving one", "| migrated to one"],
        )?;
        ensure!(
            !shop
                .says("stack logs shop web", 0, &["shop_web.1."])?
                .contains("migrated")
        );
        shop.says("stack logs shop wbe", 1, &["no service wbe"])
    })?;
    story.step("followed logs include a new service", || {
        new_service(shop.0)
    })?;
    story.step("a bad release says what runs, and is rolled back", || {
        bad_release(&cluster, &shop)
    })?;
    story.step("an atomic one returns by itself", || {
        let said = shop.says(
            &shop.release("bad2", "--atomic")?,
            1,
            &["is back at revision"],
        )?;
        ensure!(said.contains("| serving bad2"), "{said}");
        shop.says("stack rollback shop", 1, &["revision 4 already"])?;
        shop.says("stack promote shop", 1, &["no canaries"])?;
        shop.runs("one")
    })?;
    story.step("also without its client and its leader", || {
        abandoned(&cluster)
    })?;
    story.step("a rollback asks a person, or takes only the code", || {
        only_code(&Shop(cluster.leader()?))
    })?;
    cluster.take_down()
}

fn new_service(host: &Host) -> Result<()> {
    let line = format!("{} stack logs -f -n 1 shop", host.binary()?.display());
    let logs = host.follow("logs", &Vec::from_iter(line.split(' ')))?;
    let shows = |text: &str| {
        eventually(text, DEADLINE, || {
            let all = logs.output();
            ensure!(
                all.matches(text).count() == 1 && !all.contains("bank"),
                "{all}"
            );
            Ok(())
        })
    };
    shows("| serving one")?;
    for stack in ["bank", "shop"] {
        let label = format!("com.docker.stack.namespace={stack}");
        host.cli_words(
            &format!("service create --mode replicated-job --name {stack}_new -l {label}"),
            &[IMAGE, "seq", "71", "72"],
        )?;
    }
    ["| 71", "| 72", "| serving one"]
        .into_iter()
        .try_for_each(shows)?;
    logs.stop()?;
    host.cli_words("service rm bank_new shop_new", &[])
        .map(drop)
}

fn bad_release(cluster: &Cluster, shop: &Shop<'_>) -> Result<()> {
    shop.says(
        &shop.release("two", "--detach=false")?,
        0,
        &["Recorded revision 2"],
    )?;
    let mixed = [
        "shop_web 2 (old)",
        "shop_report 3 (new)",
        "the code of revision 2",
    ];
    let said = shop.says(&shop.release("bad1", "--detach=false")?, 1, &mixed)?;
    ensure!(said.contains("| serving bad1 SERVICE"));
    shop.says(
        "stack history shop",
        0,
        &["deploy failed", "shop_key.v2", "failed: shop_web"],
    )?;
    shop.says(
        "stack history shop --revision 2 --format json",
        0,
        &[r#""Rollback":true"#],
    )?;
    for host in cluster.hosts() {
        host.cli_words("container prune -f", &[])?;
        host.cli_words("image prune -f", &[])?;
    }
    let migrations = ids(&tasks(&shop.0.api(), "shop_migrate")?);
    shop.says(
        "stack rollback --dry-run shop",
        0,
        &[
            "to revision 2",
            "update service shop_report",
            "olumes",
            "migration",
        ],
    )?;
    shop.says("stack rollback --to 9 shop", 1, &["revision 9"])?;
    shop.says(
        "stack rollback --to 1 shop",
        0,
        &[
            "as revision 4",
            "from secret shop_key.v2 to secret shop_key,",
            "has succeeded",
        ],
    )?;
    ensure!(ids(&tasks(&shop.0.api(), "shop_migrate")?).is_subset(&migrations));
    shop.runs("one")
}

fn abandoned(cluster: &Cluster) -> Result<()> {
    let (leader, shop) = (cluster.leader()?, Shop(cluster.follower()?));
    let deploy = shop.release("slow", "--atomic --timeout 8s")?;
    let line = format!("{} {deploy}", shop.0.binary()?.display());
    let mut client = shop.0.follow("deploy", &Vec::from_iter(line.split(' ')))?;
    eventually("the client waits", DEADLINE, || {
        ensure!(
            client.output().contains("Recorded revision"),
            "{}",
            client.output()
        );
        Ok(())
    })?;
    // The client catches the signal once it has begun to poll.
    eventually("the new task", DEADLINE, || {
        shop.says("service logs shop_migrate", 0, &["migrated to slow"])
    })?;
    client.signal(Signal::SIGINT)?;
    let (status, said) = (client.ended(DEADLINE)?, client.output());
    println!("{said}");
    ensure!(status.code() == Some(130) && said.contains("It returns the whole stack"));
    leader.kill_daemon()?;
    leader.start()?;
    eventually("the next leader returns the stack", DEADLINE, || {
        let all = shop
            .0
            .cli_words("stack history shop --format {{.Cause}}:{{.Outcome}}", &[])?;
        ensure!(all.ends_with("deploy:returned\nreturn:succeeded"), "{all}");
        Ok(())
    })?;
    shop.says("stack history shop", 0, &["return to"])?;
    shop.runs("one")
}

fn only_code(shop: &Shop<'_>) -> Result<()> {
    let program = shop.0.binary()?;
    for what in [
        "stack rollback --to 2 shop",
        "service rollback --to 2 shop_web",
    ] {
        let line = format!(
            "echo n | script -qec '{} {what}' /dev/null || echo code $?",
            program.display()
        );
        let said = cluster_tests::hosts::registries::sh(shop.0, &line)?;
        let parts = [
            "to secret shop_key.v2",
            "[y/N]",
            "nothing was changed",
            "code 1",
        ];
        ensure!(parts.iter().all(|it| said.contains(it)), "{said}");
    }
    let has = |expected: &str| {
        let seen = shop
            .0
            .cli_words("service exec shop_web cat /version /run/secrets/key", &[])?;
        ensure!(seen == expected, "{seen}");
        Ok(())
    };
    let said = shop.says(
        "stack rollback --code-only --to 2 shop",
        0,
        &["the code of stack shop"],
    )?;
    ensure!(!said.contains("WARNING"));
    has("two+password-one")?;
    shop.says(
        "service rollback --code-only shop_web",
        0,
        &["its earlier code"],
    )?;
    has("one+password-one")
}
