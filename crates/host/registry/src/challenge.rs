//! Parses a registry's `WWW-Authenticate` challenges.

use reqwest::header::{HeaderMap, WWW_AUTHENTICATE};

/// An authentication scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Challenge {
    /// A username and password with each request.
    Basic,
    /// A token from the server at `realm`.
    Bearer {
        realm: String,
        service: String,
        /// The scope that the token must cover. Empty in a registry's first challenge.
        scope: String,
    },
}

impl Challenge {
    /// Returns the best supported challenge.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let mut basic = None;
        for value in headers.get_all(WWW_AUTHENTICATE) {
            let text = value.to_str().unwrap_or_default();
            for challenge in http_auth::parse_challenges(text).unwrap_or_default() {
                let parameter = |name: &str| {
                    let found = challenge
                        .params
                        .iter()
                        .find(|(key, _)| key.eq_ignore_ascii_case(name));
                    found.map(|(_, value)| value.to_unescaped())
                };
                if challenge.scheme.eq_ignore_ascii_case("basic") {
                    basic = Some(Self::Basic);
                } else if challenge.scheme.eq_ignore_ascii_case("bearer")
                    && let Some(realm) = parameter("realm")
                {
                    return Some(Self::Bearer {
                        realm,
                        service: parameter("service").unwrap_or_default(),
                        scope: parameter("scope").unwrap_or_default(),
                    });
                }
            }
        }
        basic
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqwest::header::HeaderValue;

    #[test]
    fn the_best_challenge_is_taken() {
        let of = |lines: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(line));
            }
            Challenge::of(&headers)
        };
        let bearer = Challenge::Bearer {
            realm: "https://auth.example/token".to_owned(),
            service: "registry, of \"tests\"".to_owned(),
            scope: "repository:a/b:pull,push".to_owned(),
        };
        let line = r#"bearer Realm="https://auth.example/token",service="registry, of \"tests\"",scope="repository:a/b:pull,push""#;
        assert_eq!(of(&[line]), Some(bearer.clone()));
        assert_eq!(of(&[r#"Basic realm="x""#, line]), Some(bearer));
        assert_eq!(of(&["BASIC realm=x"]), Some(Challenge::Basic));
        assert_eq!(of(&["Negotiate"]), None);
        assert_eq!(of(&[]), None);
    }
}
