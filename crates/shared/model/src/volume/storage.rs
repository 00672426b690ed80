//! Where the data of a mount is, and so whether a task would miss it on another host.

use crate::Labels;
use crate::container::{Mount, MountKind};
use notation::mounts::{DIRECTORY_LABEL, VolumeMount, has_user_files};
pub use notation::mounts::{DISPOSABLE_MOUNTS_LABEL, SHARED_MOUNTS_LABEL, Storage};
use std::collections::BTreeSet;

/// What the labels of a service say about its mounts.
#[derive(Debug)]
pub struct Declared<'a> {
    shared: BTreeSet<&'a str>,
    disposable: BTreeSet<&'a str>,
}

impl<'a> Declared<'a> {
    /// Reads [`SHARED_MOUNTS_LABEL`] and [`DISPOSABLE_MOUNTS_LABEL`]. Any text is valid, because earlier releases stored any.
    pub fn of(labels: &'a Labels) -> Declared<'a> {
        let targets = |label: &str| {
            let all = labels.get(label).into_iter().flat_map(|it| it.split(','));
            BTreeSet::from_iter(all.map(|it| it.trim().trim_end_matches('/')))
        };
        Declared {
            shared: targets(SHARED_MOUNTS_LABEL),
            disposable: targets(DISPOSABLE_MOUNTS_LABEL),
        }
    }

    /// A listed path that is the target of none of `mounts`.
    pub fn unmatched(&self, mounts: &[Mount]) -> Option<&'a str> {
        let targets = BTreeSet::from_iter(mounts.iter().map(|it| it.target.trim_end_matches('/')));
        let mut all = self.shared.union(&self.disposable).copied();
        all.find(|path| !path.is_empty() && !targets.contains(path))
    }

    /// Where the files of a mount of the service are.
    pub fn storage(&self, mount: &Mount, is_global: bool) -> Storage {
        let target = mount.target.trim_end_matches('/');
        let volume = mount.volume();
        let is_scratch = matches!(mount.kind, MountKind::Tmpfs(_))
            || volume.is_some_and(VolumeMount::is_scratch);
        if is_scratch || self.disposable.contains(target) {
            return Storage::Nothing;
        }
        if self.shared.contains(target) {
            return Storage::Shared;
        }
        match volume.map(VolumeMount::storage) {
            Some(Storage::Claimable) if is_global => Storage::Host,
            Some(storage) => storage,
            None if has_user_files(&mount.source) => Storage::Host,
            None => Storage::Nothing,
        }
    }
}

impl Mount {
    /// `None` for a bind or a tmpfs.
    pub(crate) fn volume(&self) -> Option<VolumeMount<'_>> {
        let MountKind::Volume(options) = &self.kind else {
            return None;
        };
        let driver = options.as_ref().and_then(|it| it.driver.as_ref());
        Some(VolumeMount {
            name: &self.source,
            driver: driver.map_or("", |it| &it.name),
            options: driver.map(|it| &it.options),
            labels: options.as_ref().map(|it| &it.labels),
        })
    }

    /// An option of a volume's driver; empty without it.
    pub fn option(&self, name: &str) -> &str {
        self.volume().map_or("", |volume| volume.option(name))
    }

    /// Whether it is a volume in the place of a project's directory.
    pub fn replaces_directory(&self) -> bool {
        matches!(&self.kind, MountKind::Volume(Some(options)) if options.labels.contains_key(DIRECTORY_LABEL))
    }

    /// Whether it is a volume whose options bind a path of the host.
    pub fn is_bound_volume(&self) -> bool {
        self.volume().is_some_and(VolumeMount::is_bound)
    }

    /// The path that the host must have: the source of a bind, or the device of a volume.
    pub fn host_path(&self) -> Option<&str> {
        match self.kind {
            MountKind::Bind(_) => Some(&self.source),
            _ => self.volume()?.host_path(),
        }
    }

    /// What a message calls its files.
    pub fn place(&self) -> &str {
        self.host_path().unwrap_or(&self.source)
    }

    /// How to keep the data of a mount with [`Storage::Host`] from being left behind.
    pub fn how_to_keep(&self, service: &str) -> String {
        let target = &self.target;
        format!(
            "give service {service} a plain named volume at {target}, or mount it read-only; or label the service {SHARED_MOUNTS_LABEL}={target} if all hosts share the files, or {DISPOSABLE_MOUNTS_LABEL}={target}"
        )
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::Driver;
    use crate::container::VolumeOptions;
    use crate::volume::claim::CLAIM_LABEL;

    fn mount(kind: MountKind, source: &str) -> Mount {
        Mount {
            kind,
            source: source.into(),
            target: "/t/".into(),
            read_only: false,
            consistency: String::new(),
        }
    }

    pub(crate) fn with_options(kind: &str, flags: &str, device: &str) -> Mount {
        let options = [("type", kind), ("o", flags), ("device", device)];
        let driver = Some(Driver {
            name: String::new(),
            options: options.map(|(key, it)| (key.into(), it.into())).into(),
        });
        let options = VolumeOptions {
            driver,
            ..VolumeOptions::default()
        };
        mount(MountKind::Volume(Some(options)), "files")
    }

    #[test]
    fn data_counts_however_it_is_mounted() {
        use Storage::*;
        let bind = |source| mount(MountKind::Bind(None), source);
        let volume = |source| mount(MountKind::Volume(None), source);
        let cache = VolumeOptions {
            labels: [(CLAIM_LABEL.into(), "false".into())].into(),
            ..VolumeOptions::default()
        };
        let none = Labels::new();
        for (mount, expected) in [
            (bind("/srv/db"), Host),
            (bind("/etc/letsencrypt"), Host),
            (bind("/var/lib/docker/volumes/db/_data"), Host),
            (bind("/running"), Host),
            (bind("/run/media/disk"), Host),
            (bind("/run/../srv"), Host),
            (bind("/srv/app.sock"), Nothing),
            (bind("/var/run/docker.sock"), Nothing),
            (bind("//sys/fs/cgroup/"), Nothing),
            (bind("/etc/localtime"), Nothing),
            (bind("/"), Nothing),
            (with_options("none", "bind", "/srv/db"), Host),
            (with_options("nfs", "rbind", "/srv/db"), Host),
            (with_options("none", "bind", "/var/log"), Nothing),
            (with_options("ext4", "rw", "/dev/sdb"), Host),
            (with_options("zfs", "rw", "tank/db"), Host),
            (with_options("nfs", "addr=nas", ":/files"), Shared),
            (with_options("cifs", "vers=3", "//nas/files"), Shared),
            (with_options("tmpfs", "size=1m", "tmpfs"), Nothing),
            (volume("db"), Claimable),
            (volume("db-{{.Task.Slot}}"), Claimable),
            (volume("db-{{.Node.ID}}"), Host),
            (volume("db-{{.Task.ID}}"), Anonymous),
            (volume("db.Task.ID"), Claimable),
            (volume(""), Anonymous),
            (mount(MountKind::Volume(Some(cache)), "cache"), Nothing),
            (mount(MountKind::Tmpfs(None), ""), Nothing),
        ] {
            let found = Declared::of(&none).storage(&mount, false);
            assert_eq!(found, expected, "{mount:?}");
        }
        assert_eq!(Declared::of(&none).storage(&volume("db"), true), Host);
    }

    #[test]
    fn a_label_names_the_targets_of_mounts() {
        let mounts = [mount(MountKind::Bind(None), "/srv/db")];
        for (label, value, expected, unmatched) in [
            (SHARED_MOUNTS_LABEL, "/t", Storage::Shared, None),
            (
                DISPOSABLE_MOUNTS_LABEL,
                "/a, /t/",
                Storage::Nothing,
                Some("/a"),
            ),
            (
                SHARED_MOUNTS_LABEL,
                "/srv/db",
                Storage::Host,
                Some("/srv/db"),
            ),
        ] {
            let labels = Labels::from([(label.into(), value.into())]);
            let declared = Declared::of(&labels);
            assert_eq!(declared.storage(&mounts[0], false), expected);
            assert_eq!(declared.unmatched(&mounts), unmatched);
        }
    }
}
