//! Backups of volumes on a host without a swarm.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// The start of the ID of the last backup, once no other is in progress.
fn last_backup(host: &Host) -> Result<String> {
    let overview = host.api().get("/volume-backups")?;
    let volumes = overview["Volumes"].as_array().context("no volumes")?;
    let data = volumes.iter().find(|it| it["Name"] == "data");
    let state = &data.with_context(|| overview.to_string())?["Backups"];
    ensure!(
        state["Run"].is_null() && state["Failure"].is_null(),
        "{state}"
    );
    let id = state["LastGood"]["ID"].as_str().and_then(|id| id.get(..8));
    Ok(id.with_context(|| state.to_string())?.to_owned())
}

fn warnings(host: &Host) -> Result<String> {
    Ok(host.api().get("/info")?["Warnings"].to_string())
}

#[test]
fn a_label_schedules_backups_whose_retention_outlasts_the_daemon() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let run = format!("run -d -v data:/data --name db {IMAGE} sleep 1000000");
    let labelled =
        |value: &str| run.replace("--name", &format!("-l starling.backup={value} --name"));
    let refusal = host.cli_refuses(&labelled("every=soon"), &[])?;
    ensure!(refusal.contains("write a duration"), "{refusal}");
    host.cli_words(&labelled("every=1h,keep-last=2"), &[])?;
    eventually("the missing target is shown", DEADLINE, || {
        let warnings = warnings(host)?;
        ensure!(warnings.contains("data is not backed up"), "{warnings}");
        Ok(())
    })?;

    let (target, passphrase) = (host.dir().join("target"), host.dir().join("passphrase"));
    std::fs::create_dir(&target)?;
    std::fs::write(&passphrase, "correct horse battery staple\n")?;
    let [target, passphrase] = [target, passphrase].map(|it| it.display().to_string());
    let arguments = [target.as_str(), "--passphrase-file", passphrase.as_str()];
    host.cli_words("volume backup target set", &arguments)?;
    let scheduled = eventually("the schedule makes a backup", DEADLINE, || {
        last_backup(host)
    })?;

    let back_up = |text: &str| {
        host.cli_words("exec db sh -c", &[&format!("echo {text} > /data/file")])?;
        host.cli_words("volume backup create data", &[])?;
        last_backup(host)
    };
    let second = back_up("second")?;
    eventually("the result is on disk", DEADLINE, || {
        let file = std::fs::read_to_string(host.dir().join("data/volume-backups.json"))?;
        ensure!(file.contains(&second), "the file lacks {second}");
        Ok(())
    })?;
    host.kill_daemon()?;
    host.start()?;
    assert_eq!(last_backup(host)?, second);
    let third = back_up("third")?;
    let listed = host.cli_words("volume backup ls data", &[])?;
    ensure!(
        listed.contains(&second) && listed.contains(&third),
        "{listed}"
    );
    ensure!(!listed.contains(&scheduled), "{listed}");
    host.cli_words("volume backup check data --read-data", &[])?;

    host.cli_words("volume backup restore data --as copy --id", &[&second])?;
    let read = format!("run --rm -v copy:/copy {IMAGE} cat /copy/file");
    assert_eq!(host.cli_words(&read, &[])?.trim(), "second");
    let warnings = warnings(host)?;
    ensure!(!warnings.contains("volume data"), "{warnings}");
    Ok(())
}
