//! Changes.

use crate::DecodeError;
use crate::convert::enums::Enumeration;
use crate::convert::{each, maybe};
use crate::error::need;
use crate::pb::log::{self as pb, change::Change as Kind};
use model::cluster::JoinSecret;
use model::{Change, NewTask, Timestamp};
use std::sync::Arc;

impl From<&Change> for pb::Change {
    fn from(change: &Change) -> Self {
        pb::Change {
            change: Some(write(change)),
        }
    }
}

/// Encodes a change. The match is exhaustive, so a new kind of change does not compile until it is added here.
fn write(change: &Change) -> Kind {
    match change {
        Change::CreateCluster(cluster) => Kind::CreateCluster(Box::new(cluster.as_ref().into())),
        Change::UpdateCluster {
            if_version,
            spec,
            worker_token,
            manager_token,
        } => Kind::UpdateCluster(Box::new(pb::UpdateCluster {
            if_version: *if_version,
            spec: Some(spec.into()),
            worker_token: worker_token.as_ref().map(|t| t.0.clone()),
            manager_token: manager_token.as_ref().map(|t| t.0.clone()),
        })),
        Change::SetTokens { if_version, tokens } => Kind::SetTokens(pb::SetTokens {
            if_version: *if_version,
            tokens: tokens.iter().map(Into::into).collect(),
        }),
        Change::SetUsers { if_version, users } => Kind::Users(pb::SetUsers {
            if_version: *if_version,
            users: Some(users.as_ref().into()),
        }),
        Change::Backup(change) => Kind::Backup(Box::new(change.into())),
        Change::Recovery(change) => Kind::Recovery(Box::new(change.into())),
        Change::CreateService { id, spec } => Kind::CreateService(Box::new(pb::CreateService {
            id: id.as_str().into(),
            spec: Some(spec.as_ref().into()),
        })),
        Change::UpdateService {
            id,
            if_version,
            spec,
            cause,
            status,
        } => Kind::UpdateService(Box::new(pb::UpdateService {
            id: id.as_str().into(),
            if_version: *if_version,
            spec: Some(spec.as_ref().into()),
            cause: Some((*cause).into()),
            status: status.as_ref().map(Into::into),
        })),
        Change::SetUpdateStatus {
            id,
            if_spec_version,
            status,
        } => Kind::SetUpdateStatus(pb::SetUpdateStatus {
            id: id.as_str().into(),
            if_spec_version: *if_spec_version,
            status: status.as_ref().map(Into::into),
        }),
        Change::PromoteService { id, if_version } => Kind::PromoteService(pb::PromoteService {
            id: id.as_str().into(),
            if_version: *if_version,
        }),
        Change::ReleaseService {
            id,
            if_spec_version,
        } => Kind::ReleaseService(pb::ReleaseService {
            id: id.as_str().into(),
            if_spec_version: *if_spec_version,
        }),
        Change::SetScheduleStatus {
            id,
            if_spec_version,
            status,
            starts_run,
        } => Kind::SetScheduleStatus(pb::SetScheduleStatus {
            id: id.as_str().into(),
            if_spec_version: *if_spec_version,
            status: Some((*status).into()),
            starts_run: *starts_run,
        }),
        Change::SetEndpoint {
            id,
            if_spec_version,
            endpoint,
        } => Kind::SetEndpoint(pb::SetEndpoint {
            id: id.as_str().into(),
            if_spec_version: *if_spec_version,
            endpoint: Some(endpoint.into()),
        }),
        Change::RemoveService { id } => Kind::RemoveService(id.as_str().into()),
        Change::CreateTask(task) => Kind::CreateTask(task.into()),
        Change::SetDesired { id, desired } => Kind::SetDesired(pb::SetDesired {
            id: id.as_str().into(),
            desired: desired.to_wire(),
        }),
        Change::SetReplace { id, reason } => Kind::SetReplace(pb::SetReplace {
            id: id.as_str().into(),
            reason: reason.map(Enumeration::to_wire),
        }),
        Change::AttachTask {
            id,
            attachments,
            status,
        } => Kind::AttachTask(pb::AttachTask {
            id: id.as_str().into(),
            attachments: attachments.iter().map(Into::into).collect(),
            status: Some(status.into()),
        }),
        Change::AssignTask {
            id,
            node,
            generic,
            status,
        } => Kind::AssignTask(pb::AssignTask {
            id: id.as_str().into(),
            node: node.as_str().into(),
            status: Some(status.into()),
            generic: generic.iter().map(Into::into).collect(),
        }),
        Change::SetTaskStatus { id, status } => Kind::SetTaskStatus(pb::SetTaskStatus {
            id: id.as_str().into(),
            status: Some(status.into()),
        }),
        Change::SetFailureCounted { id } => Kind::SetFailureCounted(id.as_str().into()),
        Change::RemoveTask { id } => Kind::RemoveTask(id.as_str().into()),
        Change::CreateNode(node) => Kind::CreateNode(Box::new(node.as_ref().into())),
        Change::UpdateNodeSpec {
            id,
            if_version,
            spec,
        } => Kind::UpdateNodeSpec(pb::UpdateNodeSpec {
            id: id.as_str().into(),
            if_version: *if_version,
            spec: Some(spec.into()),
        }),
        Change::SetNodeDescription { id, description } => {
            Kind::SetNodeDescription(Box::new(pb::SetNodeDescription {
                id: id.as_str().into(),
                description: Some(description.as_ref().into()),
            }))
        }
        Change::SetNodeStatus { id, status } => Kind::SetNodeStatus(pb::SetNodeStatus {
            id: id.as_str().into(),
            status: Some(status.into()),
        }),
        Change::SetTrust { trust, ca, secrets } => Kind::SetTrust(Box::new(pb::SetTrust {
            trust: Some(trust.as_ref().into()),
            ca: ca.as_ref().map(Into::into),
            secrets: secrets.as_deref().map(Into::into),
        })),
        Change::SetNodeCertificate { id, record } => {
            Kind::SetNodeCertificate(pb::SetNodeCertificate {
                id: id.as_str().into(),
                record: Some(record.into()),
            })
        }
        Change::SetNodeRole { id, role } => Kind::SetNodeRole(pb::SetNodeRole {
            id: id.as_str().into(),
            role: role.to_wire(),
        }),
        Change::SetNodeManager { id, manager } => Kind::SetNodeManager(pb::SetNodeManager {
            id: id.as_str().into(),
            manager: manager.as_ref().map(Into::into),
        }),
        Change::RemoveNode { id } => Kind::RemoveNode(id.as_str().into()),
        Change::CreateSecretOrConfig(secret_or_config) => {
            Kind::CreateSecretOrConfig(secret_or_config.as_ref().into())
        }
        Change::UpdateSecretOrConfig {
            id,
            if_version,
            labels,
        } => Kind::UpdateSecretOrConfig(pb::UpdateSecretOrConfig {
            id: id.as_str().into(),
            if_version: *if_version,
            labels: labels.clone(),
        }),
        Change::RemoveSecretOrConfig { id } => Kind::RemoveSecretOrConfig(id.as_str().into()),
        Change::CreateNetwork(network) => Kind::CreateNetwork(Box::new(network.as_ref().into())),
        Change::SetNetworkHosts { id, hosts } => Kind::SetNetworkHosts(pb::SetNetworkHosts {
            id: id.as_str().into(),
            hosts: hosts.iter().map(Into::into).collect(),
        }),
        Change::PutStandaloneContainer {
            network,
            standalone_container,
        } => Kind::PutStandaloneContainer(pb::PutStandaloneContainer {
            network: network.as_str().into(),
            standalone_container: Some(standalone_container.as_ref().into()),
        }),
        Change::RemoveStandaloneContainer { network, container } => {
            Kind::RemoveStandaloneContainer(pb::RemoveStandaloneContainer {
                network: network.as_str().into(),
                container: container.clone(),
            })
        }
        Change::RemoveNetwork { id } => Kind::RemoveNetwork(id.as_str().into()),
        Change::SetStopDelayed { id, at } => Kind::SetStopDelayed(pb::SetStopDelayed {
            id: id.as_str().into(),
            at: at.map(|at| at.0),
        }),
        Change::SetPredecessor { id, predecessor } => Kind::SetPredecessor(pb::SetPredecessor {
            id: id.as_str().into(),
            predecessor: predecessor.as_str().into(),
        }),
        Change::CreateClaim(claim) => Kind::CreateClaim(Box::new(claim.as_ref().into())),
        Change::Audit(record) => Kind::Audit(record.as_ref().into()),
        Change::MarkClaim { volume, task } => Kind::MarkClaim(pb::MarkClaim {
            volume: volume.clone(),
            task: task.as_str().into(),
        }),
        Change::SetNodeCopies { id, copies } => Kind::SetNodeCopies(pb::SetNodeCopies {
            id: id.as_str().into(),
            copies: Some(copies.into()),
        }),
        Change::SettleCopies { volume, copies } => Kind::SettleCopies(pb::SettleCopies {
            volume: volume.clone(),
            copies: Vec::from_iter(copies.iter().map(|(node, name)| pb::SettledCopy {
                node: node.as_str().into(),
                name: name.clone(),
            })),
        }),
        Change::RemoveClaim { volume } => Kind::RemoveClaim(volume.clone()),
        Change::Move(change) => Kind::VolumeMove(Box::new(change.into())),
        Change::RaiseFormat { format } => Kind::RaiseFormat(*format),
    }
}

impl TryFrom<pb::Change> for Change {
    type Error = DecodeError;
    fn try_from(change: pb::Change) -> Result<Self, DecodeError> {
        match need("a change (or it is unknown)", change.change)? {
            Kind::CreateCluster(cluster) => {
                Ok(Change::CreateCluster(Box::new((*cluster).try_into()?)))
            }
            Kind::UpdateCluster(update) => Ok(Change::UpdateCluster {
                if_version: update.if_version,
                spec: need("the spec of the cluster", update.spec)?.try_into()?,
                worker_token: update.worker_token.map(JoinSecret),
                manager_token: update.manager_token.map(JoinSecret),
            }),
            Kind::SetTokens(set) => Ok(Change::SetTokens {
                if_version: set.if_version,
                tokens: each(set.tokens)?,
            }),
            Kind::Users(set) => Ok(Change::SetUsers {
                if_version: set.if_version,
                users: Box::new(need("the users", set.users)?.try_into()?),
            }),
            Kind::Backup(change) => Ok(Change::Backup((*change).try_into()?)),
            Kind::Recovery(change) => Ok(Change::Recovery((*change).try_into()?)),
            Kind::CreateService(create) => Ok(Change::CreateService {
                id: create.id.into(),
                spec: Arc::new(need("the spec of a service", create.spec)?.try_into()?),
            }),
            Kind::UpdateService(update) => Ok(Change::UpdateService {
                id: update.id.into(),
                if_version: update.if_version,
                spec: Arc::new(need("the spec of a service", update.spec)?.try_into()?),
                cause: need("the cause of an update", update.cause)?.try_into()?,
                status: maybe(update.status)?,
            }),
            Kind::SetUpdateStatus(set) => Ok(Change::SetUpdateStatus {
                id: set.id.into(),
                if_spec_version: set.if_spec_version,
                status: maybe(set.status)?,
            }),
            Kind::PromoteService(promote) => Ok(Change::PromoteService {
                id: promote.id.into(),
                if_version: promote.if_version,
            }),
            Kind::ReleaseService(release) => Ok(Change::ReleaseService {
                id: release.id.into(),
                if_spec_version: release.if_spec_version,
            }),
            Kind::SetScheduleStatus(set) => Ok(Change::SetScheduleStatus {
                id: set.id.into(),
                if_spec_version: set.if_spec_version,
                status: need("the status of a schedule", set.status)?.try_into()?,
                starts_run: set.starts_run,
            }),
            Kind::SetEndpoint(set) => Ok(Change::SetEndpoint {
                id: set.id.into(),
                if_spec_version: set.if_spec_version,
                endpoint: need("the endpoint of a service", set.endpoint)?.try_into()?,
            }),
            Kind::RemoveService(id) => Ok(Change::RemoveService { id: id.into() }),
            Kind::CreateTask(task) => Ok(Change::CreateTask(task.try_into()?)),
            Kind::SetDesired(set) => Ok(Change::SetDesired {
                id: set.id.into(),
                desired: Enumeration::from_wire(set.desired)?,
            }),
            Kind::SetReplace(set) => Ok(Change::SetReplace {
                id: set.id.into(),
                reason: set.reason.map(Enumeration::from_wire).transpose()?,
            }),
            Kind::AttachTask(attach) => Ok(Change::AttachTask {
                id: attach.id.into(),
                attachments: each(attach.attachments)?,
                status: need("the status of a task", attach.status)?.try_into()?,
            }),
            Kind::AssignTask(assign) => Ok(Change::AssignTask {
                id: assign.id.into(),
                node: assign.node.into(),
                generic: each(assign.generic)?,
                status: need("the status of a task", assign.status)?.try_into()?,
            }),
            Kind::SetTaskStatus(set) => Ok(Change::SetTaskStatus {
                id: set.id.into(),
                status: need("the status of a task", set.status)?.try_into()?,
            }),
            Kind::SetFailureCounted(id) => Ok(Change::SetFailureCounted { id: id.into() }),
            Kind::RemoveTask(id) => Ok(Change::RemoveTask { id: id.into() }),
            Kind::CreateNode(node) => Ok(Change::CreateNode(Box::new((*node).try_into()?))),
            Kind::UpdateNodeSpec(update) => Ok(Change::UpdateNodeSpec {
                id: update.id.into(),
                if_version: update.if_version,
                spec: need("the spec of a node", update.spec)?.try_into()?,
            }),
            Kind::SetNodeDescription(set) => Ok(Change::SetNodeDescription {
                id: set.id.into(),
                description: Box::new(
                    need("the description of a node", set.description)?.try_into()?,
                ),
            }),
            Kind::SetNodeStatus(set) => Ok(Change::SetNodeStatus {
                id: set.id.into(),
                status: need("the status of a node", set.status)?.try_into()?,
            }),
            Kind::SetTrust(set) => Ok(Change::SetTrust {
                trust: Box::new(need("the trust of the cluster", set.trust)?.try_into()?),
                ca: set.ca.map(Into::into),
                secrets: maybe(set.secrets)?.map(Box::new),
            }),
            Kind::SetNodeCertificate(set) => Ok(Change::SetNodeCertificate {
                id: set.id.into(),
                record: need("the record of a certificate", set.record)?.into(),
            }),
            Kind::SetNodeRole(set) => Ok(Change::SetNodeRole {
                id: set.id.into(),
                role: Enumeration::from_wire(set.role)?,
            }),
            Kind::SetNodeManager(set) => Ok(Change::SetNodeManager {
                id: set.id.into(),
                manager: set.manager.map(Into::into),
            }),
            Kind::RemoveNode(id) => Ok(Change::RemoveNode { id: id.into() }),
            Kind::CreateSecretOrConfig(secret_or_config) => Ok(Change::CreateSecretOrConfig(
                Box::new(secret_or_config.try_into()?),
            )),
            Kind::UpdateSecretOrConfig(update) => Ok(Change::UpdateSecretOrConfig {
                id: update.id.into(),
                if_version: update.if_version,
                labels: update.labels,
            }),
            Kind::RemoveSecretOrConfig(id) => Ok(Change::RemoveSecretOrConfig { id: id.into() }),
            Kind::CreateNetwork(network) => {
                Ok(Change::CreateNetwork(Box::new((*network).try_into()?)))
            }
            Kind::SetNetworkHosts(set) => Ok(Change::SetNetworkHosts {
                id: set.id.into(),
                hosts: each(set.hosts)?,
            }),
            Kind::PutStandaloneContainer(put) => Ok(Change::PutStandaloneContainer {
                network: put.network.into(),
                standalone_container: Arc::new(
                    need("a standalone container", put.standalone_container)?.try_into()?,
                ),
            }),
            Kind::RemoveStandaloneContainer(remove) => Ok(Change::RemoveStandaloneContainer {
                network: remove.network.into(),
                container: remove.container,
            }),
            Kind::RemoveNetwork(id) => Ok(Change::RemoveNetwork { id: id.into() }),
            Kind::SetStopDelayed(set) => Ok(Change::SetStopDelayed {
                id: set.id.into(),
                at: set.at.map(Timestamp),
            }),
            Kind::SetPredecessor(set) => Ok(Change::SetPredecessor {
                id: set.id.into(),
                predecessor: set.predecessor.into(),
            }),
            Kind::CreateClaim(claim) => Ok(Change::CreateClaim(Box::new((*claim).try_into()?))),
            Kind::Audit(record) => Ok(Change::Audit(Arc::new(record.into()))),
            Kind::MarkClaim(mark) => Ok(Change::MarkClaim {
                volume: mark.volume,
                task: mark.task.into(),
            }),
            Kind::SetNodeCopies(set) => Ok(Change::SetNodeCopies {
                id: set.id.into(),
                copies: need("the copies of a node", set.copies)?.into(),
            }),
            Kind::SettleCopies(it) => Ok(Change::SettleCopies {
                volume: it.volume,
                copies: Vec::from_iter(it.copies.into_iter().map(|c| (c.node.into(), c.name))),
            }),
            Kind::RemoveClaim(volume) => Ok(Change::RemoveClaim { volume }),
            Kind::VolumeMove(change) => Ok(Change::Move((*change).try_into()?)),
            Kind::RaiseFormat(format) => Ok(Change::RaiseFormat { format }),
        }
    }
}

impl From<&NewTask> for pb::NewTask {
    fn from(task: &NewTask) -> Self {
        pb::NewTask {
            id: task.id.as_str().into(),
            service: task.service.as_str().into(),
            spec_version: task.spec_version,
            slot: task.slot,
            node: task.node.as_ref().map(|n| n.as_str().into()),
            desired: task.desired.to_wire(),
            start_after: task.start_after.map(|at| at.0),
            restarts: task.restarts.iter().map(|at| at.0).collect(),
        }
    }
}

impl TryFrom<pb::NewTask> for NewTask {
    type Error = DecodeError;
    fn try_from(task: pb::NewTask) -> Result<Self, DecodeError> {
        Ok(NewTask {
            id: task.id.into(),
            service: task.service.into(),
            spec_version: task.spec_version,
            slot: task.slot,
            node: task.node.map(Into::into),
            desired: Enumeration::from_wire(task.desired)?,
            start_after: task.start_after.map(Timestamp),
            restarts: task.restarts.into_iter().map(Timestamp).collect(),
        })
    }
}
