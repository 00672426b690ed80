//! Gives a service the archives of the client's files.

use std::collections::BTreeMap;

use api_types::mount::Mount;
use api_types::secret_or_config::SecretSpec;
use api_types::service::ServiceSpec;
use api_types::stack_record::{RecordedFile, RecordedUpload, TRACKED, UNTRACKED};
use api_types::task::{FileTarget, SecretReference};
use base64::prelude::{BASE64_STANDARD, Engine};
use notation::mounts::{
    ARCHIVE_MODE, KEPT_FILES_LABEL, MAX_ARCHIVE_BYTES, MAX_PACKED_BYTES, WRITABLE_DIRECTORY,
    WRITABLE_FILE,
};

use super::sources::{ABSENT_LABEL, UNTRACKED_LABEL, remember};
use super::{Binds, looks_like_file};
use crate::Warning;
use crate::stack::protect::files::{self, Entry, FileKind, Found, Source, inside};
use crate::stack::protect::losses::{Loss, Upload, lacking, listed};
use crate::stack::protect::places::{BindSource, quoted};
use crate::stack::protect::{Decision, container, names, volumes};
use crate::stack::{Kind, WantedSecretOrConfig, labelled};

/// The files that stay behind, and that a warning names.
const MAX_NAMED: usize = 3;
/// The flags that a message spells out.
const MAX_FLAGS: usize = 32;

/// An archive that is ready to be stored.
#[derive(Clone, Default)]
pub(super) struct Packed {
    /// The name of its secret; empty if it has no entry.
    secret: String,
    files: usize,
    pub(super) mounts: usize,
    pub(super) bytes: usize,
    /// The files in a directory that Git does not track.
    untracked: Vec<String>,
    /// The new files and directories that not all users may read.
    private: Vec<String>,
    /// Whether the swarm supplies some.
    has_kept: bool,
}

fn directory(path: &str, mode: u32) -> Entry {
    Entry {
        path: path.into(),
        kind: FileKind::Directory,
        mode,
        data: Vec::new(),
    }
}

/// The flag once for each path.
fn flags(flag: &str, place: &BindSource, paths: &[String]) -> String {
    let one = |path: &String| format!("{flag} {}", quoted(&inside(&place.shown, path)));
    Vec::from_iter(paths.iter().take(MAX_FLAGS).map(one)).join(" ")
}

fn ensure_none_is_undecided(place: &BindSource, found: &Found) -> Result<(), String> {
    let included = match found.undecided.len() {
        0 => return Ok(()),
        1..=MAX_FLAGS => &found.undecided[..],
        _ => &[String::new()],
    };
    Err(format!(
        "Git does not track {}, which the service would now get: leave that out with `{}`; or include it with `{}`",
        listed(found.undecided.iter().map(|it| inside(&place.shown, it))),
        flags("--omit", place, &found.undecided),
        flags("--upload", place, included)
    ))
}

/// What a row of the table says about the paths of `--omit`.
fn omitted(source: &Source<'_>) -> String {
    match listed(&source.omitted) {
        paths if paths.is_empty() => paths,
        paths => format!("; without {paths}"),
    }
}

/// The files and the empty directories among `entries`.
fn listing(
    source: &Source<'_>,
    entries: &[Entry],
    earlier: Option<&RecordedUpload>,
) -> Vec<RecordedFile> {
    let earlier = earlier.into_iter().flat_map(|it| &it.files);
    let origins = BTreeMap::from_iter(earlier.map(|it| (&it.path, &it.origin)));
    let parents = entries
        .iter()
        .filter_map(|it| Some(it.path.rsplit_once('/')?.0));
    let parents = std::collections::BTreeSet::from_iter(parents.chain([""]));
    let file = |entry: &Entry| match entry.kind {
        FileKind::Directory => (!parents.contains(&*entry.path)).then(|| RecordedFile {
            path: format!("{}/", entry.path),
            ..RecordedFile::default()
        }),
        _ => Some(RecordedFile {
            path: entry.path.clone(),
            origin: match &source.tracked {
                Some(all) if all.contains(&entry.path) => TRACKED.into(),
                Some(_) => UNTRACKED.into(),
                None => origins
                    .get(&entry.path)
                    .map_or_else(String::new, |it| (*it).clone()),
            },
            digest: files::digest(&entry.data),
            mode: entry.mode,
        }),
    };
    entries.iter().filter_map(file).collect()
}

impl Binds<'_, '_> {
    /// Mounts the settings of a writable directory over its volume.
    pub(super) fn mount_settings(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
        root: &BindSource,
    ) -> Result<Packed, String> {
        let (shown, volume) = (&place.shown, root.volume(&self.work.project.name));
        let word = quoted(shown);
        let is_decided = self.may_be_empty(root) || self.may_be_empty(place);
        let earlier = self.earlier(spec, bind, place);
        let source = self.source(place, earlier.as_ref(), self.tracked(place)?)?;
        let (found, has_git) = (source.mixed()?, source.tracked.is_some());
        ensure_none_is_undecided(place, &found)?;
        let was_left = |path: &&String| earlier.as_ref().is_some_and(|it| it.left.contains(path));
        let left = Vec::from_iter(found.left.iter().filter(|it| !was_left(it)).cloned());
        let named = left[..left.len().min(MAX_NAMED)].join(", ");
        let had_git = self
            .work
            .before
            .files
            .iter()
            .any(|it| !it.origin.is_empty());
        let is_kept = self.work.options.keep.contains(shown);
        if !has_git && earlier.as_ref().is_some_and(|it| it.is_partial) && !is_decided && !is_kept {
            return Err(format!(
                "an earlier deploy took the files that Git tracks there: deploy from a checkout; or keep what the swarm has with `--keep {word}`"
            ));
        }
        let is_new = !self.exists(root) && !is_decided;
        let bring = volumes::how_to_bring(self.work, &root.shown, &volume);
        if left.is_empty() || is_decided {
        } else if is_new && !has_git {
            return Err(format!(
                "it has files ({named}), and without Git nothing tells settings from data: add `--upload {word}` for read-only settings, or `--empty {word}` for an empty volume; {bring}"
            ));
        } else if is_new {
            let what = format!(
                "the volume of {shown} would start without the files that Git does not track ({named})"
            );
            let remedies = vec![
                bring,
                format!("for read-only settings, add `--upload {word}`"),
            ];
            (self.work.losses).push(Loss::named(what, remedies, shown.clone()));
        } else if had_git && !has_git && !is_kept {
            return Err(format!(
                "it has new files ({named}), and without Git nothing tells settings from data: include them with `{}`; or leave them out with `{}`",
                flags("--upload", place, &left),
                flags("--omit", place, &left)
            ));
        } else if earlier.as_ref().is_some_and(|it| !it.is_partial) {
            let why = format!(
                "new files in {shown} stay behind ({}): for a read-only setting, add `{}`",
                listed(&left),
                flags("--upload", place, &left[..1])
            );
            self.work.warn(spec, "volumes", why);
        }
        if !found.links.is_empty() {
            let why = format!(
                "the links in {shown} do not travel ({}), unless you add `--upload {word}`",
                listed(&found.links)
            );
            self.work.warn(spec, "volumes", why);
        }
        let is_mounted = |it: &&Entry| it.kind == FileKind::File && it.mode & WRITABLE_FILE == 0;
        let files = found.entries.iter().filter(is_mounted);
        if bind.read_only && files.clone().next().is_some() {
            return Err(format!(
                "Git's files cannot be mounted into a read-only volume: remove `ro`, or add `--upload {word}` if no service writes there"
            ));
        }
        if bind.read_only {
            return Ok(Packed::default());
        }
        let is_listed = earlier.as_ref().is_none_or(|it| !it.is_partial);
        let added = files
            .map(|it| &it.path)
            .filter(|it| !source.uploaded.contains(*it));
        let added = listed(added);
        if self.exists(root) && is_listed && !added.is_empty() {
            let why = format!(
                "files of your checkout hide those with the same names in the volume of {shown} ({added})"
            );
            self.work.warn(spec, "volumes", why);
        }
        // `--empty` has ended an upload of all of it.
        let has_ended = is_decided && !self.exists(root);
        let earlier = if has_ended { None } else { earlier };
        let packed = self.pack(place, &source, earlier, found, None)?;
        let detail = format!(", read-only over the volume{}", omitted(&source));
        self.refer(spec, bind, place, &packed, &detail);
        Ok(packed)
    }

    /// Mounts all of a source. `kind` is `None` if it does not exist.
    pub(super) fn mount_whole(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
        kind: Option<FileKind>,
    ) -> Result<Packed, String> {
        let earlier = self.earlier(spec, bind, place);
        let outside = match kind {
            // That has nothing private. Its first file is asked about.
            Some(FileKind::Directory) if self.checkout.names(&place.path)?.is_empty() => {
                String::new()
            }
            Some(_) => self.ensure_is_inside(place, earlier.as_ref())?,
            None => earlier
                .as_ref()
                .map(|it| it.outside.clone())
                .unwrap_or_default(),
        };
        // A single file is uploaded whatever Git says.
        let tracked = match self.tracked(place) {
            Err(_) if kind == Some(FileKind::File) => Some(Default::default()),
            tracked => tracked?,
        };
        let source = self.source(place, earlier.as_ref(), tracked)?;
        let data = self.roots.iter().filter_map(|it| it.below(place));
        let mut found = source.whole(&Vec::from_iter(
            data.filter(|it| !it.is_empty()).map(str::to_owned),
        ))?;
        ensure_none_is_undecided(place, &found)?;
        let is_file =
            source.uploaded.contains("") || source.tracked.iter().any(|it| it.contains(""));
        let was_directory = self.was_absent(spec, place) && self.had_files(spec, &bind.target);
        let is_file =
            is_file || (looks_like_file(place) && source.uploaded.is_empty() && !was_directory);
        if kind.is_none() && (!is_file || self.may_be_empty(place)) {
            // As Compose would create it.
            found.entries.push(directory("", 0o755));
        }
        let is_gone = kind.is_none() && !self.was_absent(spec, place);
        let is_emptied = kind.is_none() && self.may_be_empty(place);
        let earlier = if is_emptied { None } else { earlier };
        let packed = self.pack(place, &source, earlier, found, Some((outside, is_gone)))?;
        let was = self.work.deployed_mount(spec, &bind.target);
        let mut detail = format!(", read-only{}", was.map(volumes::was).unwrap_or_default());
        detail += &omitted(&source);
        let (destination, _) = self.destination(place)?;
        if destination != place.shown {
            detail += &format!("; from {destination}");
        }
        self.refer(spec, bind, place, &packed, &detail);
        if kind.is_none() && !packed.has_kept {
            remember(spec, ABSENT_LABEL, [place.shown.clone()]);
        }
        if packed.secret.is_empty() {
            self.leave_out(spec, place, "left out, because it does not exist");
        }
        Ok(packed)
    }

    /// For a source that is uploaded whole, `whole` has [`RecordedUpload::outside`], and whether it has vanished.
    fn pack(
        &mut self,
        place: &BindSource,
        source: &Source<'_>,
        before: Option<RecordedUpload>,
        mut found: Found,
        whole: Option<(String, bool)>,
    ) -> Result<Packed, String> {
        if let Some(known) = self.archives.get(&place.path) {
            return Ok(known.clone());
        }
        let (is_whole, (outside, is_gone)) = (whole.is_some(), whole.unwrap_or_default());
        let mut lacks = lacking(source, before.as_ref(), &found, is_gone)?;
        let names_it = |path: &String| self.work.options.keep.contains(&inside(&place.shown, path));
        let is_asked = names_it(&String::new()) || lacks.keys().any(names_it);
        let stored = before
            .as_ref()
            .filter(|it| is_asked && !it.secret.is_empty());
        let is_unlisted = |it: &RecordedUpload| {
            it.is_partial
                && (source.tracked.is_none()
                    || self.may_omit_untracked(place, it)
                    || lacks.keys().any(|path| !source.uploaded.contains(path)))
        };
        let stored = stored.filter(|it| !lacks.is_empty() || (!is_whole && is_unlisted(it)));
        let (mut kept, mut version) = (Vec::new(), None);
        let is_gone = is_gone || (lacks.contains_key("") && source.uploaded.contains(""));
        match stored {
            // The leader cannot add what nobody can name.
            Some(it) if is_gone || is_unlisted(it) => {
                version = Some(it.secret.clone());
                lacks.clear();
                self.work.warnings.extend((!is_gone).then(|| Warning {
                    about: place.shown.clone(),
                    message: "the services keep all of it as it is, because the stack has no record of its files: to change one, deploy from a complete checkout".into(),
                }));
            }
            Some(it) => {
                let lacked = Vec::from_iter(lacks.keys().cloned());
                let files = it.files.iter().filter(|it| !it.path.ends_with('/'));
                kept.extend(files.filter(|it| files::is_within(&it.path, &lacked)));
                lacks.retain(|path, _| {
                    !kept
                        .iter()
                        .any(|it| files::is_within(&it.path, std::slice::from_ref(path)))
                });
            }
            None => {}
        }
        // The checkout may have an empty file or a directory in the place of one that is kept.
        let kept_paths = Vec::from_iter(kept.iter().map(|it| it.path.clone()));
        found
            .entries
            .retain(|it| !files::is_within(&it.path, &kept_paths));
        let mode = if is_whole { 0o755 } else { WRITABLE_DIRECTORY };
        for path in kept.iter().map(|it| &it.path) {
            for parent in path.match_indices('/').map(|(end, _)| &path[..end]) {
                if !found.entries.iter().any(|it| it.path == parent) {
                    found.entries.push(directory(parent, mode));
                }
            }
        }
        let mut files = listing(source, &found.entries, before.as_ref());
        files.retain(|it| {
            !(it.path.ends_with('/') && kept.iter().any(|kept| kept.path.starts_with(&it.path)))
        });
        files.extend(kept.iter().copied().cloned());
        files.sort_by(|a, b| a.path.cmp(&b.path));
        let mut after = RecordedUpload {
            source: place.shown.clone(),
            outside,
            files,
            is_merged: !kept.is_empty(),
            left: std::mem::take(&mut found.left),
            ..RecordedUpload::default()
        };
        // After a rename, the earlier secret has another name.
        let own = before.as_ref().filter(|it| it.source == place.shown);
        let is_same = |it: &&RecordedUpload| {
            let content = |file: &RecordedFile| (file.path.clone(), file.digest.clone(), file.mode);
            !it.is_partial
                && it
                    .files
                    .iter()
                    .map(content)
                    .eq(after.files.iter().map(content))
        };
        if let Some(stored) = stored
            && version.is_some()
        {
            (after.files, after.is_partial, after.is_merged) =
                (stored.files.clone(), stored.is_partial, stored.is_merged);
            after.unlisted = stored.unlisted;
        } else if let Some(own) = own
            .filter(is_same)
            .filter(|it| it.is_merged || after.is_merged)
        {
            (version, after.is_merged) = (Some(own.secret.clone()), own.is_merged);
        }
        let named = after.files.iter().filter(|it| !it.path.ends_with('/'));
        let untracked = named
            .clone()
            .filter(|it| it.origin == UNTRACKED && !it.path.is_empty());
        let is_private = |entry: &&Entry| {
            let mut earlier = before.iter().flat_map(|it| &it.files);
            let is_known = match entry.kind {
                FileKind::Directory => before.is_some(),
                _ => earlier.any(|it| it.path == entry.path && it.mode == entry.mode),
            };
            // The others are created in the volume.
            let is_mounted = entry.mode <= 0o777 && entry.kind != FileKind::Link;
            is_mounted && entry.mode & 0o004 == 0 && !is_known
        };
        let private = found.entries.iter().filter(is_private);
        let mut packed = Packed {
            private: private.map(|it| inside(&place.shown, &it.path)).collect(),
            files: named.count(),
            untracked: untracked.map(|it| it.path.clone()).collect(),
            has_kept: stored.is_some(),
            ..Packed::default()
        };
        packed.mounts = if is_whole { 1 } else { packed.files };
        if !found.entries.is_empty() || packed.has_kept {
            crate::stack::protect::addresses::check_upload(self.work, &place.shown, &found.entries);
            let (data, bytes) = self.checkout.pack(&found.entries)?;
            if data.len() >= MAX_PACKED_BYTES || bytes > MAX_ARCHIVE_BYTES {
                return Err(files::too_large());
            }
            let mut labels = labelled(self.work.project, BTreeMap::new());
            if let Some(stored) = stored
                && version.is_none()
                && !kept.is_empty()
            {
                let list = [&stored.secret]
                    .into_iter()
                    .chain(kept.iter().map(|it| &it.path));
                labels.insert(
                    KEPT_FILES_LABEL.into(),
                    serde_json::json!(Vec::from_iter(list)).to_string(),
                );
            }
            (packed.secret, packed.bytes) = (
                names::files_secret(&self.work.project.name, &place.shown),
                bytes,
            );
            self.secrets.push(WantedSecretOrConfig {
                kind: Kind::Secret,
                spec: SecretSpec {
                    name: packed.secret.clone(),
                    labels,
                    data: BASE64_STANDARD.encode(data),
                    ..SecretSpec::default()
                },
                is_external: false,
                version,
            });
        }
        let lacking = lacks;
        self.work.uploads.push(Upload {
            before,
            after,
            lacking,
        });
        self.archives.insert(place.path.clone(), packed.clone());
        Ok(packed)
    }

    pub(super) fn leave_out(&mut self, spec: &ServiceSpec, place: &BindSource, detail: &str) {
        let row = Decision {
            source: place.shown.clone(),
            kind: "omitted",
            name: place.shown.clone(),
            detail: detail.into(),
            ..Decision::default()
        };
        self.work.decide(spec, row);
    }

    fn refer(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
        packed: &Packed,
        detail: &str,
    ) {
        if packed.secret.is_empty() {
            return;
        }
        let user = container(spec).user.split(':').next();
        if matches!(user, Some("" | "0" | "root")) && !packed.private.is_empty() {
            let why = format!(
                "an upload belongs to the container's user, and others may not read some ({}): if the program starts as root and changes its user, run `chmod o+rX` on them",
                listed(&packed.private)
            );
            self.work.warn(spec, "volumes", why);
        }
        let untracked = packed.untracked.iter();
        remember(
            spec,
            UNTRACKED_LABEL,
            untracked.map(|it| format!("{}/{it}", place.shown)),
        );
        container(spec).secrets.push(SecretReference {
            file: Some(FileTarget {
                name: bind.target.clone(),
                uid: "0".into(),
                gid: "0".into(),
                mode: ARCHIVE_MODE,
            }),
            secret_name: packed.secret.clone(),
            secret_id: String::new(),
        });
        let row = Decision {
            source: place.shown.clone(),
            kind: "files",
            name: packed.secret.clone(),
            detail: match packed.files {
                _ if packed.has_kept => {
                    format!("uploaded files, with those that the swarm keeps{detail}")
                }
                0 => "empty directories".into(),
                1 => format!("1 uploaded file{detail}"),
                count => format!("{count} uploaded files{detail}"),
            },
            ..Decision::default()
        };
        self.work.decide(spec, row);
    }
}
