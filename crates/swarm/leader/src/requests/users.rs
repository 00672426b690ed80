//! Users.

use super::{Planned, Rejected, RequestContext, in_sequence, invalid, not_found, precondition};
use model::actor::Grant;
use model::cluster::CLUSTER_NAME;
use model::control::{ControlError, Written};
use model::route::{HTTP_PORT, HTTPS_PORT};
use model::user::{MAX_USERS, User, UserAction, UserWrite, covers};
use model::{Change, ServiceId, stack, validate};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The stacks that a refusal names, which keeps it to a few KiB.
const MAX_NAMED: usize = 50;

pub(super) fn write(context: &mut RequestContext<'_>, write: UserWrite) -> Planned {
    let view = context.view;
    let Some(cluster) = view.cluster() else {
        return not_found("cluster", CLUSTER_NAME);
    };
    let UserWrite {
        name,
        action,
        confirmed,
    } = write;
    let mut users = cluster.users.clone();
    let mut marked = None;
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
            marked = Some(newly_disposable(context, None, &grant, &confirmed)?);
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
            marked = Some(newly_disposable(
                context,
                Some(&user.grant),
                &grant,
                &confirmed,
            )?);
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
    users.disposable = marked.unwrap_or_default();
    users.disposed.clear();
    let change = Change::SetUsers {
        if_version: cluster.meta.version,
        users: Box::new(users),
    };
    Ok((vec![change], Written::Done))
}

/// The existing stacks that become disposable with `grant`, and their stamps. Refuses unless all that the mark reaches
/// for the first time are `confirmed`.
fn newly_disposable(
    context: &mut RequestContext<'_>,
    old: Option<&Grant>,
    grant: &Grant,
    confirmed: &[String],
) -> Result<BTreeMap<String, String>, Rejected> {
    if let Some(name) = confirmed.iter().find(|it| !grant.disposes_of(it)) {
        return invalid(format!(
            "stack {} cannot be confirmed: the user needs that stack, and --disposable",
            model::audit::object_name(name)
        ));
    }
    if !grant.disposable {
        return Ok(BTreeMap::new());
    }
    let view = context.view;
    let confirmed = BTreeSet::from_iter(confirmed.iter().map(String::as_str));
    let stacks = view.services().filter_map(|it| stack::of(&it.spec.labels));
    let covered = stacks.filter(|it| grant.has_stack(it) && !view.is_disposable_stack(it));
    let (agreed, mut open): (BTreeSet<_>, BTreeSet<_>) =
        covered.partition(|it| confirmed.contains(it));
    open.retain(|name| old.is_none_or(|it| !it.disposes_of(name)));
    if !open.is_empty() {
        let more = if open.len() > MAX_NAMED { ",..." } else { "" };
        let names = Vec::from_iter(open.into_iter().take(MAX_NAMED)).join(",");
        return precondition(format!(
            "existing stacks would become disposable, and get no more backups or standbys: narrow the user's stacks, or agree with --confirm-stack {names}{more}"
        ));
    }
    let stamped = |name: &str| {
        (
            name.to_owned(),
            ServiceId::generate(context.ids).to_string(),
        )
    };
    Ok(agreed.into_iter().map(stamped).collect())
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
