//! Registry authentication: credentials and bearer tokens.

use reqwest::StatusCode;
use serde::Deserialize;
use tokio::sync::Mutex;

use crate::challenge::Challenge;
use crate::credentials::{Auth, basic};
use crate::error::{Missing, RegistryError};
use crate::registries::{Connection, check};
use crate::retry::Attempts;

/// Token servers require a client ID, and many accept only Docker's.
const CLIENT_ID: &str = "docker";
/// The bytes of a token server's answer. Tokens have a few KiB, and must fit in a header.
const MAX_TOKEN_ANSWER: u64 = 1 << 20;
/// How many scopes of a challenge are requested. A registry names one, or two to mount a blob.
const MAX_SCOPES: usize = 64;

/// The credentials for one registry and the tokens obtained with them.
pub(crate) struct Authorization {
    auth: Option<Auth>,
    /// The scope that a token must cover. Empty for a login.
    scope: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The `Authorization` header for requests.
    header: Option<String>,
    /// Replaces the username and password from now on.
    identity_token: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
    refresh_token: Option<String>,
}

impl Authorization {
    pub(crate) fn new(auth: Option<Auth>, scope: String) -> Self {
        Self {
            auth,
            scope,
            state: Mutex::default(),
        }
    }

    pub(crate) fn is_none(&self) -> bool {
        self.auth.is_none()
    }

    pub(crate) async fn header(&self) -> Option<String> {
        self.state.lock().await.header.clone()
    }

    /// The token that the token server issued for storing instead of the password.
    pub(crate) async fn identity_token(&self) -> Option<String> {
        self.state.lock().await.identity_token.clone()
    }
}

impl Connection {
    /// Responds to a challenge for a request that had the `Authorization` header `sent`.
    pub(crate) async fn authorize(
        &self,
        challenge: &Challenge,
        sent: Option<String>,
    ) -> Result<(), RegistryError> {
        let mut state = self.authorization.state.lock().await;
        if state.header != sent {
            // Another request has already obtained a new token.
            return Ok(());
        }
        let header = match (challenge, &self.authorization.auth) {
            (_, Some(Auth::Bearer(token))) => format!("Bearer {token}"),
            (Challenge::Basic, Some(Auth::Basic { username, password })) => {
                basic(username, password)
            }
            // The registry may respond anyway, or report what is missing.
            (Challenge::Basic, None) => return Ok(()),
            (Challenge::Basic, Some(Auth::Identity(_))) => {
                return Err(RegistryError::Unauthorized {
                    message: "the registry requires a username and password, not an identity token"
                        .to_owned(),
                    anonymous: false,
                });
            }
            (
                Challenge::Bearer {
                    realm,
                    service,
                    scope,
                },
                auth,
            ) => {
                // Requests share the token, so a request with a narrower scope must not narrow it for the others.
                let mut scopes: Vec<&str> = self.authorization.scope.split_whitespace().collect();
                for asked in scope.split_whitespace().take(MAX_SCOPES) {
                    if !scopes.contains(&asked) {
                        scopes.push(asked);
                    }
                }
                let token = self
                    .token(realm, service, &scopes.join(" "), auth.as_ref())
                    .await?;
                if token.refresh_token.is_some() && auth.is_some() {
                    state.identity_token = token.refresh_token;
                }
                let text = token.token.or(token.access_token);
                let text = text.filter(|text| !text.is_empty()).ok_or_else(|| {
                    RegistryError::Answer(format!("the token server {realm} returned no token"))
                })?;
                format!("Bearer {text}")
            }
        };
        state.header = Some(header);
        Ok(())
    }

    /// Requests a token. A token server outage is reported as an outage, not as a wrong password.
    async fn token(
        &self,
        realm: &str,
        service: &str,
        scope: &str,
        auth: Option<&Auth>,
    ) -> Result<Token, RegistryError> {
        let mut attempts = Attempts::default();
        loop {
            let error = match self.request_token(realm, service, scope, auth).await {
                Ok(token) => return Ok(token),
                Err(error) => error,
            };
            self.pause(&mut attempts, error, None).await?;
        }
    }

    async fn request_token(
        &self,
        realm: &str,
        service: &str,
        scope: &str,
        auth: Option<&Auth>,
    ) -> Result<Token, RegistryError> {
        let mut fields = vec![("service", service)];
        // OAuth2 puts all scopes in one field. Docker's own protocol uses one field per scope.
        match auth {
            Some(Auth::Identity(_)) => fields.push(("scope", scope)),
            _ => fields.extend(scope.split(' ').map(|one| ("scope", one))),
        }
        let request = match auth {
            Some(Auth::Identity(token)) => {
                fields.extend([
                    ("grant_type", "refresh_token"),
                    ("refresh_token", token.as_str()),
                    ("client_id", CLIENT_ID),
                ]);
                fields.retain(|(_, value)| !value.is_empty());
                self.client.post(realm).form(&fields)
            }
            Some(Auth::Basic { username, password }) => {
                fields.push(("account", username.as_str()));
                if self.authorization.scope.is_empty() {
                    fields.extend([("offline_token", "true"), ("client_id", CLIENT_ID)]);
                }
                fields.retain(|(_, value)| !value.is_empty());
                self.client
                    .get(realm)
                    .query(&fields)
                    .basic_auth(username, Some(password))
            }
            Some(Auth::Bearer(_)) | None => {
                fields.retain(|(_, value)| !value.is_empty());
                self.client.get(realm).query(&fields)
            }
        };
        let answer = request.send().await.map_err(|error| {
            if error.is_builder() {
                RegistryError::Answer(format!(
                    "{} names the token server {realm:?}, which is not a valid URL",
                    self.registry
                ))
            } else {
                self.broken(&error)
            }
        })?;
        // OAuth2 servers respond with 400 to a token that is no longer valid.
        let refused = answer.status() == StatusCode::BAD_REQUEST;
        let anonymous = auth.is_none();
        let answer = match check(answer, Missing::Name, anonymous).await {
            Err(RegistryError::Denied { message }) => {
                return Err(RegistryError::Unauthorized { message, anonymous });
            }
            Err(RegistryError::Status { message, .. }) if refused => {
                return Err(RegistryError::Unauthorized { message, anonymous });
            }
            answer => answer?,
        };
        let bytes = self.read(answer, MAX_TOKEN_ANSWER).await?;
        serde_json::from_slice(&bytes).map_err(|_| {
            RegistryError::Answer(format!(
                "the token server {realm} did not return valid JSON"
            ))
        })
    }
}
