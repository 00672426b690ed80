//! Reaching a registry: which scheme it speaks, what it wants to know, and requests that are tried again.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use reqwest::header::{ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, RANGE, RETRY_AFTER};
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;

use crate::authorization::Authorization;
use crate::certificates;
use crate::challenge::Challenge;
use crate::credentials::Auth;
use crate::digest::Digest;
use crate::error::{Missing, RegistryError, SettingsError, causes};
use crate::insecure::Insecure;
use crate::mirror::Mirror;
use crate::reference::{DEFAULT_DOMAIN, Reference};
use crate::repository::Repository;
use crate::retry::{Attempts, OnWait, Wait};

/// A registry that does not accept a connection within this time is down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// A registry that sends nothing for so long has gone.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// How this daemon introduces itself.
const USER_AGENT: &str = concat!("starling/", env!("CARGO_PKG_VERSION"));
/// Where Docker Hub answers.
const HUB: &str = "registry-1.docker.io";
/// What is read of an answer that tells of an error.
const MAX_REASON: usize = 64 << 10;
/// What rustls says when the other side does not speak TLS.
const NO_TLS: &str = "InvalidContentType";
/// What the verifier says on a host without certificates.
const NO_AUTHORITIES: &str = "No CA certificates were loaded";
/// What Docker says when the other side does not speak TLS.
const PLAIN_HTTP: &str = "http: server gave HTTP response to HTTPS client";

/// What the operator says about registries.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// Registries that may be reached without verified TLS or by plain HTTP: `host` (on its standard port), `host:port` or
    /// networks (`10.0.0.0/8`). Loopback registries always may, as in Docker.
    pub insecure: Vec<String>,
    /// Directories with certificates, one for each registry; none: Docker's, `/etc/docker/certs.d`.
    pub certificates: Option<PathBuf>,
    /// How long a registry may send nothing; none: a minute.
    pub silence: Option<Duration>,
}

/// All registries, as this host may reach them.
#[derive(Debug)]
pub struct Registries {
    insecure: RwLock<Insecure>,
    pub(crate) mirrors: RwLock<Vec<Mirror>>,
    certificates: PathBuf,
    pub(crate) silence: Duration,
}

impl Registries {
    /// Checks the settings.
    ///
    /// # Errors
    /// When an entry is wrong.
    pub fn new(settings: Settings) -> Result<Self, SettingsError> {
        install_crypto();
        let certificates = settings.certificates;
        Ok(Self {
            insecure: RwLock::new(Insecure::parse(&settings.insecure)?),
            mirrors: RwLock::default(),
            silence: settings.silence.unwrap_or(READ_TIMEOUT),
            certificates: certificates.unwrap_or_else(|| certificates::DIRECTORY.into()),
        })
    }

    /// Replaces the list of [`Settings::insecure`] for whatever begins from now on; the old one stays when an entry is wrong.
    ///
    /// # Errors
    /// When an entry is wrong.
    pub fn set_insecure(&self, entries: &[String]) -> Result<(), SettingsError> {
        let new = Insecure::parse(entries)?;
        *self
            .insecure
            .write()
            .unwrap_or_else(PoisonError::into_inner) = new;
        Ok(())
    }

    /// The same registries, of which `domain` alone is insecure: for a command's `--insecure`.
    ///
    /// # Errors
    /// When `domain` is no host.
    pub fn trusting(&self, domain: &str) -> Result<Self, SettingsError> {
        Self::new(Settings {
            insecure: vec![domain.to_owned()],
            certificates: Some(self.certificates.clone()),
            silence: Some(self.silence),
        })
    }

    pub(crate) async fn is_insecure(&self, domain: &str) -> bool {
        let insecure = self
            .insecure
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        insecure.allows(domain).await
    }

    /// Finds out how the registry of `reference` is reached, and gets the right to pull from the repository.
    ///
    /// # Errors
    /// When it does not answer, or refuses.
    pub async fn repository(
        &self,
        reference: &Reference,
        auth: Option<Auth>,
        on_wait: OnWait,
    ) -> Result<Repository, RegistryError> {
        let scope = format!("repository:{}:pull", reference.path());
        let authorization = Authorization::new(auth, scope);
        let connection = self
            .connect(reference.domain(), authorization, on_wait)
            .await?;
        Ok(Repository::new(connection, reference.path()))
    }

    /// An insecure registry is tried by unverified TLS and then by plain HTTP, as Docker does.
    pub(crate) async fn connect(
        &self,
        domain: &str,
        authorization: Authorization,
        on_wait: OnWait,
    ) -> Result<Connection, RegistryError> {
        let insecure = self.is_insecure(domain).await;
        let host = host_of(domain);
        let mut connection = Connection {
            client: self.client(host, insecure, Some(self.silence))?,
            is_mirror: false,
            base: format!("https://{host}"),
            registry: domain.to_owned(),
            authorization,
            on_wait,
        };
        match connection.greet().await {
            Err(RegistryError::Unreachable { url, why }) if insecure => {
                connection.base = format!("http://{host}");
                match connection.greet().await {
                    // Why TLS failed tells more, unless there is none.
                    Err(RegistryError::Unreachable { .. }) if !why.starts_with(PLAIN_HTTP) => {
                        return Err(RegistryError::Unreachable { url, why });
                    }
                    greeted => greeted?,
                }
            }
            greeted => greeted?,
        }
        Ok(connection)
    }

    /// `silence` counts from the beginning of a request, also while its body is sent: uploads cannot use it.
    pub(crate) fn client(
        &self,
        host: &str,
        insecure: bool,
        silence: Option<Duration>,
    ) -> Result<Client, RegistryError> {
        let mut client = Client::builder()
            .user_agent(USER_AGENT)
            .connect_timeout(CONNECT_TIMEOUT)
            .tls_danger_accept_invalid_certs(insecure);
        if let Some(silence) = silence {
            client = client.read_timeout(silence);
        }
        if crate::insecure::is_loopback(host) {
            // A proxy would look for it on its own host.
            client = client.no_proxy();
        }
        let client = certificates::add(&self.certificates, host, client)?;
        client
            .build()
            .map_err(|error| RegistryError::Certificates(no_tls(&causes(&error))))
    }
}

/// Where a registry answers.
pub(crate) fn host_of(domain: &str) -> &str {
    if domain == DEFAULT_DOMAIN {
        HUB
    } else {
        domain
    }
}

/// Why there can be no TLS; on a host that trusts nobody, with what to do.
fn no_tls(causes: &str) -> String {
    if causes.contains(NO_AUTHORITIES) {
        "this host has no certificate authorities that it trusts: install the package ca-certificates"
            .to_owned()
    } else {
        format!("cannot set up TLS: {causes}")
    }
}

/// The HTTP client takes the process's cryptography; the daemon may have installed it already.
fn install_crypto() {
    if rustls::crypto::CryptoProvider::get_default().is_none() {
        // An error means that another thread was faster.
        let _ = rustls::crypto::ring::default_provider().install_default();
    }
}

/// A registry that has answered.
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// `https://host:port`
    pub(crate) base: String,
    /// As users name it.
    pub(crate) registry: String,
    pub(crate) authorization: Authorization,
    pub(crate) on_wait: OnWait,
    /// Another one can be asked in its place: only blobs are tried again.
    pub(crate) is_mirror: bool,
}

/// One thing that is asked for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    /// Below the base.
    pub(crate) path: &'a str,
    pub(crate) accept: &'a [&'a str],
    /// From which byte on.
    pub(crate) from: u64,
    /// What is missing when the registry has no such thing.
    pub(crate) missing: Missing,
}

impl Connection {
    /// Asks whether a registry is there and what it wants to know. Who is not there is not waited for: a service's task is
    /// tried elsewhere, or an image that is here already is used.
    pub(crate) async fn greet(&self) -> Result<(), RegistryError> {
        let url = format!("{}/v2/", self.base);
        let mut attempts = Attempts::default();
        loop {
            let error = match self.client.get(&url).send().await {
                // Whoever hangs up on plain HTTP may be no registry at all; TLS shows that it is the right one.
                Err(error) if error.is_connect() || self.base.starts_with("http:") => {
                    return Err(RegistryError::Unreachable {
                        why: not_reached(&self.registry, causes(&error)),
                        url,
                    });
                }
                Err(error) if error.is_builder() => {
                    let text = format!("{:?} is not the address of a registry", self.registry);
                    return Err(RegistryError::Answer(text));
                }
                Err(error) => self.broken(&error),
                Ok(answer) if answer.status() == StatusCode::UNAUTHORIZED => {
                    return match Challenge::of(answer.headers()) {
                        Some(challenge) => self.authorize(&challenge, None).await,
                        None => Ok(()),
                    };
                }
                Ok(answer) => {
                    match check(answer, Missing::Name, self.authorization.is_none()).await {
                        Err(
                            error @ (RegistryError::RateLimited { .. }
                            | RegistryError::Status { status: 500.., .. }),
                        ) => error,
                        // Whatever else it says of this path, only the answer about the repository counts.
                        _ => return Ok(()),
                    }
                }
            };
            self.pause(&mut attempts, error, None).await?;
        }
    }

    /// Asks for one thing.
    pub(crate) async fn ask(&self, request: Request<'_>) -> Result<Response, RegistryError> {
        let build = |url| {
            let mut builder = self.client.get(url).header(ACCEPT_ENCODING, "identity");
            for kind in request.accept {
                builder = builder.header(ACCEPT, *kind);
            }
            if request.from > 0 {
                builder = builder.header(RANGE, format!("bytes={}-", request.from));
            }
            Ok(builder)
        };
        self.send(&self.url(request.path)?, request.missing, build)
            .await
    }

    pub(crate) fn url(&self, path: &str) -> Result<Url, RegistryError> {
        Url::parse(&format!("{}{path}", self.base)).map_err(|_| {
            RegistryError::Answer(format!(
                "{:?} is not the address of a registry",
                self.registry
            ))
        })
    }

    /// Sends a request once, or twice when the registry wants to know more. Another host that the registry points to gets no
    /// credentials, and cannot name a token server for them.
    pub(crate) async fn send(
        &self,
        url: &Url,
        missing: Missing,
        build: impl Fn(Url) -> Result<RequestBuilder, RegistryError>,
    ) -> Result<Response, RegistryError> {
        let own = self.url("/")?.origin();
        let mut challenged = false;
        loop {
            let sent = self.authorization.header().await;
            let mut builder = build(url.clone())?;
            if let Some(header) = sent.as_ref().filter(|_| url.origin() == own) {
                builder = builder.header(AUTHORIZATION, header);
            }
            let answer = builder.send().await.map_err(|error| self.broken(&error))?;
            let asks = answer.status() == StatusCode::UNAUTHORIZED && answer.url().origin() == own;
            match Challenge::of(answer.headers()).filter(|_| asks && !challenged) {
                Some(challenge) => self.authorize(&challenge, sent).await?,
                None => return check(answer, missing, self.authorization.is_none()).await,
            }
            challenged = true;
        }
    }

    /// Waits before the next attempt, or gives the error back when there shall be none.
    pub(crate) async fn pause(
        &self,
        attempts: &mut Attempts,
        error: RegistryError,
        blob: Option<&Digest>,
    ) -> Result<(), RegistryError> {
        let Some(time) = attempts
            .after(&error)
            .filter(|_| !self.is_mirror || blob.is_some())
        else {
            return Err(error);
        };
        tracing::warn!(registry = self.registry, %error, ?time, "a request to a registry is tried again");
        let wait = Wait {
            blob: blob.cloned(),
            time,
            reason: error,
        };
        (self.on_wait)(&wait);
        tokio::time::sleep(time).await;
        Ok(())
    }

    pub(crate) fn broken(&self, error: &reqwest::Error) -> RegistryError {
        RegistryError::Broken {
            registry: error
                .url()
                .and_then(|url| url.host_str())
                .filter(|host| !self.base.contains(host))
                .map_or_else(|| self.registry.clone(), str::to_owned),
            why: causes(&CauseOf(error)),
        }
    }
}

/// An error of reqwest without its URL: that may hold a signature which opens the blob to everybody.
struct CauseOf<'a>(&'a reqwest::Error);

impl std::fmt::Debug for CauseOf<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CauseOf")
    }
}

impl std::fmt::Display for CauseOf<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_timeout() {
            "it sends nothing"
        } else if self.0.is_connect() {
            "cannot connect"
        } else {
            "the transfer ended early"
        })
    }
}

impl std::error::Error for CauseOf<'_> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        std::error::Error::source(self.0)
    }
}

/// Why a registry was not reached; of one without TLS in Docker's words, and what to do.
fn not_reached(domain: &str, causes: String) -> String {
    if causes.contains(NO_TLS) {
        format!(
            "{PLAIN_HTTP} (if this registry has no TLS, start the daemon with --insecure-registry {domain})"
        )
    } else {
        causes
    }
}

/// The answer, or what it says is wrong.
pub(crate) async fn check(
    answer: Response,
    missing: Missing,
    anonymous: bool,
) -> Result<Response, RegistryError> {
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let url = shown(answer.url());
    let retry_after = answer
        .headers()
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok())
        .and_then(parse_retry_after);
    let (code, said) = reason(answer).await;
    let said = if said.is_empty() {
        status.canonical_reason().unwrap_or_default().to_owned()
    } else {
        said
    };
    let not_found = |what| RegistryError::NotFound {
        what,
        said: said.clone(),
    };
    Err(match (code.as_str(), status.as_u16()) {
        ("TOOMANYREQUESTS", _) | (_, 429) => RegistryError::RateLimited {
            url,
            said,
            retry_after,
        },
        (_, 500..) => RegistryError::Status {
            status: status.as_u16(),
            url,
            said,
            retry_after,
        },
        ("DENIED", _) | (_, 403) => RegistryError::Denied { said },
        (_, 401) => RegistryError::Unauthorized { said, anonymous },
        ("NAME_UNKNOWN", _) => not_found(Missing::Name),
        ("MANIFEST_UNKNOWN", _) => not_found(Missing::Manifest),
        ("BLOB_UNKNOWN", _) => not_found(Missing::Blob),
        (_, 404) => not_found(missing),
        (_, status) => RegistryError::Status {
            status,
            url,
            said,
            retry_after,
        },
    })
}

/// Without the query, which may hold a signature.
pub(crate) fn shown(url: &reqwest::Url) -> String {
    let text = url.as_str();
    text.split(['?', '#']).next().unwrap_or(text).to_owned()
}

/// Seconds, or the date of the end of the wait.
fn parse_retry_after(text: &str) -> Option<Duration> {
    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let end = httpdate::parse_http_date(text).ok()?;
    Some(
        end.duration_since(SystemTime::now())
            .unwrap_or(Duration::ZERO),
    )
}

/// The first error's code and message: registries and token servers have several forms for them.
async fn reason(mut answer: Response) -> (String, String) {
    let mut bytes = Vec::new();
    while let Ok(Some(chunk)) = answer.chunk().await {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > MAX_REASON {
            break;
        }
    }
    let Ok(whole) = serde_json::from_slice::<BTreeMap<String, Value>>(&bytes) else {
        return Default::default();
    };
    let text = |value: Option<&Value>| {
        value
            .and_then(Value::as_str)
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
    };
    let first = whole.get("errors").and_then(|errors| errors.get(0));
    if let Some(first) = first {
        let code = text(first.get("code")).unwrap_or_default();
        let said = text(first.get("message")).or_else(|| text(first.get("detail")));
        return (code, said.unwrap_or_default());
    }
    let names = ["error_description", "message", "details", "detail", "error"];
    let said = names.iter().find_map(|name| text(whole.get(*name)));
    (String::new(), said.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_without_tls_gets_an_advice() {
        let said = |causes: &str| not_reached("r:5000", causes.to_owned());
        assert_eq!(
            said("client error (Connect): received corrupt message of type InvalidContentType"),
            "http: server gave HTTP response to HTTPS client (if this registry has no TLS, start the daemon with --insecure-registry r:5000)"
        );
        assert_eq!(said("connection refused"), "connection refused");
    }

    #[test]
    fn a_host_without_authorities_gets_an_advice() {
        let said = no_tls("builder error: No CA certificates were loaded from the system");
        assert!(
            said.ends_with("install the package ca-certificates"),
            "{said}"
        );
        assert_eq!(no_tls("x"), "cannot set up TLS: x");
    }

    #[test]
    fn retry_after_is_read_in_both_forms() {
        assert_eq!(parse_retry_after("12"), Some(Duration::from_secs(12)));
        let soon = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(100));
        let wait = parse_retry_after(&soon).unwrap();
        assert!(wait > Duration::from_secs(90) && wait <= Duration::from_secs(100));
        assert_eq!(
            parse_retry_after("Wed, 21 Oct 2015 07:28:00 GMT"),
            Some(Duration::ZERO)
        );
        assert_eq!(parse_retry_after("later"), None);
    }

    #[test]
    fn signatures_of_urls_are_not_shown() {
        let url = "https://cdn.example/blob?X-Amz-Signature=secret#x";
        assert_eq!(shown(&url.parse().unwrap()), "https://cdn.example/blob");
    }
}
