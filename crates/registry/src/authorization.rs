//! Who asks, and the token that proves it.

use reqwest::StatusCode;
use serde::Deserialize;
use tokio::sync::Mutex;

use crate::challenge::Challenge;
use crate::credentials::{Auth, basic};
use crate::error::{Missing, RegistryError};
use crate::registries::{Connection, check};
use crate::retry::Attempts;

/// Token servers want to know the program; many know only Docker's.
const CLIENT_ID: &str = "docker";

/// The credentials for one registry and what came of them.
pub(crate) struct Authorization {
    auth: Option<Auth>,
    /// What a token must be good for; empty for a login.
    scope: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The header `Authorization` of requests.
    header: Option<String>,
    /// Stands for user and password from now on.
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

    /// What the token server gave to be kept in place of the password.
    pub(crate) async fn identity_token(&self) -> Option<String> {
        self.state.lock().await.identity_token.clone()
    }
}

impl Connection {
    /// Answers a challenge that came upon a request with the header `sent`.
    pub(crate) async fn authorize(
        &self,
        challenge: &Challenge,
        sent: Option<String>,
    ) -> Result<(), RegistryError> {
        let mut state = self.authorization.state.lock().await;
        if state.header != sent {
            // Somebody else has got a new token meanwhile.
            return Ok(());
        }
        let header = match (challenge, &self.authorization.auth) {
            (_, Some(Auth::Bearer(token))) => format!("Bearer {token}"),
            (Challenge::Basic, Some(Auth::Basic { username, password })) => {
                basic(username, password)
            }
            // It may answer all the same, or say what is missing.
            (Challenge::Basic, None) => return Ok(()),
            (Challenge::Basic, Some(Auth::Identity(_))) => {
                return Err(RegistryError::Unauthorized {
                    said: "it takes a user name and a password, not an identity token".to_owned(),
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
                // Requests share the token: one that needs less must not take from the others.
                let mut scopes: Vec<&str> = self.authorization.scope.split_whitespace().collect();
                for asked in scope.split_whitespace() {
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
                    RegistryError::Answer(format!("the token server {realm} gave no token"))
                })?;
                format!("Bearer {text}")
            }
        };
        state.header = Some(header);
        Ok(())
    }

    /// Asks the token server. Its outage is an outage, not a wrong password.
    async fn token(
        &self,
        realm: &str,
        service: &str,
        scope: &str,
        auth: Option<&Auth>,
    ) -> Result<Token, RegistryError> {
        let mut attempts = Attempts::default();
        loop {
            let error = match self.ask_for_token(realm, service, scope, auth).await {
                Ok(token) => return Ok(token),
                Err(error) => error,
            };
            self.pause(&mut attempts, error, None).await?;
        }
    }

    async fn ask_for_token(
        &self,
        realm: &str,
        service: &str,
        scope: &str,
        auth: Option<&Auth>,
    ) -> Result<Token, RegistryError> {
        let mut fields = vec![("service", service)];
        // OAuth2 has all scopes in one field, Docker's own protocol a field for each.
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
                    "{} names the token server {realm:?}, which is no URL",
                    self.registry
                ))
            } else {
                self.broken(&error)
            }
        })?;
        // OAuth2 servers answer 400 to a token that is not valid any more.
        let refused = answer.status() == StatusCode::BAD_REQUEST;
        let anonymous = auth.is_none();
        let answer = match check(answer, Missing::Name, anonymous).await {
            Err(RegistryError::Denied { said }) => {
                return Err(RegistryError::Unauthorized { said, anonymous });
            }
            Err(RegistryError::Status { said, .. }) if refused => {
                return Err(RegistryError::Unauthorized { said, anonymous });
            }
            answer => answer?,
        };
        let bytes = answer.bytes().await.map_err(|error| self.broken(&error))?;
        serde_json::from_slice(&bytes).map_err(|_| {
            RegistryError::Answer(format!("the token server {realm} answered with no JSON"))
        })
    }
}
