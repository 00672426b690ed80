//! Follows the list of problems.

use crate::control::LocalControl;
use leader::notify::Listing;
use model::notify::Notice;
use problems::Kind;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The shortest pause between two lists, and so between the writes that they cause.
const MIN_PAUSE: Duration = Duration::from_secs(2);
/// A pause is this many times as long as computing the list took, up to [`MAX_WAIT`]. That limits a large swarm's cost.
const PAUSE_FACTOR: u32 = 50;
/// The longest wait for an event. Some problems come without one, such as an overdue backup.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The kinds that depend on reports which are not in the log.
const REPORTED: [Kind; 12] = [
    Kind::ClockSkew,
    Kind::DiskLow,
    Kind::MemoryKill,
    Kind::MemoryLow,
    Kind::HostSetup,
    Kind::RouterFailing,
    Kind::NodeCertificate,
    Kind::QuorumAtRisk,
    Kind::ManagerUnreachable,
    Kind::StandbyFailing,
    Kind::StandbyShortage,
    Kind::FailoverBlocked,
];
/// The time in which a new leader gets those reports.
const REPORTS_WAIT: Duration = Duration::from_secs(60);

/// Keeps `shared` up to date, until the manager stops.
pub(super) async fn follow(here: &LocalControl, shared: &watch::Sender<Listing>) {
    let started = Instant::now();
    let is_complete = || problems::is_complete(&here.machine.view());
    loop {
        let (mut events, began) = (here.machine.events(), Instant::now());
        let was_complete = is_complete();
        let all = here.problems().await.into_iter().filter(|it| it.counts());
        let notices = all.map(|it| Notice {
            id: it.id(),
            severity: it.severity.name().into(),
            text: problems::masked(&here.machine.view(), &it),
            kind: it.kind,
            remedy: it.remedy,
            ..Notice::default()
        });
        let unsure = REPORTED.iter().filter(|_| began < started + REPORTS_WAIT);
        shared.send_replace(Listing {
            notices: notices.collect(),
            is_complete: was_complete && is_complete(),
            unsure_kinds: unsure.map(|it| it.name()).collect(),
        });
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_WAIT)).await;
        if let Ok(Err(RecvError::Closed)) = timeout(MAX_WAIT, events.recv()).await {
            return;
        }
    }
}
