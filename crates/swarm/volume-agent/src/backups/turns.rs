//! Lets one job at a time write to each repository from this host.

use std::collections::BTreeSet;
use tokio::sync::watch;

/// The names of the repositories that are in use. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Turns(watch::Sender<BTreeSet<String>>);

/// The right to write to one repository, until it is dropped.
pub(super) struct Turn {
    turns: Turns,
    name: String,
}

impl Turns {
    /// Waits until all of these repositories are free, and takes them in one step, so that two jobs cannot deadlock.
    pub(super) async fn take(&self, names: Vec<String>) -> Vec<Turn> {
        let mut changes = self.0.subscribe();
        let try_take = |taken: &mut BTreeSet<String>| {
            let are_free = !names.iter().any(|name| taken.contains(name));
            if are_free {
                taken.extend(names.iter().cloned());
            }
            are_free
        };
        while !self.0.send_if_modified(try_take) {
            // `self` is a sender, so the channel is open.
            let _ = changes.changed().await;
        }
        let turn = |name| Turn {
            turns: self.clone(),
            name,
        };
        names.into_iter().map(turn).collect()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.0.send_if_modified(|it| it.remove(&self.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_job_waits_for_all_of_its_repositories_and_holds_none_meanwhile() {
        let turns = Turns::default();
        let take = |names: &[&str]| turns.take(names.iter().map(|it| (*it).into()).collect());
        let first = take(&["a"]).now_or_never().unwrap();
        let mut second = Box::pin(take(&["b", "a"]));
        assert!((&mut second).now_or_never().is_none());
        assert!(take(&["b"]).now_or_never().is_some());
        drop(first);
        let _both = second.now_or_never().unwrap();
        assert!(take(&["b"]).now_or_never().is_none());
    }
}
