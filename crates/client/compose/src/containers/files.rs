//! Secrets and configs. A file is bind-mounted unless it needs another owner or mode; everything else is copied in.

use api_types::container::HostConfig;
use api_types::mount::Mount;

use super::ONLY_STACKS;
use crate::{Error, FileUse, Files, Project, Remarks, SecretOrConfig, Service};

/// The same default as in a swarm.
const DEFAULT_MODE: u32 = 0o444;

/// A file for a container. It has no `Debug`, so that no message shows it.
#[derive(Clone)]
pub struct File {
    /// The key in the project, such as `secrets.token`.
    pub key: String,
    /// The absolute path in the container.
    pub target: String,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permissions.
    pub mode: u32,
    /// Its bytes.
    pub content: Vec<u8>,
}

pub(super) fn apply(
    project: &Project,
    service: &Service,
    disk: &dyn Files,
    host: &mut HostConfig,
    remarks: &mut Remarks<'_>,
) -> Result<Vec<File>, Error> {
    let mut files = Vec::new();
    for (kind, directory, uses, secrets_and_configs) in [
        (
            "secrets",
            "/run/secrets",
            &service.secrets,
            &project.secrets,
        ),
        ("configs", "", &service.configs, &project.configs),
    ] {
        for FileUse {
            source,
            target,
            uid,
            gid,
            mode,
        } in uses
        {
            let key = format!("{kind}.{source}");
            let secret_or_config = secrets_and_configs
                .get(source)
                .ok_or_else(|| remarks.error(&key, "it is not defined"))?;
            check(&key, secret_or_config, remarks)?;
            let target = below(directory, if target.is_empty() { source } else { target });
            let is_special = !uid.is_empty() || !gid.is_empty() || mode.is_some();
            let copy_obstacle = copy_obstacle(host, &target);
            if !secret_or_config.file.is_empty() && (!is_special || copy_obstacle.is_some()) {
                if let Some(why) = copy_obstacle.filter(|_| is_special) {
                    remarks.warn(
                        &key,
                        format!(
                            "uid, gid and mode are ignored: {why}; set them on {}",
                            secret_or_config.file
                        ),
                    );
                }
                host.mounts.push(Mount {
                    kind: "bind".to_owned(),
                    source: secret_or_config.file.clone(),
                    target,
                    read_only: true,
                    ..Mount::default()
                });
                continue;
            }
            if let Some(why) = copy_obstacle {
                return Err(remarks.error(
                    &key,
                    format!("it cannot be copied in: {why}; give it as a file"),
                ));
            }
            let id = |text: &str| match text {
                "" => Ok(0),
                _ => text.parse().map_err(|_| {
                    remarks.error(&key, format!("uid and gid must be numbers, not {text:?}"))
                }),
            };
            files.push(File {
                uid: id(uid)?,
                gid: id(gid)?,
                mode: mode.unwrap_or(DEFAULT_MODE),
                content: project.content_of(&key, secret_or_config, disk)?,
                key,
                target,
            });
        }
    }
    Ok(files)
}

fn check(
    key: &str,
    secret_or_config: &SecretOrConfig,
    remarks: &mut Remarks<'_>,
) -> Result<(), Error> {
    let SecretOrConfig {
        name: _,
        file: _,
        environment: _,
        content: _,
        external,
        labels,
        driver,
        driver_opts,
        template_driver,
    } = secret_or_config;
    let why = "only a stack has this; on one host use file or environment";
    remarks.refuse(&format!("{key}.external"), external, why)?;
    remarks.refuse(&format!("{key}.driver"), driver, why)?;
    remarks.refuse(&format!("{key}.driver_opts"), driver_opts, why)?;
    remarks.refuse(&format!("{key}.template_driver"), template_driver, why)?;
    remarks.ignore(&format!("{key}.labels"), labels, ONLY_STACKS);
    Ok(())
}

/// The reason why a file copied to this path would fail, be hidden, or end up on the host.
fn copy_obstacle(host: &HostConfig, target: &str) -> Option<String> {
    let mounts = host
        .mounts
        .iter()
        .map(|it| (&it.target, it.kind == "volume" && !it.read_only));
    let above = mounts.chain(host.tmpfs.keys().map(|path| (path, false)));
    let above = above.filter(|(path, _)| target.starts_with(&below(path, "")));
    match above.max_by_key(|(path, _)| path.len()) {
        Some((_, true)) => None,
        Some((path, false)) => Some(format!("it is inside the mount {path}")),
        None => host
            .readonly_rootfs
            .then(|| "the service is read_only".to_owned()),
    }
}

pub(super) fn below(directory: &str, path: &str) -> String {
    match path.starts_with('/') {
        true => path.to_owned(),
        false => format!(
            "{}/{}",
            directory.trim_end_matches('/'),
            path.trim_start_matches("./")
        ),
    }
}
