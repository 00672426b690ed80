//! The audit record of a request. It is part of the request's proposal, so it is committed with the change or not at
//! all, and only once.

use super::{Planned, RequestContext, precondition};
use model::audit::{AuditRecord, FORMAT_WITH_AUDIT, OLDER_MANAGERS, object_name};
use model::backup::BackupChange;
use model::control::{Write, WriteRequest, Written};
use model::user::UserAction;
use model::{Change, NodeId, SecretOrConfigId, ServiceId};
use std::sync::Arc;
use store::Store;

/// The change that records `request`, unless no user made it or an older manager could not read it.
pub(super) fn record(context: &RequestContext<'_>, request: &WriteRequest) -> Option<Change> {
    if context.view.format() < FORMAT_WITH_AUDIT {
        return None;
    }
    let (action, object) = describe(context.view, &request.write)?;
    Some(Change::Audit(Arc::new(AuditRecord {
        at: context.now,
        user: request.actor.name.clone(),
        action,
        object: object_name(&object),
    })))
}

/// Decides [`Write::Record`], whose only change is its record.
pub(super) fn record_only(context: &RequestContext<'_>) -> Planned {
    if context.view.format() < FORMAT_WITH_AUDIT {
        return precondition(OLDER_MANAGERS);
    }
    Ok((Vec::new(), Written::Done))
}

/// The action, named as its route is, and the name of its object.
fn describe(view: &Store, write: &Write) -> Option<(String, String)> {
    let service = |id: &ServiceId| {
        let found = view.service(id);
        found.map_or_else(|| id.to_string(), |it| it.spec.name.clone())
    };
    let node = |id: &NodeId| {
        let found = view.node(id);
        found.map_or(id.as_str(), |it| it.hostname()).to_owned()
    };
    let secret_or_config = |id: &SecretOrConfigId| {
        let found = view.secret_or_config(id);
        found.map_or_else(|| id.to_string(), |it| it.spec.name.clone())
    };
    let (kind, verb, object) = match write {
        Write::Record { action, object } => return Some((action.clone(), object.clone())),
        Write::CreateService(spec) => ("service", "create", spec.name.clone()),
        Write::UpdateService { id, .. } => ("service", "update", service(id)),
        Write::RollbackService { id, .. } => ("service", "rollback", service(id)),
        Write::PromoteService { id, .. } => ("service", "promote", service(id)),
        Write::RemoveService(id) => ("service", "remove", service(id)),
        Write::RestartTasks(ids) => {
            let names = ids.iter().filter_map(|id| Some(view.task(id)?.name()));
            ("service", "restart", Vec::from_iter(names).join(","))
        }
        Write::Rebalance(ids) => {
            let names = Vec::from_iter(ids.iter().map(service));
            ("service", "rebalance", names.join(","))
        }
        Write::CreateSecretOrConfig { kind, spec } => (kind.name(), "create", spec.name.clone()),
        Write::UpdateSecretOrConfig { id, kind, .. } => {
            (kind.name(), "update", secret_or_config(id))
        }
        Write::RemoveSecretOrConfig { id, kind } => (kind.name(), "remove", secret_or_config(id)),
        Write::CreateNetwork(spec) => ("network", "create", spec.name.clone()),
        Write::RemoveNetwork(id) => {
            let name = view.network(id).map(|it| it.spec.name.clone());
            ("network", "remove", name.unwrap_or_default())
        }
        Write::UpdateNode { id, .. } => ("node", "update", node(id)),
        Write::RemoveNode { id, .. } => ("node", "remove", node(id)),
        Write::ClaimVolume { volume, .. } => ("volume", "claim", volume.clone()),
        Write::CreateToken { name, .. } => ("swarm", "create_token", name.clone()),
        Write::RemoveToken { name } => ("swarm", "remove_token", name.clone()),
        Write::ReleaseClaim(volume) | Write::ReleaseUnused { volume, .. } => {
            ("volume", "release_claim", volume.clone())
        }
        Write::MoveVolume { volume, .. } => ("volume", "move", volume.clone()),
        Write::CancelMove(volume) => ("volume", "cancel_move", volume.clone()),
        Write::UpdateCluster { .. } => ("swarm", "update", String::new()),
        Write::RotateCa { .. } => ("swarm", "rotate_ca", String::new()),
        Write::User(write) => {
            let verb = match write.action {
                UserAction::Create { .. } => "create",
                UserAction::Update { .. } => "update",
                UserAction::Renew { .. } => "renew",
                UserAction::Remove => "remove",
            };
            ("user", verb, write.name.clone())
        }
        Write::Backup(change) => {
            let verb = match change {
                BackupChange::SetSchedule(_) => "schedule_backup",
                BackupChange::RemoveSchedule => "remove_schedule",
                BackupChange::RunNow => "run_backup",
                BackupChange::Saved => "backup_saved",
                // The leader reports these itself, and a frequent schedule would displace root's records.
                BackupChange::Ran(_) => return None,
            };
            ("swarm", verb, String::new())
        }
    };
    Some((format!("{kind}.{verb}"), object))
}
