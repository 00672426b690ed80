//! Where the daemon listens.

use super::ssh::Ssh;
use super::tls::Tls;
use crate::error::{Error, Result};
use crate::failover::Managers;
use socket2::{SockRef, TcpKeepalive};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::Child;

/// The context that is defined by the environment.
pub const DEFAULT_CONTEXT: &str = "default";
/// The default socket of Starling's daemon.
const DEFAULT_SOCKET: &str = "/run/starling.sock";
/// The default socket of Docker's clients, on which Starling's daemon may also listen.
const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// The connect timeout, as in Docker's client. The kernel alone would retry for minutes.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The idle time before a TCP keep-alive probe, as in Docker's client. A stream has no other way to detect a lost host.
const KEEP_ALIVE: Duration = Duration::from_secs(30);

/// The relevant environment variables, so that tests need not change those of the process.
#[derive(Debug, Clone, Default)]
pub struct Environment {
    /// `STARLING_HOST`.
    pub starling_host: Option<String>,
    /// `DOCKER_HOST`.
    pub docker_host: Option<String>,
    /// `STARLING_CONTEXT`.
    pub starling_context: Option<String>,
    /// `DOCKER_CONTEXT`.
    pub docker_context: Option<String>,
    /// `DOCKER_TLS` is set.
    pub tls: bool,
    /// `DOCKER_TLS_VERIFY` is set.
    pub tls_verify: bool,
    /// `DOCKER_CERT_PATH`.
    pub cert_path: Option<PathBuf>,
    /// `DOCKER_API_VERSION`.
    pub api_version: Option<String>,
    /// `DOCKER_CONFIG` or `~/.docker`, where `docker login` stores credentials.
    pub config: Option<PathBuf>,
}

impl Environment {
    /// Reads the process's environment. Empty variables count as unset.
    pub fn from_process() -> Self {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        Environment {
            starling_host: variable("STARLING_HOST"),
            docker_host: variable("DOCKER_HOST"),
            starling_context: variable("STARLING_CONTEXT"),
            docker_context: variable("DOCKER_CONTEXT"),
            tls: variable("DOCKER_TLS").is_some(),
            tls_verify: variable("DOCKER_TLS_VERIFY").is_some(),
            cert_path: variable("DOCKER_CERT_PATH").map(PathBuf::from),
            api_version: variable("DOCKER_API_VERSION"),
            config: variable("DOCKER_CONFIG")
                .map(PathBuf::from)
                .or_else(|| variable("HOME").map(|home| PathBuf::from(home).join(".docker"))),
        }
    }
}

/// A byte stream to a daemon. It can still be read after a shutdown.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// A daemon's address and transport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    transport: Transport,
    /// The context that names it.
    pub context: String,
    /// The other managers, if that context is for a swarm.
    pub managers: Option<Box<Managers>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Transport {
    Unix(PathBuf),
    Tcp {
        name: String,
        port: u16,
        tls: Option<Tls>,
    },
    Ssh(Ssh),
}

impl Host {
    fn by(transport: Transport) -> Host {
        let context = DEFAULT_CONTEXT.to_owned();
        Host {
            transport,
            context,
            managers: None,
        }
    }

    /// Returns the local daemon, at the first default socket that exists.
    pub fn local() -> Host {
        let mut sockets = [DEFAULT_SOCKET, DOCKER_SOCKET].into_iter();
        let there = sockets.find(|path| Path::new(path).exists());
        Host::by(Transport::Unix(there.unwrap_or(DEFAULT_SOCKET).into()))
    }

    /// Parses `unix:///path`, `/path`, `tcp://host:port`, `host:port` or `ssh://user@host`.
    pub fn parse(text: &str) -> Result<Self> {
        Host::with_tls(text, None)
    }

    /// Like [`Host::parse`], but uses `tls` for TCP.
    pub fn with_tls(text: &str, tls: Option<Tls>) -> Result<Self> {
        let wrong = |why: &str| Error::Host(format!("unable to parse docker host `{text}`: {why}"));
        let transport = match text.split_once("://") {
            Some(("unix", "")) => return Err(wrong("it has no path")),
            Some(("unix", path)) => Transport::Unix(path.into()),
            None if text.starts_with('/') => Transport::Unix(text.into()),
            Some(("tcp", _)) | None if text.contains(':') => {
                let (name, port) =
                    notation::address::tcp(text, tls.is_some()).map_err(Error::Host)?;
                Transport::Tcp {
                    name: name.to_owned(),
                    port,
                    tls,
                }
            }
            Some(("ssh", rest)) => Transport::Ssh(Ssh::parse(rest)?),
            _ => {
                return Err(wrong(
                    "write unix:///run/starling.sock, tcp://HOST:PORT or ssh://USER@HOST",
                ));
            }
        };
        Ok(Host::by(transport))
    }

    /// Makes an `ssh://` address without a socket mean Docker's daemon. The remote client would prefer Starling's.
    pub fn of_docker(mut self) -> Result<Host> {
        if let Transport::Ssh(ssh) = self.transport {
            self.transport = Transport::Ssh(ssh.or_socket(DOCKER_SOCKET)?);
        }
        Ok(self)
    }

    /// Keeps `ssh` from asking questions and printing errors, for commands that contact many hosts.
    #[must_use]
    pub fn unattended(mut self) -> Host {
        if let Transport::Ssh(ssh) = &mut self.transport {
            ssh.is_unattended = true;
        }
        self
    }

    /// Returns the TLS settings, if TLS is used.
    pub fn tls(&self) -> Option<&Tls> {
        match &self.transport {
            Transport::Tcp { tls, .. } => tls.as_ref(),
            Transport::Unix(_) | Transport::Ssh(_) => None,
        }
    }

    /// Returns another host with the same credentials, unless its address names another transport.
    pub(crate) fn sibling(&self, address: &str) -> Option<Host> {
        let other = Host::with_tls(address, self.tls().cloned()).ok()?;
        let is_alike =
            std::mem::discriminant(&self.transport) == std::mem::discriminant(&other.transport);
        is_alike.then(|| other.unattended())
    }

    /// Like [`Host::connect`], but also returns `ssh`, which is killed when it is dropped.
    pub(crate) async fn connect_killable(&self) -> Result<(Box<dyn Connection>, Option<Child>)> {
        let Transport::Ssh(ssh) = &self.transport else {
            return Ok((self.connect().await?, None));
        };
        let (stream, child) = ssh.connect(true)?;
        Ok((Box::new(stream), Some(child)))
    }

    /// Opens a new connection.
    pub async fn connect(&self) -> Result<Box<dyn Connection>> {
        let failed = |source: io::Error| {
            let host = self.to_string();
            match source.kind() {
                io::ErrorKind::PermissionDenied => Error::Permission { host },
                _ => Error::Connect { host, source },
            }
        };
        match &self.transport {
            Transport::Unix(path) => Ok(Box::new(UnixStream::connect(path).await.map_err(failed)?)),
            Transport::Ssh(ssh) => Ok(Box::new(ssh.connect(false)?.0)),
            Transport::Tcp { name, port, tls } => {
                let name = name.trim_matches(['[', ']']);
                let connecting = async {
                    let tcp = TcpStream::connect((name, *port)).await.map_err(failed)?;
                    tcp.set_nodelay(true).map_err(failed)?;
                    let probes = TcpKeepalive::new()
                        .with_time(KEEP_ALIVE)
                        .with_interval(KEEP_ALIVE / 3);
                    SockRef::from(&tcp)
                        .set_tcp_keepalive(&probes)
                        .map_err(failed)?;
                    Ok::<Box<dyn Connection>, _>(match tls {
                        Some(tls) => Box::new(tls.secure(tcp, name).await?),
                        None => Box::new(tcp),
                    })
                };
                let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
                connected.map_err(|late| failed(late.into()))?
            }
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match &self.transport {
            Transport::Unix(path) => write!(f, "unix://{}", path.display()),
            Transport::Tcp { name, port, .. } => write!(f, "tcp://{name}:{port}"),
            Transport::Ssh(ssh) => write!(f, "ssh://{}", ssh.address),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ssh_needs_to_name_dockers_socket() {
        let shown = |text| Host::parse(text).unwrap().of_docker().unwrap().to_string();
        assert_eq!(shown("ssh://me@a"), "ssh://me@a/var/run/docker.sock");
        assert_eq!(shown("tcp://a:1"), "tcp://a:1");
    }

    #[test]
    fn addresses() {
        for (text, whole) in [
            ("/f", "unix:///f"),
            ("tcp://a", "tcp://a:2375"),
            ("a:7", "tcp://a:7"),
            ("ssh://me@a:2", "ssh://me@a:2"),
        ] {
            assert_eq!(Host::parse(text).unwrap().to_string(), whole);
        }
        for text in ["tcp://a:b", "ssh://", "nonsense", "unix://", "x://y"] {
            assert!(Host::parse(text).is_err(), "{text}");
        }
    }
}
