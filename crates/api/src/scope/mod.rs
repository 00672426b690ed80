//! A deployer's view of the API: its own stacks, what is shared with them, and the nodes.

pub(crate) mod exec;
mod swarm;
mod volumes;

use crate::{Api, ApiError};
use api_types::events::Event;
use model::Actor;
use model::actor::UserRole;
use std::sync::Arc;

pub(crate) fn is_deployer(actor: &Actor) -> bool {
    actor.grant.role == UserRole::Deployer
}

/// Replaces the backends of an admitted request with ones that show only what its caller may see.
pub(crate) fn confine(api: &mut Api) {
    if !is_deployer(&api.actor) {
        return;
    }
    api.swarm = Arc::new(swarm::Scoped {
        all: Arc::clone(&api.swarm),
        actor: Arc::clone(&api.actor),
    });
    api.volumes = Arc::new(volumes::Scoped {
        all: Arc::clone(&api.volumes),
        actor: Arc::clone(&api.actor),
    });
    // This host's containers and local networks belong to admins.
    api.engine = None;
    api.builds = None;
}

/// Refuses a deployer `what`, which a route that is open to it can also do.
pub(crate) fn admins_only(actor: &Actor, what: &str) -> Result<(), ApiError> {
    match is_deployer(actor) {
        true => Err(access::denied(actor, &format!("only an admin may {what}")).into()),
        false => Ok(()),
    }
}

/// Whether the caller may see an event. A host's local events can show an admin's commands.
pub(crate) fn shows(actor: &Actor, event: &Event) -> bool {
    let is_own = || event.kind == "node" || actor.grant.owns(&event.actor.attributes);
    !is_deployer(actor) || (event.scope == "swarm" && is_own())
}
