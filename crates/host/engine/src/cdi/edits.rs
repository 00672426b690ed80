//! Applies the edits of CDI devices to a container's spec. They replace what the container has at the same place.

use super::file::{self, Edits, Number};
use super::registry::Device;
use sandbox::ContainerSpec;
use sandbox::spec::{self, Hook, Mount, MountRestriction, NodeSettings, Propagation};

/// The seconds that a hook may take unless its file says otherwise. NVIDIA's slowest one runs ldconfig.
const HOOK_TIMEOUT: u32 = 30;
/// The most seconds that a file can give a hook, so that a start always ends.
const MAX_HOOK_TIMEOUT: u32 = 300;

/// Returns the hooks. The edits of a file come before those of its first device.
pub(super) fn apply(devices: &[&Device], spec: &mut ContainerSpec) -> Result<Vec<Hook>, String> {
    let mut hooks = Vec::new();
    let mut done: Vec<&Edits> = Vec::new();
    for device in devices {
        for edits in [&device.source.edits, &device.edits] {
            if !done.contains(&edits) {
                done.push(edits);
                edit(edits, spec, &mut hooks).map_err(|what| {
                    let (name, file) = (device.full_name(), device.source.path.display());
                    format!("the CDI device {name} of {file} needs {what}, which is not supported")
                })?;
            }
        }
    }
    Ok(hooks)
}

/// The error names what is not supported.
fn edit(edits: &Edits, spec: &mut ContainerSpec, hooks: &mut Vec<Hook>) -> Result<(), String> {
    if edits.intel_rdt.is_some() {
        return Err("intelRdt".into());
    }
    if !edits.net_devices.is_empty() {
        return Err("netDevices".into());
    }
    for variable in &edits.env {
        let name = variable.split_once('=').map(|(name, _)| name);
        let name = name.ok_or_else(|| format!("the variable {variable} without a value"))?;
        spec.env.retain(|old| old.split('=').next() != Some(name));
        spec.env.push(variable.clone());
    }
    for node in &edits.device_nodes {
        spec.devices.retain(|old| old.container != node.path);
        spec.devices.push(device(node)?);
    }
    for asked in &edits.mounts {
        let (mount, restrictions) = mount(asked)?;
        let target = asked.container_path.clone();
        spec.mounts.retain(|old| old.target() != target);
        spec.mounts.push(mount);
        spec.mount_restrictions.insert(target, restrictions);
    }
    // The specification says to ignore root's group.
    for Number(gid) in edits.additional_gids.iter().filter(|gid| gid.0 != 0) {
        if !spec.groups.contains(&gid.to_string()) {
            spec.groups.push(gid.to_string());
        }
    }
    for hook in &edits.hooks {
        if hook.hook_name != "createContainer" {
            return Err(format!("a {} hook", hook.hook_name));
        }
        let timeout = hook.timeout.filter(|seconds| seconds.0 > 0);
        hooks.push(Hook {
            path: hook.path.clone(),
            args: hook.args.clone(),
            env: hook.env.clone(),
            timeout: timeout.map_or(HOOK_TIMEOUT, |seconds| seconds.0.min(MAX_HOOK_TIMEOUT)),
        });
    }
    Ok(())
}

fn device(node: &file::Node) -> Result<spec::Device, String> {
    let number = |number: Option<Number>| number.map(|it| it.0);
    // Numbers count only with a type. NVIDIA writes them without, and some of its numbers change at each boot.
    let identity = match (node.kind.as_str(), number(node.major)) {
        ("", _) | ("b" | "c" | "u", None | Some(0)) => None,
        (kind @ ("b" | "c" | "u"), Some(major)) => {
            Some((kind == "b", major, number(node.minor).unwrap_or(0)))
        }
        (other, _) => return Err(format!("a device node of the type {other}")),
    };
    Ok(spec::Device {
        host: node.on_host().clone(),
        container: node.path.clone(),
        permissions: match node.permissions.as_str() {
            "" => "rwm",
            // Every container may create nodes, so this grants nothing.
            "none" => "m",
            given => given,
        }
        .into(),
        settings: NodeSettings {
            identity,
            mode: number(node.file_mode),
            uid: number(node.uid),
            gid: number(node.gid),
            for_user: true,
        },
    })
}

fn mount(asked: &file::Mount) -> Result<(Mount, Vec<MountRestriction>), String> {
    let (target, options) = (asked.container_path.clone(), asked.options.clone());
    match asked.kind.as_str() {
        "" | "bind" | "none" => {}
        "tmpfs" => {
            let (size, mode) = (None, None);
            return Ok((
                Mount::Tmpfs {
                    target,
                    size,
                    mode,
                    options,
                },
                Vec::new(),
            ));
        }
        other => return Err(format!("a mount of the type {other}")),
    }
    let (mut readonly, mut recursive) = (false, false);
    let (mut propagation, mut restrictions) = (Propagation::default(), Vec::new());
    for option in &options {
        match option.as_str() {
            "ro" | "rro" => readonly = true,
            "rw" => readonly = false,
            "rbind" => recursive = true,
            "nosuid" => restrictions.push(MountRestriction::NoSuid),
            "nodev" => restrictions.push(MountRestriction::NoDev),
            "noexec" => restrictions.push(MountRestriction::NoExec),
            "bind" | "defaults" | "suid" | "dev" | "exec" | "relatime" | "noatime" => {}
            other => {
                let known = crate::spec::propagation(other);
                propagation = known.map_err(|_| format!("the mount option {other}"))?;
            }
        }
    }
    let mount = Mount::Bind {
        source: asked.host_path.clone(),
        target,
        readonly,
        readonly_recursive: spec::ReadOnlyRecursion::IfPossible,
        recursive,
        propagation,
    };
    Ok((mount, restrictions))
}
