//! A folder of an S3 bucket, addressed in path style or in virtual-hosted style.

mod answer;
mod probe;
mod retries;
#[cfg(test)]
mod tests;

use crate::{DestinationError, FileList};
use answer::Page;
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use model::backup::S3Access;
use reqwest::header::{CONTENT_RANGE, HeaderMap};
use reqwest::{Certificate, Client, RequestBuilder, StatusCode, Url, redirect};
use retries::{Fault, Retries};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a signature is valid, and so how far this host's clock may be behind the server's.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(900);
/// A server that is up accepts a connection within a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time without a byte, a connection counts as lost. Servers answer within seconds.
const MAX_SILENCE: Duration = Duration::from_secs(60);
/// The bytes per second of the slowest upload that is waited for, which is slower than a mobile link.
const MIN_UPLOAD_RATE: u64 = 32 << 10;
/// How much is read of an error, or of the answer to a write. Those of S3 have under 4 KiB.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// The memory for a list. It fits 200,000 files of a repository, which hold several terabytes.
const MAX_LIST_BYTES: usize = 32 << 20;
/// The bytes that an entry of a list takes besides its name.
const ENTRY_BYTES: usize = 40;
/// The most pages of a list. S3 puts 1,000 files on each, so only a server that never ends its list reaches this.
const MAX_PAGES: usize = 1000;

const NO_RANGES: &str = "the server does not serve ranges of files, which a restore needs: use another server, or remove the proxy that drops the header Range";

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

impl<'a> From<&'a S3Access> for S3Settings<'a> {
    fn from(access: &'a S3Access) -> Self {
        S3Settings {
            endpoint: &access.endpoint,
            region: &access.region,
            ca_pem: &access.ca_pem,
            access_key: &access.access_key,
            secret_key: &access.secret_key,
        }
    }
}

pub(crate) struct S3Folder {
    client: Client,
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or ends with a slash.
    folder: String,
    pub(crate) retries: Retries,
    has_answered: AtomicBool,
    pub(crate) requests: AtomicU64,
    /// The bytes of the answers' bodies.
    pub(crate) downloaded: AtomicU64,
}

/// What a list asks for.
#[derive(Clone, Copy, Default)]
struct ListQuery<'a> {
    prefix: &'a str,
    delimiter: Option<&'a str>,
    /// The files on a page, instead of the server's default.
    page_size: Option<usize>,
    /// No further page is fetched once all names before this one are known.
    until: Option<&'a str>,
}

impl ListQuery<'_> {
    fn of(prefix: &str) -> ListQuery<'_> {
        ListQuery {
            prefix,
            ..ListQuery::default()
        }
    }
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
        let placeholder = format!("://{}", S3Access::BUCKET_HOST);
        let (endpoint, style) = match settings.endpoint.split_once(&placeholder) {
            Some((scheme, host)) => (format!("{scheme}://{host}"), UrlStyle::VirtualHost),
            None => (settings.endpoint.to_owned(), UrlStyle::Path),
        };
        let has_placeholder = endpoint.contains(S3Access::BUCKET_HOST);
        let endpoint = Url::parse(&endpoint)
            .ok()
            .filter(|url| is_plain(url) && !has_placeholder);
        let endpoint = endpoint.ok_or_else(|| {
            wrong("--s3-endpoint must be a URL such as https://HOST:PORT or https://{bucket}.HOST")
        })?;
        if settings.access_key.is_empty() || settings.secret_key.is_empty() {
            return Err(wrong("a bucket needs an access key and its secret"));
        }
        let mut parts = path.split('/').filter(|part| !part.is_empty());
        let name = parts.next();
        let name = name.ok_or_else(|| wrong("name the bucket, as in s3://BUCKET/FOLDER"))?;
        let client = client(endpoint.scheme() == "https", settings.ca_pem)?;
        let (name, region) = (name.to_owned(), settings.region.to_owned());
        let bucket = Bucket::new(endpoint, style, name, region);
        Ok(S3Folder {
            client,
            bucket: bucket.map_err(|error| wrong(&format!("the bucket is invalid: {error}")))?,
            credentials: Credentials::new(settings.access_key, settings.secret_key),
            folder: parts.flat_map(|part| [part, "/"]).collect(),
            retries: Retries::FEW,
            has_answered: AtomicBool::new(false),
            requests: AtomicU64::new(0),
            downloaded: AtomicU64::new(0),
        })
    }

    /// Returns the headers of the answer.
    pub(crate) async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<HeaderMap> {
        let key = format!("{}{name}", self.folder);
        let digest = move || (BASE64_STANDARD.encode(Md5::digest(&bytes)), bytes);
        let (md5, bytes) = isolation::plain::spawn_blocking(digest).await?;
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        // A bucket with Object Lock refuses a write without a checksum.
        action.headers_mut().insert("content-md5", md5.clone());
        let bytes = bytes::Bytes::from(bytes);
        let request = || {
            let request = self.client.put(action.sign(SIGNATURE_VALIDITY));
            // hyper omits the length of an empty body, and Amazon and Ceph then answer 411.
            let request = request.header("content-length", bytes.len());
            request.header("content-md5", &md5).body(bytes.clone())
        };
        let sent = self.send("write", &key, request, MAX_MESSAGE_BYTES).await;
        Ok(sent?.headers)
    }

    /// Reads a file that should have `size` bytes. Of a longer one, it returns one byte more.
    pub(crate) async fn get(&self, name: &str, size: usize) -> Result<Vec<u8>> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let request = || self.client.get(action.sign(SIGNATURE_VALIDITY));
        Ok(self.send("read", &key, request, size + 1).await?.body)
    }

    /// Deletes a file, if it exists. Returns the headers of the answer.
    pub(crate) async fn delete(&self, name: &str) -> Result<HeaderMap> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        let request = || self.client.delete(action.sign(SIGNATURE_VALIDITY));
        let answer = self.exchange("delete", &key, request, MAX_MESSAGE_BYTES);
        let answer = answer.await?;
        // Amazon answers the deletion of a missing file with a success, and Google with an error.
        match answer.status.is_success() || answer.lacks_file() {
            true => Ok(answer.headers),
            false => Err(self.refused("delete", &key, &answer)),
        }
    }

    /// Reads up to `limit` bytes of a file, from its start or from `offset`. Returns `None` if it does not exist.
    pub(crate) async fn read(
        &self,
        name: &str,
        offset: Option<u64>,
        limit: usize,
    ) -> Result<Option<Vec<u8>>> {
        let key = format!("{}{name}", self.folder);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let request = || {
            let mut request = self.client.get(action.sign(SIGNATURE_VALIDITY));
            if let Some(offset) = offset {
                let last = offset + limit.max(1) as u64 - 1;
                request = request.header("range", format!("bytes={offset}-{last}"));
            }
            request
        };
        let answer = self.exchange("read", &key, request, limit).await?;
        match answer.status {
            StatusCode::OK | StatusCode::PARTIAL_CONTENT => {
                match answer.begins_at(offset.unwrap_or(0)) {
                    true => Ok(Some(answer.body)),
                    false => Err(self.failed("read", &key, NO_RANGES)),
                }
            }
            StatusCode::RANGE_NOT_SATISFIABLE => Ok(Some(Vec::new())),
            _ if answer.lacks_file() => Ok(None),
            _ => Err(self.refused("read", &key, &answer)),
        }
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let files = self.pages(ListQuery::of(prefix)).await?.files;
        Ok(files.into_iter().map(|(name, _)| name).collect())
    }

    /// The names that begin with `prefix`, and the sizes of their files. With `until`, the names from that one on may be
    /// incomplete.
    pub(crate) async fn sizes(&self, prefix: &str, until: Option<&str>) -> Result<FileList> {
        let query = ListQuery {
            until,
            ..ListQuery::of(prefix)
        };
        let Page { files, next, .. } = self.pages(query).await?;
        let files = files.into_iter().map(|(name, size)| Some((name, size?)));
        let files: Option<_> = files.collect();
        Ok(FileList {
            files: files.ok_or_else(|| wrong("the server's list of files lacks their sizes"))?,
            is_cut: next.is_some(),
        })
    }

    pub(crate) async fn folders(&self) -> Result<Vec<String>> {
        let query = ListQuery {
            delimiter: Some("/"),
            ..ListQuery::default()
        };
        Ok(self.pages(query).await?.folders)
    }

    /// The pages of a list as one, with names that are relative to the folder.
    async fn pages(&self, query: ListQuery<'_>) -> Result<Page> {
        let (mut all, mut room) = (Page::default(), MAX_LIST_BYTES);
        for _ in 0..MAX_PAGES {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            // Servers differ in how they apply this encoding, and XML can carry the names as they are.
            action.query_mut().remove("encoding-type");
            action.with_prefix(format!("{}{}", self.folder, query.prefix));
            if let Some(delimiter) = query.delimiter {
                action.with_delimiter(delimiter);
            }
            if let Some(size) = query.page_size {
                action.with_max_keys(size);
            }
            if let Some(token) = all.next.take() {
                action.with_continuation_token(token);
            }
            let request = || self.client.get(action.sign(SIGNATURE_VALIDITY));
            let page = self.send("list", &self.folder, request, room).await?.body;
            if page.len() == room {
                break;
            }
            let page = Page::parse(&String::from_utf8_lossy(&page));
            let page = page.ok_or_else(|| wrong("the server's list of files is not that of S3"))?;
            let mut relative = |key: &str| {
                room = room.saturating_sub(key.len() + ENTRY_BYTES);
                key.strip_prefix(&self.folder).map(str::to_owned)
            };
            for (key, size) in page.files {
                all.files.extend(relative(&key).map(|name| (name, size)));
            }
            for key in page.folders {
                all.folders
                    .extend(key.strip_suffix('/').and_then(&mut relative));
            }
            all.next = page.next;
            if all.next.is_none() || query.until.is_some_and(|name| all.has_all_before(name)) {
                return Ok(all);
            }
        }
        Err(wrong(&format!(
            "the server's list of files has more than {MAX_PAGES} pages or {} MiB: delete old backups, or use another folder",
            MAX_LIST_BYTES >> 20
        )))
    }

    /// Returns the answer with its first `limit` bytes, if it is a success.
    async fn send(
        &self,
        verb: &str,
        key: &str,
        request: impl Fn() -> RequestBuilder,
        limit: usize,
    ) -> Result<Answer> {
        let answer = self.exchange(verb, key, request, limit).await?;
        match answer.status.is_success() {
            true => Ok(answer),
            false => Err(self.refused(verb, key, &answer)),
        }
    }

    /// Repeats a request while its failure may pass, and returns the last answer. Each attempt is signed again, because a
    /// stalled upload can outlast a signature.
    async fn exchange(
        &self,
        verb: &str,
        key: &str,
        request: impl Fn() -> RequestBuilder,
        limit: usize,
    ) -> Result<Answer> {
        let (mut backoff, mut attempts, mut failed_at) = (self.retries.backoff(), 0, None);
        loop {
            let answer = Answer::to(request(), limit).await;
            let bytes = answer.as_ref().map_or(0, |it| it.body.len());
            self.requests.fetch_add(1, Relaxed);
            self.downloaded.fetch_add(bytes as u64, Relaxed);
            let had_answered = self.has_answered.fetch_or(answer.is_ok(), Relaxed);
            let fault = match &answer {
                Ok(it) if it.status.is_success() => None,
                Ok(it) => retries::passes(it.status, &it.text()).then_some(Fault::Busy),
                Err(_) if had_answered => Some(Fault::Lost),
                Err(_) => Some(Fault::Unreached),
            };
            attempts += 1;
            let failing = failed_at.get_or_insert_with(Instant::now).elapsed();
            if !fault.is_some_and(|it| self.retries.repeats(it, attempts, failing)) {
                return answer.map_err(|why| self.failed(verb, key, &why));
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// The error for an answer that is not a success. It quotes neither the URL nor the server's text, because both contain
    /// the access key.
    fn refused(&self, verb: &str, key: &str, answer: &Answer) -> DestinationError {
        let region = self.bucket.region();
        let why = answer::refusal(answer.status, &answer.headers, &answer.text(), region);
        self.failed(verb, key, &why)
    }

    fn failed(&self, verb: &str, key: &str, why: &str) -> DestinationError {
        let bucket = self.bucket.name();
        wrong(&format!("cannot {verb} s3://{bucket}/{key}: {why}"))
    }
}

struct Answer {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Answer {
    /// Sends a request once, and reads up to `limit` bytes of a success.
    async fn to(request: RequestBuilder, limit: usize) -> std::result::Result<Answer, String> {
        let broken = |error: reqwest::Error| notation::error::with_causes(&error.without_url());
        let silent = |_| "the server does not answer in time".to_owned();
        let (client, request) = request.build_split();
        let request = request.map_err(broken)?;
        let sent = request.body().and_then(|body| body.as_bytes());
        let upload = Duration::from_secs(sent.map_or(0, |it| it.len() as u64) / MIN_UPLOAD_RATE);
        let response = timeout(MAX_SILENCE + upload, client.execute(request)).await;
        let mut response = response.map_err(silent)?.map_err(broken)?;
        let (status, mut body) = (response.status(), Vec::new());
        let limit = match status.is_success() {
            true => limit,
            false => MAX_MESSAGE_BYTES,
        };
        while body.len() < limit {
            let chunk = timeout(MAX_SILENCE, response.chunk()).await;
            let Some(chunk) = chunk.map_err(silent)?.map_err(broken)? else {
                break;
            };
            body.extend_from_slice(&chunk[..chunk.len().min(limit - body.len())]);
        }
        Ok(Answer {
            status,
            headers: std::mem::take(response.headers_mut()),
            body,
        })
    }

    /// Whether the body is the file from `offset` on. Some servers answer a range with the status 200.
    fn begins_at(&self, offset: u64) -> bool {
        let Some(range) = self.headers.get(CONTENT_RANGE) else {
            return offset == 0 || self.status == StatusCode::PARTIAL_CONTENT;
        };
        let range = range.to_str().ok().and_then(|it| it.strip_prefix("bytes "));
        range.and_then(|it| it.split_once('-')?.0.parse().ok()) == Some(offset)
    }

    fn lacks_file(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && answer::lacks_file(&self.text())
    }

    fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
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
