//! Backups of volumes on a host without a swarm.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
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
    eventually("the missing destination is shown", DEADLINE, || {
        let warnings = warnings(host)?;
        ensure!(warnings.contains("data is not backed up"), "{warnings}");
        Ok(())
    })?;

    let (destination, passphrase) = (
        host.dir().join("destination"),
        host.dir().join("passphrase"),
    );
    std::fs::create_dir(&destination)?;
    std::fs::write(&passphrase, "correct horse battery staple\n")?;
    let [destination, passphrase] = [destination, passphrase].map(|it| it.display().to_string());
    let arguments = [
        destination.as_str(),
        "--passphrase-file",
        passphrase.as_str(),
    ];
    host.cli_words("backup set", &arguments)?;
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
    host.cli_words("volume backup verify data --read-data", &[])?;

    host.cli_words("volume backup restore data --as copy --id", &[&second])?;
    let read = format!("run --rm -v copy:/copy {IMAGE} cat /copy/file");
    assert_eq!(host.cli_words(&read, &[])?.trim(), "second");
    let warnings = warnings(host)?;
    ensure!(!warnings.contains("volume data"), "{warnings}");

    host.cli_words(
        "swarm init --advertise-addr",
        &[&host.address().to_string()],
    )?;
    host.cli_words("backup rm --local", &[])?;
    host.cli_words("swarm leave --force", &[])?;
    let shown = host.cli_refuses("backup show", &[])?;
    ensure!(shown.contains("run 'starling backup set'"), "{shown}");
    Ok(())
}

#[test]
fn a_restore_test_that_is_canceled_or_loses_its_daemon_leaves_nothing_behind() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let (destination, passphrase) = (
        host.dir().join("destination"),
        host.dir().join("passphrase"),
    );
    std::fs::create_dir(&destination)?;
    std::fs::write(&passphrase, "first")?;
    host.cli_words(
        &format!(
            "backup set {} --passphrase-file {}",
            destination.display(),
            passphrase.display()
        ),
        &[],
    )?;
    let label = "starling.backup.verify=test $(id -u)$NAME = 7db && touch /data/begun && sleep $(cat /data/seconds)";
    host.cli_words(
        "run -d -v data:/data --name db -u 7 -e NAME=db -l",
        &[label, IMAGE, "sleep", "1000000"],
    )?;
    let back_up = |seconds: u32| {
        host.cli_words(
            "exec -u 0 db sh -c",
            &[&format!("chown 7 /data; echo {seconds} >/data/seconds")],
        )?;
        host.cli_words("volume backup create data", &[])
    };
    // Each container has a directory, also one that no list shows.
    let has = |containers: usize, copies: usize| {
        eventually(
            &format!("{containers} containers and {copies} copies"),
            DEADLINE,
            || {
                let list = |name: &str| {
                    anyhow::Ok(Vec::from_iter(
                        host.dir().join("data").join(name).read_dir()?.flatten(),
                    ))
                };
                let (roots, areas) = (list("rootfs")?, list("snapshots")?);
                ensure!(
                    (roots.len(), areas.len()) == (containers, copies)
                        && areas.iter().all(|it| it.path().join("0/begun").exists()),
                    "{roots:?} {areas:?}"
                );
                Ok(())
            },
        )
    };
    back_up(1_000_000)?;
    has(2, 1)?;
    host.kill_daemon()?;
    host.start()?;
    has(2, 1)?;
    back_up(0)?;
    has(1, 0)?;
    let said = host.cli_words("volume backup verify data", &[])?;
    ensure!(said.contains("was restored"), "{said}");
    has(1, 0)?;

    std::fs::write(&passphrase, "correct horse battery staple")?;
    host.cli_words(
        "backup passphrase --passphrase-file",
        &[&passphrase.display().to_string()],
    )?;
    let restored = || {
        anyhow::Ok(
            host.api().get("/volume-backups")?["Volumes"][0]["Backups"]["Checks"]["Restored"]
                .clone(),
        )
    };
    let before = restored()?;
    host.kill_daemon()?;
    host.start()?;
    back_up(0)?;
    ensure!(before.is_string() && restored()? == before);
    assert_eq!(host.cli_words("volume backup cat data seconds", &[])?, "0");
    Ok(())
}

#[test]
fn a_first_backup_that_cannot_be_read_back_does_not_count() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let sh = |script: &str| sh(cluster.host("m1"), &format!("exec 2>&1; {script}"));
    // Its pack is too large for the sample by which each backup finds and repairs damage.
    sh("head -c 9M /dev/urandom >rows")?;
    let fill = format!("starling run --rm -v data:/data -v $PWD/rows:/rows {IMAGE} cp /rows /data");
    sh(&format!(
        "mkdir backups; echo correct horse battery | starling backup set $PWD/backups --passphrase-file -
        {fill}; starling volume backup create data; starling volume rm data"
    ))?;
    // The next volume's backup refers to the same blocks, so it is stored without an error.
    let said = sh(&format!(
        "shred -n 1 -x $(ls -S backups/data/data/*/* | head -n 1)
        {fill}; ! starling volume backup create data"
    ))?;
    ensure!(said.contains("cannot be restored"), "{said}");
    let state = &cluster.host("m1").api().get("/volume-backups")?["Volumes"][0]["Backups"];
    ensure!(state["LastGood"].is_null(), "{state}");
    let warnings = warnings(cluster.host("m1"))?;
    ensure!(warnings.contains("cannot be restored"), "{warnings}");
    Ok(())
}

#[test]
fn a_backup_has_the_cold_files_that_its_snapshot_leaves_out() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    // That command runs after the cold files were read, and before the snapshot.
    let before = "cd /data; date +%s >>1; rm -f 2; [ ! -d old ] || mv old new";
    let sums = format!("{IMAGE} sh -c 'cd /data; find . -type f | sort | xargs md5sum'");
    sh(
        host,
        &format!(
            "mkdir backups; echo correct horse battery | starling backup set $PWD/backups --passphrase-file -
            starling run -d --name db -v data:/data -l 'starling.snapshot.before={before}' {IMAGE} sleep 1000000
            starling exec db sh -c 'cd /data; mkdir old; for n in $(seq 300); do echo $n >$n; echo $n$n >old/$n; done; sleep 2.1'
            for copy in first second; do
                starling volume backup create data; starling volume backup restore data --as $copy
                starling run --rm -v data:/data {sums} >expected; starling run --rm -v $copy:/data {sums} | cmp - expected
            done"
        ),
    )?;
    let log = std::fs::read_to_string(host.dir().join("daemon.log"))?;
    let is_as_expected =
        |line: &&str| line.contains("cold_files=598") || line.contains("reflinks=true");
    ensure!(log.lines().filter(is_as_expected).count() == 2, "{log}");
    Ok(())
}
