//! The options of a deploy, and the labels in which a stack remembers them.

use std::collections::BTreeSet;

use api_types::service::Service;
pub use notation::mounts::PROTECTED_LABEL as PROTECTED;

use super::places::Places;
use super::{Https, invalid};
use crate::stack::Stack;
use crate::{Error, Project};

/// The label with the paths of `--upload`, as a JSON list.
const UPLOAD: &str = "starling.stack.upload";

/// Which standbys a protected stack gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Synchronous ones, unless the hosts are far apart.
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
    /// `--https`.
    pub https: Vec<Https>,
    /// `--upload`: the directories that are settings although they are mounted writable.
    pub upload: BTreeSet<String>,
    /// `--empty`: the paths and volumes that may start without data.
    pub empty: BTreeSet<String>,
}

impl Options {
    /// Adds what the deployed services remember, and gives the paths one spelling.
    ///
    /// # Errors
    /// Fails if a flag names nothing in the files, or needs `--protect`.
    pub fn complete(
        mut self,
        project: &Project,
        stack: &Stack,
        deployed: &[Service],
    ) -> Result<Options, Error> {
        let is_wanted = |it: &&Service| stack.services.iter().any(|new| new.name == it.spec.name);
        let mut services = Vec::from_iter(deployed.iter().filter(is_wanted));
        // A service that has left the files keeps the labels of an earlier deploy.
        if services.is_empty() {
            services.extend(deployed);
        }
        let label = |key| services.iter().find_map(|it| it.spec.labels.get(key));
        let remembered = label(PROTECTED).map(|text| Mode::parse(text).unwrap_or(Mode::Auto));
        self.mode = self.mode.or(remembered).filter(|it| *it != Mode::Off);
        if self.mode.is_none() && !(self.upload.is_empty() && self.empty.is_empty()) {
            return invalid("--upload and --empty need --protect".into());
        }
        let places = Places::of(project);
        let spelled = |flag: &str, path: &String| match places.find(path) {
            Some(shown) => Ok(shown),
            None if flag == "--empty"
                && (path.starts_with(&format!("{}_", stack.name))
                    || project.volumes.values().any(|it| it.name == *path)) =>
            {
                Ok(path.clone())
            }
            None => invalid(format!(
                "{flag} {path}: no service mounts that path; write it as in the file"
            )),
        };
        let all = |flag, paths: &BTreeSet<String>| -> Result<BTreeSet<String>, Error> {
            paths.iter().map(|path| spelled(flag, path)).collect()
        };
        (self.upload, self.empty) = (all("--upload", &self.upload)?, all("--empty", &self.empty)?);
        if let Some(path) = self.upload.intersection(&self.empty).next() {
            return invalid(format!("{path} has both --upload and --empty: choose one"));
        }
        let uploaded =
            label(UPLOAD).and_then(|text| serde_json::from_str::<Vec<String>>(text).ok());
        let uploaded = uploaded.into_iter().flatten();
        (self.upload).extend(uploaded.filter(|path| !self.empty.contains(path)));
        self.https = super::https::complete(self.https, project, deployed)?;
        Ok(self)
    }

    pub(super) fn remember(&self, stack: &mut Stack) {
        let mode = self.mode.unwrap_or(Mode::Auto).name();
        for spec in &mut stack.services {
            spec.labels.insert(PROTECTED.into(), mode.into());
            if !self.upload.is_empty() {
                let paths = serde_json::json!(self.upload).to_string();
                spec.labels.insert(UPLOAD.into(), paths);
            }
        }
    }
}
