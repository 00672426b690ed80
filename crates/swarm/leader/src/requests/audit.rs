//! The audit record of a request. It is part of the request's proposal, so it is committed with the change or not at
//! all, and only once.

use super::RequestContext;
use model::audit::{AuditRecord, object_name};
use model::control::WriteRequest;
use model::describe::Object;
use model::{Change, ServiceId};
use std::sync::Arc;
use store::Store;

/// The change that records `request`, unless no user made it.
pub(super) fn record(context: &RequestContext<'_>, request: &WriteRequest) -> Option<Change> {
    let described = request.write.describe();
    Some(Change::Audit(Arc::new(AuditRecord {
        at: context.now,
        user: request.actor.name.clone(),
        action: described.action?,
        object: object_name(&name(context.view, described.object)),
    })))
}

/// The record for a prediction, which knows only its caller's rights. The store tells by the record whether a new stack
/// is disposable.
pub(super) fn predicted_record(context: &RequestContext<'_>) -> Option<Change> {
    let mut users = context.view.cluster()?.users.list.iter();
    let user = users.find(|it| it.grant.disposable && it.grant == *context.grant)?;
    Some(Change::Audit(Arc::new(AuditRecord {
        at: context.now,
        user: user.name.clone(),
        action: String::new(),
        object: String::new(),
    })))
}

/// The names of the objects of a write.
fn name(view: &Store, object: Object<'_>) -> String {
    match object {
        Object::Name(name) => name.to_owned(),
        Object::Address(address) => address.to_string(),
        Object::Services(ids) => {
            let name = |id: &ServiceId| {
                let found = view.service(id);
                found.map_or_else(|| id.to_string(), |it| it.spec.name.clone())
            };
            Vec::from_iter(ids.iter().map(name)).join(",")
        }
        Object::Tasks(ids) => {
            let names = ids.iter().filter_map(|id| Some(view.task(id)?.name()));
            Vec::from_iter(names).join(",")
        }
        Object::SecretOrConfig(id) => {
            let found = view.secret_or_config(id);
            found.map_or_else(|| id.to_string(), |it| it.spec.name.clone())
        }
        Object::Network(id) => {
            let name = view.network(id).map(|it| it.spec.name.clone());
            name.unwrap_or_default()
        }
        Object::Node(id) => {
            let found = view.node(id);
            found.map_or(id.as_str(), |it| it.hostname()).to_owned()
        }
    }
}
