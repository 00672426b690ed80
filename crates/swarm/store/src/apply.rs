//! Applies log entries, each proposal atomically. The submodules handle the changes to each kind of object.

mod address_job;
mod backup;
mod claim;
mod cluster;
mod disposable;
mod handover;
mod moves;
mod network;
mod node;
mod notify;
mod reboots;
mod routing;
mod secret_or_config;
mod service;
mod stack;
mod stack_settings;
mod standbys;
mod task;
mod times;
mod volume_backups;

use crate::guard::slot_key;
use crate::object::Stored;
use crate::tables::Tables;
use crate::{AppliedRequest, Changed, Event, Store};
use model::audit::AuditRecord;
use model::change::{Change, Proposal, Refusal};
use model::control::Written;
use model::{Meta, Timestamp};
use std::ops::Range;
use std::sync::Arc;

/// What applying an entry did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Applied {
    /// One per proposal, in order: applied completely, or refused with no effect.
    pub outcomes: Vec<Result<(), Refusal>>,
    /// What happened to the objects, in order.
    pub events: Vec<Event>,
    /// The ranges of `events` that a user's request caused, each with its record.
    pub causes: Vec<(Range<usize>, Arc<AuditRecord>)>,
}

impl Store {
    /// Applies the entry at `index`. Each proposal is applied atomically or refused, independently of the others.
    ///
    /// A proposal whose request was already applied is skipped and counts as applied. Its response is in
    /// [`Store::applied_request`].
    pub fn apply(&mut self, index: u64, proposals: &[Proposal]) -> Applied {
        self.index = index;
        let mut applied = Applied::default();
        for proposal in proposals {
            let outcome = self.apply_proposal(index, proposal);
            applied.outcomes.push(outcome.map(|mut events| {
                let caused = applied.events.len()..applied.events.len() + events.len();
                let record = audit_record(proposal).map(|record| (caused, Arc::clone(record)));
                applied.causes.extend(record);
                applied.events.append(&mut events);
            }));
        }
        applied
    }

    fn apply_proposal(&mut self, index: u64, proposal: &Proposal) -> Result<Vec<Event>, Refusal> {
        if let Some(id) = proposal.request
            && self.requests.get(id).is_some()
        {
            return Ok(Vec::new());
        }
        let mut run = Run {
            tables: &mut self.tables,
            index,
            format: self.format,
            at: proposal.at,
            user: audit_record(proposal).map_or("", |record| &record.user),
            events: Vec::new(),
        };
        run.tables.count_steps(proposal.changes.len());
        let outcome = run.all(&proposal.changes);
        let events = run.events;
        if let Err(refusal) = outcome {
            for event in events.into_iter().rev() {
                self.tables.undo(event);
            }
            return Err(refusal);
        }
        self.remember(proposal, &events);
        Ok(events)
    }

    /// Updates the state that is kept besides the objects, after a proposal was applied.
    fn remember(&mut self, proposal: &Proposal, events: &[Event]) {
        self.time = proposal.at;
        if let Some(record) = audit_record(proposal) {
            self.audit.push(Arc::clone(record));
        }
        if let Some(id) = proposal.request {
            // Take the last creation: the ingress network may be created before the service that needs it.
            let created = proposal
                .changes
                .iter()
                .rev()
                .find_map(|change| match change {
                    Change::CreateService { id, .. } => Some(Written::Service(id.clone())),
                    Change::CreateSecretOrConfig(secret_or_config) => {
                        Some(Written::SecretOrConfig(secret_or_config.id.clone()))
                    }
                    Change::CreateNetwork(network) => Some(Written::Network(network.id.clone())),
                    _ => None,
                });
            let is_of_stack = proposal
                .changes
                .iter()
                .any(|it| matches!(it, Change::Stack(_)));
            let written = created.filter(|_| !is_of_stack).unwrap_or(Written::Done);
            self.requests.insert(AppliedRequest { id, written });
        }
        self.note_loads(events);
        for change in &proposal.changes {
            match change {
                Change::SetWeights(weights) => self.set_weights(weights),
                Change::RaiseFormat { format } => self.format = self.format.max(*format),
                Change::ClampTimes => self.failures.clamp_times(proposal.at),
                _ => {}
            }
        }
        for event in events {
            self.touched.note(self.index, event);
            self.note_size(event);
            self.note_relocation(proposal, event);
            match event {
                Event::Task(Changed {
                    old: Some(old),
                    new: Some(new),
                    ..
                }) if old.may_run() && !new.may_run() => {
                    self.failures.note_end(new, proposal.at);
                }
                Event::Service(Changed { id, new: None, .. }) => self.failures.forget_service(id),
                Event::Node(Changed { id, new: None, .. }) => {
                    self.failures.forget_node(id);
                    let spec = self.tables.cluster().map(|c| c.spec.clone());
                    let spec = spec.unwrap_or_default();
                    self.removed.insert(id.clone(), proposal.at, &spec);
                }
                Event::Node(Changed { id, old: None, .. }) => self.removed.forget(id),
                _ => {}
            }
        }
    }
}

fn audit_record(proposal: &Proposal) -> Option<&Arc<AuditRecord>> {
    proposal.changes.iter().find_map(|change| match change {
        Change::Audit(record) => Some(record),
        _ => None,
    })
}

/// A proposal that is being applied. Its events also serve as the undo log.
struct Run<'a> {
    tables: &'a mut Tables,
    index: u64,
    /// The newest format that all managers can read.
    format: u32,
    at: Timestamp,
    /// Who requested the proposal; empty if it is not recorded.
    user: &'a str,
    events: Vec<Event>,
}

impl Run<'_> {
    fn all(&mut self, changes: &[Change]) -> Result<(), Refusal> {
        for change in changes {
            self.one(change)?;
        }
        for change in changes {
            if let Change::CreateTask(new) = change {
                let slot = slot_key(new);
                self.tables.slot_is_not_crowded(&new.service, &slot)?;
            }
        }
        self.follow_new_stacks();
        self.follow_settings(changes);
        self.follow_removals(changes)
    }

    fn one(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateCluster(_) | Change::UpdateCluster { .. } | Change::SetTokens { .. } => {
                self.change_cluster(change)
            }
            Change::SetUsers { .. } | Change::SetEncryption(_) => self.change_cluster(change),
            Change::SetTrust { .. } => self.change_cluster(change),
            Change::Backup(change) => self.change_backups(change),
            Change::Stack(change) => self.change_stack(change),
            Change::Recovery(change) => self.change_recovery(change),
            Change::UpdateService { id, .. } | Change::RemoveService { id } => {
                self.change_service(change)?;
                self.unfreeze(id)
            }
            Change::CreateService { .. }
            | Change::SetUpdateStatus { .. }
            | Change::ReleaseService { .. }
            | Change::PromoteService { .. }
            | Change::SetScheduleStatus { .. }
            | Change::SetEndpoint { .. } => self.change_service(change),
            Change::CreateTask(_)
            | Change::SetDesired { .. }
            | Change::SetStopDelayed { .. }
            | Change::SetReplace { .. }
            | Change::SetPredecessor { .. }
            | Change::AttachTask { .. }
            | Change::AssignTask { .. }
            | Change::SetTaskStatus { .. }
            | Change::SetFailureCounted { .. }
            | Change::RemoveTask { .. } => self.change_task(change),
            Change::CreateNode(_)
            | Change::UpdateNodeSpec { .. }
            | Change::SetNodeDescription { .. }
            | Change::SetNodeStatus { .. }
            | Change::SetNodeRole { .. }
            | Change::SetNodeCertificate { .. }
            | Change::SetNodeManager { .. }
            | Change::SetNodeCopies { .. }
            | Change::RemoveNode { .. } => self.change_node(change),
            Change::CreateSecretOrConfig(_)
            | Change::UpdateSecretOrConfig { .. }
            | Change::RemoveSecretOrConfig { .. } => self.change_secret_or_config(change),
            Change::CreateNetwork(_)
            | Change::SetNetworkHosts { .. }
            | Change::PutStandaloneContainer { .. }
            | Change::RemoveStandaloneContainer { .. }
            | Change::RemoveNetwork { .. } => self.change_network(change),
            Change::CreateClaim(_) | Change::MarkClaim { .. } | Change::RemoveClaim { .. } => {
                self.change_claim(change)
            }
            Change::Routing(change) => self.change_routing(change),
            Change::Standbys(change) => self.change_standbys(change),
            Change::Move(change) => self.change_move(change),
            Change::Receivers(change) => self.change_receivers(change),
            Change::SetReboots(reboots) => self.set_reboots(reboots),
            Change::VolumeBackups(change) => self.change_volume_backups(change),
            Change::SettleCopies { volume, copies } => self.settle_copies(volume, copies),
            Change::ClampTimes => {
                self.clamp_times();
                Ok(())
            }
            // These are not objects; see `Store::remember`.
            Change::RaiseFormat { .. }
            | Change::Audit(_)
            | Change::SetWeights(_)
            | Change::ExplainFailover(_) => Ok(()),
        }
    }

    fn new_meta(&self) -> Meta {
        Meta {
            version: self.index,
            changed: self.index,
            created_at: self.at,
            updated_at: self.at,
        }
    }

    fn write_spec(&self, meta: &mut Meta) {
        meta.version = self.index;
        meta.updated_at = self.at;
    }

    /// Writes a new object, or a new version of one.
    fn put<T: Stored>(&mut self, mut new: T) {
        new.meta_mut().changed = self.index;
        let event = T::set(self.tables, new.id().clone(), Some(Arc::new(new)));
        self.events.push(event);
    }

    fn remove<T: Stored>(&mut self, id: &T::Id) {
        let event = T::set(self.tables, id.clone(), None);
        self.events.push(event);
    }
}
