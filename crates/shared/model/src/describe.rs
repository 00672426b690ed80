//! For each kind of write: its name in the audit log, and the feature that it needs.

use crate::backup::BackupChange;
use crate::control::Write;
use crate::notify::ReceiverChange;
use crate::provider::ProviderChange;
use crate::reboot::RebootWrite;
use crate::routing::RoutingWrite;
use crate::stack::StackAction;
use crate::user::UserAction;
use crate::volume::backup::VolumeBackupChange;
use crate::{Feature, NetworkId, NodeId, SecretOrConfigId, ServiceId, TaskId};
use std::net::IpAddr;
use std::slice::from_ref;

/// What [`Write::describe`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteDescription<'a> {
    /// The action in the audit log, named as its route is; `None` if it is not recorded.
    pub action: Option<String>,
    /// What it acts on.
    pub object: Object<'a>,
    /// What the managers need for this kind of write, apart from what its spec uses.
    pub feature: Option<Feature>,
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
    /// Its name in the audit log, and the feature that it needs.
    #[rustfmt::skip]
    pub fn describe(&self) -> WriteDescription<'_> {
        use Feature::{Addresses, Audit, Backups, CaRotation, Canaries, Claims, Copies, Moves, Networks, Routes, Users, VolumeBackups};
        use Object::{Address, Name, Network, Node, SecretOrConfig, Services, Tasks};
        let (kind, verb, object, feature) = match self {
            Write::CreateService(spec) => ("service", "create", Name(&spec.name), None),
            Write::UpdateService { id, .. } => ("service", "update", Services(from_ref(id)), None),
            Write::RollbackService { id, .. } => ("service", "rollback", Services(from_ref(id)), None),
            Write::RollbackCode { id, .. } => ("service", "rollback", Services(from_ref(id)), Some(Feature::CodeRollbacks)),
            Write::PromoteService { id, .. } => ("service", "promote", Services(from_ref(id)), Some(Canaries)),
            Write::RunOneOff { id, .. } => ("service", "run", Services(from_ref(id)), Some(Feature::OneOffTasks)),
            Write::RemoveService(id) => ("service", "remove", Services(from_ref(id)), None),
            Write::RestartTasks(ids) => ("service", "restart", Tasks(ids), None),
            Write::Rebalance(ids) => ("service", "rebalance", Services(ids), None),
            Write::CreateSecretOrConfig { kind, spec } => (kind.name(), "create", Name(&spec.name), None),
            Write::UpdateSecretOrConfig { id, kind, .. } => (kind.name(), "update", SecretOrConfig(id), None),
            Write::RemoveSecretOrConfig { id, kind } => (kind.name(), "remove", SecretOrConfig(id), None),
            Write::CreateNetwork(spec) => ("network", "create", Name(&spec.name), Some(Networks)),
            Write::RemoveNetwork(id) => ("network", "remove", Network(id), Some(Networks)),
            Write::UpdateNode { id, .. } => ("node", "update", Node(id), None),
            Write::RemoveNode { id, .. } => ("node", "remove", Node(id), None),
            Write::ClaimVolume { volume, replace: false, .. } => ("volume", "claim", Name(volume), Some(Claims)),
            Write::ClaimVolume { volume, replace: true, .. } => ("volume", "claim", Name(volume), Some(Copies)),
            Write::GiveUpClaim(volume) => ("volume", "release_claim", Name(volume), Some(Claims)),
            Write::GiveUpUnused { volume, .. } => ("volume", "release_claim", Name(volume), Some(Copies)),
            Write::MoveVolume { volume, .. } => ("volume", "move", Name(volume), Some(Moves)),
            Write::FailOver { volume, .. } => ("volume", "failover", Name(volume), Some(Feature::Standbys)),
            Write::CancelMove(volume) => ("volume", "cancel_move", Name(volume), Some(Moves)),
            Write::CreateToken { name, .. } => ("swarm", "create_token", Name(name), None),
            Write::RemoveToken { name } => ("swarm", "remove_token", Name(name), None),
            Write::UpdateCluster { .. } => ("swarm", "update", Name(""), None),
            Write::RotateCa { .. } => ("swarm", "rotate_ca", Name(""), Some(CaRotation)),
            Write::Stack(write) => {
                let verb = match write.action {
                    StackAction::Deploy(_) => "deploy",
                    StackAction::Rollback(_) => "rollback",
                    StackAction::RollbackCode(_) => "rollback",
                    // A restore's own steps would displace root's records.
                    StackAction::Restore(ref it) if it.since != crate::Timestamp::default() && !it.is_cancelled => {
                        return WriteDescription { action: None, object: Name(&write.name), feature: Some(Feature::StackRestores) };
                    }
                    StackAction::Restore(_) => "restore",
                    StackAction::Promote => "promote",
                    StackAction::Forget => "forget",
                };
                let feature = match write.action {
                    StackAction::RollbackCode(_) => Feature::CodeRollbacks,
                    StackAction::Restore(_) => Feature::StackRestores,
                    _ => Feature::Stacks,
                };
                ("stack", verb, Name(&write.name), Some(feature))
            }
            Write::User(write) => {
                let verb = match write.action {
                    UserAction::Create { .. } => "create",
                    UserAction::Update { .. } => "update",
                    UserAction::Renew { .. } => "renew",
                    UserAction::Remove => "remove",
                };
                ("user", verb, Name(&write.name), Some(Users))
            }
            Write::Backup(change) => {
                let verb = match change {
                    BackupChange::SetSchedule(_) => "schedule_backup",
                    BackupChange::RemoveSchedule => "remove_schedule",
                    BackupChange::RunNow => "run_backup",
                    BackupChange::Saved => "backup_saved",
                    BackupChange::SetUp(_) => {
                        return WriteDescription { action: Some("swarm.set_up_backups".into()), object: Name(""), feature: Some(Feature::StateInDestination) };
                    }
                    // The leader reports these itself, and a frequent schedule would displace root's records.
                    BackupChange::Ran(_) | BackupChange::Deployed => {
                        return WriteDescription { action: None, object: Name(""), feature: Some(Backups) };
                    }
                };
                ("swarm", verb, Name(""), Some(Backups))
            }
            Write::VolumeBackups(change) => {
                let (verb, volume) = match change {
                    VolumeBackupChange::SetDestination(destination) if !destination.wrapping_key.0.is_empty() => {
                        let plain = Write::VolumeBackups(VolumeBackupChange::SetDestination(Box::default()));
                        return WriteDescription { action: plain.describe().action, object: Name(""), feature: Some(Feature::NewPassphrase) };
                    }
                    VolumeBackupChange::SetDestination(_) => ("set_backup_target", ""),
                    VolumeBackupChange::RemoveDestination => ("remove_backup_target", ""),
                    VolumeBackupChange::Request(volume) => ("backup", volume.as_str()),
                    VolumeBackupChange::Cancel(volume) => ("cancel_backup", volume.as_str()),
                    VolumeBackupChange::Checked { volume, .. } => {
                        return WriteDescription { action: None, object: Name(volume), feature: Some(Feature::BackupChecks) };
                    }
                    VolumeBackupChange::RequestCheck(volume) | VolumeBackupChange::Reviewed { volume, .. } => {
                        return WriteDescription { action: None, object: Name(volume), feature: Some(Feature::BackupGuards) };
                    }
                    // No client may send the others.
                    _ => return WriteDescription { action: None, object: Name(""), feature: Some(VolumeBackups) },
                };
                ("volume", verb, Name(volume), Some(VolumeBackups))
            }
            Write::Receivers(change) => {
                let (verb, name) = match &**change {
                    ReceiverChange::Add(new) if new.name.is_empty() => ("create", new.format.name()),
                    ReceiverChange::Add(new) => ("create", new.name.as_str()),
                    ReceiverChange::Remove(name) => ("remove", name.as_str()),
                    ReceiverChange::Record { .. } => {
                        return WriteDescription { action: None, object: Name(""), feature: Some(Feature::Notifications) };
                    }
                };
                ("receiver", verb, Name(name), Some(Feature::Notifications))
            }
            Write::Reboots(write) => {
                let (verb, object) = match write {
                    RebootWrite::Begin { nodes, .. } if nodes.len() == 1 => ("reboot", Node(&nodes[0])),
                    RebootWrite::Begin { .. } => ("reboot", Name("")),
                    RebootWrite::Cancel => ("cancel_reboots", Name("")),
                    RebootWrite::SetWindow(_) => ("set_reboot_window", Name("")),
                    RebootWrite::RemoveWindow => ("remove_reboot_window", Name("")),
                };
                ("swarm", verb, object, Some(Feature::Reboots))
            }
            Write::Routing(write) => match &**write {
                RoutingWrite::AddAddress(spec) => ("address", "add", Address(spec.address.addr()), Some(Addresses)),
                RoutingWrite::RemoveAddress(address) => ("address", "remove", Address(*address), Some(Addresses)),
                RoutingWrite::MoveAddress { address, .. } => ("address", "move", Address(*address), Some(Addresses)),
                RoutingWrite::Renew(host) => ("route", "renew", Name(host), Some(Routes)),
                RoutingWrite::Resume => ("route", "resume", Name(""), Some(Routes)),
                RoutingWrite::Provider(ProviderChange::Set(spec)) if spec.has_newer_template => ("provider", "set", Name(&spec.name), Some(Feature::ProviderChecks)),
                RoutingWrite::Provider(ProviderChange::Set(spec)) => ("provider", "set", Name(&spec.name), Some(Feature::Providers)),
                RoutingWrite::Provider(ProviderChange::Remove(name)) => ("provider", "remove", Name(name), Some(Feature::Providers)),
                RoutingWrite::Certificate(_) | RoutingWrite::Provider(ProviderChange::Record { .. } | ProviderChange::Servers { .. }) => {
                    return WriteDescription { action: None, object: Name(""), feature: Some(Routes) };
                }
            },
            Write::Record { action, object } => {
                return WriteDescription { action: Some(action.clone()), object: Name(object), feature: Some(Audit) };
            }
        };
        WriteDescription { action: Some(format!("{kind}.{verb}")), object, feature }
    }
}
