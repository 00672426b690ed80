//! The stamps of disposable stacks; see [`model::stack::disposable`].

use super::Run;
use crate::{Changed, Event};
use model::user::Users;
use model::{Cluster, Service, ServiceId, stack};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Once a list of stamps is longer than this, the entries without services and volumes are dropped. They are kept
/// until then, because a node's report of a new volume may come late.
const KEPT_STAMPS: usize = 200;

/// The users after `Change::SetUsers`. Stamps change without a new version of the cluster, so those in `new` may be
/// stale, and the stored ones take precedence.
pub(super) fn replaced(old: &Users, new: &Users) -> Users {
    let (mut disposable, mut disposed) = (new.disposable.clone(), old.disposed.clone());
    disposable.extend(old.disposable.clone());
    disposable.retain(|name, _| new.mark_covers(name));
    disposed.retain(|_, name| new.mark_covers(name));
    Users {
        disposable,
        disposed,
        ..new.clone()
    }
}

/// What a proposal has done to the services of one stack.
#[derive(Default)]
struct Turnover<'a> {
    added: Vec<&'a ServiceId>,
    removed: usize,
    /// Whether one of the removed services goes on outside of the stack, with its volumes.
    has_lost_one: bool,
}

fn stack_of(service: Option<&Arc<Service>>) -> Option<&str> {
    stack::of(&service.filter(|it| !it.spec.is_one_off_job())?.spec.labels)
}

fn turnovers(events: &[Event]) -> BTreeMap<&str, Turnover<'_>> {
    let mut all = BTreeMap::<_, Turnover<'_>>::new();
    for event in events {
        let Event::Service(Changed { id, old, new, .. }) = event else {
            continue;
        };
        let (was, is) = (stack_of(old.as_ref()), stack_of(new.as_ref()));
        if let Some(name) = was.filter(|_| was != is) {
            let own = all.entry(name).or_default();
            own.removed += 1;
            own.has_lost_one |= new.is_some();
        }
        if let Some(name) = is.filter(|_| was != is) {
            all.entry(name).or_default().added.push(id);
        }
    }
    all
}

impl Run<'_> {
    /// Sets or removes the stamps of the stacks whose services the proposal has changed. The user who gives a stack its first
    /// service decides whether it is disposable. A stack also loses its stamp if a service leaves it and lives on.
    pub(super) fn follow_new_stacks(&mut self) {
        let Some(users) = self.tables.cluster().map(|it| &it.users) else {
            return;
        };
        let mut changes = Vec::new();
        for (name, turnover) in turnovers(&self.events) {
            let has_stamp = users.disposable.contains_key(name);
            let is_marked = (users.named(self.user)).is_some_and(|it| it.grant.disposes_of(name));
            let first = turnover.added.first().filter(|_| {
                has_stamp != is_marked
                    && self.tables.services_in(name).count() + turnover.removed
                        == turnover.added.len()
            });
            if has_stamp && (turnover.has_lost_one || first.is_some()) {
                changes.push((name.to_owned(), None));
            } else if let Some(id) = first {
                // The stamp is the ID of the stack's first service: that is unique, and the same on all managers.
                changes.push((name.to_owned(), Some(id.to_string())));
            }
        }
        for (name, stamp) in changes {
            self.change_stamps(|users| match stamp {
                Some(stamp) => drop(users.disposable.insert(name, stamp)),
                None => drop(users.disposable.remove(&name)),
            });
        }
    }

    /// Marks the volumes of a removed stack for deletion, if the stack was disposable.
    pub(super) fn dispose_of(&mut self, name: &str) {
        let cluster = self.tables.cluster();
        if let Some(stamp) = cluster.and_then(|it| it.users.disposable.get(name).cloned()) {
            self.change_stamps(|users| {
                users.disposable.remove(name);
                users.disposed.insert(stamp, name.to_owned());
            });
        }
    }

    fn change_stamps(&mut self, change: impl FnOnce(&mut Users)) {
        let Some(old) = self.tables.cluster() else {
            return;
        };
        let mut new = Cluster::clone(old);
        let users = &mut new.users;
        let reported = || {
            let volumes = self.tables.indexes.stamps.values();
            BTreeSet::from_iter(volumes.flat_map(BTreeMap::values))
        };
        if users.disposed.len() > KEPT_STAMPS {
            let reported = reported();
            users.disposed.retain(|stamp, _| reported.contains(stamp));
        }
        if users.disposable.len() > KEPT_STAMPS {
            let (reported, services) = (reported(), self.tables.services.values());
            let running = BTreeSet::from_iter(services.filter_map(|it| stack_of(Some(it))));
            (users.disposable).retain(|name, stamp| {
                running.contains(name.as_str()) || reported.contains(&*stamp)
            });
        }
        change(users);
        self.put(new);
    }
}
