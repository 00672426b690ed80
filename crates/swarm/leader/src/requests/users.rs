//! Users.

use super::{Planned, Rejected, RequestContext, in_sequence, not_found, precondition};
use model::cluster::CLUSTER_NAME;
use model::control::{ControlError, Written};
use model::route::{HTTP_PORT, HTTPS_PORT};
use model::user::{MAX_USERS, User, UserAction, UserWrite, covers};
use model::{Change, Feature, validate};
use store::Store;

pub(super) fn write(context: &RequestContext<'_>, write: UserWrite) -> Planned {
    let Some(cluster) = context.view.cluster() else {
        return not_found("cluster", CLUSTER_NAME);
    };
    let UserWrite { name, action } = write;
    if let UserAction::Create { grant, .. } | UserAction::Update { grant, .. } = &action
        && grant.stacks.iter().any(|stack| stack.ends_with('*'))
    {
        super::ensure_managers_have(context.view, Feature::Releases)?;
    }
    let mut users = cluster.users.clone();
    // Every change of a user raises the cluster's version, so a version is never used twice for one name.
    let next_version = cluster.meta.version;
    let position = users.list.iter().position(|user| user.name == name);
    match (action, position) {
        (UserAction::Create { .. }, Some(_)) => {
            let text = format!("user {name} already exists");
            return Err(Rejected(ControlError::AlreadyExists(text)));
        }
        (
            UserAction::Create {
                id,
                grant,
                certificate,
                ca,
            },
            None,
        ) => {
            validate::user(&name, &grant)?;
            if users.list.len() >= MAX_USERS {
                return precondition(format!(
                    "there are {MAX_USERS} users already: remove those that are not used any more"
                ));
            }
            if *users.ca.get_or_insert_with(|| ca.clone()) != ca {
                return Err(Rejected(ControlError::OutOfSequence));
            }
            users.list.push(User {
                id,
                name,
                grant,
                certificate,
                version: next_version,
                reductions: 0,
                created_at: context.now,
            });
        }
        (_, None) => return not_found("user", &name),
        (UserAction::Update { version, grant }, Some(at)) => {
            validate::user(&name, &grant)?;
            let user = &mut users.list[at];
            in_sequence(user.version, version)?;
            user.reductions += u64::from(!covers(&grant, &user.grant));
            (user.grant, user.version) = (grant, next_version);
        }
        (UserAction::Renew { id, certificate }, Some(at)) => {
            let user = &mut users.list[at];
            if user.id != id {
                return Err(Rejected(ControlError::OutOfSequence));
            }
            (user.certificate, user.version) = (certificate, next_version);
        }
        (UserAction::Remove, Some(at)) => drop(users.list.remove(at)),
    }
    let change = Change::SetUsers {
        if_version: cluster.meta.version,
        users: Box::new(users),
    };
    Ok((vec![change], Written::Done))
}

/// Refuses a new port for users that the cluster already uses for something else.
pub(super) fn check_port(view: &Store, old: u16, new: u16) -> Result<(), Rejected> {
    if new == old || new == 0 {
        return Ok(());
    }
    if [HTTP_PORT, HTTPS_PORT].contains(&new) && view.has_routes() {
        return precondition(format!(
            "the routers listen on port {new}: choose another API port, such as 2376"
        ));
    }
    let suffix = format!(":{new}");
    let mut managers = view.nodes().filter_map(|node| node.manager.as_ref());
    if managers.any(|manager| manager.addr.ends_with(&suffix)) {
        return precondition(format!(
            "the managers use port {new} for the nodes: choose another API port, such as 2376"
        ));
    }
    for service in view.services() {
        if service.endpoint.ports.iter().any(|p| p.published == new) {
            return precondition(format!(
                "service {} publishes port {new}: choose another API port",
                service.spec.name
            ));
        }
    }
    Ok(())
}
