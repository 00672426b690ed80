//! Follows the guides about backups, with a directory as the destination. m1 and w1 are the swarm, and the other hosts
//! replace them.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::operations::until;
use super::overrides;
use crate::backup::has;

/// The time in the example of `--at`.
const SHOWN_TIME: &str = "2026-03-01T09:30:00Z";

/// Writes through the service, because a backup of a protected volume reads only what was written there.
fn write_rows(reader: &Reader, rows: &str) -> Result<()> {
    let write =
        format!("starling service exec shop_db sh -c 'printf {rows} >/data/rows; sync /data/rows'");
    until(reader, &write).map(drop)
}

fn has_rows(host: &Host, volume: &str, expected: &str) -> Result<()> {
    let rows = fs::read_to_string(host.dir().join(format!("data/volumes/{volume}/_data/rows")))?;
    ensure!(rows == expected, "{volume} on {} has {rows:?}", host.name());
    Ok(())
}

/// Waits until the newest state has these contents, without asking for a backup.
fn is_saved(reader: &Reader, contents: &str) -> Result<()> {
    let inspect =
        "sleep 0.5; starling backup verify /mnt/backups --passphrase-file ~/.keys/passphrase.txt";
    eventually("the deploy is saved", DEADLINE, || {
        has(&reader.sh(inspect)?, contents)
    })
}

#[test]
fn the_guides_bring_back_a_volume_a_manager_and_all_hosts() -> Result<()> {
    let story = Story::begin("the guides about backups");
    let cluster = Cluster::builder()
        .managers(4)
        .workers(1)
        .without_swarm()
        .start()?;
    let [m1, m2, m3, m4, w1] = ["m1", "m2", "m3", "m4", "w1"].map(|name| cluster.host(name));
    let mut reader = Reader::new(&cluster)?;
    let destination = cluster.dir().join("backups");
    fs::create_dir(&destination)?;
    reader.stand_in("/mnt/backups", destination.display());
    overrides(&mut reader, json!({"db": {}}))?;
    for (number, host) in (2..).zip([m2, m3, m4]) {
        reader.stand_in(&format!("192.0.2.{number}"), host.address());
    }
    m1.cli_words(
        "swarm init --availability drain --advertise-addr",
        &[&m1.address().to_string()],
    )?;
    let token = m1.cli_words("swarm join-token -q worker", &[])?;
    w1.cli_words(
        "swarm join --token",
        &[token.trim(), &m1.address().to_string()],
    )?;
    let backup = Page::read("docs/guides/backup.md")?;
    let restore = Page::read("docs/guides/restore.md")?;

    story.step("one command, and a deploy is saved unasked", || {
        reader.follows_until(&backup, "Check it")?;
        is_saved(&reader, "1 services, 0 secrets")?;
        reader.follows(&backup, "Check it")
    })?;
    story.step(
        "a volume is saved, and restored beside itself and in its place",
        || {
            write_rows(&reader, "good")?;
            reader.follows(&backup, "Make a backup now")?;
            let ids = reader.sh("starling volume backup ls -q shop_data")?;
            reader.stand_in("4f2a91c3", ids.lines().last().unwrap_or_default());
            write_rows(&reader, "deleted")?;
            reader.follows(&backup, "Look at old data")?;
            has_rows(w1, "before", "good")?;
            // It has no backup, so a restore of all hosts would wait for it.
            reader.sh("starling volume release before")?;
            reader.follows(&Page::read("docs/guides/go-back.md")?, "Use one copy")?;
            has_rows(w1, "shop_data", "good")
        },
    )?;
    story.step(
        "a clone is closed, and can neither save nor read states",
        || {
            // The switch has made both kinds of backup due, and the restores must not depend on how far those are.
            reader.sh("starling volume backup create shop_data; starling backup create")?;
            reader.follows(&restore, "Rehearse")?;
            has_rows(m4, "shop_data", "good")?;
            has(&m4.cli_refuses("backup create", &[])?, "has no destination")?;
            let passphrase = cluster.dir().join("passphrase.txt");
            fs::copy(reader.dir().join(".keys/passphrase.txt"), &passphrase)?;
            let set = format!(
                "backup set {} --passphrase-file {}",
                destination.display(),
                passphrase.display()
            );
            has(&m4.cli_refuses(&set, &[])?, "a clone of")?;
            let call = format!(
                "nc -w 2 {} 2377 </dev/null >/dev/null; echo exit $?",
                m1.address()
            );
            let ends_with = |code: &str| {
                eventually("a call of the original", DEADLINE, || {
                    has(&m4.cli_words("service exec shop_db sh -c", &[&call])?, code)
                })
            };
            ends_with("exit 1")?;
            m4.cli_words("route resume", &[])?;
            ends_with("exit 0")?;
            m4.crash()
        },
    )?;
    story.step("the manager is lost", || {
        m1.crash()?;
        reader.follows(&restore, "If workers survive")
    })?;
    story.step("a bad release is saved too, and all hosts are lost", || {
        let now = || anyhow::Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
        let before = now()?;
        reader.stand_in(SHOWN_TIME, before);
        eventually("the next second", DEADLINE, || {
            ensure!(now()? > before);
            Ok(())
        })?;
        reader.host = "m2".into();
        write_rows(&reader, "bad")?;
        reader.sh(
            "echo bad | starling secret create bad -; starling volume backup create shop_data",
        )?;
        is_saved(&reader, "1 services, 1 secrets")?;
// The state and the backup that are restored are from before this.
reader.follows(&backup, "Change the passphrase")?;
ensure!(reader.sh("starling backup verify /mnt/backups --passphrase-file ~/.keys/passphrase.txt").is_err());
reader.sh("mv ~/.keys/new.txt ~/.keys/passphrase.txt; starling volume backup create shop_data")?;
m2.crash()?;
        w1.crash()?;
        reader.follows(&restore, "Restore an earlier time")?;
        ensure!(m3.cli_words("secret ls -q", &[])?.trim().is_empty());
has_rows(m3, "shop_data", "good")?;
has(&m3.cli_refuses("volume backup create shop_data", &[])?, "passphrase of the destination was changed")?;
reader.host = "m3".into();
reader.sh("starling backup passphrase --passphrase-file ~/.keys/passphrase.txt; starling volume backup create shop_data").map(drop)
    })?;
    backup.finish()?;
    // The test of `swarm create` runs these, because they need bare servers.
    restore.examples("If all hosts are lost")?;
    restore.finish()?;
    cluster.take_down()
}
