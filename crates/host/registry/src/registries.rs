//! Connects to a registry: scheme detection, authentication and retries.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::RwLock;
use std::time::{Duration, SystemTime};

use reqwest::header::{ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, RANGE, RETRY_AFTER};
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;

use crate::authorization::Authorization;
use crate::certificates;
use crate::challenge::Challenge;
use crate::credentials::Auth;
use crate::digest::Digest;
use crate::error::{Missing, RegistryError, SettingsError};
use crate::insecure::Insecure;
use crate::manifests::Manifests;
use crate::mirror::Mirror;
use crate::reference::{DEFAULT_DOMAIN, Reference};
use crate::repository::Repository;
use crate::retry::{Attempts, OnWait, Wait};
use notation::error::with_causes;
use notation::reason::released;

/// A registry that does not accept a connection within this time is down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// A registry that sends nothing for this long is considered down.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The daemon's `User-Agent` header.
const USER_AGENT: &str = concat!("starling/", env!("CARGO_PKG_VERSION"));
/// The host of Docker Hub's registry API.
const HUB: &str = "registry-1.docker.io";
/// The maximum number of bytes read from an error response.
const MAX_REASON: usize = 64 << 10;
/// Docker's error for a peer that does not speak TLS.
const PLAIN_HTTP: &str = "http: server gave HTTP response to HTTPS client";

/// The operator's registry settings.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// Registries that may be reached without verified TLS or by plain HTTP: `host` (on its standard port), `host:port` or
    /// networks (`10.0.0.0/8`). Loopback registries always may, as in Docker.
    pub insecure: Vec<String>,
    /// The directory with a certificate subdirectory per registry. Defaults to Docker's `/etc/docker/certs.d`.
    pub certificates: Option<PathBuf>,
    /// How long a registry may send nothing. Defaults to one minute.
    pub silence: Option<Duration>,
}

/// This host's client for all registries.
#[derive(Debug)]
pub struct Registries {
    insecure: RwLock<Insecure>,
    pub(crate) mirrors: RwLock<Vec<Mirror>>,
    certificates: PathBuf,
    pub(crate) silence: Duration,
    pub(crate) manifests: Manifests,
}

impl Registries {
    /// Validates the settings and creates the client.
    ///
    /// # Errors
    /// Fails if an entry is invalid.
    pub fn new(settings: Settings) -> Result<Self, SettingsError> {
        install_crypto();
        let certificates = settings.certificates;
        Ok(Self {
            insecure: RwLock::new(Insecure::parse(&settings.insecure)?),
            mirrors: RwLock::default(),
            manifests: Manifests::default(),
            silence: settings.silence.unwrap_or(READ_TIMEOUT),
            certificates: certificates.unwrap_or_else(|| certificates::DIRECTORY.into()),
        })
    }

    /// Replaces [`Settings::insecure`] for future operations.
    ///
    /// # Errors
    /// Fails, and keeps the old list, if an entry is invalid.
    pub fn set_insecure(&self, entries: &[String]) -> Result<(), SettingsError> {
        let new = Insecure::parse(entries)?;
        *isolation::write_lock(&self.insecure) = new;
        Ok(())
    }

    /// Returns a client for which only `domain` is insecure, for a command's `--insecure` flag.
    ///
    /// # Errors
    /// Fails if `domain` is not a valid host.
    pub fn trusting(&self, domain: &str) -> Result<Self, SettingsError> {
        Self::new(Settings {
            insecure: vec![domain.to_owned()],
            certificates: Some(self.certificates.clone()),
            silence: Some(self.silence),
        })
    }

    pub(crate) async fn is_insecure(&self, domain: &str) -> bool {
        let insecure = isolation::read_lock(&self.insecure).clone();
        insecure.allows(domain).await
    }

    /// Connects to the registry of `reference` and authorizes pulling from the repository.
    ///
    /// # Errors
    /// Fails if the registry does not respond or rejects the request.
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
        Ok(Repository::new(
            connection,
            reference.path(),
            self.manifests.clone(),
        ))
    }

    /// For an insecure registry, tries unverified TLS and then plain HTTP, as Docker does.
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
        match connection.ping().await {
            Err(RegistryError::Unreachable {
                url,
                why,
                lacks_tls,
            }) if insecure => {
                connection.base = format!("http://{host}");
                match connection.ping().await {
                    // The TLS error is more informative, unless the server does not speak TLS.
                    Err(RegistryError::Unreachable { .. }) if !lacks_tls => {
                        return Err(RegistryError::Unreachable {
                            url,
                            why,
                            lacks_tls,
                        });
                    }
                    greeted => greeted?,
                }
            }
            greeted => greeted?,
        }
        Ok(connection)
    }

    /// `silence` counts from the start of a request, including the time to send its body, so uploads cannot use it.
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
            // A proxy would connect to its own loopback address.
            client = client.no_proxy();
        }
        let client = certificates::add(&self.certificates, host, client)?;
        client
            .build()
            .map_err(|error| RegistryError::Certificates(no_tls(&with_causes(&error))))
    }
}

/// The host that serves a registry's API.
pub(crate) fn host_of(domain: &str) -> &str {
    if domain == DEFAULT_DOMAIN {
        HUB
    } else {
        domain
    }
}

/// Describes a TLS setup failure, with advice if the host has no CA certificates.
fn no_tls(causes: &str) -> String {
    if released::host_lacks_authorities(causes) {
        "this host has no trusted CA certificates: install the package ca-certificates".to_owned()
    } else {
        format!("cannot set up TLS: {causes}")
    }
}

/// The HTTP client uses the process-wide crypto provider, which the daemon may have installed already.
fn install_crypto() {
    if rustls::crypto::CryptoProvider::get_default().is_none() {
        // An error means that another thread was faster.
        let _ = rustls::crypto::ring::default_provider().install_default();
    }
}

/// A connection to a registry that has responded.
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// `https://host:port`
    pub(crate) base: String,
    /// The registry's name as users write it.
    pub(crate) registry: String,
    pub(crate) authorization: Authorization,
    pub(crate) on_wait: OnWait,
    /// Whether this is a mirror. Another registry can be tried instead, so only blob requests are retried.
    pub(crate) is_mirror: bool,
}

/// A GET request to a registry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    /// The path relative to the base URL.
    pub(crate) path: &'a str,
    pub(crate) accept: &'a [&'a str],
    /// The offset of the first requested byte.
    pub(crate) from: u64,
    /// The kind of object to report as missing on a 404.
    pub(crate) missing: Missing,
}

impl Connection {
    /// Pings the registry and handles its authentication challenge. An unreachable registry is not retried: a service's
    /// task is tried on another node, or a local image is used.
    pub(crate) async fn ping(&self) -> Result<(), RegistryError> {
        let url = format!("{}/v2/", self.base);
        let mut attempts = Attempts::default();
        loop {
            let error = match self.client.get(&url).send().await {
                // A server that hangs up on plain HTTP may not be a registry at all. TLS proves its identity.
                Err(error) if error.is_connect() || self.base.starts_with("http:") => {
                    let causes = send_failure(error);
                    return Err(RegistryError::Unreachable {
                        lacks_tls: released::peer_lacks_tls(&causes),
                        why: not_reached(&self.registry, causes),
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
                        // Ignore other errors for this path. Only the response for the repository matters.
                        _ => return Ok(()),
                    }
                }
            };
            self.pause(&mut attempts, error, None).await?;
        }
    }

    /// Sends a GET request.
    pub(crate) async fn send_get(&self, request: Request<'_>) -> Result<Response, RegistryError> {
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

    /// Sends a request, and repeats it once after an authentication challenge. A host that the registry redirects to
    /// receives no credentials and cannot name a token server for them.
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

    /// Waits before the next attempt, or returns the error if the request must not be retried.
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
        tracing::warn!(registry = self.registry, %error, ?time, "retrying a registry request");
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
            why: with_causes(&CauseOf(error)),
        }
    }
}

/// A reqwest error without its URL, which may contain a signature that gives anyone access to the blob.
struct CauseOf<'a>(&'a reqwest::Error);

impl std::fmt::Debug for CauseOf<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CauseOf")
    }
}

impl std::fmt::Display for CauseOf<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_timeout() {
            "timed out waiting for data"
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

/// Why a request could not be sent, without its URL.
pub(crate) fn send_failure(error: reqwest::Error) -> String {
    without_layers(&with_causes(&error.without_url()))
}

/// Omits the causes that only name a layer of the HTTP client.
fn without_layers(causes: &str) -> String {
    const LAYERS: [&str; 3] = [
        "error sending request",
        "client error (Connect)",
        "tcp connect error",
    ];
    let parts = Vec::from_iter(causes.split(": ").filter(|part| !LAYERS.contains(part)));
    match parts[..] {
        [] => causes.to_owned(),
        ["dns error", .., last] => {
            format!(
                "cannot resolve the host name ({last}): check the name and this host's DNS servers"
            )
        }
        _ => parts.join(": "),
    }
}

/// Explains why a registry is unreachable. If it has no TLS, uses Docker's message and adds advice.
fn not_reached(domain: &str, causes: String) -> String {
    if released::peer_lacks_tls(&causes) {
        format!(
            "{PLAIN_HTTP} (if this registry has no TLS, start the daemon with --insecure-registry {domain})"
        )
    } else {
        causes
    }
}

/// Returns a successful response, or converts an error response to an error.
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
    let (code, message) = reason(answer).await;
    let message = if message.is_empty() {
        status.canonical_reason().unwrap_or_default().to_owned()
    } else {
        message
    };
    let not_found = |what| RegistryError::NotFound {
        what,
        message: message.clone(),
    };
    Err(match (code.as_str(), status.as_u16()) {
        ("TOOMANYREQUESTS", _) | (_, 429) => RegistryError::RateLimited {
            url,
            message,
            retry_after,
        },
        (_, 500..) => RegistryError::Status {
            status: status.as_u16(),
            url,
            message,
            retry_after,
        },
        ("DENIED", _) | (_, 403) => RegistryError::Denied { message },
        (_, 401) => RegistryError::Unauthorized { message, anonymous },
        ("NAME_UNKNOWN", _) => not_found(Missing::Name),
        ("MANIFEST_UNKNOWN", _) => not_found(Missing::Manifest),
        ("BLOB_UNKNOWN", _) => not_found(Missing::Blob),
        (_, 404) => not_found(missing),
        (_, status) => RegistryError::Status {
            status,
            url,
            message,
            retry_after,
        },
    })
}

/// Formats a URL without the query, which may contain a signature.
pub(crate) fn shown(url: &reqwest::Url) -> String {
    let text = url.as_str();
    text.split(['?', '#']).next().unwrap_or(text).to_owned()
}

/// Parses `Retry-After`, which is a number of seconds or a date.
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

/// Extracts the first error's code and message. Registries and token servers use several formats.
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
        let message = text(first.get("message")).or_else(|| text(first.get("detail")));
        return (code, message.unwrap_or_default());
    }
    let names = ["error_description", "message", "details", "detail", "error"];
    let message = names.iter().find_map(|name| text(whole.get(*name)));
    (String::new(), message.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_request_names_only_its_cause() {
        let of = |last| {
            without_layers(&format!(
                "error sending request: client error (Connect): {last}"
            ))
        };
        assert_eq!(
            of("dns error: failed to lookup address information: Try again"),
            "cannot resolve the host name (Try again): check the name and this host's DNS servers"
        );
        assert_eq!(
            of("tcp connect error: Connection refused"),
            "Connection refused"
        );
    }

    #[test]
    fn a_registry_without_tls_gets_a_hint() {
        let message = |causes: &str| not_reached("r:5000", causes.to_owned());
        assert_eq!(
            message("client error (Connect): received corrupt message of type InvalidContentType"),
            "http: server gave HTTP response to HTTPS client (if this registry has no TLS, start the daemon with --insecure-registry r:5000)"
        );
        assert_eq!(message("connection refused"), "connection refused");
    }

    #[test]
    fn a_host_without_ca_certificates_gets_a_hint() {
        let message = no_tls("builder error: No CA certificates were loaded from the system");
        assert!(
            message.ends_with("install the package ca-certificates"),
            "{message}"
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
