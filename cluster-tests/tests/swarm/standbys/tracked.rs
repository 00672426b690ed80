//! Backups, rounds and moves that read only what was written, against the bytes of `scripts/lib/random-writes.py`.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, sh};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::Value;
use test_support::DEADLINE;

use super::hosts::{Swarm, files};
use super::{REPOSITORY, program_directories, setting};

pub(super) const PROMISE: &str = "A skipped block is never a changed block.";
const WRITE: &str = "/usr/bin/python3 /shared/random-writes.py write";
const BACK_UP: &str = "starling volume backup create data";

/// Sets the destination, and makes the directory of the writer.
pub(super) fn prepare(host: &Host, shared: &Path) -> Result<()> {
    let shared = shared.display();
    sh(host, &format!("mkdir -p {shared} ../backups; cp {REPOSITORY}/scripts/lib/random-writes.py {shared}; : >{shared}/progress
        echo correct horse battery >pass; cat pass | starling backup set $(realpath ../backups) --passphrase-file -"))
    .map(drop)
}

/// Waits for a hundred more steps.
fn writes(shared: &Path) -> Result<()> {
    let reports = || anyhow::Ok(fs::read_to_string(shared.join("progress"))?.lines().count());
    let before = reports()?;
    eventually("the writer goes on", DEADLINE, || {
        ensure!(reports()? > before + 1, "it does not");
        Ok(())
    })
}

/// Makes backups while the writer runs, and checks what restic restores of each. `STARLING_ROUNDS` multiplies them.
fn backs_up(host: &Host, shared: &Path, count: u64) -> Result<()> {
    for _ in 0..count * setting("STARLING_ROUNDS", 1)? {
        writes(shared)?;
        sh(host, BACK_UP)?;
        has_right_bytes(host, shared)?;
    }
    Ok(())
}

fn has_right_bytes(host: &Host, shared: &Path) -> Result<()> {
    let shared = shared.display();
    sh(host, &format!("rm -rf copy; restic -r ../backups/data -p pass --no-cache --no-lock restore latest --target copy
        python3 {shared}/random-writes.py check {shared} $(dirname $(find copy -name step))"))
    .map(drop)
}

/// Until a repair, the indexes also name the lost copies of blobs, which restic may take.
fn is_complete_after_repair(host: &Host, shared: &Path) -> Result<()> {
    let newest = "starling volume backup ls -q data | tail -n 1";
    let before = sh(host, newest)?;
    sh(host, "starling volume backup verify --repair --force data")?;
    ensure!(sh(host, newest)? == before, "{before} was incomplete");
    has_right_bytes(host, shared)
}

#[test]
fn a_skipped_block_is_never_a_changed_block() -> Result<()> {
    let story = Story::begin("tracked writes on a single host");
    let cluster = Cluster::builder().without_swarm().start()?;
    let (host, shared) = (cluster.host("m1"), &cluster.dir().join("shared"));
    prepare(host, shared)?;
    let binds = String::from_iter(program_directories().map(|it| format!(" -v {it}:{it}:ro")));
    sh(host, &format!(
        "starling run -d --name db --restart always -l starling.backup=track=writes,keep-last=2 -v data:/data -v {}:/shared {binds} {IMAGE} {WRITE}
        starling exec db sh -c 'head -c 1000000 /dev/zero | tr \"\\0\" a >/data/still'",
        shared.display()
    ))?;
    story.step("the list counts what is stored before the snapshot", || {
        writes(shared)?;
        let said = sh(host, BACK_UP)?;
        let added = said.split(", ").find_map(|it| it.strip_suffix(" added"));
        let added = added.with_context(|| said.clone())?;
        // The writer begins with 32 MiB of random bytes.
        let megabytes: f64 = added.trim_end_matches("MB").parse()?;
        ensure!(megabytes > 30.0, "{said}");
        says(
            host,
            "starling volume backup ls data | awk '{ print $4 }'",
            added,
        )
    })?;
    story.step("backups follow the writes", || backs_up(host, shared, 3))?;
    story.step("a skipped directory is never a changed one", || {
        for change in [
            "mkdir -p a/b/c d e; echo 1 >a/b/c/f; echo 2 >d/g; ln -s g d/l; echo 3 >e/h",
            "echo 4 >>a/b/c/f",
            "mv a/b d/",
            "ln d/b/c/f e/f",
            "echo 5 >>e/f; rm e/f",
            "rm -r e; mkdir e",
            "chmod 700 d/b/c; mv d/b e/; mv d a/",
        ] {
            let list = "find . -printf '%p %m %y\\n' -type f -exec cat {} + | sort";
            sh(host, &format!("starling exec db sh -ec 'mkdir -p /data/tree; cd /data/tree; {change}'; {BACK_UP}"))?;
            has_right_bytes(host, shared)?;
            let [live, copy] = ["data/volumes/data/_data", "copy/volume"].map(|it| sh(host, &format!("cd {it}/tree; {list}")));
            let (live, copy) = (live?, copy?);
            ensure!(live == copy, "after {change}:\n{live}\n\n{copy}");
        }
        Ok(())
    })?;
    story.step("the daemon, the server and the host crash", || {
        host.kill_daemon()?;
        writes(shared)?;
        host.start()?;
        backs_up(host, shared, 1)?;
        let mut servers = host.processes().into_iter();
        servers
            .rfind(|it| it.args.contains("volume-server"))
            .context("no server")?
            .id
            .kill()?;
        backs_up(host, shared, 2)?;
        host.crash()?;
        host.start()?;
        backs_up(host, shared, 2)
    })?;
    story.step("the server outlasts its containers", || {
        let before = sh(host, "grep -o 'server.:[0-9]*' data/volumes/data/catalog")?;
        sh(host, &format!("starling stop -t 0 db; {BACK_UP}; starling create -v data:/data {IMAGE} true; starling start db"))?;
        backs_up(host, shared, 1)?;
        says(host, "grep -o 'server.:[0-9]*' data/volumes/data/catalog", &before)
    })?;
    story.step("a write past the server is found by the daily comparison", || {
        refuses(host, "touch data/volumes/data/_data/still", "Read-only file system")?;
        let still = fs::File::options().write(true).open(files(host, "data").join("still"))?;
        still.write_all_at(b"b", 500_000)?;
        let count = format!("{BACK_UP}; starling volume backup cat data still | tr -cd b | wc -c | sed s/^/count=/");
        says(host, &count, "count=0")?;
        sh(host, "touch -d '25 hours ago' data/volumes/data/catalog")?;
        says(host, &count, "count=1")?;
        says(host, "starling info 2>&1", "has changed without a write")?;
        backs_up(host, shared, 1)
    })?;
    story.step("what the destination has lost is stored again", || {
        let change = "pack=$(ls -S ../backups/data/data/*/* | head -n 1); chmod u+w $pack
            dd if=/dev/urandom of=$pack bs=4k seek=1 count=1000 conv=notrunc; touch -d '31 days ago' data/volumes/data/catalog";
        sh(host, change)?;
        refuses(host, BACK_UP, "was changed or cut")?;
        is_complete_after_repair(host, shared)?;
        sh(host, BACK_UP)?;
        sh(host, "rm $(ls -S ../backups/data/data/*/* | head -n 1)")?;
        refuses(host, BACK_UP, "damage")?;
        is_complete_after_repair(host, shared)
    })?;
    story.end("kept");
    cluster.take_down()
}

#[test]
fn backups_have_the_real_bytes_after_a_failover_and_a_move() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let (manager, shared) = (swarm.cluster.host("m1"), &swarm.shared(""));
    prepare(manager, shared)?;
    let label = "starling.standby=sync=write,failover=auto";
    let flags = format!("--mount src=data,dst=/data --label {label} --restart-delay 200ms {IMAGE}");
    // Each task first checks the bytes that it has got.
    let check = WRITE.replace(" write", " check /shared /data");
    swarm.create("db", &flags, &format!("if [ -e /shared/checks ]; then {check} 2>>/shared/checks; echo right >>/shared/checks; fi; exec {WRITE}"))?;
    let in_step = || {
        swarm.claim("data", "the standby is in step", &|it| {
            it["Standbys"]["Members"][0]["InStep"] == true
        })
    };
    in_step()?;
    backs_up(manager, shared, 2)?;
    let first = swarm.primary("data")?;
    sh(first, "ls data/volumes/data/catalog")?;
    first.crash()?;
    backs_up(manager, shared, 2)?;
    first.start()?;
    in_step()?;
    swarm.cli(&format!("volume move data {}", first.name()))?;
    backs_up(manager, shared, 1)?;

    let labels = "--label-add starling.standby=every=5s --label-add starling.backup=track=writes";
    swarm.cli(&format!(
        "service update --force --update-monitor 200ms {labels} db"
    ))?;
    backs_up(manager, shared, 2)?;
    sh(first, "ls data/volumes/data/catalog")?;
    fs::write(shared.join("checks"), "")?;
    let second = swarm.copied("data", 1)?.1;
    swarm.cli(&format!("volume move data {}", second.name()))?;
    backs_up(manager, shared, 1)?;
    sh(second, "ls data/volumes/data/catalog")?;
    swarm.cli("service update -d --label-rm starling.standby db")?;
    swarm.claim("data", "it has no standby", &|it| {
        it["Standbys"]["Members"][0].is_null()
    })?;
    swarm.cli(&format!("volume move data {}", first.name()))?;
    eventually("both moves have brought the real bytes", DEADLINE, || {
        let checks = fs::read_to_string(shared.join("checks"))?;
        ensure!(checks == "right\nright\n", "{checks}");
        Ok(())
    })?;
    swarm.take_down()
}

/// The disk loses all that was not synced, which may be a part of the volume or of its catalog.
#[test]
#[ignore = "scripts/slow tracked-writes"]
fn backups_have_the_real_bytes_after_power_cuts() -> Result<()> {
    let swarm = Swarm::start(1, 1)?;
    let ([manager, host], shared) = (
        ["m1", "w1"].map(|it| swarm.cluster.host(it)),
        &swarm.shared(""),
    );
    prepare(manager, shared)?;
    let flags = format!(
        "--mount src=data,dst=/data --label starling.backup=track=writes --restart-delay 200ms {IMAGE}"
    );
    swarm.create("db", &flags, &format!("exec {WRITE}"))?;
    for _ in 0..3 {
        backs_up(manager, shared, 2)?;
        writes(shared)?;
        swarm.break_disk(host)?;
        host.crash()?;
        swarm.repair_disk(host)?;
        host.start_with_new_boot_id()?;
    }
    backs_up(manager, shared, 2)?;
    swarm.take_down()
}

/// Without reflinks or tracked writes, a snapshot needs room for a second copy.
#[test]
#[ignore = "scripts/slow tracked-writes"]
fn a_volume_that_fills_most_of_its_disk_is_backed_up() -> Result<()> {
    let swarm = Swarm::start(1, 1)?;
    let ([manager, host], shared) = (
        ["m1", "w1"].map(|it| swarm.cluster.host(it)),
        &swarm.shared(""),
    );
    swarm.check_disks()?;
    prepare(manager, shared)?;
    let flags = format!("--mount src=data,dst=/data --label starling.backup=track=writes {IMAGE}");
    swarm.create("db", &flags, &format!("exec {WRITE}"))?;
    writes(shared)?;
    let megabytes = "$(( $(df -m --output=size data | tail -n 1) * 60 / 100 ))";
    sh(
        host,
        &format!(
            "starling exec $(starling ps -q) dd if=/dev/zero of=/data/filler bs=1M count={megabytes} conv=fsync"
        ),
    )?;
    backs_up(manager, shared, 2)?;
    sh(
        host,
        "cmp $(find ../m1/copy -name filler) data/volumes/data/_data/filler",
    )?;
    swarm.take_down()
}

/// The flags and the command of a container or a service that writes once.
fn idle_writer() -> String {
    format!(
        "--name db --mount src=data,dst=/data --label starling.backup=every=1m,track=writes {IMAGE} sh -c 'echo text >/data/file; sleep 1d'"
    )
}

/// Returns the state of the volume's backups once the schedule has changed its last backup or its failure.
fn after_schedule(state: &dyn Fn() -> Result<Value>) -> Result<Value> {
    let outcome = |it: &Value| [it["LastGood"].clone(), it["Failure"].clone()];
    let before = outcome(&state()?);
    eventually("the schedule makes a backup", 2 * DEADLINE, || {
        std::thread::sleep(Duration::from_secs(1));
        Some(state()?)
            .filter(|it| outcome(it) != before)
            .with_context(|| format!("{before:?}"))
    })
}

/// Requests a backup, and checks that the next scheduled one leaves the destination alone. Returns the backup's ID.
fn uploads_nothing(host: &Host, state: &dyn Fn() -> Result<Value>) -> Result<Value> {
    let last = || anyhow::Ok(state()?["LastGood"].clone());
    // A lock would change its directory's time.
    let destination = || sh(host, "find ../backups/data -printf '%p %T@\\n' | sort");
    let before = last()?;
    sh(host, BACK_UP)?;
    let (requested, files) = (last()?, destination()?);
    ensure!(
        requested["ID"] != before["ID"],
        "a request has made no backup"
    );
    let (scheduled, after) = (after_schedule(state)?, destination()?);
    ensure!(
        after == files && scheduled["LastGood"]["ID"] == requested["ID"],
        "{scheduled}\n\n{files}\n\n{after}"
    );
    ensure!(scheduled["Failure"].is_null(), "{scheduled}");
    Ok(requested["ID"].clone())
}

#[test]
fn an_idle_volume_uploads_nothing() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    prepare(host, &cluster.dir().join("shared"))?;
    let create = "starling service create -q --no-resolve-image";
    sh(host, &format!("{create} {}", idle_writer()))?;
    let state = || {
        let claims = host.api().get("/volumes?claims=1")?;
        Ok(claims["Starling"]["Claims"][0]["Backups"].clone())
    };
    let id = uploads_nothing(host, &state)?;
    sh(host, "starling exec $(starling ps -q) chmod 600 /data/file")?;
    ensure!(
        after_schedule(&state)?["LastGood"]["ID"] != id,
        "a changed mode was not saved"
    );
    cluster.take_down()
}

#[test]
fn an_idle_volume_of_a_single_host_notices_a_lost_pack() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    prepare(host, &cluster.dir().join("shared"))?;
    sh(host, &format!("starling run -d {}", idle_writer()))?;
    let state = || Ok(host.api().get("/volume-backups")?["Volumes"][0]["Backups"].clone());
    eventually("the first backup is made", DEADLINE, || {
        let state: Value = state()?;
        ensure!(state["LastGood"].is_object(), "{state}");
        Ok(())
    })?;
    let id = uploads_nothing(host, &state)?;
    sh(host, "rm ../backups/data/data/*/*")?;
    let state = after_schedule(&state)?;
    ensure!(
        state["LastGood"]["ID"] != id || state["Failure"].is_object(),
        "a backup without its packs counts as new: {state}"
    );
    cluster.take_down()
}
