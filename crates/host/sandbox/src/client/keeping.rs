//! Sockets that the supervisor keeps open across daemon restarts.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};

use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use super::Supervisor;
use super::error::{ClientError, unexpected};
use crate::protocol::{Reply, Request};

impl Supervisor {
    /// Makes the supervisor hold a copy of a socket under a name, until it is forgotten or no supervisor is left.
    /// Traffic that arrives while no daemon is running is queued for the next one.
    pub async fn keep(&self, name: &str, socket: BorrowedFd<'_>) -> Result<(), ClientError> {
        self.hold(name, socket, false).await
    }

    /// Like [`Supervisor::keep`], for a listening socket. The supervisor accepts and closes every connection, which
    /// shows other nodes that it is alive.
    pub async fn answer_on(&self, name: &str, socket: BorrowedFd<'_>) -> Result<(), ClientError> {
        self.hold(name, socket, true).await
    }

    /// Like [`Supervisor::keep`], for a socket on which the daemon accepts. While no daemon is running, the supervisor
    /// closes every connection, so that clients fail instead of hanging.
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

    /// Returns copies of the sockets that earlier daemons left, by name.
    pub async fn kept(&self) -> Result<Vec<(String, OwnedFd)>, ClientError> {
        self.kept_under("").await
    }

    /// Like [`Supervisor::kept`], for the names that start with `prefix`.
    pub async fn kept_under(&self, prefix: &str) -> Result<Vec<(String, OwnedFd)>, ClientError> {
        let mut kept = Vec::new();
        for link in self.links() {
            let list = match link.request(Request::Kept).await? {
                Ok(Reply::Kept(list)) => list,
                other => return Err(unexpected(other)),
            };
            let older = !std::ptr::eq(link, &self.0.current);
            for (name, descriptor) in list.into_iter().filter(|it| it.0.starts_with(prefix)) {
                match copy(link.hello.pid, descriptor) {
                    Ok(socket) => {
                        if older {
                            // Move the socket to the current supervisor, because the older one may exit first.
                            self.keep(&name, socket.as_fd()).await?;
                            let name = name.clone();
                            link.done(Request::Forget { name }).await?;
                        }
                        kept.push((name, socket));
                    }
                    Err(error) => {
                        tracing::warn!(%error, name, "cannot recover a socket of an earlier daemon");
                    }
                }
            }
        }
        Ok(kept)
    }

    /// Releases the socket held under a name. Succeeds if there is none.
    pub async fn forget(&self, name: &str) -> Result<(), ClientError> {
        let name = name.to_owned();
        self.0.current.done(Request::Forget { name }).await
    }
}

/// Duplicates one of the supervisor's descriptors.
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
