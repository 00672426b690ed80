//! API versions: the path prefix, and the headers of every response.

mod document;
mod fields;
mod history;
pub(crate) mod values;

pub(crate) use fields::Fields;

use crate::{ApiError, ENGINE_VERSION};
use api_types::{API_VERSION, MIN_API_VERSION};
use http::{HeaderMap, HeaderValue, Uri};

/// A version as two numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32, pub(crate) u32);

impl Version {
    /// The newest version of Starling 0.1.0 and 0.2.0.
    pub(crate) const OF_0_2: Version = Version(1, 50);

    pub(crate) fn newest() -> Version {
        Version::parse(API_VERSION).expect("a version")
    }

    fn parse(text: &str) -> Option<Version> {
        let (major, minor) = text.split_once('.')?;
        Some(Version(major.parse().ok()?, minor.parse().ok()?))
    }
}

/// Splits a path into its version (the newest, if it has none) and the rest.
pub(crate) fn split(path: &str) -> Result<(Version, &str), ApiError> {
    let newest = Version::newest();
    let oldest = Version::parse(MIN_API_VERSION).expect("a version");
    let Some(rest) = path.strip_prefix("/v") else {
        return Ok((newest, path));
    };
    let (text, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let Some(version) = Version::parse(text) else {
        return Ok((newest, path));
    };
    if version < oldest {
        let text = format!(
            "client version {text} is too old. Minimum supported API version is {MIN_API_VERSION}, please upgrade your client to a newer version"
        );
        return Err(ApiError::bad_request(text));
    }
    if version > newest {
        let text = format!(
            "client version {text} is too new. Maximum supported API version is {API_VERSION}"
        );
        return Err(ApiError::bad_request(text));
    }
    Ok((version, rest))
}

/// Whether a request names its version.
pub(crate) fn is_named(uri: &Uri) -> bool {
    split(uri.path()).is_ok_and(|(_, rest)| rest != uri.path())
}

/// Adds the headers that Docker's version middleware puts on every response.
pub(crate) fn add_headers(headers: &mut HeaderMap) {
    let server = format!("Starling/{ENGINE_VERSION} (linux)");
    headers.insert(
        "Server",
        HeaderValue::from_str(&server).expect("plain text"),
    );
    headers.insert("Api-Version", HeaderValue::from_static(API_VERSION));
    headers.insert("Ostype", HeaderValue::from_static("linux"));
    headers.insert("Docker-Experimental", HeaderValue::from_static("false"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_split_from_paths_and_checked() {
        assert_eq!(split("/info"), Ok((Version(1, 52), "/info")));
        assert_eq!(split("/v1.41/info"), Ok((Version(1, 41), "/info")));
        assert_eq!(split("/version"), Ok((Version(1, 52), "/version")));
        assert_eq!(split("/volumes"), Ok((Version(1, 52), "/volumes")));
        assert!(split("/v1.23/info").is_err_and(|e| e.message.contains("too old")));
        assert!(split("/v1.53/info").is_err_and(|e| e.message.contains("too new")));
        assert!(split("/v2.0/info").is_err());
    }
}
