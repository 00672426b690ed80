//! Keeps a stream's first bytes apart from the head of its response.
//!
//! Some libraries, such as docker-py, read the head through a buffer and then the stream from the socket, so they lose
//! what arrives with the head. On Docker they are saved by the time that it takes to start a process.

use super::Connection;
use api_types::IMMEDIATE_STREAM;
use http::HeaderMap;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::time::timeout;

/// How long output waits for a client that does not read the head. One that is merely slow needs far less.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// Nothing shows when a client has the head if it is behind TCP or a relay, such as SSH. It gets about as much time as
/// Docker leaves it.
const UNSEEN_READ: Duration = Duration::from_millis(50);

/// A response's head that the client may not have read yet.
pub(super) struct Head {
    unix_socket: Option<OwnedFd>,
}

impl Head {
    /// Returns `None` for a client that says that it loses nothing.
    pub(super) fn of(headers: &HeaderMap, connection: Option<&Connection>) -> Option<Head> {
        (!headers.contains_key(IMMEDIATE_STREAM)).then(|| Head {
            unix_socket: connection.and_then(Connection::unix_socket),
        })
    }

    /// Resolves when output may follow. `input` resolves when the client sends or ends its input, which shows that it
    /// has turned to the stream.
    pub(super) async fn read(self, input: impl Future<Output = ()>) {
        if let Some(socket) = self.unix_socket {
            let _ = timeout(READ_LIMIT, engine::streams::all_read(socket)).await;
        }
        let _ = timeout(UNSEEN_READ, input).await;
    }
}
