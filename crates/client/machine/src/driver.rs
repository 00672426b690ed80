//! The drivers: where a machine comes from, and how it is reached.

use crate::qemu::{QemuFlags, Vm, process};
use crate::ssh::{Failure, Login};
use crate::store::{Machine, read_pem};
use clap::Args;
use client::{Error, Host, Result, Tls};
use notation::address::host_and_port;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

/// The copy of `--generic-ssh-key`, under docker-machine's name for it.
const KEY_FILE: &str = "id_rsa";

/// A driver with the settings of one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", rename_all_fields = "PascalCase")]
pub(crate) enum Driver {
    /// An existing host with an SSH login.
    Generic(Login),
    /// A local virtual machine.
    Qemu(Vm),
    /// An existing daemon.
    None { url: String },
}

/// The state of a host, in docker-machine's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Running,
    Stopped,
    Error,
    Timeout,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl Driver {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Driver::Generic(_) => "generic",
            Driver::Qemu(_) => "qemu",
            Driver::None { .. } => "none",
        }
    }

    pub(crate) fn login(&self) -> Option<&Login> {
        match self {
            Driver::Generic(login) | Driver::Qemu(Vm { login, .. }) => Some(login),
            Driver::None { .. } => None,
        }
    }

    pub(crate) fn vm(&self) -> Option<&Vm> {
        match self {
            Driver::Qemu(vm) => Some(vm),
            Driver::Generic(_) | Driver::None { .. } => None,
        }
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Driver::Generic(login) | Driver::Qemu(Vm { login, .. }) => login.url(),
            Driver::None { url } => url.clone(),
        }
    }

    /// Returns the host's address or name. It is empty for a Unix socket.
    pub(crate) fn address(&self) -> String {
        let url = self.url();
        let authority = url.split('/').nth(2).unwrap_or_default();
        let host = host_and_port(authority.rsplit('@').next().unwrap_or_default());
        host.map_or("", |(host, _)| host.trim_matches(['[', ']']))
            .to_owned()
    }

    /// Whether both reach the same host. A repeated `create` may correct the user and the key.
    pub(crate) fn is_same_host(&self, other: &Driver) -> bool {
        match (self.login(), other.login()) {
            (Some(ours), Some(theirs)) => {
                (&ours.address, ours.port()) == (&theirs.address, theirs.port())
            }
            _ => self == other,
        }
    }
}

impl Machine {
    /// Fails if it is a virtual machine that is stopped.
    pub(crate) fn check_running(&self) -> Result<()> {
        if self.is_powered_off()? {
            let name = &self.name;
            return Err(crate::failed(format!(
                "{name} is not running: run 'machine start {name}'"
            )));
        }
        Ok(())
    }

    /// Whether it is a virtual machine that is stopped.
    pub(crate) fn is_powered_off(&self) -> Result<bool> {
        Ok(self.driver.vm().is_some() && !process::is_running(&self.directory)?)
    }

    /// Returns the host's state, and the reason for an error.
    pub(crate) async fn state(&self) -> (State, String) {
        let Driver::Generic(login) = &self.driver else {
            return match self.is_powered_off() {
                Ok(false) => (State::Running, String::new()),
                Ok(true) => (State::Stopped, String::new()),
                Err(err) => (State::Error, err.to_string()),
            };
        };
        match login.run("true").await {
            Ok(_) => (State::Running, String::new()),
            Err(Failure::Unreachable(why)) => (State::Stopped, why),
            Err(Failure::Ssh(why) | Failure::Command(why)) => (State::Error, why),
        }
    }
}

/// The flags that select and configure a driver.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DriverFlags {
    /// Driver: generic (a host with an SSH login), qemu (a local virtual machine) or none (an existing daemon)
    #[arg(
        short,
        long,
        value_name = "DRIVER",
        env = "MACHINE_DRIVER",
        hide_env_values = true,
        default_value = "generic"
    )]
    driver: String,
    /// Address or name of the host
    #[arg(long, value_name = "ADDRESS")]
    generic_ip_address: Option<String>,
    /// SSH user: root, or a user with sudo without a password
    #[arg(long, value_name = "USER", default_value = "root")]
    generic_ssh_user: String,
    /// SSH port (default 22)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    generic_ssh_port: Option<u16>,
    /// Private SSH key, which is made known to ssh by one line in ~/.ssh/config (default: the keys that ssh uses)
    #[arg(long, value_name = "FILE")]
    generic_ssh_key: Option<PathBuf>,
    /// Address of the daemon for the driver none: tcp://HOST:PORT, ssh://USER@HOST or unix://PATH
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    pub(crate) qemu: QemuFlags,
}

/// docker-machine's flags for the client's certificates.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct TlsFlags {
    /// CA of the daemon, for 'create --driver none'
    #[arg(
        long = "tls-ca-cert",
        global = true,
        display_order = 100,
        value_name = "FILE"
    )]
    authority: Option<PathBuf>,
    /// Client certificate, for 'create --driver none'
    #[arg(
        long = "tls-client-cert",
        global = true,
        display_order = 100,
        value_name = "FILE"
    )]
    certificate: Option<PathBuf>,
    /// Client key, for 'create --driver none'
    #[arg(
        long = "tls-client-key",
        global = true,
        display_order = 100,
        value_name = "FILE"
    )]
    key: Option<PathBuf>,
}

/// Files for a machine's directory, each a name and a text.
pub(crate) type Files = Vec<(&'static str, String)>;

impl DriverFlags {
    /// Returns the driver of a machine with this directory, and the files that it needs there.
    pub(crate) fn driver(&self, tls: &TlsFlags, directory: &Path) -> Result<(Driver, Files)> {
        let tls = Tls {
            authority: tls.authority.clone(),
            certificate: tls.certificate.clone(),
            key: tls.key.clone(),
            skips_verify: false,
        };
        match self.driver.as_str() {
            name @ ("generic" | "qemu") if self.url.is_some() || tls != Tls::default() => {
                Err(Error::usage(format!(
                    "--url and the --tls flags are for --driver none: the driver {name} uses only SSH"
                )))
            }
            "generic" | "none" if self.qemu.is_given() => {
                Err(Error::usage("the --qemu flags are for --driver qemu"))
            }
            "qemu" | "none" if self.has_generic_flags() => {
                Err(Error::usage("the --generic flags are for --driver generic"))
            }
            "generic" => self.generic(directory),
            "qemu" => Ok((Driver::Qemu(self.qemu.vm(None)), Files::new())),
            "none" => self.none(&tls),
            "virtualbox" => Err(Error::usage(
                "the driver virtualbox is not supported: use --driver qemu, with --qemu-cpu-count, --qemu-memory and --qemu-disk-size",
            )),
            other => Err(Error::usage(format!(
                "there is no driver {other:?}: use generic, qemu or none"
            ))),
        }
    }

    fn has_generic_flags(&self) -> bool {
        self.generic_ip_address.is_some()
            || self.generic_ssh_key.is_some()
            || self.generic_ssh_port.is_some()
    }

    fn generic(&self, directory: &Path) -> Result<(Driver, Files)> {
        let address = self.generic_ip_address.as_deref();
        let address =
            address.ok_or_else(|| Error::usage("the driver generic needs --generic-ip-address"))?;
        let user = &self.generic_ssh_user;
        if !is_word(address) && address.parse::<Ipv6Addr>().is_err() {
            return Err(Error::usage(format!(
                "--generic-ip-address {address:?} is not an address or a name: the user and the port have their own flags"
            )));
        }
        if !is_word(user) {
            return Err(Error::usage(format!(
                "--generic-ssh-user {user:?} is not a valid user name"
            )));
        }
        let mut files = Files::new();
        if let Some(path) = &self.generic_ssh_key {
            let key = read_pem("--generic-ssh-key", path)?;
            if !key.contains("PRIVATE KEY-----") {
                return Err(Error::usage(format!(
                    "--generic-ssh-key {} is not a private key in OpenSSH's or PEM format",
                    path.display()
                )));
            }
            files.push((KEY_FILE, key));
        }
        let login = Login {
            address: address.to_owned(),
            user: user.clone(),
            port: self.generic_ssh_port,
            key: self
                .generic_ssh_key
                .is_some()
                .then(|| directory.join(KEY_FILE)),
            names_socket: false,
        };
        Ok((Driver::Generic(login), files))
    }

    fn none(&self, tls: &Tls) -> Result<(Driver, Files)> {
        let url = self
            .url
            .as_deref()
            .ok_or_else(|| Error::usage("the driver none needs --url"))?;
        let given = Some(tls).filter(|tls| tls.files().next().is_some());
        given.map(Tls::config).transpose()?;
        let host = Host::with_tls(url, given.cloned())?;
        if host.tls() != given {
            return Err(Error::usage("the --tls flags need --url tcp://HOST:PORT"));
        }
        let files = tls
            .files()
            .map(|(name, path)| Ok((name, read_pem("TLS file", path)?)));
        Ok((
            Driver::None {
                url: host.to_string(),
            },
            files.collect::<Result<_>>()?,
        ))
    }
}

/// Whether ssh, its configuration and a URL all take the text as one plain word.
pub(crate) fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn driver(line: &str) -> Result<Driver> {
        let command = DriverFlags::augment_args(clap::Command::new("create").no_binary_name(true));
        let flags =
            DriverFlags::from_arg_matches(&command.get_matches_from(line.split(' '))).unwrap();
        Ok(flags.driver(&TlsFlags::default(), Path::new("/m"))?.0)
    }

    #[test]
    fn urls_and_addresses() {
        for (line, url, address) in [
            (
                "--generic-ip-address=a.example",
                "ssh://root@a.example",
                "a.example",
            ),
            (
                "--generic-ip-address=::1 --generic-ssh-user=me --generic-ssh-port=2",
                "ssh://me@[::1]:2",
                "::1",
            ),
            ("-d none --url a:7", "tcp://a:7", "a"),
            ("-d none --url /run/s", "unix:///run/s", ""),
        ] {
            let driver = driver(line).unwrap();
            assert_eq!(
                (driver.url().as_str(), driver.address().as_str()),
                (url, address)
            );
            Host::parse(url).unwrap();
        }
    }

    #[test]
    fn bad_flags_are_refused_by_name() {
        for (line, why) in [
            ("-d qemu --generic-ssh-port=2", "for --driver generic"),
            ("--qemu-memory=512", "for --driver qemu"),
            ("-d virtualbox", "use --driver qemu"),
            ("-d amazonec2", "there is no driver \"amazonec2\""),
            ("-d generic", "needs --generic-ip-address"),
            ("-d none", "needs --url"),
            ("--url a:1", "for --driver none"),
            ("--generic-ip-address=me@a:22", "their own flags"),
            ("--generic-ip-address=-oX", "not an address"),
            ("--generic-ip-address=a --generic-ssh-user=a;b", "user name"),
            (
                "--generic-ip-address=a --generic-ssh-key=/dev/null",
                "not a private key",
            ),
        ] {
            let text = driver(line).unwrap_err().to_string();
            assert!(text.contains(why), "{line}: {text}");
        }
    }
}
