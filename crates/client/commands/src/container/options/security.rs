//! A container's privileges and shared namespaces.

use super::{Parsed, list, set};
use api_types::container::{DeviceMapping, DeviceRequest, HostConfig};
use clap::Args;
use client::{Error, Result};

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Security")]
pub(super) struct SecurityFlags {
    /// Give all capabilities and devices, and disable security filters; the container can take over the host
    #[arg(long)]
    privileged: bool,
    /// Security options: no-new-privileges, seccomp=FILE, seccomp=unconfined, apparmor=PROFILE or
    /// systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Add supplementary groups for the user
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Add a host device, or a CDI device by its name (VENDOR/CLASS=NAME)
    #[arg(long, value_name = "DEVICE[:PATH][:rwm]", value_parser = device)]
    device: Vec<DeviceMapping>,
    /// Add a rule to the cgroup allowed devices list, e.g. 'c 188:* rw'
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// PID namespace to use: host or container:NAME
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// IPC mode to use: private, shareable, none, host or container:NAME
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// UTS namespace to use: host or container:NAME
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
    /// User namespace to use: 'host' disables the daemon's user remapping
    #[arg(long, value_name = "MODE")]
    userns: Option<String>,
    /// Cgroup namespace to use: private or host
    #[arg(long, value_name = "MODE")]
    cgroupns: Option<String>,
    /// Add GPUs: all, a number, or device=NAME
    #[arg(long, value_name = "GPUS", value_parser = crate::parse::gpus::request)]
    gpus: Vec<DeviceRequest>,
}

fn device(text: &str) -> Parsed<DeviceMapping> {
    if notation::cdi::split(text).is_some() {
        return Ok(DeviceMapping {
            path_on_host: text.to_owned(),
            ..DeviceMapping::default()
        });
    }
    let is_mode = |mode: &str| !mode.is_empty() && mode.chars().all(|c| "rwm".contains(c));
    let (outside, inside, mode) = match text.split(':').collect::<Vec<_>>()[..] {
        [path] => (path, path, "rwm"),
        [path, mode] if is_mode(mode) => (path, path, mode),
        [outside, inside] => (outside, inside, "rwm"),
        [outside, inside, mode] if is_mode(mode) => (outside, inside, mode),
        [_, _, mode] => return Err(format!("bad mode specified: {mode}")),
        _ => return Err(format!("bad format for path: {text}")),
    };
    if !inside.starts_with('/') {
        return Err(format!("{inside} is not an absolute path"));
    }
    Ok(DeviceMapping {
        path_on_host: outside.to_owned(),
        path_in_container: inside.to_owned(),
        cgroup_permissions: mode.to_owned(),
    })
}

/// Reads the profile on the client, since the daemon may be on another host.
fn seccomp_profile(path: &str) -> Result<String> {
    let bytes = std::fs::read(path).map_err(Error::file(format!(
        "opening seccomp profile ({path}) failed"
    )))?;
    let wrong = |why: String| {
        Error::usage(format!(
            "the seccomp profile ({path}) is not valid JSON: {why}"
        ))
    };
    let text = client::text::decode(&bytes).map_err(wrong)?;
    let profile: serde_json::Value =
        serde_json::from_str(&text).map_err(|err| wrong(err.to_string()))?;
    Ok(format!("seccomp={profile}"))
}

impl SecurityFlags {
    pub(super) fn apply(&self, host: &mut HostConfig) -> Result<()> {
        let mut options = Vec::new();
        for option in &self.security_opt {
            match option.split_once(['=', ':']) {
                Some(("systempaths", "unconfined")) => {
                    host.masked_paths = Some(Vec::new());
                    host.readonly_paths = Some(Vec::new());
                }
                Some(("seccomp", path)) if !matches!(path, "unconfined" | "builtin") => {
                    options.push(seccomp_profile(path)?)
                }
                _ => options.push(option.clone()),
            }
        }
        host.security_opt = list(&options);
        host.privileged = self.privileged;
        host.group_add = list(&self.group_add);
        let devices = self.device.iter().cloned();
        let (named, paths): (Vec<_>, Vec<_>) =
            devices.partition(|it| it.path_in_container.is_empty());
        let named = compose::devices::by_names(named.into_iter().map(|it| it.path_on_host));
        host.devices = list(&paths);
        host.device_requests = list(&[&self.gpus[..], named.as_slice()].concat());
        host.device_cgroup_rules = list(&self.device_cgroup_rule);
        set(&mut host.pid_mode, &self.pid);
        set(&mut host.ipc_mode, &self.ipc);
        set(&mut host.uts_mode, &self.uts);
        set(&mut host.userns_mode, &self.userns);
        set(&mut host.cgroupns_mode, &self.cgroupns);
        Ok(())
    }
}
