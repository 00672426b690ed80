//! Where the daemon listens.

use super::ssh::Ssh;
use super::tls::Tls;
use crate::context::DEFAULT_CONTEXT;
use crate::error::{Error, Result};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// Where our own daemon listens when nothing else is said.
const DEFAULT_SOCKET: &str = "/run/starling.sock";
/// Where Docker's clients look, and our daemon may listen too.
const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Time for another host to take a connection, as in Docker's client: the kernel alone would try for minutes.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// What of the environment matters, so that tests need not change the process's own.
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
    /// `DOCKER_CONFIG`, else `.docker` at home: where `docker login` leaves credentials.
    pub config: Option<PathBuf>,
}

impl Environment {
    /// The process's own; empty variables count as not set.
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

/// Bytes to and from a daemon. After a shutdown it can still be read.
pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// A daemon, and the way there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    way: Way,
    /// The context that names it.
    pub(crate) context: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Way {
    Unix(PathBuf),
    Tcp {
        name: String,
        port: u16,
        tls: Option<Tls>,
    },
    Ssh(Ssh),
}

impl Host {
    fn by(way: Way) -> Host {
        let context = DEFAULT_CONTEXT.to_owned();
        Host { way, context }
    }

    /// The socket that is there.
    pub(crate) fn local() -> Host {
        let mut sockets = [DEFAULT_SOCKET, DOCKER_SOCKET].into_iter();
        let there = sockets.find(|path| Path::new(path).exists());
        Host::by(Way::Unix(there.unwrap_or(DEFAULT_SOCKET).into()))
    }

    /// Reads `unix:///path`, `/path`, `tcp://host:port`, `host:port` or `ssh://user@host`.
    pub fn parse(text: &str) -> Result<Self> {
        Host::with_tls(text, None)
    }

    /// As [`Host::parse`]; `tls` is for TCP.
    pub(crate) fn with_tls(text: &str, tls: Option<Tls>) -> Result<Self> {
        let wrong = |why: &str| Error::Host(format!("unable to parse docker host `{text}`: {why}"));
        let way = match text.split_once("://") {
            Some(("unix", "")) => return Err(wrong("it has no path")),
            Some(("unix", path)) => Way::Unix(path.into()),
            None if text.starts_with('/') => Way::Unix(text.into()),
            Some(("tcp", _)) | None if text.contains(':') => {
                let (name, port) =
                    notation::address::tcp(text, tls.is_some()).map_err(Error::Host)?;
                Way::Tcp {
                    name: name.to_owned(),
                    port,
                    tls,
                }
            }
            Some(("ssh", rest)) => Way::Ssh(Ssh::parse(rest)?),
            _ => {
                return Err(wrong(
                    "write unix:///run/starling.sock, tcp://HOST:PORT or ssh://USER@HOST",
                ));
            }
        };
        Ok(Host::by(way))
    }

    /// How connections are secured, if by TLS.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        match &self.way {
            Way::Tcp { tls, .. } => tls.as_ref(),
            Way::Unix(_) | Way::Ssh(_) => None,
        }
    }

    /// A new connection.
    pub(crate) async fn connect(&self) -> Result<Box<dyn Connection>> {
        let failed = |source: io::Error| {
            let host = self.to_string();
            match source.kind() {
                io::ErrorKind::PermissionDenied => Error::Permission { host },
                _ => Error::Connect { host, source },
            }
        };
        match &self.way {
            Way::Unix(path) => Ok(Box::new(UnixStream::connect(path).await.map_err(failed)?)),
            Way::Ssh(ssh) => Ok(Box::new(ssh.connect()?)),
            Way::Tcp { name, port, tls } => {
                let name = name.trim_matches(['[', ']']);
                let connecting = async {
                    let tcp = TcpStream::connect((name, *port)).await.map_err(failed)?;
                    tcp.set_nodelay(true).map_err(failed)?;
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
        match &self.way {
            Way::Unix(path) => write!(f, "unix://{}", path.display()),
            Way::Tcp { name, port, .. } => write!(f, "tcp://{name}:{port}"),
            Way::Ssh(ssh) => write!(f, "ssh://{}", ssh.address),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
