//! Keeps one standby copy: fetches its rounds, reads it back, and reserves it for a move or a failover.

use super::failure_log::FailureLog;
use super::streams::Streams;
use super::{StandbyState, plain};
use crate::moves::{
    CONNECT_LIMIT, Key, Moves, Resumption, copied, relay, unreachable, with_engine,
};
use engine::{Engine, ReadBack, StandbyCopy, Transfer, Urgency, boot_time};
use futures_util::future::join_all;
use isolation::lock;
use model::MoveId;
use model::volume::moves::{News, Pass};
use model::volume::standby::{Job, Standby};
use std::io;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::pb::peers::RoundRequest;

/// The pause after the first failed round. It doubles up to the interval of rounds, since each attempt may pause the writers.
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The longest pause after a failure, so that a long interval of rounds does not delay the recovery from an outage.
const LONGEST_RETRY: Duration = Duration::from_secs(300);
/// The longest pause after an attempt that has not reached the primary, and so paused no writers. It is short, because the
/// leader replaces a standby that still reports this failure after the primary has returned.
const UNANSWERED_RETRY: Duration = Duration::from_secs(4);
/// The time until a copy is first read back, in which a host that has just started has more urgent work.
const FIRST_READ_BACK: Duration = Duration::from_secs(10);
/// The time between checks that this host has the services' images.
const CHECK_IMAGES: Duration = Duration::from_secs(300);
/// The size of the largest synchronous copy that is compared with its volumes while its primary shuts down, and the time
/// limit for that comparison. The service is down meanwhile, and the primary repeats its offer of a last round after 5 s.
const LAST_COMPARISON: (u64, Duration) = (256 << 20, Duration::from_secs(4));

/// The task that keeps one standby copy up to date. Dropping this ends the rounds, and leaves the copy on disk.
pub(super) struct Keeping {
    order: watch::Sender<Standby>,
    error: watch::Receiver<Option<String>>,
    streams: Arc<Streams>,
    _task: AbortOnDropHandle<()>,
}

struct Keeper {
    moves: Moves,
    state: Arc<StandbyState>,
    order: watch::Receiver<Standby>,
    /// Why the last job has failed, if it has.
    error: watch::Sender<Option<String>>,
    /// Notified when reading the copy back has found damage, so that the next round begins at once and repairs it.
    damaged: Notify,
    /// The result of the last check of the copy for a move.
    checked: Mutex<Option<Checked>>,
    streams: Arc<Streams>,
}

/// The result of checking the copy for a move.
#[derive(Clone)]
struct Checked {
    move_id: MoveId,
    /// Whether the copy was compared with its volumes, which the primary is told in the move's rounds.
    is_compared: bool,
}

/// Ends the thread that works for a transfer, when dropped.
struct Canceling(Arc<Transfer>);

impl Drop for Canceling {
    fn drop(&mut self) {
        self.0.is_canceled.store(true, SeqCst);
    }
}

impl Keeping {
    pub(super) fn start(moves: &Moves, state: &Arc<StandbyState>, order: Standby) -> Keeping {
        let (order, (failed, error)) = (watch::Sender::new(order), watch::channel(None));
        let keeper = Keeper {
            moves: moves.clone(),
            state: Arc::clone(state),
            order: order.subscribe(),
            error: failed,
            damaged: Notify::new(),
            checked: Mutex::default(),
            streams: Streams::new(),
        };
        let streams = Arc::clone(&keeper.streams);
        let task = isolation::plain::spawn(async move {
            tokio::join!(
                keeper.streams.follow(&keeper.moves, keeper.order.clone()),
                keeper.keep_working(),
                keeper.keep_images(),
                keeper.keep_reading()
            );
        });
        Keeping {
            order,
            error,
            streams,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(super) fn update(&self, order: Standby) {
        self.order.send_replace(order);
    }

    pub(super) fn error(&self) -> Option<String> {
        self.streams.error().or_else(|| self.error.borrow().clone())
    }

    pub(super) fn is_failing(&self) -> bool {
        self.streams.is_failing()
    }

    /// See [`model::volume::standby::CopyReport::silence`].
    pub(super) fn silence(&self) -> Duration {
        if self.order.borrow().is_sync {
            self.streams.silence()
        } else {
            Duration::ZERO
        }
    }
}

/// What the leader is told of a copy's damage and of its other error.
pub(super) fn with_damage(damage: Option<String>, error: Option<String>) -> String {
    match (damage, error) {
        (None, error) => error.unwrap_or_default(),
        (Some(damage), None) => format!("its copy is damaged: {damage}; the next round repairs it"),
        (Some(damage), Some(error)) => format!("its copy is damaged: {damage}; {error}"),
    }
}

/// The key under which a move reports its progress. The group's first volume stands for all of them.
fn progress_key(order: &Standby, id: &MoveId) -> Key {
    Key::new(
        id.clone(),
        order.volumes.first().cloned().unwrap_or_default(),
    )
}

impl Keeper {
    async fn keep_images(&self) {
        let mut orders = self.order.clone();
        while orders.has_changed().is_ok() {
            let images = orders.borrow().images.clone();
            if let Err(error) = self.moves.prefetch(&images).await {
                tracing::warn!(
                    error,
                    "a standby lacks an image, which would delay a failover"
                );
            }
            drop(timeout(CHECK_IMAGES, orders.wait_for(|it| it.images != images)).await);
        }
    }

    async fn keep_reading(&self) {
        let (mut state, mut pause) = (ReadBack::default(), FIRST_READ_BACK);
        let mut log = FailureLog::default();
        loop {
            sleep(pause).await;
            let id = self.order.borrow().primary.copy.to_string();
            if self.order.borrow().is_sync {
                pause = match self.compare_daily(id).await {
                    Ok(pause) => {
                        log = FailureLog::default();
                        pause
                    }
                    Err(error) => {
                        let what = "cannot compare a standby copy with its volumes";
                        let volumes = self.order.borrow().volumes.join(",");
                        log.note(what, &volumes, &error.to_string(), boot_time());
                        LONGEST_RETRY
                    }
                };
                continue;
            }
            let read = with_engine(&self.moves.engine, move |engine| {
                Ok((engine.read_back_standby(&id, &mut state)?, state))
            });
            (pause, state) = match read.await {
                Ok((step, state)) => {
                    if step.is_damaged {
                        self.damaged.notify_one();
                        self.state.news.notify_one();
                    }
                    (step.pause, state)
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read a standby copy back");
                    (LONGEST_RETRY, ReadBack::default())
                }
            };
        }
    }

    /// Compares a synchronous copy with its volumes, if the daily comparison is due. Returns the pause until the next call.
    async fn compare_daily(&self, id: String) -> std::io::Result<Duration> {
        let canceling = Canceling(Arc::default());
        let transfer = Arc::clone(&canceling.0);
        let compared = with_engine(&self.moves.engine, move |engine| {
            engine.compare_standby_daily(&id, &transfer)
        });
        compared.await
    }

    /// Compares a small synchronous copy with its volumes before the primary's last round. Returns whether the comparison
    /// was completed.
    async fn compare_last(&self, order: &Standby, bytes: Option<u64>) -> bool {
        let (copy, (max_bytes, limit)) = (&order.primary.copy, LAST_COMPARISON);
        let is_due = order.is_sync && self.state.last_rounds.is_offered(copy);
        if !is_due || bytes.is_none_or(|it| it > max_bytes) {
            return false;
        }
        let canceling = Canceling(Arc::default());
        let (id, transfer) = (copy.to_string(), Arc::clone(&canceling.0));
        let compared = with_engine(&self.moves.engine, move |engine| {
            engine.compare_standby(&id, Urgency::Soon, &transfer)
        });
        matches!(timeout(limit, compared).await, Ok(Ok(())))
    }

    /// Does the job of the current order, and repeats it after a failure. A new order interrupts a round or a wait. It
    /// never interrupts a change of the copy's reservation, whose blocking thread would go on and could undo a later
    /// change.
    async fn keep_working(&self) {
        let (mut retry, mut is_seeded) = (FIRST_RETRY, self.order.borrow().is_sync);
        let (mut previous, mut log) = (Job::Follow, FailureLog::default());
        while self.order.has_changed().is_ok() {
            let (order, began) = (self.order.borrow().clone(), boot_time());
            if !is_seeded && order.job == Job::Follow {
                is_seeded = self
                    .while_ordered(&order, self.seed(&order))
                    .await
                    .is_some();
                continue;
            }
            // A reservation begins without an error. The leader waits longer for a reservation that reports none, and the
            // error of the previous round says nothing about the reservation.
            if std::mem::replace(&mut previous, order.job.clone()) != order.job
                && matches!(order.job, Job::Reserve(_))
            {
                self.error.send_replace(None);
            }
            let done = match &order.job {
                Job::Follow => self.follow(&order).await,
                Job::Move { id, pass } => {
                    self.receive_move(&order, id, *pass).await;
                    Ok(())
                }
                Job::Reserve(id) => self.reserve(&order, id).await,
            };
            let error = done.err().map(|it| it.to_string());
            self.error.send_replace(error.clone());
            match &error {
                Some(error) => {
                    let volumes = order.volumes.join(",");
                    log.note("cannot update a standby copy", &volumes, error, boot_time());
                }
                None => log = FailureLog::default(),
            }
            self.state.news.notify_one();
            if error.is_none() {
                retry = FIRST_RETRY;
                if matches!(order.job, Job::Reserve(_)) {
                    self.while_ordered(&order, std::future::pending::<()>())
                        .await;
                }
            } else {
                let (last_rounds, copy) = (&self.state.last_rounds, &order.primary.copy);
                if self.streams.is_cut_off() {
                    retry = retry.min(UNANSWERED_RETRY);
                }
                let pause = last_rounds.pause(copy, began, retry);
                retry = match self.while_ordered(&order, pause).await {
                    Some(()) if !order.is_sync => (retry * 2)
                        .min(order.every)
                        .clamp(FIRST_RETRY, LONGEST_RETRY),
                    _ => FIRST_RETRY,
                };
            }
        }
    }

    /// Begins the standby copy from an old copy of the volumes on this host. This is tried only once, since it only saves
    /// traffic.
    async fn seed(&self, order: &Standby) {
        let canceling = Canceling(Arc::default());
        let (id, volumes, transfer) = (
            order.primary.copy.to_string(),
            order.volumes.clone(),
            Arc::clone(&canceling.0),
        );
        let seeded = with_engine(&self.moves.engine, move |engine| {
            engine.seed_standby(&id, &volumes, &transfer)
        });
        if let Err(error) = seeded.await {
            tracing::warn!(%error, "cannot begin a standby copy from this host's old copy: fetching all of it");
        }
    }

    /// Runs `work`, or returns `None` as soon as `order` is replaced by one that asks for something else.
    async fn while_ordered<T>(&self, order: &Standby, work: impl Future<Output = T>) -> Option<T> {
        let mut orders = self.order.clone();
        let differs = |new: &Standby| {
            new.is_sync != order.is_sync
                || (&new.job, &new.term, &new.primary, new.every)
                    != (&order.job, &order.term, &order.primary, order.every)
        };
        tokio::select! {
            biased;
            () = async { drop(orders.wait_for(differs).await) } => None,
            done = work => Some(done),
        }
    }

    /// Returns the state of the copy on disk, after ending its reservation unless that is for the move `kept`.
    async fn prepare(
        &self,
        order: &Standby,
        kept: Option<&MoveId>,
    ) -> io::Result<Option<StandbyCopy>> {
        let (id, kept) = (order.primary.copy.to_string(), kept.map(MoveId::to_string));
        with_engine(&self.moves.engine, move |engine| {
            let mut copy = engine.standby_copies()?.into_iter().find(|it| it.id == id);
            let other = copy.as_mut().filter(|it| it.reserved_for != kept);
            if let Some(mark) = other.and_then(|it| it.reserved_for.take()) {
                engine.release_standby(&id, &mark)?;
            }
            Ok(copy)
        })
        .await
    }

    async fn reserve(&self, order: &Standby, mark: &MoveId) -> io::Result<()> {
        let (id, mark) = (order.primary.copy.clone(), mark.clone());
        with_engine(&self.moves.engine, move |engine| {
            engine.reserve_for_failover(id.as_str(), mark.as_str())
        })
        .await
    }

    /// Fetches the next round when it is due, or the copy is damaged.
    async fn follow(&self, order: &Standby) -> io::Result<()> {
        let (last_rounds, copy, now) = (&self.state.last_rounds, &order.primary.copy, boot_time());
        let snapshot = self.prepare(order, None).await?.and_then(|it| it.snapshot);
        let bytes = snapshot.as_ref().map(|it| it.bytes);
        let pause = match snapshot {
            None => Duration::ZERO,
            Some(_) if last_rounds.is_unconfirmed(copy) => Duration::ZERO,
            Some(it) if it.term == order.term => order.every.saturating_sub(it.age),
            // One of the two nodes may not have heard of the new term yet.
            Some(_) => FIRST_RETRY,
        };
        let round = async {
            tokio::select! {
                () = last_rounds.pause(copy, now, pause) => {}
                () = self.damaged.notified() => {}
            }
            let is_compared = self.compare_last(order, bytes).await;
            let began = boot_time();
            let canceling = Canceling(Arc::default());
            self.round(order, &canceling.0, is_compared).await?;
            self.streams.note_complete();
            last_rounds.note_fetched(copy, began);
            Ok(())
        };
        self.while_ordered(order, round).await.unwrap_or(Ok(()))
    }

    /// Receives one pass of a move, and keeps reporting its result until the order is replaced.
    async fn receive_move(&self, order: &Standby, id: &MoveId, pass: Pass) {
        if plain::is_sealed(&self.moves, order, id).await {
            return plain::receive(&self.moves, self.order.clone(), id).await;
        }
        let transfer = Arc::default();
        let news = match self.pass(order, id, pass, &transfer).await {
            Ok(false) => return,
            Ok(true) => copied(pass, &transfer),
            Err(error) if pass == Pass::First => {
                tracing::warn!(%error, "cannot move volumes by rounds: copying them in full");
                return plain::receive(&self.moves, self.order.clone(), id).await;
            }
            Err(error) => News::Failed(error.to_string()),
        };
        let keys = Vec::from_iter(
            order
                .volumes
                .iter()
                .map(|it| Key::new(id.clone(), it.clone())),
        );
        let mut reports = Vec::new();
        for key in &keys {
            // The first volume stands for the bytes of all.
            let is_further = !reports.is_empty() && matches!(news, News::Copied { .. });
            let news = if is_further {
                copied(pass, &Transfer::default())
            } else {
                news.clone()
            };
            reports.push(self.moves.repeat(key, news));
        }
        self.while_ordered(order, join_all(reports)).await;
    }

    /// Fetches the round of a move's pass, and reserves the copy after the last pass. Returns false if the order was
    /// replaced before the pass was complete.
    async fn pass(
        &self,
        order: &Standby,
        id: &MoveId,
        pass: Pass,
        transfer: &Arc<Transfer>,
    ) -> io::Result<bool> {
        if self
            .prepare(order, Some(id))
            .await?
            .is_some_and(|it| it.reserved_for.is_some())
        {
            return Ok(true);
        }
        let round = async {
            if pass == Pass::First {
                self.moves
                    .prefetch(&order.images)
                    .await
                    .map_err(io::Error::other)?;
            }
            // The copy is checked once for each move, in the first pass. A daemon that has restarted since has lost the
            // result, and repeats the check only for a synchronous copy.
            let known = lock(&self.checked).clone().filter(|it| it.move_id == *id);
            let is_compared = match known {
                Some(checked) => checked.is_compared,
                None if pass == Pass::First || order.is_sync => self.check(order, id, pass).await?,
                None => false,
            };
            let _canceling = Canceling(Arc::clone(transfer));
            // The first pass does not wait for a primary that refuses or cannot be reached, because the volumes can be
            // copied in full instead.
            let limit = if pass == Pass::First {
                Duration::ZERO
            } else {
                CONNECT_LIMIT
            };
            let mut resumption = Resumption::new(limit);
            while let Err(error) = self.round(order, transfer, is_compared).await {
                resumption.pause_after(error, transfer).await?;
            }
            io::Result::Ok(())
        };
        if self
            .while_ordered(order, round)
            .await
            .transpose()?
            .is_none()
        {
            return Ok(false);
        }
        if pass == Pass::Last {
            let (copy, mark, shared) =
                (order.primary.copy.clone(), id.clone(), Arc::clone(transfer));
            let reserve = move |engine: &Engine| {
                engine.reserve_standby(copy.as_str(), mark.as_str(), &shared)
            };
            let key = progress_key(order, id);
            self.moves
                .with_progress(&key, pass, transfer, reserve)
                .await?;
        }
        Ok(true)
    }

    /// Reads the whole copy while the service still runs, so that the move's rounds replace what is damaged. Returns
    /// whether it was compared with its volumes, as a synchronous copy is.
    async fn check(&self, order: &Standby, id: &MoveId, pass: Pass) -> io::Result<bool> {
        let canceling = Canceling(Arc::default());
        let (copy, transfer) = (order.primary.copy.to_string(), Arc::clone(&canceling.0));
        let is_sync = order.is_sync;
        let check = move |engine: &Engine| match is_sync {
            true => engine.compare_standby(&copy, Urgency::Soon, &transfer),
            false => engine.check_standby(&copy, &transfer),
        };
        let key = progress_key(order, id);
        self.moves
            .with_progress(&key, pass, &canceling.0, check)
            .await?;
        *lock(&self.checked) = Some(Checked {
            move_id: id.clone(),
            is_compared: is_sync,
        });
        Ok(is_sync)
    }

    /// Fetches one round from the primary. The engine receives it on a blocking thread, which ends when `transfer` is canceled.
    async fn round(
        &self,
        order: &Standby,
        transfer: &Arc<Transfer>,
        is_compared: bool,
    ) -> io::Result<()> {
        let moving = match &order.job {
            Job::Move { id, pass } => Some((id, *pass)),
            Job::Follow | Job::Reserve(_) => None,
        };
        let request = RoundRequest {
            copy: order.primary.copy.to_string(),
            move_id: moving.map(|(id, _)| id.to_string()),
            is_last: moving.is_some_and(|(_, pass)| pass == Pass::Last),
            stream_of: None,
        };
        let (id, volumes, shared) = (
            request.copy.clone(),
            order.volumes.clone(),
            Arc::clone(transfer),
        );
        let opened = self.streams.connect(&self.moves, order, request).await;
        let connection = opened
            .map_err(|why| unreachable(format!("cannot get a snapshot from the primary: {why}")))?;
        let (socket, mut relay) = relay(connection)?;
        let is_sync = order.is_sync;
        // Replacing a damaged record forgets any reservation in it. That is safe here, because the primary has accepted a
        // round outside a move, so no reservation counts.
        if is_sync && moving.is_none() {
            let (id, volumes) = (id.clone(), volumes.clone());
            with_engine(&self.moves.engine, move |engine| {
                engine.replace_damaged_record(&id, &volumes)
            })
            .await?;
        }
        let receive = move |engine: &Engine| match is_sync {
            true => engine.receive_streamed_round(&id, &socket, &shared, is_compared),
            false => engine.receive_round(&id, &volumes, socket, shared),
        };
        match moving.zip(order.volumes.first()) {
            Some(((id, pass), first)) => {
                self.moves
                    .with_progress(
                        &Key::new(id.clone(), first.clone()),
                        pass,
                        transfer,
                        receive,
                    )
                    .await?
            }
            None => with_engine(&self.moves.engine, receive).await?,
        }
        // The relay gets a moment to deliver this side's last bytes to the primary.
        drop(timeout(FIRST_RETRY, &mut relay).await);
        Ok(())
    }
}
