//! Follows the list of problems.

use crate::control::LocalControl;
use leader::notify::Listing;
use tokio::sync::watch;

/// The list of problems is not connected yet, so only tests and pings are sent.
pub(super) async fn follow(_: &LocalControl, _: &watch::Sender<Listing>) {
    std::future::pending().await
}
