//! An OCI bundle with the isolation of `starling run --network none`: namespaces, capabilities, seccomp and limits.
//! Its root is a plain directory, so a bare runtime does less than an engine: no overlay, log or record.

use anyhow::{Context, Result};
use cluster_tests::hosts::{Host, rootfs_tar};
use serde_json::{Value, json};

/// The limits of each measured container.
pub(crate) const MEMORY_BYTES: u64 = 64 << 20;
pub(crate) const PIDS: u64 = 100;

/// Podman's edition of Docker's default profile, from Debian's `golang-github-containers-common`.
const PROFILE: &str = "/usr/share/containers/seccomp.json";
/// Docker's defaults.
const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP \
    NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE";
const MASKED: &str = "/proc/asound /proc/acpi /proc/kcore /proc/keys /proc/latency_stats /proc/timer_list \
    /proc/timer_stats /proc/sched_debug /proc/scsi /sys/firmware";
const READ_ONLY: &str = "/proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger";
/// Target, type and options.
const MOUNTS: [(&str, &str, &str); 7] = [
    ("/proc", "proc", "nosuid noexec nodev"),
    ("/dev", "tmpfs", "nosuid mode=755 size=65536k"),
    ("/dev/pts", "devpts", "nosuid newinstance ptmxmode=0666"),
    ("/dev/shm", "tmpfs", "nosuid noexec nodev size=65536k"),
    ("/dev/mqueue", "mqueue", "nosuid noexec nodev"),
    ("/sys", "sysfs", "nosuid noexec nodev ro"),
    ("/sys/fs/cgroup", "cgroup", "nosuid noexec nodev ro"),
];

/// Writes the bundle to the host's disk, and returns its directory.
pub(crate) fn write(host: &Host) -> Result<String> {
    let dir = host.dir().join("bundle");
    tar::Archive::new(rootfs_tar()?.as_slice()).unpack(dir.join("rootfs"))?;
    let words = |text: &'static str| text.split(' ').collect::<Vec<_>>();
    let held: Vec<String> = (CAPABILITIES.split(' ').map(|name| format!("CAP_{name}"))).collect();
    let mounts = MOUNTS.map(|(target, kind, options)| {
        json!({"destination": target, "type": kind, "source": kind, "options": words(options)})
    });
    let namespaces = ["pid", "network", "ipc", "uts", "mount"].map(|kind| json!({"type": kind}));
    let config = json!({
        "ociVersion": "1.0.0",
        "hostname": "peer",
        "root": {"path": "rootfs"},
        "mounts": mounts,
        "process": {
            "args": ["/bin/true"],
            "cwd": "/",
            "user": {"uid": 0, "gid": 0},
            "capabilities": {"bounding": held, "effective": held, "permitted": held},
        },
        "linux": {
            "namespaces": namespaces,
            "cgroupsPath": format!("{}/peer", host.cgroup()),
            "resources": {
                "memory": {"limit": MEMORY_BYTES},
                "pids": {"limit": PIDS},
                "devices": [{"allow": false, "access": "rwm"}],
            },
            "maskedPaths": words(MASKED),
            "readonlyPaths": words(READ_ONLY),
            "seccomp": seccomp()?,
        },
    });
    std::fs::write(dir.join("config.json"), config.to_string())?;
    Ok(dir.display().to_string())
}

/// The rules of the profile that hold for every architecture and set of capabilities.
fn seccomp() -> Result<Value> {
    let text = std::fs::read(PROFILE).with_context(|| format!("cannot read {PROFILE}"))?;
    let profile: Value = serde_json::from_slice(&text)?;
    let is_general = |rule: &&Value| rule["includes"] == json!({}) && rule["excludes"] == json!({});
    let all = profile["syscalls"].as_array().context("no system calls")?;
    let mut rules: Vec<Value> = (all.iter().filter(is_general))
        .map(|rule| json!({"names": rule["names"], "action": rule["action"], "args": rule["args"]}))
        .collect();
    rules.push(json!({"names": ["arch_prctl"], "action": "SCMP_ACT_ALLOW"}));
    let architectures = match std::env::consts::ARCH {
        "aarch64" => json!(["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]),
        _ => json!(["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]),
    };
    Ok(json!({
        "defaultAction": profile["defaultAction"],
        "defaultErrnoRet": profile["defaultErrnoRet"],
        "architectures": architectures,
        "syscalls": rules,
    }))
}
