//! Looks at the files of a running service.

use super::target::{self, Target};
use client::Result;
use console::session::{Session, object};
use http::Method;

/// The bytes of an archive that are read. One that has only directories is smaller.
const MAX_BYTES: usize = 256 << 10;

/// Whether a service is known to have nothing but directories at `path`.
pub async fn has_no_file(session: &Session, service: &str, path: &str) -> bool {
    let look = async || -> Result<bool> {
        let Target {
            client, container, ..
        } = target::all(session, service).await?.remove(0);
        let archive = object("/containers", &container, "/archive")?;
        // The dot follows a link.
        let inside = format!("{path}/.");
        let mut download = match client
            .stream(Method::GET, &archive, &[("path", &inside)])
            .await
        {
            // That is also the answer for a container that has gone.
            Err(err) if err.is_not_found() => {
                return client.head(&archive, &[("path", "/")]).await.map(|_| true);
            }
            answer => answer?,
        };
        let mut bytes = Vec::new();
        while let Some(more) = download.next().await? {
            bytes.extend(more);
            if bytes.len() > MAX_BYTES {
                return Ok(false);
            }
        }
        let mut archive = tar::Archive::new(&bytes[..]);
        let is_directory = |it: std::io::Result<tar::Entry<'_, _>>| {
            it.is_ok_and(|it| it.header().entry_type().is_dir())
        };
        Ok(archive.entries().is_ok_and(|mut all| all.all(is_directory)))
    };
    look().await.unwrap_or(false)
}
