//! Stacks that run on one host; see [`model::stack::sharing_host`].
//!
//! The services with volumes are *stateful*. The first claim of one of their volumes decides the host, and all further
//! claims are made there. The *stateless* services only prefer that host, and never take the room that a stateful one
//! needs. Without claims, the host is the one that has most of the tasks.

use crate::filter::{Demand, NodeWithUsage, takes_tasks};
use crate::memory::{is_half_full, may_have_lacked_memory};
use crate::place::Awaited;
use crate::{asks_for_sync, ports};
use model::task::{ReplaceReason, Resources};
use model::volume::standby::MAX_SYNC_VOLUMES;
use model::{Change, Claim, Node, NodeId, NodeState, Service, ServiceId, Task, TaskState};
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::{Dirty, Store};

/// How long a task takes to reach its usual memory.
const WARM_UP: Duration = Duration::from_secs(300);

/// The services of a stack that share a host.
pub struct OneHost<'a> {
    view: &'a Store,
    stateful: Vec<&'a Service>,
    stateless: Vec<&'a Service>,
    /// The volumes of the stateful services.
    volumes: BTreeSet<String>,
    /// A claim on the stack's host.
    anchor: Option<Claim>,
    /// The node for the next task: the stack's host, or the one that is to take over from it.
    preferred: Option<NodeId>,
    /// Where the decision in progress has placed tasks.
    placed: BTreeSet<(ServiceId, NodeId)>,
    needs: OnceCell<Needs<'a>>,
}

/// What the choice of a stack's first host depends on.
struct Needs<'a> {
    of_stateful: Resources,
    of_all: Resources,
    /// The nodes that rule out a stateful service, whatever their load.
    unsuited: BTreeSet<&'a NodeId>,
    /// The nodes that have data in one of the volumes.
    with_data: BTreeSet<&'a NodeId>,
}

/// The reasons to avoid a node for a task of the stack, most important first. The node that sorts first is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Penalties {
    /// The task would take the room that the stateful services need there.
    crowds_out_stateful: bool,
    /// The stack has no claim yet, and the node has no data in its volumes.
    lacks_data: bool,
    /// The stack has no claim yet, and the node cannot run all stateful services.
    unfit_for_stateful: bool,
    /// It is not the stack's preferred node, or the task cannot start there.
    is_not_preferred: bool,
    /// No node is preferred yet, and this one cannot run all services.
    lacks_room_for_all: bool,
}

pub(crate) fn sum(a: Resources, b: Resources) -> Resources {
    Resources {
        nano_cpus: a.nano_cpus.saturating_add(b.nano_cpus),
        memory_bytes: a.memory_bytes.saturating_add(b.memory_bytes),
    }
}

fn reservations<'s>(services: impl IntoIterator<Item = &'s &'s Service>) -> Resources {
    let running = services.into_iter().filter(|it| !it.is_idle());
    (running.map(|it| it.spec.task.reservations())).fold(Resources::default(), sum)
}

/// The tasks of a service that have a node and are to stay.
fn placed_tasks<'a>(view: &'a Store, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let tasks = view.tasks_of_service(&service.id).map(AsRef::as_ref);
    tasks.filter(|task: &&Task| task.is_wanted() && task.holds_resources())
}

/// Whether `node` has said that this version of the service cannot start, or has failed to start its last task. The
/// crash of a process says nothing about the host: applications exit until their database is ready.
pub(crate) fn cannot_start(view: &Store, service: &ServiceId, version: u64, node: &NodeId) -> bool {
    let has_failed = |task: &Task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && task.running_at.is_none()
            && !task.status.had_process()
    };
    let there = (view.tasks_of_service(service))
        .filter(|it| it.spec_version == version && it.placed_on() == Some(node));
    view.unfit_nodes(service, version).contains(node)
        || there.last().is_some_and(|it| has_failed(it))
}

impl<'a> OneHost<'a> {
    /// The result has no services unless the stack runs on one host.
    pub fn of(view: &'a Store, stack: &str) -> OneHost<'a> {
        let (mut stateful, mut stateless, mut volumes) = (Vec::new(), Vec::new(), BTreeSet::new());
        for service in view.services_sharing_host(stack) {
            // As for standbys, a volume that is only read counts only with their label.
            let has_label = service.spec.labels.volumes().has_standby;
            let all = view.volumes_of_slot(&service.id, 1);
            let own = Vec::from_iter(all.iter().filter(|it| it.writable || has_label));
            match own.is_empty() {
                true => stateless.push(service),
                false => stateful.push(service),
            }
            volumes.extend(own.into_iter().map(|it| it.name.clone()));
        }
        let mut stack = OneHost {
            view,
            stateful,
            stateless,
            volumes,
            anchor: None,
            preferred: None,
            placed: BTreeSet::new(),
            needs: OnceCell::new(),
        };
        stack.anchor = stack.hosts().first().map(|it| (*it).clone());
        let takes = |id: &&NodeId| view.node(id).is_some_and(|it| takes_tasks(it));
        let with_volumes = stack.nodes_with_volumes().find(takes);
        stack.preferred = with_volumes.or_else(|| stack.busiest()).cloned();
        stack
    }

    /// One claim for each node that has some of the volumes. The first is on the stack's host, which has the most.
    pub fn hosts(&self) -> Vec<&'a Claim> {
        let mut of_node = BTreeMap::<_, Vec<&Claim>>::new();
        for claim in self.volumes.iter().filter_map(|it| self.view.claim(it)) {
            of_node.entry(&claim.node).or_default().push(claim);
        }
        let mut all = Vec::from_iter(of_node);
        all.sort_by_cached_key(|(id, claims)| {
            let is_up = (self.view.node(id)).is_some_and(|it| it.status.state != NodeState::Down);
            let protected = claims.iter().filter(|it| it.standbys.is_some()).count();
            Reverse((is_up, protected, claims.len()))
        });
        let best =
            |claims: Vec<&'a Claim>| claims.into_iter().min_by_key(|it| it.standbys.is_none());
        Vec::from_iter(all.into_iter().filter_map(|(_, claims)| best(claims)))
    }

    /// The host to which the stack moves, once that move has stopped its tasks.
    fn receiver(&self) -> Option<&NodeId> {
        let moving = self.anchor.as_ref()?.moved.as_ref()?;
        (moving.is_under_way() && moving.stopped_at.is_some()).then_some(&moving.receiver)
    }

    /// The host that is about to get the stack, the stack's host, and then its standbys.
    fn nodes_with_volumes(&self) -> impl Iterator<Item = &NodeId> {
        self.anchor.iter().flat_map(|claim| {
            let members = claim.standbys.iter().flat_map(|it| &it.members);
            let hosts = self.receiver().into_iter().chain([&claim.node]);
            hosts.chain(members.map(|it| &it.node))
        })
    }

    /// The usable node with the most tasks. The oldest task breaks a tie, so that the stack does not move to a node where
    /// one new task had to start.
    fn busiest(&self) -> Option<&'a NodeId> {
        let (view, mut all) = (self.view, BTreeMap::new());
        let services = self.stateful.iter().chain(&self.stateless);
        for task in services.flat_map(|&it| placed_tasks(view, it)) {
            let node = task.node.as_ref().and_then(|id| view.node(id));
            if let Some(node) = node.filter(|it| takes_tasks(it)) {
                let (count, oldest) = all.entry(&node.id).or_insert((0, u64::MAX));
                (*count, *oldest) = (*count + 1, task.meta.version.min(*oldest));
            }
        }
        let best = (all.into_iter()).min_by_key(|(_, (count, oldest))| (Reverse(*count), *oldest));
        best.map(|(node, _)| node)
    }

    fn needs(&self) -> &Needs<'a> {
        self.needs.get_or_init(|| {
            let (view, mut unsuited) = (self.view, BTreeSet::new());
            for service in self.stateful.iter().filter(|it| !it.is_idle()) {
                let demand = Demand::of(&service.spec);
                let is_unsuited = |node: &Node| {
                    !demand.suits(node) || ports::taken(view, &node.id, &demand.ports)
                };
                unsuited.extend(view.nodes().filter(|it| is_unsuited(it)).map(|it| &it.id));
                unsuited.extend(view.unfit_nodes(&service.id, service.spec_version));
            }
            let with_data = self.volumes.iter().flat_map(|it| view.hosts_with_data(it));
            Needs {
                of_stateful: reservations(&self.stateful),
                of_all: reservations(self.stateful.iter().chain(&self.stateless)),
                unsuited,
                with_data: with_data.map(|it| &it.id).collect(),
            }
        })
    }

    /// The services without volumes.
    pub fn stateless(&self) -> &[&'a Service] {
        &self.stateless
    }

    pub(crate) fn has_volume(&self, name: &str) -> bool {
        self.volumes.contains(name)
    }

    pub(crate) fn anchor(&self) -> Option<&Claim> {
        self.anchor.as_ref()
    }

    /// Records the placement of one of the stack's tasks, with a claim that it has there.
    pub(crate) fn note(&mut self, service: &ServiceId, node: &NodeId, claim: Option<Claim>) {
        self.placed.insert((service.clone(), node.clone()));
        if self.preferred.is_none() || (self.anchor.is_none() && claim.is_some()) {
            self.preferred = Some(node.clone());
        }
        self.anchor = self.anchor.take().or(claim);
    }

    /// Whether a stateless task that reserves `asked` would leave no room for the stateful ones that `node` is yet to get.
    fn crowds_out(&self, node: &Node, reserved: Resources, asked: Resources) -> bool {
        if asked == Resources::default() || self.nodes_with_volumes().all(|it| *it != node.id) {
            return false;
        }
        let awaited = reservations(self.stateful.iter().filter(|it| {
            self.view.active_on(&it.id, &node.id) == 0
                && !self.placed.contains(&(it.id.clone(), node.id.clone()))
                && !it.has_finished(self.view.tasks_of_service(&it.id))
        }));
        let fits = |reserved, asked| store::fits(node, reserved, asked);
        fits(reserved, awaited) && fits(reserved, asked) && !fits(sum(reserved, awaited), asked)
    }

    /// Why a stateless task must not run on `node`, if so. While the stack's host takes tasks, a standby's node is only
    /// penalized, not ruled out.
    pub(crate) fn objection(
        &self,
        node: &Node,
        reserved: Resources,
        asked: Resources,
    ) -> Option<String> {
        let claim = self.anchor.as_ref()?;
        let works = (self.view.node(&claim.node)).is_some_and(|it| takes_tasks(it));
        let is_needed = claim.node == node.id || !works;
        (is_needed && self.crowds_out(node, reserved, asked)).then(|| {
            let host = node.hostname();
            format!(
                "no suitable node ({host} keeps its room for the stack's services with volumes)"
            )
        })
    }

    /// The penalties of a node for a task that reserves `asked`. `is_able` says that the task can start there.
    pub(crate) fn penalties(
        &self,
        node: &Node,
        (reserved, asked): (Resources, Resources),
        is_able: bool,
    ) -> Penalties {
        let lacks_room = |asked| !store::fits(node, reserved, asked);
        let first = (self.anchor.is_none() && !self.stateful.is_empty()).then(|| self.needs());
        Penalties {
            crowds_out_stateful: self.crowds_out(node, reserved, asked),
            lacks_data: first.is_some_and(|needs| !needs.with_data.contains(&node.id)),
            unfit_for_stateful: first.is_some_and(|needs| {
                needs.unsuited.contains(&node.id) || lacks_room(needs.of_stateful)
            }),
            is_not_preferred: !is_able || self.preferred.as_ref() != Some(&node.id),
            lacks_room_for_all: self.preferred.is_none() && lacks_room(self.needs().of_all),
        }
    }

    /// The stack's host, if that is decided and takes tasks.
    pub fn host(&self) -> Option<&'a Node> {
        let id = match &self.anchor {
            Some(_) if self.receiver().is_some() => return None,
            Some(claim) => &claim.node,
            None => self
                .preferred
                .as_ref()
                .filter(|_| self.stateful.is_empty())?,
        };
        let node = self.view.node(id).map(AsRef::as_ref);
        node.filter(|it| takes_tasks(it))
    }

    /// The tasks of stateless services that run on another node than `host`, and that nothing else is replacing.
    pub fn strays(&self, host: &Node) -> Vec<(&'a Service, &'a Task)> {
        let view = self.view;
        let stray = |&service: &&'a Service| {
            let update = service.update_status.as_ref().map(|it| it.state);
            let is_busy = update.is_some_and(|it| it.is_under_way() || it.is_paused())
                || service.dependency_wait.is_some()
                || service.canary.is_some()
                || service.held_back().is_some()
                || view.is_frozen(&service.id);
            let tasks = view.tasks_of_service(&service.id);
            let mut wanted = tasks.filter(|it| it.is_wanted());
            let task: &Task = wanted.next()?;
            let node = view.node(task.placed_on()?)?;
            let is_stray = node.id != host.id
                && node.status.state == NodeState::Ready
                && task.status.state == TaskState::Running
                && task.replace.is_none()
                && view.claims_of(task).is_empty();
            (is_stray && !is_busy && wanted.next().is_none()).then_some((service, task))
        };
        self.stateless.iter().filter_map(stray).collect()
    }

    /// Whether the next task of a stateless service would be placed on `host`. A wrong `true` would replace the task for ever.
    fn has_place(&self, service: &Service, host: &Node) -> bool {
        let (view, demand) = (self.view, Demand::of(&service.spec));
        let seen = NodeWithUsage {
            node: host,
            reserved: view.node_usage(&host.id).reserved,
            generic: view.generic_use(&host.id),
            of_service: 0,
            ports_taken: ports::taken(view, &host.id, &demand.ports),
        };
        demand.refused_by(&seen).is_none()
            && view.active_on(&service.id, &host.id) == 0
            && !self.crowds_out(host, seen.reserved, demand.asked)
            && !cannot_start(view, &service.id, service.spec_version, &host.id)
    }

    fn sync_volumes(&self) -> usize {
        let is_sync = |it: &&Service| asks_for_sync(&it.spec);
        self.volumes.len() * usize::from(self.stateful.iter().any(is_sync))
    }
}

/// Whether the task replaces one that `host` may have killed for lack of memory, and is too new for its usage to be known.
fn replaces_killed_task(view: &Store, task: &Task, host: &Node) -> bool {
    let slot = view.tasks_in_slot(&task.service, &task.slot_key());
    let there = slot.iter().rfind(|it| it.placed_on() == Some(&host.id));
    there.is_some_and(|it| may_have_lacked_memory(it))
        && is_half_full(view.memory(&host.id), view.weight(&task.service))
        && (task.running_at).is_none_or(|at| view.time() < at + WARM_UP)
}

/// Marks stateless tasks for replacement if they run away from their stack's host, and would fit on it.
pub fn gather(view: &Store, dirty: &Dirty) -> Vec<Change> {
    let all = dirty.everything || dirty.cluster || dirty.room || !dirty.nodes.is_empty();
    let is_dirty = |stack: &&str| {
        all || (view.services_sharing_host(stack)).any(|it| dirty.services.contains(&it.id))
    };
    let (mut changes, mut coming) = (Vec::new(), BTreeMap::<_, u64>::new());
    let awaited = OnceCell::new();
    for name in view.stacks_on_one_host().filter(is_dirty) {
        let stack = OneHost::of(view, name);
        let Some(host) = stack.host() else {
            continue;
        };
        let strays = stack.strays(host).into_iter();
        let movable = strays.filter(|(service, task)| {
            stack.has_place(service, host) && !replaces_killed_task(view, task, host)
        });
        // All tasks that move to a host must fit there together, or the last would be replaced for nothing.
        let movable = movable.filter(|(service, _)| {
            let (weight, earlier) = (
                view.weight(&service.id),
                coming.entry(&host.id).or_default(),
            );
            let kept = || {
                awaited
                    .get_or_init(|| Awaited::of(view))
                    .on(&host.id)
                    .weight
            };
            let fits =
                weight == 0 || view.memory(&host.id).shortfall(*earlier + weight + kept()) == 0;
            *earlier += weight * u64::from(fits);
            fits
        });
        changes.extend(movable.map(|(_, task)| Change::SetReplace {
            id: task.id.clone(),
            reason: Some(ReplaceReason::Rebalance),
        }));
    }
    changes
}

/// Why the stateful services of a stack would not fit on one host after a deploy, if they ask for more than before. The
/// state `after` needs no tasks.
pub fn too_large(before: &Store, after: &Store, name: &str) -> Option<String> {
    let (old, new) = (OneHost::of(before, name), OneHost::of(after, name));
    if new.stateful.len() < 2 {
        return None;
    }
    let volumes = new.sync_volumes();
    if volumes > MAX_SYNC_VOLUMES.max(old.sync_volumes()) {
        return Some(format!(
            "it has {volumes} synchronous volumes, and the limit of a host is {MAX_SYNC_VOLUMES}"
        ));
    }
    let (asked, had) = (reservations(&new.stateful), reservations(&old.stateful));
    if asked.nano_cpus <= had.nano_cpus && asked.memory_bytes <= had.memory_bytes {
        return None;
    }
    let stateful = BTreeSet::from_iter(new.stateful.iter().map(|it| &it.id));
    let is_replaced = |old: &&Service| {
        let stays = |it: &Service| it.spec.task == old.spec.task && !it.handover.is_leaving;
        stateful.contains(&old.id) || !after.service(&old.id).is_some_and(|it| stays(it))
    };
    let mut usage =
        BTreeMap::from_iter(before.nodes().map(|it| (&it.id, before.node_usage(&it.id))));
    let replaced = before
        .services_in(name)
        .map(AsRef::as_ref)
        .filter(is_replaced);
    for task in replaced.flat_map(|it| placed_tasks(before, it)) {
        if let Some(usage) = task.node.as_ref().and_then(|id| usage.get_mut(id)) {
            usage.subtract(task);
        }
    }
    let has_room = |node: &Node| store::fits(node, usage[&node.id].reserved, asked);
    let what = "what its services with volumes reserve together";
    if let [claim] = new.hosts()[..] {
        let node = before.node(&claim.node).filter(|it| !has_room(it))?;
        return Some(format!("its host {} lacks {what}", node.hostname()));
    }
    let mut usable = before.nodes().filter(|it| takes_tasks(it)).peekable();
    usable.peek()?;
    (!usable.any(|it| has_room(it))).then(|| format!("each host lacks {what}"))
}
