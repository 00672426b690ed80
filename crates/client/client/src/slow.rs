//! Notices about slow requests, so that a command never appears to hang.

use super::{DRY_RUN, Query};
use std::cell::RefCell;
use std::future::Future;
use std::time::Duration;

/// The delay before a notice on a terminal. Most requests take milliseconds, and users notice a wait after a second.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
/// The delay before a notice without a terminal, as in a CI log, where a few seconds need no explanation.
const NOTICE_IN_LOGS_AFTER: Duration = Duration::from_secs(10);

/// A callback that prints a message for the user.
pub type Notify = Box<dyn Fn(&str)>;

/// The callback for notices and its delay, if they are enabled.
#[derive(Default)]
pub(super) struct SlowNotifier(RefCell<Option<(Notify, Duration)>>);

impl SlowNotifier {
    pub(super) fn set(&self, notify: Option<Notify>, is_interactive: bool) {
        let after = match is_interactive {
            true => NOTICE_AFTER,
            false => NOTICE_IN_LOGS_AFTER,
        };
        *self.0.borrow_mut() = notify.map(|notify| (notify, after));
    }

    /// Awaits `work`, and reports `notice_for` if it is slow.
    pub(super) async fn watch<T>(&self, what: &str, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        let after = self.0.borrow().as_ref().map(|(_, after)| *after);
        if let Some(after) = after {
            if let Ok(done) = tokio::time::timeout(after, &mut work).await {
                return done;
            }
            if let Some((notify, _)) = self.0.borrow().as_ref() {
                notify(what);
            }
        }
        work.await
    }
}

/// Returns the notice that describes what the daemon is doing.
pub(super) fn notice_for(path: &str, query: Query<'_>) -> &'static str {
    match path {
        "/swarm/join" => "Waiting for the swarm to admit this node...",
        "/swarm/doctor" => "Testing connectivity between all hosts...",
        "/swarm/leave" => "Waiting until this host has left and its tasks have stopped...",
        _ if path.starts_with("/distribution/") => "Looking up the image in the registry...",
        _ if query.contains(&DRY_RUN) => "Computing the dry run...",
        _ => "Waiting for the daemon...",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slow_request_has_a_notice() {
        assert!(notice_for("/swarm/join", &[]).contains("admit this node"));
        assert!(notice_for("/distribution/a/json", &[]).contains("registry"));
        let update = "/services/a/update";
        assert!(notice_for(update, &[("version", "1"), DRY_RUN]).contains("dry run"));
        assert!(notice_for(update, &[("version", "1")]).contains("the daemon"));
    }
}
