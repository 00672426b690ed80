//! The last round: a primary that shuts down gives its standbys the writes since their last copy.

use super::{CALL_LIMIT, StandbyState};
use engine::boot_time;
use futures_util::future::join_all;
use model::StandbyId;
use model::volume::standby::{Peer, Primary};
use peers::Peers;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a shutdown waits for last rounds. The systemd unit's limit of 120 s must also cover the tasks' grace periods.
const ROUND_LIMIT: Duration = Duration::from_secs(60);
/// How long a standby has to begin its round before it is asked again, which shows whether it is still there.
const ASK_AGAIN: Duration = Duration::from_secs(5);
/// The failed rounds after which a standby is given up. Its full disk must not delay the shutdown for all of [`ROUND_LIMIT`].
const MAX_FAILURES: u32 = 3;
/// How long a shutdown waits for the failover after the last rounds. The leader may run on this host, and a new leader
/// would first wait for the lease to expire.
const FAILOVER_LIMIT: Duration = Duration::from_secs(5);

/// How far the last round to one of this primary's standbys has got.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Offered,
    Running,
    Failed,
    Complete,
}

/// The times of the rounds of a standby copy that this node keeps, in [`boot_time`].
#[derive(Clone, Copy, Default)]
struct Fetched {
    /// When the primary offered a last round.
    offered: Option<Duration>,
    /// When the last successful round began.
    began: Option<Duration>,
}

#[derive(Default)]
pub(super) struct LastRounds {
    /// The progress of each standby's last round. Only the standbys of groups whose writers have stopped are listed.
    sent: watch::Sender<BTreeMap<StandbyId, Progress>>,
    fetched: watch::Sender<BTreeMap<StandbyId, Fetched>>,
}

impl LastRounds {
    /// Whether the writers of this group have stopped until the host starts again.
    pub(super) fn has_stopped(&self, group: &Primary) -> bool {
        let sent = self.sent.borrow();
        group.standbys.iter().any(|it| sent.contains_key(&it.copy))
    }

    /// Records the progress of a last round. [`Progress::Complete`] is final, because a standby with one complete last
    /// round has all writes, even if a later round fails.
    pub(super) fn note_sent(&self, copy: &StandbyId, progress: Progress) {
        self.sent.send_modify(|sent| {
            if sent.get(copy) != Some(&Progress::Complete) {
                sent.insert(copy.clone(), progress);
            }
        });
    }

    /// See [`model::volume::standby::Report::complete`].
    pub(super) fn complete(&self) -> Vec<StandbyId> {
        let sent = self.sent.borrow();
        let complete = sent.iter().filter(|(_, it)| **it == Progress::Complete);
        complete.map(|(copy, _)| copy.clone()).collect()
    }

    pub(super) fn note_offered(&self, copy: &StandbyId) {
        self.fetched
            .send_modify(|all| all.entry(copy.clone()).or_default().offered = Some(boot_time()));
    }

    pub(super) fn note_fetched(&self, copy: &StandbyId, began: Duration) {
        self.fetched
            .send_modify(|all| all.entry(copy.clone()).or_default().began = Some(began));
    }

    /// Forgets the copies that this node no longer keeps.
    pub(super) fn retain(&self, is_kept: impl Fn(&StandbyId) -> bool) {
        self.fetched
            .send_modify(|all| all.retain(|copy, _| is_kept(copy)));
    }

    /// See [`model::volume::standby::Report::unconfirmed`].
    pub(super) fn is_unconfirmed(&self, copy: &StandbyId) -> bool {
        let fetched = self.fetched.borrow().get(copy).copied();
        fetched.is_none_or(|it| it.began <= it.offered)
    }

    /// Whether the primary has offered a last round that this node has not fetched yet.
    pub(super) fn is_offered(&self, copy: &StandbyId) -> bool {
        let fetched = self.fetched.borrow().get(copy).copied();
        fetched.is_some_and(|it| it.began < it.offered)
    }

    /// Waits for `pause`, but returns as soon as the primary has offered a last round at any time after `since`.
    pub(super) async fn pause(&self, copy: &StandbyId, since: Duration, pause: Duration) {
        let mut fetched = self.fetched.subscribe();
        let offered =
            fetched.wait_for(|all| all.get(copy).is_some_and(|it| it.offered > Some(since)));
        drop(timeout(pause, async { offered.await.is_ok() }).await);
    }

    /// Offers a standby its last round, and waits until it has fetched that. The error says why it will not.
    async fn send(&self, peers: &Peers, standby: &Peer) -> Result<(), String> {
        let (copy, mut sent, mut failures) = (&standby.copy, self.sent.subscribe(), 0);
        loop {
            let progress = sent.borrow_and_update().get(copy).copied();
            match progress {
                Some(Progress::Complete) => return Ok(()),
                Some(Progress::Running) => {
                    drop(sent.changed().await);
                    continue;
                }
                Some(Progress::Failed) => {
                    failures += 1;
                    if failures == MAX_FAILURES {
                        return Err("its rounds fail".into());
                    }
                    self.note_sent(copy, Progress::Offered);
                }
                Some(Progress::Offered) | None => {}
            }
            match timeout(CALL_LIMIT, peers.offer_last_round(standby)).await {
                Ok(Ok(true)) => {}
                Ok(Ok(false)) => return Err("it refuses".into()),
                Ok(Err(error)) => return Err(error.to_string()),
                Err(_) => return Err("it does not answer".into()),
            }
            let begun = sent.wait_for(|sent| sent.get(copy) != Some(&Progress::Offered));
            drop(timeout(ASK_AGAIN, async { begun.await.is_ok() }).await);
        }
    }
}

impl StandbyState {
    /// Sends the last rounds, and waits briefly for the failovers. No container may start on this host any more.
    pub async fn hand_over(&self, peers: &Peers) {
        let mut groups = self.leases.borrow().orders().primaries.clone();
        groups.retain(|group| {
            let volumes = Vec::from_iter(group.volumes.iter().map(|it| it.name.clone()));
            !self.engine.has_writers(&volumes)
        });
        let rounds = &self.last_rounds;
        let standbys = Vec::from_iter(groups.iter().flat_map(|it| &it.standbys));
        for standby in &standbys {
            rounds.note_sent(&standby.copy, Progress::Offered);
        }
        let sending = standbys.into_iter().map(|standby| async move {
            let sent = timeout(ROUND_LIMIT, rounds.send(peers, standby)).await;
            let node = &standby.node;
            match sent.unwrap_or_else(|_| Err("it takes too long".into())) {
                Ok(()) => tracing::info!(%node, "a standby has the last round"),
                Err(error) => tracing::warn!(%node, error, "a standby lacks the last round"),
            }
            self.news.notify_one();
        });
        join_all(Vec::from_iter(sending)).await;
        let (complete, mut leases) = (rounds.complete(), self.leases.subscribe());
        let is_awaited = |group: &Primary| {
            group.needs_lease && group.standbys.iter().any(|it| complete.contains(&it.copy))
        };
        let failed_over = leases.wait_for(|it| !it.orders().primaries.iter().any(is_awaited));
        drop(timeout(FAILOVER_LIMIT, async { failed_over.await.is_ok() }).await);
    }
}
