//! Where the requests of one build find each other. Clients send them all at once, so any may be the first.

use builder::{Error, Result};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// How much later than one request another may come that was sent with it: enough for a new connection over SSH.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);

/// Things by the ids that clients gave them. Clones share them.
#[derive(Clone)]
pub(super) struct Board<T> {
    /// What the things are, for errors.
    noun: &'static str,
    things: watch::Sender<BTreeMap<String, T>>,
}

/// A thing is on the board while this lives.
pub(super) struct Posted<T> {
    board: Board<T>,
    id: String,
}

impl<T: Clone> Board<T> {
    pub(super) fn new(noun: &'static str) -> Self {
        Board {
            noun,
            things: watch::Sender::new(BTreeMap::new()),
        }
    }

    pub(super) fn post(&self, id: &str, thing: T) -> Result<Posted<T>> {
        let is_new = self.things.send_if_modified(|things| {
            !things.contains_key(id) && things.insert(id.to_owned(), thing).is_none()
        });
        if !is_new {
            return Err(Error::invalid(format!(
                "there is a {} with the id {id:?} already: choose another",
                self.noun
            )));
        }
        Ok(Posted {
            board: self.clone(),
            id: id.to_owned(),
        })
    }

    pub(super) fn get(&self, id: &str) -> Option<T> {
        self.things.borrow().get(id).cloned()
    }

    /// Also what is still on its way.
    pub(super) async fn wait(&self, id: &str) -> Result<T> {
        let mut things = self.things.subscribe();
        let posted = async {
            things
                .wait_for(|things| things.contains_key(id))
                .await
                .ok()?
                .get(id)
                .cloned()
        };
        let found = tokio::time::timeout(PATIENCE, posted).await.ok().flatten();
        found.ok_or_else(|| {
            Error::not_found(format!("no {} with the id {id:?} was opened", self.noun))
        })
    }
}

impl<T> Drop for Posted<T> {
    fn drop(&mut self) {
        self.board
            .things
            .send_modify(|things| drop(things.remove(&self.id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_comes_first_waits() {
        let board = Board::new("session");
        let (found, posted) = tokio::join!(board.wait("a"), async { board.post("a", 1) });
        assert_eq!(found.unwrap(), 1);
        assert!(board.post("a", 2).is_err());
        assert_eq!(board.get("a"), Some(1));
        drop(posted);
        assert_eq!(board.get("a"), None);
    }
}
