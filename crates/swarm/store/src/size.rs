//! A running estimate of the state's size, so that growth can be refused long before a snapshot is too large for
//! managers to hold and send.
//!
//! The sum is an upper estimate of a snapshot's size. A service's spec is measured by the bytes that it feeds to a
//! hasher, and other objects by the length of their `Debug` output. Both include every current and future field.

use crate::{Changed, Event, Store};
use model::site_certificate::SiteCertificate;
use model::stack::Stack;
use model::{Change, Claim, Network, Node, SecretOrConfig, Service, ServiceSpec, Task};
use std::fmt::{self, Write};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The maximum size of the state. A new manager receives this much within seconds on a typical network, and needs
/// several times as much memory while loading it. It fits thousands of services, or a thousand secrets of the largest
/// size.
pub const MAX_STATE_BYTES: u64 = 512 << 20;

/// The size of an object without its strings: IDs, times and numbers.
const OBJECT: u64 = 256;
/// The size of a task without its status strings. Its spec is counted with its service.
const TASK: u64 = 600;
/// The tag and the length of an encoded field.
const FIELD: u64 = 4;

struct Length(u64);

impl Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len() as u64;
        Ok(())
    }
}

impl Hasher for Length {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len() as u64 + FIELD;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn length(value: &impl fmt::Debug) -> u64 {
    let mut length = Length(0);
    // The writer never fails, and neither does derived code.
    let _ = write!(length, "{value:?}");
    length.0
}

/// An upper estimate of the bytes of an encoded spec.
pub fn spec(spec: &ServiceSpec) -> u64 {
    // Every manager does this for every write, and `Debug` takes ten times as long.
    hashed(spec)
}

/// The same for any part of a spec.
pub fn hashed(value: &impl Hash) -> u64 {
    let mut length = Length(0);
    value.hash(&mut length);
    length.finish()
}

/// The specs that a snapshot stores for a service, some of them more than once.
fn specs(service: &Service) -> impl Iterator<Item = &Arc<ServiceSpec>> {
    let history = service.history.iter().map(|revision| &revision.spec);
    let others = history.chain(&service.previous_spec);
    // Once more for the template that its tasks share.
    others.chain([&service.spec, &service.spec])
}

/// The size of a service. The constant covers its update status.
fn service(service: &Service) -> u64 {
    OBJECT + specs(service).map(|s| spec(s)).sum::<u64>()
}

/// A service's size before and after a change, without the specs that are in both. Measuring a spec takes microseconds,
/// and an update changes only one of many.
fn both_services(old: Option<&Service>, new: Option<&Service>) -> (u64, u64) {
    let mut left: Vec<&Arc<ServiceSpec>> = old.into_iter().flat_map(specs).collect();
    let mut added = Vec::new();
    for new in new.into_iter().flat_map(specs) {
        match left.iter().position(|old| Arc::ptr_eq(old, new)) {
            Some(same) => drop(left.swap_remove(same)),
            None => added.push(new),
        }
    }
    let measure = |specs: Vec<&Arc<ServiceSpec>>| {
        let mut sum = 0;
        let mut last: Option<(&Arc<ServiceSpec>, u64)> = None;
        for one in specs {
            let known = last.filter(|(known, _)| Arc::ptr_eq(known, one));
            let size = known.map_or_else(|| spec(one), |(_, size)| size);
            last = Some((one, size));
            sum += size;
        }
        sum
    };
    let object = |service: Option<&Service>| service.map_or(0, |_| OBJECT);
    (measure(left) + object(old), measure(added) + object(new))
}

fn secret_or_config(secret_or_config: &SecretOrConfig) -> u64 {
    OBJECT + length(&secret_or_config.spec) + secret_or_config.spec.data.0.len() as u64
}

fn stack(stack: &Stack) -> u64 {
    let revisions = stack
        .revisions
        .iter()
        .map(|it| OBJECT + length(&it.failure));
    let settings = stack.settings.as_ref().map_or(0, length);
    let variables = stack
        .variables
        .iter()
        .map(|it| it.size() as u64)
        .sum::<u64>();
    OBJECT + settings + variables + revisions.chain(stack.specs().map(spec)).sum::<u64>()
}

fn task(task: &Task) -> u64 {
    let status = &task.status;
    let container = status.container.as_ref().map_or(0, |c| c.id.len());
    TASK + (status.message.len() + status.error.len() + container) as u64
}

fn node(node: &Node) -> u64 {
    OBJECT + length(node)
}

fn network(network: &Network) -> u64 {
    OBJECT + length(network)
}

fn claim(claim: &Claim) -> u64 {
    let moves = usize::from(claim.moved.is_some()) + claim.retired.len() + claim.discarded.len();
    OBJECT * (1 + moves as u64)
        + (claim.volume.len() + claim.host.len() + claim.service.len()) as u64
        + length(&claim.follows)
        + claim.backups.as_ref().map_or(0, length)
}

/// `Debug` omits the keys.
fn site_certificate(certificate: &SiteCertificate) -> u64 {
    let issued = certificate.issued.iter().map(|it| &it.key);
    let keys = issued.chain(certificate.order.iter().map(|it| &it.key));
    OBJECT + length(certificate) + keys.map(|key| key.0.len() as u64).sum::<u64>()
}

/// The size of an event's object before and after the change.
fn of_event(event: &Event) -> (u64, u64) {
    fn both<T>(old: Option<&T>, new: Option<&T>, size: fn(&T) -> u64) -> (u64, u64) {
        (old.map_or(0, size), new.map_or(0, size))
    }
    match event {
        Event::Cluster(_) => (0, 0),
        // Its progress changes all the time, its specification hardly ever.
        Event::Service(Changed {
            old: Some(old),
            new: Some(new),
            ..
        }) if Arc::ptr_eq(&old.spec, &new.spec) && old.history.len() == new.history.len() => (0, 0),
        Event::Service(Changed { old, new, .. }) => both_services(old.as_deref(), new.as_deref()),
        Event::Stack(Changed { old, new, .. }) => both(old.as_deref(), new.as_deref(), stack),
        Event::Task(Changed { old, new, .. }) => both(old.as_deref(), new.as_deref(), task),
        Event::Node(Changed { old, new, .. }) => both(old.as_deref(), new.as_deref(), node),
        Event::SecretOrConfig(Changed { old, new, .. }) => {
            both(old.as_deref(), new.as_deref(), secret_or_config)
        }
        Event::Network(Changed { old, new, .. }) => both(old.as_deref(), new.as_deref(), network),
        Event::Claim(Changed { old, new, .. }) => both(old.as_deref(), new.as_deref(), claim),
        Event::SiteCertificate(Changed { old, new, .. }) => {
            both(old.as_deref(), new.as_deref(), site_certificate)
        }
    }
}

impl Event {
    /// The approximate bytes that this change took out of the state, and that stay in memory as long as the event does.
    pub fn replaced_size(&self) -> u64 {
        match self {
            Event::Cluster(changed) => changed.old.as_ref().map_or(0, length),
            // `of_event` would measure the new object too, which is slow.
            Event::Node(changed) => changed.old.as_deref().map_or(0, node),
            Event::Network(changed) => changed.old.as_deref().map_or(0, network),
            Event::Stack(changed) => changed.old.as_deref().map_or(0, stack),
            Event::Service(Changed { old: None, .. }) => 0,
            _ => of_event(self).0,
        }
    }
}

impl Store {
    /// The approximate size of a snapshot in bytes; compare with [`MAX_STATE_BYTES`].
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The approximate growth of the state from these changes, including the tasks that they will cause. Changes that
    /// only remove count as zero.
    pub fn growth(&self, changes: &[Change]) -> u64 {
        changes.iter().map(|change| self.growth_by(change)).sum()
    }

    fn growth_by(&self, change: &Change) -> u64 {
        let tasks =
            |new: &ServiceSpec, old: u64| new.replicas().saturating_sub(old).saturating_mul(TASK);
        match change {
            Change::CreateService { spec: new, .. } => 3 * spec(new) + tasks(new, 0) + OBJECT,
            Change::UpdateService { id, spec: new, .. } => {
                let Some(old) = self.service(id) else {
                    return 0;
                };
                // Fewer replicas make room.
                if new.replicas() < old.spec.replicas() {
                    return 0;
                }
                spec(new) + tasks(new, old.spec.replicas())
            }
            Change::CreateSecretOrConfig(new) => secret_or_config(new),
            Change::UpdateSecretOrConfig { labels, .. } => length(labels),
            Change::CreateNode(new) => node(new),
            Change::CreateNetwork(new) => network(new),
            Change::UpdateNodeSpec { spec, .. } => length(spec),
            _ => 0,
        }
    }

    pub(crate) fn note_size(&mut self, event: &Event) {
        let (before, after) = of_event(event);
        self.size = (self.size + after).saturating_sub(before);
    }

    pub(crate) fn measure(&self) -> u64 {
        let services: u64 = self.services().map(|s| service(s)).sum();
        let tasks: u64 = self.tables.tasks.values().map(|t| task(t)).sum();
        let nodes: u64 = self.nodes().map(|n| node(n)).sum();
        let secrets_and_configs: u64 = self
            .tables
            .secrets_and_configs
            .values()
            .map(|p| secret_or_config(p))
            .sum();
        let networks: u64 = self.networks().map(|n| network(n)).sum();
        let claims: u64 = self.claims().map(|c| claim(c)).sum();
        let certificates: u64 = self.site_certificates().map(|c| site_certificate(c)).sum();
        let stacks: u64 = self.stacks().map(|it| stack(it)).sum();
        services + stacks + tasks + nodes + secrets_and_configs + networks + claims + certificates
    }
}
