//! What a build may ask of its client.

use std::io;
use std::path::Path;
use std::pin::Pin;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::context::ClientDirectory;

/// Bytes from the client.
pub type Reader = Pin<Box<dyn AsyncRead + Send>>;
/// Bytes to the client. `shutdown` ends them and returns when the client has them all; a drop without it is a failure.
pub type Writer = Pin<Box<dyn AsyncWrite + Send>>;

/// The client of a build. The defaults are those of one that offers nothing.
#[async_trait]
pub trait Session: Send + Sync {
    /// The secret `id`; none when the client has no such one.
    async fn secret(&self, _id: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Whether the client forwards the SSH agent `id`.
    async fn has_ssh(&self, _id: &str) -> io::Result<bool> {
        Ok(false)
    }

    /// Relays between `connection` and the SSH agent `id` until one of them ends.
    async fn forward_ssh(&self, _id: &str, _connection: tokio::net::UnixStream) -> io::Result<()> {
        Err(not_offered("forward an SSH agent"))
    }

    /// Credentials for the registry that references call `domain`.
    async fn credentials(&self, _domain: &str) -> io::Result<Option<images::Auth>> {
        Ok(None)
    }

    /// The directory that the client has under `name`.
    fn directory(&self, _name: &str) -> io::Result<Box<dyn ClientDirectory>> {
        Err(not_offered("send a directory"))
    }

    /// The stream that the client has under `name`. Each is asked for once.
    async fn upload(&self, _name: &str) -> io::Result<Reader> {
        Err(not_offered("send a file"))
    }

    /// Opens the client's file for the output with this number.
    async fn write_file(&self, _output: usize) -> io::Result<Writer> {
        Err(not_offered("receive a file"))
    }

    /// Sends what is below `root`, for the output with this number. Nothing changes there meanwhile; links below it must not be
    /// followed, and only regular files be opened.
    async fn write_directory(&self, _output: usize, _root: &Path) -> io::Result<()> {
        Err(not_offered("receive a directory"))
    }
}

pub(crate) fn not_offered(what: &str) -> io::Error {
    let message =
        format!("this client cannot {what}: use `starling build` or `docker buildx build`");
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// For the registry of the image `name`. A client that fails to tell, as with a locked key ring, may not need any.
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
