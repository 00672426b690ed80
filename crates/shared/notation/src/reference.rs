//! Image references: `[domain[:port]/]path[:tag][@digest]`, following the grammar of the distribution project.

mod grammar;

use std::borrow::Cow;
use std::fmt;

pub use grammar::{is_digest, is_tag};

/// The registry used when a reference has none.
pub const DEFAULT_DOMAIN: &str = "docker.io";
/// The tag of a name that has neither tag nor digest.
pub const DEFAULT_TAG: &str = "latest";
/// The former domain of Docker Hub's index, which is still accepted.
const LEGACY_DEFAULT_DOMAIN: &str = "index.docker.io";
/// The namespace of Docker Hub's official images, which familiar names leave out.
const OFFICIAL_PREFIX: &str = "library/";
/// The longest repository path, in bytes (the distribution project's limit).
pub const MAX_PATH: usize = 255;
/// The minimum number of hex digits for a name in a file to count as an ID prefix: the length shown in listings.
const SHORT_ID: usize = 12;

/// Why a string is not a valid reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Malformed {
    /// It does not follow the grammar.
    Format,
    /// The repository name contains an uppercase letter.
    Uppercase(String),
    /// The path is longer than [`MAX_PATH`].
    TooLong,
}

/// Uses Docker's messages.
impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Malformed::Format => f.write_str("invalid reference format"),
            Malformed::Uppercase(name) => write!(
                f,
                "invalid reference format: repository name ({name}) must be lowercase"
            ),
            Malformed::TooLong => write!(
                f,
                "repository name must not be more than {MAX_PATH} characters"
            ),
        }
    }
}

/// The parts of a reference, including the defaults that the familiar form omits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parts {
    /// The registry with its port.
    pub domain: String,
    /// The repository within it.
    pub path: String,
    /// The part after the colon.
    pub tag: Option<String>,
    /// The part after the `@`. Its digits are not validated here.
    pub digest: Option<String>,
}

impl Parts {
    /// Parses a familiar or fully qualified name.
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        let (domain, remainder) = split_domain(text);
        let repository = remainder.split(':').next().unwrap_or_default();
        if repository.chars().any(char::is_uppercase) {
            return Err(Malformed::Uppercase(repository.to_owned()));
        }
        let (rest, digest) = match remainder.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest)),
            None => (remainder.as_str(), None),
        };
        let (path, tag) = match rest.split_once(':') {
            Some((path, tag)) => (path, Some(tag)),
            None => (rest, None),
        };
        if !grammar::is_domain(&domain)
            || !grammar::is_path(path)
            || tag.is_some_and(|tag| !grammar::is_tag(tag))
            || digest.is_some_and(|digest| !digest.contains(':'))
        {
            return Err(Malformed::Format);
        }
        if path.len() > MAX_PATH {
            return Err(Malformed::TooLong);
        }
        Ok(Self {
            domain,
            path: path.to_owned(),
            tag: tag.map(str::to_owned),
            digest: digest.map(str::to_owned),
        })
    }
}

/// The familiar form of a repository name: `busybox`, `localhost:5000/app`.
pub fn familiar_name(domain: &str, path: &str) -> String {
    if domain != DEFAULT_DOMAIN {
        return format!("{domain}/{path}");
    }
    let official = path.strip_prefix(OFFICIAL_PREFIX);
    official
        .filter(|name| !name.contains('/'))
        .unwrap_or(path)
        .to_owned()
}

/// The reference to look up for an image named in a file. `db` gets a tag, or it would also match ID prefixes.
///
/// ```
/// use notation::reference::never_a_short_id;
/// assert_eq!(never_a_short_id("db"), "db:latest");
/// for same in ["web", "db:1", "0123456789ab", "sha256:db", ""] {
///     assert_eq!(never_a_short_id(same), same);
/// }
/// ```
pub fn never_a_short_id(text: &str) -> Cow<'_, str> {
    match (1..SHORT_ID).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        true => format!("{text}:{DEFAULT_TAG}").into(),
        false => text.into(),
    }
}

/// Splits off the registry. The first component is a registry if it has a dot or a colon, is `localhost`, or has an
/// uppercase letter (which a Docker Hub namespace cannot have).
pub fn split_domain(text: &str) -> (String, String) {
    let official = |name: &str| {
        (
            DEFAULT_DOMAIN.to_owned(),
            format!("{OFFICIAL_PREFIX}{name}"),
        )
    };
    let Some((first, rest)) = text.split_once('/') else {
        return official(text);
    };
    match first {
        DEFAULT_DOMAIN | LEGACY_DEFAULT_DOMAIN if rest.contains('/') => {
            (DEFAULT_DOMAIN.to_owned(), rest.to_owned())
        }
        DEFAULT_DOMAIN | LEGACY_DEFAULT_DOMAIN => official(rest),
        "localhost" => (first.to_owned(), rest.to_owned()),
        _ if first.contains(['.', ':']) || first.chars().any(char::is_uppercase) => {
            (first.to_owned(), rest.to_owned())
        }
        _ => (DEFAULT_DOMAIN.to_owned(), text.to_owned()),
    }
}
