//! `volumes`, `tmpfs` and `shm_size`. Each node creates a volume when a task first needs it.

use api_types::service::ServiceSpec;
use api_types::{Driver, mount as api};

use super::{given, labelled};
use crate::{
    BindOptions, Error, Mount, Project, Remarks, Service, TmpfsOptions, Volume, VolumeOptions,
    Warning,
};

const SHARED_MEMORY: &str = "/dev/shm";
const ANONYMOUS: &str = "each new task gets an empty one, so an update or a restart loses its data: mount a named volume there, or a tmpfs if that is intended, or deploy with --protect";

/// Warns of the paths that the service's image `declares` as volumes, and at which it mounts nothing.
pub fn unmounted_volumes<'a>(
    spec: &ServiceSpec,
    declares: impl Iterator<Item = &'a String>,
) -> Vec<Warning> {
    // A job often uses only a client from the image of a database.
    if spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some() {
        return Vec::new();
    }
    let clean = |path: &str| crate::paths::join("/", path);
    let containers = spec.task_template.container_spec.iter();
    let mounts = containers.flat_map(|it| &it.mounts);
    let mounted = Vec::from_iter(mounts.map(|it| clean(&it.target)));
    let warning = |path| Warning {
        about: format!("service {}", spec.name),
        message: format!("its image makes {path} an anonymous volume; {ANONYMOUS}"),
    };
    let unmounted = declares.filter(|it| !mounted.contains(&clean(it)));
    unmounted.map(warning).collect()
}

/// Warns of the mounts that `--protect` would change.
pub fn unprotected(project: &Project, warnings: &mut Vec<Warning>) {
    let places = super::protect::places::Places::of(project);
    for (name, service) in &project.services {
        let mut remarks = Remarks::new(format!("services.{name}"), warnings);
        for Mount {
            r#type,
            source,
            target,
            read_only,
            ..
        } in &service.volumes
        {
            if r#type == "bind" && places.get(source).is_local() {
                let cure = match read_only {
                    true => "--protect uploads it",
                    false => {
                        "--protect uploads a file, and makes a directory a volume, which keeps data with its service"
                    }
                };
                remarks.warn(
                    "volumes",
                    format!("{source} must be on each node that runs a task; {cure}"),
                );
            } else if r#type == "volume" && source.is_empty() && !read_only {
                remarks.warn(
                    "volumes",
                    format!("{target} is an anonymous volume; {ANONYMOUS}"),
                );
            }
        }
    }
}

pub(super) fn convert(
    project: &Project,
    service: &Service,
    remarks: &mut Remarks,
) -> Result<Vec<api::Mount>, Error> {
    let mut all = Vec::new();
    for volume in &service.volumes {
        all.push(mount(project, volume.clone(), remarks)?);
    }
    for text in &service.tmpfs {
        all.push(tmpfs(text).map_err(|why| remarks.error("tmpfs", why))?);
    }
    if all.iter().any(|it| it.target == SHARED_MEMORY) {
        remarks.ignore(
            "shm_size",
            &service.shm_size,
            "something else is mounted at /dev/shm",
        );
    } else if service.shm_size != 0 {
        let text = format!("{SHARED_MEMORY}:mode=1777,size={}", service.shm_size);
        all.push(tmpfs(&text).map_err(|why| remarks.error("shm_size", why))?);
    }
    Ok(all)
}

fn mount(project: &Project, mount: Mount, remarks: &mut Remarks) -> Result<api::Mount, Error> {
    let Mount {
        r#type: kind,
        source,
        target,
        read_only,
        consistency,
        bind,
        volume,
        tmpfs,
        image: _,
    } = mount;
    remarks.ignore(
        "volumes",
        &bind.selinux,
        "the options z and Z: services do not label files",
    );
    let mut mount = api::Mount {
        kind,
        source,
        target,
        read_only,
        consistency,
        ..api::Mount::default()
    };
    match mount.kind.as_str() {
        "bind" => {
            let BindOptions {
                selinux: _,
                propagation,
                create_host_path,
                recursive,
            } = bind;
            mount.bind_options = given(api::BindOptions {
                propagation,
                create_mountpoint: create_host_path,
                non_recursive: recursive == "disabled",
                read_only_non_recursive: recursive == "writable",
                read_only_force_recursive: recursive == "readonly",
            });
        }
        "volume" => {
            let VolumeOptions {
                labels,
                nocopy,
                subpath,
            } = volume;
            let mut options = api::VolumeOptions {
                no_copy: nocopy,
                labels,
                subpath,
                driver_config: None,
            };
            if let Some(Volume {
                name,
                driver,
                driver_opts,
                external,
                labels,
            }) = project.volumes.get(&mount.source).cloned()
            {
                mount.source = name;
                if !external {
                    options.labels.extend(labelled(project, labels));
                    options.driver_config = given(Driver {
                        name: driver,
                        options: driver_opts,
                    });
                }
                mount.volume_options = Some(options);
            } else {
                mount.volume_options = given(options);
            }
        }
        "tmpfs" => {
            let TmpfsOptions { size, mode } = tmpfs;
            mount.tmpfs_options = given(api::TmpfsOptions {
                size_bytes: size,
                mode: mode.unwrap_or(0),
                options: Vec::new(),
            });
        }
        other => {
            return Err(remarks.error(
                "volumes",
                format!("a stack supports mounts of the types bind, volume and tmpfs, not {other}"),
            ));
        }
    }
    Ok(mount)
}

/// `PATH[:OPTIONS]`
fn tmpfs(text: &str) -> Result<api::Mount, String> {
    let (target, words) = text.split_once(':').unwrap_or((text, ""));
    let (mut options, mut read_only) = (api::TmpfsOptions::default(), false);
    for word in words.split_terminator(',') {
        match word.split_once('=') {
            Some(("size", size)) if !size.ends_with('%') => {
                options.size_bytes = notation::units::parse_bytes(size)?
            }
            Some(("mode", mode)) => {
                options.mode = u32::from_str_radix(mode, 8)
                    .map_err(|_| format!("{mode:?} is not a valid octal mode"))?
            }
            None if matches!(word, "ro" | "rw") => read_only = word == "ro",
            _ => options
                .options
                .push(word.splitn(2, '=').map(str::to_owned).collect()),
        }
    }
    Ok(api::Mount {
        kind: "tmpfs".to_owned(),
        target: target.to_owned(),
        read_only,
        tmpfs_options: given(options),
        ..api::Mount::default()
    })
}
