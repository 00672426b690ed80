//! The options of the label that asks for standbys.

use crate::volume::backup::SnapshotOptions;
use crate::volume::labels::{duration, options};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The label of a service whose claimed volumes get standby copies.
pub const STANDBY_LABEL: &str = "starling.standby";

/// The values of `copies`. Without a leader, the primary needs a lease from every standby, so many standbys would
/// make it less available.
const COPIES: RangeInclusive<u32> = 1..=4;
/// The values of `every`. Each round pauses the writers, and beyond a day a backup serves better.
const EVERY: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(86_400);
const DEFAULT_EVERY: Duration = Duration::from_secs(60);
/// The largest `max-loss`, which guards against typos.
const LARGEST_LOSS: Duration = Duration::from_secs(366 * 86_400);
/// The default of `max-loss` is this time or this many intervals, whichever is longer, so that a round may fail.
const DEFAULT_LOSS: Duration = Duration::from_secs(300);
const DEFAULT_LOST_ROUNDS: u32 = 3;
/// The values of `failover-after`. Beyond the wait for a reboot, `failover=manual` serves better.
const FAILOVER_AFTER: RangeInclusive<Duration> = super::SILENCE..=super::SHUTDOWN_WAIT;

/// What the labels of a group's services ask for. The default has no copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Policy {
    /// The number of standbys.
    pub copies: u32,
    /// The time between two snapshots.
    pub every: Duration,
    /// Whether the leader begins a failover when the primary is down.
    pub is_automatic: bool,
    /// The maximum age of a copy. An older one is overdue, and does not take over automatically.
    pub max_loss: Duration,
    /// How long a snapshot may pause the writers.
    pub max_pause: Duration,
    /// Whether commits wait for the standbys.
    pub is_sync: bool,
    /// Whether every write waits for the standbys, and not only commits.
    pub each_write: bool,
    /// Whether commits wait while no standby is in step, instead of continuing on the primary alone.
    pub needs_standby: bool,
    /// How long a primary must be silent or faulty before an automatic failover. Zero leaves only the usual waits.
    pub failover_after: Duration,
    /// Whether `max_loss` also applies to a synchronous standby that is not in step.
    pub accepts_loss: bool,
}

impl Policy {
    pub(crate) fn read(text: &str, snapshot: &SnapshotOptions) -> Result<Policy, String> {
        if snapshot.stop {
            return Err("a standby has what a crash would leave, which mode=stop rules out: remove one of the two".into());
        }
        let mut all = options(
            text,
            "copies=1,every=1m,failover=auto,max-loss=5m or sync=commit",
        )?;
        let (is_sync, each_write) = match all.remove("sync") {
            None => (false, false),
            Some("commit") => (true, false),
            Some("write") => (true, true),
            Some(other) => {
                return Err(format!(
                    "sync is {other:?}: write commit or write, or leave it out"
                ));
            }
        };
        let needs_standby = match all.remove("alone") {
            Some(_) if !is_sync => return Err("alone needs sync: add sync=commit".into()),
            None | Some("continue") => false,
            Some("wait") => true,
            Some(other) => return Err(format!("alone is {other:?}: write continue or wait")),
        };
        if is_sync && all.contains_key("every") {
            return Err("with sync, a standby gets each change at once: remove every".into());
        }
        let accepts_loss = is_sync && all.contains_key("max-loss");
        if accepts_loss && needs_standby {
            return Err("with alone=wait, no commit may be lost: remove it, or max-loss".into());
        }
        let text = all.remove("copies").unwrap_or("1");
        let Some(copies) = text.parse().ok().filter(|it| COPIES.contains(it)) else {
            return Err(format!(
                "copies is {text:?}: write a number from 1 to {}, or remove the label",
                COPIES.end()
            ));
        };
        let every = all
            .remove("every")
            .map_or(Ok(DEFAULT_EVERY), |it| duration("every", it, EVERY))?;
        let is_automatic = match all.remove("failover") {
            None | Some("manual") => false,
            Some("auto") => true,
            Some(other) => return Err(format!("failover is {other:?}: write manual or auto")),
        };
        let max_loss = match all.remove("max-loss") {
            Some(text) => duration("max-loss", text, *EVERY.start()..=LARGEST_LOSS)?,
            None => DEFAULT_LOSS.max(every * DEFAULT_LOST_ROUNDS),
        };
        let failover_after = match all.remove("failover-after") {
            Some(_) if !is_automatic => {
                return Err("failover-after needs failover=auto: add that".into());
            }
            Some(text) => duration("failover-after", text, FAILOVER_AFTER)?,
            None => Duration::ZERO,
        };
        if let Some(name) = all.keys().next() {
            return Err(format!(
                "unknown option {name:?}: write copies, every, failover, max-loss, failover-after, sync or alone"
            ));
        }
        if is_sync && max_loss <= every {
            return Err(
                "the time of a synchronous copy is recorded once a minute: make max-loss longer than 1m".into(),
            );
        }
        if max_loss <= every {
            return Err(
                "a copy gets as old as one interval and one round: make max-loss longer than every"
                    .into(),
            );
        }
        Ok(Policy {
            copies,
            every,
            is_automatic,
            max_loss,
            max_pause: snapshot.max_pause,
            is_sync,
            each_write,
            needs_standby,
            failover_after,
            accepts_loss,
        })
    }

    /// Whether an automatic failover may use a copy that lacks commits, which only the end of a lease makes safe.
    pub fn allows_older_copies(&self) -> bool {
        self.is_automatic && (!self.is_sync || self.accepts_loss)
    }

    /// The policy of volumes that two services share: it loses no more than either allows.
    #[must_use]
    pub fn and(self, other: Policy) -> Policy {
        let is_sync = self.is_sync || other.is_sync;
        Policy {
            copies: self.copies.max(other.copies),
            every: self.every.min(other.every),
            is_automatic: self.is_automatic && other.is_automatic,
            max_loss: self.max_loss.min(other.max_loss),
            max_pause: self.max_pause.min(other.max_pause),
            is_sync,
            each_write: self.each_write || other.each_write,
            needs_standby: self.needs_standby || other.needs_standby,
            failover_after: self.failover_after.max(other.failover_after),
            accepts_loss: is_sync
                && [self, other]
                    .iter()
                    .all(|it| it.accepts_loss || !it.is_sync),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(standby: &str, snapshot: &str) -> Result<Policy, String> {
        let labels = [
            (STANDBY_LABEL, standby),
            (crate::volume::backup::SNAPSHOT_LABEL, snapshot),
        ];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
        crate::VolumeLabels::of(&labels.into())
            .standbys
            .map(Option::unwrap)
    }

    #[test]
    fn options_have_defaults_and_two_services_get_the_stricter_ones() {
        let seconds = |it: Policy| [it.every, it.max_loss, it.max_pause].map(|it| it.as_secs());
        let plain = read("copies=2", "mode=freeze").unwrap();
        assert_eq!(
            (plain.copies, plain.is_automatic, seconds(plain)),
            (2, false, [60, 300, 5])
        );
        let hourly = read(" every = 1h, failover=auto", "max-pause=2s").unwrap();
        assert_eq!(
            (hourly.copies, hourly.is_automatic, seconds(hourly)),
            (1, true, [3600, 10_800, 2])
        );
        let both = hourly.and(plain);
        assert_eq!(
            (both.copies, both.is_automatic, seconds(both)),
            (2, false, [60, 300, 2])
        );
    }

    #[test]
    fn a_standby_that_is_not_in_step_takes_over_only_if_all_services_with_sync_allow_it() {
        let [strict, lenient, rounds] = ["sync=commit", "sync=write,max-loss=2m", "copies=1"]
            .map(|it| read(&format!("{it},failover=auto"), "mode=freeze").unwrap());
        for (one, other, allows) in [
            (strict, lenient, false),
            (strict, rounds, false),
            (lenient, rounds, true),
            (rounds, rounds, true),
        ] {
            assert_eq!(one.and(other).allows_older_copies(), allows);
        }
        let both = rounds.and(rounds);
        assert!(!both.accepts_loss && both.failover_after.is_zero());
    }

    #[test]
    fn a_refusal_says_what_to_write() {
        for (text, advice) in [
            ("true", "such as copies=1"),
            ("copies=0", "from 1 to 4"),
            ("copies=5", "from 1 to 4"),
            ("every=60", "with the units"),
            ("failover=yes", "manual or auto"),
            ("max-loss=1m", "longer than every"),
            ("maxloss=5m", "failover, max-loss"),
            ("failover-after=30s", "needs failover=auto"),
            ("failover=auto,failover-after=1s", "from 3s to 10m"),
            ("sync=commit,every=5s", "remove every"),
            ("sync=commit,max-loss=30s", "longer than 1m"),
            (
                "sync=commit,alone=wait,max-loss=5m",
                "no commit may be lost",
            ),
        ] {
            let refusal = read(text, "mode=freeze").unwrap_err();
            assert!(refusal.contains(advice), "{refusal}");
        }
        assert!(
            read("copies=1", "mode=stop")
                .unwrap_err()
                .contains("mode=stop")
        );
    }
}
