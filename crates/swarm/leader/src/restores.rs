//! Decides all about a [restore](StackRestore): [`next`] chooses a step from the swarm's state, and a [`Runner`] concludes it.
//! In between, the caller only sends that step's request to a host.

mod runner;

pub use runner::{Outcome, Runner, given_up, stranded};

use model::control::Found;
use model::stack::{RestorePhase, RestoredVolume, StackRestore};
use model::volume::copies::VolumeCopy;
use model::{Availability, Claim, DesiredState, Node, NodeId, NodeState, Task, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// How long a node is down during the switch before its volumes are restored on another. A failover comes first, if there
/// is one, and keeps the former data for an undo.
const RELOCATE_AFTER: Duration = Duration::from_secs(20);
/// How long the switch waits for backups in progress. One that ends later is not followed by the restore's record.
const BACKUP_WAIT: Duration = Duration::from_secs(10);
/// How long a chosen copy may be missing from the reports of its node, as a backup is that was just restored.
const REPORT_WAIT: Duration = Duration::from_secs(30);
/// The most nodes that are tried for that. Each takes a request for each volume.
const MAX_CANDIDATES: usize = 50;

/// What a step is chosen from.
pub struct Facts {
    /// The claims and nodes, and until the switch, the tasks on the volumes' nodes.
    pub found: Found,
    /// The leader's time.
    pub now: Timestamp,
}

/// What a restore does next.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// The restore has changed, and only has to be written.
    Record,
    /// Its tasks are ending, or a report is on its way.
    AwaitTasks,
    /// This is its obstacle.
    Wait(String),
    /// Copies the backup of the volume at this position.
    Copy(usize),
    /// Makes a copy the volume.
    Switch {
        /// The position of the volume.
        at: usize,
        /// The node that has the copy.
        node: NodeId,
        /// Its name. If that is the volume's already, only the claim is missing.
        copy: String,
    },
    /// One of these nodes is to get the volumes of a lost one.
    Relocate(Vec<NodeId>),
}

fn copies(found: &Found) -> impl Iterator<Item = (&Node, &VolumeCopy)> {
    let nodes = found.nodes.iter().map(|it| &*it.node);
    nodes.flat_map(|node| node.copies.list.iter().map(move |it| (node, it)))
}

/// The copy of a volume that has this mark.
fn old_copy<'a>(found: &'a Found, volume: &str, mark: &str) -> Option<(&'a Node, &'a VolumeCopy)> {
    copies(found).find(|(_, it)| it.volume == volume && it.mark == mark)
}

/// The undo of a restore that has ended. If the replaced data itself is gone, it takes the copy of the standby that was in step.
///
/// # Errors
/// If there is nothing to undo, or no node that is ready has the data.
pub fn undo(last: &StackRestore, found: &Found) -> Result<StackRestore, String> {
    let mut undo = last.undo();
    if undo.volumes.is_empty() {
        return Err("the last restore has changed no volume, so there is nothing to undo: 'starling volume copies' lists the data that earlier ones have replaced".into());
    }
    for (volume, replaced) in undo.volumes.iter_mut().zip(last.replaced()) {
        let name = &replaced.name;
        let own = old_copy(found, name, &replaced.replaces);
        // Earlier standbys have left copies with the same mark.
        let of_standby = || {
            copies(found).find(|(_, it)| {
                it.name == replaced.standby && it.source() == Some(&replaced.replaces)
            })
        };
        let why = match own.or_else(of_standby) {
            Some((node, copy)) if node.status.state == NodeState::Ready => {
                if own.is_none() {
                    (volume.source, volume.copy) = (copy.mark.clone(), copy.name.clone());
                    (volume.to, volume.is_chosen) = (node.id.clone(), true);
                }
                continue;
            }
            Some((node, _)) => format!("is on {}, which is not ready", node.hostname()),
            None => "no longer exists".into(),
        };
        return Err(format!(
            "the former data of volume {name} {why}: see 'starling volume copies {name}', or restore a time before the last restore"
        ));
    }
    Ok(undo)
}

impl Facts {
    fn node(&self, id: &NodeId) -> Option<&Node> {
        self.found
            .nodes
            .iter()
            .map(|it| &*it.node)
            .find(|it| it.id == *id)
    }

    /// The claim of a volume.
    pub fn claim(&self, volume: &str) -> Option<&Claim> {
        let at = (self.found.claims).binary_search_by(|it| it.volume.as_str().cmp(volume));
        Some(&self.found.claims[at.ok()?])
    }

    /// Whether the node is down or removed.
    pub fn is_down(&self, id: &NodeId) -> bool {
        self.node(id)
            .is_none_or(|it| it.status.state == NodeState::Down)
    }

    fn is_lost(&self, id: &NodeId) -> bool {
        self.is_down(id)
            && self
                .node(id)
                .is_none_or(|it| self.now.since(it.status.since) >= RELOCATE_AFTER)
    }

    fn awaited(&self, volume: &str, id: &NodeId) -> Option<Step> {
        let host = self.node(id).map_or(id.as_str(), Node::hostname);
        (self.is_down(id))
            .then(|| Step::Wait(format!("volume {volume} needs {host}, which is down")))
    }

    /// The volume as `node` has last reported it.
    pub fn reported(&self, node: &NodeId, volume: &str) -> Option<&VolumeCopy> {
        self.node(node)?
            .copies
            .list
            .iter()
            .find(|it| it.name == volume)
    }

    /// The nodes of the other volumes come first, and then the standbys.
    fn candidates(&self, restore: &StackRestore, claims: &[&Claim]) -> Vec<NodeId> {
        let nodes = self.found.nodes.iter().map(|it| &it.node);
        let mut nodes = Vec::from_iter(nodes.filter(|it| {
            it.status.state == NodeState::Ready && it.spec.availability == Availability::Active
        }));
        nodes.sort_by_key(|node| {
            let has_other = restore.volumes.iter().any(|it| it.to == node.id);
            (
                !has_other,
                claims.iter().all(|it| it.standby_on(&node.id).is_none()),
            )
        });
        Vec::from_iter(nodes.iter().take(MAX_CANDIDATES).map(|it| it.id.clone()))
    }
}

fn fail(restore: &mut StackRestore, why: String) -> Step {
    (restore.phase, restore.obstacle) = (RestorePhase::Failed, why);
    Step::Record
}

fn cancel(restore: &mut StackRestore) -> Step {
    match (restore.may_be_mixed(), restore.at) {
        (false, _) => fail(restore, "it was cancelled before its switch".into()),
        (true, Some(_)) => {
            *restore = restore.undo();
            Step::Record
        }
        // Neither direction may be possible, and the operator must get the services back.
        (true, None) => fail(
            restore,
            "its undo was given up, so its volumes may be from different times".into(),
        ),
    }
}

/// Follows a volume that has moved or failed over. Returns whether it needs another copy.
fn follow(volume: &mut RestoredVolume, claim: &Claim, is_undo: bool) -> bool {
    let has_moved = !is_undo && claim.node != volume.from && claim.node != volume.to;
    if has_moved {
        (volume.from, volume.to) = (claim.node.clone(), claim.node.clone());
        volume.is_forced = false;
    }
    if has_moved && !volume.is_switched {
        volume.is_copied = false;
        if !volume.replaces.is_empty() {
            volume.replaces = claim.mark.to_string();
        }
    }
    has_moved
}

/// The step that switches a volume; `None` if it has its new data already.
fn switch(
    at: usize,
    volume: &RestoredVolume,
    claim: &Claim,
    is_undo: bool,
    facts: &Facts,
) -> Option<Step> {
    let name = &volume.name;
    let step = |node: &NodeId, copy: &String| {
        let switch = Step::Switch {
            at,
            node: node.clone(),
            copy: copy.clone(),
        };
        facts.awaited(name, node).or(Some(switch))
    };
    if is_undo && !volume.is_chosen {
        if let Some((node, copy)) = old_copy(&facts.found, name, &volume.source) {
            if copy.name == *name && claim.mark.as_str() == volume.source {
                return None;
            }
            if copy.name == *name && node.id == claim.node && claim.follows.contains(&volume.source)
            {
                return Some(Step::Wait(format!(
                    "{} has not reported the switch of volume {name} yet",
                    node.hostname()
                )));
            }
            return step(&node.id, &copy.name);
        }
    } else if facts.reported(&volume.to, &volume.copy).is_some() {
        return step(&volume.to, &volume.copy);
    }
    // A former leader may have lost the answer to the switch, or stopped between the node's rename and the claim.
    let node = if is_undo && !volume.is_chosen {
        &claim.node
    } else {
        &volume.to
    };
    let is_new = |mark: &str| mark != volume.replaces;
    match facts.reported(node, name) {
        Some(it)
            if is_new(&it.mark)
                && it.mark == claim.mark.as_str()
                && claim.node == *node
                && it.mark != volume.source =>
        {
            None
        }
        Some(it) if it.follows.iter().any(|it| it == claim.mark.as_str()) => step(node, name),
        _ if is_undo => Some(Step::Wait(format!(
            "no node reports the former data of volume {name}"
        ))),
        _ => step(node, &volume.copy),
    }
}

/// Chooses the next step, and makes the changes that need none.
pub fn next(restore: &mut StackRestore, facts: &Facts) -> Step {
    if !restore.is_of_chosen_copy() || restore.is_cancelled {
        return advance(restore, facts);
    }
    // From the report on, a copy that is missing has been renamed.
    let RestoredVolume { name, to, copy, .. } = restore.volumes[0].clone();
    if restore.phase == RestorePhase::Copying && facts.reported(&to, &copy).is_none() {
        return match facts.now.since(restore.since) < REPORT_WAIT {
            true => Step::AwaitTasks,
            false => fail(restore, format!("its node does not report the copy {copy}")),
        };
    }
    match advance(restore, facts) {
        Step::Wait(why) => fail(restore, why),
        Step::Relocate(_) => fail(restore, "the node of the copy is down".into()),
        _ if !restore.volumes[0].is_copied => fail(
            restore,
            format!("volume {name} has gone to another node meanwhile"),
        ),
        step => step,
    }
}

fn advance(restore: &mut StackRestore, facts: &Facts) -> Step {
    if restore.is_cancelled {
        return cancel(restore);
    }
    let (is_undo, mut claims) = (restore.at.is_none(), Vec::new());
    for volume in &restore.volumes {
        let Some(claim) = facts.claim(&volume.name) else {
            let why = format!("volume {} has no claim any more", volume.name);
            return if restore.may_be_mixed() {
                Step::Wait(why)
            } else {
                fail(restore, why)
            };
        };
        claims.push(claim);
    }
    let mut has_moved = false;
    for (volume, claim) in restore.volumes.iter_mut().zip(&claims) {
        has_moved |= follow(volume, claim, is_undo);
    }
    if has_moved {
        restore.phase = RestorePhase::Copying;
        return Step::Record;
    }
    // Their tasks had ended before the switch began, or the user has confirmed that the node is off.
    let has_begun = restore.has_begun_to_switch();
    let may_leave = |it: &RestoredVolume| (has_begun || it.is_forced) && facts.is_lost(&it.to);
    if !is_undo && restore.volumes.iter().any(may_leave) {
        return Step::Relocate(facts.candidates(restore, &claims));
    }
    let mut volumes = restore.volumes.iter().zip(&claims).enumerate();
    match restore.phase {
        RestorePhase::Copying => {
            match volumes.find(|(_, (it, _))| !it.is_copied) {
                Some((at, (it, _))) => {
                    return facts.awaited(&it.name, &it.to).unwrap_or(Step::Copy(at));
                }
                None => {
                    // The services would be down for as long as the job runs.
                    let mut jobs = facts.found.tasks.iter().map(|it| &it.task).filter(|it| {
                        it.desired == DesiredState::Complete
                            && it.holds_resources()
                            && it.node.as_ref().is_some_and(|node| !facts.is_down(node))
                    });
                    let uses_any = |task: &&Arc<Task>| {
                        (task.local_volumes().iter())
                            .any(|it| claims.iter().any(|claim| claim.volume == it.name))
                    };
                    if let Some(job) = jobs.find(uses_any).filter(|_| restore.stopped.is_empty()) {
                        return Step::Wait(format!(
                            "the job's task {} uses one of its volumes: let it end, or stop it",
                            job.name()
                        ));
                    }
                    restore.phase = RestorePhase::Stopping;
                }
            }
        }
        RestorePhase::Stopping => {
            let is_saved = |it: &&Claim| {
                it.backups
                    .as_ref()
                    .is_some_and(|it| it.run.is_some() && !it.is_checking())
            };
            let mut is_in_use =
                claims.iter().any(is_saved) && facts.now.since(restore.since) < BACKUP_WAIT;
            for (_, (volume, claim)) in volumes {
                if volume.is_forced && facts.is_down(&claim.node) {
                    continue;
                }
                let mut tasks = facts.found.tasks.iter().map(|it| &it.task);
                let user = tasks.find(|it| {
                    it.node.as_ref() == Some(&claim.node)
                        && it.holds_resources()
                        && it.local_volumes().iter().any(|it| it.name == volume.name)
                });
                let is_unproven = user.is_some() || volume.replaces.is_empty();
                if let Some(wait) = facts
                    .awaited(&volume.name, &claim.node)
                    .filter(|_| is_unproven)
                {
                    return wait;
                }
                if let Some(task) =
                    user.filter(|it| !restore.stopped.iter().any(|own| **own == *it.service_name))
                {
                    return Step::Wait(format!(
                        "task {} uses volume {}: let it end, or stop it",
                        task.name(),
                        volume.name
                    ));
                }
                is_in_use |= user.is_some();
            }
            if is_in_use {
                return Step::AwaitTasks;
            }
            for (volume, claim) in restore
                .volumes
                .iter_mut()
                .zip(&claims)
                .filter(|it| it.0.replaces.is_empty())
            {
                (volume.replaces, volume.replaced_at) = (claim.mark.to_string(), facts.now);
            }
            restore.phase = RestorePhase::Switching;
        }
        RestorePhase::Switching => match volumes.find(|(_, (it, _))| !it.is_switched) {
            Some((at, (volume, claim))) => match switch(at, volume, claim, is_undo, facts) {
                Some(step) => return step,
                None => restore.volumes[at].is_switched = true,
            },
            None => restore.phase = RestorePhase::Succeeded,
        },
        RestorePhase::Succeeded | RestorePhase::Failed => {}
    }
    Step::Record
}

#[cfg(test)]
mod tests;
