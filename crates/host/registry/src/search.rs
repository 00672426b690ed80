//! `search`: uses a registry's index if it has one (Docker Hub, Quay), and otherwise its catalog.

use futures_util::future::BoxFuture;
use std::sync::Arc;

use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::authorization::Authorization;
use crate::credentials::Auth;
use crate::error::{Missing, RegistryError};
use crate::login::registry_of;
use crate::reference::DEFAULT_DOMAIN;
use crate::registries::{Connection, Registries};
use crate::repository::MAX_PAGES;

/// The URL of Docker Hub's search index.
const HUB_INDEX: &str = "https://index.docker.io";

/// A repository that was found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Found {
    /// The name to pull.
    pub name: String,
    /// The description. Catalog results have none.
    pub description: Option<String>,
    /// The number of stars. Catalog results have none.
    pub star_count: i64,
    /// Whether the registry's owner maintains the repository.
    pub is_official: bool,
}

#[derive(Deserialize)]
struct Index {
    results: Vec<Found>,
}

#[derive(Deserialize)]
struct Catalogue {
    repositories: Option<Vec<String>>,
}

impl Registries {
    /// Returns at most `limit` repositories that match `[registry/]words`.
    ///
    /// # Errors
    /// Fails if the registry does not respond, or offers neither an index nor a catalog.
    pub fn search<'a>(
        &'a self,
        term: &'a str,
        limit: usize,
        auth: Option<Auth>,
    ) -> BoxFuture<'a, Result<Vec<Found>, RegistryError>> {
        Box::pin(async move {
            let (domain, words) = split(term);
            let on_wait = Arc::new(|_: &_| {});
            if domain == DEFAULT_DOMAIN {
                let index = Url::parse(HUB_INDEX).expect("the constant is a URL");
                let hub = self
                    .at(&index, Authorization::new(auth, String::new()), on_wait)
                    .await?;
                return hub
                    .query_index(words.trim_start_matches("library/"), limit)
                    .await;
            }
            let authorization = Authorization::new(auth, "registry:catalog:*".to_owned());
            let registry = self.connect(domain, authorization, on_wait).await?;
            let mut found = match registry.query_index(words, limit).await {
                Ok(found) => found,
                Err(_) => registry.read_catalogue(words, limit).await?,
            };
            let prefix = format!("{domain}/");
            for one in found
                .iter_mut()
                .filter(|one| !one.name.starts_with(&prefix))
            {
                one.name.insert_str(0, &prefix);
            }
            Ok(found)
        })
    }
}

/// Splits a term into the registry and the search words, by the same rule as references.
fn split(term: &str) -> (&str, &str) {
    match term.split_once('/') {
        Some((host, words)) if host.contains(['.', ':']) || host == "localhost" => {
            (registry_of(host), words)
        }
        _ => (DEFAULT_DOMAIN, term),
    }
}

impl Connection {
    async fn query_index(&self, words: &str, limit: usize) -> Result<Vec<Found>, RegistryError> {
        let mut url = self.url("/")?;
        url.query_pairs_mut()
            .append_pair("q", words)
            .append_pair("n", &limit.to_string());
        let path = format!("/v1/search?{}", url.query().unwrap_or_default());
        let (Index { mut results }, _) = self.list(&path).await?;
        results.truncate(limit);
        Ok(results)
    }

    async fn read_catalogue(&self, words: &str, limit: usize) -> Result<Vec<Found>, RegistryError> {
        let words = words.to_lowercase();
        let mut found = Vec::new();
        let mut next = Some("/v2/_catalog".to_owned());
        for _ in 0..MAX_PAGES {
            let Some(path) = next.filter(|_| found.len() < limit) else {
                break;
            };
            let (Catalogue { repositories }, link) = self.list(&path).await?;
            let names = repositories
                .into_iter()
                .flatten()
                .filter(|name| name.contains(&words));
            found.extend(names.map(|name| Found {
                name,
                ..Found::default()
            }));
            next = link;
        }
        found.truncate(limit);
        Ok(found)
    }

    async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<(T, Option<String>), RegistryError> {
        let none = || {
            RegistryError::Answer(format!(
                "{} cannot be searched: it does not list its repositories",
                self.registry
            ))
        };
        match self.page(path, &[], Missing::Name).await {
            Ok((page, next)) => Ok((
                serde_json::from_slice(&page.bytes).map_err(|_| none())?,
                next,
            )),
            Err(RegistryError::NotFound { .. }) => Err(none()),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_may_name_its_registry() {
        assert_eq!(split("team/app"), ("docker.io", "team/app"));
        assert_eq!(split("node.js"), ("docker.io", "node.js"));
        assert_eq!(split("index.docker.io/app"), ("docker.io", "app"));
        assert_eq!(split("r:5000/team/a"), ("r:5000", "team/a"));
        assert_eq!(split("localhost/"), ("localhost", ""));
    }
}
