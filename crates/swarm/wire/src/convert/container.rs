//! Container specs.

use super::rules::Required;
use crate::pb::objects as pb;
use model::ContainerSpec;
use model::container::{
    BindOptions, Device, DnsConfig, Healthcheck, Mount, MountKind, Privileges, SeccompOption,
    SelinuxContext, TmpfsOptions, Ulimit, VolumeOptions,
};
use model::secret_or_config::{ConfigRef, FileTarget, SecretEnv, SecretRef};

messages! {
    ContainerSpec = pb::ContainerSpec {
        image, labels, command, args, hostname, env, dir, user, groups, stop_signal, stop_grace_period, drain_period,
        read_only, mounts, init, hosts, dns, isolation, sysctls, cap_add, cap_drop, ulimits, oom_score_adj, privileges,
        tty, open_stdin, healthcheck, secrets, configs, secret_env, devices, monitor_socket, privileged,
    }
    Mount = pb::Mount { kind: Required("the kind of a mount (or it is unknown)"), source, target, read_only, consistency }
    BindOptions = pb::BindOptions {
        propagation, non_recursive, create_mountpoint, read_only_non_recursive, read_only_force_recursive,
    }
    VolumeOptions = pb::VolumeOptions { no_copy, labels, driver, subpath }
    TmpfsOptions = pb::TmpfsOptions { size_bytes, mode, options }
    DnsConfig = pb::DnsConfig { nameservers, search, options }
    Ulimit = pb::Ulimit { name, soft, hard }
    Healthcheck = pb::Healthcheck {
        test,
        interval: Required("the interval of a health check"),
        timeout: Required("the timeout of a health check"),
        start_period: Required("the start period of a health check"),
        start_interval: Required("the start interval of a health check"),
        retries,
    }
    SecretRef = pb::SecretRef { id, name, file: Required("the file of a secret") }
    ConfigRef = pb::ConfigRef { id, name, file }
    FileTarget = pb::FileTarget { name, uid, gid, mode }
    SecretEnv = pb::SecretEnv { id, name, variable }
    Device = pb::Device { host_path, container_path, permissions }
    Privileges = pb::Privileges { no_new_privileges, selinux, seccomp, apparmor }
    SelinuxContext = pb::SelinuxContext { disable, user, role, kind, level }
}

wrappers! {
    Option<BindOptions> = pb::Bind { options }
    Option<VolumeOptions> = pb::Volume { options }
    Option<TmpfsOptions> = pb::Tmpfs { options }
    Vec<String> = pb::MountOption { parts }
    SeccompOption = pb::Seccomp { option: Required("the seccomp option (or it is unknown)") }
}

oneof! {
    MountKind = pb::mount::Kind;
    values { Bind.0 = Bind, Volume.0 = Volume, Tmpfs.0 = Tmpfs }
}

oneof! {
    SeccompOption = pb::seccomp::Option;
    values { Custom.0 = Custom }
    units { Default = Default(pb::Nothing {}), Unconfined = Unconfined(pb::Nothing {}) }
}
