//! Makes backups: on request on any manager, and by schedule on the leader.
//!
//! Encoding and encryption run on blocking threads, and none of this runs on Raft's runtime.

mod deploys;

pub(crate) use deploys::specs_digest;

use super::Swarm;
use crate::host::unix_nanos;
use backup::{Archive, DestinationClient, DestinationError, Header, Lock, S3Settings};
use manager::{EventBatch, Manager};
use model::backup::{BackupChange, Run, Schedule};
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest};
use model::snapshot::Snapshot;
use model::{Actor, Cluster, Timestamp};
use pki::random;
use std::sync::Arc;
use std::time::Duration;
use store::Event;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{sleep, timeout};

/// The time for one scheduled backup: 256 MiB out and back at 5 Mbit/s. A destination that hangs fails after it.
const RUN_LIMIT: Duration = Duration::from_secs(900);
/// The time for the few small requests that test a destination.
const PROBE_LIMIT: Duration = Duration::from_secs(30);
/// The longest sleep before the clock is read again, because it may be set.
const CLOCK_CHECK: Duration = Duration::from_secs(60);
/// The pause before a result is recorded again.
const RECORD_RETRY: Duration = Duration::from_secs(1);
const NANOS_PER_SECOND: i64 = 1_000_000_000;

impl Swarm {
    /// The cluster's state as an unencrypted archive. With `stale` it is this manager's copy, which needs no quorum.
    ///
    /// # Errors
    /// If this node is not a manager, or there is no leader.
    pub async fn backup(&self, stale: bool) -> Result<Vec<u8>, ControlError> {
        let made = archive(&self.control()?, stale).await;
        made.map(|made| made.bytes).map_err(|error| match error {
            ControlError::Unavailable(why) => ControlError::unavailable(
                why.code,
                format!("{why} With --stale, the backup has this manager's copy of the state."),
            ),
            error => error,
        })
    }

    /// Checks a schedule's recipients, and that this manager can use its destination.
    ///
    /// # Errors
    /// [`ControlError::InvalidArgument`] with the reason.
    pub async fn check_schedule(&self, schedule: &Schedule) -> Result<(), ControlError> {
        let manager = self.control()?;
        let cluster = manager.local(|view| view.cluster().map(|it| it.id.to_string()));
        let checked = async {
            let (_, client) = open(schedule)?;
            let cluster = cluster.unwrap_or_default();
            let probed = timeout(PROBE_LIMIT, client.probe(&cluster)).await;
            probed.map_err(|_| too_slow(PROBE_LIMIT))?.map_err(text)
        };
        checked.await.map_err(ControlError::InvalidArgument)
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn too_slow(limit: Duration) -> String {
    format!("the destination took more than {} s", limit.as_secs())
}

fn open(schedule: &Schedule) -> Result<(Lock, DestinationClient), String> {
    let s3 = schedule.s3.as_ref().map(|s3| S3Settings {
        endpoint: &s3.endpoint,
        region: &s3.region,
        ca_pem: &s3.ca_pem,
        access_key: &s3.access_key,
        secret_key: &s3.secret_key,
    });
    Ok((
        Lock::recipients(&schedule.recipients).map_err(text)?,
        DestinationClient::new(&schedule.destination, s3).map_err(text)?,
    ))
}

/// An archive, and what a run records of it.
struct Encoded {
    bytes: Vec<u8>,
    /// When the state was read.
    at: Timestamp,
    /// See [`Run::specs`].
    specs: u64,
}

async fn archive(manager: &Manager, stale: bool) -> Result<Encoded, ControlError> {
    let snapshot = match stale {
        true => manager.local(|view| view.snapshot()),
        false => manager.current_snapshot().await?,
    };
    let encoded = isolation::plain::spawn_blocking(move || encode(&snapshot, stale)).await;
    let encoded = encoded.map_err(|error| ControlError::Unavailable(text(error).into()))?;
    let empty = "this manager has not received the state of the swarm yet: use another one";
    encoded.ok_or_else(|| ControlError::FailedPrecondition(empty.into()))
}

fn encode(snapshot: &Snapshot, stale: bool) -> Option<Encoded> {
    let at = Timestamp(unix_nanos());
    let header = Header {
        cluster_id: snapshot.cluster.as_ref()?.id.to_string(),
        index: snapshot.index,
        created_at: notation::time::format(at.0 / NANOS_PER_SECOND, 0),
        version: backend::ENGINE_VERSION.into(),
        state_format: snapshot.format.max(wire::log::formats::OLDEST),
        stale,
        nodes: snapshot.nodes.len(),
        services: snapshot.services.len(),
        secrets_and_configs: snapshot.secrets_and_configs.len(),
        networks: snapshot.networks.len(),
    };
    let state = &wire::log::encode_snapshot(snapshot);
    Some(Encoded {
        bytes: Archive { header, state }.encode(),
        at,
        specs: specs_digest(snapshot),
    })
}

/// Runs the schedule whenever this manager is the leader.
pub(super) async fn keep_schedule(manager: Manager) {
    let mut leadership = manager.leadership();
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        tokio::select! {
            () = lead(&manager) => return,
            () = deploys::follow(&manager) => return,
            () = async { drop(leadership.wait_for(|now| !now.is_leader).await) } => {}
        }
    }
}

/// Returns when the manager stops.
async fn lead(manager: &Manager) {
    let mut events = manager.all_events();
    loop {
        let cluster = manager.local(|view| view.cluster().cloned());
        let mut pause = CLOCK_CHECK;
        if let Some(cluster) = cluster
            && let Some(schedule) = cluster.backups.active_schedule()
        {
            pause = pause.min(cluster.backups.next_run().since(Timestamp(unix_nanos())));
            if pause.is_zero() {
                // The result of a run that is no longer due would be refused, and its destination may hang.
                let is_replaced = async {
                    let due = || manager.local(|view| view.cluster().map(|it| it.backups.due));
                    while due() == Some(cluster.backups.due) {
                        if !cluster_changes(&mut events).await {
                            return false;
                        }
                    }
                    true
                };
                tokio::select! {
                    run = run(manager, &cluster, schedule) => record(manager, run).await,
                    is_replaced = is_replaced => match is_replaced {
                        true => tracing::info!("the scheduled backup was canceled by a change of the schedule"),
                        false => return,
                    },
                }
                continue;
            }
        }
        if timeout(pause, cluster_changes(&mut events)).await == Ok(false) {
            return;
        }
    }
}

async fn cluster_changes(events: &mut Receiver<Arc<EventBatch>>) -> bool {
    next_event(events, |event| matches!(event, Event::Cluster(_))).await
}

/// Waits until an event that `matters` may have happened. Returns `false` when the manager stops.
async fn next_event(events: &mut Receiver<Arc<EventBatch>>, matters: fn(&Event) -> bool) -> bool {
    loop {
        match events.recv().await {
            Ok(batch) if !batch.events.iter().any(matters) => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return true,
            Err(RecvError::Closed) => return false,
        }
    }
}

async fn run(manager: &Manager, cluster: &Cluster, schedule: &Schedule) -> Run {
    let mut run = Run {
        due: cluster.backups.due,
        ..Run::default()
    };
    let work = async {
        match schedule.uses_destination() {
            true => save_in_destination(manager, cluster, schedule, &mut run).await,
            false => save_with_age(manager, cluster, schedule, &mut run).await,
        }
    };
    let done = timeout(RUN_LIMIT, work).await;
    match done.unwrap_or_else(|_| Err(too_slow(RUN_LIMIT))) {
        Ok(()) => tracing::info!(
            file = run.file,
            "the scheduled backup was stored and verified"
        ),
        Err(error) => {
            tracing::error!(error, "the scheduled backup failed");
            run.error = error;
        }
    }
    let host = manager.local(|view| view.node(manager.node()).map(|it| it.hostname().to_owned()));
    (run.at, run.host) = (Timestamp(unix_nanos()), host.unwrap_or_default());
    run
}

fn not_pruned(error: DestinationError) -> String {
    format!("it was stored, but older ones remain: {error}")
}

async fn save_with_age(
    manager: &Manager,
    cluster: &Cluster,
    schedule: &Schedule,
    run: &mut Run,
) -> Result<(), String> {
    let swarm = cluster.id.as_str();
    let name = backup::file_name(swarm, run.due.0 / NANOS_PER_SECOND);
    let (lock, client) = open(schedule)?;
    let client = client.patient();
    let archive = archive(manager, false).await.map_err(text)?;
    let stored = client.store(&name, lock, archive.bytes).await;
    stored.map_err(text)?;
    run.file = name;
    let pruned = client.prune(swarm, &run.file, schedule.keep as usize);
    pruned.await.map_err(not_pruned)
}

async fn save_in_destination(
    manager: &Manager,
    cluster: &Cluster,
    schedule: &Schedule,
    run: &mut Run,
) -> Result<(), String> {
    let destination = cluster.volume_backups.active_destination();
    let destination = destination.ok_or("there is no destination: run 'starling backup set'")?;
    let client = DestinationClient::at(&destination.location)
        .map_err(text)?
        .patient();
    let archive = archive(manager, false).await.map_err(text)?;
    // `swarm restore --at` goes by the name, so that has the state's own time, however late the run is. It must not
    // sort before the state of an earlier leader whose clock is a little ahead.
    let earlier = cluster.backups.last_run.as_ref().map(|last| last.at);
    let earlier = earlier.filter(|at| !at.is_future(archive.at));
    let seconds = archive.at.max(earlier.unwrap_or_default()).0 / NANOS_PER_SECOND;
    let (swarm, keys) = (cluster.id.as_str(), (destination, &schedule.state_key));
    let stored = client.store_state(keys, (swarm, seconds), archive.bytes);
    (run.file, run.specs) = (stored.await.map_err(text)?, archive.specs);
    let pruned = client.prune_states(swarm, seconds).await;
    pruned.map_err(not_pruned)
}

fn request(change: BackupChange) -> WriteRequest {
    WriteRequest {
        id: RequestId(u128::from_ne_bytes(random::bytes())),
        actor: Arc::new(Actor::root()),
        write: Write::Backup(change),
        retry_after: None,
    }
}

/// Retries until the run is recorded or no longer due, so that a failure to record does not repeat the backup.
async fn record(manager: &Manager, run: Run) {
    let due = Some(run.due);
    let request = request(BackupChange::Ran(run));
    while manager.local(|view| view.cluster().map(|it| it.backups.due)) == due {
        if let Err(error) = manager.write(request.clone()).await {
            tracing::warn!(%error, "cannot record the result of a scheduled backup");
            sleep(RECORD_RETRY).await;
        } else {
            return;
        }
    }
}
