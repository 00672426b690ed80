//! Resolves IDs to names, requesting each only once.

use api_types::service::Service;
use api_types::swarm::Node;
use client::Result;
use console::session::{Session, object};
use std::collections::BTreeMap;

/// A cache of names. An object that no longer exists is shown by its ID.
pub struct Resolver {
    off: bool,
    services: BTreeMap<String, KnownService>,
    nodes: BTreeMap<String, Option<Node>>,
}

#[derive(Clone)]
struct KnownService {
    name: String,
    replicated_job: bool,
}

impl Resolver {
    /// Creates a resolver. With `off`, it returns IDs unchanged.
    pub fn new(off: bool) -> Self {
        Resolver {
            off,
            services: BTreeMap::new(),
            nodes: BTreeMap::new(),
        }
    }

    /// Names a service that no longer exists.
    pub(crate) fn remember(&mut self, id: &str, name: &str) {
        let known = KnownService {
            name: name.to_owned(),
            replicated_job: false,
        };
        self.services.insert(id.to_owned(), known);
    }

    /// The name of a service.
    pub async fn service(&mut self, session: &Session, id: &str) -> Result<String> {
        if self.off || id.is_empty() {
            return Ok(id.to_owned());
        }
        Ok(self.known_service(session, id).await?.name)
    }

    /// Returns whether a service is a replicated job. This queries the daemon even if resolving is off.
    pub(crate) async fn is_replicated_job(&mut self, session: &Session, id: &str) -> Result<bool> {
        Ok(self.known_service(session, id).await?.replicated_job)
    }

    async fn known_service(&mut self, session: &Session, id: &str) -> Result<KnownService> {
        if let Some(known) = self.services.get(id) {
            return Ok(known.clone());
        }
        let found: Result<Service> = session.client.get(&object("/services", id, "")?, &[]).await;
        let known = match found {
            Ok(service) => KnownService {
                name: service.spec.name,
                replicated_job: service.spec.mode.replicated_job.is_some(),
            },
            Err(err) if err.is_not_found() => KnownService {
                name: id.to_owned(),
                replicated_job: false,
            },
            Err(err) => return Err(err),
        };
        self.services.insert(id.to_owned(), known.clone());
        Ok(known)
    }

    /// Returns a node's name from its spec, or else its hostname.
    pub async fn node(&mut self, session: &Session, id: &str) -> Result<String> {
        if self.off || id.is_empty() {
            return Ok(id.to_owned());
        }
        let node = self.known_node(session, id).await?;
        let names = node.map(|it| [&it.spec.name, &it.description.hostname]);
        let name = names.into_iter().flatten().find(|name| !name.is_empty());
        Ok(name.map_or(id, String::as_str).to_owned())
    }

    /// Returns whether a node is known to be down. If resolving is off, no node is.
    pub(crate) async fn is_down(&mut self, session: &Session, id: &str) -> Result<bool> {
        if self.off || id.is_empty() {
            return Ok(false);
        }
        let node = self.known_node(session, id).await?;
        Ok(node.is_some_and(|node| node.status.state == "down"))
    }

    async fn known_node(&mut self, session: &Session, id: &str) -> Result<Option<&Node>> {
        if !self.nodes.contains_key(id) {
            let found: Result<Node> = session.client.get(&object("/nodes", id, "")?, &[]).await;
            let node = match found {
                Ok(node) => Some(node),
                Err(err) if err.is_not_found() => None,
                Err(err) => return Err(err),
            };
            self.nodes.insert(id.to_owned(), node);
        }
        Ok(self.nodes.get(id).and_then(Option::as_ref))
    }
}
