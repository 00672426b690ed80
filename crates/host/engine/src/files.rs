//! Writes a container's hostname, hosts and resolv.conf. Also creates directories and files with modes that ignore the
//! daemon's umask, because users other than root read a container's files.

use crate::config::{ContainerConfig, DnsConfig, NetworkMode};
use std::fmt::Write as _;
use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

/// Docker's `hosts` lines for a container that does not use the host network.
const HOSTS: &str = "127.0.0.1\tlocalhost\n\
    ::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::\tip6-localnet\n\
    ff00::\tip6-mcastprefix\n\
    ff02::1\tip6-allnodes\n\
    ff02::2\tip6-allrouters\n";

/// Stands for the host's address in a line for `hosts`.
pub(crate) const HOST_GATEWAY: &str = "host-gateway";
/// Maximum bytes to read from a container's `hosts`, which the container can write to.
const LONGEST_HOSTS: u64 = 4 << 20;

const RESOLV: &str = "/etc/resolv.conf";
/// The address of systemd-resolved's stub resolver. The next constant is the file that lists its upstream servers.
const SYSTEMD_STUB: &str = "127.0.0.53";
const SYSTEMD_RESOLV: &str = "/run/systemd/resolve/resolv.conf";
/// Where the resolver of a container on a network listens.
const RESOLVER: &str = "127.0.0.11";
/// The search domain setting that means none, not even the host's.
const NO_SEARCH: &[&str] = &["."];

/// Mode of directories that only the daemon's own processes enter.
pub(crate) const PRIVATE: u32 = 0o710;
/// Mode of world-readable directories.
pub(crate) const PUBLIC: u32 = 0o755;
/// Mode of world-readable files.
const READABLE: u32 = 0o644;

/// Creates a directory with exactly this mode.
pub(crate) fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    // Never grant more than the final mode.
    DirBuilder::new().mode(mode).create(path)?;
    set_mode(path, mode)
}

/// Creates a world-readable directory and its missing parents.
pub(crate) fn make_directories(path: &Path) -> io::Result<()> {
    if disk::is_dir(path)? {
        return Ok(());
    }
    path.parent().map(make_directories).transpose()?;
    match make_directory(path, PUBLIC) {
        // It was created concurrently.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && disk::is_dir(path)? => Ok(()),
        other => other,
    }
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(mode))
}

/// The inputs to a container's network files other than its own settings.
#[derive(Default)]
pub(crate) struct NetworkFileInputs {
    /// The part of the host's `resolv.conf` that the container can use.
    resolv: String,
    pub(crate) has_resolver: bool,
    /// What [`HOST_GATEWAY`] stands for.
    pub(crate) host_gateway: Vec<IpAddr>,
    /// Further lines of `hosts`.
    pub(crate) hosts: Vec<String>,
}

impl NetworkFileInputs {
    pub(crate) fn of(config: &ContainerConfig) -> NetworkFileInputs {
        let mut resolv = read(RESOLV);
        if matches!(config.network, NetworkMode::Connected(_)) {
            if resolv.lines().filter_map(nameserver).eq([SYSTEMD_STUB]) {
                resolv = std::fs::read_to_string(SYSTEMD_RESOLV).unwrap_or(resolv);
            }
            resolv = reachable(&resolv);
        }
        let has_resolver = matches!(config.network, NetworkMode::Joined { .. });
        NetworkFileInputs {
            resolv,
            has_resolver,
            ..NetworkFileInputs::default()
        }
    }

    pub(crate) fn has_nameserver(&self) -> bool {
        self.resolv.lines().any(|line| nameserver(line).is_some())
    }
}

fn nameserver(line: &str) -> Option<&str> {
    line.trim_start()
        .strip_prefix("nameserver")?
        .split_whitespace()
        .next()
}

/// Removes the name servers that only the host can reach.
fn reachable(resolv: &str) -> String {
    let is_reached = |server: &str| {
        server
            .parse()
            .is_ok_and(|server: Ipv4Addr| !server.is_loopback())
    };
    let lines = resolv.split_inclusive('\n');
    lines
        .filter(|line| nameserver(line).is_none_or(is_reached))
        .collect()
}

/// Writes the three files into a new container's directory.
pub(crate) fn write(dir: &Path, config: &ContainerConfig, hostname: &str) -> io::Result<()> {
    overwrite(&dir.join("hostname"), &format!("{hostname}\n"))?;
    renew(dir, config, hostname, &NetworkFileInputs::of(config))
}

/// Writes the files that depend on the container's networks.
pub(crate) fn renew(
    dir: &Path,
    config: &ContainerConfig,
    hostname: &str,
    around: &NetworkFileInputs,
) -> io::Result<()> {
    let resolv = match around.has_resolver {
        true => resolv_conf(&inside(&config.dns, &around.resolv), &around.resolv),
        false => resolv_conf(&config.dns, &around.resolv),
    };
    overwrite(&dir.join("resolv.conf"), &resolv)?;
    overwrite(
        &dir.join("hosts"),
        &hosts(config, hostname, &read("/etc/hosts"), around),
    )
}

/// Points a running container's `resolv.conf` at the embedded resolver.
pub(crate) fn use_resolver(dir: &Path, dns: &DnsConfig) -> io::Result<()> {
    let of_host = read(RESOLV);
    overwrite(
        &dir.join("resolv.conf"),
        &resolv_conf(&inside(dns, &of_host), &of_host),
    )
}

/// Removes lines from a container's `hosts` and adds others.
pub(crate) fn edit_hosts(
    dir: &Path,
    goes: impl Fn(&str) -> bool,
    new: &[String],
) -> io::Result<()> {
    let path = dir.join("hosts");
    let old = io::read_to_string(File::open(&path)?.take(LONGEST_HOSTS))?;
    if old.len() as u64 == LONGEST_HOSTS {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let lines = old
        .lines()
        .filter(|line| !goes(line))
        .chain(new.iter().map(String::as_str));
    overwrite(
        &path,
        &lines.flat_map(|line| [line, "\n"]).collect::<String>(),
    )
}

/// Writes in place, since the file may be mounted. It is never truncated to empty, which would make ext4 flush it.
pub(crate) fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let old = file.metadata()?;
    file.write_all(text.as_bytes())?;
    if old.len() > text.len() as u64 {
        file.set_len(text.len() as u64)?;
    }
    match old.permissions().mode() & 0o777 {
        READABLE => Ok(()),
        _ => file.set_permissions(Permissions::from_mode(READABLE)),
    }
}

/// DNS settings for using the embedded resolver, which each container on a network has. Docker's `ndots:0` makes
/// single-label names reach it unchanged.
fn inside(dns: &DnsConfig, of_host: &str) -> DnsConfig {
    let mut options = dns.options.clone();
    if options.is_empty() {
        let lines = of_host
            .lines()
            .filter_map(|line| line.trim_start().strip_prefix("options"));
        let lines = lines.filter_map(|line| line.split(['#', ';']).next());
        options.extend(lines.flat_map(str::split_whitespace).map(str::to_owned));
    }
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        options.push("ndots:0".into());
    }
    DnsConfig {
        nameservers: vec![RESOLVER.into()],
        search: dns.search.clone(),
        options,
    }
}

/// Reads a host file. A missing file counts as empty.
fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

fn hosts(
    config: &ContainerConfig,
    hostname: &str,
    of_host: &str,
    around: &NetworkFileInputs,
) -> String {
    let mut text = match &config.network {
        NetworkMode::Host => of_host.to_owned(),
        _ => HOSTS.to_owned(),
    };
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    for line in &config.extra_hosts {
        let (address, names) = line.split_once(' ').unwrap_or((line, ""));
        // Writing to a String cannot fail.
        let _ = match address {
            HOST_GATEWAY => around
                .host_gateway
                .iter()
                .try_for_each(|address| writeln!(text, "{address}\t{names}")),
            _ => writeln!(text, "{address}\t{names}"),
        };
    }
    text.extend(around.hosts.iter().flat_map(|line| [line.as_str(), "\n"]));
    if let NetworkMode::Joined { networks, .. } = &config.network {
        let networks: Vec<_> = networks.iter().filter(|network| !network.ingress).collect();
        if networks.is_empty() {
            // Applications resolve their own host name. This is Debian's convention for hosts without an address.
            let _ = writeln!(text, "127.0.1.1\t{hostname}");
        }
        for (address, _) in networks.iter().flat_map(|network| &network.addresses) {
            let _ = writeln!(text, "{address}\t{hostname}");
        }
    }
    text
}

/// The host's settings, each kind replaced where the container has its own.
fn resolv_conf(dns: &DnsConfig, of_host: &str) -> String {
    let kinds = [
        ("nameserver", &dns.nameservers),
        ("search", &dns.search),
        ("options", &dns.options),
    ];
    let replaced = |line: &&str| {
        let word = line.split_whitespace().next().unwrap_or_default();
        !kinds
            .iter()
            .any(|(kind, own)| *kind == word && !own.is_empty())
    };
    let mut text = String::new();
    for line in of_host.lines().filter(replaced) {
        let _ = writeln!(text, "{line}");
    }
    for server in &dns.nameservers {
        let _ = writeln!(text, "nameserver {server}");
    }
    // In Docker, a search domain of `.` means none at all.
    let is_set = |(_, own): &&(&str, &Vec<String>)| !own.is_empty() && *own != NO_SEARCH;
    for (kind, own) in kinds.iter().skip(1).filter(is_set) {
        let _ = writeln!(text, "{kind} {}", own.join(" "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::JoinedNetwork;

    #[test]
    fn a_container_gets_only_reachable_name_servers() {
        let host = "nameserver 127.0.0.1\nnameserver fe80::1%eth0\nnameserver 10.0.0.1\nsearch a\n";
        assert_eq!(reachable(host), "nameserver 10.0.0.1\nsearch a\n");
    }

    #[test]
    fn hosts_file_has_dockers_entries_or_the_hosts() {
        let mut config = ContainerConfig {
            extra_hosts: vec!["10.0.0.9 db db.local".into()],
            ..ContainerConfig::default()
        };
        let own = hosts(&config, "c", "1.2.3.4 box", &NetworkFileInputs::default());
        assert!(own.starts_with("127.0.0.1\tlocalhost\n"), "{own}");
        assert!(own.ends_with("10.0.0.9\tdb db.local\n"), "{own}");
        config.network = NetworkMode::Joined {
            namespace: "/run/n".into(),
            networks: [("10.255.0.7", true), ("10.0.1.5", false)]
                .map(|(address, ingress)| JoinedNetwork {
                    addresses: vec![(address.parse().unwrap(), 24)],
                    ingress,
                    ..JoinedNetwork::default()
                })
                .into(),
        };
        let joined = hosts(&config, "c", "1.2.3.4 box", &NetworkFileInputs::default());
        assert!(joined.ends_with("db.local\n10.0.1.5\tc\n"), "{joined}");
        config.network = NetworkMode::Host;
        assert_eq!(
            hosts(&config, "c", "1.2.3.4 box", &NetworkFileInputs::default()),
            "1.2.3.4 box\n10.0.0.9\tdb db.local\n"
        );
    }

    #[test]
    fn embedded_resolver_keeps_host_options_unless_overridden() {
        let check = |own: &[&str], host: &str, expected: &str| {
            let dns = DnsConfig {
                options: own.iter().map(|option| (*option).to_owned()).collect(),
                ..DnsConfig::default()
            };
            let text = resolv_conf(&inside(&dns, host), host);
            assert_eq!(text, format!("nameserver 127.0.0.11\noptions {expected}\n"));
        };
        let host = "nameserver 1.1.1.1\noptions timeout:1 # short\noptions rotate\n";
        check(&[], host, "timeout:1 rotate ndots:0");
        check(&["attempts:5"], host, "attempts:5 ndots:0");
        check(&[], "options ndots:2\n", "ndots:2");
        check(&[], "", "ndots:0");
    }

    #[test]
    fn resolver_settings_replace_the_hosts_by_kind() {
        let host = "# by hand\nnameserver 1.1.1.1\nsearch a.example\n";
        assert_eq!(resolv_conf(&DnsConfig::default(), host), host);
        let dns = DnsConfig {
            nameservers: vec!["9.9.9.9".into(), "8.8.8.8".into()],
            search: vec![],
            options: vec!["ndots:2".into(), "rotate".into()],
        };
        assert_eq!(
            resolv_conf(&dns, host),
            "# by hand\nsearch a.example\nnameserver 9.9.9.9\nnameserver 8.8.8.8\noptions ndots:2 rotate\n"
        );
        let none = DnsConfig {
            search: vec![".".into()],
            ..DnsConfig::default()
        };
        assert_eq!(resolv_conf(&none, host), "# by hand\nnameserver 1.1.1.1\n");
    }
}
