//! What a container may do, and shares with others.

use super::{Parsed, list, set};
use crate::error::{Error, Result};
use api_types::container::{DeviceMapping, HostConfig};
use clap::Args;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Rights")]
pub(super) struct RightFlags {
    /// All capabilities and devices, and no filters: it can take over the host
    #[arg(long)]
    privileged: bool,
    /// no-new-privileges, seccomp=FILE, seccomp=unconfined, apparmor=PROFILE or systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Groups that the user is in besides its own
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Give it a device of the host
    #[arg(long, value_name = "DEVICE[:PATH][:rwm]", value_parser = device)]
    device: Vec<DeviceMapping>,
    /// Allow devices by their numbers, e.g. 'c 188:* rw'
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// Share processes with 'host' or 'container:NAME'
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// Shared memory and queues: private, shareable, none, host or container:NAME
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// Share the host name with 'host' or 'container:NAME'
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
    /// 'host' keeps the host's users where the daemon remaps them
    #[arg(long, value_name = "MODE")]
    userns: Option<String>,
    /// Which control groups it sees: private or host
    #[arg(long, value_name = "MODE")]
    cgroupns: Option<String>,
    /// Refused
    #[arg(long, value_name = "GPUS", hide = true, value_parser = no_gpus)]
    gpus: Option<String>,
}

fn no_gpus(_: &str) -> Parsed<String> {
    Err("GPUs by request are not built: name their devices with --device".to_owned())
}

fn device(text: &str) -> Parsed<DeviceMapping> {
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

/// The daemon may be on another host: it gets the content.
fn seccomp_profile(path: &str) -> Result<String> {
    let bytes = std::fs::read(path).map_err(Error::file(format!(
        "opening seccomp profile ({path}) failed"
    )))?;
    let wrong =
        |why: String| Error::usage(format!("the seccomp profile ({path}) is no JSON: {why}"));
    let text = crate::text::decode(&bytes).map_err(wrong)?;
    let profile: serde_json::Value =
        serde_json::from_str(&text).map_err(|err| wrong(err.to_string()))?;
    Ok(format!("seccomp={profile}"))
}

impl RightFlags {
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
        host.devices = list(&self.device);
        host.device_cgroup_rules = list(&self.device_cgroup_rule);
        set(&mut host.pid_mode, &self.pid);
        set(&mut host.ipc_mode, &self.ipc);
        set(&mut host.uts_mode, &self.uts);
        set(&mut host.userns_mode, &self.userns);
        set(&mut host.cgroupns_mode, &self.cgroupns);
        Ok(())
    }
}
