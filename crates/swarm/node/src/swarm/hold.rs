//! A hold keeps this node at an earlier release, until `swarm end-hold` or until its setting is removed. It cannot take back
//! a state that has a later format.

use super::{Swarm, SwarmError};
use model::doctor::Problem;
use model::feature::Release;
use model::node::END_HOLD;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

/// The file in the data root that says since when a hold lasts, or that it has ended.
const FILE: &str = "hold";
/// The days after which a hold is a problem. That is time enough to judge a version, whose new protections wait meanwhile.
const LONG_DAYS: u64 = 14;
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The release whose features and formats this daemon uses. Clones share its end.
#[derive(Clone, Debug)]
pub struct VersionHold {
    held: Release,
    path: PathBuf,
    since: Option<SystemTime>,
    /// The newest log format that this node announces.
    pub(super) reads: Arc<AtomicU32>,
}

impl Default for VersionHold {
    /// No hold.
    fn default() -> VersionHold {
        VersionHold {
            held: Release::CURRENT,
            path: PathBuf::new(),
            since: None,
            reads: Arc::new(Release::CURRENT.format().into()),
        }
    }
}

impl VersionHold {
    /// Checks the daemon's setting before anything is written. A hold below the floor is ignored if it has ended.
    ///
    /// # Errors
    /// If it has not: this version could not return to the release that the operator has named.
    pub fn check(data_root: &Path, held: Release) -> Result<(), String> {
        let version = held.version();
        let stored = std::fs::read_to_string(data_root.join(FILE));
        if held >= Release::OLDEST_HOLD || stored.is_ok_and(|it| it == format!("{version} ended\n"))
        {
            return Ok(());
        }
        let oldest = Release::OLDEST_HOLD.version();
        Err(format!(
            "hold-version is {version}, but this version can only return to {oldest}: remove that setting, or install {oldest} and {END_HOLD}"
        ))
    }

    /// Begins or continues the hold that the daemon's setting asks for, unless it has been ended. If the file cannot be read,
    /// the hold is in force, because that loses nothing.
    pub fn open(data_root: &Path, held: Release) -> VersionHold {
        let mut hold = VersionHold {
            held,
            path: data_root.join(FILE),
            ..VersionHold::default()
        };
        if held == Release::CURRENT {
            // A file that stays would only affect a later hold of the same release.
            let _ = std::fs::remove_file(&hold.path);
            return hold;
        }
        let begun = match std::fs::read_to_string(&hold.path) {
            Ok(text) if text == hold.line("ended") => {
                tracing::warn!(
                    "hold-version has no effect, because 'swarm end-hold' has run: remove that setting"
                );
                return hold;
            }
            Ok(text) if text == hold.line("held") => Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => hold.write("held"),
        };
        let since = begun.and_then(|()| hold.path.metadata()?.modified());
        hold.since = since
            .inspect_err(|error| tracing::warn!(%error, "cannot tell since when the hold lasts"))
            .ok();
        hold.reads.store(held.format(), SeqCst);
        hold
    }

    fn line(&self, state: &str) -> String {
        format!("{} {state}\n", self.held.version())
    }

    fn write(&self, state: &str) -> io::Result<()> {
        disk::replace(&self.path, disk::PUBLIC).write(self.line(state))
    }

    /// The earlier release during a hold, and otherwise this one.
    pub fn release(&self) -> Release {
        match self.reads.load(SeqCst) == Release::CURRENT.format() {
            true => Release::CURRENT,
            false => self.held,
        }
    }

    /// What the log and `info` say during a hold.
    pub fn warning(&self) -> Option<String> {
        let version = self.held.version();
        (self.release() < Release::CURRENT).then(|| {
            format!("hold-version is {version}, so what needs a later version is refused or has no effect")
        })
    }

    /// The end is stored first, so that no restart holds a node whose swarm has moved on. Returns whether there was a hold.
    fn end(&self) -> io::Result<bool> {
        if self.release() == Release::CURRENT {
            return Ok(false);
        }
        self.write("ended")?;
        self.reads.store(Release::CURRENT.format(), SeqCst);
        Ok(true)
    }

    fn reminder(&self, now: SystemTime) -> Option<Problem> {
        let days = now.duration_since(self.since?).ok()?.as_secs() / DAY.as_secs();
        (days >= LONG_DAYS && self.release() < Release::CURRENT).then(|| {
            let problem = format!(
                "the hold at version {} has lasted {days} days, and the protections of later versions are not in force",
                self.held.version()
            );
            Problem::warning("version", problem, format!("unless you will downgrade, {END_HOLD}"))
        })
    }
}

impl Swarm {
    /// Ends this node's hold, if it has one, and tells the leader. This blocks.
    pub(crate) fn end_hold(&self) -> io::Result<()> {
        if self.inner.config.hold.end()? {
            tracing::info!("the hold has ended, so this host can no longer be downgraded");
            self.introduce_again();
        }
        Ok(())
    }

    /// The reminder of a long hold. Only managers give it, because their holds keep the log.
    pub(crate) fn long_hold_problem(&self) -> Option<Problem> {
        self.manager()?;
        self.inner.config.hold.reminder(SystemTime::now())
    }

    /// The problem of a manager whose log has moved on before its hold began.
    pub(crate) fn hold_problem(&self) -> Option<Problem> {
        let release = self.inner.config.hold.release();
        let format = self.manager()?.local(|view| view.format());
        (format > release.format()).then(|| {
            let problem = format!(
                "this manager cannot return to {}, because its log had a later format before hold-version was set",
                release.version()
            );
            Problem::warning(Problem::ROLE, problem, END_HOLD)
        })
    }

    /// Refuses to restore a state of this format if the hold forbids it.
    pub(super) fn hold_allows(&self, format: u32) -> Result<(), SwarmError> {
        let release = self.inner.config.hold.release();
        if format <= release.format() {
            return Ok(());
        }
        Err(SwarmError::Invalid(format!(
            "cannot restore the backup: this host is held at version {}, which cannot read its state: remove hold-version from its daemon's settings, and restart it",
            release.version()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELD: Release = Release::OLDEST_HOLD;

    #[test]
    fn an_ended_hold_stays_ended_until_its_setting_was_removed() {
        let root = tempfile::tempdir().unwrap();
        let open = |release| VersionHold::open(root.path(), release);
        let hold = open(HELD);
        assert!(hold.release() == HELD && hold.warning().is_some());
        assert!(hold.clone().end().unwrap() && !hold.end().unwrap());
        assert!(hold.release() == Release::CURRENT && hold.warning().is_none());
        assert_eq!(open(HELD).release(), Release::CURRENT);
        assert_eq!(open(Release::CURRENT).release(), Release::CURRENT);
        assert_eq!(open(HELD).release(), HELD);
    }

    #[test]
    fn a_hold_below_the_floor_is_ignored_only_if_it_has_ended() {
        let (root, old) = (tempfile::tempdir().unwrap(), Release::V0_6);
        assert_eq!(VersionHold::check(root.path(), HELD), Ok(()));
        let refusal = VersionHold::check(root.path(), old).unwrap_err();
        assert!(refusal.contains("remove that setting"), "{refusal}");
        std::fs::write(root.path().join(FILE), "0.6.0 held\n").unwrap();
        assert_eq!(VersionHold::check(root.path(), old), Err(refusal));
        std::fs::write(root.path().join(FILE), "0.6.0 ended\n").unwrap();
        assert_eq!(VersionHold::check(root.path(), old), Ok(()));
        assert_eq!(
            VersionHold::open(root.path(), old).release(),
            Release::CURRENT
        );
    }

    #[test]
    fn a_hold_goes_on_if_its_end_cannot_be_stored() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join(FILE)).unwrap();
        let hold = VersionHold::open(root.path(), HELD);
        assert!(hold.end().is_err());
        assert_eq!(hold.release(), HELD);
    }

    #[test]
    fn the_reminder_comes_two_weeks_after_the_first_start() {
        let (root, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        VersionHold::open(root.path(), HELD);
        let file = std::fs::File::open(root.path().join(FILE)).unwrap();
        file.set_modified(now - 13 * DAY).unwrap();
        let hold = VersionHold::open(root.path(), HELD);
        assert_eq!(hold.reminder(now), None);
        let reminder = hold.reminder(now + DAY).unwrap();
        assert!(reminder.problem.contains("14 days"), "{reminder}");
        hold.end().unwrap();
        assert_eq!(hold.reminder(now + DAY), None);
    }
}
