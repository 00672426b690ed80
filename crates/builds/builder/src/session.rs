//! What a build can request from its client.

use std::io;
use std::path::Path;
use std::pin::Pin;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::context::ClientDirectory;

/// Bytes from the client.
pub type Reader = Pin<Box<dyn AsyncRead + Send>>;
/// Bytes to the client. `shutdown` ends the stream and returns once the client has received everything. Dropping the
/// writer without `shutdown` signals a failure.
pub type Writer = Pin<Box<dyn AsyncWrite + Send>>;

/// The client of a build. The default methods describe a client that offers nothing.
#[async_trait]
pub trait Session: Send + Sync {
    /// Returns the secret `id`, or `None` if the client does not have it.
    async fn secret(&self, _id: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Whether the client forwards the SSH agent `id`.
    async fn has_ssh(&self, _id: &str) -> io::Result<bool> {
        Ok(false)
    }

    /// Relays between `connection` and the SSH agent `id` until either side closes.
    async fn forward_ssh(&self, _id: &str, _connection: tokio::net::UnixStream) -> io::Result<()> {
        Err(not_offered("forward an SSH agent"))
    }

    /// Returns credentials for the registry that appears as `domain` in references.
    async fn credentials(&self, _domain: &str) -> io::Result<Option<images::Auth>> {
        Ok(None)
    }

    /// Returns the client's directory `name`.
    fn directory(&self, _name: &str) -> io::Result<Box<dyn ClientDirectory>> {
        Err(not_offered("send a directory"))
    }

    /// Returns the client's stream `name`. Each stream is requested only once.
    async fn upload(&self, _name: &str) -> io::Result<Reader> {
        Err(not_offered("send a file"))
    }

    /// Opens the client's file for the output with this number.
    async fn write_file(&self, _output: usize) -> io::Result<Writer> {
        Err(not_offered("receive a file"))
    }

    /// Sends the contents of `root` for the output with this number. They do not change during the call.
    /// Implementations must not follow symlinks below `root`, and must open only regular files.
    async fn write_directory(&self, _output: usize, _root: &Path) -> io::Result<()> {
        Err(not_offered("receive a directory"))
    }
}

pub(crate) fn not_offered(what: &str) -> io::Error {
    let message =
        format!("this client cannot {what}: use `starling build` or `docker buildx build`");
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// Returns credentials for the registry of the image `name`. A failure, such as a locked key ring, is only a warning,
/// because the registry may not need any.
pub(crate) async fn credentials(
    session: &dyn Session,
    name: &str,
    vertex: &crate::progress::Vertex,
) -> Option<images::Auth> {
    let reference = images::Reference::parse_normalized(name).ok()?;
    let found = session.credentials(reference.domain()).await;
    found
        .inspect_err(|error| {
            vertex.warn(format!(
                "no credentials for {}: {error}",
                reference.domain()
            ))
        })
        .ok()?
}
