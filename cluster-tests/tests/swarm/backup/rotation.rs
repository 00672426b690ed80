//! A rotation of the CA makes earlier backups useless. Every message about that is followed.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use super::{Files, has, is_worker_of, warnings};

const OUTDATED: &str = "the CA was rotated after the last backup";
const HINT: &str = "no schedule makes a new one";

/// Returns what the command prints on standard error.
fn rotate(host: &Host) -> Result<String> {
    let done = host.try_cli(&["swarm", "ca", "--rotate"])?;
    ensure!(done.status.success(), "{done:?}");
    Ok(String::from_utf8(done.stderr)?)
}

fn join(worker: &Host, manager: &Host) -> Result<()> {
    let token = manager.cli_words("swarm join-token -q worker", &[])?;
    let join = [token.trim(), &manager.cluster_address()];
    worker.cli_words("swarm join --token", &join)?;
    is_worker_of(manager, worker)
}

#[test]
fn a_backup_from_before_a_rotation_is_replaced_or_reported() -> Result<()> {
    let story = Story::begin("backup and rotation");
    let files = Files::new()?;
    let cluster = Cluster::builder().managers(2).workers(1).without_swarm();
    let cluster = cluster.without_image().start()?;
    let [old, new, worker] = ["m1", "m2", "w1"].map(|name| cluster.host(name));
    old.cli_words("swarm init --advertise-addr", &[&old.address().to_string()])?;
    join(worker, old)?;
    story.step("without a schedule, the operator is told", || {
        files.back_up(old, "before", "")?;
        has(&rotate(old)?, HINT)?;
        has(&warnings(old)?, OUTDATED)?;
        files.back_up(old, "after", "")?;
        ensure!(!warnings(old)?.contains(OUTDATED));
        Ok(())
    })?;
    story.step("a schedule makes a new backup", || {
        let dir = files.path("backups");
        fs::create_dir(&dir)?;
        super::schedule::set_with_age(old, &files, &dir, serde_json::json!({}))?;
        let status = || old.api().get("/swarm/backup/schedule");
        let before = status()?;
        ensure!(!rotate(old)?.contains(HINT));
        eventually("another backup", DEADLINE, || {
            let now = status()?;
            let is_new = now["LastGood"] != before["LastGood"];
            ensure!(is_new && now["PredatesRoot"].is_null(), "{now}");
            Ok(())
        })
    })?;
    story.step("a restore names the worker that refuses it", || {
        old.kill_daemon()?;
        let line = format!("swarm restore {} --node-wait 1s", files.open("before"));
        let error = new.cli_refuses(&line, &["--advertise-addr", &new.address().to_string()])?;
        has(&error, "these workers have not returned: w1")?;
        has(&warnings(new)?, "have not returned since the restore")?;
        let why = format!("refuses the manager at {}", new.cluster_address());
        let info = eventually("the worker says why", DEADLINE, || {
            let info = worker.cli_words("info", &[])?;
            has(&info, &why).and(has(&worker.logs(), &why))?;
            anyhow::Ok(info)
        })?;
        has(&info, "starling swarm leave --force")
    })?;
    story.step("the worker joins again", || {
        worker.cli_words("swarm leave --force", &[])?;
        new.cli_words("node rm --force w1", &[])?;
        join(worker, new)?;
        ensure!(worker.api().get("/info")?["Swarm"]["Error"] == "");
        ensure!(!warnings(new)?.contains("have not returned"));
        Ok(())
    })?;
    cluster.take_down()
}
