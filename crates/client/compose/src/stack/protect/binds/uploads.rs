//! Gives a service the archives of the client's files.

use std::collections::BTreeMap;

use api_types::mount::Mount;
use api_types::secret_or_config::SecretSpec;
use api_types::service::ServiceSpec;
use api_types::task::{FileTarget, SecretReference};
use base64::prelude::{BASE64_STANDARD, Engine};
use notation::mounts::{ARCHIVE_MODE, MAX_ARCHIVE_BYTES, MAX_PACKED_BYTES};

use super::Binds;
use crate::stack::protect::files::{self, Entry, FileKind};
use crate::stack::protect::places::{BindSource, below, quoted};
use crate::stack::protect::{Decision, container, names, volumes};
use crate::stack::{Kind, WantedSecretOrConfig, labelled};

/// The label with the uploaded files that another checkout may lack, as a JSON list.
const UNTRACKED: &str = "starling.stack.untracked";
/// The label with the read-only directories that did not exist.
const ABSENT: &str = "starling.stack.absent";
/// The paths in either label. A checkout that lacks untracked files usually lacks all.
const MAX_REMEMBERED: usize = 32;

/// An archive that is ready to be stored.
#[derive(Clone, Default)]
pub(super) struct Packed {
    /// The name of its secret; empty if it has no entry.
    secret: String,
    files: usize,
    pub(super) mounts: usize,
    pub(super) bytes: usize,
    /// The files that a message names.
    first: Vec<String>,
    /// Those in a directory that Git does not track.
    untracked: Vec<String>,
}

fn remembered(spec: Option<&ServiceSpec>, label: &str) -> Vec<String> {
    let text = spec.and_then(|it| it.labels.get(label));
    text.and_then(|it| serde_json::from_str(it).ok())
        .unwrap_or_default()
}

fn remember(spec: &mut ServiceSpec, label: &str, paths: impl IntoIterator<Item = String>) {
    let mut all = remembered(Some(spec), label);
    all.extend(paths);
    all.truncate(MAX_REMEMBERED);
    if !all.is_empty() {
        spec.labels
            .insert(label.into(), serde_json::json!(all).to_string());
    }
}

impl Binds<'_, '_> {
    pub(super) fn was_absent(&self, spec: &ServiceSpec, place: &BindSource) -> bool {
        remembered(self.work.deployed(spec), ABSENT).contains(&place.shown)
    }

    /// Fails if this checkout lacks files that an earlier deploy has uploaded, and that no commit can have removed.
    pub(super) fn ensure_none_is_gone(
        &self,
        spec: &ServiceSpec,
        place: &BindSource,
        is_gone: bool,
    ) -> Result<(), String> {
        let mut gone = (is_gone && !self.was_absent(spec, place)).then(|| "it".to_owned());
        for path in remembered(self.work.deployed(spec), UNTRACKED) {
            if let Some(rest) = below(&path, &place.shown)
                && self
                    .checkout
                    .stat(&crate::paths::join(&place.path, rest), false)?
                    .is_none()
            {
                gone.get_or_insert(path);
            }
        }
        gone.map_or(Ok(()), |path| Err(format!(
            "{path} does not exist here, but the service has that from an earlier deploy: bring it back, or add `--empty {}`",
            quoted(&place.shown)
        )))
    }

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
        let is_new = !self.exists(root) && !is_decided;
        let tracked = self.checkout.tracked(&place.path);
        if tracked.is_none() && self.had_files(spec, &bind.target) && !is_decided {
            return Err(
                "an earlier deploy took the files that Git tracks there: deploy from a checkout"
                    .into(),
            );
        }
        let found = files::mixed(
            self.checkout,
            &place.path,
            &tracked.clone().unwrap_or_default(),
        )?;
        if is_new && !found.left.is_empty() {
            let left = found.left.join(", ");
            let bring = volumes::how_to_bring(self.work, &root.shown, &volume);
            if tracked.is_none() {
                return Err(format!(
                    "it has files ({left}), and without Git nothing tells settings from data: add `--upload {word}` for read-only settings, or `--empty {word}` for an empty volume; {bring}"
                ));
            }
            let why = format!(
                "the volume of {shown} starts without the files that Git does not track ({left}): {bring}; for read-only settings, add `--upload {word}`"
            );
            self.work.warn(spec, "volumes", why);
        }
        if !found.links.is_empty() {
            let why = format!(
                "the links in {shown} do not travel ({}), unless you add `--upload {word}`",
                found.links.join(", ")
            );
            self.work.warn(spec, "volumes", why);
        }
        let has_files = found.entries.iter().any(|it| it.kind == FileKind::File);
        if bind.read_only && has_files {
            return Err(format!(
                "Git's files cannot be mounted into a read-only volume: remove `ro`, or add `--upload {word}` if no service writes there"
            ));
        }
        if bind.read_only {
            return Ok(Packed::default());
        }
        let packed = self.pack(place, false, || Ok(found.entries))?;
        if self.exists(root) && has_files && !self.had_files(spec, &bind.target) {
            let why = format!(
                "files of your checkout hide those with the same names in the volume of {shown} ({})",
                packed.first.join(", ")
            );
            self.work.warn(spec, "volumes", why);
        }
        self.refer(spec, bind, place, &packed, ", read-only over the volume");
        Ok(packed)
    }

    pub(super) fn mount_whole(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
        exists: bool,
    ) -> Result<Packed, String> {
        let (checkout, roots) = (self.checkout, self.roots.clone());
        let packed = self.pack(place, true, || match exists {
            true => files::whole(
                checkout,
                &place.path,
                &Vec::from_iter(roots.iter().map(|it| &*it.path)),
            ),
            // As Compose would create it.
            false => Ok(vec![Entry {
                path: String::new(),
                kind: FileKind::Directory,
                mode: 0o755,
                data: Vec::new(),
            }]),
        })?;
        let was = self
            .work
            .deployed_mount(spec, &bind.target)
            .map(volumes::was);
        let detail = format!(", read-only{}", was.unwrap_or_default());
        self.refer(spec, bind, place, &packed, &detail);
        if !exists {
            remember(spec, ABSENT, [place.shown.clone()]);
        }
        Ok(packed)
    }

    fn pack(
        &mut self,
        place: &BindSource,
        is_whole: bool,
        read: impl FnOnce() -> Result<Vec<Entry>, String>,
    ) -> Result<Packed, String> {
        if let Some(known) = self.archives.get(&place.path) {
            return known.clone();
        }
        let packed = read().and_then(|entries| {
            if entries.is_empty() {
                return Ok(Packed::default());
            }
            let (data, bytes) = self.checkout.pack(&entries)?;
            if data.len() > MAX_PACKED_BYTES || bytes > MAX_ARCHIVE_BYTES {
                return Err(files::too_large());
            }
            let secret = names::files_secret(&self.work.project.name, &place.shown);
            self.secrets.push(WantedSecretOrConfig {
                kind: Kind::Secret,
                spec: SecretSpec {
                    name: secret.clone(),
                    labels: labelled(self.work.project, BTreeMap::new()),
                    data: BASE64_STANDARD.encode(data),
                    ..SecretSpec::default()
                },
                is_external: false,
            });
            let files = entries
                .iter()
                .filter(|it| it.kind != FileKind::Directory)
                .count();
            let tracked = self.checkout.tracked(&place.path);
            let named = entries
                .iter()
                .filter(|it| it.kind == FileKind::File && !it.path.is_empty());
            let (mut first, untracked): (Vec<_>, Vec<_>) = (named.map(|it| it.path.clone()))
                .partition(|path| tracked.as_ref().is_none_or(|all| all.contains(path)));
            first.splice(..0, untracked.iter().cloned());
            first.truncate(files::MAX_NAMED);
            let mounts = if is_whole { 1 } else { files };
            Ok(Packed {
                secret,
                files,
                mounts,
                bytes,
                first,
                untracked,
            })
        });
        self.archives.insert(place.path.clone(), packed.clone());
        packed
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
        let untracked = packed.untracked.iter();
        remember(
            spec,
            UNTRACKED,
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
                0 => "empty directories".into(),
                1 => format!("1 uploaded file{detail}"),
                count => format!("{count} uploaded files{detail}"),
            },
            ..Decision::default()
        };
        self.work.decide(spec, row);
    }
}
