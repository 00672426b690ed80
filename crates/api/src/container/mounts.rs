//! Mounts. Docker has four fields that request them, and a fifth that reports the result.

use super::{invalid, short_mounts, signed, unsigned};
use crate::ApiError;
use api_types::Driver;
use api_types::container::{CreateRequest, HostConfig, MountPoint};
use api_types::mount::{BindOptions, ImageOptions, Mount, TmpfsOptions, VolumeOptions};
use engine::{
    ContainerConfig, Engine, ImageMount, LOCAL_DRIVER, MountConfig, MountKind, MountOrigin,
    ReadOnlyRecursion, VolumeMount,
};
use std::path::Path;

pub(super) fn read(request: &CreateRequest) -> Result<Vec<MountConfig>, ApiError> {
    let host = &request.host_config;
    let binds = host.binds.iter().flatten();
    let binds = binds.map(|text| short_mounts::bind(text, &host.volume_driver));
    let long = host.mounts.iter().map(|asked| {
        read_long(asked).or_else(|why| {
            invalid(format!(
                "invalid mount config for type {:?}: {why}",
                asked.kind
            ))
        })
    });
    let mut mounts = binds.chain(long).collect::<Result<Vec<_>, _>>()?;
    mounts.extend(
        host.tmpfs
            .iter()
            .map(|(target, text)| short_mounts::tmpfs(target, text)),
    );
    for (target, _) in request.config.volumes.iter().flatten() {
        if mounts.iter().all(|mount| mount.target != Path::new(target)) {
            mounts.push(MountConfig {
                target: target.into(),
                read_only: false,
                kind: MountKind::Volume(VolumeMount {
                    driver: host.volume_driver.clone(),
                    ..VolumeMount::default()
                }),
                origin: MountOrigin::Declared,
            });
        }
    }
    Ok(mounts)
}

fn read_long(asked: &Mount) -> Result<MountConfig, ApiError> {
    for (kind, field, given) in [
        ("bind", "BindOptions", asked.bind_options.is_some()),
        ("volume", "VolumeOptions", asked.volume_options.is_some()),
        ("tmpfs", "TmpfsOptions", asked.tmpfs_options.is_some()),
        ("image", "ImageOptions", asked.image_options.is_some()),
    ] {
        if given && kind != asked.kind {
            return invalid(format!("field {field} must not be specified"));
        }
    }
    let kind = match (asked.kind.as_str(), asked.source.as_str()) {
        ("bind" | "image", "") => return invalid("field Source must not be empty"),
        ("bind", source) => bind(source, asked.bind_options.clone().unwrap_or_default())?,
        ("volume", name) => volume(name, asked.volume_options.clone().unwrap_or_default())?,
        ("image", reference) => MountKind::Image(ImageMount {
            reference: reference.into(),
            subpath: subpath(asked.image_options.clone().unwrap_or_default().subpath)?,
            ..ImageMount::default()
        }),
        ("tmpfs", "") => tmpfs(&asked.tmpfs_options.clone().unwrap_or_default())?,
        ("tmpfs", _) => return invalid("field Source must not be specified"),
        _ => return invalid("mount type unknown: use bind, volume, tmpfs or image"),
    };
    Ok(MountConfig {
        target: asked.target.clone().into(),
        read_only: asked.read_only,
        kind,
        origin: MountOrigin::Long,
    })
}

fn bind(source: &str, options: BindOptions) -> Result<MountKind, ApiError> {
    Ok(MountKind::Bind {
        source: source.into(),
        propagation: options.propagation,
        recursive: !options.non_recursive,
        create_source: options.create_mountpoint,
        recursion: match (
            options.read_only_non_recursive,
            options.read_only_force_recursive,
        ) {
            (true, true) => {
                return invalid("ReadOnlyNonRecursive conflicts with ReadOnlyForceRecursive");
            }
            (true, false) => ReadOnlyRecursion::Off,
            (false, true) => ReadOnlyRecursion::Force,
            (false, false) => ReadOnlyRecursion::IfPossible,
        },
    })
}

fn volume(name: &str, options: VolumeOptions) -> Result<MountKind, ApiError> {
    if name.is_empty() && !options.subpath.is_empty() {
        return invalid("must not set Subpath when using anonymous volumes");
    }
    let driver = options.driver_config.unwrap_or_default();
    Ok(MountKind::Volume(VolumeMount {
        name: name.into(),
        anonymous: false,
        served: false,
        needs_server: false,
        tracked: false,
        no_copy: options.no_copy,
        labels: options.labels,
        driver: driver.name,
        options: driver.options,
        subpath: subpath(options.subpath)?,
    }))
}

/// Validates a subpath lexically. Symlinks in it are checked at mount time.
fn subpath(path: String) -> Result<String, ApiError> {
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return invalid("subpath must be a relative path within the volume");
    }
    Ok(path)
}

fn tmpfs(options: &TmpfsOptions) -> Result<MountKind, ApiError> {
    Ok(MountKind::Tmpfs {
        size: unless_default(unsigned("SizeBytes", options.size_bytes)?),
        mode: unless_default(options.mode),
        options: options
            .options
            .iter()
            .map(|words| words.join("="))
            .collect(),
    })
}

fn unless_default<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// Shows each mount in the field through which it was requested.
pub(super) fn show(mounts: &[MountConfig], shown: &mut HostConfig) {
    for mount in mounts {
        match (&mount.origin, &mount.kind) {
            (MountOrigin::Long, _) => shown.mounts.push(show_long(mount)),
            (MountOrigin::Short(text), MountKind::Tmpfs { .. }) => {
                shown
                    .tmpfs
                    .insert(mount.target.display().to_string(), text.clone());
            }
            (MountOrigin::Short(text), _) => shown.binds.get_or_insert_default().push(text.clone()),
            (MountOrigin::Declared | MountOrigin::Inherited, _) => {}
        }
    }
}

fn show_long(mount: &MountConfig) -> Mount {
    let mut shown = Mount {
        kind: mount.kind.name().into(),
        target: mount.target.display().to_string(),
        read_only: mount.read_only,
        ..Mount::default()
    };
    match mount.kind.clone() {
        MountKind::Bind {
            source,
            propagation,
            recursive,
            create_source,
            recursion,
        } => {
            shown.source = source.display().to_string();
            shown.bind_options = unless_default(BindOptions {
                propagation,
                non_recursive: !recursive,
                create_mountpoint: create_source,
                read_only_non_recursive: recursion == ReadOnlyRecursion::Off,
                read_only_force_recursive: recursion == ReadOnlyRecursion::Force,
            });
        }
        MountKind::Image(ImageMount {
            reference, subpath, ..
        }) => {
            shown.source = reference;
            shown.image_options = unless_default(ImageOptions { subpath });
        }
        MountKind::Volume(volume) => {
            if !volume.anonymous {
                shown.source = volume.name;
            }
            shown.volume_options = unless_default(VolumeOptions {
                no_copy: volume.no_copy,
                labels: volume.labels,
                subpath: volume.subpath,
                driver_config: unless_default(Driver {
                    name: volume.driver,
                    options: volume.options,
                }),
            });
        }
        MountKind::Tmpfs {
            size,
            mode,
            options,
        } => {
            let words = |option: &String| option.splitn(2, '=').map(str::to_owned).collect();
            shown.tmpfs_options = unless_default(TmpfsOptions {
                size_bytes: size.map_or(0, signed),
                mode: mode.unwrap_or(0),
                options: options.iter().map(words).collect(),
            });
        }
    }
    shown
}

/// `Mounts` of `inspect` and of lists.
pub(super) fn points(engine: &Engine, config: &ContainerConfig) -> Vec<MountPoint> {
    let mounts = config.mounts.iter();
    mounts
        .filter_map(|mount| point(engine, config, mount))
        .collect()
}

fn point(engine: &Engine, config: &ContainerConfig, mount: &MountConfig) -> Option<MountPoint> {
    let mode = match (&mount.origin, &mount.kind) {
        // Docker leaves `--tmpfs` out here.
        (MountOrigin::Short(_), MountKind::Tmpfs { .. }) => return None,
        (MountOrigin::Short(text), _) => text.split(':').nth(2),
        (MountOrigin::Long, _) => None,
        (MountOrigin::Declared | MountOrigin::Inherited, _) => Some(""),
    };
    let mut point = MountPoint {
        kind: mount.kind.name().into(),
        destination: mount.target.display().to_string(),
        mode: mode.unwrap_or_default().into(),
        rw: !mount.read_only,
        ..MountPoint::default()
    };
    match &mount.kind {
        MountKind::Bind {
            source,
            propagation,
            ..
        } => {
            point.source = source.display().to_string();
            point.propagation = match propagation.as_str() {
                "" if config.is_slave_by_default(mount) => "rslave",
                "" => "rprivate",
                asked => asked,
            }
            .into();
        }
        MountKind::Volume(volume) => {
            point.source = engine.volume_path(&volume.name).display().to_string();
            point.name.clone_from(&volume.name);
            point.driver = LOCAL_DRIVER.into();
            point.mode = mode.unwrap_or("z").into();
        }
        MountKind::Image(image) => point.name.clone_from(&image.reference),
        MountKind::Tmpfs { .. } => {}
    }
    Some(point)
}
