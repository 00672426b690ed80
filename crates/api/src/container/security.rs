//! A container's privileges: capabilities, devices and `--security-opt`.

use super::{invalid, or_null};
use crate::ApiError;
use api_types::container::{DeviceMapping, HostConfig};
use engine::{ContainerConfig, DeviceConfig, MASKED_PATHS, READONLY_PATHS, SeccompConfig};

/// The parts of an SELinux label, with their values in the standard container policy.
const LABEL_PARTS: [(&str, &str); 4] = [
    ("user", "system_u"),
    ("role", "system_r"),
    ("type", "container_t"),
    ("level", "s0"),
];

pub(super) fn read(asked: &HostConfig, config: &mut ContainerConfig) -> Result<(), ApiError> {
    super::device_requests::read(asked, config)?;
    config.privileged = asked.privileged;
    config.read_only = asked.readonly_rootfs;
    config.cap_add = asked.cap_add.clone().unwrap_or_default();
    config.cap_drop = asked.cap_drop.clone().unwrap_or_default();
    config.groups = asked.group_add.clone().unwrap_or_default();
    config.devices = asked.devices.iter().flatten().map(device).collect();
    config.device_rules = asked.device_cgroup_rules.clone().unwrap_or_default();
    // A copy of a container keeps following the defaults, which later versions may extend.
    config.masked_paths = asked.masked_paths.clone().filter(|it| *it != MASKED_PATHS);
    config.readonly_paths = asked
        .readonly_paths
        .clone()
        .filter(|it| *it != READONLY_PATHS);
    config.security_options = asked.security_opt.clone().unwrap_or_default();
    asked
        .security_opt
        .iter()
        .flatten()
        .try_for_each(|option| read_option(option, config))
}

fn device(asked: &DeviceMapping) -> DeviceConfig {
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    DeviceConfig {
        host: asked.path_on_host.clone().into(),
        container: or(&asked.path_in_container, &asked.path_on_host).into(),
        permissions: or(&asked.cgroup_permissions, "rwm"),
    }
}

fn read_option(option: &str, config: &mut ContainerConfig) -> Result<(), ApiError> {
    match option.split_once(['=', ':']).unwrap_or((option, "")) {
        ("no-new-privileges", "" | "true" | "True" | "TRUE" | "t" | "T" | "1") => {
            config.no_new_privileges = true
        }
        ("no-new-privileges", "false" | "False" | "FALSE" | "f" | "F" | "0") => {
            config.no_new_privileges = false
        }
        ("seccomp", "unconfined") => config.seccomp = SeccompConfig::Unconfined,
        ("seccomp", "builtin") => config.seccomp = SeccompConfig::Default,
        ("seccomp", profile) => config.seccomp = SeccompConfig::Custom(profile.into()),
        ("apparmor", "" | "docker-default") => config.apparmor = None,
        ("apparmor", profile) => config.apparmor = Some(profile.into()),
        ("label", "disable") | ("disable", "") => config.selinux = None,
        ("label", part) => config.selinux = Some(label(config.selinux.as_deref(), part)?),
        ("systempaths", "unconfined") => {
            config.masked_paths = Some(Vec::new());
            config.readonly_paths = Some(Vec::new());
        }
        ("writable-cgroups", "false") => {}
        ("writable-cgroups", _) => {
            return Err(ApiError::not_built("--security-opt writable-cgroups"));
        }
        _ => {
            return invalid(format!(
                "invalid --security-opt {option:?}: use no-new-privileges, seccomp=, apparmor=, label= or systempaths=unconfined"
            ));
        }
    }
    Ok(())
}

/// Replaces one part of the current label, as in `type:svirt_t`.
fn label(so_far: Option<&str>, part: &str) -> Result<String, ApiError> {
    let mut parts = match so_far {
        Some(label) => label.splitn(LABEL_PARTS.len(), ':').collect(),
        None => LABEL_PARTS.map(|(_, usual)| usual).to_vec(),
    };
    let (name, value) = part.split_once(':').unwrap_or_default();
    match LABEL_PARTS
        .iter()
        .zip(&mut parts)
        .find(|((known, _), _)| *known == name)
    {
        Some((_, slot)) => *slot = value,
        None => {
            return invalid(format!(
                "bad label option {part:?}: use disable, user:, role:, type: or level:"
            ));
        }
    }
    Ok(parts.join(":"))
}

pub(super) fn show(config: &ContainerConfig, shown: &mut HostConfig) {
    let paths = |own: &Option<Vec<String>>, usual: &[&str]| {
        let usual = || usual.iter().map(ToString::to_string).collect();
        own.clone().or_else(|| (!config.privileged).then(usual))
    };
    let devices = config.devices.iter().map(|device| DeviceMapping {
        path_on_host: device.host.display().to_string(),
        path_in_container: device.container.display().to_string(),
        cgroup_permissions: device.permissions.clone(),
    });
    shown.privileged = config.privileged;
    shown.readonly_rootfs = config.read_only;
    shown.cap_add = or_null(config.cap_add.clone());
    shown.cap_drop = or_null(config.cap_drop.clone());
    shown.group_add = or_null(config.groups.clone());
    shown.devices = Some(devices.collect());
    super::device_requests::show(config, shown);
    shown.device_cgroup_rules = or_null(config.device_rules.clone());
    shown.masked_paths = paths(&config.masked_paths, &MASKED_PATHS);
    shown.readonly_paths = paths(&config.readonly_paths, &READONLY_PATHS);
    shown.security_opt =
        or_null(config.security_options.clone()).or_else(|| or_null(security_options(config)));
}

/// Reconstructs the options of a container that was not configured through `--security-opt`, that is, a task's.
fn security_options(asked: &ContainerConfig) -> Vec<String> {
    let mut options = Vec::new();
    if asked.no_new_privileges {
        options.push("no-new-privileges".to_owned());
    }
    match &asked.seccomp {
        SeccompConfig::Default => {}
        SeccompConfig::Unconfined => options.push("seccomp=unconfined".into()),
        SeccompConfig::Custom(profile) => options.push(format!("seccomp={profile}")),
    }
    let apparmor = asked.apparmor.as_ref();
    options.extend(apparmor.map(|profile| format!("apparmor={profile}")));
    options
}
