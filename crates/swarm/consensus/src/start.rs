//! Starting a member: its log, its state, its tasks.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use openraft::SnapshotPolicy;
use tokio::sync::{mpsc, watch};
use wire::raft as pb;

use crate::barrier;
use crate::compaction;
use crate::election;
use crate::inner::{Inner, Progress, REMOVED_MARK};
use crate::leader;
use crate::leader_contact::LeaderContact;
use crate::log_store::LogStore;
use crate::open::{self, Opened};
use crate::state_machine::Machine;
use crate::ticker::Ticker;
use crate::timeout_scale::TimeoutScale;
use crate::transport::network::Network;
use crate::transport::peer::Peers;
use crate::types::OpenRaft;
use crate::wal;
use crate::{Config, Connector, Halt, Leadership, StartError, StateMachine};

/// Maximum entries in one replication message. The log store limits their size.
const APPEND_ENTRIES: u64 = 1000;
/// Smallest segment: its header and some entries.
const MIN_SEGMENT_BYTES: u64 = 4 << 10;

/// Opens everything and starts the tasks.
pub(crate) async fn start(
    config: Config,
    machine: Arc<dyn StateMachine>,
    connector: Arc<dyn Connector>,
    sync: wal::Syncer,
) -> Result<Arc<Inner>, StartError> {
    check(&config)?;
    let engine = engine_config(&config)?;
    let ticker = Ticker::new(config.heartbeat)
        .map_err(|error| StartError::Engine(format!("cannot create a timer: {error}")))?;
    let opening = config.clone();
    let opened = isolation::plain::spawn_blocking(move || open::member(&opening, sync)).await;
    let opened = opened.map_err(|error| StartError::Engine(error.to_string()))??;
    let Opened {
        lock,
        wal,
        snapshots,
    } = opened;

    let mark = config.dir.join(REMOVED_MARK);
    let is_removed = disk::exists(&mark).map_err(|error| {
        StartError::Engine(format!("cannot examine {}: {error}", mark.display()))
    })?;
    let halted = is_removed.then_some(Halt::Removed);
    let owner = Arc::clone(&machine);
    let machine = Machine::open(machine, Arc::clone(&snapshots))
        .await
        .map_err(|error| StartError::Engine(error.to_string()))?;
    let applied_index = machine.applied_index();
    let peers = Arc::new(Peers::new(connector, config.max_entry_bytes));
    let (removed, removals) = mpsc::unbounded_channel();
    let network = Network {
        peers: Arc::clone(&peers),
        removed,
    };
    let id = config.me.raft_id;
    let raft = OpenRaft::new(
        id,
        Arc::new(engine),
        network,
        LogStore::new(wal.clone()),
        machine,
    )
    .await
    .map_err(|fatal| StartError::Engine(wal.failure().unwrap_or_else(|| fatal.to_string())))?;

    let (read_waiters, waiting) = mpsc::unbounded_channel();
    let compaction = watch::Sender::new(config.compaction);
    let inner = Arc::new(Inner {
        timeout_scale: TimeoutScale::new(config.election_min, Instant::now()),
        config,
        raft,
        wal,
        machine: owner,
        snapshots,
        snapshot_lock: tokio::sync::Mutex::default(),
        peers,
        compaction,
        key_replaced: tokio::sync::Notify::new(),
        leader_contact: LeaderContact::new(),
        applied_index,
        leadership: watch::Sender::new(Leadership {
            halted,
            ..Leadership::default()
        }),
        common_format: watch::Sender::default(),
        known_members: watch::Sender::default(),
        progress: Mutex::new(Progress::Made(Instant::now())),
        steady: watch::Sender::default(),
        closing: watch::Sender::new(false),
        stepping_down: false.into(),
        membership_lock: tokio::sync::Mutex::default(),
        read_waiters,
        tasks: Mutex::default(),
        lock: Mutex::new(Some(lock)),
    });
    let tasks = vec![
        isolation::plain::spawn(leader::observe(Arc::clone(&inner))),
        isolation::plain::spawn(crate::heartbeat::serve(Arc::clone(&inner), ticker)),
        isolation::plain::spawn(election::campaign(Arc::clone(&inner))),
        isolation::plain::spawn(election::watch_leader(Arc::clone(&inner))),
        isolation::plain::spawn(compaction::serve(Arc::clone(&inner))),
        isolation::plain::spawn(crate::rekey::serve(Arc::clone(&inner))),
        isolation::plain::spawn(barrier::serve(Arc::clone(&inner), waiting)),
        isolation::plain::spawn(receive_removals(Arc::clone(&inner), removals)),
    ];
    *isolation::lock(&inner.tasks) = tasks;
    Ok(inner)
}

/// Aborts the tasks that [`start`] spawned.
pub(crate) fn abort_tasks(inner: &Inner) {
    for task in isolation::lock(&inner.tasks).drain(..) {
        task.abort();
    }
}

fn check(config: &Config) -> Result<(), StartError> {
    let wrong = |text: &str| Err(StartError::Config(text.to_owned()));
    if config.heartbeat.as_millis() == 0 || config.heartbeat * 2 > config.election_min {
        return wrong(
            "the minimum election timeout must be at least two heartbeats, and a heartbeat at least 1 ms",
        );
    }
    if config.election_min >= config.election_max {
        return wrong("the maximum election timeout must be greater than the minimum");
    }
    if config.segment_bytes < MIN_SEGMENT_BYTES {
        return wrong("a segment of the log must have at least 4 KiB");
    }
    Ok(())
}

/// Configures openraft's timing: the lease and the timeouts of single calls. Its election timer is off
/// ([`election`](crate::election)), so its random timeout is unused, but it still requires a range.
fn engine_config(config: &Config) -> Result<openraft::Config, StartError> {
    let lease = u64::try_from(config.election_min.as_millis()).unwrap_or(u64::MAX);
    let heartbeat = u64::try_from(config.heartbeat.as_millis()).unwrap_or(u64::MAX);
    openraft::Config {
        cluster_name: "starling".to_owned(),
        heartbeat_interval: heartbeat,
        election_timeout_min: lease - 1,
        election_timeout_max: lease,
        max_payload_entries: APPEND_ENTRIES,
        // `compaction` handles both.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_elect: false,
        // Our own heartbeats suffice, and `heartbeat` triggers openraft's when they are needed.
        enable_heartbeat: false,
        ..openraft::Config::default()
    }
    .validate()
    .map_err(|error| StartError::Config(error.to_string()))
}

async fn receive_removals(
    inner: Arc<Inner>,
    mut removals: mpsc::UnboundedReceiver<pb::StoredMembership>,
) {
    while let Some(membership) = removals.recv().await {
        inner.note_removed(membership);
    }
}
