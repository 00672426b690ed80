//! Image references, as Docker parses them: `busybox`, `localhost:5000/team/app:1.2@sha256:…`.
//!
//! The grammar is that of the distribution project (`[domain[:port]/]path[:tag][@digest]`). The familiar form omits
//! `docker.io/` and `library/`. A parsed reference is always normalized.

#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use notation::reference::{Malformed, Parts, familiar_name, is_digest, is_tag};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::digest::{Digest, DigestError};

pub use notation::reference::{DEFAULT_DOMAIN, DEFAULT_TAG};

/// The number of hex digits in a full image ID.
const ID_HEX: usize = 64;

/// Why a string is not a valid reference. The messages match Docker's.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReferenceError {
    /// It does not follow the grammar.
    #[error("{}", Malformed::Format)]
    Format,
    /// The repository has an upper-case letter.
    #[error("{}", Malformed::Uppercase(.0.clone()))]
    Uppercase(String),
    /// 64 hex digits are an image ID, not a name.
    #[error("invalid repository name ({0}), cannot specify 64-byte hexadecimal strings")]
    IsId(String),
    /// The path is longer than 255 bytes.
    #[error("{}", Malformed::TooLong)]
    TooLong,
    /// The tag does not follow the grammar.
    #[error("invalid tag format")]
    Tag,
    /// The part after `@` is not a digest.
    #[error(transparent)]
    Digest(#[from] DigestError),
}

/// A normalized reference: it always has a domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Reference {
    domain: String,
    path: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

impl Reference {
    /// Parses a familiar or full name. Adds the default domain and `library/`, but no tag: see
    /// [`Reference::or_latest`].
    ///
    /// ```
    /// # use registry::Reference;
    /// let busybox = Reference::parse_normalized("busybox")?.or_latest();
    /// assert_eq!(busybox.to_string(), "docker.io/library/busybox:latest");
    /// assert_eq!(busybox.familiar(), "busybox:latest");
    /// # Ok::<(), registry::ReferenceError>(())
    /// ```
    pub fn parse_normalized(text: &str) -> Result<Self, ReferenceError> {
        if is_full_id(text) {
            return Err(ReferenceError::IsId(text.to_owned()));
        }
        let parts = Parts::parse(text).map_err(|malformed| match malformed {
            Malformed::Format => ReferenceError::Format,
            Malformed::Uppercase(name) => ReferenceError::Uppercase(name),
            Malformed::TooLong => ReferenceError::TooLong,
        })?;
        let digest = parts.digest.as_deref();
        if digest.is_some_and(|digest| !is_digest(digest)) {
            return Err(ReferenceError::Format);
        }
        Ok(Self {
            digest: digest.map(Digest::parse).transpose()?,
            domain: parts.domain,
            path: parts.path,
            tag: parts.tag,
        })
    }

    /// The registry with its port: `docker.io`, `localhost:5000`.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// The repository within the registry: `library/busybox`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Domain and path without tag and digest: `docker.io/library/busybox`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.domain, self.path)
    }

    /// The tag, if one was given.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// The digest, if one was given.
    pub fn digest(&self) -> Option<&Digest> {
        self.digest.as_ref()
    }

    /// The name as a user writes it, without tag and digest: `busybox`, `localhost:5000/app`.
    pub fn familiar_name(&self) -> String {
        familiar_name(&self.domain, &self.path)
    }

    /// The reference as a user writes it, with its tag and its digest.
    pub fn familiar(&self) -> String {
        self.familiar_name() + &self.suffix()
    }

    /// Adds the tag `latest` if the reference has neither a tag nor a digest.
    #[must_use]
    pub fn or_latest(mut self) -> Self {
        if self.tag.is_none() && self.digest.is_none() {
            self.tag = Some(DEFAULT_TAG.to_owned());
        }
        self
    }

    /// The same repository with this tag and no digest.
    pub fn with_tag(&self, tag: &str) -> Result<Self, ReferenceError> {
        if !is_tag(tag) {
            return Err(ReferenceError::Tag);
        }
        Ok(Self {
            tag: Some(tag.to_owned()),
            digest: None,
            ..self.clone()
        })
    }

    /// The same repository with this digest and no tag.
    #[must_use]
    pub fn with_digest(&self, digest: Digest) -> Self {
        Self {
            tag: None,
            digest: Some(digest),
            ..self.clone()
        }
    }

    /// Whether it has neither a tag nor a digest.
    pub fn is_name_only(&self) -> bool {
        self.tag.is_none() && self.digest.is_none()
    }

    /// `:tag@digest`, omitting the parts that are absent.
    fn suffix(&self) -> String {
        let tag = self
            .tag
            .as_ref()
            .map(|tag| format!(":{tag}"))
            .unwrap_or_default();
        let digest = self
            .digest
            .as_ref()
            .map(|digest| format!("@{digest}"))
            .unwrap_or_default();
        tag + &digest
    }
}

/// The full, canonical form: `docker.io/library/busybox:1@sha256:…`.
impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}{}", self.domain, self.path, self.suffix())
    }
}

/// [`Reference::parse_normalized`].
impl FromStr for Reference {
    type Err = ReferenceError;
    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        Self::parse_normalized(text)
    }
}

impl TryFrom<String> for Reference {
    type Error = ReferenceError;
    fn try_from(text: String) -> Result<Self, ReferenceError> {
        Self::parse_normalized(&text)
    }
}

impl From<Reference> for String {
    fn from(reference: Reference) -> Self {
        reference.to_string()
    }
}

/// An image ID or name given by a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyReference {
    /// An image ID in full, with or without `sha256:`.
    Id(Digest),
    /// A name, which may still turn out to be an ID prefix.
    Name(Reference),
}

impl AnyReference {
    /// Parses user input.
    pub fn parse(text: &str) -> Result<Self, ReferenceError> {
        if is_full_id(text) {
            return Ok(Self::Id(Digest::from_hex(text)?));
        }
        if let Ok(digest) = Digest::parse(text) {
            return Ok(Self::Id(digest));
        }
        Reference::parse_normalized(text).map(Self::Name)
    }
}

fn is_full_id(text: &str) -> bool {
    text.len() == ID_HEX && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}
