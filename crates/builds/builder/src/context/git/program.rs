//! Runs the host's `git` without the host's settings and keys. It gets only the credentials of the build's client.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use dockerfile::Access;
use reqwest::Url;
use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};

use super::GitSource;
use crate::context::Contexts;
use crate::context::download::{READ_TIMEOUT, unescape};
use crate::error::{Error, Result};
use crate::files::spool::TempPath;
use crate::run::ssh::AgentSocket;
use crate::session::Session;

/// The variables that git inherits from the daemon's environment, in upper or lower case.
const INHERITED: [&str; 7] = [
    "PATH",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];
const FIXED: [(&str, &str); 6] = [
    ("LC_ALL", "C"),
    ("GIT_CONFIG_NOSYSTEM", "1"),
    ("GIT_TERMINAL_PROMPT", "0"),
    // Also applies to submodules. Other protocols read the host's files or run commands.
    ("GIT_ALLOW_PROTOCOL", "https:http:ssh:git"),
    ("GIT_HTTP_LOW_SPEED_LIMIT", "1"),
    (
        "GIT_SSH_COMMAND",
        "ssh -F /dev/null -o IdentityFile=none -o BatchMode=yes -o ServerAliveInterval=30 \
         -o StrictHostKeyChecking=accept-new -o \"UserKnownHostsFile=\\\"$KNOWN_HOSTS\\\"\"",
    ),
];
/// The maximum number of bytes kept of git's output, which the server can influence.
const MAX_OUTPUT: u64 = 64 << 10;
/// The ID of the client's SSH agent that Docker uses for repositories.
const AGENT: &str = "default";

/// Runs git in a private directory, which is removed on drop.
pub(super) struct Git {
    environment: Vec<(OsString, OsString)>,
    /// Relays to the client's SSH agent until it is dropped.
    agent: Option<(AgentSocket, OwnedFd)>,
    home: TempPath,
}

impl Git {
    pub(super) async fn new(
        contexts: &Contexts,
        source: &GitSource,
        session: &Arc<dyn Session>,
    ) -> Result<Self> {
        let inherited = std::env::vars_os().filter(|(name, _)| {
            INHERITED
                .iter()
                .any(|known| name.eq_ignore_ascii_case(known))
        });
        let mut git = Self {
            environment: inherited.collect(),
            agent: None,
            home: contexts.scratch.temp_path(),
        };
        tokio::fs::create_dir_all(git.work_tree()).await?;
        git.set("HOME", git.home.0.clone());
        git.set("GIT_CEILING_DIRECTORIES", git.home.0.clone());
        git.set("KNOWN_HOSTS", &contexts.known_hosts);
        git.set(
            "GIT_HTTP_LOW_SPEED_TIME",
            READ_TIMEOUT.as_secs().to_string(),
        );
        // Debian's git uses GnuTLS, which ignores OpenSSL's variables.
        for (common, own) in [
            ("SSL_CERT_FILE", "GIT_SSL_CAINFO"),
            ("SSL_CERT_DIR", "GIT_SSL_CAPATH"),
        ] {
            if let Some(path) = std::env::var_os(common).filter(|path| !path.is_empty()) {
                git.set(own, path);
            }
        }
        if let Some(url) = &source.http
            && let Some(authorization) = authorization(url, session).await?
        {
            // Not in the URL: all users can see a process's arguments, and `.git` may end up in the image.
            git.set("GIT_CONFIG_COUNT", "1");
            git.set(
                "GIT_CONFIG_KEY_0",
                format!("http.{}/.extraHeader", url.origin().ascii_serialization()),
            );
            git.set(
                "GIT_CONFIG_VALUE_0",
                format!("Authorization: {authorization}"),
            );
        }
        let access = Access {
            uid: 0,
            gid: 0,
            mode: 0o600,
        };
        if let Some(agent) =
            AgentSocket::listen(&git.home.0, session, AGENT.to_owned(), false, access).await?
        {
            // Go through a file descriptor, because a socket's path must be short.
            let socket =
                rustix::fs::open(&agent.path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
                    .map_err(io::Error::from)?;
            git.set(
                "SSH_AUTH_SOCK",
                format!("/proc/{}/fd/{}", std::process::id(), socket.as_raw_fd()),
            );
            git.agent = Some((agent, socket));
        }
        Ok(git)
    }

    fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.environment.push((name.into(), value.into()));
    }

    pub(super) fn work_tree(&self) -> PathBuf {
        self.home.0.join("work")
    }

    /// Runs git and returns its stdout. On failure, the error contains its stderr.
    pub(super) async fn run(&self, arguments: &[&str]) -> Result<String> {
        let group = Group::new().map_err(Error::because("cannot start /bin/sh for git"))?;
        let started = Command::new("git")
            .args([
                "-c",
                "core.hooksPath=/dev/null",
                "-c",
                "gc.auto=0",
                "-c",
                "maintenance.auto=false",
                "-c",
                "core.logAllRefUpdates=false",
            ])
            .args(arguments)
            .env_clear()
            .envs(FIXED)
            .envs(self.environment.iter().cloned())
            .current_dir(self.work_tree())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(Pid::as_raw(group.id()))
            .spawn();
        let mut child = started.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::failed(
                "git is not installed on the daemon's host: install the git package there",
            ),
            _ => Error::failed(format!("cannot start git: {error}")),
        })?;
        let (output, stderr_text) =
            tokio::try_join!(text(child.stdout.take()), text(child.stderr.take()))?;
        match child.wait().await? {
            status if status.success() => Ok(output),
            status if stderr_text.is_empty() => {
                Err(Error::failed(format!("git failed with {status}")))
            }
            _ => Err(Error::failed(
                stderr_text.split_whitespace().collect::<Vec<_>>().join(" "),
            )),
        }
    }
}

/// A process group that kills git and its helpers when the build is cancelled. If the daemon is killed, the group
/// leader's stdin closes and the leader kills the group.
struct Group(Child);

impl Group {
    fn new() -> io::Result<Self> {
        Command::new("/bin/sh")
            .args(["-c", "read -r never; kill -KILL 0"])
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
    }

    fn id(&self) -> Option<Pid> {
        Pid::from_raw(self.0.id()?.cast_signed())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.id() {
            // The processes may have just exited.
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

async fn text(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        (&mut pipe).take(MAX_OUTPUT).read_to_end(&mut bytes).await?;
        tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}

/// Builds the `Authorization` header from the URL, or from the secrets that Docker defines for this purpose.
async fn authorization(url: &Url, session: &Arc<dyn Session>) -> Result<Option<String>> {
    let basic = |user: &[u8], password: &[u8]| {
        format!(
            "Basic {}",
            BASE64_STANDARD.encode([user, password].join(&b':'))
        )
    };
    if !url.username().is_empty() || url.password().is_some() {
        return Ok(Some(basic(
            &unescape(url.username()),
            &unescape(url.password().unwrap_or_default()),
        )));
    }
    for suffix in [format!(".{}", url.authority()), String::new()] {
        if let Some(header) = session.secret(&format!("GIT_AUTH_HEADER{suffix}")).await? {
            return Ok(Some(
                String::from_utf8_lossy(header.trim_ascii()).into_owned(),
            ));
        }
        if let Some(token) = session.secret(&format!("GIT_AUTH_TOKEN{suffix}")).await? {
            return Ok(Some(basic(b"x-access-token", token.trim_ascii())));
        }
    }
    Ok(None)
}
