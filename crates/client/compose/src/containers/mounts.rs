//! A service's `volumes` and `tmpfs`.

use api_types::container::HostConfig;
use api_types::mount as api;

use super::given;
use crate::{Error, Mount, Project, Remarks, Service};

pub(super) fn apply(
    project: &Project,
    service: &Service,
    host: &mut HostConfig,
    remarks: &mut Remarks<'_>,
) -> Result<(), Error> {
    for entry in &service.tmpfs {
        let (path, options) = entry.split_once(':').unwrap_or((entry, ""));
        host.tmpfs.insert(path.to_owned(), options.to_owned());
    }
    for (index, mount) in service.volumes.iter().enumerate() {
        let source = source(project, mount);
        let Mount {
            r#type: kind,
            source: _,
            target,
            read_only,
            consistency,
            bind,
            volume,
            tmpfs,
            image,
        } = mount.clone();
        let key = |name: &str| format!("volumes.{index}.{name}");
        let options = [
            ("bind", mount.has_bind_options()),
            ("volume", volume != Default::default()),
            ("tmpfs", tmpfs != Default::default()),
            ("image", image != Default::default()),
        ];
        for (name, is_given) in options {
            remarks.ignore(
                &key(name),
                &(is_given && name != kind),
                &format!("the type is {kind}"),
            );
        }
        remarks.ignore(
            &key("bind.selinux"),
            &bind.selinux,
            "the engine does not relabel files",
        );
        let mut made = api::Mount {
            kind,
            source,
            target,
            read_only,
            consistency,
            ..api::Mount::default()
        };
        match made.kind.as_str() {
            "bind" => {
                made.bind_options = given(api::BindOptions {
                    propagation: bind.propagation,
                    create_mountpoint: bind.create_host_path,
                    non_recursive: bind.recursive == "disabled",
                    read_only_non_recursive: bind.recursive == "writable",
                    read_only_force_recursive: bind.recursive == "readonly",
                });
            }
            "volume" => {
                made.volume_options = given(api::VolumeOptions {
                    no_copy: volume.nocopy,
                    labels: volume.labels,
                    subpath: volume.subpath,
                    driver_config: None,
                });
            }
            "tmpfs" => {
                made.tmpfs_options = given(api::TmpfsOptions {
                    size_bytes: tmpfs.size,
                    mode: tmpfs.mode.unwrap_or(0),
                    options: Vec::new(),
                });
            }
            "image" => {
                made.image_options = given(api::ImageOptions {
                    subpath: image.subpath,
                })
            }
            other => {
                let why = format!("{other} is not supported; use bind, volume, tmpfs or image");
                return Err(remarks.error(&key("type"), why));
            }
        }
        host.mounts.push(made);
    }
    Ok(())
}

/// A mount's source as the daemon knows it.
pub fn source(project: &Project, mount: &Mount) -> String {
    match (mount.r#type.as_str(), project.volumes.get(&mount.source)) {
        ("volume", Some(volume)) => volume.name.clone(),
        ("image", _)
            if project.services.contains_key(&mount.source)
                || project.disabled.contains_key(&mount.source) =>
        {
            project.image_of(&mount.source)
        }
        _ => mount.source.clone(),
    }
}
