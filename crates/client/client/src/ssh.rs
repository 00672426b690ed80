//! `ssh://`: the user's own `ssh` runs `system dial-stdio` on the other host.

use super::host::CONNECT_TIMEOUT;
use crate::error::{Error, Result};
use isolation::lock;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::pin::Pin;
use std::process::Stdio;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

/// Runs whichever client the remote host has. Uses `sh`, since the user's login shell could be any shell.
const REMOTE_CLIENT: &str = r#"sh -c 'exec "$(command -v starling || echo docker)" "$@"' sh"#;

/// The seconds for which an unused shared connection stays, as after this process was killed.
const PERSIST_SECONDS: u32 = 30;
/// How the daemon's first response begins.
const RESPONSE: &[u8] = b"HTTP/1.";
/// The most bytes that may precede it. A message of the day has a few hundred.
const MAX_GREETING_BYTES: usize = 64 << 10;

/// How connections are shared, while they are.
static SHARING: Mutex<Option<Sharing>> = Mutex::new(None);

struct Sharing {
    /// The directory of their sockets.
    directory: String,
    /// Whether the user's settings share the connections of an address.
    known: BTreeMap<String, bool>,
    includes_unattended: bool,
}

impl Sharing {
    fn options(&self) -> [String; 3] {
        [
            "-oControlMaster=auto".to_owned(),
            format!("-oControlPath={}/%C", self.directory),
            format!("-oControlPersist={PERSIST_SECONDS}"),
        ]
    }
}

/// While this exists, the process has one SSH connection to each host. A firewall may limit them, as `ufw limit` does.
pub struct SharedSsh(());

impl SharedSsh {
    /// If it cannot create a directory, each stream has its own connection.
    #[must_use]
    pub fn begin() -> SharedSsh {
        SharedSsh::with(false)
    }

    /// Also shares the connections that ask no questions. A connection keeps the groups that the user had when it was opened,
    /// so the caller must close it after it has changed those.
    #[must_use]
    pub fn begin_unattended() -> SharedSsh {
        SharedSsh::with(true)
    }

    /// Whether the connections that ask no questions are shared.
    pub fn includes_unattended() -> bool {
        (lock(&SHARING).as_ref()).is_some_and(|it| it.includes_unattended)
    }

    /// The options of an `ssh` that asks no questions. It never uses the user's shared connections, whose groups may be
    /// outdated. A host that is silent for 60 s is given up.
    pub fn unattended_options() -> Vec<String> {
        let mut options = vec!["-oBatchMode=yes".into(), "-oServerAliveInterval=20".into()];
        match lock(&SHARING).as_ref().filter(|it| it.includes_unattended) {
            Some(sharing) => options.extend(sharing.options()),
            None => options.push("-oControlPath=none".into()),
        }
        options
    }

    fn with(includes_unattended: bool) -> SharedSsh {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        // On macOS, a path below TMPDIR is too long for a socket.
        let directory = format!(
            "/tmp/starling-{}-{}",
            std::process::id(),
            now.subsec_nanos()
        );
        let created = std::fs::DirBuilder::new().mode(0o700).create(&directory);
        *lock(&SHARING) = created.ok().map(|()| Sharing {
            directory,
            known: BTreeMap::new(),
            includes_unattended,
        });
        SharedSsh(())
    }
}

impl Drop for SharedSsh {
    fn drop(&mut self) {
        let Some(Sharing { directory, .. }) = lock(&SHARING).take() else {
            return;
        };
        // Whatever is left after a failure ends by itself.
        for socket in std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten()
        {
            let mut ssh = std::process::Command::new("ssh");
            let _ = (ssh.arg("-S").arg(socket.path()).args(["-Oexit", "host"])).output();
            let _ = std::fs::remove_file(socket.path());
        }
        let _ = std::fs::remove_dir(directory);
    }
}

/// The standard streams of `ssh`, without what a login script prints before the daemon's first response.
pub(super) struct SshStream {
    socket: UnixStream,
    /// What was read, and not passed on yet.
    start: Vec<u8>,
    has_begun: bool,
}

impl AsyncRead for SshStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while !this.has_begun {
            let mut bytes = [0; 4096];
            let mut bytes = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut this.socket).poll_read(cx, &mut bytes))?;
            this.start.extend(bytes.filled());
            let at = (this.start.windows(RESPONSE.len())).position(|it| it == RESPONSE);
            // A frame of HTTP/2 begins with a zero.
            let at = at.or((this.start.first() == Some(&0)).then_some(0));
            if let Some(at) = at.or(bytes.filled().is_empty().then_some(this.start.len())) {
                this.start.drain(..at);
                this.has_begun = true;
            } else if this.start.len() > MAX_GREETING_BYTES {
                return Poll::Ready(Err(io::Error::other(
                    "the host's login script keeps printing: let it print only on a terminal",
                )));
            }
        }
        if this.start.is_empty() {
            return Pin::new(&mut this.socket).poll_read(cx, buffer);
        }
        let length = this.start.len().min(buffer.remaining());
        buffer.put_slice(this.start.drain(..length).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SshStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl From<UnixStream> for SshStream {
    fn from(socket: UnixStream) -> SshStream {
        SshStream {
            socket,
            start: Vec::new(),
            has_begun: false,
        }
    }
}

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
            arguments.push(notation::words::quote(&format!("--host=unix:///{socket}")));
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
    pub(super) fn connect(&self, kill_on_drop: bool) -> Result<(SshStream, Child)> {
        self.spawn(kill_on_drop).map_err(|err| {
            Error::Host(format!(
                "ssh:// requires the ssh command, which cannot be run: {err}"
            ))
        })
    }

    /// The options that share a connection. The user's own sharing stays, since a new login may need a second factor.
    fn sharing(&self) -> Option<[String; 3]> {
        let mut sharing = lock(&SHARING);
        let sharing = sharing.as_mut()?;
        let is_shared = *sharing
            .known
            .entry(self.address.clone())
            .or_insert_with(|| {
                let mut ssh = std::process::Command::new("ssh");
                let settings = ssh.arg("-G").args(&self.arguments).output();
                let settings = settings.map(|it| it.stdout).unwrap_or_default();
                let settings = String::from_utf8_lossy(&settings);
                let mut paths = settings
                    .lines()
                    .filter_map(|it| it.strip_prefix("controlpath "));
                paths.any(|it| it != "none")
            });
        (!is_shared).then(|| sharing.options())
    }

    fn spawn(&self, kill_on_drop: bool) -> io::Result<(SshStream, Child)> {
        let (ours, its) = std::os::unix::net::UnixStream::pair()?;
        let its = OwnedFd::from(its);
        let mut ssh = Command::new("ssh");
        if self.is_unattended {
            ssh.args(SharedSsh::unattended_options());
            ssh.stderr(Stdio::null());
        } else {
            ssh.args(self.sharing().into_iter().flatten());
        }
        let child = ssh
            .args(&self.arguments)
            .kill_on_drop(kill_on_drop)
            .stdin(its.try_clone()?)
            .stdout(its)
            .spawn()?;
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?.into(), child))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_a_login_script_prints_is_skipped() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let endless = "x".repeat(2 * MAX_GREETING_BYTES);
        for (sent, read) in [
            (
                "Welcome\nno newlineHTTP/1.1 200 OK HTTP/1.",
                Some("HTTP/1.1 200 OK HTTP/1."),
            ),
            ("HTTP/1.1 200 OK", Some("HTTP/1.1 200 OK")),
            ("\0\0\0\x04", Some("\0\0\0\x04")),
            ("Welcome\n", Some("")),
            (endless.as_str(), None),
        ] {
            let (ours, mut its) = UnixStream::pair().unwrap();
            let write = async move { drop(its.write_all(sent.as_bytes()).await) };
            let receive = async move {
                let mut text = String::new();
                let done = SshStream::from(ours).read_to_string(&mut text).await;
                done.ok().map(|_| text)
            };
            assert_eq!(tokio::join!(write, receive).1.as_deref(), read);
        }
    }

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
