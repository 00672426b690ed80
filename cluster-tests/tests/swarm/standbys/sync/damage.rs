//! A synchronous copy through restarts and damage.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::{Host, Story, eventually};
use test_support::DEADLINE;

use super::{Database, LABEL};

const COPY: &str = "cd data/standbys/*/trees/data/_data";

/// Changes bytes of the standby's copy and keeps the file's time, as a disk does.
fn rot(standby: &Host) -> Result<()> {
    let script = "touch -r idle $OLDPWD/time; printf damaged | dd of=idle conv=notrunc; touch -r $OLDPWD/time idle";
    sh(standby, &format!("{COPY}; {script}")).map(drop)
}

#[test]
fn a_synchronous_standby_resumes_and_no_damage_reaches_the_service() -> Result<()> {
    let (story, db) = (
        Story::begin("a synchronous copy"),
        Database::start("sqlite-full", &format!("--label {LABEL}"))?,
    );
    let (first, second) = db.in_step()?;
    let task = "starling exec $(starling ps -q)";
    sh(
        first,
        &format!("{task} sh -c 'echo the right bytes | dd of=/data/idle conv=fsync'"),
    )?;
    story.step(
        "a restart of the standby's daemon resumes the stream",
        || {
            // Catching up makes new directories.
            let root = || sh(second, &format!("{COPY}; stat -c %i ."));
            let before = root()?;
            second.stop_daemon()?;
            second.start()?;
            sh(first, &format!("{task} touch /data/later"))?;
            eventually("it has the change", DEADLINE, || {
                sh(second, &format!("{COPY}; ls later"))
            })?;
            ensure!(root()? == before, "it has caught up");
            db.in_step().map(drop)
        },
    )?;
    story.step("a move repairs what the disk has changed", || {
        rot(second)?;
        db.0.cli(&format!("volume move data {}", second.name()))?;
        db.commits_on(second)?;
        says(second, &format!("{task} cat /data/idle"), "the right bytes")?;
        db.in_step().map(drop)
    })?;
    story.step("so does a shutdown", || {
        rot(first)?;
        second.shut_down()?;
        db.commits_on(first)?;
        says(first, &format!("{task} cat /data/idle"), "the right bytes")
    })?;
    story.end("kept");
    db.0.take_down()
}
