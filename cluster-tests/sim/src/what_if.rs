//! Ends each run with the loss of a host, and compares the containers with the answer of `swarm what-if`: the same
//! services, routes and addresses must stop, for no longer than it has said, and the same must be left with fewer tasks.

use super::events::Event;
use super::world::World;
use super::{HOSTS, MANAGERS};
use leader::what_if::{Facts, answer};
use model::routing::RoutingKey;
use model::service::UpdateState;
use model::what_if::{Effect, EffectKind};
use model::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PERIOD: Duration = Duration::from_millis(500);
/// How long the swarm is watched. It exceeds the workload's waits for hosts.
const WATCHED: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Rehearsal {
    host: usize,
    began: Timestamp,
    had_router: bool,
    effects: Vec<Effect>,
    /// The containers of each service before the loss.
    before: BTreeMap<String, usize>,
    /// The services whose update was under way or not promoted before the loss.
    updating: BTreeSet<String>,
    /// Until when each was seen to be stopped.
    outages: BTreeMap<(EffectKind, String), Duration>,
}

/// A copy of the state in which each host has said that it can start each task, as simulated hosts can.
pub(crate) fn answered(view: &store::Store) -> store::Store {
    let mut copy = view.clone();
    let changes = view.nodes().filter_map(|node| {
        let mut description = Box::new(node.description.clone()?);
        description.features = description.features.with(model::Feature::StartChecks, true);
        Some(model::Change::SetNodeDescription {
            id: node.id.clone(),
            description,
        })
    });
    let proposal = model::Proposal {
        request: None,
        at: Timestamp::default(),
        changes: changes.collect(),
    };
    copy.apply(view.index() + 1, &[proposal]);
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
        let mut losses = answer(&answered(&self.checker.reference), &facts, None)
            .unwrap_or_default()
            .hosts;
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
        let updating = self.checker.reference.services().filter(|service| {
            let update = service.update_status.as_ref();
            service.canary.is_some() || update.is_some_and(|it| it.state.is_under_way())
        });
        let rehearsal = Rehearsal {
            host,
            began: self.now,
            had_router: !self.routers().is_empty(),
            effects: loss.effects,
            before: self.containers_of_services(),
            updating: updating.map(|it| it.spec.name.clone()).collect(),
            outages: BTreeMap::new(),
        };
        self.lose_power(host);
        self.after(Duration::ZERO, Event::Observe(Box::new(rehearsal)));
    }

    /// Returns whether the rehearsal has ended.
    pub(super) fn observe(&mut self, mut rehearsal: Box<Rehearsal>) -> bool {
        let (now, passed) = (
            self.containers_of_services(),
            self.now.since(rehearsal.began),
        );
        let Rehearsal {
            host,
            had_router,
            before,
            updating,
            outages,
            effects,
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
        // A paused start-first update leaves more tasks than replicas.
        let lacks_replicas = |name: &str, count: usize| {
            view.service_by_name(name)
                .is_some_and(|it| !it.spec.mode.is_global() && it.spec.replicas() > count as u64)
        };
        let fewer = now.iter().filter(|(name, count)| {
            before.get(*name) > Some(count) && lacks_replicas(name, **count)
        });
        outages.extend(fewer.map(|(name, _)| ((EffectKind::Replicas, name.clone()), passed)));
        // The simulation of volumes checks the lost writes.
        effects.retain(|effect| effect.kind != EffectKind::Volume);
        let key = |effect: &Effect| (effect.kind, effect.name.clone());
        // What-if does not count on the spec of a paused update, which may run all the same.
        let is_paused = |effect: &Effect| {
            let service = view.service_by_name(&effect.name);
            let update = service.and_then(|it| it.update_status.as_ref());
            effect.needs_person
                && update.is_some_and(|it| {
                    matches!(it.state, UpdateState::Paused | UpdateState::RollbackPaused)
                })
        };
        // Nor does it count on a spec that no task has run with, or on the one that a failed update would return to.
        let is_untried = |effect: &Effect| effect.needs_person && updating.contains(&effect.name);
        let doubts_spec = |effect: &Effect| is_paused(effect) || is_untried(effect);
        let doubts_routes = effects
            .iter()
            .any(|it| it.kind == EffectKind::Service && doubts_spec(it));
        let is_doubt = |it: &mut Effect| {
            doubts_spec(it) || (doubts_routes && it.kind == EffectKind::Route && it.needs_person)
        };
        for doubt in effects.extract_if(.., is_doubt) {
            outages.remove(&key(&doubt));
            // A service that runs against the prediction may do so with fewer tasks.
            if doubt.kind == EffectKind::Service {
                outages.remove(&(EffectKind::Replicas, doubt.name));
            }
        }
        let is_true = |effect: &Effect| {
            effect
                .bound
                .map_or(outages[&key(effect)] == passed, |bound| {
                    outages[&key(effect)] < bound
                })
        };
        if !BTreeSet::from_iter(effects.iter().map(key))
            .iter()
            .eq(outages.keys())
            || !effects.iter().all(is_true)
        {
            self.fail(|| format!("what-if has predicted {effects:?}, but there were {outages:?}"));
        }
        for effect in effects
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
