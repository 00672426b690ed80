//! Each promise of `docs/reference/promises.md`, in each mode of copying and for each way that a copy becomes the volume.
//!
//! No match on these types has a wildcard, so a new promise, mode or way does not compile until its cells are decided.
#![deny(clippy::wildcard_enum_match_arm)]

mod checks;
mod site;
mod ways;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::eventually;
use cluster_tests::hosts::registries::sh;
use model::volume::standby::{Policy, STANDBY_LABEL};
use test_support::DEADLINE;

use super::REPOSITORY;

macro_rules! listed {
    ($name:ident { $($variant:ident),+ }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum $name { $($variant),+ }

        impl $name {
            const ALL: &[$name] = &[$($name::$variant),+];
        }
    };
}

listed!(Mode {
    NoStandby,
    Rounds,
    SyncCommit,
    SyncWrite
});
listed!(Way {
    Move,
    Failover,
    Reboot,
    Use,
    Restore
});
listed!(Promise {
    SameBytes,
    Commits,
    Shutdown,
    DirectWrites,
    Repair,
    OldCopy,
    History,
    Reserve,
    Backup,
    StuckPrimary
});

const NO_STANDBY: &str =
    "Without a standby, nothing fails over, and a reboot leaves the volume where it is.";
const GOES_BACK: &str =
    "A backup or an old copy is from an earlier time, and so is a round whose primary was lost.";
const NO_SOURCE: &str =
    "An old copy has no source to be repaired from, and a move's temporary copy is never idle.";
const FORCED: &str =
    "With `--as` or `--node`, `volume backup restore --force` replaces the files on that host.";
const NO_BACKUP: &str =
    "A move and a reboot pass over no backup, nor does a failover that loses no write.";
const IS_THE_VOLUME: &str =
    "What a move or a restore writes is the volume itself, which may fill a disk as its tasks may.";
const PLANNED: &str = "Only a failover begins by itself.";

impl Mode {
    fn option(self) -> Option<&'static str> {
        match self {
            Mode::NoStandby => None,
            Mode::Rounds => Some("every=1s,max-loss=20s"),
            Mode::SyncCommit => Some("sync=commit"),
            Mode::SyncWrite => Some("sync=write"),
        }
    }

    /// It names each field, so that the author of a new option has to decide whether that is a new mode.
    fn of(policy: Option<Policy>) -> Mode {
        let Some(Policy {
            is_sync,
            each_write,
            copies: _,
            every: _,
            is_automatic: _,
            max_loss: _,
            max_pause: _,
            needs_standby: _,
            failover_after: _,
            accepts_loss: _,
        }) = policy
        else {
            return Mode::NoStandby;
        };
        match (is_sync, each_write) {
            (false, _) => Mode::Rounds,
            (true, false) => Mode::SyncCommit,
            (true, true) => Mode::SyncWrite,
        }
    }

    fn has_standby(self) -> bool {
        self.option().is_some()
    }

    fn is_sync(self) -> bool {
        match self {
            Mode::NoStandby | Mode::Rounds => false,
            Mode::SyncCommit | Mode::SyncWrite => true,
        }
    }
}

impl Way {
    /// Whether the volume is meant to return to an earlier time.
    fn goes_back(self, mode: Mode) -> bool {
        match self {
            Way::Move | Way::Failover | Way::Reboot => false,
            Way::Use => !mode.has_standby(),
            Way::Restore => true,
        }
    }

    /// Whether the primary is lost first.
    fn loses_primary(self, mode: Mode) -> bool {
        match self {
            Way::Move | Way::Reboot | Way::Restore => false,
            Way::Failover | Way::Use => mode.has_standby(),
        }
    }
}

impl Promise {
    fn text(self) -> &'static str {
        match self {
            Promise::SameBytes => "A copy that becomes the volume has the volume's bytes",
            Promise::Commits => {
                "A planned step loses no write, and with `sync`, a lost host loses no commit"
            }
            Promise::Shutdown => "An orderly shutdown of any or all hosts loses nothing",
            Promise::DirectWrites => "A write in `_data` is copied like any other, or fails",
            Promise::Repair => "Damage to an idle copy is found and repaired",
            Promise::OldCopy => {
                "No copy is deleted unless its successor has all its acknowledged writes"
            }
            Promise::History => "The backups that a restore passes over stay until you decide",
            Promise::Reserve => "No standby takes a disk's reserve",
            Promise::Backup => "A backup can be made whenever the primary has the data",
            Promise::StuckPrimary => "A primary that cannot commit is replaced, or is a problem",
        }
    }

    /// Why it does not apply, if so.
    fn exception(self, mode: Mode, way: Way) -> Option<&'static str> {
        let no_copy = match way {
            Way::Failover | Way::Reboot => (!mode.has_standby()).then_some(NO_STANDBY),
            Way::Move | Way::Use | Way::Restore => None,
        };
        match self {
            Promise::SameBytes | Promise::DirectWrites | Promise::Backup => no_copy,
            Promise::Commits => {
                let loses = way.goes_back(mode) || (way.loses_primary(mode) && !mode.is_sync());
                no_copy.or(loses.then_some(GOES_BACK))
            }
            Promise::Shutdown => no_copy.filter(|_| way != Way::Reboot),
            Promise::Repair => {
                no_copy.or((!mode.has_standby() && way != Way::Restore).then_some(NO_SOURCE))
            }
            Promise::OldCopy => no_copy.or((way == Way::Restore).then_some(FORCED)),
            Promise::History => match way {
                Way::Move | Way::Failover | Way::Reboot => Some(NO_BACKUP),
                Way::Use | Way::Restore => None,
            },
            Promise::Reserve => no_copy.or((!mode.has_standby()).then_some(IS_THE_VOLUME)),
            Promise::StuckPrimary => match way {
                Way::Failover => None,
                Way::Move | Way::Reboot | Way::Use | Way::Restore => Some(PLANNED),
            },
        }
    }
}

fn cells() -> impl Iterator<Item = (Promise, Mode, Way)> {
    let of_mode = |promise, mode| Way::ALL.iter().map(move |way| (promise, mode, *way));
    let of_promise = move |promise| {
        Mode::ALL
            .iter()
            .flat_map(move |mode| of_mode(promise, *mode))
    };
    Promise::ALL.iter().copied().flat_map(of_promise)
}

#[test]
fn the_manual_has_each_promise_and_each_exception() -> Result<()> {
    let page = std::fs::read_to_string(format!("{REPOSITORY}/docs/reference/promises.md"))?;
    for (promise, mode, way) in cells() {
        for text in [promise.text()]
            .into_iter()
            .chain(promise.exception(mode, way))
        {
            ensure!(page.contains(text), "the manual lacks: {text}");
        }
        let label = mode.option().map(|it| (STANDBY_LABEL.into(), it.into()));
        let policy = model::VolumeLabels::of(&label.into_iter().collect()).standbys;
        ensure!(policy.map(Mode::of) == Ok(mode), "{mode:?}");
    }
    let rows = page.lines().filter(|line| line.starts_with("| **"));
    let rows = rows.filter(|row| !row.contains(super::tracked::PROMISE));
    ensure!(rows.count() == Promise::ALL.len(), "a promise has no test");
    Ok(())
}

#[test]
fn a_reboot_delivers_the_bytes_that_a_synchronous_copy_has_lost() -> Result<()> {
    checks::run(Promise::SameBytes, Mode::SyncCommit, Way::Reboot)
}

#[test]
fn a_shutdown_of_all_hosts_keeps_what_was_not_synced() -> Result<()> {
    checks::run(Promise::Shutdown, Mode::SyncCommit, Way::Failover)
}

#[test]
fn a_write_in_the_directory_of_a_synchronous_volume_does_not_vanish() -> Result<()> {
    checks::run(Promise::DirectWrites, Mode::SyncWrite, Way::Move)
}

#[test]
fn a_lost_primary_keeps_its_own_writes_when_it_becomes_a_standby() -> Result<()> {
    checks::run(Promise::OldCopy, Mode::Rounds, Way::Use)
}

#[test]
fn the_old_copy_of_a_failover_goes_if_the_volume_has_all_its_data() -> Result<()> {
    let site = site::Site::start(Mode::SyncCommit, Way::Failover)?;
    site.is_copied()?;
    let primary = site.workers()?.0;
    site.takes_way()?;
    site.changes_table()?;
    site.recovers()?;
    eventually("the old copy is gone", DEADLINE, || {
        sh(primary, "! ls data/volumes | grep .")
    })?;
    site.swarm.take_down()
}

/// `STARLING_CELLS` is a regular expression for names such as `Repair SyncCommit Move`.
#[test]
#[ignore = "scripts/slow promises"]
fn all_cells() -> Result<()> {
    let wanted = regex::Regex::new(&std::env::var("STARLING_CELLS").unwrap_or_default())?;
    let named =
        cells().map(|cell @ (promise, mode, way)| (format!("{promise:?} {mode:?} {way:?}"), cell));
    let left = Vec::from_iter(named.filter(|(name, _)| wanted.is_match(name)));
    ensure!(!left.is_empty(), "no cell matches {wanted}");
    let left = std::sync::Mutex::new(left.into_iter());
    let next = || left.lock().expect("taking a cell does not panic").next();
    let work = || {
        let mut failed = Vec::new();
        while let Some((name, (promise, mode, way))) = next() {
            let run = || {
                checks::run(promise, mode, way)?;
                match promise == Promise::OldCopy {
                    true => checks::expiry(mode, way).context("expiry"),
                    false => Ok(()),
                }
            };
            match promise.exception(mode, way).ok_or_else(run) {
                Ok(why) => println!("{name}: does not apply. {why}"),
                Err(Ok(())) => println!("{name}: holds"),
                Err(Err(error)) => {
                    println!("{name}: FAILS: {error:#}");
                    failed.push(name);
                }
            }
        }
        failed
    };
    let jobs = super::setting("STARLING_JOBS", 4)?;
    let failed = std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..jobs).map(|_| scope.spawn(work)));
        workers
            .into_iter()
            .map(|it| it.join().ok())
            .collect::<Option<Vec<_>>>()
    });
    let failed = failed.context("a cell has panicked")?.concat();
    ensure!(failed.is_empty(), "these cells fail: {failed:?}");
    Ok(())
}
