//! Reads a [`Policy`] from labels.

use super::{
    BACKUP_LABEL, BEFORE_LABEL, DEFAULT_MAX_PAUSE, Policy, Retention, SNAPSHOT_LABEL,
    SnapshotOptions,
};
use crate::Labels;
use crate::audit::object_name;
use crate::standby::STANDBY_LABEL;
use notation::units::{format_duration, parse_duration};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The values of `every`. Each backup pauses the writers and takes several log entries; a year guards against typos.
const EVERY: RangeInclusive<Duration> = Duration::from_secs(60)..=Duration::from_secs(366 * 86_400);
/// The values of `max-pause`. Beyond some minutes, clients have given up, and `mode=stop` does less harm.
pub const MAX_PAUSE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(300);
/// The most backups that one rule keeps. Each run lists all of them.
const MAX_KEPT: u32 = 100_000;
/// The maximum bytes of a list of options. All options together need under 200.
const MAX_OPTIONS_BYTES: usize = 512;
/// The maximum bytes of the command, which each claim stores. A longer one belongs in a script.
const MAX_COMMAND_BYTES: usize = 4096;

/// Whether the label with this key is about backups, snapshots or standbys.
pub fn is_backup_label(key: &str) -> bool {
    let rests = [BACKUP_LABEL, SNAPSHOT_LABEL, STANDBY_LABEL].map(|it| key.strip_prefix(it));
    (rests.iter().flatten()).any(|rest| rest.is_empty() || rest.starts_with('.'))
}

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
        *self == Retention::default()
    }
}

impl Policy {
    /// The policy that the labels ask for; `None` if none of them is about backups.
    ///
    /// # Errors
    /// Fails if such a label is invalid, with a message that says what to write.
    pub fn of_labels(labels: &Labels) -> Result<Option<Policy>, String> {
        let mut policy: Option<Policy> = None;
        for (key, value) in labels
            .iter()
            .filter(|(key, _)| is_backup_label(key) && *key != STANDBY_LABEL)
        {
            let read = policy.get_or_insert_default().read(key, value);
            read.map_err(|why| format!("label {}: {why}", object_name(key)))?;
        }
        Ok(policy)
    }

    fn read(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            BACKUP_LABEL => options(value, "every=1h,keep-last=24")?
                .into_iter()
                .try_for_each(|(name, value)| self.read_backup_option(name, value)),
            SNAPSHOT_LABEL => options(value, "mode=freeze,max-pause=5s")?
                .into_iter()
                .try_for_each(|(name, value)| self.snapshot.read_option(name, value)),
            BEFORE_LABEL => command(value).map(|it| self.snapshot.before = it),

            _ => Err(format!(
                "there is no such label: write {BACKUP_LABEL}, {STANDBY_LABEL}, {SNAPSHOT_LABEL} or {BEFORE_LABEL}, with options in the value"
            )),
        }
    }

    fn read_backup_option(&mut self, name: &str, value: &str) -> Result<(), String> {
        let kept = match name {
            "every" => return duration(name, value, EVERY).map(|it| self.every = Some(it)),
            "keep-last" => &mut self.retention.last,
            "keep-hourly" => &mut self.retention.hourly,
            "keep-daily" => &mut self.retention.daily,
            "keep-weekly" => &mut self.retention.weekly,
            "keep-monthly" => &mut self.retention.monthly,
            "keep-yearly" => &mut self.retention.yearly,
            _ => {
                return Err(format!(
                    "unknown option {name:?}: write every, keep-last, keep-hourly, keep-daily, keep-weekly, keep-monthly or keep-yearly"
                ));
            }
        };
        // 0 reads like "keep none", but without another rule it would keep all.
        let count = value.parse().ok().filter(|it| (1..=MAX_KEPT).contains(it));
        *kept = count.ok_or_else(|| {
            format!("{name} is {value:?}: write a number from 1 to {MAX_KEPT}, or leave it out")
        })?;
        Ok(())
    }
}

impl SnapshotOptions {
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

/// Splits `NAME=VALUE,NAME=VALUE`.
pub(crate) fn options<'a>(
    text: &'a str,
    example: &str,
) -> Result<BTreeMap<&'a str, &'a str>, String> {
    if text.len() > MAX_OPTIONS_BYTES {
        return Err(format!(
            "it has over {MAX_OPTIONS_BYTES} bytes: write options such as {example}"
        ));
    }
    let mut options = BTreeMap::new();
    for option in text.split(',').map(str::trim) {
        let Some((name, value)) = option.split_once('=') else {
            return Err(format!(
                "{option:?} is not NAME=VALUE: write options such as {example}"
            ));
        };
        let name = name.trim();
        if options.insert(name, value.trim()).is_some() {
            return Err(format!("{name:?} appears twice: remove one"));
        }
    }
    Ok(options)
}

pub(crate) fn duration(
    name: &str,
    text: &str,
    range: RangeInclusive<Duration>,
) -> Result<Duration, String> {
    let nanos = parse_duration(text).ok();
    let parsed = nanos.and_then(|it| u64::try_from(it).ok().map(Duration::from_nanos));
    parsed.filter(|it| range.contains(it)).ok_or_else(|| {
        let [least, most] = [range.start(), range.end()]
            .map(|it| format_duration(i64::try_from(it.as_nanos()).unwrap_or(i64::MAX)));
        format!(
            "{name} is {text:?}: write a duration from {least} to {most}, with the units ms, s, m or h"
        )
    })
}

/// The command may contain a password, so no message repeats it.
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

    fn policy(labels: &[(&str, &str)]) -> Result<Option<Policy>, String> {
        let labels = labels.iter().map(|(k, v)| ((*k).into(), (*v).into()));
        Policy::of_labels(&labels.collect())
    }

    #[test]
    fn all_options_are_read_and_spaces_are_ignored() {
        let keep = " every = 1h30m, keep-last=1,keep-hourly=2 ,keep-daily=3,keep-weekly=4,keep-monthly=5,keep-yearly=6\n";
        let expected = Policy {
            every: Some(Duration::from_secs(5400)),
            retention: Retention {
                last: 1,
                hourly: 2,
                daily: 3,
                weekly: 4,
                monthly: 5,
                yearly: 6,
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
