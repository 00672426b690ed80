//! A repository of a registry: manifests, small blobs and tags.

use reqwest::Response;
use reqwest::header::{ACCEPT, CONTENT_TYPE, LINK};
use serde::Deserialize;

use crate::digest::Digest;
use crate::error::{Missing, RegistryError};
use crate::manifests::Manifests;
use crate::registries::{Connection, Request};
use crate::retry::Attempts;

/// The largest manifest or configuration: real ones are a few KiB, and registries refuse manifests above 4 MiB.
const MAX_DOCUMENT: u64 = 8 << 20;
/// The maximum number of tag pages to read. Registries return 100 to 1,000 tags per page.
pub(crate) const MAX_PAGES: usize = 1000;
/// The bytes of all pages of a tag list: about 400,000 tags of 40 characters.
const MAX_TAG_BYTES: usize = 16 << 20;

/// A small file from a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    /// The bytes as received. They are verified if they were requested by digest.
    pub bytes: Vec<u8>,
    /// Its sha256 digest.
    pub digest: Digest,
    /// The media type that the registry reports.
    pub media_type: String,
}

/// A repository in a connected registry.
pub struct Repository {
    pub(crate) connection: Connection,
    pub(crate) path: String,
    manifests: Manifests,
}

#[derive(Deserialize)]
struct Tags {
    tags: Option<Vec<String>>,
}

impl Repository {
    pub(crate) fn new(connection: Connection, path: &str, manifests: Manifests) -> Self {
        Self {
            connection,
            path: path.to_owned(),
            manifests,
        }
    }

    pub(crate) fn blob_path(&self, digest: &Digest) -> String {
        format!("/v2/{}/blobs/{digest}", self.path)
    }

    /// Fetches the manifest of a tag, in one of the media types in `accept`.
    ///
    /// # Errors
    /// Fails if the manifest does not exist or the registry rejects the request.
    pub async fn manifest_of_tag(
        &self,
        tag: &str,
        accept: &[&str],
    ) -> Result<Document, RegistryError> {
        self.current_manifest(tag, None, accept).await
    }

    /// Fetches the manifest with this digest.
    ///
    /// # Errors
    /// Fails if the manifest does not exist, the registry rejects the request, or the digest does not match.
    pub async fn manifest(
        &self,
        digest: &Digest,
        accept: &[&str],
    ) -> Result<Document, RegistryError> {
        let found = self.current_manifest(digest.as_str(), Some(digest), accept);
        checked(found.await?, digest)
    }

    /// The manifest with this tag or digest. It is fetched unless the registry confirms one that is kept.
    async fn current_manifest(
        &self,
        name: &str,
        digest: Option<&Digest>,
        accept: &[&str],
    ) -> Result<Document, RegistryError> {
        let repository = format!("{}/{}", self.connection.base, self.path);
        // After a failure, the GET gives the reason, and is repeated if that may help.
        if self.manifests.get(&repository, digest).is_some()
            && let Ok(Some(current)) = self.manifest_digest(name, accept).await
            && let Some(kept) = self.manifests.get(&repository, Some(&current))
        {
            return Ok(kept);
        }
        let path = format!("/v2/{}/manifests/{name}", self.path);
        let manifest = self.document(&path, accept, Missing::Manifest).await?;
        self.manifests.keep(repository, &manifest);
        Ok(manifest)
    }

    /// Checks that the repository has the manifest with this tag or digest. Registries do not count that as a pull.
    ///
    /// # Errors
    /// Fails if the manifest does not exist or the registry rejects the request, which is not repeated.
    pub async fn find_manifest(&self, name: &str, accept: &[&str]) -> Result<(), RegistryError> {
        self.manifest_digest(name, accept).await.map(drop)
    }

    /// As [`Repository::find_manifest`]. Returns the manifest's digest, if the registry names it.
    async fn manifest_digest(
        &self,
        name: &str,
        accept: &[&str],
    ) -> Result<Option<Digest>, RegistryError> {
        let connection = &self.connection;
        let url = connection.url(&format!("/v2/{}/manifests/{name}", self.path))?;
        let build = |url| {
            Ok(connection
                .client
                .head(url)
                .header(ACCEPT, accept.join(", ")))
        };
        let answer = connection.send(&url, Missing::Manifest, build).await?;
        let digest = answer.headers().get("docker-content-digest");
        Ok(digest.and_then(|it| Digest::parse(it.to_str().ok()?).ok()))
    }

    /// Fetches a small blob into memory.
    ///
    /// # Errors
    /// Fails if the blob does not exist, the registry rejects the request, or the digest does not match.
    pub async fn small_blob(&self, digest: &Digest) -> Result<Document, RegistryError> {
        let path = self.blob_path(digest);
        checked(self.document(&path, &[], Missing::Blob).await?, digest)
    }

    /// All tags, in the registry's order.
    ///
    /// # Errors
    /// Fails if the repository does not exist or the registry rejects the request.
    pub async fn tags(&self) -> Result<Vec<String>, RegistryError> {
        let (mut tags, mut bytes) = (Vec::new(), 0);
        let mut next = Some(format!("/v2/{}/tags/list", self.path));
        for _ in 0..MAX_PAGES {
            let Some(path) = next else { break };
            let (document, link) = self.connection.page(&path, &[], Missing::Name).await?;
            bytes += document.bytes.len();
            if bytes > MAX_TAG_BYTES {
                return Err(RegistryError::Answer(format!(
                    "the tag list of {} is larger than {} MiB: name a tag",
                    self.path,
                    MAX_TAG_BYTES >> 20
                )));
            }
            let page: Tags = serde_json::from_slice(&document.bytes).map_err(|_| {
                RegistryError::Answer(format!(
                    "{} did not return a valid tag list",
                    self.connection.registry
                ))
            })?;
            tags.extend(page.tags.unwrap_or_default());
            next = link;
        }
        Ok(tags)
    }

    async fn document(
        &self,
        path: &str,
        accept: &[&str],
        missing: Missing,
    ) -> Result<Document, RegistryError> {
        Ok(self.connection.page(path, accept, missing).await?.0)
    }
}

impl Connection {
    /// Fetches a document and the path of the next page. Retries transient failures.
    pub(crate) async fn page(
        &self,
        path: &str,
        accept: &[&str],
        missing: Missing,
    ) -> Result<(Document, Option<String>), RegistryError> {
        let mut attempts = Attempts::default();
        let request = Request {
            path,
            accept,
            from: 0,
            missing,
        };
        loop {
            match self.fetch(request).await {
                Ok(page) => return Ok(page),
                Err(error) => self.pause(&mut attempts, error, None).await?,
            }
        }
    }

    async fn fetch(
        &self,
        request: Request<'_>,
    ) -> Result<(Document, Option<String>), RegistryError> {
        let answer = self.send_get(request).await?;
        let header = |name| {
            let value = answer.headers().get(name)?;
            value.to_str().ok().map(str::to_owned)
        };
        let media_type = header(CONTENT_TYPE).unwrap_or_default();
        let next = header(LINK).as_deref().and_then(next_page);
        let bytes = self.read(answer, MAX_DOCUMENT).await?;
        let document = Document {
            digest: Digest::of(&bytes),
            bytes,
            media_type,
        };
        Ok((document, next))
    }

    /// Reads a body of at most `limit` bytes.
    pub(crate) async fn read(
        &self,
        mut answer: Response,
        limit: u64,
    ) -> Result<Vec<u8>, RegistryError> {
        let mut bytes = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(|error| self.broken(&error))? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() as u64 > limit {
                let text = format!("{} is larger than {} MiB", answer.url().path(), limit >> 20);
                return Err(RegistryError::Answer(text));
            }
        }
        Ok(bytes)
    }
}

fn checked(document: Document, digest: &Digest) -> Result<Document, RegistryError> {
    if document.digest == *digest {
        Ok(document)
    } else {
        Err(RegistryError::Verification(digest.clone()))
    }
}

/// The path in `</v2/app/tags/list?last=x&n=100>; rel="next"`. The host is ignored: it could collect credentials.
fn next_page(link: &str) -> Option<String> {
    let (url, rest) = link.trim().strip_prefix('<')?.split_once('>')?;
    if !rest.contains("next") {
        return None;
    }
    let path = match url.split_once("://") {
        Some((_, rest)) => &rest[rest.find('/')?..],
        None => url,
    };
    path.starts_with('/').then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_on_the_same_host() {
        let path = "/v2/app/tags/list?last=x&n=100";
        for link in [
            format!("<{path}>; rel=\"next\""),
            format!("<https://elsewhere{path}>;rel=next"),
        ] {
            assert_eq!(next_page(&link).as_deref(), Some(path));
        }
        for link in ["", "<x>; rel=next", "</v2/>; rel=\"prev\"", "</v2/"] {
            assert_eq!(next_page(link), None);
        }
    }
}
