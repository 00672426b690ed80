//! Volumes that have data before their first claim, as after `compose up` on one host.

use model::volume::claim::LocalVolume;
use model::{Claim, ClaimState, Node, Task, constraint};
use store::Store;

/// The hosts that a reason names.
const MAX_HOSTS: usize = 5;

/// A claim that leads the task to the data of `volumes`, which it is about to claim for its slot alone. `claims` are
/// those of its other volumes.
///
/// # Errors
/// Says why the task waits, unless exactly one host has all the data and meets its constraints.
pub(super) fn expected_claim<'a>(
    view: &Store,
    task: &Task,
    volumes: impl Iterator<Item = &'a LocalVolume>,
    claims: &[&Claim],
) -> Result<Option<Claim>, String> {
    let allows = |node: &Node| {
        (task.spec.placement.iter()).all(|it| constraint::all_match(&it.constraints, node))
            && claims.iter().all(|claim| claim.node == node.id)
    };
    let mut found: Option<(&String, Vec<&Node>)> = None;
    for LocalVolume { name, .. } in volumes {
        let hosts = Vec::from_iter(view.hosts_with_data(name));
        if hosts.is_empty() {
            continue;
        }
        let (_, left) = found.get_or_insert_with(|| (name, hosts.clone()));
        left.retain(|node| hosts.iter().any(|it| it.id == node.id) && allows(node));
        if left.is_empty() {
            return Err(format!(
                "volume {name} has data on {}, where the task cannot run: bring it along with 'starling volume claim {name} NODE' and 'starling volume move', or remove it there to start empty",
                names(&hosts)
            ));
        }
    }
    let Some((name, hosts)) = found else {
        return Ok(None);
    };
    match hosts[..] {
        [node] => Ok(Some(Claim::new(name.clone(), task, node, ClaimState::New))),
        _ => Err(format!(
            "volume {name} has data on {}: choose one with 'starling volume claim {name} NODE'",
            names(&hosts)
        )),
    }
}

fn names(hosts: &[&Node]) -> String {
    notation::text::listed(hosts.iter().map(|host| host.hostname()), MAX_HOSTS)
}
