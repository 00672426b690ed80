//! This node's part in standby copies: it reports to the leader, follows its orders, and keeps its leases alive.
//! [`model::volume::standby::lease`] has the rules.

mod copy;
mod failure_log;
mod hangs;
mod host;
mod last_round;
mod plain;
mod reach;
mod stored;
mod streams;

pub use host::StandbyState;

use crate::moves::{Moves, with_engine};
use crate::volume_link::{self, CALL_AGAIN};
use copy::Keeping;
use engine::{Engine, Lease, boot_time};
use futures_util::future::{BoxFuture, join_all};
use model::volume::orders::{Answer, Part, STANDBY_ANSWER_LIMIT};
use model::volume::standby::lease::RENEWAL;
use model::volume::standby::{
    CopyReport, Orders, Primary, Report, SYNC_REPORTS, Served, Snapshot, Standby,
};
use model::{MoveId, StandbyId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The time limit of a call to a standby. Two attempts fit into what is left of a lease.
const CALL_LIMIT: Duration = Duration::from_secs(4);

/// How often each volume's server is asked whether it has a request for the leader. Commits may be waiting for the answer.
const ASK_SERVERS: Duration = Duration::from_millis(200);
/// How often the servers are called on a host without a swarm, where the call only detects a server that has ended.
const ASK_LONE_SERVERS: Duration = Duration::from_secs(1);

/// A report and its answer.
type Exchange = (Report, Orders);

/// What the disk has of one standby copy. The default is for a copy that was not begun.
#[derive(Default)]
struct OnDisk {
    snapshot: Option<Snapshot>,
    reserved_for: Option<MoveId>,
    damage: Option<String>,
}

struct Standbys {
    moves: Moves,
    state: Arc<StandbyState>,
    served: watch::Sender<Vec<Served>>,
    hangs: hangs::Hangs,
}

/// Does all of this node's work as a primary and as a standby. Never returns.
pub fn follow(moves: Moves, state: Arc<StandbyState>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let standbys = Standbys {
            moves,
            state,
            served: watch::Sender::default(),
            hangs: hangs::Hangs::default(),
        };
        let (fresh, orders) = watch::channel(Exchange::default());
        tokio::join!(
            standbys.keep_asking(&fresh),
            standbys.keep_renewing(),
            standbys.keep_serving(),
            standbys.keep_watching_disks(),
            standbys.keep_disposing(orders)
        );
    })
}

/// Ends the leases of a host that has left its swarm and removed its tasks, and makes its copies ordinary volumes.
pub async fn leave(engine: &Engine, data_root: &Path) {
    if let Err(error) = try_leave(engine, data_root).await {
        tracing::warn!(%error, "some leases or standby copies are left");
    }
}

/// Looks after the servers that track the writes of standalone containers, while no swarm's orders do that.
pub async fn tend_servers_alone<M>(
    engine: Engine,
    mut membership: tokio::sync::watch::Receiver<Option<M>>,
) {
    let mut volumes = engine.volume_changes();
    loop {
        let is_alone = membership.borrow_and_update().is_none();
        let has_servers = is_alone && !engine.tend_servers(Vec::new()).await.is_empty();
        tokio::select! {
            Ok(()) = membership.changed() => {}
            Ok(()) = volumes.changed(), if is_alone => {}
            () = sleep(ASK_LONE_SERVERS), if has_servers => {}
            else => return,
        }
    }
}

async fn try_leave(engine: &Engine, data_root: &Path) -> io::Result<()> {
    // The leases are revoked, because a standby takes these volumes over or has done so already.
    for volume in with_engine(engine, Engine::leased_volumes).await? {
        engine.set_lease(&volume, Lease::Revoked).await?;
    }
    let files = [stored::NAME, crate::protected::NAME].map(|it| data_root.join(it));
    with_engine(engine, move |engine| {
        files.iter().try_for_each(|it| stored::remove(it))?;
        engine.end_servers()?;
        for copy in engine.standby_copies()? {
            engine.retire_standby(&copy.id)?;
        }
        engine.discard_unused_incoming()
    })
    .await
}

impl Standbys {
    /// Sends the leader a report in each period, and follows the orders in its answer, which also renews the leases. A node
    /// that has nothing to do with standbys sends none.
    async fn keep_asking(&self, fresh: &watch::Sender<Exchange>) {
        let link = &self.moves.link;
        let (mut calls, mut lists) = (link.calls(), link.orders());
        let (mut copies, mut pause) = (BTreeMap::new(), CALL_AGAIN);
        self.keep_copies(&mut copies);
        loop {
            let has_called = *calls.borrow_and_update();
            let version = lists.borrow_and_update().standby_version;
            let (report, is_whole) = self.report(&copies).await;
            let is_idle = is_whole
                && version == 0
                && report == Report::default()
                && *self.state.leases.borrow().orders() == Orders::default();
            let is_due = has_called && !is_idle;
            if is_due {
                // A lease in the answer counts from this moment, before the report is sent, so that it never ends later
                // than the leader assumes.
                let asked = boot_time();
                let asking = link.ask(Part::Standbys(report.clone()));
                let answer = timeout(STANDBY_ANSWER_LIMIT, asking).await;
                pause = RENEWAL.min(pause * 2);
                if let Ok(Answer::Standbys(orders)) = answer {
                    match self.state.follow(orders.clone(), asked).await {
                        Ok(()) => drop(fresh.send_replace((report, orders))),
                        Err(error) => {
                            tracing::warn!(%error, "cannot store the orders about standbys")
                        }
                    }
                    self.keep_copies(&mut copies);
                    pause = RENEWAL;
                }
            }
            if self.has_sync() {
                pause = pause.min(SYNC_REPORTS);
            }
            tokio::select! {
                _ = calls.changed() => pause = CALL_AGAIN,
                () = volume_link::changed(&mut lists, |list| list.standby_version == version) => {}
                () = self.state.news.notified() => {}
                () = sleep(pause), if is_due => {}
            }
        }
    }

    fn has_sync(&self) -> bool {
        let leases = self.state.leases.borrow();
        leases.orders().primaries.iter().any(|it| it.is_sync)
            || leases.orders().standbys.iter().any(|it| it.is_sync)
    }

    /// Passes the leader's orders to the volumes' servers, and puts the servers' requests into the next report. The orders
    /// that are stored on disk have no part for servers.
    async fn keep_serving(&self) {
        let engine = &self.moves.engine;
        let (mut leases, mut volumes) = (self.state.leases.subscribe(), engine.volume_changes());
        loop {
            let orders = leases.borrow_and_update().orders().serve.clone();
            let served = engine.tend_servers(orders).await;
            if self.served.send_replace(served.clone()) != served {
                self.state.news.notify_one();
            }
            tokio::select! {
                _ = leases.changed() => {}
                _ = volumes.changed() => {}
                () = sleep(ASK_SERVERS), if !served.is_empty() => {}
            }
        }
    }

    fn keep_copies(&self, copies: &mut BTreeMap<StandbyId, Keeping>) {
        let (orders, mut old) = (
            self.state.leases.borrow().orders().standbys.clone(),
            std::mem::take(copies),
        );
        for order in orders {
            let id = order.primary.copy.clone();
            let keeping = old
                .remove(&id)
                .unwrap_or_else(|| Keeping::start(&self.moves, &self.state, order.clone()));
            keeping.update(order);
            copies.insert(id, keeping);
        }
        self.state.last_rounds.retain(|id| copies.contains_key(id));
    }

    /// Builds the report for the leader, and also returns whether everything could be read from disk. The leader draws no
    /// conclusion from what a report leaves out.
    async fn report(&self, kept: &BTreeMap<StandbyId, Keeping>) -> (Report, bool) {
        let mut groups = self.state.leases.borrow().orders().primaries.clone();
        let hangs = self.hangs.clone();
        let read = with_engine(&self.moves.engine, move |engine| {
            let fault = |it| hangs.fault(it).or_else(|| host::fault(engine, it));
            let faults = Vec::from_iter(groups.iter().filter_map(fault));
            groups.retain(|group| {
                faults.iter().all(|it| it.term != group.term)
                    && host::check_volumes(engine, group).is_ok()
            });
            Ok((
                groups,
                faults,
                engine.leased_volumes(),
                engine.standby_copies(),
            ))
        });
        let Ok((groups, faults, leased, stored)) = read.await else {
            return (Report::default(), false);
        };
        let error = leased.as_ref().err().or(stored.as_ref().err());
        let is_whole = error
            .inspect(|error| tracing::warn!(%error, "cannot list leases and standby copies"))
            .is_none();
        let mut all = BTreeMap::from_iter(kept.keys().map(|id| (id.clone(), OnDisk::default())));
        for copy in stored.unwrap_or_default() {
            let snapshot = copy.snapshot.map(|snapshot| Snapshot {
                term: snapshot.term,
                age: snapshot.age,
                bytes: snapshot.bytes,
            });
            all.insert(
                copy.id.into(),
                OnDisk {
                    snapshot,
                    reserved_for: copy.reserved_for.map(Into::into),
                    damage: copy.damage,
                },
            );
        }
        let obstacles = self.obstacles().await;
        let copies = all.into_iter().map(|(id, on_disk)| CopyReport {
            since_grant: self
                .state
                .change(|it| it.since_grant(&id, on_disk.snapshot.as_ref(), boot_time())),
            error: copy::with_damage(
                on_disk.damage,
                (obstacles.get(&id).cloned()).or_else(|| kept.get(&id).and_then(Keeping::error)),
            ),
            is_blocked: obstacles.contains_key(&id),
            is_failing: kept.get(&id).is_some_and(Keeping::is_failing),
            silence: kept.get(&id).map(Keeping::silence).unwrap_or_default(),
            id,
            snapshot: on_disk.snapshot,
            reserved_for: on_disk.reserved_for,
        });
        let last_rounds = &self.state.last_rounds;
        let unconfirmed = kept.keys().filter(|id| last_rounds.is_unconfirmed(id));
        let report = Report {
            faults,
            complete: last_rounds.complete(),
            served: self.served.borrow().clone(),
            unconfirmed: unconfirmed.cloned().collect(),
            intact: groups.into_iter().map(|it| it.term).collect(),
            leased: leased.unwrap_or_default(),
            copies: copies.collect(),
        };
        (report, is_whole)
    }

    /// For each copy that could not take over now, the reason. The leader is told, so that it can choose another node in time.
    async fn obstacles(&self) -> BTreeMap<StandbyId, String> {
        let orders = self.state.leases.borrow().orders().standbys.clone();
        let found = with_engine(&self.moves.engine, move |engine| {
            Ok(BTreeMap::from_iter(orders.into_iter().filter_map(
                |order| {
                    let mut names = order.volumes.iter();
                    let why = names.find_map(|name| engine.check_can_vacate(name).err())?;
                    Some((
                        order.primary.copy,
                        format!("the copy cannot take over: {why}"),
                    ))
                },
            )))
        });
        found.await.unwrap_or_default()
    }

    /// Asks the standbys for the leases that the leader does not renew.
    async fn keep_renewing(&self) {
        let mut leases = self.state.leases.subscribe();
        while leases
            .wait_for(|it| it.orders().primaries.iter().any(|group| group.needs_lease))
            .await
            .is_ok()
        {
            let mut due = Vec::from_iter(leases.borrow().unrenewed(boot_time()).cloned());
            due.retain(|it| !self.state.last_rounds.has_stopped(it));
            // A group whose disk hangs gets no renewal. This node's reports may be waiting for that disk too, and then only
            // the end of the lease begins a failover.
            due.retain(|it| self.hangs.fault(it).is_none());
            tokio::join!(
                join_all(due.iter().map(|it| self.renew(it))),
                sleep(RENEWAL / 2)
            );
        }
    }

    async fn renew(&self, group: &Primary) {
        let asked = boot_time();
        let answers = join_all(group.standbys.iter().map(|standby| async move {
            let answer = timeout(CALL_LIMIT, self.moves.peers.ask_lease(standby)).await;
            matches!(answer, Ok(Ok(true))).then(|| standby.copy.clone())
        }));
        let granted = Vec::from_iter(answers.await.into_iter().flatten());
        self.state
            .change(|it| it.renew(&group.term, &granted, asked));
        self.state.enforce_or_warn(&group.term).await;
    }

    async fn compare_retired(&self, name: String, standbys: Vec<Standby>) {
        let standby_of = move |volume: &str| {
            let order = standbys
                .iter()
                .find(|it| it.volumes.iter().any(|name| name == volume));
            order.map(|it| it.primary.copy.to_string())
        };
        let removed = with_engine(&self.moves.engine, move |engine| {
            engine.remove_contained(&name, standby_of)
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "cannot compare an old copy with its volume, so it stays");
        }
    }

    /// Deletes or retires the copies that the leader's answers name. This has its own loop, because it may wait for a
    /// round, and the renewal of leases must not. Whatever fails is tried again with the next orders.
    async fn keep_disposing(&self, mut orders: watch::Receiver<Exchange>) {
        // Each retired copy is compared only once, because that may read the whole volume, and a second comparison would
        // hardly end differently.
        let mut compared = BTreeSet::new();
        while orders.changed().await.is_ok() {
            let (
                report,
                Orders {
                    delete,
                    retire,
                    superseded,
                    comparable,
                    standbys,
                    ..
                },
            ) = orders.borrow_and_update().clone();
            for name in superseded {
                if let Err(error) = with_engine(&self.moves.engine, move |engine| {
                    engine.remove_handed_over(&name)
                })
                .await
                {
                    tracing::warn!(%error, "cannot remove an old copy");
                }
            }
            for name in comparable {
                if compared.insert(name.clone()) {
                    self.compare_retired(name, standbys.clone()).await;
                }
            }
            for copy in report.copies {
                let (id, is_dropped) = (copy.id.clone(), delete.contains(&copy.id));
                if (is_dropped || retire.contains(&id))
                    && let Err(error) =
                        with_engine(&self.moves.engine, move |it| dispose(it, &copy, is_dropped))
                            .await
                {
                    tracing::warn!(%id, %error, "cannot give up a standby copy");
                }
            }
        }
    }
}

fn dispose(engine: &Engine, reported: &CopyReport, is_dropped: bool) -> io::Result<()> {
    let (id, reserved_for) = (
        reported.id.as_str(),
        reported.reserved_for.as_ref().map(ToString::to_string),
    );
    // A copy is retired only if it is still as it was reported, because a move may have made it the volume since.
    let is_as_reported = engine
        .standby_copies()?
        .iter()
        .any(|it| it.id == id && it.reserved_for == reserved_for);
    match is_dropped {
        true => engine.remove_standby(id),
        false if is_as_reported => engine.retire_standby(id),
        false => Ok(()),
    }
}
