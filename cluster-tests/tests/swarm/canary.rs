//! An update of a stack holds after its canary. Needs root and Debian's Docker client.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, serving, summary};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const WEB: &str = "shop_web";
/// Makes a task exit with an error on SIGUSR1.
const CRASH: &str = "trap 'exit 1' USR1";

fn version(task: &Value) -> &str {
    let label = &task["Spec"]["ContainerSpec"]["Labels"]["version"];
    label.as_str().unwrap_or_default()
}

/// Waits until the tasks have these versions, and Docker's client shows a status that begins with `status`.
fn runs(host: &Host, versions: &str, status: &str) -> Result<Vec<Value>> {
    eventually(&format!("{versions} run: {status}"), DEADLINE, || {
        let mut tasks = serving(&host.api(), WEB)?;
        tasks.sort_by(|a, b| version(a).cmp(version(b)));
        let seen = Vec::from_iter(tasks.iter().map(version)).join(" ");
        let format = "{{with .UpdateStatus}}{{.State}}: {{.Message}}{{end}}";
        let shown = host.docker_words("service inspect shop_web --format", &[format])?;
        ensure!(
            seen == versions && shown.starts_with(status),
            "{seen}; {shown}\n{}",
            summary(&host.api(), WEB)?
        );
        Ok(tasks)
    })
}

fn crash(host: &Host, task: &Value) -> Result<()> {
    let container = task["Status"]["ContainerStatus"]["ContainerID"].as_str();
    let container = container.context("the task has no container")?;
    // The shell ignores the signal until it has set its trap.
    eventually("the task has exited", DEADLINE, || {
        let _ = host.docker_words("kill -s USR1", &[container]);
        let running = host.docker_words("ps -q --no-trunc", &[])?;
        ensure!(!running.contains(container), "{running}");
        Ok(())
    })
}

#[test]
fn an_update_holds_until_it_is_promoted_or_its_canary_fails() -> Result<()> {
    const AWAITS: &str = "paused: revision 2 awaits promotion";
    let story = Story::begin("canary");
    let cluster = Cluster::builder().daemon_args(&scrape::FLAGS).start()?;
    let host = cluster.host("m1");
    let file = cluster.dir().join("stack.yaml");
    let deploy = |version: &str, flags: &str| {
        let fast = json!({"parallelism": 0, "monitor": "200ms"});
        let mut update = fast.clone();
        update["x-canary"] = 1.into();
        update["failure_action"] = "rollback".into();
        let web = json!({
            "image": IMAGE,
            "command": ["sh", "-c", format!("{CRASH}; {RUN_UNTIL_STOPPED}")],
            "labels": {"version": version},
            "deploy": {
                "replicas": 3,
                "update_config": update,
                "rollback_config": fast,
                "restart_policy": {"delay": "100ms"},
            },
        });
        fs::write(&file, json!({"services": {"web": web}}).to_string())?;
        let line = format!("stack deploy --resolve-image never {flags} shop -c");
        host.cli_words(&line, &[&file.display().to_string()])
    };
    story.step("a deploy stops at the canary, as its dry run says", || {
        deploy("1", "--detach=false")?;
        let plan = deploy("2", "--dry-run")?;
        ensure!(plan.contains("would wait for a promotion"), "{plan}");
        let output = deploy("2", "--detach=false")?;
        ensure!(output.contains("service promote"), "{output}");
        runs(host, "1 1 2", AWAITS)?;
        let again = deploy("2", "--detach=false")?;
        ensure!(again.contains("is up to date"), "{again}");
        Ok(())
    })?;
    story.step("metrics and events tell it from a failed update", || {
        eventually("the canary is reported", DEADLINE, || {
            let state = r#"state="awaiting_promotion""#;
            Scrape::of(host)?.has(&[("starling_service_update_state", state, 1)])?;
            let events = host.docker_words("events --since 1 --until 0s -f type=service", &[])?;
            ensure!(events.contains("canary.new=healthy"), "{events}");
            Ok(())
        })
    })?;
    story.step("old tasks come back, and scaling adds more", || {
        crash(host, &runs(host, "1 1 2", AWAITS)?[0])?;
        host.docker_words("service scale -d shop_web=4", &[])?;
        runs(host, "1 1 1 2", AWAITS)
    })?;
    story.step("the update is promoted after a kill -9", || {
        host.kill_daemon()?;
        host.start()?;
        cluster.wait_all_ready()?;
        runs(host, "1 1 1 2", AWAITS)?;
        let late = host.cli_refuses("service promote --revision 1", &[WEB])?;
        ensure!(late.contains("is at revision 2"), "{late}");
        eventually("the promotion is accepted", DEADLINE, || {
            host.cli_words("service promote -d --revision 2", &[WEB])
        })?;
        runs(host, "2 2 2 2", "completed")
    })?;
    story.step("a canary that fails while held is rolled back", || {
        let output = host.cli_words("service update --container-label-add version=3", &[WEB])?;
        ensure!(output.contains("awaits promotion"), "{output}");
        crash(host, &runs(host, "2 2 2 3", "paused: revision 3")?[3])?;
        runs(host, "2 2 2 2", "rollback_completed")
    })?;
    story.step("Docker's client reports the pause and rolls back", || {
        let update = "service update -q --no-resolve-image --container-label-add version=4";
        let said = host.docker_refuses(update, &[WEB]);
        // The client may return before the update has begun.
        ensure!(said.iter().all(|it| it.contains("paused")), "{said:?}");
        runs(host, "2 2 2 4", "paused: revision 5")?;
        host.docker_words("service rollback -d", &[WEB])?;
        runs(host, "2 2 2 2", "rollback_completed")
    })?;
    cluster.take_down()
}
