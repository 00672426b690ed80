//! Sockets that one daemon leaves to the next.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};

use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use super::Supervisor;
use super::error::{ClientError, unexpected};
use super::link::Link;
use crate::protocol::{Reply, Request};

/// The first protocol whose supervisors hold sockets.
const HOLDS_SOCKETS: u32 = 3;

impl Supervisor {
    /// Has a copy of a socket held under a name until it is forgotten, or no supervisor is left: what comes to it while no
    /// daemon is there waits for the next one.
    pub async fn keep(&self, name: &str, socket: BorrowedFd<'_>) -> Result<(), ClientError> {
        self.hold(name, socket, false).await
    }

    /// The same for a socket that listens. The supervisor takes every connection to it and closes it: by that others see that
    /// it lives.
    pub async fn answer_on(&self, name: &str, socket: BorrowedFd<'_>) -> Result<(), ClientError> {
        self.hold(name, socket, true).await
    }

    /// The same for a socket on which daemons accept. While none is there, the supervisor closes every connection to it, so
    /// that clients fail and do not hang.
    pub async fn keep_listener(
        &self,
        name: &str,
        socket: BorrowedFd<'_>,
    ) -> Result<(), ClientError> {
        let request = Request::KeepListener {
            name: name.to_owned(),
            descriptor: socket.as_raw_fd(),
        };
        self.0.current.done(request).await
    }

    async fn hold(
        &self,
        name: &str,
        socket: BorrowedFd<'_>,
        answered: bool,
    ) -> Result<(), ClientError> {
        let request = Request::Keep {
            name: name.to_owned(),
            descriptor: socket.as_raw_fd(),
            answered,
        };
        self.0.current.done(request).await
    }

    /// Copies of what earlier daemons left, by name.
    pub async fn kept(&self) -> Result<Vec<(String, OwnedFd)>, ClientError> {
        self.kept_under("").await
    }

    /// Those whose names begin with `prefix`.
    pub async fn kept_under(&self, prefix: &str) -> Result<Vec<(String, OwnedFd)>, ClientError> {
        let mut kept = Vec::new();
        for link in self.holding() {
            let list = match link.request(Request::Kept).await? {
                Ok(Reply::Kept(list)) => list,
                other => return Err(unexpected(other)),
            };
            let older = !std::ptr::eq(link, &self.0.current);
            for (name, descriptor) in list.into_iter().filter(|it| it.0.starts_with(prefix)) {
                match copy(link.hello.pid, descriptor) {
                    Ok(socket) => {
                        if older {
                            // It may end sooner than the others.
                            self.keep(&name, socket.as_fd()).await?;
                            let name = name.clone();
                            link.done(Request::Forget { name }).await?;
                        }
                        kept.push((name, socket));
                    }
                    Err(error) => {
                        tracing::warn!(%error, name, "a socket of an earlier daemon is lost");
                    }
                }
            }
        }
        Ok(kept)
    }

    /// Gives up what is held under a name. Nothing there is no error.
    pub async fn forget(&self, name: &str) -> Result<(), ClientError> {
        let name = name.to_owned();
        self.0.current.done(Request::Forget { name }).await
    }

    fn holding(&self) -> impl Iterator<Item = &Link> {
        let older = self.0.older_ones().map(|older| &older.link);
        let all = older.chain([&self.0.current]);
        all.filter(|link| link.hello.protocol >= HOLDS_SOCKETS)
    }
}

/// Of a descriptor of the supervisor.
fn copy(supervisor: i32, descriptor: i32) -> io::Result<OwnedFd> {
    let pid = Pid::from_raw(supervisor).ok_or(io::ErrorKind::NotFound)?;
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    Ok(pidfd_getfd(process, descriptor, PidfdGetfdFlags::empty())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_copied_between_processes() {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
        let copied = copy(std::process::id() as i32, theirs.as_fd().as_raw_fd()).unwrap();
        drop(theirs);
        rustix::io::write(&copied, b"x").unwrap();
        assert_eq!(rustix::io::read(&ours, &mut [0; 2]).unwrap(), 1);
    }
}
