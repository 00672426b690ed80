//! Tells the context of each machine about the other machines of its swarm.

use crate::Contexts;
use crate::store::{Machine, Store};
use api_types::managers::ManagerEndpoint;
use client::Result;

/// Contacts no machine: a client checks the swarm and the role of a host before it uses it.
pub(crate) fn link(store: &Store, contexts: &dyn Contexts) -> Result<()> {
    let mut machines = store.others("")?;
    machines.retain(|it| !it.swarm.is_empty() && !it.node.is_empty());
    let endpoint = |it: &Machine| {
        Ok(ManagerEndpoint {
            node_id: it.node.clone(),
            host: it.host()?.to_string(),
        })
    };
    for machine in &machines {
        let members = machines.iter().filter(|it| it.swarm == machine.swarm);
        contexts.link(&machine.name, members.map(endpoint).collect::<Result<_>>()?)?;
    }
    Ok(())
}
