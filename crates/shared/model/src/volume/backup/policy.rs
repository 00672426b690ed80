//! The options of the labels for backups and snapshots.

use super::{DEFAULT_MAX_PAUSE, LONGEST_INTERVAL, Policy, Retention, SnapshotOptions};
use crate::volume::labels::{duration, options};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The values of `every`. Each backup pauses the writers and takes several log entries; a year guards against typos.
const EVERY: RangeInclusive<Duration> = Duration::from_secs(60)..=Duration::from_secs(366 * 86_400);
/// The values of `max-pause`. Beyond some minutes, clients have given up, and `mode=stop` does less harm.
pub const MAX_PAUSE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(300);
/// The most backups that one rule keeps. Each run lists all of them.
const MAX_KEPT: u32 = 100_000;
/// The values of `keep-within`; ten years guard against typos.
const WITHIN: RangeInclusive<Duration> =
    Duration::from_secs(60)..=Duration::from_secs(3660 * 86_400);
/// The default of `max-shrink`, in percent. A database's logs grow and shrink, but are seldom half of a volume.
const DEFAULT_MAX_SHRINK: u32 = 50;
/// The maximum bytes of the command, which each claim stores. A longer one belongs in a script.
const MAX_COMMAND_BYTES: usize = 4096;

impl Default for SnapshotOptions {
    fn default() -> Self {
        SnapshotOptions {
            stop: false,
            max_pause: DEFAULT_MAX_PAUSE,
            before: String::new(),
            before_service: String::new(),
        }
    }
}

impl Retention {
    /// Whether no backup ever expires.
    pub fn keeps_all(&self) -> bool {
        *self == self.unlimited()
    }

    /// A retention under which no backup expires. Only `max_shrink` is kept.
    #[must_use]
    pub fn unlimited(self) -> Retention {
        Retention {
            max_shrink: self.max_shrink,
            ..Retention::default()
        }
    }

    /// The percentage by which a backup may be smaller than the one before.
    pub fn allowed_shrink(&self) -> u32 {
        Some(self.max_shrink)
            .filter(|percent| *percent > 0)
            .unwrap_or(DEFAULT_MAX_SHRINK)
    }
}

impl Policy {
    pub(crate) fn read_backup(&mut self, text: &str) -> Result<(), String> {
        let mut all = options(text, "every=1h,keep-last=24")?.into_iter();
        all.try_for_each(|(name, value)| self.read_backup_option(name, value))
    }

    pub(crate) fn read_verify(&mut self, text: &str) -> Result<(), String> {
        command(text).map(|command| self.check.command = command)
    }

    fn read_backup_option(&mut self, name: &str, value: &str) -> Result<(), String> {
        let kept = match name {
            "every" if value == "auto" => {
                (self.every, self.is_auto) = (Some(LONGEST_INTERVAL), true);
                return Ok(());
            }
            "every" => return duration(name, value, EVERY).map(|it| self.every = Some(it)),
            "keep-within" => {
                return duration(name, value, WITHIN).map(|it| self.retention.within = it);
            }
            "max-shrink" => return percent(name, value).map(|it| self.retention.max_shrink = it),
            "check" if value == "never" => {
                self.check.every = Some(Duration::ZERO);
                return Ok(());
            }
            "check" => return duration(name, value, EVERY).map(|it| self.check.every = Some(it)),
            "check-data" => return percent(name, value).map(|it| self.check.percent = it),
            "track" if value == "writes" => return Ok(()),
            "track" => return Err(format!("track is {value:?}: write writes, or leave it out")),
            "keep-last" => &mut self.retention.last,
            "keep-hourly" => &mut self.retention.hourly,
            "keep-daily" => &mut self.retention.daily,
            "keep-weekly" => &mut self.retention.weekly,
            "keep-monthly" => &mut self.retention.monthly,
            "keep-yearly" => &mut self.retention.yearly,
            _ => {
                return Err(format!(
                    "unknown option {name:?}: write every, keep-last, keep-hourly, keep-daily, keep-weekly, keep-monthly, keep-yearly, keep-within, max-shrink, check, check-data or track"
                ));
            }
        };
        // 0 is refused: it reads like "keep none", but without another rule it would keep all backups.
        let count = value.parse().ok().filter(|it| (1..=MAX_KEPT).contains(it));
        *kept = count.ok_or_else(|| {
            format!("{name} is {value:?}: write a number from 1 to {MAX_KEPT}, or leave it out")
        })?;
        Ok(())
    }
}

impl SnapshotOptions {
    pub(crate) fn read(&mut self, text: &str) -> Result<(), String> {
        let mut all = options(text, "mode=freeze,max-pause=5s")?.into_iter();
        all.try_for_each(|(name, value)| self.read_option(name, value))
    }

    pub(crate) fn read_before(&mut self, text: &str) -> Result<(), String> {
        command(text).map(|command| self.before = command)
    }

    fn read_option(&mut self, name: &str, value: &str) -> Result<(), String> {
        match (name, value) {
            ("mode", "freeze") => self.stop = false,
            ("mode", "stop") => self.stop = true,
            ("mode", _) => return Err(format!("mode is {value:?}: write freeze or stop")),
            ("max-pause", _) => self.max_pause = duration(name, value, MAX_PAUSE)?,
            _ => return Err(format!("unknown option {name:?}: write mode or max-pause")),
        }
        Ok(())
    }
}

fn percent(name: &str, value: &str) -> Result<u32, String> {
    let number = value
        .strip_suffix('%')
        .and_then(|it| it.parse().ok())
        .filter(|it| (1..=100).contains(it));
    number.ok_or_else(|| format!("{name} is {value:?}: write a percentage from 1% to 100%"))
}

/// Validates the value of a label with a command. The command may contain a password, so no message repeats it.
fn command(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.is_empty() || text.len() > MAX_COMMAND_BYTES || text.contains('\0') {
        return Err(format!(
            "write a shell command of 1 to {MAX_COMMAND_BYTES} bytes without a NUL character, or remove the label"
        ));
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::backup::{
        BACKUP_LABEL, BEFORE_LABEL, CheckPolicy, SNAPSHOT_LABEL, VERIFY_LABEL,
    };

    fn policy(labels: &[(&str, &str)]) -> Result<Option<Policy>, String> {
        let labels = labels.iter().map(|(k, v)| ((*k).into(), (*v).into()));
        crate::VolumeLabels::of(&labels.collect()).backups
    }

    #[test]
    fn all_options_are_read_and_spaces_are_ignored() {
        let keep = " every = 1h30m, keep-last=1,keep-hourly=2 ,keep-daily=3,keep-weekly=4,keep-monthly=5,keep-yearly=6,keep-within=2m,max-shrink=7%,check=3m,check-data=8%\n";
        let expected = Policy {
            every: Some(Duration::from_secs(5400)),
            is_auto: false,
            retention: Retention {
                last: 1,
                hourly: 2,
                daily: 3,
                weekly: 4,
                monthly: 5,
                yearly: 6,
                within: Duration::from_secs(120),
                max_shrink: 7,
            },
            check: CheckPolicy {
                every: Some(Duration::from_secs(180)),
                percent: 8,
                command: "true".into(),
                service: String::new(),
            },
            snapshot: SnapshotOptions {
                stop: true,
                max_pause: Duration::from_millis(200),
                before: "dump a=b, c".into(),
                before_service: String::new(),
            },
        };
        let labels = [
            (BACKUP_LABEL, keep),
            (VERIFY_LABEL, "true"),
            (SNAPSHOT_LABEL, "mode=stop, max-pause=200ms"),
            (BEFORE_LABEL, "dump a=b, c\n"),
        ];
        assert_eq!(policy(&labels), Ok(Some(expected)));
    }

    #[test]
    fn each_label_works_alone_and_similar_keys_are_not_ours() {
        assert_eq!(policy(&[("starling.backups", "x")]), Ok(None));
        let only = policy(&[(SNAPSHOT_LABEL, "mode=freeze")]).unwrap().unwrap();
        assert_eq!(only, Policy::default());
        assert!(only.retention.keeps_all());
        assert_eq!(only.snapshot.max_pause, DEFAULT_MAX_PAUSE);
    }

    #[test]
    fn a_bad_label_is_refused_with_what_to_write() {
        let long = "x".repeat(MAX_COMMAND_BYTES + 1);
        for (key, value, expected) in [
            (BACKUP_LABEL, "", "such as every=1h"),
            (BACKUP_LABEL, "true", "\"true\" is not NAME=VALUE"),
            (BACKUP_LABEL, "every=1h, every =2h", "appears twice"),
            (BACKUP_LABEL, "keep=3", "write every, keep-last"),
            (BACKUP_LABEL, "every=1d", "units ms, s, m or h"),
            (BACKUP_LABEL, "every=-1h", "write a duration"),
            (BACKUP_LABEL, "every=999ms", "write a duration"),
            (BACKUP_LABEL, "every=9000h", "write a duration"),
            (BACKUP_LABEL, "keep-last=0", "from 1 to"),
            (BACKUP_LABEL, "keep-daily=100001", "from 1 to"),
            (BACKUP_LABEL, "check-data=10", "from 1% to 100%"),
            (BACKUP_LABEL, "max-shrink=0%", "from 1% to 100%"),
            (BACKUP_LABEL, "track=false", "write writes"),
            (BACKUP_LABEL, "check=0", "write a duration"),
            (VERIFY_LABEL, "", "shell command"),
            (BACKUP_LABEL, &long, "over 512 bytes"),
            (SNAPSHOT_LABEL, "mode=pause", "freeze or stop"),
            (SNAPSHOT_LABEL, "max-pause=0", "from 1ms to 5m0s"),
            (SNAPSHOT_LABEL, "max-pause=6m", "from 1ms to 5m0s"),
            (SNAPSHOT_LABEL, "before=ls", "mode or max-pause"),
            (BEFORE_LABEL, " ", "shell command"),
            (BEFORE_LABEL, "a\0b", "shell command"),
            (BEFORE_LABEL, &long, "shell command"),
            ("starling.backup.every", "1h", "no such label"),
            ("starling.snapshot.after", "ls", "no such label"),
            ("starling.standby.copies", "1", "no such label"),
        ] {
            let why = policy(&[(key, value)]).unwrap_err();
            assert!(why.starts_with(&format!("label {key}: ")), "{why}");
            assert!(why.contains(expected), "{why}");
        }
    }
}
