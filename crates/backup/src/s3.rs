//! A folder of an S3 bucket, addressed in path style.

use crate::{DestinationError, MAX_BYTES};
use reqwest::{Certificate, Client, RequestBuilder, Url, redirect};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::time::Duration;

/// How long a signature is valid, and so how far this host's clock may be behind the server's.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(900);
/// A server that is up accepts a connection within a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest error code that is quoted. Those of S3 have up to 50 letters.
const MAX_CODE_LEN: usize = 64;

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
        })
    }

    pub(crate) async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.put_object(Some(&self.credentials), &key);
        let request = self.client.put(action.sign(SIGNATURE_VALIDITY)).body(bytes);
        self.send("write", &key, request).await.map(drop)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Vec<u8>> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let request = self.client.get(action.sign(SIGNATURE_VALIDITY));
        self.send("read", &key, request).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        let request = self.client.delete(action.sign(SIGNATURE_VALIDITY));
        self.send("delete", &key, request).await.map(drop)
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let (mut names, mut next) = (Vec::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(format!("{}{prefix}", self.folder));
            if let Some(token) = next {
                action.with_continuation_token(token);
            }
            let request = self.client.get(action.sign(SIGNATURE_VALIDITY));
            let page = self.send("list", &self.folder, request).await?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&page));
            let page = page.map_err(|_| wrong("the server's list of files is not that of S3"))?;
            let keys = page.contents.iter();
            let keys = keys.filter_map(|object| object.key.strip_prefix(&self.folder));
            names.extend(keys.map(str::to_owned));
            next = page.next_continuation_token;
            if next.is_none() {
                return Ok(names);
            }
        }
    }

    /// Errors quote neither the URL nor the server's text, because both contain the access key.
    async fn send(&self, verb: &str, key: &str, request: RequestBuilder) -> Result<Vec<u8>> {
        let bucket = self.bucket.name();
        let failed = |why: &str| wrong(&format!("cannot {verb} s3://{bucket}/{key}: {why}"));
        let broken = |e: reqwest::Error| failed(&notation::error::with_causes(&e.without_url()));
        let mut response = request.send().await.map_err(broken)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            if body.len() + chunk.len() > MAX_BYTES {
                return Err(failed("the answer is too large"));
            }
            body.extend_from_slice(&chunk);
        }
        let status = response.status();
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        let code = body.split_once("<Code>").map_or("", |(_, rest)| rest);
        let code = code.chars().take_while(char::is_ascii_alphanumeric);
        let code: String = code.take(MAX_CODE_LEN).collect();
        Err(failed(
            format!("the server answers {status} {code}").trim_end(),
        ))
    }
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
