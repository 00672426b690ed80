//! A folder of an S3 bucket, addressed in path style.

mod answer;
#[cfg(test)]
mod tests;

use crate::DestinationError;
use answer::Page;
use backoff::Backoff;
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use reqwest::{Certificate, Client, RequestBuilder, Response, StatusCode, Url, redirect};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::time::Duration;

/// How long a signature is valid, and so how far this host's clock may be behind the server's.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(900);
/// A server that is up accepts a connection within a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a request is sent while the server is overloaded or failing, as S3 is now and then.
const ATTEMPTS: u32 = 4;
/// The pause before the second attempt. It doubles each time, so all pauses take 3.5 s.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// How much is read of an error, or of the answer to a write. Those of S3 have under 4 KiB.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// The size of all pages of a list. A backup takes about 400 bytes there, so this fits 80,000 of them.
const MAX_LIST_BYTES: usize = 32 << 20;
/// The pages of a list. S3 puts 1,000 files on each, so only a server that never ends its list reaches this.
const MAX_PAGES: usize = 1000;

/// How to reach an S3 server.
pub struct S3Settings<'a> {
    /// The server's URL.
    pub endpoint: &'a str,
    /// The region that requests are signed for.
    pub region: &'a str,
    /// The authorities of the server's certificate; the host's if empty.
    pub ca_pem: &'a str,
    /// The ID of the access key.
    pub access_key: &'a str,
    /// Its secret.
    pub secret_key: &'a str,
}

pub(crate) struct S3Folder {
    client: Client,
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or ends with a slash.
    folder: String,
    first_pause: Duration,
}

type Result<T> = std::result::Result<T, DestinationError>;

fn wrong(text: &str) -> DestinationError {
    DestinationError(text.into())
}

impl S3Folder {
    /// `path` is `BUCKET` or `BUCKET/FOLDER`.
    pub(crate) fn new(path: &str, settings: &S3Settings<'_>) -> Result<S3Folder> {
        let is_plain = |url: &Url| {
            let has_login = !url.username().is_empty() || url.password().is_some();
            matches!(url.scheme(), "http" | "https") && !has_login && url.query().is_none()
        };
        let endpoint = Url::parse(settings.endpoint).ok().filter(is_plain);
        let endpoint = endpoint
            .ok_or_else(|| wrong("--s3-endpoint must be a URL such as https://HOST:PORT"))?;
        if settings.access_key.is_empty() || settings.secret_key.is_empty() {
            return Err(wrong("a bucket needs an access key and its secret"));
        }
        let mut parts = path.split('/').filter(|part| !part.is_empty());
        let name = parts.next();
        let name = name.ok_or_else(|| wrong("name the bucket, as in s3://BUCKET/FOLDER"))?;
        let client = client(endpoint.scheme() == "https", settings.ca_pem)?;
        let (name, region) = (name.to_owned(), settings.region.to_owned());
        let bucket = Bucket::new(endpoint, UrlStyle::Path, name, region);
        Ok(S3Folder {
            client,
            bucket: bucket.map_err(|error| wrong(&format!("the bucket is invalid: {error}")))?,
            credentials: Credentials::new(settings.access_key, settings.secret_key),
            folder: parts.flat_map(|part| [part, "/"]).collect(),
            first_pause: FIRST_PAUSE,
        })
    }

    pub(crate) async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let key = format!("{}{name}", self.folder);
        let digest = move || (BASE64_STANDARD.encode(Md5::digest(&bytes)), bytes);
        let (md5, bytes) = crate::destination::blocking(digest).await?;
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        // A bucket with Object Lock refuses a write without a checksum.
        action.headers_mut().insert("content-md5", md5.clone());
        let request = self.client.put(action.sign(SIGNATURE_VALIDITY));
        let request = request.header("content-md5", md5).body(bytes);
        let sent = self.send("write", &key, request, MAX_MESSAGE_BYTES).await;
        sent.map(drop)
    }

    /// Reads a file that should have `size` bytes. Of a longer one, it returns one byte more.
    pub(crate) async fn get(&self, name: &str, size: usize) -> Result<Vec<u8>> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let request = self.client.get(action.sign(SIGNATURE_VALIDITY));
        self.send("read", &key, request, size + 1).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        let request = self.client.delete(action.sign(SIGNATURE_VALIDITY));
        let sent = self.send("delete", &key, request, MAX_MESSAGE_BYTES).await;
        sent.map(drop)
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let (mut names, mut next, mut room) = (Vec::new(), None::<String>, MAX_LIST_BYTES);
        for _ in 0..MAX_PAGES {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            // Servers differ in how they apply this encoding, and XML can carry the names as they are.
            action.query_mut().remove("encoding-type");
            action.with_prefix(format!("{}{prefix}", self.folder));
            if let Some(token) = next {
                action.with_continuation_token(token);
            }
            let request = self.client.get(action.sign(SIGNATURE_VALIDITY));
            let page = self.send("list", &self.folder, request, room).await?;
            room -= page.len();
            if room == 0 {
                break;
            }
            let page = Page::parse(&String::from_utf8_lossy(&page));
            let page = page.ok_or_else(|| wrong("the server's list of files is not that of S3"))?;
            let keys = page.keys.iter();
            let keys = keys.filter_map(|key| key.strip_prefix(&self.folder));
            names.extend(keys.map(str::to_owned));
            next = page.next;
            if next.is_none() {
                return Ok(names);
            }
        }
        Err(wrong(&format!(
            "the server's list of files has more than {MAX_PAGES} pages or {} MiB: delete old backups, or use another folder",
            MAX_LIST_BYTES >> 20
        )))
    }

    /// Returns the first `limit` bytes of the answer. Errors quote neither the URL nor the server's text, because both
    /// contain the access key.
    async fn send(
        &self,
        verb: &str,
        key: &str,
        request: RequestBuilder,
        limit: usize,
    ) -> Result<Vec<u8>> {
        let bucket = self.bucket.name();
        let failed = |why: &str| wrong(&format!("cannot {verb} s3://{bucket}/{key}: {why}"));
        let broken = |e: reqwest::Error| failed(&notation::error::with_causes(&e.without_url()));
        let mut attempt = 1;
        let mut backoff = Backoff::new(self.first_pause, Duration::MAX);
        loop {
            let copy = request.try_clone();
            let copy = copy.ok_or_else(|| failed("the request is invalid"))?;
            let response = copy.send().await.map_err(broken)?;
            let status = response.status();
            if status.is_success() {
                return read(response, limit).await.map_err(broken);
            }
            let may_pass = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
            if !may_pass || attempt == ATTEMPTS {
                let headers = response.headers().clone();
                let body = read(response, MAX_MESSAGE_BYTES).await.map_err(broken)?;
                let (body, region) = (String::from_utf8_lossy(&body), self.bucket.region());
                return Err(failed(&answer::refusal(status, &headers, &body, region)));
            }
            drop(response);
            tokio::time::sleep(backoff.next_pause()).await;
            attempt += 1;
        }
    }
}

async fn read(mut response: Response, limit: usize) -> reqwest::Result<Vec<u8>> {
    let mut body = Vec::new();
    while body.len() < limit
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk[..chunk.len().min(limit - body.len())]);
    }
    Ok(body)
}

fn client(is_tls: bool, ca_pem: &str) -> Result<Client> {
    // An error means that a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let builder = Client::builder()
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(redirect::Policy::none());
    let builder = match (is_tls, ca_pem) {
        (true, "") => builder,
        // The host may have no authorities at all.
        (false, "") => builder.tls_certs_only([]),
        (false, _) => return Err(wrong("--s3-ca needs an endpoint with https")),
        (true, pem) => {
            let found = Certificate::from_pem_bundle(pem.as_bytes()).ok();
            let found = found.filter(|found| !found.is_empty());
            builder.tls_certs_only(found.ok_or_else(|| wrong("--s3-ca has no PEM certificate"))?)
        }
    };
    let built = builder.build();
    built.map_err(|error| wrong(&notation::error::with_causes(&error)))
}
