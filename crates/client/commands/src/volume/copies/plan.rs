//! Which operation makes a copy the volume's data, and what a user is told before it.

use super::inventory::{Entry, Inventory, Kind, is_up};
use crate::volume::backup;
use api_types::starling::VolumeClaim;
use api_types::swarm::Node;
use client::{Error, Result};
use notation::units::human_duration;

/// How the volume gets the data of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// The volume has that data already.
    Keep,
    Move,
    FailOver,
    /// The copy already has the volume's name on its host, so it only needs the claim.
    Claim,
    /// The copy is the retired copy `name`.
    Reinstate {
        name: String,
    },
    /// The backup first becomes a retired copy.
    Restore {
        id: String,
    },
}

/// The host that gets the volume. Its node is empty without a swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VolumeHost {
    pub(super) node: String,
    pub(super) host: String,
}

/// What `volume use` is about to do.
pub(super) struct UsePlan<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) entry: &'a Entry,
    pub(super) operation: Operation,
    pub(super) place: VolumeHost,
    /// The services that mount the volume and are meant to run.
    pub(super) services: Vec<String>,
    /// The claims of the other volumes that the volume's services need on the same host.
    pub(super) companions: Vec<&'a VolumeClaim>,
}

/// The error for an entry that cannot be used.
pub(super) fn refusal(entry: &Entry, why: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot use {}: {why}", entry.id))
}

fn is_lost(claim: &VolumeClaim) -> bool {
    matches!(claim.status.as_str(), "down" | "removed")
}

/// The entry with this name.
pub(super) fn find<'a>(inventory: &'a Inventory, id: &str) -> Result<&'a Entry> {
    let (volume, mut named) = (
        &inventory.volume,
        inventory.entries.iter().filter(|it| it.id == id),
    );
    let count = match (named.next(), named.next()) {
        (Some(entry), None) => return Ok(entry),
        (None, _) => "no copy",
        _ => "several copies",
    };
    Err(Error::Failed(format!(
        "volume {volume} has {count} named {id}: see 'starling volume copies {volume}'"
    )))
}

/// Chooses the operation. `force` permits a risky operation but never changes the choice, so it cannot turn a move into a
/// failover.
pub(super) fn operation(inventory: &Inventory, entry: &Entry, force: bool) -> Result<Operation> {
    let (volume, claim) = (&inventory.volume, inventory.claim());
    let refuse = |why: String| Err(refusal(entry, why));
    let another = format!("choose another from 'starling volume copies {volume}'");
    if entry.is_reachable == Some(false) {
        return refuse(format!(
            "{} is not reachable: bring it back, or {another}",
            entry.host
        ));
    }
    let standbys = claim.and_then(|claim| claim.standbys.as_ref());
    let works = claim.is_some_and(|claim| is_up(&claim.status))
        && standbys.is_none_or(|it| it.obstacle.is_empty());
    let operation = match &entry.kind {
        Kind::Current => return Ok(Operation::Keep),
        Kind::Standby if works => return Ok(Operation::Move),
        Kind::Standby | Kind::Backup { .. } if entry.time.is_none() => {
            return refuse(format!("it {}: {another}", entry.note));
        }
        Kind::Standby => Operation::FailOver,
        Kind::Old { name } if name == volume => Operation::Claim,
        Kind::Old { name } => Operation::Reinstate { name: name.clone() },
        Kind::Backup { id } => Operation::Restore { id: id.clone() },
    };
    let Some(claim) = claim else {
        return Ok(operation);
    };
    let (host, is_failover) = (&claim.host, operation == Operation::FailOver);
    let has_lease = is_failover && standbys.is_some_and(|it| it.automatic);
    let is_in_step = inventory.is_in_step(entry);
    if is_lost(claim) && !force && !has_lease && !is_in_step {
        refuse(format!(
            "{host} may only be cut off, and still be writing to volume {volume}: make sure that it is off, and use --force"
        ))
    } else if is_failover && !force && !is_in_step && standbys.is_some_and(|it| !it.sync.is_empty())
    {
        refuse("it is not in step, so it may lack commits: --force accepts that".into())
    } else if !is_lost(claim) && is_failover && !force {
        refuse(format!(
            "{host} cannot serve volume {volume} now, but may recover with all writes: --force gives up those since this copy"
        ))
    } else if !is_lost(claim) && !is_failover && !is_up(&claim.status) {
        refuse(format!(
            "{host} is neither connected nor down yet, so its tasks cannot be stopped: try again in a moment"
        ))
    } else {
        Ok(operation)
    }
}

/// The operation of `--failover`, which does not ask the volume's host for its last writes.
pub(super) fn failover(entry: &Entry) -> Result<Operation> {
    match (&entry.kind, entry.time) {
        (Kind::Standby, Some(_)) => Ok(Operation::FailOver),
        (Kind::Standby, None) => Err(refusal(entry, format!("it {}", entry.note))),
        _ => Err(refusal(entry, "--failover needs a standby")),
    }
}

/// Whether a node starts tasks.
pub(super) fn takes_tasks(node: &Node) -> bool {
    node.status.state == "ready" && node.spec.availability == "active"
}

/// The nodes on which a backup may be restored, the best first: the volume's own node, then the node of another volume that
/// its services need, then the node of one of its standbys.
pub(super) fn hosts_for_backup(
    inventory: &Inventory,
    companions: &[&VolumeClaim],
    mut nodes: Vec<Node>,
) -> Vec<Node> {
    nodes.retain(takes_tasks);
    nodes.sort_by_cached_key(|node| {
        let has = |kind: Kind| {
            let mut entries = inventory.entries.iter();
            entries.any(|entry| entry.kind == kind && entry.node == node.id)
        };
        let has_companion = companions.iter().any(|claim| claim.node_id == node.id);
        let host = node.description.hostname.clone();
        (
            !has(Kind::Current),
            !has_companion,
            !has(Kind::Standby),
            host,
        )
    });
    nodes
}

impl UsePlan<'_> {
    /// Whether the client changes the claim itself. In a move or a failover, the swarm changes it.
    fn is_switch(&self) -> bool {
        use Operation::{Claim, Reinstate, Restore};
        matches!(self.operation, Claim | Reinstate { .. } | Restore { .. })
    }

    /// The services that must be stopped first. There are none if the volume's host is lost, because the swarm cannot stop
    /// tasks there.
    pub(super) fn to_stop(&self) -> &[String] {
        match self.is_switch() && !self.inventory.claim().is_some_and(is_lost) {
            true => &self.services,
            false => &[],
        }
    }

    /// Says which other volume the tasks will wait for, because it stays on another host.
    pub(super) fn obstacle(&self) -> Option<String> {
        let mut companions = self.companions.iter().filter(|_| self.is_switch());
        let apart = companions.find(|claim| claim.node_id != self.place.node)?;
        let (volume, host, here) = (&apart.volume, &apart.host, &self.place.host);
        Some(format!(
            "tasks also need volume {volume}, which is on {host}, so they wait until it is on {here} too: see 'starling volume copies {volume}'"
        ))
    }

    /// What happens, what is lost and what is kept.
    pub(super) fn describe(&self) -> Vec<String> {
        let (volume, id, to) = (&self.inventory.volume, &self.entry.id, &self.place.host);
        let from = self.inventory.current().map(|entry| entry.host.as_str());
        let route = format!("from {} to its standby on {to}", from.unwrap_or_default());
        let mut lines = vec![match self.operation {
            Operation::Keep => return vec![format!("Volume {volume} keeps its data on {to}.")],
            Operation::Move => format!("Volume {volume} moves {route}."),
            Operation::FailOver => format!("Volume {volume} fails over {route}."),
            _ => format!("Volume {volume} gets the files of {id}, on {to}."),
        }];
        if let Some(from) = from {
            lines.push(format!("Lost: {}.", self.loss()));
            lines.push(format!("Kept: the present data, as an old copy on {from}."));
        }
        let others = Vec::from_iter(self.companions.iter().map(|claim| claim.volume.as_str()));
        match (others.join(", "), self.is_switch()) {
            (others, _) if others.is_empty() => {}
            (others, false) => lines.push(format!("Together with it: {others}.")),
            (others, true) => lines.push(format!(
                "Not changed: {others}. To change several volumes before a task sees them, stop the services first."
            )),
        }
        if !self.to_stop().is_empty() {
            lines.push(format!(
                "Stopped for the switch: {}.",
                self.to_stop().join(", ")
            ));
        }
        lines.extend(self.obstacle().map(|why| format!("WARNING: {why}")));
        lines
    }

    fn loss(&self) -> String {
        let when = self.entry.time.map(|time| {
            let age = human_duration(self.inventory.now.since(time)).to_lowercase();
            format!("{} ({age} ago)", backup::time(time))
        });
        match (&self.operation, when) {
            (Operation::Move, _) => "nothing".into(),
            _ if self.inventory.is_in_step(self.entry) => {
                "no commit that had reached the volume".into()
            }
            (Operation::FailOver | Operation::Restore { .. }, Some(when)) => {
                format!("the writes since {when}")
            }
            (_, Some(when)) => {
                format!("the writes that this copy lacks; it was last written at {when}")
            }
            (_, None) => "the writes that this copy lacks".into(),
        }
    }
}
