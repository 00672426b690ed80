//! What can go wrong with a registry. The registry's own words are kept: they are the reason.

use std::fmt;
use std::time::Duration;

use thiserror::Error;

use crate::digest::Digest;

/// A setting about registries is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SettingsError {
    /// An entry is neither a host with an optional port nor a network.
    #[error(
        "insecure registry {0:?} is not valid: write host, host:port or a network such as 10.0.0.0/8"
    )]
    Insecure(String),
    /// A mirror is no plain URL; what is wrong. The entry itself may hold a password.
    #[error("invalid mirror: {0}: write it as https://mirror.example:5000")]
    Mirror(String),
}

/// What a registry says that it does not have.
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

/// A request to a registry failed. `said` is what the registry or its token server gave as the reason.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// Nobody answers there, or not in the language of registries.
    #[error("Get \"{url}\": {why}")]
    Unreachable {
        /// What was asked for.
        url: String,
        /// The causes.
        why: String,
    },
    /// The connection broke, and did so again.
    #[error("the connection to {registry} broke: {why}")]
    Broken {
        /// Host and port.
        registry: String,
        /// The causes.
        why: String,
    },
    /// Credentials are missing or wrong (401).
    #[error("unauthorized: {said}")]
    Unauthorized {
        /// The reason.
        said: String,
        /// Whether none were sent.
        anonymous: bool,
    },
    /// These credentials may not do it (403).
    #[error("denied: {said}")]
    Denied {
        /// The reason.
        said: String,
    },
    /// It is not there (404).
    #[error("{what}: {said}")]
    NotFound {
        /// What is not there.
        what: Missing,
        /// The reason.
        said: String,
    },
    /// Too many requests (429), and the wait that is asked for is too long.
    #[error("toomanyrequests: {url} limits the rate: {said}{}", later(*.retry_after))]
    RateLimited {
        /// Who says so: the registry or its token server.
        url: String,
        /// The reason.
        said: String,
        /// When it may be tried again.
        retry_after: Option<Duration>,
    },
    /// Any other status, mostly an outage (5xx).
    #[error("received unexpected HTTP status {status} from {url}{}", reason(.said))]
    Status {
        /// The status.
        status: u16,
        /// Who says so: the registry or its token server.
        url: String,
        /// The reason, where one was given.
        said: String,
        /// When it may be tried again.
        retry_after: Option<Duration>,
    },
    /// The content is not what its digest or its size says.
    #[error("verification failed for digest {0}")]
    Verification(Digest),
    /// An answer that cannot be used.
    #[error("{0}")]
    Answer(String),
    /// What is to be uploaded cannot be read.
    #[error("cannot read what is to be pushed: {0}")]
    Content(String),
    /// The operator's certificates for this registry cannot be used.
    #[error("{0}")]
    Certificates(String),
}

fn later(wait: Option<Duration>) -> String {
    wait.map(|wait| format!(" (try again in {} s)", wait.as_secs()))
        .unwrap_or_default()
}

fn reason(said: &str) -> String {
    if said.is_empty() {
        String::new()
    } else {
        format!(": {said}")
    }
}

/// The error with all of its causes: reqwest itself tells only "error sending request".
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let mut texts: Vec<String> = Vec::new();
    let mut next = Some(error);
    while let Some(error) = next {
        let text = error.to_string();
        // Some errors have their source in their own text.
        if !texts.iter().any(|known| known.contains(&text)) {
            texts.push(text);
        }
        next = error.source();
    }
    texts.join(": ")
}
