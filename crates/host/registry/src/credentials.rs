//! Registry credentials, as Docker clients send them and services store them: base64-encoded JSON.

use std::fmt;

use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

/// The username that Docker's credential helpers return when the secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// Registry credentials. The `Debug` output omits secrets.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Auth {
    /// User and password (or an access token as the password).
    Basic {
        /// The user's name.
        username: String,
        /// The password.
        password: String,
    },
    /// A token that a login returned to replace the password (`identitytoken`). It is sent to the token server.
    Identity(String),
    /// A token that is sent directly to the registry (`registrytoken`).
    Bearer(String),
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Basic { username, .. } => write!(f, "Auth::Basic({username:?}, <redacted>)"),
            Self::Identity(_) => f.write_str("Auth::Identity(<redacted>)"),
            Self::Bearer(_) => f.write_str("Auth::Bearer(<redacted>)"),
        }
    }
}

/// Why credentials cannot be parsed. The error never includes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The text is invalid in both base64 alphabets.
    #[error("they are not valid base64")]
    NotBase64,
    /// The content is not the JSON object that clients send.
    #[error("they are not a JSON object")]
    NotJson,
    /// The `auth` field, which client configuration files use, is malformed.
    #[error("the auth field is not base64-encoded user:password")]
    BadPair,
}

impl Auth {
    /// Parses Docker's `X-Registry-Auth` header. Returns `None` if it contains no credentials.
    ///
    /// # Errors
    /// When it is malformed.
    pub fn from_header(header: &str) -> Result<Option<Auth>, AuthError> {
        Self::from_json(&decode(header).ok_or(AuthError::NotBase64)?)
    }

    /// Parses the JSON of Docker's `AuthConfig`. Returns `None` if it contains no credentials.
    ///
    /// # Errors
    /// When it is malformed.
    pub fn from_json(json: &[u8]) -> Result<Option<Auth>, AuthError> {
        let fields: Map<String, Value> =
            serde_json::from_slice(json).map_err(|_| AuthError::NotJson)?;
        // As in Go, field names are case-insensitive: the Python client sends `IdentityToken`.
        let text = |name: &str| match fields
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
        {
            None | Some((_, Value::Null)) => Ok(String::new()),
            Some((_, Value::String(text))) => Ok(text.clone()),
            Some(_) => Err(AuthError::NotJson),
        };
        let (mut username, mut password) = (text("username")?, text("password")?);
        let pair = text("auth")?;
        if username.is_empty() && !pair.is_empty() {
            let both = decode(&pair).and_then(|bytes| String::from_utf8(bytes).ok());
            let both = both.as_deref().and_then(|both| both.split_once(':'));
            let (user, secret) = both.ok_or(AuthError::BadPair)?;
            // Old clients padded the last block with zeros.
            (username, password) = (user.into(), secret.trim_end_matches('\0').into());
        }
        let (identity, ready) = (text("identitytoken")?, text("registrytoken")?);
        Ok(if !ready.is_empty() {
            Some(Auth::Bearer(ready))
        } else if !identity.is_empty() {
            Some(Auth::Identity(identity))
        } else if username == TOKEN_USER {
            Some(Auth::Identity(password))
        } else {
            (!username.is_empty()).then_some(Auth::Basic { username, password })
        })
    }
}

/// The `Authorization` header for basic authentication.
pub(crate) fn basic(username: &str, password: &str) -> String {
    let pair = base64::prelude::BASE64_STANDARD.encode(format!("{username}:{password}"));
    format!("Basic {pair}")
}

/// Clients use either alphabet, with and without padding.
fn decode(text: &str) -> Option<Vec<u8>> {
    let lenient =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let text = text.trim();
    let engines = [&URL_SAFE, &STANDARD].map(|a| GeneralPurpose::new(a, lenient));
    engines.iter().find_map(|engine| engine.decode(text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

    #[test]
    fn credentials_are_read() {
        let basic = Auth::Basic {
            username: "me".into(),
            password: "hunter2".into(),
        };
        let auth = BASE64_STANDARD.encode("me:hunter2");
        for (json, expected) in [
            (
                r#"{"username":"me","password":"hunter2"}"#.to_owned(),
                Some(basic.clone()),
            ),
            (format!(r#"{{"auth":"{auth}"}}"#), Some(basic)),
            (
                r#"{"registrytoken":"t"}"#.into(),
                Some(Auth::Bearer("t".into())),
            ),
            (
                r#"{"username":"<token>","password":"t","identitytoken":null}"#.into(),
                Some(Auth::Identity("t".into())),
            ),
            (
                r#"{"ServerAddress":"r","IdentityToken":"t"}"#.into(),
                Some(Auth::Identity("t".into())),
            ),
            ("{}".into(), None),
        ] {
            let read = Auth::from_header;
            assert_eq!(read(&BASE64_URL_SAFE.encode(&json)), Ok(expected.clone()));
            assert_eq!(read(&BASE64_STANDARD.encode(&json)), Ok(expected));
        }
    }

    #[test]
    fn errors_omit_the_secret() {
        for (header, expected) in [
            ("%".to_owned(), AuthError::NotBase64),
            (BASE64_STANDARD.encode("hunter2"), AuthError::NotJson),
            (BASE64_STANDARD.encode("[]"), AuthError::NotJson),
            (
                BASE64_STANDARD.encode(r#"{"auth":"dQ"}"#),
                AuthError::BadPair,
            ),
            (
                BASE64_STANDARD.encode(r#"{"password":["hunter2"]}"#),
                AuthError::NotJson,
            ),
        ] {
            let error = Auth::from_header(&header).unwrap_err();
            assert_eq!(error, expected);
            assert!(!error.to_string().contains("hunter2"));
        }
    }
}
