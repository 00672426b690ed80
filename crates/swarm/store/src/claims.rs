//! Reading volume claims.

use crate::Store;
use crate::tables::Tables;
use model::{Claim, Intent, NodeState, Task};
use std::sync::Arc;

impl Tables {
    pub(crate) fn claims_of(&self, task: &Task) -> Vec<&Arc<Claim>> {
        if self.claims.is_empty() {
            return Vec::new();
        }
        if let Some(claimed) = self.claimed_volumes(task) {
            self.count_steps(claimed.len());
            return Vec::from_iter(claimed.iter().filter_map(|name| self.claims.get(name)));
        }
        let volumes = self.local_volumes(task);
        Vec::from_iter(volumes.iter().filter_map(|v| self.claims.get(&v.name)))
    }

    pub(crate) fn why_claim_must_stay(&self, claim: &Claim) -> Option<String> {
        if let Some(why) = claim.objection(Intent::Change) {
            return Some(why);
        }
        let node = self.nodes.get(&claim.node);
        let node = node.filter(|node| node.status.state != NodeState::Down)?;
        // The claim's tasks have stopped for a backup, but are about to start again.
        if claim.is_paused() {
            return Some(format!(
                "the tasks of volume {} are stopped for a backup: try again in a moment",
                claim.volume
            ));
        }
        let task = (self.tasks_using(claim)).find(|task| self.is_meant_to_run(&task.id))?;
        let (service, volume, host) = (&task.service_name, &claim.volume, node.hostname());
        Some(format!(
            "service {service} has a task with volume {volume} on {host}: stop or remove the service first"
        ))
    }

    /// Whether a task on the claim's node may have a process that mounts the volume.
    pub(crate) fn is_in_use(&self, claim: &Claim) -> bool {
        self.tasks_using(claim).next().is_some()
    }
}

impl Store {
    /// Why a claim cannot be given up now: a task that is assigned with the volume would use it without a claim.
    pub fn why_claim_must_stay(&self, claim: &Claim) -> Option<String> {
        self.tables.why_claim_must_stay(claim)
    }

    /// The tasks on the claim's node that mount the volume and have not ended.
    pub fn tasks_using<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a Task> {
        self.tables.tasks_using(claim)
    }

    /// Whether tasks stay with their local volumes in this cluster.
    pub fn claims_are_on(&self) -> bool {
        self.cluster().is_some_and(|c| c.spec.volume_claims)
    }

    /// The claim of the volume with this name.
    pub fn claim(&self, volume: &str) -> Option<&Arc<Claim>> {
        self.tables.claims.get(volume)
    }

    /// All claims, by volume.
    pub fn claims(&self) -> impl ExactSizeIterator<Item = &Arc<Claim>> {
        self.tables
            .claims
            .values()
            .inspect(move |_| self.count_steps(1))
    }

    /// The claims of the task's volumes, wherever they are.
    pub fn claims_of(&self, task: &Task) -> Vec<&Arc<Claim>> {
        self.tables.claims_of(task)
    }

    /// The claims that tie a task to its node. A task that was placed before the volume was claimed on another node has
    /// a different volume with the same name.
    pub fn claims_held_by(&self, task: &Task) -> Vec<&Arc<Claim>> {
        let mut claims = self.tables.claims_of(task);
        claims.retain(|claim| task.placed_on() == Some(&claim.node));
        claims
    }
}
