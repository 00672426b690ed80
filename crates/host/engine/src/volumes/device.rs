//! The `local` driver's options: a file system that is mounted while a container uses the volume.

use super::Volume;
use crate::error::VolumeError;
use rooted::is_mount_point;
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};
use std::collections::BTreeMap;
use std::ffi::CString;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};

/// Options that Docker's driver knows, and which other ones each needs.
const OPTIONS: [(&str, &[&str]); 3] = [
    ("type", &["device"]),
    ("o", &["device", "type"]),
    ("device", &["type"]),
];

/// Validates the options, with Docker's messages.
pub(super) fn check(options: &BTreeMap<String, String>) -> Result<(), VolumeError> {
    let invalid = |text: String| Err(VolumeError::Invalid(text));
    for name in options.keys() {
        if name == "size" {
            let text = "quota size requested but no quota support: limit the file system of the device instead";
            return invalid(text.into());
        }
        let Some((_, needs)) = OPTIONS.iter().find(|(known, _)| known == name) else {
            return invalid(format!("invalid option: \"{name}\""));
        };
        let missing = |other: &&&str| options.get(**other).is_none_or(String::is_empty);
        if let Some(other) = needs.iter().find(missing) {
            return invalid(format!("missing required option: \"{other}\""));
        }
    }
    Ok(())
}

/// Mounts the volume's device. Does nothing if the volume has no options or is already mounted.
pub(super) fn mount(volume: &Volume) -> Result<(), VolumeError> {
    let (kind, device) = (option(volume, "type"), option(volume, "device"));
    let failed = |source: io::Error| VolumeError::Mount {
        name: volume.name.clone(),
        device: device.into(),
        source,
    };
    if device.is_empty() || is_mount_point(&volume.mountpoint).map_err(failed)? {
        return Ok(());
    }
    let (flags, data) = flags(option(volume, "o"));
    let data = with_address(kind, device, data).map_err(failed)?;
    let data = CString::new(data.join(",")).map_err(|e| failed(e.into()))?;
    let data = (!data.is_empty()).then_some(data);
    let target = &volume.mountpoint;
    rustix::mount::mount(device, target, kind, flags, data.as_deref())
        .map_err(|errno| failed(errno.into()))?;
    // A bind mount ignores other flags, so they need a remount.
    let rest = flags - (MountFlags::BIND | MountFlags::REC);
    if flags.contains(MountFlags::BIND) && !rest.is_empty() {
        let again = rustix::mount::mount_remount(target, MountFlags::BIND | rest, c"");
        if let Err(errno) = again {
            // Report the original error.
            let _ = unmount(volume);
            return Err(failed(errno.into()));
        }
    }
    Ok(())
}

fn option<'a>(volume: &'a Volume, name: &str) -> &'a str {
    volume.options.get(name).map_or("", String::as_str)
}

/// Succeeds only when nothing is mounted on the volume any more. A busy mount is detached, as in Docker.
pub(super) fn unmount(volume: &Volume) -> io::Result<()> {
    let target = &volume.mountpoint;
    let (mount_flags, _) = flags(option(volume, "o"));
    let may_be_bind = volume.options.is_empty() || mount_flags.contains(MountFlags::BIND);
    loop {
        match is_mount_point(target) {
            Ok(true) => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => return Ok(()),
        }
        match rustix::mount::unmount(target, UnmountFlags::NOFOLLOW) {
            Err(Errno::BUSY) => {}
            other => {
                other?;
                continue;
            }
        }
        if may_be_bind {
            // The mount is made private first. Otherwise, unmounting the mounts below it would also unmount their originals on
            // the host.
            let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
            rustix::mount::mount_change(target, private)?;
        }
        rustix::mount::unmount(target, UnmountFlags::NOFOLLOW | UnmountFlags::DETACH)?;
    }
}

/// Splits options into mount(2) flags and file system data.
fn flags(options: &str) -> (MountFlags, Vec<String>) {
    let mut flags = MountFlags::empty();
    let mut data = Vec::new();
    for option in options.split(',').map(str::trim).filter(|o| !o.is_empty()) {
        let (on, flag) = match option {
            "defaults" => continue,
            "ro" => (true, MountFlags::RDONLY),
            "rw" => (false, MountFlags::RDONLY),
            "nosuid" => (true, MountFlags::NOSUID),
            "suid" => (false, MountFlags::NOSUID),
            "nodev" => (true, MountFlags::NODEV),
            "dev" => (false, MountFlags::NODEV),
            "noexec" => (true, MountFlags::NOEXEC),
            "exec" => (false, MountFlags::NOEXEC),
            "sync" => (true, MountFlags::SYNCHRONOUS),
            "async" => (false, MountFlags::SYNCHRONOUS),
            "dirsync" => (true, MountFlags::DIRSYNC),
            "noatime" => (true, MountFlags::NOATIME),
            "atime" => (false, MountFlags::NOATIME),
            "nodiratime" => (true, MountFlags::NODIRATIME),
            "diratime" => (false, MountFlags::NODIRATIME),
            "relatime" => (true, MountFlags::RELATIME),
            "norelatime" => (false, MountFlags::RELATIME),
            "strictatime" => (true, MountFlags::STRICTATIME),
            "bind" => (true, MountFlags::BIND),
            "rbind" => (true, MountFlags::BIND | MountFlags::REC),
            other => {
                data.push(other.to_owned());
                continue;
            }
        };
        flags.set(flag, on);
    }
    (flags, data)
}

/// The kernel resolves no names: it needs the server's address in `addr=`. Without that option the device names the
/// server.
fn with_address(kind: &str, device: &str, mut data: Vec<String>) -> io::Result<Vec<String>> {
    let server = match kind {
        "nfs" | "nfs4" => device.split_once(":/").map(|(server, _)| server),
        "cifs" | "smb3" => device
            .strip_prefix("//")
            .or(device.strip_prefix(r"\\"))
            .and_then(|rest| rest.split(['/', '\\']).next()),
        _ => return Ok(data),
    };
    let is_address = |option: &String| option.starts_with("addr=") || option.starts_with("ip=");
    if !data.iter().any(is_address) {
        let server = server.filter(|server| !server.is_empty());
        data.extend(server.map(|server| format!("addr={server}")));
    }
    for option in data.iter_mut().filter(|option| is_address(option)) {
        if let Some((key, server)) = option.split_once('=') {
            *option = format!("{key}={}", resolve(server)?);
        }
    }
    Ok(data)
}

/// IPv4 is preferred, as in Docker.
fn resolve(server: &str) -> io::Result<IpAddr> {
    let failed = |why: String| {
        io::Error::other(format!(
            "error resolving passed in network volume address: {server}: {why}"
        ))
    };
    let found = (server.trim_matches(['[', ']']), 0).to_socket_addrs();
    let found = found.map_err(|error| failed(error.to_string()))?;
    let first = found
        .map(|address| address.ip())
        .min_by_key(IpAddr::is_ipv6);
    first.ok_or_else(|| failed("it has no address".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).collect()
    }

    #[test]
    fn options_are_checked_as_docker_does() {
        assert!(check(&options("")).is_ok());
        assert!(check(&options("type=tmpfs device=tmpfs o=size=1m")).is_ok());
        for (given, text) in [
            ("foo=1", "invalid option: \"foo\""),
            ("type=nfs", "missing required option: \"device\""),
            ("device=/x", "missing required option: \"type\""),
        ] {
            assert_eq!(check(&options(given)).unwrap_err().to_string(), text);
        }
        assert!(check(&options("size=1g")).is_err());
    }

    #[test]
    fn flags_and_data_are_separated() {
        let (set, data) = flags("ro,size=1m,nosuid,suid,uid=7");
        assert_eq!(set, MountFlags::RDONLY);
        assert_eq!(data, ["size=1m", "uid=7"]);
    }

    #[test]
    fn the_server_of_a_share_is_resolved() {
        for (kind, device, given, expected) in [
            (
                "cifs",
                "//localhost/share",
                "vers=3",
                "vers=3,addr=127.0.0.1",
            ),
            ("smb3", r"\\localhost\share", "", "addr=127.0.0.1"),
            ("cifs", "//other/share", "addr=localhost", "addr=127.0.0.1"),
            ("cifs", "//other/share", "ip=127.0.0.2", "ip=127.0.0.2"),
            (
                "nfs",
                ":/export",
                "addr=localhost,soft",
                "addr=127.0.0.1,soft",
            ),
            ("nfs4", "localhost:/export", "", "addr=127.0.0.1"),
            ("nfs", "[::1]:/export", "", "addr=::1"),
            ("nfs", ":/export", "soft", "soft"),
            ("none", "//srv/share", "", ""),
        ] {
            let data = with_address(kind, device, flags(given).1).unwrap();
            assert_eq!(data.join(","), expected, "{device}");
        }
    }
}
