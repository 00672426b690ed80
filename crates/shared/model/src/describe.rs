//! For each kind of write: its name in the audit log.

use crate::backup::BackupChange;
use crate::control::Write;
use crate::notify::ReceiverChange;
use crate::provider::ProviderChange;
use crate::reboot::RebootWrite;
use crate::routing::RoutingWrite;
use crate::stack::StackAction;
use crate::user::UserAction;
use crate::volume::backup::VolumeBackupChange;
use crate::{NetworkId, NodeId, SecretOrConfigId, ServiceId, TaskId};
use std::net::IpAddr;
use std::slice::from_ref;

/// What [`Write::describe`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteDescription<'a> {
    /// The action in the audit log, named as its route is; `None` if it is not recorded.
    pub action: Option<String>,
    /// What it acts on.
    pub object: Object<'a>,
}

/// The objects of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object<'a> {
    /// An object that the write calls by its name; empty for the swarm itself.
    Name(&'a str),
    /// Services.
    Services(&'a [ServiceId]),
    /// Tasks.
    Tasks(&'a [TaskId]),
    /// A secret or a config.
    SecretOrConfig(&'a SecretOrConfigId),
    /// A network.
    Network(&'a NetworkId),
    /// A node.
    Node(&'a NodeId),
    /// A floating address.
    Address(IpAddr),
}

impl Write {
    /// Its name in the audit log.
    #[rustfmt::skip]
    pub fn describe(&self) -> WriteDescription<'_> {
        use Object::{Address, Name, Network, Node, SecretOrConfig, Services, Tasks};
        let (kind, verb, object) = match self {
            Write::CreateService(spec) => ("service", "create", Name(&spec.name)),
            Write::UpdateService { id, .. } => ("service", "update", Services(from_ref(id))),
            Write::RollbackService { id, .. } => ("service", "rollback", Services(from_ref(id))),
            Write::RollbackCode { id, .. } => ("service", "rollback", Services(from_ref(id))),
            Write::PromoteService { id, .. } => ("service", "promote", Services(from_ref(id))),
            Write::RunOneOff { id, .. } => ("service", "run", Services(from_ref(id))),
            Write::RemoveService(id) => ("service", "remove", Services(from_ref(id))),
            Write::RestartTasks(ids) => ("service", "restart", Tasks(ids)),
            Write::Rebalance(ids) => ("service", "rebalance", Services(ids)),
            Write::CreateSecretOrConfig { kind, spec } => (kind.name(), "create", Name(&spec.name)),
            Write::UpdateSecretOrConfig { id, kind, .. } => (kind.name(), "update", SecretOrConfig(id)),
            Write::RemoveSecretOrConfig { id, kind } => (kind.name(), "remove", SecretOrConfig(id)),
            Write::CreateNetwork(spec) => ("network", "create", Name(&spec.name)),
            Write::RemoveNetwork(id) => ("network", "remove", Network(id)),
            Write::UpdateNode { id, .. } => ("node", "update", Node(id)),
            Write::RemoveNode { id, .. } => ("node", "remove", Node(id)),
            Write::ClaimVolume { volume, .. } => ("volume", "claim", Name(volume)),
            Write::GiveUpClaim(volume) => ("volume", "release_claim", Name(volume)),
            Write::GiveUpUnused { volume, .. } => ("volume", "release_claim", Name(volume)),
            Write::MoveVolume { volume, .. } => ("volume", "move", Name(volume)),
            Write::FailOver { volume, .. } => ("volume", "failover", Name(volume)),
            Write::CancelMove(volume) => ("volume", "cancel_move", Name(volume)),
            Write::CreateToken { name, .. } => ("swarm", "create_token", Name(name)),
            Write::RemoveToken { name } => ("swarm", "remove_token", Name(name)),
            Write::UpdateCluster { .. } => ("swarm", "update", Name("")),
            Write::RotateCa { .. } => ("swarm", "rotate_ca", Name("")),
            Write::Stack(write) => {
                let verb = match write.action {
                    StackAction::Deploy(_) => "deploy",
                    StackAction::Rollback(_) => "rollback",
                    StackAction::RollbackCode(_) => "rollback",
                    // A restore's own steps would displace root's records.
                    StackAction::Restore(ref it) if it.since != crate::Timestamp::default() && !it.is_cancelled => {
                        return WriteDescription { action: None, object: Name(&write.name) };
                    }
                    StackAction::Restore(_) => "restore",
                    StackAction::Variables(_) => "set_variables",
                    StackAction::Promote => "promote",
                    StackAction::Forget => "forget",
                };
                ("stack", verb, Name(&write.name))
            }
            Write::User(write) => {
                let verb = match write.action {
                    UserAction::Create { .. } => "create",
                    UserAction::Update { .. } => "update",
                    UserAction::Renew { .. } => "renew",
                    UserAction::Remove => "remove",
                };
                ("user", verb, Name(&write.name))
            }
            Write::Backup(change) => {
                let verb = match change {
                    BackupChange::SetSchedule(_) => "schedule_backup",
                    BackupChange::RemoveSchedule => "remove_schedule",
                    BackupChange::RunNow => "run_backup",
                    BackupChange::Saved => "backup_saved",
                    BackupChange::SetUp(_) => {
                        return WriteDescription { action: Some("swarm.set_up_backups".into()), object: Name("") };
                    }
                    // The leader reports these itself, and a frequent schedule would displace root's records.
                    BackupChange::Ran(_) | BackupChange::Deployed => {
                        return WriteDescription { action: None, object: Name("") };
                    }
                };
                ("swarm", verb, Name(""))
            }
            Write::VolumeBackups(change) => {
                let (verb, volume) = match change {
                    VolumeBackupChange::SetDestination(_) => ("set_backup_target", ""),
                    VolumeBackupChange::RemoveDestination => ("remove_backup_target", ""),
                    VolumeBackupChange::Request(volume) => ("backup", volume.as_str()),
                    VolumeBackupChange::Cancel(volume) => ("cancel_backup", volume.as_str()),
                    VolumeBackupChange::Checked { volume, .. } => {
                        return WriteDescription { action: None, object: Name(volume) };
                    }
                    VolumeBackupChange::RequestCheck(volume) | VolumeBackupChange::Reviewed { volume, .. } => {
                        return WriteDescription { action: None, object: Name(volume) };
                    }
                    // No client may send the others.
                    _ => return WriteDescription { action: None, object: Name("") },
                };
                ("volume", verb, Name(volume))
            }
            Write::Receivers(change) => {
                let (verb, name) = match &**change {
                    ReceiverChange::Add(new) if new.name.is_empty() => ("create", new.format.name()),
                    ReceiverChange::Add(new) => ("create", new.name.as_str()),
                    ReceiverChange::Remove(name) => ("remove", name.as_str()),
                    ReceiverChange::Record { .. } => {
                        return WriteDescription { action: None, object: Name("") };
                    }
                };
                ("receiver", verb, Name(name))
            }
            Write::Reboots(write) => {
                let (verb, object) = match write {
                    RebootWrite::Begin { nodes, .. } if nodes.len() == 1 => ("reboot", Node(&nodes[0])),
                    RebootWrite::Begin { .. } => ("reboot", Name("")),
                    RebootWrite::Cancel => ("cancel_reboots", Name("")),
                    RebootWrite::SetWindow(_) => ("set_reboot_window", Name("")),
                    RebootWrite::RemoveWindow => ("remove_reboot_window", Name("")),
                };
                ("swarm", verb, object)
            }
            Write::Routing(write) => match &**write {
                RoutingWrite::AddAddress(spec) => ("address", "add", Address(spec.address.addr())),
                RoutingWrite::RemoveAddress(address) => ("address", "remove", Address(*address)),
                RoutingWrite::MoveAddress { address, .. } => ("address", "move", Address(*address)),
                RoutingWrite::Renew(host) => ("route", "renew", Name(host)),
                RoutingWrite::Resume => ("route", "resume", Name("")),
                RoutingWrite::Provider(ProviderChange::Set(spec)) => ("provider", "set", Name(&spec.name)),
                RoutingWrite::Provider(ProviderChange::Remove(name)) => ("provider", "remove", Name(name)),
                RoutingWrite::Certificate(_) | RoutingWrite::Provider(ProviderChange::Record { .. } | ProviderChange::Servers { .. }) => {
                    return WriteDescription { action: None, object: Name("") };
                }
            },
            Write::Record { action, object } => {
                return WriteDescription { action: Some(action.clone()), object: Name(object) };
            }
        };
        WriteDescription { action: Some(format!("{kind}.{verb}")), object }
    }
}
