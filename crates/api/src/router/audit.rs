//! Records requests, by their route.
//!
//! The host's log gets each request that does more than read, before it starts, and each refusal. The leader records
//! the changes of the cluster itself, so only access to tasks and to the cluster's keys is sent to it from here.

use super::Call;
use super::route::{Action, Resource, Route};
use crate::events::{AUDIT, event};
use crate::host_audit::FORWARD;
use crate::routes::node_engine::Target;
use crate::routes::port_forward;
use crate::{Api, ApiError, Peer};
use api_types::audit::AuditRecord;
use api_types::{StringMap, Timestamp};
use http::{HeaderValue, Method, StatusCode, Uri};
use model::NodeId;
use model::audit::object_name;
use model::control::{Query, TaskSelector, Write};
use std::time::Duration;

/// The header in which a manager tells a node for whom it forwards a request.
const USER_HEADER: &str = "starling-user";
/// The owner of the records of forwarded requests, and their user if the manager names none. No user can have
/// this name.
const MANAGER: &str = "(manager)";
/// The user of requests at a monitor socket.
const MONITOR: &str = "(monitor)";
/// How long a request that needs no quorum waits for its replicated record. This is longer than an election.
const CLUSTER_WAIT: Duration = Duration::from_secs(2);
/// Reads that reveal the cluster's keys.
const KEY_READS: [&str; 2] = ["swarm.unlock_key", "swarm.backup"];
/// Requests that reach the processes or the files of a container.
const CONTAINER_ACCESS: [&str; 8] = [
    "task.attach",
    FORWARD,
    "container.exec",
    "container.attach",
    "container.attach_ws",
    "container.copy_in",
    "container.copy_out",
    "container.export",
];
/// Requests that read or replace the files of a volume. Their handlers may forward them to the volume's node.
const VOLUME_ACCESS: [&str; 9] = [
    "volume.import_directory",
    "volume.restore_path",
    "volume.put_path",
    "volume.list_backup_files",
    "volume.read_backup_file",
    "volume.export",
    "volume.import",
    "volume.reinstate",
    "volume.restore",
];
/// Requests that only accompany a recorded one.
const ACCOMPANYING: [&str; 6] = [
    "task.resize",
    "container.resize",
    "exec.resize",
    "build.session",
    "build.control",
    "build.bridge",
];
/// The query parameters that name the object of a route without a path parameter. None of them can hold a secret.
const NAMING: [&str; 5] = ["name", "fromImage", "t", "container", "repo"];

/// A request, as the audit logs see it.
pub(super) struct Audited {
    api: Api,
    user: String,
    is_from_manager: bool,
    /// For a forwarded request, its route on the other node.
    route: &'static Route,
    object: String,
    is_forwarded: bool,
}

impl Audited {
    /// Describes a request whose caller has been identified.
    pub(super) fn new(call: &Call, route: &'static Route, parameter: &str) -> Audited {
        let target = Target::of(&call.uri).filter(|_| route.action == Action::Forward);
        let (route, parameter) = match &target {
            Some(target) => super::resolve(call.peer, call.method.as_str(), &target.uri),
            None => (route, parameter.to_owned()),
        };
        let is_from_manager = matches!(call.peer, Peer::Manager { .. });
        let named = call.headers.get(USER_HEADER);
        let user = match call.peer {
            Peer::Manager { .. } => named.and_then(|it| it.to_str().ok()).unwrap_or(MANAGER),
            Peer::Monitor => MONITOR,
            Peer::Client | Peer::User => call.api.actor.name.as_str(),
        };
        let mut names =
            std::iter::once(parameter.as_str()).chain(NAMING.map(|it| call.query.get(it)));
        Audited {
            api: call.api.clone(),
            user: object_name(user),
            is_from_manager,
            route,
            object: names.find(|it| !it.is_empty()).unwrap_or_default().into(),
            is_forwarded: target.is_some(),
        }
    }

    /// Records a request that is about to be handled.
    pub(super) async fn admitted(&self, call: &mut Call) {
        let reaches_volume = VOLUME_ACCESS.contains(&self.route.name);
        if self.is_forwarded || reaches_volume {
            let user = HeaderValue::from_str(&self.user);
            let user = user.unwrap_or(HeaderValue::from_static(MANAGER));
            call.headers.insert(USER_HEADER, user);
        }
        let name = self.route.name;
        let reads_keys = KEY_READS.contains(&name);
        let reaches_container = CONTAINER_ACCESS.contains(&name);
        let acts = self.route.action != Action::Read && !ACCOMPANYING.contains(&name);
        if !(acts || reads_keys || reaches_container || reaches_volume) {
            return;
        }
        let container = self.local_container();
        let object = container.as_ref().map_or(&self.object, |(name, _)| name);
        self.record_here(object, false).await;
        // A request from a manager is in the cluster's log already.
        let is_task = container.as_ref().is_some_and(|(_, is_task)| *is_task);
        if !self.is_from_manager && (reads_keys || reaches_volume || (reaches_container && is_task))
        {
            // This must also work on a worker, and without a quorum.
            let recorded = record_in_cluster(&self.api, name, object);
            let _ = tokio::time::timeout(CLUSTER_WAIT, recorded).await;
        }
    }

    /// Records the request as refused, if it failed for lack of rights. The reason is omitted: it may quote a spec.
    pub(super) async fn ended<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        if matches!(&result, Err(error) if error.status == StatusCode::FORBIDDEN) {
            self.record_here(&self.object, true).await;
        }
        result
    }

    /// The name of the request's container on this host, and whether it belongs to a task.
    fn local_container(&self) -> Option<(String, bool)> {
        let engine = self.api.engine.as_ref().filter(|_| !self.is_forwarded)?;
        let id = match self.route.resource {
            Resource::Container if self.route.path.contains("{id") => self.object.clone(),
            Resource::Exec => engine.inspect_exec(&self.object).ok()?.container,
            _ => return None,
        };
        let record = engine.inspect(&id).ok()?.record;
        Some((record.config.name.clone(), record.config.managed))
    }

    async fn record_here(&self, object: &str, refused: bool) {
        // One owner for all forwarded requests, so that a manager cannot displace files by inventing users.
        let owner = match self.is_from_manager {
            true => MANAGER,
            false => self.user.as_str(),
        };
        record_on_host(
            &self.api,
            owner,
            &self.user,
            self.route.name,
            object,
            refused,
        )
        .await;
    }
}

/// Adds a record to the files of `owner` in the host's log, and publishes it.
pub(crate) async fn record_on_host(
    api: &Api,
    owner: &str,
    user: &str,
    action: &str,
    object: &str,
    refused: bool,
) {
    let now = api.host.now();
    let record = AuditRecord {
        time: Timestamp::from_unix_nanos(now),
        user: user.into(),
        action: action.into(),
        object: object_name(object),
        refused,
    };
    api.audit.append(owner, &record).await;
    let mut attributes = StringMap::from([("user".into(), record.user)]);
    attributes.extend(refused.then(|| ("refused".into(), "true".into())));
    api.events.publish(event(
        AUDIT,
        action,
        &record.object,
        attributes,
        "local",
        now,
    ));
}

/// Adds an admitted request for `uri` on `node` to the cluster's log, if it reaches into a container.
///
/// # Errors
/// If the record cannot be committed. The request needs a leader in any case.
pub(crate) async fn forwarded(
    api: &Api,
    node: &NodeId,
    method: &Method,
    uri: &Uri,
) -> Result<(), ApiError> {
    let (route, id) = super::resolve(Peer::Client, method.as_str(), uri);
    if !CONTAINER_ACCESS.contains(&route.name) {
        return Ok(());
    }
    let on_node = Query::Tasks(TaskSelector::Nodes(vec![node.clone()]));
    let tasks = api.swarm.query(on_node).await?.tasks;
    let mut tasks = tasks.iter().map(|found| &found.task);
    let task = tasks.find(|task| {
        task.id.as_str() == id || task.status.container.as_ref().is_some_and(|it| it.id == id)
    });
    let object = task.map_or(id, |task| task.name());
    let Some(port) = port_forward::port_of(uri).filter(|_| route.name == FORWARD) else {
        return record_in_cluster(api, route.name, &object).await;
    };
    let object = object_name(&format!("{object}:{port}"));
    let record = record_in_cluster(api, FORWARD, &object);
    let key = (api.actor.name.as_str(), object.as_str());
    api.audit.record_forward(key, record).await
}

async fn record_in_cluster(api: &Api, action: &str, object: &str) -> Result<(), ApiError> {
    let (action, object) = (action.into(), object_name(object));
    api.write(Write::Record { action, object }).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::table::ROUTES;

    #[test]
    fn the_lists_name_routes() {
        for name in CONTAINER_ACCESS
            .iter()
            .chain(&ACCOMPANYING)
            .chain(&KEY_READS)
            .chain(&VOLUME_ACCESS)
        {
            assert!(ROUTES.iter().any(|route| route.name == *name), "{name}");
        }
    }
}
