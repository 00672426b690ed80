//! Volumes are backed up to SeaweedFS, and one command brings an application back after all its hosts are lost.
//! Needs root, Docker's CLI and the programs `age-keygen` and `restic`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled, summary, tasks};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually, rootfs_tar};
use serde_json::Value;
use test_support::{DEADLINE, not_checked};

use super::backup::schedule::{ACCESS_KEY, SECRET_KEY, server};
use super::backup::{Files, has};
use super::volume_claims::has_started;

const ROWS: &str = "alice 10\nbob 20\n";

#[test]
fn one_command_brings_an_application_back_after_all_hosts_are_lost() -> Result<()> {
    let Ok(weed) = std::env::var("STARLING_WEED") else {
        not_checked(
            "seaweedfs",
            "STARLING_WEED does not name the program weed of SeaweedFS",
        );
        return Ok(());
    };
    let story = Story::begin("volume backups");
    let files = Files::new()?;
    let cluster = Cluster::builder().workers(2).without_image().start()?;
    let [m1, w1, new] = ["m1", "w1", "w2"].map(|name| cluster.host(name));
    let command = server(&weed, &files, &new.address().to_string())?;
    let running = new.run("weed", &command)?;
    let bucket = Bucket {
        host: new,
        files: &files,
        weed: &weed,
    };
    story.step("a database with a pinned image, on the worker", || {
        new.docker_words("swarm leave", &[])?;
        m1.docker_words("node rm --force w2", &[])?;
        deploy(m1)?;
        has_started(w1, 1)?;
        Ok(fs::write(file(w1, "data", "rows"), ROWS)?)
    })?;
    story.step("the volume and the image are backed up unasked", || {
        let keys = format!("AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n");
        fs::write(files.path("credentials"), keys)?;
        fs::write(files.path("passphrase"), "correct horse battery staple")?;
        let set = format!(
            "backup set s3://backups/volumes --passphrase-file {} {}",
            files.path("passphrase"),
            bucket.flags()
        );
        eventually("SeaweedFS takes files", 2 * DEADLINE, || {
            ensure!(running.runs(), "{}", running.output());
            bucket.shell("s3.bucket.create -name backups")?;
            m1.cli_words(&set, &[])
        })?;
        bucket.wait_for("data", |ids| ids.len() == 1)?;
        // The image, and the list of pins.
        bucket.wait_for(".images", |ids| ids.len() == 2)
    })?;
    story.step("more backups, one with a stop; two are kept", || {
        let first = bucket.snapshots("data")?;
        m1.cli_words("volume backup create data", &[])?;
        let label = "service update -d --label-add starling.snapshot=mode=stop db";
        m1.cli_words(label, &[])?;
        m1.cli_words("volume backup create data", &[])?;
        has_started(w1, 2)?;
        let kept = bucket.wait_for("data", |ids| ids.len() == 2 && ids.is_disjoint(&first))?;
        let listed = m1.cli_words("volume backup ls data", &[])?;
        kept.iter().try_for_each(|id| has(&listed, id))?;
        m1.cli_words("volume backup verify data --read-data", &[])
    })?;
    story.step("another node restores it, and so does restic", || {
        m1.cli_words("volume backup restore data --as copy --node m1", &[])?;
        has_rows(m1, "copy")?;
        let to = files.path("by-restic");
        bucket.restic("data", &format!("restore latest --target {to}"))?;
        let rows = shell(new, &format!("find {to} -name rows -exec cat {{}} +"))?;
        ensure!(rows == ROWS, "{rows}");
        Ok(())
    })?;
    story.step("the swarm is saved, and then claims a volume", || {
        m1.cli_words("backup create", &[])?;
        m1.cli_words("volume backup restore data --as late --node m1", &[])?;
        m1.cli_words("volume backup create late", &[])?;
        m1.crash()?;
        w1.crash()
    })?;
    story.step("a clone gets the data, and writes nothing", || {
        let before = bucket.listing()?;
        fs::remove_dir_all(m1.dir().join("data"))?;
        m1.start()?;
        has(
            &bucket.restore(m1, "--clone --volumes", 0)?,
            "volume release copy",
        )?;
        runs_on_its_data(m1)?;
        m1.cli_refuses("volume backup create data", &[])?;
        m1.crash()?;
        let after = bucket.listing()?;
        ensure!(after == before, "{before:?}, then {after:?}");
        Ok(())
    })?;
    story.step("a dry run shows the volumes, and changes nothing", || {
        let offer = bucket.restore(new, "--dry-run", 0)?;
        has(&offer, "are read from s3://backups/volumes at http")?;
        has(&offer, "data").and(has(&offer, "--hosts-lost"))?;
        has(&bucket.restore(new, "--hosts-lost --dry-run", 0)?, "late")?;
        let left =
            new.docker_words("image ls -aq", &[])? + &new.docker_words("volume ls -q", &[])?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })?;
    story.step("one command brings all back that has a backup", || {
        has(
            &bucket.restore(new, "--hosts-lost", 0)?,
            "WARNING: volume copy, which no service mounts, is left out",
        )?;
        runs_on_its_data(new)?;
        has_rows(new, "late")
    })?;
    story.step("repeating it leaves the restored data alone", || {
        fs::write(file(new, "late", "newer"), "")?;
        new.cli_words("volume release copy", &[])?;
        bucket.restore(new, "--hosts-lost", 0)?;
        ensure!(file(new, "late", "newer").exists());
        Ok(())
    })?;
    story.step("the worker returns, with its copy but no claim", || {
        w1.start()?;
        eventually("its copy is released", DEADLINE, || {
            let node = new.api().get("/nodes/w1")?;
            ensure!(node["Status"]["State"] == "ready", "{}", node["Status"]);
            let listed = new.cli_words("volume ls", &[])?;
            has(&listed, "db on w2").and(has(&listed, "released on w1"))
        })?;
        has_rows(w1, "data").and(has_started(w1, 2))
    })?;
    drop(running);
    cluster.take_down()
}

/// Runs `db` and `once` on the worker. `once` neither gives up its host nor gets a second attempt.
fn deploy(manager: &Host) -> Result<()> {
    let import = format!("/images/create?fromSrc=-&repo={IMAGE}");
    manager.api().upload(&import, rootfs_tar()?)?;
    manager.docker_words("node update --availability pause m1", &[])?;
    let db = "--mount source=data,target=/data --label starling.backup=every=1h,keep-last=2";
    let once = "--host-wait forever --restart-condition none";
    for (name, flags, script) in [
        ("db", db, "echo started >>/data/starts; "),
        ("once", once, ""),
    ] {
        let line =
            format!("service create -d --no-resolve-image --name {name} {flags} {IMAGE} sh -c");
        manager.cli_words(&line, &[&format!("{script}{RUN_UNTIL_STOPPED}")])?;
        settled(&manager.api(), name, 1, DEADLINE)?;
    }
    Ok(())
}

fn file(host: &Host, volume: &str, name: &str) -> std::path::PathBuf {
    host.dir()
        .join(format!("data/volumes/{volume}/_data/{name}"))
}

fn has_rows(host: &Host, volume: &str) -> Result<()> {
    let rows = fs::read_to_string(file(host, volume, "rows"))?;
    ensure!(rows == ROWS, "{rows}");
    Ok(())
}

/// The last backup has one start, because it was made while the database was stopped. The first backup of the restored
/// volume stops it once more, unless it has not started by then.
fn runs_on_its_data(host: &Host) -> Result<()> {
    let api = host.api();
    for name in ["db", "once"] {
        settled(&api, name, 1, DEADLINE)?;
        let is_rejected = |task: &Value| task["Status"]["State"] == "rejected";
        let all = tasks(&api, name)?;
        ensure!(!all.iter().any(is_rejected), "{}", summary(&api, name)?);
    }
    eventually("the database has started on its data", DEADLINE, || {
        let starts = fs::read_to_string(file(host, "data", "starts"))?;
        ensure!((2..=3).contains(&starts.lines().count()), "{starts}");
        Ok(())
    })?;
    has_rows(host, "data")
}

fn shell(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&["sh", "-c", script])?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{script}: {error}");
    Ok(String::from_utf8(output.stdout)?)
}

/// The S3 server. Only hosts reach it.
struct Bucket<'a> {
    host: &'a Host,
    files: &'a Files,
    weed: &'a str,
}

impl Bucket<'_> {
    fn endpoint(&self) -> String {
        format!("https://{}:8333", self.host.address())
    }

    fn flags(&self) -> String {
        format!(
            "--s3-endpoint {} --s3-ca {} --s3-credentials-file {}",
            self.endpoint(),
            self.files.path("cert"),
            self.files.path("credentials")
        )
    }

    fn shell(&self, line: &str) -> Result<String> {
        let (weed, ip) = (self.weed, self.host.address());
        let script =
            format!("echo '{line}' | timeout 10 {weed} -logtostderr shell -master={ip}:9333");
        Ok(String::from_utf8(
            self.host.exec(&["sh", "-c", &script])?.stdout,
        )?)
    }

    /// The names of the files that have a hash or a time in them, which are all that backups add and delete.
    fn listing(&self) -> Result<BTreeSet<String>> {
        let tree = self.shell("fs.tree /buckets/backups")?;
        let words = tree.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
        let names = BTreeSet::from_iter(words.filter(|it| it.len() > 40).map(str::to_owned));
        ensure!(!names.is_empty(), "{tree}");
        Ok(names)
    }

    /// Runs restic, which has only the passphrase and the bucket's credentials.
    fn restic(&self, repository: &str, command: &str) -> Result<String> {
        let script = format!(
            "set -a; . {}; AWS_DEFAULT_REGION=us-east-1; exec restic --no-cache --no-lock --cacert {} \
             --password-file {} --repo s3:{}/backups/volumes/{repository} {command}",
            self.files.path("credentials"),
            self.files.path("cert"),
            self.files.path("passphrase"),
            self.endpoint()
        );
        shell(self.host, &script)
    }

    fn snapshots(&self, repository: &str) -> Result<BTreeSet<String>> {
        let all: Vec<Value> = serde_json::from_str(&self.restic(repository, "snapshots --json")?)?;
        let id = |it: &Value| it["short_id"].as_str().map(str::to_owned).context("no ID");
        all.iter().map(id).collect()
    }

    fn wait_for(
        &self,
        repository: &str,
        is_wanted: impl Fn(&BTreeSet<String>) -> bool,
    ) -> Result<BTreeSet<String>> {
        eventually("restic finds the backups", 2 * DEADLINE, || {
            let ids = self.snapshots(repository)?;
            ensure!(is_wanted(&ids), "{repository}: {ids:?}");
            Ok(ids)
        })
    }

    /// Runs `swarm restore` inside a host, checks its exit code, and returns all that it has printed.
    fn restore(&self, host: &Host, flags: &str, code: i32) -> Result<String> {
        let line = format!(
            "{} swarm restore s3://backups/volumes --passphrase-file {} --advertise-addr {} {} {flags}",
            host.binary()?.display(),
            self.files.path("passphrase"),
            host.address(),
            self.flags()
        );
        let output = host.exec(&Vec::from_iter(line.split_whitespace()))?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code),
            "{}: {text}",
            output.status
        );
        Ok(text)
    }
}
