//! Converts a task's mounts to container mounts.

use engine::CreateError;
use engine::{MountConfig, MountKind, ReadOnlyRecursion, VolumeMount};
use model::Labels;
use model::container::{BindOptions, Mount, MountKind as Kind, TmpfsOptions, VolumeOptions};

/// Expands the template placeholders in a string.
type Text<'a> = &'a dyn Fn(&str) -> Result<String, CreateError>;

pub(crate) fn mounts(
    mounts: &[Mount],
    source: impl Fn(&str) -> Result<String, CreateError>,
    text: impl Fn(&str) -> Result<String, CreateError>,
) -> Result<Vec<MountConfig>, CreateError> {
    let convert = |mount: &Mount| {
        let source = source(&mount.source)?;
        let kind = match &mount.kind {
            Kind::Bind(options) => bind(source, options.as_ref())?,
            Kind::Volume(options) => volume(source, options.as_ref(), &text)?,
            Kind::Tmpfs(options) => tmpfs(&source, options.as_ref())?,
        };
        Ok(MountConfig {
            origin: Default::default(),
            target: text(&mount.target)?.into(),
            read_only: mount.read_only,
            kind,
        })
    };
    mounts.iter().map(convert).collect()
}

/// Mounts a socket of the host. It is read-only, so that one task cannot change its mode for the others.
pub(crate) fn socket(source: &std::path::Path, target: &str) -> MountConfig {
    MountConfig {
        origin: Default::default(),
        target: target.into(),
        read_only: true,
        kind: MountKind::Bind {
            source: source.into(),
            propagation: String::new(),
            recursive: false,
            create_source: false,
            recursion: ReadOnlyRecursion::IfPossible,
        },
    }
}

fn bind(source: String, options: Option<&BindOptions>) -> Result<MountKind, CreateError> {
    let options = options.cloned().unwrap_or_default();
    let recursion = match (
        options.read_only_non_recursive,
        options.read_only_force_recursive,
    ) {
        (true, true) => {
            let text = "mount options conflict: BindOptions.ReadOnlyNonRecursive and BindOptions.ReadOnlyForceRecursive";
            return Err(CreateError::Invalid(text.into()));
        }
        (true, false) => ReadOnlyRecursion::Off,
        (false, true) => ReadOnlyRecursion::Force,
        (false, false) => ReadOnlyRecursion::IfPossible,
    };
    Ok(MountKind::Bind {
        source: source.into(),
        propagation: options.propagation,
        recursive: !options.non_recursive,
        create_source: options.create_mountpoint,
        recursion,
    })
}

fn volume(
    name: String,
    options: Option<&VolumeOptions>,
    text: Text<'_>,
) -> Result<MountKind, CreateError> {
    if name.starts_with('/') {
        let text = format!("invalid volume mount source, must not be an absolute path: {name}");
        return Err(CreateError::Invalid(text));
    }
    let options = options.cloned().unwrap_or_default();
    let driver = options.driver.unwrap_or_default();
    Ok(MountKind::Volume(VolumeMount {
        name,
        anonymous: false,
        served: false,
        needs_server: false,
        tracked: false,
        no_copy: options.no_copy,
        labels: texts(&options.labels, text)?,
        driver: driver.name,
        options: texts(&driver.options, text)?,
        subpath: options.subpath,
    }))
}

fn texts(labels: &Labels, text: Text<'_>) -> Result<Labels, CreateError> {
    let labels = labels.iter();
    labels
        .map(|(name, value)| Ok((name.clone(), text(value)?)))
        .collect()
}

fn tmpfs(source: &str, options: Option<&TmpfsOptions>) -> Result<MountKind, CreateError> {
    if !source.is_empty() {
        let text = "invalid tmpfs source, source must be empty";
        return Err(CreateError::Invalid(text.into()));
    }
    let options = options.cloned().unwrap_or_default();
    let size = u64::try_from(options.size_bytes).ok();
    Ok(MountKind::Tmpfs {
        size: size.filter(|size| *size > 0),
        mode: (options.mode != 0).then_some(options.mode),
        options: options
            .options
            .iter()
            .map(|words| words.join("="))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Driver;
    use std::path::PathBuf;

    fn mount(kind: Kind, source: &str) -> Mount {
        Mount {
            kind,
            source: source.into(),
            target: "/t".into(),
            read_only: true,
            consistency: String::new(),
        }
    }

    fn converted(mount: Mount) -> Result<MountConfig, CreateError> {
        let text = |text: &str| Ok(text.replace("{{.Task.Slot}}", "3"));
        Ok(mounts(&[mount], text, text)?.remove(0))
    }

    #[test]
    fn binds_are_converted() {
        let options = BindOptions {
            create_mountpoint: true,
            read_only_force_recursive: true,
            ..BindOptions::default()
        };
        let bind = converted(mount(Kind::Bind(Some(options)), "/srv/{{.Task.Slot}}")).unwrap();
        let expected = MountKind::Bind {
            source: PathBuf::from("/srv/3"),
            propagation: String::new(),
            recursive: true,
            create_source: true,
            recursion: ReadOnlyRecursion::Force,
        };
        assert_eq!((bind.kind, bind.read_only), (expected, true));
        let options = BindOptions {
            read_only_non_recursive: true,
            read_only_force_recursive: true,
            ..BindOptions::default()
        };
        assert!(converted(mount(Kind::Bind(Some(options)), "/srv")).is_err());
    }

    #[test]
    fn volumes_are_converted() {
        let labels: Labels = [("slot".to_owned(), "{{.Task.Slot}}".to_owned())].into();
        let options = VolumeOptions {
            no_copy: true,
            labels: labels.clone(),
            driver: Some(Driver {
                name: "local".into(),
                options: labels,
            }),
            subpath: "a/b".into(),
        };
        let volume = converted(mount(Kind::Volume(Some(options)), "data-{{.Task.Slot}}")).unwrap();
        let expanded: Labels = [("slot".to_owned(), "3".to_owned())].into();
        let expected = VolumeMount {
            served: false,
            needs_server: false,
            tracked: false,
            name: "data-3".into(),
            no_copy: true,
            labels: expanded.clone(),
            driver: "local".into(),
            options: expanded,
            subpath: "a/b".into(),
            anonymous: false,
        };
        assert_eq!(volume.kind, MountKind::Volume(expected));
        assert!(converted(mount(Kind::Volume(None), "/abs")).is_err());
    }

    #[test]
    fn a_tmpfs_is_converted() {
        let options = TmpfsOptions {
            size_bytes: 4096,
            mode: 0o700,
            options: vec![vec!["exec".into()], vec!["uid".into(), "7".into()]],
        };
        let tmpfs = converted(mount(Kind::Tmpfs(Some(options)), "")).unwrap();
        let expected = MountKind::Tmpfs {
            size: Some(4096),
            mode: Some(0o700),
            options: vec!["exec".into(), "uid=7".into()],
        };
        assert_eq!(tmpfs.kind, expected);
        assert!(converted(mount(Kind::Tmpfs(None), "x")).is_err());
    }
}
