//! A rendezvous for the requests of one build. Clients send them concurrently, so any of them may arrive first.

use builder::{Error, Result};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// How long a request waits for another one that was sent with it. Long enough for a new SSH connection.
pub const RENDEZVOUS_TIMEOUT: Duration = Duration::from_secs(15);

/// Entries by client-chosen ID. Clones share the entries.
#[derive(Clone)]
pub struct Rendezvous<T> {
    /// The name of the entry type, for error messages.
    noun: &'static str,
    entries: watch::Sender<BTreeMap<String, T>>,
}

/// A guard that removes its entry when dropped.
pub struct Registration<T> {
    rendezvous: Rendezvous<T>,
    id: String,
}

impl<T: Clone> Rendezvous<T> {
    /// Creates an empty rendezvous. Error messages call an entry `noun`.
    pub fn new(noun: &'static str) -> Self {
        Rendezvous {
            noun,
            entries: watch::Sender::new(BTreeMap::new()),
        }
    }

    /// Adds an entry. Fails if the ID is in use.
    pub fn register(&self, id: &str, entry: T) -> Result<Registration<T>> {
        let is_new = self.entries.send_if_modified(|entries| {
            !entries.contains_key(id) && entries.insert(id.to_owned(), entry).is_none()
        });
        if !is_new {
            return Err(Error::invalid(format!(
                "a {} with the id {id:?} already exists: choose another",
                self.noun
            )));
        }
        Ok(Registration {
            rendezvous: self.clone(),
            id: id.to_owned(),
        })
    }

    /// Returns the entry with this ID.
    pub fn get(&self, id: &str) -> Option<T> {
        self.entries.borrow().get(id).cloned()
    }

    /// Like `get`, but waits for an entry that has not arrived yet.
    pub async fn wait(&self, id: &str) -> Result<T> {
        let mut entries = self.entries.subscribe();
        let registration = async {
            entries
                .wait_for(|entries| entries.contains_key(id))
                .await
                .ok()?
                .get(id)
                .cloned()
        };
        let found = tokio::time::timeout(RENDEZVOUS_TIMEOUT, registration)
            .await
            .ok()
            .flatten();
        found.ok_or_else(|| {
            Error::not_found(format!("no {} with the id {id:?} was opened", self.noun))
        })
    }
}

impl<T> Drop for Registration<T> {
    fn drop(&mut self) {
        self.rendezvous
            .entries
            .send_modify(|entries| drop(entries.remove(&self.id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_request_waits() {
        let rendezvous = Rendezvous::new("session");
        let (found, registration) =
            tokio::join!(rendezvous.wait("a"), async { rendezvous.register("a", 1) });
        assert_eq!(found.unwrap(), 1);
        assert!(rendezvous.register("a", 2).is_err());
        assert_eq!(rendezvous.get("a"), Some(1));
        drop(registration);
        assert_eq!(rendezvous.get("a"), None);
    }
}
