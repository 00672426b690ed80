//! Replaces the binds of the client's paths: settings travel as archives, and directories of data become volumes.

mod sources;
mod uploads;

use std::collections::{BTreeMap, BTreeSet};

use api_types::mount::{Mount, VolumeOptions};
use api_types::service::ServiceSpec;
use notation::mounts::{
    ARCHIVE_MODE, DIRECTORY_LABEL, DISPOSABLE_MOUNTS_LABEL, MAX_ARCHIVE_MOUNTS,
    MAX_TASK_ARCHIVE_BYTES, SHARED_MOUNTS_LABEL, has_user_files,
};

use super::files::{self, Checkout, FileKind};
use super::places::{BindSource, Places, quoted};
use super::{Decision, Work, container, is_listed, mounts, names, volumes};
use crate::Warning;
use crate::paths::join;
use crate::stack::{Stack, WantedSecretOrConfig, labelled};
use uploads::Packed;

struct Binds<'a, 'w> {
    work: &'a mut Work<'w>,
    checkout: &'a dyn Checkout,
    /// The sources of all binds, as they are shown.
    sources: BTreeSet<String>,
    /// The directories that are volumes.
    roots: BTreeSet<BindSource>,
    /// By the source's path. Many services may mount it.
    archives: BTreeMap<String, Packed>,
    secrets: Vec<WantedSecretOrConfig>,
}

pub(super) fn convert(work: &mut Work<'_>, stack: &mut Stack, checkout: &dyn Checkout) {
    let places = Places::of(work.project);
    let all = stack
        .services
        .iter()
        .flat_map(mounts)
        .filter(|it| it.kind == "bind");
    let mut binds = Binds {
        sources: all.map(|it| places.get(&it.source).shown).collect(),
        work,
        checkout,
        roots: BTreeSet::new(),
        archives: BTreeMap::new(),
        secrets: Vec::new(),
    };
    binds.find_roots(stack, &places);
    for spec in &mut stack.services {
        let (mut bytes, mut count) = (0, 0);
        for mount in std::mem::take(&mut container(spec).mounts) {
            let place = places.get(&mount.source);
            if !is_converted(spec, &mount, &place) {
                binds.keep(spec, mount);
                continue;
            }
            match binds.convert(spec, mount, &place) {
                Ok(packed) => (bytes, count) = (bytes + packed.bytes, count + packed.mounts),
                Err(why) => (binds.work).refuse(spec, "volumes", format!("{}: {why}", place.shown)),
            }
        }
        if bytes > MAX_TASK_ARCHIVE_BYTES || count > MAX_ARCHIVE_MOUNTS {
            let why = format!(
                "its files exceed {} MiB or {MAX_ARCHIVE_MOUNTS} mounts: copy some into the image",
                MAX_TASK_ARCHIVE_BYTES >> 20
            );
            binds.work.refuse(spec, "volumes", why);
        }
    }
    let is_unasked =
        |it: &&BindSource| !(it.is_local() || binds.exists(it) || binds.may_be_empty(it));
    let unasked = Vec::from_iter(binds.roots.iter().filter(is_unasked).map(|it| Warning {
        about: format!("stack {}", stack.name),
        message: format!(
            "the volume of {} starts empty, without what a host has there: to bring data along, first run `starling migrate --from ssh://HOST {}`",
            it.shown, stack.name
        ),
    }));
    let secrets = binds.secrets;
    work.warnings.extend(unasked);
    stack.secrets_and_configs.extend(secrets);
}

/// Whether a mount is a bind whose files must reach every host.
fn is_converted(spec: &ServiceSpec, mount: &Mount, place: &BindSource) -> bool {
    let is_disposable = is_listed(spec, DISPOSABLE_MOUNTS_LABEL, mount);
    mount.kind == "bind"
        && !is_listed(spec, SHARED_MOUNTS_LABEL, mount)
        && (place.is_local() || (has_user_files(&place.path) && !is_disposable))
}

/// Whether a path that does not exist is probably meant to be a file.
fn looks_like_file(place: &BindSource) -> bool {
    has_name_of_file(&place.path)
}

fn has_name_of_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    let ending = name.rsplit_once('.').filter(|(stem, _)| !stem.is_empty());
    let is_word = |it: &str| it != "d" && it.len() <= 5 && it.starts_with(char::is_alphabetic);
    name == ".env" || name.ends_with("file") || ending.is_some_and(|(_, it)| is_word(it))
}

/// How the usual files without an extension end.
#[rustfmt::skip]
const FILE_ENDINGS: [&str; 12] = [
    "passwd", "password", "shadow", "authorized_keys", "hosts", "crontab", "_key", "_rsa", "_ecdsa", "_ed25519", "token", "LICENSE",
];

/// Also takes names such as `db.sqlite3` and `.htpasswd`, for where a wrong "yes" only asks for `--empty`.
fn may_name_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    has_name_of_file(path)
        || FILE_ENDINGS.iter().any(|it| name.ends_with(it))
        || name
            .rsplit_once('.')
            .is_some_and(|(stem, ending)| match stem {
                "" => ending.starts_with("ht") || ending.ends_with("rc"),
                _ => ending != "d" && ending.starts_with(char::is_alphabetic),
            })
}

impl Binds<'_, '_> {
    fn kind(&self, place: &BindSource) -> Result<Option<FileKind>, String> {
        Ok(self.checkout.stat(&place.path, true)?.map(|(kind, _)| kind))
    }

    fn may_be_empty(&self, place: &BindSource) -> bool {
        self.work.options.empty.contains(&place.shown)
    }

    /// Whether a path of the hosts, which the client cannot see, may be a file. A volume would give the service a directory.
    fn may_be_file(&self, mount: &Mount, place: &BindSource) -> bool {
        let is_program = ["/bin", "/sbin"].map(|it| join(&place.path, "..").ends_with(it));
        !self.may_be_empty(place)
            && (may_name_file(&place.path)
                || may_name_file(&mount.target)
                || is_program.contains(&true)
                || self.kind(place) == Ok(Some(FileKind::File)))
    }

    /// Whether the running service has an archive at `target`.
    fn had_files(&self, spec: &ServiceSpec, target: &str) -> bool {
        let containers = self.work.deployed(spec).into_iter();
        let containers = containers.flat_map(|it| &it.task_template.container_spec);
        let mut files = containers
            .flat_map(|it| &it.secrets)
            .flat_map(|it| &it.file);
        files.any(|it| it.mode == ARCHIVE_MODE && it.name == target)
    }

    /// A volume that exists keeps its directory. Of the other writable directories, the outermost ones get a volume.
    fn find_roots(&mut self, stack: &Stack, places: &Places<'_>) {
        let mut new = BTreeSet::new();
        for spec in &stack.services {
            for mount in mounts(spec) {
                let place = places.get(&mount.source);
                let options = self.work.options;
                let is_decided =
                    [&options.upload, &options.omit].map(|it| it.contains(&place.shown));
                if !is_converted(spec, mount, &place) || is_decided.contains(&true) {
                    continue;
                }
                let exists =
                    |it: &BindSource| self.work.known.contains_key(&it.volume(&stack.name));
                // `--empty` has once taken a file for a directory.
                let is_file = self.kind(&place) == Ok(Some(FileKind::File));
                let outwards = place
                    .outwards()
                    .skip(usize::from(is_file && place.is_local()));
                self.roots.extend(outwards.filter(exists));
                let is_written = !mount.read_only || self.has_disabled_writer(&place);
                let is_data = match self.kind(&place) {
                    _ if !place.is_local() => {
                        self.may_be_empty(&place)
                            || (options.absolute_volumes == Some(true)
                                && !self.may_be_file(mount, &place))
                    }
                    Ok(Some(kind)) => kind == FileKind::Directory,
                    Ok(None) => {
                        self.may_be_empty(&place)
                            || !(looks_like_file(&place) || self.is_expected(&place))
                    }
                    Err(_) => false,
                };
                new.extend((is_data && is_written).then_some(place));
            }
        }
        // Outer directories come first.
        for place in new {
            if self.root_of(&place).is_none() {
                self.roots.insert(place);
            }
        }
    }

    /// Whether a service that profiles leave out writes to a directory, in which Git tracks no settings.
    fn has_disabled_writer(&self, place: &BindSource) -> bool {
        let mut mounts = self
            .work
            .project
            .disabled
            .values()
            .flat_map(|it| &it.volumes);
        let is_setting = |path: &String| !files::is_placeholder(path);
        mounts.any(|it| it.source == place.path && !it.read_only)
            && !self
                .tracked(place)
                .is_ok_and(|all| all.iter().flatten().any(is_setting))
    }

    fn root_of(&self, place: &BindSource) -> Option<BindSource> {
        let mut innermost_first = self.roots.iter().rev();
        innermost_first
            .find(|it| place.below(it).is_some())
            .cloned()
    }

    fn keep(&mut self, spec: &mut ServiceSpec, mount: Mount) {
        if mount.kind == "bind" && mount.source.ends_with("/docker.sock") {
            let why = "through the socket, it sees only the containers of its own host: a proxy that finds services that way needs its provider for swarms, or use --https or --traefik-routes instead";
            self.work.warn(spec, "volumes", why.into());
        } else if mount.kind == "bind" && has_user_files(&mount.source) {
            let row = Decision {
                source: mount.source.clone(),
                kind: "bind",
                name: mount.source.clone(),
                detail: "stays a bind, which each host must have".into(),
                ..Decision::default()
            };
            self.work.decide(spec, row);
        }
        container(spec).mounts.push(mount);
    }

    fn convert(
        &mut self,
        spec: &mut ServiceSpec,
        mount: Mount,
        place: &BindSource,
    ) -> Result<Packed, String> {
        let (shown, target) = (&place.shown, &mount.target);
        let word = quoted(shown);
        if self.work.options.omit.contains(shown) {
            self.leave_out(spec, place, "left out, as --omit has said");
            return Ok(Packed::default());
        }
        let is_uploaded = self.work.options.upload.contains(shown);
        let root = if is_uploaded {
            None
        } else {
            self.root_of(place)
        };
        if !place.is_local() && !is_uploaded {
            let may_be_file = self.may_be_file(&mount, place);
            match root {
                Some(root) if self.exists(&root) => {
                    self.mount_volume(spec, &mount, place, &root)?
                }
                // A missing part of a volume becomes a directory.
                Some(root) if may_be_file && root != *place && !self.may_be_empty(&root) => {
                    return Err(format!(
                        "it may be a file, which the new volume of {} lacks. To upload it from this computer, read-only, add `--upload {word}`; if it is a directory, add `--empty {word}`",
                        root.shown
                    ));
                }
                Some(root) => self.mount_volume(spec, &mount, place, &root)?,
                None if mount.read_only => {
                    self.keep(spec, mount.clone());
                    self.mount_inner(spec, &mount, place)?;
                }
                None if may_be_file => {
                    return Err(format!(
                        "each host would have its own file there. To upload it from this computer, read-only, add `--upload {word}`; if each host has it, write `ro`; if it is a directory, add `--empty {word}` for a new volume"
                    ));
                }
                None => {
                    // All services that share the path must get the same volume.
                    let key = names::encoded(shown.rsplit('/').next().unwrap_or_default());
                    return Err(format!(
                        "each host would have its own files there. Write `{key}-data:{target}` and declare that volume, or add `--empty {word}` for a new volume, or `--absolute-volumes` for one at each such path; if all hosts share the path, write `{SHARED_MOUNTS_LABEL}: {target}` below deploy.labels"
                    ));
                }
            }
            return Ok(Packed::default());
        }
        let (kind, may_be_empty) = (self.kind(place)?, self.may_be_empty(place));
        let had_files = self.had_files(spec, target);
        let had_volume =
            (self.work.deployed_mount(spec, target)).is_some_and(|it| it.kind == "volume");
        let is_expected = kind.is_none() && !may_be_empty && self.is_expected(place);
        let is_file = kind == Some(FileKind::File);
        let is_data = is_file
            && (!mount.read_only || root.is_some())
            && !is_uploaded
            && !(had_files && root.is_none())
            && self.is_data(place)?;
        let is_missing_file =
            kind.is_none() && (is_uploaded || looks_like_file(place)) && !may_be_empty;
        // A file is a part of a volume only if that has it already, since a missing subpath becomes a directory.
        let is_part = |root: &BindSource| match is_file {
            true => had_volume || (is_data && self.exists(root)),
            false => !is_expected && (!is_missing_file || self.exists(root)),
        };
        if let Some(root) = root.filter(is_part) {
            // Without a complete record, nothing tells which of its files would stay behind.
            let is_known = self
                .earlier(spec, &mount, place)
                .is_some_and(|it| !it.is_partial);
            let is_known = is_known && !is_file && self.tracked(place)?.is_some();
            if had_files && !had_volume && !may_be_empty && !is_known {
                return Err(format!(
                    "the service has it read-only from an earlier deploy, and would now get a volume: add `--upload {word}` to keep that, or `--empty {word}`"
                ));
            }
            if super::places::below(&self.work.project.directory, &root.path)
                .is_some_and(|it| !it.is_empty())
            {
                return Err("it has the project's own directory, whose name differs between checkouts: mount the directories of data instead".into());
            }
            self.mount_volume(spec, &mount, place, &root)?;
            return match kind {
                Some(FileKind::Directory) | None => self.mount_settings(spec, &mount, place, &root),
                _ => Ok(Packed::default()),
            };
        }
        if is_missing_file && !is_expected && !self.was_absent(spec, place) {
            return Err(format!(
                "it does not exist: create it, or leave the mount out with `--omit {word}`; only if it is a directory, add `--empty {word}`"
            ));
        }
        if is_data {
            return Err(format!(
                "it looks like data, and a single file cannot be a volume: mount a directory at {} instead, or add `--upload {word}` if the service only reads it",
                join(target, "..")
            ));
        }
        let packed = self.mount_whole(spec, &mount, place, kind)?;
        self.mount_inner(spec, &mount, place)?;
        Ok(packed)
    }

    fn exists(&self, root: &BindSource) -> bool {
        (self.work.known).contains_key(&root.volume(&self.work.project.name))
    }

    /// Mounts `place` as a part of the volume of `root`.
    fn mount_volume(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
        root: &BindSource,
    ) -> Result<(), String> {
        let labels = [(DIRECTORY_LABEL.to_owned(), root.shown.clone())];
        let mount = Mount {
            kind: "volume".into(),
            source: root.volume(&self.work.project.name),
            target: bind.target.clone(),
            read_only: bind.read_only,
            volume_options: Some(VolumeOptions {
                // A bind hides what the image has there.
                no_copy: true,
                labels: labelled(self.work.project, labels.into()),
                subpath: place.below(root).unwrap_or_default().into(),
                driver_config: None,
            }),
            ..Mount::default()
        };
        volumes::add(self.work, spec, mount, &root.shown);
        self.mount_inner(spec, bind, place)
    }

    /// Mounts the volumes of the directories inside of `place`, where the bind showed those.
    fn mount_inner(
        &mut self,
        spec: &mut ServiceSpec,
        bind: &Mount,
        place: &BindSource,
    ) -> Result<(), String> {
        let project = self.work.project;
        let written = &project.services[super::key_of(project, spec)].volumes;
        for root in &self.roots.clone() {
            let Some(rest) = root.below(place).filter(|it| !it.is_empty()) else {
                continue;
            };
            let target = join(&bind.target, rest);
            let is_mounted = mounts(spec).iter().any(|it| it.target == target);
            if !is_mounted && !written.iter().any(|it| it.target == target) {
                let inner = Mount {
                    target,
                    ..bind.clone()
                };
                self.mount_volume(spec, &inner, root, root)?;
            }
        }
        Ok(())
    }
}
