//! `/swarm/backup` and `/swarm/restore`. Archives pass unencrypted, so that no key that opens a backup reaches a daemon.

use super::swarm::{availability, cluster};
use super::volume_backups::location;
use super::volume_backups::restore::until;
use crate::backend::Restore;
use crate::body::{self, Body, json, read_json};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::backup as types;
use futures_util::{StreamExt, stream};
use http::{Response, StatusCode};
use model::backup::{BackupChange, S3Access, Schedule};
use model::control::{FoundNode, Query, Selector, Write};
use model::volume::backup::Location;
use model::{Cluster, Timestamp};
use std::time::Duration;

/// The largest archive that is accepted: several times the limit of a cluster's state.
const MAX_ARCHIVE_BYTES: usize = 2 << 30;
/// The most bytes in the description of a destination. Most of them are the CA certificates of an S3 server.
const MAX_DESTINATION_BYTES: usize = 1 << 20;
/// The shortest time between two backups. Their names have the time in whole seconds, and a run takes up to a few seconds.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// The most recipients of a schedule. Each takes space in the header of every backup, and in the cluster object.
const MAX_RECIPIENTS: usize = 32;
/// The default time that a recovery waits for its nodes. They return within seconds unless something must be repaired.
const NODE_WAIT: Duration = Duration::from_secs(120);

/// Route `swarm.backup`: Returns an unencrypted backup of the swarm's state.
/// - Query `stale` (`bool`): Uses this manager's copy of the state, which needs no quorum and may be outdated.
/// - Response 200 (`application/octet-stream`)
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let archive = call.api.swarm.backup(call.query.boolean("stale")?).await?;
    let chunks = stream::iter([Ok(archive.into())]);
    Ok(body::stream("application/octet-stream", chunks))
}

/// Route `swarm.backup_saved`: Records that a client has stored a backup.
/// - Response 204
///
/// Route `swarm.remove_schedule`: Removes the schedule of backups.
/// - Response 204
///
/// Route `swarm.run_backup`: Starts a scheduled backup now.
/// - Response 204
pub(crate) async fn change(call: Call, change: BackupChange) -> Result<Response<Body>, ApiError> {
    call.api.write(Write::Backup(change)).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `swarm.schedule_backup`: Sets the schedule of backups.
/// - Body (`backup::Schedule`)
/// - Response 204
pub(crate) async fn set_schedule(call: Call) -> Result<Response<Body>, ApiError> {
    let asked: types::Schedule = read_json(&call.headers, call.body).await?;
    let every = interval(asked.every)?;
    if asked.keep == 0 {
        return Err(ApiError::bad_request("--keep must be at least 1"));
    }
    if asked.recipients.len() > MAX_RECIPIENTS {
        let text = format!("a schedule can have at most {MAX_RECIPIENTS} recipients");
        return Err(ApiError::bad_request(text));
    }
    let schedule = Schedule {
        every,
        keep: asked.keep,
        recipients: asked.recipients,
        destination: asked.destination,
        s3: asked.s3.map(s3_access),
        ..Schedule::default()
    };
    call.api.swarm.check_schedule(&schedule).await?;
    let change = BackupChange::SetSchedule(Box::new(schedule));
    call.api.write(Write::Backup(change)).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// The time between two backups, from its nanoseconds.
pub(super) fn interval(nanos: i64) -> Result<Duration, ApiError> {
    let every = Duration::from_nanos(u64::try_from(nanos).unwrap_or(0));
    if every < MIN_INTERVAL {
        let text = format!("--every must be at least {}s", MIN_INTERVAL.as_secs());
        return Err(ApiError::bad_request(text));
    }
    Ok(every)
}

pub(super) fn s3_access(s3: types::S3) -> S3Access {
    S3Access {
        endpoint: s3.endpoint,
        region: s3.region,
        ca_pem: s3.ca_cert,
        access_key: s3.access_key,
        secret_key: s3.secret_key.0,
    }
}

/// The settings of an S3 server as clients see them, without the credentials.
pub(super) fn s3_shown(s3: &S3Access) -> types::S3 {
    types::S3 {
        endpoint: s3.endpoint.clone(),
        region: s3.region.clone(),
        ca_cert: s3.ca_pem.clone(),
        ..types::S3::default()
    }
}

/// Route `swarm.backup_schedule`: Returns the schedule of backups and its progress.
/// - Response 200 (`backup::ScheduleStatus`)
pub(crate) async fn schedule(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = cluster(&call.api).await?;
    let backups = &cluster.backups;
    let time = |at: Timestamp| api_types::Timestamp::from_unix_nanos(at.0);
    let is_active = backups.schedule.as_ref().is_some_and(|it| !it.paused);
    let destination = cluster
        .volume_backups
        .destination
        .as_ref()
        .filter(|_| backups.use_destination());
    let shared = destination.map(|destination| &destination.location);
    Ok(json(&types::ScheduleStatus {
        schedule: backups.schedule.as_ref().map(|schedule| types::Schedule {
            every: i64::try_from(schedule.every.as_nanos()).unwrap_or(i64::MAX),
            keep: schedule.keep,
            recipients: schedule.recipients.clone(),
            destination: shared
                .map_or(&schedule.destination, |it| &it.destination)
                .clone(),
            s3: shared
                .map_or(&schedule.s3, |it| &it.s3)
                .as_ref()
                .map(s3_shown),
        }),
        next_run: is_active.then(|| time(backups.next_run())),
        running_since: (backups.running_since(Timestamp(call.api.host.now()))).map(time),
        last_run: backups.last_run.as_ref().map(|run| types::Run {
            due: time(run.due),
            ended_at: time(run.at),
            host: run.host.clone(),
            file: run.file.clone(),
            error: run.error.clone(),
        }),
        last_good: backups.last_good.map(time),
        predates_root: backups.predates_root,
        uses_target: backups.use_destination(),
    }))
}

/// Route `swarm.restore`: Makes this host the manager of the swarm in an unencrypted backup.
/// - Query `listenAddr` (`Required<String>`): As in `POST /swarm/init`, such as `0.0.0.0:2377`.
/// - Query `advertiseAddr` (`String`): As in `POST /swarm/init`.
/// - Query `dataPathAddr` (`String`): As in `POST /swarm/init`.
/// - Query `availability` (`String`): `active`, `pause` or `drain`.
/// - Query `clone` (`bool`): Creates a new swarm from the backup instead of recovering the old one.
/// - Query `nodeWait` (`u64`): Seconds that a recovery waits for its nodes; 120 by default.
/// - Query `hostsLost` (`bool`): Waits for no node, loads the pinned images from their backups, and holds each claimed volume's tasks until it is restored. If this host has restored the swarm already, returns what is left.
/// - Query `at` (`String`): Chooses each volume's newest backup at or before this time, instead of the newest of all.
/// - Query `withTarget` (`bool`): The body begins with a line of JSON as for `POST /volume-backups/target`, without the passphrase. It says where the backup was found, and replaces the swarm's destination if it is a copy of that, or if the saved credentials fail.
/// - Query `dryRun` (`bool`): Changes nothing.
/// - Body (`application/octet-stream`)
/// - Response 200 (`backup::Restored`)
pub(crate) async fn restore(call: Call) -> Result<Response<Body>, ApiError> {
    let query = &call.query;
    let node_wait = query.number("nodeWait")?;
    let at = Some(query.get("at")).filter(|at| !at.is_empty());
    let with_destination = query.boolean("withTarget")?;
    let mut request = Restore {
        archive: Vec::new(),
        clone: query.boolean("clone")?,
        dry_run: query.boolean("dryRun")?,
        listen_addr: query.get("listenAddr").into(),
        advertise_addr: query.get("advertiseAddr").into(),
        data_path_addr: query.get("dataPathAddr").into(),
        availability: availability(query.get("availability"))?,
        node_wait: node_wait.map_or(NODE_WAIT, Duration::from_secs),
        hosts_lost: query.boolean("hostsLost")?,
        until: at.map(|at| until(&call.api, at)).transpose()?,
        found_at: None,
    };
    if request.listen_addr.is_empty() {
        let text = "listenAddr must be given, such as 0.0.0.0:2377";
        return Err(ApiError::bad_request(text));
    }
    let mut chunks = std::pin::pin!(body::incoming(call.body));
    while let Some(chunk) = chunks.next().await {
        let unread = |error| ApiError::bad_request(format!("cannot read the backup: {error}"));
        request.archive.extend_from_slice(&chunk.map_err(unread)?);
        if request.archive.len() > MAX_ARCHIVE_BYTES {
            let text = "the body is too large to be a backup of a swarm";
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
    }
    if with_destination {
        request.found_at = Some(take_location(&mut request.archive)?);
    }
    let action = match request.clone {
        true => "swarm.clone".into(),
        false => "swarm.restore".into(),
    };
    let restored = call.api.swarm.restore(request).await?;
    if !restored.node_id.is_empty() && !restored.continued {
        let object = restored.cluster_id.clone();
        // The swarm is restored in any case, and the host's own log has the request.
        if let Err(error) = call.api.write(Write::Record { action, object }).await {
            tracing::warn!(%error, "the audit log lacks the restore");
        }
    }
    Ok(json(&restored))
}

/// Takes the destination from the first line of the body. It is sent there instead of in the query, because it has credentials.
fn take_location(body: &mut Vec<u8>) -> Result<Location, ApiError> {
    let end = body
        .iter()
        .take(MAX_DESTINATION_BYTES)
        .position(|byte| *byte == b'\n');
    let line = Vec::from_iter(body.drain(..end.map_or(0, |end| end + 1)));
    let wrong =
        |_| ApiError::bad_request("the body does not begin with a destination's line of JSON");
    api_types::from_json(&line).map(location).map_err(wrong)
}

/// Route `swarm.restore_status`: Returns what is left of a restore.
/// - Response 200 (`backup::RestoreStatus`)
pub(crate) async fn restore_status(call: Call) -> Result<Response<Body>, ApiError> {
    let (cluster, nodes) = state(&call.api).await?;
    Ok(json(&status(&cluster, &nodes)))
}

async fn state(api: &Api) -> Result<(std::sync::Arc<Cluster>, Vec<FoundNode>), ApiError> {
    let nodes = api.swarm.query(Query::Nodes(Selector::All)).await?.nodes;
    Ok((cluster(api).await?, nodes))
}

fn status(cluster: &Cluster, nodes: &[FoundNode]) -> types::RestoreStatus {
    let Some(recovery) = &cluster.backups.recovery else {
        return types::RestoreStatus::default();
    };
    let nodes = Vec::from_iter(nodes.iter().map(|found| &*found.node));
    let absent = nodes.iter().filter(|it| recovery.unheard.contains(&it.id));
    types::RestoreStatus {
        awaited: problems::awaited(recovery, &nodes),
        absent: (absent.map(|it| (it.id.to_string(), it.hostname().into()))).collect(),
        frozen: recovery.frozen.values().cloned().collect(),
    }
}
