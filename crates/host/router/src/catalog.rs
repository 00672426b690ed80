//! The routing items that the daemon has sent so far. The catalog turns each update into the changes that the threads need,
//! and parses each secret and certificate only once.

use crate::auth::Users;
use crate::tls::{self, Certificates};
use model::route::RouteSecret;
use model::routing::{
    Egress, RoutedService, RouterSettings, RouterUpdate, RoutingItem, RoutingKey,
};
use model::{SecretOrConfigId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The ready tasks of a service. The default removes all that is known of them.
#[derive(Default, PartialEq)]
pub(crate) struct Ready {
    pub(crate) tasks: Vec<(TaskId, IpAddr)>,
    pub(crate) expects_task: bool,
}

/// What one update changes for each thread. In the lists, `None` removes a service or the users of a secret.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) settings: Option<Arc<RouterSettings>>,
    pub(crate) egress: Egress,
    pub(crate) services: Vec<(ServiceId, Option<Arc<RoutedService>>)>,
    pub(crate) tasks: BTreeMap<ServiceId, Ready>,
    pub(crate) users: Vec<(SecretOrConfigId, Option<Arc<Users>>)>,
}

/// Why a secret cannot be used for `auth` and for `cert`. Each secret is parsed for both, so that it does not matter
/// whether it arrives before or after the route that names it.
struct Unusable {
    for_auth: Option<String>,
    for_cert: Option<String>,
}

#[derive(Default)]
pub(crate) struct Catalog {
    items: BTreeMap<RoutingKey, RoutingItem>,
    with_tasks: BTreeSet<ServiceId>,
    with_secrets: BTreeMap<ServiceId, Arc<RoutedService>>,
    secrets: BTreeMap<SecretOrConfigId, Unusable>,
    bad_certificates: BTreeMap<String, String>,
}

impl Catalog {
    /// Applies an update to `certificates` at once, and returns the changes that each thread must apply. Adds one to
    /// `steps` for each changed item, which shows the daemon that a long update advances.
    pub(crate) fn apply(
        &mut self,
        update: RouterUpdate,
        certificates: &Certificates,
        steps: &AtomicU64,
    ) -> Changes {
        let RouterUpdate {
            routing,
            backends,
            egress,
            ..
        } = update;
        let mut changes = Changes {
            egress,
            ..Changes::default()
        };
        let mut wanted: BTreeMap<_, _> =
            routing.removed.into_iter().map(|key| (key, None)).collect();
        if routing.complete {
            wanted.extend(self.items.keys().map(|key| (key.clone(), None)));
            changes.tasks.extend(
                self.with_tasks
                    .iter()
                    .map(|id| (id.clone(), Ready::default())),
            );
        }
        wanted.extend(routing.put.into_iter().map(|item| (item.key(), Some(item))));
        wanted.retain(|key, item| self.items.get(key) != item.as_ref());

        // The edits are collected first and applied under one lock. So handshakes go on while keys are parsed, and then see
        // all changes at once.
        let mut edits: Vec<Edit> = Vec::new();
        for (key, item) in wanted {
            let old = match &item {
                Some(item) => self.items.insert(key.clone(), item.clone()),
                None => self.items.remove(&key),
            };
            if let Some(old) = old {
                edits.extend(self.remove(old, item.is_some(), &mut changes));
            }
            edits.extend(item.and_then(|item| self.add(item, &mut changes)));
            steps.fetch_add(1, Ordering::Relaxed);
        }
        let mut keys = isolation::write_lock(&certificates.0);
        edits.into_iter().for_each(|edit| edit(&mut keys));
        drop(keys);

        for it in backends {
            let (tasks, expects_task) = (it.tasks, it.expects_task);
            changes.tasks.insert(
                it.service,
                Ready {
                    tasks,
                    expects_task,
                },
            );
        }
        for (service, ready) in &changes.tasks {
            if *ready == Ready::default() {
                self.with_tasks.remove(service);
            } else {
                self.with_tasks.insert(service.clone());
            }
        }
        changes
    }

    fn remove(
        &mut self,
        old: RoutingItem,
        is_replaced: bool,
        changes: &mut Changes,
    ) -> Option<Edit> {
        match old {
            RoutingItem::Router(_) => changes.settings = Some(Arc::default()),
            RoutingItem::Service(service) => {
                self.with_secrets.remove(&service.id);
                if !is_replaced {
                    changes.services.push((service.id.clone(), None));
                    // The daemon reports the tasks of routed services only.
                    changes.tasks.insert(service.id.clone(), Ready::default());
                }
                return Some(Box::new(move |keys| keys.remove(&service)));
            }
            RoutingItem::Certificate(served) => {
                self.bad_certificates.remove(&served.host);
                return Some(Box::new(move |keys| drop(keys.served.remove(&served.host))));
            }
            RoutingItem::Secret(secret) => {
                self.secrets.remove(&secret.id);
                changes.users.push((secret.id.clone(), None));
                return Some(Box::new(move |keys| drop(keys.secrets.remove(&secret.id))));
            }
            RoutingItem::Drained | RoutingItem::Address(_) => {}
        }
        None
    }

    fn add(&mut self, item: RoutingItem, changes: &mut Changes) -> Option<Edit> {
        match item {
            RoutingItem::Router(settings) => changes.settings = Some(settings),
            RoutingItem::Service(service) => {
                if service
                    .routes
                    .iter()
                    .any(|it| it.auth.is_some() || it.cert.is_some())
                {
                    self.with_secrets
                        .insert(service.id.clone(), service.clone());
                }
                changes
                    .services
                    .push((service.id.clone(), Some(service.clone())));
                return Some(Box::new(move |keys| keys.add(&service)));
            }
            RoutingItem::Certificate(served) => {
                let host = served.host.clone();
                match tls::parse_bundle(
                    format!("{}\n{}", served.chain_pem, served.key.0).as_bytes(),
                ) {
                    Ok(key) => {
                        return Some(Box::new(move |keys| drop(keys.served.insert(host, key))));
                    }
                    Err(why) => drop(self.bad_certificates.insert(host, why)),
                }
            }
            RoutingItem::Secret(secret) => {
                let (id, data) = (secret.id.clone(), &secret.spec.data.0);
                let (users, key) = (Users::parse(data), tls::parse_bundle(data));
                let unusable = Unusable {
                    for_auth: users.as_ref().err().cloned(),
                    for_cert: key.as_ref().err().cloned(),
                };
                self.secrets.insert(id.clone(), unusable);
                changes.users.push((id.clone(), users.ok().map(Arc::new)));
                let key = key.ok()?;
                return Some(Box::new(move |keys| drop(keys.secrets.insert(id, key))));
            }
            RoutingItem::Drained | RoutingItem::Address(_) => {}
        }
        None
    }

    /// Describes each certificate and secret that is unusable now, in words for users.
    pub(crate) fn problems(&self) -> Vec<String> {
        let bad = self.bad_certificates.iter();
        let mut problems: Vec<_> = bad
            .map(|(host, why)| format!("the certificate of {host} is unusable: {why}"))
            .collect();
        for service in self.with_secrets.values() {
            for route in &service.routes {
                let mut check =
                    |option, secret: &Option<RouteSecret>, why: fn(&Unusable) -> Option<&str>| {
                        let Some(secret) = secret else { return };
                        let known = secret.id.as_ref().and_then(|id| self.secrets.get(id));
                        if let Some(why) = known.map_or(Some("this node has not received it"), why)
                        {
                            let (url, service, name) = (route.url(), &service.name, &secret.name);
                            problems.push(format!(
                                "route {url} of service {service} cannot use {option}={name}: {why}"
                            ));
                        }
                    };
                check("auth", &route.auth, |it| it.for_auth.as_deref());
                check("cert", &route.cert, |it| it.for_cert.as_deref());
            }
        }
        problems
    }
}

type Edit = Box<dyn FnOnce(&mut tls::Keys)>;
