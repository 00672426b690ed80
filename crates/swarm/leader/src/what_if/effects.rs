//! The outages that follow from a simulated loss.

use super::dependencies::Stopped;
use super::loss::Loss;
use super::starts::START;
use super::ways_in::{Proxies, takes_requests};
use crate::liveness::stop_grace;
use crate::plan::agents::awaits_secret_or_config;
use crate::routing::runs_router;
use model::volume::storage::{Declared, Storage};
use model::what_if::{Effect, EffectKind};
use model::{NodeState, Service, Task, TaskState};
use notation::conditions::Condition;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long a task that replaces a failed one must have run to count as working. A program that crashes at its start
/// runs for a moment each time.
const STEADY: Duration = Duration::from_secs(5);
/// The services that a note names.
const MAX_NAMES: usize = 5;
pub(super) const NO_QUORUM: &str = "the managers have no quorum";

pub(super) fn of_service(service: &Service, effect: Effect) -> Effect {
    Effect {
        stack: model::stack::of(&service.spec.labels)
            .unwrap_or_default()
            .into(),
        ..effect
    }
}

pub(super) fn serving<'a>(view: &'a Store, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let tasks = view.tasks_of_service(&service.id).map(AsRef::as_ref);
    tasks.filter(|task: &&Task| {
        task.placed_on()
            .and_then(|id| view.node(id))
            .is_some_and(|node| crate::facts::serves(task, node))
    })
}

fn has_anonymous_volume(service: &Service) -> bool {
    let declared = Declared::of(&service.spec.labels);
    let mut mounts = service.spec.task.container.mounts.iter();
    mounts.any(|mount| !mount.read_only && declared.storage(mount, false) == Storage::Anonymous)
}

/// Whether the service should serve, and does not.
fn is_out(view: &Store, service: &Service) -> bool {
    let has_finished =
        || service.spec.may_finish() && service.has_finished(view.tasks_of_service(&service.id));
    !service.spec.mode.is_job() && serving(view, service).next().is_none() && !has_finished()
}

pub(super) fn is_protected(service: &Service) -> bool {
    model::stack::is_protected(&service.spec.labels)
}

pub(super) fn length(effect: &Effect) -> Duration {
    effect.bound.unwrap_or(Duration::MAX)
}

impl Loss<'_> {
    pub(super) fn effects(&self) -> Vec<Effect> {
        let mut all = self.of_volumes();
        all.extend((!self.has_quorum).then(|| self.of_quorum()));
        let proxies = Proxies::of(self.before.view);
        for service in self
            .before
            .view
            .services()
            .filter(|service| !service.spec.mode.is_job())
        {
            let mut effects = self.of_tasks(service);
            let is_stop = |it: &Effect| it.kind == EffectKind::Service;
            if !effects.iter().any(|it| is_stop(it) && it.needs_person)
                && let Some(unreachable) = self.of_way_in(service, &proxies)
            {
                effects.retain(|it| !is_stop(it));
                effects.push(unreachable);
            }
            all.extend(effects.into_iter().map(|it| of_service(service, it)));
        }
        for effect in self.of_memory() {
            let is_same = |it: &Effect| (it.kind, &it.name) == (effect.kind, &effect.name);
            all.retain(|it| !is_same(it) || it.needs_person);
            all.extend((!all.iter().any(is_same)).then_some(effect.clone()));
        }
        self.add_dependencies(&mut all);
        all.extend(self.of_addresses());
        all.extend(self.of_routes(&all));
        all.retain(|effect| !self.before.view.is_disposable_stack(&effect.stack));
        all
    }

    fn of_quorum(&self) -> Effect {
        let remedy = match self
            .before
            .facts
            .voters
            .iter()
            .all(|(_, is_reachable)| *is_reachable)
        {
            true => "run three managers ('starling node promote NODE')",
            false => "bring back the managers that 'starling node ls' shows as unreachable",
        };
        Effect::new(
            EffectKind::Quorum,
            "",
            None,
            "no majority is left, so no task, volume or address moves",
            remedy,
        )
    }

    fn is_paused_by_lease(&self, task: &Task) -> bool {
        let loses_lease = |name: &str| {
            self.after
                .claim(name)
                .is_some_and(|claim| self.loses_lease(claim))
        };
        (self.before.view.local_volumes(task).iter())
            .any(|volume| volume.writable && loses_lease(&volume.name))
    }

    /// A protected service that does not run before the loss cannot be expected to run after it.
    fn of_stopped(&self, service: &Service) -> Option<Effect> {
        let (view, name) = (self.before.view, &service.spec.name);
        if self.before.is_ideal || !is_protected(service) || service.is_idle() {
            return None;
        }
        let tasks = || view.tasks_of_service(&service.id);
        let is_unsteady = |task: &Task| {
            let slot = view.tasks_in_slot(&service.id, &task.slot_key());
            let mut earlier = slot.iter().rev().skip_while(|it| it.id != task.id).skip(1);
            (task.running_at).is_some_and(|at| self.before.facts.now < at + STEADY)
                && earlier
                    .next()
                    .is_some_and(|it| it.status.state == TaskState::Failed)
        };
        let crashes =
            serving(view, service).next().is_some() && serving(view, service).all(is_unsteady);
        if !crashes && !is_out(view, service) {
            return None;
        }
        // The loss of another host does not concern a task that fetches its image, or starts for the first time.
        let starts_elsewhere = |task: &std::sync::Arc<Task>| {
            task.is_wanted() && task.placed_on().is_some_and(|it| *it != self.node.id)
        };
        let has_failed =
            tasks().any(|it| matches!(it.status.state, TaskState::Failed | TaskState::Rejected));
        if !has_failed && tasks().any(starts_elsewhere) {
            return None;
        }
        let erring = tasks().filter(|it| !it.status.error.is_empty());
        let reason = match erring.max_by_key(|it| it.meta.version) {
            Some(task) => format!("it does not run even now: {}", task.status.error),
            None => "it does not run even now".into(),
        };
        let remedy = format!("get service {name} to run: see 'starling service ps {name}'");
        Some(Effect::new(EffectKind::Service, name, None, reason, remedy))
    }

    fn of_tasks(&self, service: &Service) -> Vec<Effect> {
        if let Some(effect) = self.of_stopped(service) {
            return vec![effect];
        }
        let (name, mut all) = (&service.spec.name, Vec::new());
        let is_lost =
            |task: &&Task| task.placed_on() == Some(&self.node.id) || self.is_paused_by_lease(task);
        let (lost, left): (Vec<_>, Vec<_>) = serving(self.before.view, service).partition(is_lost);
        let is_interrupted = self.interrupted.contains(&service.id);
        let stopped = if is_interrupted { left.first() } else { None };
        let Some(first) = stopped.or(lost.first()) else {
            return Vec::from_iter(left.iter().find_map(|task| self.pause_of(task)));
        };
        // A task that finds no room now may get some in the simulation, where each new job ends at once.
        let has_waited = |task: &Task| {
            let before = self.before.view.task(&task.id);
            before.is_some_and(|it| it.placed_on().is_none() && !it.status.error.is_empty())
        };
        let is_sure = |task: &&Task| {
            !self.is_paused_by_lease(task)
                && !has_waited(task)
                && self.doubt_about(service, task).is_none()
        };
        let then = Vec::from_iter(serving(&self.after, service).filter(is_sure));
        let filled = BTreeSet::from_iter(then.iter().map(|task| task.slot_key()));
        let missing = lost.iter().find(|task| !filled.contains(&task.slot_key()));
        if left.is_empty() || stopped.is_some() {
            let begins = |task: &Task| task.status.timestamp.since(self.before.facts.now);
            let earliest = then.iter().min_by_key(|task| begins(task));
            let stop = stopped.map_or(Duration::ZERO, |task| stop_grace(task));
            let outage = earliest.map(|task| begins(task) + stop + self.start_time(service, task));
            let (reason, remedy) = match (outage, stopped) {
                (Some(_), Some(_)) => (
                    "its tasks on the other hosts are replaced too".into(),
                    String::new(),
                ),
                (Some(_), None) => self.why_interrupted(service, first),
                (None, _) => self.why_not_replaced(service, first),
            };
            all.push(Effect::new(
                EffectKind::Service,
                name,
                outage,
                reason,
                remedy,
            ));
        }
        // Tasks beyond the replicas, as in an update or after scaling down, are about to stop anyway.
        let now = ((lost.len() + left.len()) as u64).min(service.spec.replicas());
        let has_fewer =
            !then.is_empty() && (then.len() as u64) < now && !service.spec.mode.is_global();
        // A paused start-first update may run two tasks in one slot, and none in another.
        if let Some(task) = missing.or(lost.first()).filter(|_| has_fewer) {
            let (reason, remedy) = self.why_not_replaced(service, task);
            let reason = format!("{} of {now} are left, because {reason}", then.len());
            let effect = Effect::new(EffectKind::Replicas, name, None, reason, remedy);
            // Whoever limits the tasks on a node has chosen to have fewer without one.
            all.push(match self.is_at_limit(task, then.len()) {
                true => Effect {
                    needs_person: false,
                    remedy: String::new(),
                    ..effect
                },
                false => effect,
            });
        }
        all
    }

    /// Whether the lost task has no successor because the nodes that are left may have no more than `tasks` of its service.
    fn is_at_limit(&self, lost: &Task, tasks: usize) -> bool {
        let slot = self.after.tasks_in_slot(&lost.service, &lost.slot_key());
        // After an update, the successor may have another limit.
        let next = slot.iter().rfind(|next| next.is_wanted());
        let next = next.map_or(lost, AsRef::as_ref);
        if next.id != lost.id && next.placed_on().is_some() {
            return false;
        }
        next.spec
            .placement
            .iter()
            .filter(|placement| placement.max_replicas > 0)
            .any(|placement| {
                let usable = self.after.nodes().filter(|node| {
                    node.status.state == NodeState::Ready
                        && node.spec.availability == model::Availability::Active
                });
                let nodes = usable
                    .filter(|node| model::constraint::all_match(&placement.constraints, node))
                    .count();
                tasks as u64 >= placement.max_replicas.saturating_mul(nodes as u64)
            })
    }

    fn why_interrupted(&self, service: &Service, task: &Task) -> (String, String) {
        let name = &service.spec.name;
        match self.before.view.claims_held_by(task).first() {
            Some(claim) => (
                format!("it waits for the failover of volume {}", claim.volume),
                String::new(),
            ),
            None if !self
                .before
                .view
                .host_data(service, &task.spec, task.placed_on())
                .is_empty() =>
            {
                (
                    "it starts again elsewhere, without the files that only this host has".into(),
                    String::new(),
                )
            }
            None if service.spec.replicas() > 1 => (
                "all its tasks are on this host".into(),
                format!("run 'starling service rebalance {name}'"),
            ),
            None => (
                "its only task starts again elsewhere".into(),
                // A second worker or scheduler may do everything twice.
                match takes_requests(service) {
                    true => format!("give service {name} a second replica"),
                    false => String::new(),
                },
            ),
        }
    }

    /// Returns the remedy too.
    fn why_not_replaced(&self, service: &Service, task: &Task) -> (String, String) {
        let name = &service.spec.name;
        if self.has_quorum && self.is_paused_by_lease(task) {
            let remedy = format!("give service {name} copies=2, or remove alone=wait");
            return (
                "its writes wait until a new standby is in step".into(),
                remedy,
            );
        }
        let on_host = |volume: &String| {
            self.after
                .claim(volume)
                .is_some_and(|claim| claim.node == self.node.id)
        };
        let stranded = task
            .local_volumes()
            .into_iter()
            .map(|volume| volume.name)
            .find(on_host);
        let slot = self.after.tasks_in_slot(&service.id, &task.slot_key());
        let next = slot.iter().rfind(|next| next.is_wanted());
        if let Some(doubt) = next.filter(|it| it.id != task.id).and_then(|it| {
            self.doubt_about(service, it)
                .filter(|_| it.placed_on().is_some())
        }) {
            return doubt;
        }
        let pending = slot
            .iter()
            .rfind(|next| next.is_wanted() && next.status.state <= TaskState::Pending);
        let make_room = format!(
            "add a node that suits service {name}, or relax its constraints or reservations"
        );
        if let Some(volume) = stranded {
            (format!("it waits for volume {volume}"), String::new())
        } else if self.is_paused_by_lease(task) {
            (
                "neither the managers nor its standby can renew its lease".into(),
                String::new(),
            )
        } else if !self.has_quorum {
            (NO_QUORUM.into(), String::new())
        } else if next.is_some_and(|it| awaits_secret_or_config(&self.after, it)) {
            (
                "a secret or config of its tasks was removed".into(),
                format!("update service {name} with one that exists"),
            )
        } else if let Some(next) = pending {
            let weight = self.after.weight(&service.id);
            let mut others = self.after.nodes().filter(|it| {
                it.status.state == NodeState::Ready
                    && it.spec.availability == model::Availability::Active
            });
            let remedy = match weight > 0
                && others.all(|it| self.after.memory(&it.id).shortfall(weight) > 0)
            {
                true => super::memory::ADD_MEMORY.into(),
                false => make_room,
            };
            (format!("it finds no room: {}", next.status.error), remedy)
        } else if service.spec.mode.is_global() {
            ("no other node runs it".into(), make_room)
        } else if slot
            .iter()
            .any(|old| orchestrator::silence_reason(&self.after, old, self.after.time()).is_some())
        {
            (
                "it waits for its host".into(),
                format!("shorten --host-wait of service {name}"),
            )
        } else {
            (
                "its task is not replaced".into(),
                format!("check the restart policy of service {name}, and 'starling swarm doctor'"),
            )
        }
    }

    fn of_addresses(&self) -> Vec<Effect> {
        let [before, after] = [self.before.view, &self.after].map(|view| {
            view.cluster()
                .into_iter()
                .flat_map(|cluster| &cluster.routing.addresses)
        });
        let held = before
            .zip(after)
            // Until the provider shows a move, it sends clients to the first former holder.
            .filter(|(old, _)| {
                [old.holder.as_ref(), old.former_holders.first()].contains(&Some(&self.node.id))
            });
        Vec::from_iter(held.map(|(old, address)| {
            let holder = address
                .holder
                .as_ref()
                .filter(|id| **id != self.node.id)
                .and_then(|id| self.after.node(id));
            let job = if address.spec.is_on_link() {
                Duration::ZERO
            } else {
                START
            };
            let (outage, reason, remedy) = match holder
                .filter(|node| !self.after.has_routes() || runs_router(&self.after, node))
            {
                Some(_) => (Some(self.detection + job), "it moves to another node", ""),
                None if !self.has_quorum => (None, NO_QUORUM, ""),
                None => (
                    None,
                    "no other node can serve it",
                    "let a second node match the constraints of the address and of routers",
                ),
            };
            let obstacle =
                crate::addresses::obstacle(self.before.view, old).filter(|_| self.has_quorum);
            let (outage, reason, remedy) =
                obstacle.map_or((outage, reason, remedy), |it| (None, it.0, it.1));
            Effect::new(
                EffectKind::Address,
                &address.spec.address.addr().to_string(),
                outage,
                reason,
                remedy,
            )
        }))
    }

    /// A route stops with the last router, with any floating address, with its service or its login server, and with what
    /// those depend on.
    fn of_routes(&self, causes: &[Effect]) -> Vec<Effect> {
        let (view, mut all) = (self.before.view, Vec::new());
        let of_kind = |kind| causes.iter().filter(move |cause| cause.kind == kind);
        let stopped = Stopped::of(view, causes);
        let address = of_kind(EffectKind::Address).max_by_key(|cause| length(cause));
        let is_last_router = runs_router(view, self.node)
            && !self
                .after
                .nodes()
                .any(|node| node.status.state == NodeState::Ready && runs_router(view, node));
        for service in view.routed_services() {
            let behind = |service: &Service| stopped.longest_behind(service);
            let (own, stack) = (behind(service), model::stack::of(&service.spec.labels));
            for route in service.routes_in_force().iter() {
                let login = route
                    .forward_auth
                    .as_ref()
                    .map(|it| it.server(stack.unwrap_or_default()).1);
                let login = login.and_then(|name| behind(view.service_by_name(&name)?));
                let cause = address
                    .into_iter()
                    .chain(own.filter(|_| route.forwards()))
                    .chain(login)
                    .max_by_key(|cause| length(cause));
                let (outage, reason, remedy) = match cause {
                    _ if is_last_router => (
                        None,
                        "no other node runs a router".into(),
                        "add a node that matches the constraints of routers",
                    ),
                    Some(cause) => (
                        cause.bound,
                        format!("it needs {} {}", cause.kind.name(), cause.name),
                        "",
                    ),
                    None => continue,
                };
                all.push(of_service(
                    service,
                    Effect::new(EffectKind::Route, &route.key(), outage, reason, remedy),
                ));
            }
        }
        all
    }
}

/// What no answer covers.
pub(super) fn notes(view: &Store, mounted: &BTreeMap<String, &Service>) -> Vec<String> {
    let mut notes = Vec::new();
    let mut add = |what: &str, mut names: Vec<&str>| {
        names.sort_unstable();
        let more = if names.len() > MAX_NAMES {
            " and others"
        } else {
            ""
        };
        names.truncate(MAX_NAMES);
        notes.extend((!names.is_empty()).then(|| format!("{what}: {}{more}", names.join(", "))));
    };
    let services = |wanted: &dyn Fn(&Service) -> bool| {
        Vec::from_iter(
            view.services()
                .filter(|it| !it.is_idle() && !it.spec.is_one_off_job() && wanted(it))
                .map(|it| it.spec.name.as_str()),
        )
    };
    let unused = view
        .claims()
        .filter(|claim| !mounted.contains_key(&claim.volume));
    add(
        "no service mounts these claimed volumes, which are left out",
        unused.map(|claim| claim.volume.as_str()).collect(),
    );
    let down = view
        .nodes()
        .filter(|node| node.status.state == NodeState::Down);
    add(
        "these nodes are down already",
        down.map(|node| node.hostname()).collect(),
    );
    add(
        "these services serve nothing now, and are left out",
        services(&|it| is_out(view, it) && (!is_protected(it) || view.is_disposable(&it.id))),
    );
    add(
        "these services write to anonymous volumes, which each new task gets empty",
        services(&has_anonymous_volume),
    );
    add(
        "these services have an image that could not be read, whose volumes each new task gets empty",
        services(&|it| Condition::UnreadImage.is_in(&it.spec.labels)),
    );
    if view.has_routes()
        && view
            .cluster()
            .is_some_and(|cluster| cluster.routing.addresses.is_empty())
    {
        notes.push("there is no floating address, so your load balancer or DNS must stop sending clients to a lost host".into());
    }
    notes
}
