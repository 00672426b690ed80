//! For each promise: what would break it, and what must hold afterwards.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::{Host, eventually};
use model::volume::standby::lease::RENEWAL;
use test_support::DEADLINE;

use super::site::Site;
use super::{Mode, Promise, Way};
use crate::standbys::hosts::{files, is_set, keeps_retired};

/// The time in which a deletion that is due has happened: a report of each host, and an order.
const THREE_REPORTS: Duration = RENEWAL.saturating_mul(3);

pub(super) fn run(promise: Promise, mode: Mode, way: Way) -> Result<()> {
    let site = Site::start(mode, way)?;
    site.is_copied()?;
    match promise {
        Promise::SameBytes => same_bytes(&site),
        Promise::Commits => commits(&site),
        Promise::Shutdown => shutdown(&site),
        Promise::DirectWrites => direct_writes(&site),
        Promise::Repair => repair(&site),
        Promise::OldCopy => old_copy(&site),
        Promise::History => history(&site),
        Promise::Reserve => reserve(&site),
        Promise::Backup => backup(&site),
        Promise::StuckPrimary => stuck_primary(&site),
    }?;
    site.swarm.take_down()
}

/// The other half of [`Promise::OldCopy`]: a host that needs its room deletes a copy only if its way proves it spare.
pub(super) fn expiry(mode: Mode, way: Way) -> Result<()> {
    let site = Site::start(mode, way)?;
    site.is_copied()?;
    let (primary, other) = site.workers()?;
    site.takes_way()?;
    // No comparison can now prove that the volume has the old copy's data.
    site.run("echo replaced >files/table; sync files/table")?;
    site.recovers()?;
    let holder = if way.goes_back(mode) { other } else { primary };
    let is_spare = match way {
        Way::Move | Way::Reboot => true,
        Way::Failover | Way::Use => mode == Mode::SyncWrite,
        Way::Restore => false,
    };
    make_due(&site, holder)?;
    match is_spare {
        true => eventually("the old copy is gone", DEADLINE, || {
            sh(holder, "! ls data/volumes | grep .")
        })
        .map(drop)?,
        false => drop(sh(holder, "grep small data/volumes/*/_data/files/note")?),
    }
    site.swarm.take_down()
}

/// Leaves the host's disk nearly full, and waits for the deletions that this makes due.
fn make_due(site: &Site, host: &Host) -> Result<()> {
    site.swarm.check_disks()?;
    sh(
        host,
        "fallocate -l $(($(stat -f -c '(%a - %b / 100) * %S' data))) data/filler",
    )?;
    eventually("the leader knows of the full disk", DEADLINE, || {
        let problems = site.manager().api().get("/swarm/doctor")?.to_string();
        ensure!(problems.contains("disk-full"), "{problems}");
        Ok(())
    })?;
    sleep(THREE_REPORTS);
    Ok(())
}

fn same_bytes(site: &Site) -> Result<()> {
    let expected = site.describe()?;
    if site.mode.has_standby() {
        // Without its primary, a synchronous copy has hashes only of the data that has had time to rest.
        site.damage_standby(!(site.mode.is_sync() && site.way.loses_primary(site.mode)))?;
    }
    if !site.tries_way(&Host::crash)? {
        site.recovers()?;
    }
    site.has(&expected)
}

fn commits(site: &Site) -> Result<()> {
    let sync = site.mode == Mode::SyncCommit && site.way.loses_primary(site.mode);
    site.run(&format!(
        "echo last >files/row; {}",
        if sync { "sync files/row files" } else { "" }
    ))?;
    let expected = site.describe()?;
    site.takes_way()?;
    site.has(&expected)
}

/// The worst order: the primary stops after its standby and the manager, and returns last.
fn shutdown(site: &Site) -> Result<()> {
    let (expected, (primary, other)) = (site.describe()?, site.workers()?);
    let saved = || {
        anyhow::Ok(
            fs::read_to_string(site.swarm.shared("farewells"))?
                .lines()
                .count(),
        )
    };
    [other, site.manager(), primary]
        .into_iter()
        .try_for_each(Host::shut_down)?;
    [site.manager(), other]
        .into_iter()
        .try_for_each(Host::start)?;
    if site.way == Way::Failover {
        site.swarm.claim("data", "the leader has decided", &|it| {
            let is_heard = it["Standbys"]["Members"][0]["Reachable"] == true;
            it["Host"] == other.name() || (is_heard && is_set(&it["Standbys"]["Obstacle"]))
        })?;
    }
    site.recovers()?;
    let before = saved()?;
    ensure!(
        before > 0 || site.mode == Mode::SyncWrite,
        "the service has saved nothing"
    );
    ensure!(
        site.tries_way(&Host::shut_down)?,
        "the standby has not taken over"
    );
    let acknowledged = if site.way.goes_back(site.mode) {
        before
    } else {
        saved()?
    };
    let kept = site.run("cat farewells || true")?.lines().count();
    ensure!(
        kept >= acknowledged,
        "{kept} of {acknowledged} lines are left"
    );
    site.has(&expected)
}

fn direct_writes(site: &Site) -> Result<()> {
    let primary = site.workers()?.0;
    let write = |script: &str| {
        sh(
            primary,
            &format!("cd data/volumes/data/_data/files && {script}"),
        )
        .is_ok()
    };
    let is_added = write("echo added >added");
    let is_replaced = site.while_stopped(|| Ok(write("echo replaced >new && mv new note")))?;
    ensure!(
        site.mode.is_sync() || (is_added && is_replaced),
        "a plain directory refuses writes"
    );
    site.run("echo committed >>files/note; sync files/note")?;
    site.is_copied()?;
    site.takes_way()?;
    let found = site.run("cat files/added 2>/dev/null || true; cat files/note")?;
    let expected = [
        is_added.then_some("added"),
        Some(if is_replaced { "replaced" } else { "small" }),
        Some("committed"),
    ];
    ensure!(
        found.lines().eq(expected.into_iter().flatten()),
        "{found:?} in place of {expected:?}"
    );
    Ok(())
}

fn repair(site: &Site) -> Result<()> {
    let expected = site.describe()?;
    if site.way == Way::Restore {
        site.back_up()?;
        sh(site.manager(), "rm $(find backups -type f -size +100k)")?;
        // It stores again what is lost, and reports the damage.
        ensure!(
            site.cli("volume backup create data").is_err(),
            "the damage was not found"
        );
        site.cli("volume backup verify --repair --force data")?;
    } else {
        let table = fs::read(files(site.workers()?.0, "data").join("files/table"))?;
        let copy = site.damage_standby(false)?;
        eventually("the copy is repaired", DEADLINE, || {
            ensure!(fs::read(&copy)? == table, "it differs");
            Ok(())
        })?;
        site.is_copied()?;
    }
    site.takes_way()?;
    site.has(&expected)
}

/// The replaced copy has a write that its successor lacks.
fn old_copy(site: &Site) -> Result<()> {
    let (primary, other) = site.workers()?;
    if site.way.goes_back(site.mode) {
        site.takes_way()?;
        let table = [
            fs::read(files(primary, "data").join("files/table"))?,
            b"later\n".into(),
        ];
        let kept = fs::read(files(other, "data").join("files/table"))?;
        ensure!(kept == table.concat(), "the replaced copy has changed");
        return Ok(());
    }
    if site.way.loses_primary(site.mode) {
        site.takes_way()?;
        fs::write(files(primary, "data").join("own"), "only here")?;
    } else {
        site.takes_way()?;
        // A copy that is gone was compared, as `same_bytes` shows. One that is still there gets a write.
        let retired = "ls -d data/volumes/data.retired-*/_data || ! ls -d data/volumes/data";
        let retired = eventually("the old copy is retired", DEADLINE, || sh(primary, retired))?;
        let path = primary.dir().join(retired.trim()).join("own");
        if retired.trim().is_empty() || fs::write(path, "only here").is_err() {
            return Ok(());
        }
    }
    site.recovers()?;
    // With `sync=write`, what a lost primary has of its own was never acknowledged, and may expire.
    let may_expire = site.mode == Mode::SyncWrite && site.way.loses_primary(site.mode);
    match site.swarm.check_disks().is_ok() && !may_expire {
        true => make_due(site, primary)?,
        false => sleep(THREE_REPORTS),
    }
    keeps_retired(primary, "data", "own", b"only here")
}

fn history(site: &Site) -> Result<()> {
    site.cli("service update -d --label-add starling.backup=keep-last=2 db")?;
    let (expected, earlier) = (site.describe()?, site.back_up()?);
    site.changes_table()?;
    let passed_over = site.back_up()?;
    match site.way == Way::Use {
        true => drop(site.cli(&format!("volume use data backup:{}", &earlier[..8]))?),
        false => site.restores(&earlier)?,
    }
    site.has(&expected)?;
    for number in 0..3 {
        site.run(&format!("echo {number} >files/row"))?;
        site.back_up()?;
    }
    let left = site.cli("volume backup ls -q data")?;
    ensure!(
        left.contains(&passed_over),
        "{passed_over} is gone:\n{left}"
    );
    ensure!(!left.contains(&earlier), "nothing has expired:\n{left}");
    Ok(())
}

/// The volume outgrows the disk of the standby that it has after the way.
fn reserve(site: &Site) -> Result<()> {
    site.takes_way()?;
    site.recovers()?;
    let standby = site.workers()?.1;
    let free_percent = || {
        let disk = nix::sys::statvfs::statvfs(&standby.dir().join("data"))?;
        anyhow::Ok(100.0 * disk.blocks_available() as f64 / disk.blocks() as f64)
    };
    site.swarm.check_disks()?;
    sh(
        standby,
        "fallocate -l $(($(stat -f -c '(%a - %b * 11 / 100) * %S' data))) data/filler",
    )?;
    std::thread::scope(|scope| {
        let growing = scope.spawn(|| {
            site.run("fallocate -l 250M allocated; head -c 150M /dev/urandom >large; sync large")?;
            site.swarm.claim("data", "the standby lacks room", &|it| {
                is_set(&it["Standbys"]["Members"][0]["Error"])
            })
        });
        let mut least = free_percent()?;
        while !growing.is_finished() {
            sleep(Duration::from_millis(20));
            least = least.min(free_percent()?);
        }
        growing.join().ok().context("the writer has panicked")??;
        ensure!(least > 6.0, "only {least:.1} % were free");
        Ok(())
    })
}

/// The primary is alone, and with `sync` its writer waits.
fn backup(site: &Site) -> Result<()> {
    site.takes_way()?;
    site.recovers()?;
    let (primary, other) = site.workers()?;
    if let Some(label) = site.label(",alone=wait").filter(|_| site.mode.is_sync()) {
        site.cli(&format!("service update -d --label-add {label} db"))?;
        site.swarm
            .claim("data", "writers need the standby", &|it| {
                it["Standbys"]["NeedsStandby"] == true
            })?;
    }
    sh(
        primary,
        "starling exec -d $(starling ps -q) sh -c 'while sleep 0.1; do echo row >>rows; sync rows; done'",
    )?;
    other.crash()?;
    site.swarm.claim("data", "the standby is lost", &|it| {
        it["Standbys"]["Members"][0]["Reachable"] != true
    })?;
    site.back_up()?;
    says(
        site.manager(),
        "starling volume backup cat data files/note",
        "small",
    )
}

/// Without a standby, only errors of the disk are noticed. With one, it hangs.
fn stuck_primary(site: &Site) -> Result<()> {
    let (primary, other) = site.workers()?;
    sh(
        primary,
        "starling exec -d $(starling ps -q) sh -c 'while sleep 0.1; do echo row >>rows; sync rows; done'",
    )?;
    let is_noticed = || {
        eventually("it is replaced, or is a problem", DEADLINE, || {
            sleep(Duration::from_millis(250));
            let list = site.manager().api().get("/swarm/problems")?;
            let mut problems = list["Problems"].as_array().into_iter().flatten();
            let is_listed =
                problems.any(|it| it["Severity"] != "note" && it["Kind"] != "standby-not-in-step");
            let is_replaced = site.workers()?.0.name() == other.name();
            ensure!(is_replaced || (is_listed && !site.mode.is_sync()), "{list}");
            Ok(())
        })
    };
    if !site.mode.has_standby() {
        site.swarm.break_disk(primary)?;
        return is_noticed();
    }
    site.swarm.check_disks()?;
    sh(primary, "fsfreeze --freeze data")?;
    let noticed = is_noticed();
    sh(primary, "fsfreeze --unfreeze data")?;
    noticed
}
