//! Registry errors. They keep the registry's own message as the reason.

use std::fmt;
use std::time::Duration;

use thiserror::Error;

use crate::digest::Digest;

/// A registry setting is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SettingsError {
    /// An entry is neither a host with an optional port nor a network.
    #[error(
        "insecure registry {0:?} is not valid: write host, host:port or a network such as 10.0.0.0/8"
    )]
    Insecure(String),
    /// A mirror is not a plain URL. Holds the problem rather than the entry, which may contain a password.
    #[error("invalid mirror: {0}: write it as https://mirror.example:5000")]
    Mirror(String),
}

/// The kind of object that a registry reports as missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// The repository.
    Name,
    /// The tag or the digest.
    Manifest,
    /// A blob that a manifest names.
    Blob,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Name => "name unknown",
            Self::Manifest => "manifest unknown",
            Self::Blob => "blob unknown",
        })
    }
}

/// A registry request failed. `message` is the message from the registry or its token server.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// The server does not respond, or does not speak the registry protocol.
    #[error("Get \"{url}\": {why}")]
    Unreachable {
        /// The requested URL.
        url: String,
        /// The causes.
        why: String,
        /// Whether a registry has answered, but without TLS.
        lacks_tls: bool,
    },
    /// The connection broke repeatedly.
    #[error("the connection to {registry} broke: {why}")]
    Broken {
        /// Host and port.
        registry: String,
        /// The causes.
        why: String,
    },
    /// Credentials are missing or wrong (401).
    #[error("unauthorized: {message}")]
    Unauthorized {
        /// The reason.
        message: String,
        /// Whether the request had no credentials.
        anonymous: bool,
    },
    /// The credentials lack permission (403).
    #[error("denied: {message}")]
    Denied {
        /// The reason.
        message: String,
    },
    /// The object does not exist (404).
    #[error("{what}: {message}")]
    NotFound {
        /// The kind of the missing object.
        what: Missing,
        /// The reason.
        message: String,
    },
    /// Too many requests (429), and the requested wait is too long.
    #[error("toomanyrequests: {url} limits the rate: {message}{}", later(*.retry_after))]
    RateLimited {
        /// The URL of the registry or token server that responded.
        url: String,
        /// The reason.
        message: String,
        /// How long to wait before a retry.
        retry_after: Option<Duration>,
    },
    /// Any other status, mostly an outage (5xx).
    #[error("received unexpected HTTP status {status} from {url}{}", reason(.message))]
    Status {
        /// The status.
        status: u16,
        /// The URL of the registry or token server that responded.
        url: String,
        /// The reason, if the server gave one.
        message: String,
        /// How long to wait before a retry.
        retry_after: Option<Duration>,
    },
    /// The content does not match its digest or size.
    #[error("verification failed for digest {0}")]
    Verification(Digest),
    /// The response is unusable.
    #[error("{0}")]
    Answer(String),
    /// The content to upload cannot be read.
    #[error("cannot read the content to push: {0}")]
    Content(String),
    /// The operator's certificates for this registry cannot be used.
    #[error("{0}")]
    Certificates(String),
}

fn later(wait: Option<Duration>) -> String {
    wait.map(|wait| format!(" (try again in {} s)", wait.as_secs()))
        .unwrap_or_default()
}

fn reason(message: &str) -> String {
    if message.is_empty() {
        String::new()
    } else {
        format!(": {message}")
    }
}
