//! The supervisor as the keeper of sockets that outlive this daemon.

use engine::Engine;
use futures_util::future::{BoxFuture, FutureExt as _};
use network::SocketKeeper;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

/// Passes each call to the current supervisor.
pub(super) struct SupervisorKeeper(pub(super) Engine);

impl SocketKeeper for SupervisorKeeper {
    fn keep<'a>(&'a self, name: &'a str, socket: BorrowedFd<'a>) -> BoxFuture<'a, io::Result<()>> {
        let supervisor = self.0.supervisor();
        async move {
            supervisor
                .keep(name, socket)
                .await
                .map_err(io::Error::other)
        }
        .boxed()
    }

    fn kept(&self) -> BoxFuture<'_, io::Result<Vec<(String, OwnedFd)>>> {
        let supervisor = self.0.supervisor();
        async move { supervisor.kept().await.map_err(io::Error::other) }.boxed()
    }

    fn forget<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let supervisor = self.0.supervisor();
        async move { supervisor.forget(name).await.map_err(io::Error::other) }.boxed()
    }
}
