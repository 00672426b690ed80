//! The options of a deploy, and the labels in which a stack remembers them.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::Service;
pub use notation::mounts::PROTECTED_LABEL as PROTECTED;

use notation::stack_options::{
    ABSOLUTE_VOLUMES_LABEL, BACKUP_EVERY_LABEL, OMIT_LABEL, StackOptions, UPLOAD_LABEL,
};

use super::files::inside;
use super::places::Places;
use super::{Https, invalid};
use crate::stack::{Stack, full_name};
use crate::{Error, Project};

/// Which standbys a protected stack gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Synchronous ones. If the hosts are far apart, the user must choose.
    Auto,
    /// Synchronous ones.
    Sync,
    /// Those that get rounds.
    Rounds,
    /// The stack is not protected.
    Off,
}

impl Mode {
    const NAMES: [(&str, Mode); 4] = [
        ("true", Mode::Auto),
        ("sync", Mode::Sync),
        ("rounds", Mode::Rounds),
        ("false", Mode::Off),
    ];

    /// Parses the value of `--protect`.
    ///
    /// # Errors
    /// Fails with the possible values.
    pub fn parse(text: &str) -> Result<Mode, String> {
        let found = Mode::NAMES.into_iter().find(|(name, _)| *name == text);
        let (_, mode) = found.ok_or("write true, sync, rounds or false")?;
        Ok(mode)
    }

    fn name(self) -> &'static str {
        let found = Mode::NAMES.into_iter().find(|(_, mode)| *mode == self);
        found.map_or("", |(name, _)| name)
    }
}

/// The flags of a deploy. Paths are as the table shows them, such as `./data`.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `--protect`.
    pub mode: Option<Mode>,
    /// `--spread`.
    pub spread: Option<bool>,
    /// `--backup-every`. In complete options, it is absent for `auto`.
    pub backup_every: Option<String>,
    /// `--https`.
    pub https: Vec<Https>,
    /// `--traefik-routes`.
    pub traefik_routes: Option<bool>,
    /// `--absolute-volumes`.
    pub absolute_volumes: Option<bool>,
    /// `--upload`: the directories that are settings although they are mounted writable.
    pub upload: BTreeSet<String>,
    /// `--empty`: the paths and volumes that may start without data.
    pub empty: BTreeSet<String>,
    /// The paths of `--upload` in this deploy, also those inside of a source. All that is there now is uploaded.
    pub included: BTreeSet<String>,
    /// `--omit`: the paths that are not uploaded.
    pub omit: BTreeSet<String>,
    /// `--keep`: the variables and paths for which the swarm's values stay, if this client lacks them.
    pub keep: BTreeSet<String>,
    /// `--accept`: the names of losses.
    pub accept: BTreeSet<String>,
    /// The options that the swarm has stored for the stack. Under a hold, only its services have them.
    pub stored: Option<StackOptions>,
}

/// The names that a flag may mean: `.env` is `./.env`, and `./data/` is `./data`.
pub fn spellings<'a>(names: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
    let all = names.into_iter().flat_map(|name| {
        let cleaned = notation::path::clean(name);
        [name.clone(), format!("./{cleaned}"), cleaned]
    });
    all.collect()
}

/// The options that the `deployed` services remember.
pub fn remembered(project: &Project, deployed: &[Service]) -> StackOptions {
    let names = BTreeSet::from_iter(project.services.keys().map(|it| full_name(project, it)));
    let mut services = Vec::from_iter(deployed.iter().filter(|it| names.contains(&it.spec.name)));
    // A service that has left the files keeps the labels of an earlier deploy.
    if services.is_empty() {
        services.extend(deployed);
    }
    StackOptions::of(services.iter().map(|it| (&it.spec.name, &it.spec.labels)))
}

impl Options {
    /// Adds what the stack remembers, and gives the paths one spelling.
    ///
    /// # Errors
    /// Fails if a flag names nothing in the files, or needs `--protect`.
    pub fn complete(
        mut self,
        project: &Project,
        stack: &Stack,
        deployed: &[Service],
    ) -> Result<Options, Error> {
        let kept = (self.stored.take()).unwrap_or_else(|| remembered(project, deployed));
        let mode = (kept.protect.as_ref()).map(|text| Mode::parse(text).unwrap_or(Mode::Auto));
        self.mode = self.mode.or(mode).filter(|it| *it != Mode::Off);
        if self.mode.is_none() && !(self.upload.is_empty() && self.empty.is_empty()) {
            return invalid("--upload and --empty need --protect".into());
        }
        if self.mode.is_none() && !(self.omit.is_empty() && self.keep.is_empty()) {
            return invalid("--omit and --keep need --protect".into());
        }
        if self.mode.is_none() && self.spread.is_some() {
            return invalid("--spread needs --protect".into());
        }
        if self.mode.is_none() && self.backup_every.is_some() {
            return invalid("--backup-every needs --protect".into());
        }
        if self.mode.is_none() && self.absolute_volumes.is_some() {
            return invalid("--absolute-volumes needs --protect".into());
        }
        self.absolute_volumes = (self.absolute_volumes).or(kept.absolute_volumes.then_some(true));
        self.spread = self.spread.or(kept.spread.then_some(true));
        self.traefik_routes = self.traefik_routes.or(kept.traefik_routes);
        let every = self.backup_every.as_ref().or(kept.backup_every.as_ref());
        self.backup_every = every
            .and_then(|it| super::backup_interval(it).ok())
            .filter(|it| it != super::backups::AUTO);
        let places = Places::of(project);
        let spelled = |flag: &str, path: &String| match places.find(path) {
            Some((source, rest)) if rest.is_empty() || flag != "--empty" => {
                Ok((inside(&source, &rest), rest.is_empty()))
            }
            _ if flag == "--empty"
                && (path.starts_with(&format!("{}_", stack.name))
                    || project.volumes.values().any(|it| it.name == *path)) =>
            {
                Ok((path.clone(), true))
            }
            _ => invalid(format!(
                "{flag} {path}: no service mounts that path; write it as in the file"
            )),
        };
        let all = |flag, paths: &BTreeSet<String>| -> Result<BTreeMap<String, bool>, Error> {
            paths.iter().map(|path| spelled(flag, path)).collect()
        };
        let mut sources = all("--upload", &self.upload)?;
        self.included = sources.keys().cloned().collect();
        sources.retain(|_, is_source| *is_source);
        self.upload = sources.into_keys().collect();
        self.empty = all("--empty", &self.empty)?.into_keys().collect();
        self.omit = all("--omit", &self.omit)?.into_keys().collect();
        for (flag, paths) in [("--empty", &self.empty), ("--omit", &self.omit)] {
            if let Some(path) = self.included.intersection(paths).next() {
                return invalid(format!("{path} has both --upload and {flag}: choose one"));
            }
        }
        let is_ended = |path: &String| self.empty.contains(path) || self.omit.contains(path);
        let uploaded = Vec::from_iter(kept.upload.into_iter().filter(|path| !is_ended(path)));
        self.upload.extend(uploaded);
        (self.omit).extend(
            kept.omit
                .into_iter()
                .filter(|path| !self.included.contains(path)),
        );
        (self.keep, self.accept) = (spellings(&self.keep), spellings(&self.accept));
        // A service that runs has its conditions in a label.
        for key in project.services.keys().filter(|_| deployed.is_empty()) {
            let all = kept.accepted.get(&full_name(project, key)).into_iter();
            let conditions = all.flat_map(|it| it.split(','));
            self.accept
                .extend(conditions.map(|it| format!("{key}:{it}")));
        }
        self.https = super::https::complete(self.https, project, &kept.https)?;
        Ok(self)
    }

    pub(super) fn remember(&self, stack: &mut Stack) {
        let mode = self.mode.unwrap_or(Mode::Auto).name();
        for spec in &mut stack.services {
            spec.labels.insert(PROTECTED.into(), mode.into());
            (spec.labels).extend(
                self.backup_every
                    .clone()
                    .map(|it| (BACKUP_EVERY_LABEL.into(), it)),
            );
            if self.absolute_volumes == Some(true) {
                spec.labels
                    .insert(ABSOLUTE_VOLUMES_LABEL.into(), "true".into());
            }
            for (key, paths) in [(UPLOAD_LABEL, &self.upload), (OMIT_LABEL, &self.omit)] {
                if !paths.is_empty() {
                    let paths = serde_json::json!(paths).to_string();
                    spec.labels.insert(key.into(), paths);
                }
            }
        }
    }
}
