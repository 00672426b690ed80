//! The labels that ask for backups, snapshots and standbys of volumes. They are parsed here, and nowhere else.

use crate::Labels;
use crate::audit::object_name;
use crate::volume::backup::{
    self as volume_backup, BACKUP_LABEL, BEFORE_LABEL, SNAPSHOT_LABEL, VERIFY_LABEL,
};
use crate::volume::standby::{self, STANDBY_LABEL};
use notation::units::{format_duration, parse_duration};
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

/// The maximum bytes of a list of options. All options together need under 300.
const MAX_OPTIONS_BYTES: usize = 512;

/// Whether the label with this key is about backups, snapshots or standbys.
pub fn is_volume_label(key: &str) -> bool {
    let rests = [BACKUP_LABEL, SNAPSHOT_LABEL, STANDBY_LABEL].map(|it| key.strip_prefix(it));
    (rests.iter().flatten()).any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// What the labels of a service or a container ask for its volumes. An error says what to write instead. Even a
/// stored spec may yield an error, because releases up to 0.3.0 accepted any label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeLabels {
    /// From the labels for backups and snapshots.
    pub backups: Result<Option<volume_backup::Policy>, String>,
    /// From the label for standbys, whose rounds take snapshots too.
    pub standbys: Result<Option<standby::Policy>, String>,
    /// Whether [`BACKUP_LABEL`] is among them, valid or not.
    pub has_backup: bool,
    /// The same for [`SNAPSHOT_LABEL`].
    pub has_snapshot: bool,
    /// The same for [`BEFORE_LABEL`].
    pub has_before: bool,
    /// The same for [`VERIFY_LABEL`].
    pub has_verify: bool,
    /// The same for [`STANDBY_LABEL`].
    pub has_standby: bool,
    /// Whether [`BACKUP_LABEL`] has `track=writes`. Only the node acts on that, so a claim's policy omits it.
    pub tracks_writes: bool,
}

static NONE: VolumeLabels = VolumeLabels {
    backups: Ok(None),
    standbys: Ok(None),
    has_backup: false,
    has_snapshot: false,
    has_before: false,
    has_verify: false,
    has_standby: false,
    tracks_writes: false,
};

impl VolumeLabels {
    /// Parses the labels for volumes among `labels`, and ignores all others.
    pub fn of(labels: &Labels) -> VolumeLabels {
        let backups = backups(labels);
        let standby = labels.get(STANDBY_LABEL).map(|text| {
            let snapshot = backups.clone()?.unwrap_or_default().snapshot;
            standby::Policy::read(text, &snapshot).map_err(|why| invalid(STANDBY_LABEL, &why))
        });
        VolumeLabels {
            has_backup: labels.contains_key(BACKUP_LABEL),
            has_snapshot: labels.contains_key(SNAPSHOT_LABEL),
            has_before: labels.contains_key(BEFORE_LABEL),
            has_verify: labels.contains_key(VERIFY_LABEL),
            has_standby: standby.is_some(),
            tracks_writes: backups.is_ok()
                && labels.get(BACKUP_LABEL).is_some_and(|it| has_tracking(it)),
            standbys: standby.transpose(),
            backups,
        }
    }

    /// Whether any of them is about backups or snapshots.
    pub fn concern_backups(&self) -> bool {
        self.has_backup || self.has_snapshot || self.has_before || self.has_verify
    }

    /// Whether they ask for synchronous standbys.
    pub fn is_sync(&self) -> bool {
        matches!(self.standbys, Ok(Some(policy)) if policy.is_sync)
    }

    /// Why one of them is invalid, if one is.
    pub fn error(&self) -> Option<&String> {
        self.backups.as_ref().err().or(self.standbys.as_ref().err())
    }
}

fn has_tracking(text: &str) -> bool {
    options(text, "").is_ok_and(|all| all.into_iter().any(|(name, _)| name == "track"))
}

fn invalid(key: &str, why: &str) -> String {
    format!("label {}: {why}", object_name(key))
}

fn backups(labels: &Labels) -> Result<Option<volume_backup::Policy>, String> {
    let mut found: Option<volume_backup::Policy> = None;
    for (key, value) in labels.iter().filter(|(key, _)| is_volume_label(key)) {
        let read = match key.as_str() {
            BACKUP_LABEL => found.get_or_insert_default().read_backup(value),
            SNAPSHOT_LABEL => found.get_or_insert_default().snapshot.read(value),
            BEFORE_LABEL => found.get_or_insert_default().snapshot.read_before(value),
            VERIFY_LABEL => found.get_or_insert_default().read_verify(value),
            STANDBY_LABEL => Ok(()),
            _ => Err(format!(
                "there is no such label: write {BACKUP_LABEL}, {VERIFY_LABEL}, {STANDBY_LABEL}, {SNAPSHOT_LABEL} or {BEFORE_LABEL}, with options in the value"
            )),
        };
        read.map_err(|why| invalid(key, &why))?;
    }
    Ok(found)
}

/// The labels of a service, as text and with those for volumes parsed. Each change parses them again, so the two
/// forms cannot differ. The log stores only the text.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ServiceLabels {
    text: Labels,
    volumes: Option<Arc<VolumeLabels>>,
}

impl ServiceLabels {
    /// What they ask for the service's volumes.
    pub fn volumes(&self) -> &VolumeLabels {
        self.volumes.as_deref().unwrap_or(&NONE)
    }

    /// Sets a label.
    pub fn insert(&mut self, key: String, value: String) {
        self.edit(|text| drop(text.insert(key, value)));
    }

    /// Removes a label, if it is set.
    pub fn remove(&mut self, key: &str) {
        self.edit(|text| drop(text.remove(key)));
    }

    /// Changes any number of them.
    pub fn edit(&mut self, change: impl FnOnce(&mut Labels)) {
        change(&mut self.text);
        *self = std::mem::take(&mut self.text).into();
    }

    /// A copy of them as plain labels.
    pub fn to_map(&self) -> Labels {
        self.text.clone()
    }
}

impl From<Labels> for ServiceLabels {
    fn from(text: Labels) -> ServiceLabels {
        let has_any = text.keys().any(|key| is_volume_label(key));
        let volumes = has_any.then(|| Arc::new(VolumeLabels::of(&text)));
        ServiceLabels { text, volumes }
    }
}

impl<const N: usize> From<[(String, String); N]> for ServiceLabels {
    fn from(pairs: [(String, String); N]) -> ServiceLabels {
        Labels::from(pairs).into()
    }
}

impl FromIterator<(String, String)> for ServiceLabels {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> ServiceLabels {
        Labels::from_iter(pairs).into()
    }
}

impl Extend<(String, String)> for ServiceLabels {
    fn extend<I: IntoIterator<Item = (String, String)>>(&mut self, pairs: I) {
        self.edit(|text| text.extend(pairs));
    }
}

impl Deref for ServiceLabels {
    type Target = Labels;

    fn deref(&self) -> &Labels {
        &self.text
    }
}

impl Hash for ServiceLabels {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Debug for ServiceLabels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parsed_form_follows_each_change_of_the_text() {
        let copies = |labels: &ServiceLabels| {
            let standbys = labels.volumes().standbys.clone();
            standbys.map(|policy| policy.map(|it| it.copies))
        };
        let mut labels = ServiceLabels::from([(STANDBY_LABEL.into(), "copies=2".into())]);
        assert_eq!(copies(&labels), Ok(Some(2)));
        labels.insert(BACKUP_LABEL.into(), "nightly".into());
        assert!(labels.volumes().has_backup && copies(&labels).is_err());
        labels.remove(BACKUP_LABEL);
        assert_eq!(copies(&labels), Ok(Some(2)));
        labels.edit(Labels::clear);
        assert_eq!(labels, ServiceLabels::default());
        assert_eq!(*labels.volumes(), VolumeLabels::of(&labels));
    }
}
