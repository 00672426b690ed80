//! A deployer's view of the API: its own stacks, what is shared with them, and the nodes.
//!
//! A deployer's handlers get filtered backends and no engine, so a route that is opened to it shows no other stack. The
//! leader's refusals name a service only if `RequestContext::may_name` allows it.

pub(crate) mod exec;
mod standbys;
mod swarm;
mod volumes;

use crate::{Api, ApiError};
use api_types::events::Event;
use api_types::system::Info;
use images::{ImageRecord, LookupError};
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
    api.builds.take_if(|_| !api.actor.grant.builds);
    api.volume_backups = None;
}

/// An image of this host. For a deployer, only those exist that deployers have built for its stacks.
pub(crate) fn image(api: &Api, name: &str) -> Result<Arc<ImageRecord>, LookupError> {
    let found = api.images.inspect(name);
    if !is_deployer(&api.actor) {
        return found;
    }
    let is_own = |image: &Arc<ImageRecord>| {
        image
            .built_for
            .iter()
            .any(|it| api.actor.grant.has_stack(it))
    };
    found
        .ok()
        .filter(is_own)
        .ok_or_else(|| LookupError::NotFound(name.into()))
}

/// Refuses a deployer `what`, which a route that is open to it can also do.
pub(crate) fn admins_only(actor: &Actor, what: &str) -> Result<(), ApiError> {
    match is_deployer(actor) {
        true => Err(access::denied(actor, &format!("only an admin may {what}")).into()),
        false => Ok(()),
    }
}

/// Keeps only those texts of `/info` that the caller may read. Warnings and errors are for operators, and name backups,
/// networks and the services of all stacks.
pub(crate) fn trim_info(actor: &Actor, info: &mut Info) {
    if !is_deployer(actor) {
        return;
    }
    info.warnings = None;
    let all = std::mem::take(&mut info.swarm);
    info.swarm = api_types::swarm::Info {
        node_id: all.node_id,
        node_addr: all.node_addr,
        local_node_state: all.local_node_state,
        control_available: all.control_available,
        remote_managers: all.remote_managers,
        nodes: all.nodes,
        managers: all.managers,
        cluster: all.cluster,
        ..Default::default()
    };
    if !all.error.is_empty() {
        info.swarm.error = "the swarm has a problem: ask an admin to run 'starling info'".into();
    }
}

/// Whether the caller may see an event. A host's local events can show an admin's commands.
pub(crate) fn shows(actor: &Actor, event: &Event) -> bool {
    let is_own = || event.kind == "node" || actor.grant.owns(&event.actor.attributes);
    !is_deployer(actor) || (event.scope == "swarm" && is_own())
}
