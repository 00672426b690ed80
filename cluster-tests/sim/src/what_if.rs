//! Ends each run with the loss of a host, and compares the containers with the answer of `swarm what-if`: the same
//! services, routes and addresses must stop, for no longer than it has said, and the same must be left with fewer tasks.

use super::events::Event;
use super::world::World;
use super::{HOSTS, MANAGERS};
use leader::what_if::{Facts, SpecDoubt, answer, doubted_specs};
use model::routing::RoutingKey;
use model::service::UpdateState;
use model::what_if::{Effect, EffectKind, HostLoss};
use model::{NodeId, Service, TaskId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

const PERIOD: Duration = Duration::from_millis(500);
/// How long the swarm is watched. It exceeds the workload's waits for hosts.
pub(crate) const WATCHED: Duration = Duration::from_secs(60);

/// An effect's kind and name.
type Key = (EffectKind, String);
/// Until when each was seen to be stopped.
pub(crate) type Outages = BTreeMap<Key, Duration>;

#[derive(Debug)]
pub(super) struct Rehearsal {
    host: usize,
    began: Timestamp,
    had_router: bool,
    prediction: Prediction,
    /// The containers of each service before the loss.
    before: BTreeMap<String, usize>,
    /// The services at that time. One whose canary is lost may roll back to fewer replicas.
    services: Vec<Arc<Service>>,
    outages: Outages,
}

#[derive(Debug)]
pub(crate) struct Prediction {
    /// Those that must come true.
    pub(crate) effects: Vec<Effect>,
    /// What may or may not stop. What-if does not count on the specs of an unfinished update, and here every spec runs.
    doubted: BTreeSet<Key>,
}

fn key(effect: &Effect) -> Key {
    (effect.kind, effect.name.clone())
}

impl Prediction {
    pub(crate) fn new(view: &Store, facts: &Facts, loss: HostLoss) -> Prediction {
        let (mut effects, mut doubted) = (loss.effects, BTreeSet::new());
        // The simulation of volumes checks the lost writes.
        effects.retain(|effect| effect.kind != EffectKind::Volume);
        let node = view.node(&loss.node).expect("a node");
        for (id, doubt) in doubted_specs(view, facts, node) {
            let service = view.service(&id).expect("a service");
            let is_founded = service
                .update_status
                .as_ref()
                .is_some_and(|it| match doubt {
                    SpecDoubt::Failed => {
                        matches!(it.state, UpdateState::Paused | UpdateState::RollbackPaused)
                    }
                    SpecDoubt::Untried => it.state.is_under_way(),
                    SpecDoubt::Fallback => it.state.is_under_way() || service.canary.is_some(),
                });
            if !is_founded {
                continue;
            }
            let needs_person =
                |of: &Key| effects.iter().any(|it| it.needs_person && key(it) == *of);
            let [stop, fewer] = [EffectKind::Service, EffectKind::Replicas]
                .map(|kind| (kind, service.spec.name.clone()));
            if needs_person(&stop) {
                let routes = service.routes_in_force();
                let routes = routes.iter().map(|it| (EffectKind::Route, it.key()));
                doubted.extend(routes.filter(needs_person));
                // A service that runs against the prediction may do so with fewer tasks.
                doubted.extend([stop, fewer]);
            } else if needs_person(&fewer) {
                doubted.insert(fewer);
            }
        }
        effects.retain(|it| !doubted.contains(&key(it)));
        Prediction { effects, doubted }
    }

    /// Compares it with what was seen in the time that has `passed`.
    pub(crate) fn check(&self, outages: &Outages, passed: Duration) -> Result<(), String> {
        let effects = &self.effects;
        let predicted = BTreeSet::from_iter(effects.iter().map(key));
        let seen = outages.keys().filter(|it| !self.doubted.contains(it));
        let is_true = |effect: &Effect| match effect.bound {
            Some(bound) => outages[&key(effect)] < bound,
            None => outages[&key(effect)] == passed,
        };
        if predicted.iter().eq(seen) && effects.iter().all(is_true) {
            return Ok(());
        }
        Err(format!(
            "what-if has predicted {effects:?}, but there were {outages:?}"
        ))
    }
}

/// Whether a service that had `before` containers is left with too few. A paused start-first update has more than its replicas.
pub(crate) fn lacks_replicas(service: &Service, before: usize, now: usize) -> bool {
    !service.spec.mode.is_global() && now < before && (now as u64) < service.spec.replicas()
}

/// A copy of the state in which each host has said that it can start each task, as simulated hosts can.
pub(crate) fn answered(view: &Store) -> Store {
    let mut copy = view.clone();
    let yes = model::start::Answer {
        has_image: true,
        ..Default::default()
    };
    leader::starts::survey(&mut copy, &"".into(), &|_, _| Some(yes.clone()));
    copy
}

impl World {
    fn containers_of_services(&self) -> BTreeMap<String, usize> {
        let (view, mut counts) = (&self.checker.reference, BTreeMap::new());
        for (id, _) in self
            .hosts
            .iter()
            .flat_map(|host| &host.containers)
            .filter(|(_, container)| container.is_running())
        {
            let service = view.task(id).and_then(|task| view.service(&task.service));
            if let Some(service) = service.filter(|service| !service.spec.mode.is_job()) {
                *counts.entry(service.spec.name.clone()).or_default() += 1;
            }
        }
        counts
    }

    /// Notes an outage that ends with the start of this task, since it may be shorter than [`PERIOD`].
    pub(super) fn note_start(&mut self, task: &TaskId) {
        let Some(mut resumed) = self.resumed.take() else {
            return;
        };
        let view = &self.checker.reference;
        if let Some(service) = view.task(task).and_then(|it| view.service(&it.service))
            && !self
                .containers_of_services()
                .contains_key(&service.spec.name)
        {
            resumed.push(service.spec.name.clone());
        }
        self.resumed = Some(resumed);
    }

    fn routers(&self) -> Vec<&NodeId> {
        let hosts = self
            .hosts
            .iter()
            .filter(|host| host.router.items.contains_key(&RoutingKey::Router));
        hosts.map(|host| &host.node).collect()
    }

    pub(super) fn begin_rehearsal(&mut self) {
        let voters = (1..=MANAGERS as u64).map(|id| (id, true)).collect();
        let facts = Facts {
            now: self.now,
            limits: Default::default(),
            voters,
            standbys: Default::default(),
        };
        let view = answered(&self.checker.reference);
        let mut losses = answer(&view, &facts, None).unwrap_or_default().hosts;
        if losses.len() != HOSTS {
            return self.fail(|| format!("what-if has no answer for some hosts: {losses:?}"));
        }
        // The loss of most hosts stops nothing.
        losses.sort_by_key(|loss| std::cmp::Reverse(loss.effects.len()));
        let among = *self.rng.pick(&[2, HOSTS]);
        let loss = losses.swap_remove(self.rng.below(among));
        let host = self
            .hosts
            .iter()
            .position(|host| host.node == loss.node)
            .expect("a host");
        self.trace(|| format!("predicted: {loss:?}"));
        let rehearsal = Rehearsal {
            host,
            began: self.now,
            had_router: !self.routers().is_empty(),
            prediction: Prediction::new(&view, &facts, loss),
            before: self.containers_of_services(),
            services: view.services().cloned().collect(),
            outages: BTreeMap::new(),
        };
        // The answer is about one fault, and the death of a daemon may still be waiting for its next write.
        for daemon in self.hosts.iter_mut().filter_map(|it| it.daemon.as_mut()) {
            daemon.dies_at_write = None;
        }
        self.lose_power(host);
        self.after(Duration::ZERO, Event::Observe(Box::new(rehearsal)));
    }

    /// Returns whether the rehearsal has ended.
    pub(super) fn observe(&mut self, mut rehearsal: Box<Rehearsal>) -> bool {
        let (mut now, passed) = (
            self.containers_of_services(),
            self.now.since(rehearsal.began),
        );
        for name in self.resumed.replace(Vec::new()).unwrap_or_default() {
            now.remove(&name);
        }
        let Rehearsal {
            host,
            had_router,
            before,
            services,
            outages,
            prediction,
            ..
        } = &mut *rehearsal;
        outages.extend(
            before
                .keys()
                .filter(|name| !now.contains_key(*name))
                .map(|name| ((EffectKind::Service, name.clone()), passed)),
        );
        let view = &self.checker.reference;
        let (routers, mut lacks_entry) = (self.routers(), false);
        let lost = &self.hosts[*host].node;
        let serves =
            |node: &NodeId| node != lost && (!view.has_routes() || routers.contains(&node));
        for address in view
            .cluster()
            .iter()
            .flat_map(|cluster| &cluster.routing.addresses)
        {
            let key = (EffectKind::Address, address.spec.address.addr().to_string());
            let holder = address.holder.as_ref();
            if (holder == Some(lost) || outages.contains_key(&key)) && !holder.is_some_and(serves) {
                outages.insert(key, passed);
                lacks_entry = true;
            }
        }
        lacks_entry |= *had_router && routers.is_empty();
        for service in view.routed_services() {
            let name = &service.spec.name;
            let has_stopped = before.contains_key(name) && !now.contains_key(name);
            for route in service.routes_in_force().iter() {
                if lacks_entry || (has_stopped && route.forwards()) {
                    outages.insert((EffectKind::Route, route.key()), passed);
                }
            }
        }
        if passed < WATCHED {
            self.after(PERIOD, Event::Observe(rehearsal));
            return false;
        }
        let fewer = now.iter().filter(|(name, count)| {
            let service = services.iter().find(|it| it.spec.name == **name);
            let service = service.zip(before.get(*name));
            service.is_some_and(|(service, before)| lacks_replicas(service, *before, **count))
        });
        outages.extend(fewer.map(|(name, _)| ((EffectKind::Replicas, name.clone()), passed)));
        if let Err(what) = prediction.check(outages, passed) {
            self.fail(|| what);
        }
        for effect in prediction
            .effects
            .iter()
            .filter(|effect| effect.kind == EffectKind::Service)
        {
            *if effect.needs_person {
                &mut self.summary.stranded
            } else {
                &mut self.summary.interrupted
            } += 1;
        }
        true
    }
}
