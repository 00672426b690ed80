//! Decides where a project's volumes go, and what becomes of those that the swarm has already. No I/O.

use super::layout::Data;
use crate::decide::Target;
use api_types::swarm::Node;
use api_types::system::Info;
use std::collections::{BTreeMap, BTreeSet};

/// The node for data that nothing ties to another: the one that `--node` names, the old host itself, or the manager.
pub(super) fn default_node<'a>(
    target: &'a Target,
    old: &Info,
    renames: &[(String, String)],
) -> Result<&'a Node, String> {
    let nodes = target.nodes.iter();
    let usable = nodes.filter(|it| it.status.state == "ready" && it.spec.availability == "active");
    let named = match renames {
        [] => None,
        [(from, to)] if *from == old.name => Some(to),
        _ => {
            let old = &old.name;
            return Err(format!("a project has one host: write --node {old}=NODE"));
        }
    };
    let usable = usable.filter(|it| named.is_none_or(|name| it.description.hostname == *name));
    let best = usable.min_by_key(|it| {
        (
            it.id != old.swarm.node_id,
            it.id != target.info.swarm.node_id,
        )
    });
    best.ok_or_else(|| {
        let node = named.map_or(String::new(), |name| format!(" named {name}"));
        format!("no node{node} is ready and active: see 'starling node ls'")
    })
}

/// The node of each of `data`. Volumes that services tie together get the same one, because a task needs all of its own.
/// `fixed` has the nodes of those that have one already.
pub(super) fn place<'a>(
    data: &[Data],
    fixed: &BTreeMap<&str, &'a Node>,
    default: &'a Node,
) -> Result<Vec<&'a Node>, String> {
    let node_of = |own: &Data| {
        let (mut services, mut known) = (own.services.clone(), 0);
        let is_tied = |it: &Data, services: &BTreeSet<String>| {
            it.name == own.name || !it.services.is_disjoint(services)
        };
        while known < services.len() {
            known = services.len();
            let tied = Vec::from_iter(data.iter().filter(|it| is_tied(it, &services)));
            services.extend(tied.iter().flat_map(|it| it.services.clone()));
        }
        let tied = data.iter().filter(|it| is_tied(it, &services));
        let mut nodes = tied.filter_map(|it| Some((&it.name, *fixed.get(it.name.as_str())?)));
        let Some((first, node)) = nodes.next() else {
            return Ok(default);
        };
        match nodes.find(|it| it.1.id != node.id) {
            None => Ok(node),
            Some((other, elsewhere)) => Err(format!(
                "volume {first} is on {} and volume {other} on {}, but the project's services need both on one host: move one with 'starling volume move'",
                node.description.hostname, elsewhere.description.hostname
            )),
        }
    };
    data.iter().map(node_of).collect()
}

/// What is known of a volume that has files in the swarm, and that no service uses. The texts are checksums.
#[derive(Debug, Clone, Copy)]
pub(super) struct Existing<'a> {
    pub(super) ours: &'a str,
    /// Absent while the project runs.
    pub(super) theirs: Option<&'a str>,
    /// That of the last verified copy.
    pub(super) copied: Option<&'a str>,
    pub(super) is_claimed: bool,
    pub(super) may_overwrite: bool,
}

/// What becomes of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It has no files in the swarm.
    Fill,
    Replace,
    /// It has the project's files, with this checksum.
    Unchanged(String),
    /// It has files that the project's host may lack.
    Conflict,
}

impl Existing<'_> {
    pub(super) fn verdict(self) -> Verdict {
        match self.theirs == Some(self.ours) {
            true if self.is_claimed => Verdict::Unchanged(self.ours.into()),
            // An interrupted import may have stored the files without the claim.
            true => Verdict::Replace,
            false if self.copied == Some(self.ours) || self.may_overwrite => Verdict::Replace,
            false => Verdict::Conflict,
        }
    }
}
