//! What the daemon is: Starling's of a release that this client works with, an older one, or another, such as Docker's.

use super::{Client, Error, OLDEST_VERSION, Query, Result, empty, read_json, request};
use api_types::release;
use api_types::system::VersionInfo;
use http::Method;
use notation::reason::Code;

/// The product's name in the header `Server` and in `GET /version`.
const STARLING: &str = "Starling";

/// Parameters that Docker's daemon would ignore, and so change what it should not. Each has the words for its refusal.
const OWN_PARAMETERS: [(&str, &str); 3] = [
    ("dryRun", "a dry run"),
    ("codeOnly", "--code-only"),
    ("revision", "--to"),
];

/// What the daemon's answer to a ping says about it.
#[derive(Clone)]
pub(super) struct Greeting {
    /// The newest API version that it serves.
    pub(super) api_version: String,
    /// Its version of Starling. It is absent for Docker's daemon, and behind a proxy that replaces the header.
    release: Option<String>,
}

impl Client {
    /// Lets requests reach a daemon of any release, for the commands that its upgrade needs.
    pub fn accept_any_release(&mut self) {
        self.accepts_any_release = true;
    }

    /// Pings the daemon, unless it has answered already.
    pub(super) async fn greeting(&self) -> Result<Greeting> {
        if let Some(known) = self.greeting.get() {
            return Ok(known.clone());
        }
        let mut response = self.send(request(Method::HEAD, "/_ping", empty())?).await?;
        if !response.status().is_success() {
            response = self.send(request(Method::GET, "/_ping", empty())?).await?;
        }
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        let product = header("server").and_then(|it| it.split(' ').next()?.split_once('/'));
        let release = product.filter(|(name, _)| *name == STARLING);
        let greeting = Greeting {
            api_version: header("api-version").unwrap_or(OLDEST_VERSION).into(),
            release: release.map(|(_, version)| version.into()),
        };
        self.drain(response).await?;
        Ok(self.greeting.get_or_init(|| greeting).clone())
    }

    /// Returns whether the daemon is Starling's.
    pub async fn is_starling(&self) -> Result<bool> {
        if self.greeting().await?.release.is_some() {
            return Ok(true);
        }
        let response = self
            .send(request(Method::GET, "/version", empty())?)
            .await?;
        if !response.status().is_success() {
            return Err(super::refusal(response).await);
        }
        let version: VersionInfo = read_json("/version", &self.drain(response).await?)?;
        Ok(version.platform.name == STARLING)
    }

    /// Refuses `what` unless the daemon is Starling's, because Docker's would ignore or misread it.
    pub async fn require_starling(&self, what: &str) -> Result<()> {
        match self.is_starling().await? {
            true => Ok(()),
            false => Err(Error::Failed(self.needs_starling(what))),
        }
    }

    fn needs_starling(&self, what: &str) -> String {
        let host = &self.host;
        format!(
            "{what} needs Starling's daemon, but the one at {host} is Docker's or another: choose one with --host or --context"
        )
    }

    /// Refuses a request that the daemon might misread, before it is sent.
    pub(super) async fn admit(&self, query: Query<'_>) -> Result<()> {
        let version = self.greeting().await?.release.unwrap_or_default();
        if !self.accepts_any_release && release::is_too_old(&version) == Some(true) {
            let (host, (major, minor)) = (&self.host, release::PREVIOUS);
            return Err(Error::Failed(format!(
                "the daemon at {host} runs Starling {version}, but this client needs {major}.{minor}.0 or later: upgrade that host, or use the client of its version"
            )));
        }
        let is_set = |name: &str| query.iter().any(|it| it.0 == name && it.1 != "false");
        match OWN_PARAMETERS.iter().find(|(name, _)| is_set(name)) {
            Some((_, what)) => self.require_starling(what).await,
            None => Ok(()),
        }
    }

    /// Explains the answer of Docker's daemon to one of Starling's routes. It stays a 404, which some commands expect.
    pub(super) fn explain(&self, mut error: Error) -> Error {
        if let Error::Api {
            code: Some(Code::NoSuchRoute),
            message,
            ..
        } = &mut error
            && self.greeting.get().is_some_and(|it| it.release.is_none())
        {
            *message = format!("{message}: {}", self.needs_starling("this command"));
        }
        error
    }
}
