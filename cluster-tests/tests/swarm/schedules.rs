//! Scheduled jobs run at their times, and only then. Needs root.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::tasks;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A time that comes once in four years.
const LEAP_DAY: &str = "7 3 29 2 *";

fn status(host: &Host, job: &str) -> Result<Value> {
    Ok(host.api().get(&format!("/services/{job}"))?["Starling"]["Schedule"].take())
}

fn wait_for_run(host: &Host, job: &str, state: &str) -> Result<Value> {
    eventually(state, DEADLINE, || {
        let status = status(host, job)?;
        ensure!(status["LastRun"]["State"] == state, "{status}");
        Ok(status)
    })
}

/// Waits for a successful run after the one that ended at `last`, and returns its end.
fn wait_for_success(host: &Host, last: &Value) -> Result<Value> {
    eventually("another run has succeeded", DEADLINE, || {
        let status = status(host, "tick")?;
        ensure!(status["LastSuccess"] != *last, "{status}");
        Ok(status["LastSuccess"].clone())
    })
}

#[test]
fn a_job_runs_on_its_schedule_and_not_when_it_is_deployed() -> Result<()> {
    let story = Story::begin("schedules");
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    let create = "service create --no-resolve-image --name tick --schedule";
    story.step(
        "a mistake is refused, and a dry run shows the times",
        || {
            let refusal = host.cli_refuses(create, &["0 25 * * *", IMAGE])?;
            ensure!(refusal.contains("--schedule: "), "{refusal}");
            let flags = [
                "0 3 * * *",
                "--schedule-timezone",
                "Asia/Tokyo",
                "--dry-run",
                IMAGE,
            ];
            let plan = host.cli_words(create, &flags)?;
            ensure!(plan.contains("03:00:00 JST"), "{plan}");
            Ok(())
        },
    )?;
    story.step("deploys and Docker's updates run nothing", || {
        let file = cluster.dir().join("stack.yaml");
        let deploy = |script: &str| {
            let schedule = json!({"cron": LEAP_DAY, "timeout": "1s"});
            let job = json!({"image": IMAGE, "command": ["sh", "-c", script], "stop_grace_period": "100ms", "x-schedule": schedule});
            fs::write(&file, json!({"services": {"rare": job}}).to_string())?;
            let line = "stack deploy --resolve-image never jobs -c";
            host.cli_words(line, &[&file.display().to_string()])
        };
        deploy("true")?;
        deploy("sleep 600")?;
        host.docker_words("service update -q --env-add A=1 jobs_rare", &[])?;
        host.docker_words("service rollback -q jobs_rare", &[])?;
        eventually("the list shows the runs", DEADLINE, || {
            let list = host.cli_words("service ls", &[])?;
            let words = ["LAST RUN", "NEXT RUN", "never", " in "];
            ensure!(words.iter().all(|it| list.contains(it)), "{list}");
            Ok(())
        })?;
        ensure!(tasks(&host.api(), "jobs_rare")?.is_empty());
        Ok(())
    })?;
    story.step("a forced run ends at the time limit", || {
        let refusal = host.cli_refuses("service update --force jobs_rare", &[])?;
        ensure!(refusal.contains("timed out"), "{refusal}");
        wait_for_run(host, "jobs_rare", "timed out")?;
        let pretty = host.cli_words("service inspect --pretty jobs_rare", &[])?;
        ensure!(
            pretty.contains(LEAP_DAY) && pretty.contains("-02-29T03:07:00Z"),
            "{pretty}"
        );
        Ok(())
    })?;
    story.step("runs continue after the leader is killed", || {
        host.cli_words(create, &["*/2 * * * * *", IMAGE, "echo", "tock"])?;
        wait_for_success(host, &Value::Null)?;
        host.kill_daemon()?;
        host.start()?;
        let last = eventually("it leads again", DEADLINE, || status(host, "tick"))?;
        wait_for_success(host, &last["LastSuccess"])?;
        eventually("the output of a run is kept", DEADLINE, || {
            let logs = host.docker_words("service logs --raw tick", &[])?;
            logs.find("tock").context(logs)
        })
        .map(drop)
    })?;
    cluster.take_down()
}
