//! The settings that keep a container away from its host.

use crate::{Verdict, names, only_if, volumes};
use model::container::{
    AppArmorMode, Mount, MountKind, Privileges, SeccompOption, SelinuxContext, TmpfsOptions,
};
use model::{ContainerSpec, Driver};

/// Docker's default capabilities. Adding one matters only after `--cap-drop ALL`.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP \
    SETGID SETPCAP SETUID SYS_CHROOT";
/// Kernel parameters that affect only the container's own sockets.
const SYSCTLS: &str = "net.core.somaxconn net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports \
    net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl \
    net.ipv4.tcp_keepalive_probes net.ipv4.tcp_keepalive_time net.ipv4.tcp_syncookies";
/// All limits except `nice` and `rtprio`, which give a process priority over the host's own.
const ULIMITS: &str =
    "as core cpu data fsize locks memlock msgqueue nofile nproc rss rttime sigpending stack";
/// Options that permit neither device files nor setuid programs.
const TMPFS_OPTIONS: &str = "exec gid mode noatime nodev noexec nosuid nr_inodes ro rw size uid";
/// The drivers that write only to the container's own files.
const LOG_DRIVERS: &str = "json-file local none";
/// The options that do not choose a receiver.
const LOG_OPTIONS: &str =
    "compress env env-regex labels labels-regex max-buffer-size max-file max-size mode tag";

fn is_in(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// Checks a container of the service named `service`.
pub(crate) fn check(stack: &str, service: &str, spec: &ContainerSpec) -> Verdict {
    let ContainerSpec {
        labels,
        mounts,
        devices,
        privileged,
        sysctls,
        cap_add,
        ulimits,
        oom_score_adj,
        privileges,
        monitor_socket,
        // `references` checks these.
        secrets: _,
        configs: _,
        secret_env: _,
        // These have an effect only inside the container.
        image: _,
        command: _,
        args: _,
        hostname: _,
        env: _,
        dir: _,
        user: _,
        groups: _,
        stop_signal: _,
        stop_grace_period: _,
        drain_period: _,
        read_only: _,
        init: _,
        tty: _,
        open_stdin: _,
        healthcheck: _,
        hosts: _,
        dns: _,
        isolation: _,
        cap_drop: _,
    } = spec;
    names::labels(stack, labels)?;
    only_if(!privileged, "--privileged (privileged)")?;
    only_if(devices.is_empty(), "--device (devices)")?;
    // A monitor sees all stacks.
    only_if(
        monitor_socket.is_none(),
        "the label starling.monitor-socket",
    )?;
    only_if(
        *oom_score_adj >= 0,
        "a negative --oom-score-adj (oom_score_adj)",
    )?;
    for added in cap_add {
        let name = added.to_ascii_uppercase();
        let name = name.strip_prefix("CAP_").unwrap_or(&name);
        only_if(
            is_in(CAPABILITIES, name),
            format_args!("--cap-add {name} (cap_add)"),
        )?;
    }
    for name in sysctls.keys() {
        only_if(
            is_in(SYSCTLS, name),
            format_args!("--sysctl {name} (sysctls)"),
        )?;
    }
    for name in ulimits.iter().map(|limit| &limit.name) {
        only_if(
            is_in(ULIMITS, name),
            format_args!("--ulimit {name} (ulimits)"),
        )?;
    }
    privileges.iter().try_for_each(security_options)?;
    mounts.iter().try_for_each(|one| mount(stack, service, one))
}

fn security_options(privileges: &Privileges) -> Verdict {
    let Privileges {
        selinux,
        seccomp,
        apparmor,
        no_new_privileges: _,
    } = privileges;
    let is_default = selinux
        .as_ref()
        .is_none_or(|it| *it == SelinuxContext::default());
    only_if(is_default, "an SELinux context (security_opt)")?;
    let is_default = matches!(seccomp, None | Some(SeccompOption::Default));
    only_if(is_default, "another seccomp profile (security_opt)")?;
    let is_default = matches!(apparmor, None | Some(AppArmorMode::Default));
    only_if(is_default, "disabling AppArmor (security_opt)")
}

fn mount(stack: &str, service: &str, mount: &Mount) -> Verdict {
    let Mount {
        kind,
        source,
        target: _,
        read_only: _,
        consistency: _,
    } = mount;
    match kind {
        MountKind::Bind(_) => Err(format!(
            "the bind mount of {source} (--mount, volumes) is not allowed: use a named volume, a config or a secret"
        )),
        MountKind::Volume(options) => volumes::check(stack, service, source, options.as_ref()),
        MountKind::Tmpfs(None) => Ok(()),
        MountKind::Tmpfs(Some(TmpfsOptions {
            options,
            size_bytes: _,
            mode: _,
        })) => options
            .iter()
            .filter_map(|words| words.first())
            .try_for_each(|name| {
                only_if(
                    is_in(TMPFS_OPTIONS, name),
                    format_args!("the tmpfs option {name}"),
                )
            }),
    }
}

/// An empty name means the host's default driver, which an admin chose.
pub(crate) fn log_driver(driver: &Driver) -> Verdict {
    let Driver { name, options } = driver;
    let is_allowed = name.is_empty() || is_in(LOG_DRIVERS, name);
    only_if(is_allowed, format_args!("--log-driver {name} (logging)"))?;
    options.keys().try_for_each(|name| {
        only_if(
            is_in(LOG_OPTIONS, name),
            format_args!("--log-opt {name} (logging)"),
        )
    })
}
