//! `ssh://`: the user's own `ssh` runs `system dial-stdio` on the other host.

use super::host::CONNECT_TIMEOUT;
use crate::error::{Error, Result};
use std::io;
use std::os::fd::OwnedFd;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

/// Runs whichever client the remote host has. Uses `sh`, since the user's login shell could be any shell.
const REMOTE_CLIENT: &str = r#"sh -c 'exec "$(command -v starling || echo docker)" "$@"' sh"#;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ssh {
    /// `[USER@]HOST[:PORT][/SOCKET]`.
    pub(super) address: String,
    arguments: Vec<String>,
    /// Whether `ssh` neither asks questions nor prints errors.
    pub(super) is_unattended: bool,
}

impl Ssh {
    pub(super) fn parse(address: &str) -> Result<Ssh> {
        // Do not quote the address, which may contain a password.
        let wrong = || {
            Error::Host("unable to parse the docker host: write ssh://[USER@]HOST[:PORT][/SOCKET], without a password".into())
        };
        let (authority, socket) = address.split_once('/').unwrap_or((address, ""));
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (host, port) = notation::address::host_and_port(host).ok_or_else(wrong)?;
        if host.is_empty() || user.contains(':') {
            return Err(wrong());
        }
        let timeout = format!("-oConnectTimeout={}", CONNECT_TIMEOUT.as_secs());
        let mut arguments = vec!["-T".to_owned(), timeout];
        arguments.extend((!user.is_empty()).then(|| format!("-l{user}")));
        arguments.extend(port.map(|port| format!("-p{port}")));
        arguments.extend(["--", host.trim_matches(['[', ']']), REMOTE_CLIENT].map(String::from));
        if !socket.is_empty() {
            arguments.push(format!(
                "'--host=unix:///{}'",
                socket.replace('\'', r"'\''")
            ));
        }
        arguments.push("system dial-stdio".to_owned());
        Ok(Ssh {
            address: address.to_owned(),
            arguments,
            is_unattended: false,
        })
    }

    /// Uses `socket` on the other host, unless the address names one.
    pub(super) fn or_socket(self, socket: &str) -> Result<Ssh> {
        match self.address.split_once('/').unwrap_or((&self.address, "")) {
            (authority, "") => Ssh::parse(&format!("{authority}{socket}")),
            _ => Ok(self),
        }
    }

    /// Spawns `ssh`, which exits with the connection and prints its own errors.
    pub(super) fn connect(&self, kill_on_drop: bool) -> Result<(UnixStream, Child)> {
        self.spawn(kill_on_drop).map_err(|err| {
            Error::Host(format!(
                "ssh:// requires the ssh command, which cannot be run: {err}"
            ))
        })
    }

    fn spawn(&self, kill_on_drop: bool) -> io::Result<(UnixStream, Child)> {
        let (ours, its) = std::os::unix::net::UnixStream::pair()?;
        let its = OwnedFd::from(its);
        let mut ssh = Command::new("ssh");
        if self.is_unattended {
            // A shared connection would keep the groups that the user had when it was opened.
            ssh.args(["-oBatchMode=yes", "-oControlPath=none"]);
            ssh.stderr(std::process::Stdio::null());
        }
        let child = ssh
            .args(&self.arguments)
            .kill_on_drop(kill_on_drop)
            .stdin(its.try_clone()?)
            .stdout(its)
            .spawn()?;
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?, child))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_socket_yields_to_that_of_the_address() {
        for (address, socket) in [("me@a:2", "d"), ("a/", "d"), ("a/own", "own")] {
            let ssh = Ssh::parse(address).unwrap().or_socket("/d").unwrap();
            let end = format!("'--host=unix:///{socket}' system dial-stdio");
            assert!(ssh.arguments.join(" ").ends_with(&end), "{ssh:?}");
        }
    }

    #[test]
    fn no_part_of_an_address_becomes_an_option_or_a_command() {
        let ssh = Ssh::parse("me@[::1]:22/run/it's.sock").unwrap();
        assert_eq!(ssh.arguments[2..6], ["-lme", "-p22", "--", "::1"]);
        assert_eq!(ssh.arguments[7], r"'--host=unix:///run/it'\''s.sock'");
        for bad in ["", "-v", "me:hush@a", "a:b", "a b"] {
            assert!(!Ssh::parse(bad).unwrap_err().to_string().contains("hush"));
        }
    }
}
