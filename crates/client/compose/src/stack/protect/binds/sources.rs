//! What Git, the options and the running services say about the source of a bind.

use std::collections::{BTreeMap, BTreeSet};

use api_types::mount::Mount;
use api_types::service::ServiceSpec;
use api_types::stack_record::{RecordedFile, RecordedUpload, TRACKED, UNTRACKED};
use notation::mounts::{ARCHIVE_MODE, WRITABLE_FILE};

use super::Binds;
use crate::stack::protect::files::{Source, inside};
use crate::stack::protect::places::{BindSource, below, quoted, shown_from};
use crate::stack::protect::{mounts, names};
use crate::stack::secrets_and_configs::is_version_of;

/// The label with the uploaded files that another checkout may lack, as a JSON list. It serves stacks without a record.
pub(super) const UNTRACKED_LABEL: &str = "starling.stack.untracked";
/// The label with the read-only sources that did not exist.
pub(super) const ABSENT_LABEL: &str = "starling.stack.absent";
/// The paths in either label. A checkout that lacks untracked files usually lacks all.
const MAX_REMEMBERED: usize = 32;

fn remembered(spec: Option<&ServiceSpec>, label: &str) -> Vec<String> {
    let text = spec.and_then(|it| it.labels.get(label));
    text.and_then(|it| serde_json::from_str(it).ok())
        .unwrap_or_default()
}

pub(super) fn remember(
    spec: &mut ServiceSpec,
    label: &str,
    paths: impl IntoIterator<Item = String>,
) {
    let mut all = remembered(Some(spec), label);
    all.extend(paths);
    all.truncate(MAX_REMEMBERED);
    if !all.is_empty() {
        spec.labels
            .insert(label.into(), serde_json::json!(all).to_string());
    }
}

/// An archive of a running service.
#[derive(Clone, Copy)]
pub(super) struct Running<'a> {
    spec: &'a ServiceSpec,
    target: &'a String,
    secret: &'a String,
}

impl<'a, 'w> Binds<'a, 'w> {
    fn archives(&self) -> impl Iterator<Item = Running<'w>> + use<'w> {
        self.work.facts.deployed.iter().flat_map(|service| {
            let spec = &service.spec;
            let secrets = spec
                .task_template
                .container_spec
                .iter()
                .flat_map(|it| &it.secrets);
            secrets.filter_map(move |it| {
                let file = it.file.as_ref().filter(|file| file.mode == ARCHIVE_MODE)?;
                let (target, secret) = (&file.name, &it.secret_name);
                Some(Running {
                    spec,
                    target,
                    secret,
                })
            })
        })
    }

    /// The archives that the running services have of `place`.
    pub(super) fn running(&self, place: &BindSource) -> Vec<Running<'w>> {
        let first = names::files_secret(&self.work.project.name, &place.shown);
        self.archives()
            .filter(|it| is_version_of(it.secret, &first))
            .collect()
    }

    /// Whether `earlier` may lack an untracked file that the services have. A record lists those first.
    pub(super) fn may_omit_untracked(&self, place: &BindSource, earlier: &RecordedUpload) -> bool {
        let is_full =
            |it: &Running<'_>| remembered(Some(it.spec), UNTRACKED_LABEL).len() == MAX_REMEMBERED;
        earlier.is_partial
            && match earlier.unlisted {
                0 => self.running(place).iter().any(is_full),
                _ => earlier.files.iter().all(|it| it.origin != TRACKED),
            }
    }

    /// Whether a service has been deployed without `place`.
    pub(super) fn was_absent(&self, spec: &ServiceSpec, place: &BindSource) -> bool {
        remembered(self.work.deployed(spec), ABSENT_LABEL).contains(&place.shown)
    }

    /// Whether a source that does not exist is to be uploaded: Git tracks it as a file, or a service has all of it.
    pub(super) fn is_expected(&self, place: &BindSource) -> bool {
        let is_whole = |it: &Running<'_>| {
            !mounts(it.spec)
                .iter()
                .any(|mount| mount.target == *it.target)
                && !remembered(Some(it.spec), ABSENT_LABEL).contains(&place.shown)
        };
        self.running(place).iter().any(is_whole)
            || (self.tracked(place)).is_ok_and(|all| all.is_some_and(|it| it.contains("")))
    }

    /// The files that the services have of `place`, or else this service at the bind's target, as before a rename.
    pub(super) fn earlier(
        &self,
        spec: &ServiceSpec,
        bind: &Mount,
        place: &BindSource,
    ) -> Option<RecordedUpload> {
        let (mut running, recorded) = (self.running(place), &self.work.before.uploads);
        let has_secret = |all: &[Running<'_>], upload: &RecordedUpload| {
            all.iter().any(|it| *it.secret == upload.secret)
        };
        if running.is_empty() {
            let is_there =
                |it: &Running<'_>| it.spec.name == spec.name && *it.target == bind.target;
            running.extend(self.archives().filter(is_there));
            let is_same = |it: &&RecordedUpload| match it.secret.is_empty() {
                true => it.source == place.shown,
                // What was a single file has no counterpart in another source.
                false => {
                    has_secret(&running, it) && it.files.iter().all(|file| !file.path.is_empty())
                }
            };
            let same = recorded.iter().find(is_same).cloned();
            return same.or_else(|| self.reshaped(spec, bind, place));
        }
        if let Some(upload) = recorded.iter().find(|it| has_secret(&running, it)) {
            return Some(upload.clone());
        }
        let newest = running
            .iter()
            .max_by_key(|it| (it.secret.len(), it.secret))?;
        let file = |path: &String| {
            Some(RecordedFile {
                path: below(path, &place.shown)?.into(),
                origin: UNTRACKED.into(),
                ..RecordedFile::default()
            })
        };
        let untracked = remembered(Some(newest.spec), UNTRACKED_LABEL);
        Some(RecordedUpload {
            source: place.shown.clone(),
            secret: newest.secret.clone(),
            files: untracked.iter().filter_map(file).collect(),
            is_partial: true,
            ..RecordedUpload::default()
        })
    }

    /// For a source that is new, the files that the services have by mounts of another shape, and that Git does not track.
    fn reshaped(
        &self,
        spec: &ServiceSpec,
        bind: &Mount,
        place: &BindSource,
    ) -> Option<RecordedUpload> {
        let (mut files, mut renamed) = (BTreeMap::new(), None);
        for old in &self.work.before.uploads {
            if self.sources.contains(&old.source) {
                continue;
            }
            let own = self
                .archives()
                .filter(|it| it.spec.name == spec.name && *it.secret == old.secret);
            let targets = Vec::from_iter(own.map(|it| it.target));
            if targets.is_empty() {
                continue;
            }
            for file in old
                .files
                .iter()
                .filter(|it| it.origin != TRACKED && !it.path.ends_with('/'))
            {
                let on_disk = (inside(&old.source, &file.path), &place.shown);
                let in_task = targets
                    .iter()
                    .map(|it| (inside(it, &file.path), &bind.target));
                let mut places = [on_disk].into_iter().chain(in_task);
                let path = places.find_map(|(path, outer)| Some(below(&path, outer)?.to_owned()));
                files.extend(path.map(|path| {
                    (
                        path.clone(),
                        RecordedFile {
                            path,
                            ..file.clone()
                        },
                    )
                }));
            }
            let tracked = self.tracked(place).ok().flatten().unwrap_or_default();
            if old
                .files
                .iter()
                .any(|it| !it.path.is_empty() && tracked.contains(&it.path))
            {
                renamed.get_or_insert(old);
            }
        }
        let gathered = (!files.is_empty()).then(|| RecordedUpload {
            source: place.shown.clone(),
            files: files.into_values().collect(),
            ..RecordedUpload::default()
        });
        gathered.or(renamed.cloned())
    }

    /// The files at or below `place` that Git tracks, relative to it. `None` without Git.
    pub(super) fn tracked(&self, place: &BindSource) -> Result<Option<BTreeSet<String>>, String> {
        let path = self.checkout.real(&place.path)?;
        Ok(self.checkout.repository()?.map(|it| it.below(&path)))
    }

    pub(super) fn is_data(&self, file: &BindSource) -> Result<bool, String> {
        // Only for a binary file does Git's answer matter.
        let source = self.source(file, None, None)?;
        Ok(source.is_data("")? && self.source(file, None, self.tracked(file)?)?.is_data("")?)
    }

    pub(super) fn source(
        &self,
        place: &BindSource,
        earlier: Option<&RecordedUpload>,
        tracked: Option<BTreeSet<String>>,
    ) -> Result<Source<'a>, String> {
        let (project, options) = (self.work.project, self.work.options);
        let inner = |paths: &BTreeSet<String>| {
            let inner = paths.iter().filter_map(|it| below(it, &place.shown));
            Vec::from_iter(inner.filter(|it| !it.starts_with("..")).map(str::to_owned))
        };
        let mut included = inner(&options.included);
        // Without a record, nothing tells the new files from those that must stay.
        if earlier.is_some_and(|it| it.unlisted == 0 && self.may_omit_untracked(place, it)) {
            included.push(String::new());
        }
        // A user may have restricted the directory or the file, but hardly both.
        let mut umask = 0o077;
        for path in project.files.iter().take(1).chain([&project.directory]) {
            let mode = self.checkout.stat(path, true).ok().flatten().map(|it| it.1);
            umask &= !mode.unwrap_or_default();
        }
        let files = earlier.into_iter().flat_map(|it| &it.files);
        let (path, seeded) = (
            self.checkout.real(&place.path)?,
            files.clone().filter(|it| it.mode & WRITABLE_FILE != 0),
        );
        let mut placeholders = BTreeSet::from_iter(seeded.map(|it| it.path.clone()));
        if let Ok(Some(git)) = self.checkout.repository() {
            let empty = git
                .empty
                .iter()
                .filter_map(|it| below(it, &path).map(str::to_owned));
            let is_setting = |path: &String| {
                let is_listed = |it: &RecordedUpload| {
                    it.is_partial || it.files.iter().any(|it| it.path == *path)
                };
                !placeholders.contains(path) && earlier.is_some_and(is_listed)
            };
            placeholders = empty.filter(|it| !is_setting(it)).collect();
        }
        Ok(Source {
            checkout: self.checkout,
            path,
            placeholders,
            is_later: !self.work.facts.deployed.is_empty(),
            tracked,
            uploaded: files.map(|it| it.path.clone()).collect(),
            included,
            omitted: inner(&options.omit),
            umask,
        })
    }

    /// Where `place` leads, if a link makes that another path, and whether that is outside of the project.
    pub(super) fn destination(&self, place: &BindSource) -> Result<(String, bool), String> {
        let directory = self.checkout.real(&self.work.project.directory)?;
        let path = self.checkout.real(&place.path)?;
        let is_link =
            shown_from(&directory, &path) != shown_from(&self.work.project.directory, &place.path);
        let is_outside = match self.checkout.repository() {
            Ok(Some(git)) => below(&path, &git.root).is_none(),
            Err(_) => below(&path, &directory).is_none(),
            // Nothing says where the project begins.
            Ok(None) => {
                below(&path, &directory).is_none() && (is_link || !place.shown.starts_with('.'))
            }
        };
        let shown = if is_link {
            shown_from(&directory, &path)
        } else {
            place.shown.clone()
        };
        Ok((shown, is_outside || path.split('/').any(|it| it == ".git")))
    }

    /// Whoever writes the files must not choose which of the client's other files a service gets. Returns the value of
    /// [`RecordedUpload::outside`].
    pub(super) fn ensure_is_inside(
        &self,
        place: &BindSource,
        earlier: Option<&RecordedUpload>,
    ) -> Result<String, String> {
        let (destination, is_outside) = self.destination(place)?;
        if !is_outside || !place.is_local() {
            return Ok(String::new());
        }
        let is_known = earlier.is_some_and(|it| {
            it.source == place.shown
                && (it.outside == destination || self.work.facts.swarm.record.is_none())
        });
        if is_known || self.work.options.included.contains(&place.shown) {
            return Ok(destination);
        }
        let word = quoted(&place.shown);
        let what = match destination == place.shown {
            true => "it is".into(),
            false => format!("it leads to {destination}, which is"),
        };
        Err(format!(
            "{what} not among the project's files: include it with `--upload {word}`; or leave it out with `--omit {word}`"
        ))
    }
}
