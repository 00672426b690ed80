//! Predicts what the loss of a host would do. This is pure.
//!
//! [`loss`] marks the node as down in a copy of the state, and runs the real loops and the real rules of failovers, with
//! simulated hosts. [`effects`] compares the states before and after. Only the delays of hosts are estimates.
//! [`starts`] leaves out the simulated tasks that real hosts would not start.

mod dependencies;
mod effects;
mod loss;
mod memory;
mod standbys;
mod starts;
mod volumes;
mod ways_in;

pub use starts::SpecDoubt;

use crate::Limits;
use crate::plan::{SequentialIds, Simulation};
use crate::requests::{self, Rejected, RequestContext};
use crate::volumes::backups::Backups;
use model::actor::Grant;
use model::control::{ControlError, Write};
use model::volume::backup::VolumeBackupChange;
use model::volume::standby::{Report, STANDBY_LABEL};
use model::what_if::{Effect, EffectKind, HostLoss, WhatIf};
use model::{Change, Node, NodeId, NodeState, Service, ServiceId, Timestamp};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The tasks and nodes that the copies for one answer may have together, which takes some seconds.
const MAX_COPIED: usize = 100_000;
/// The promotions in a row that a deploy may need, since canaries hold the services that depend on them.
const MAX_STAGES: usize = 8;
/// The effects of one host in an answer.
const MAX_EFFECTS: usize = 100;

/// What the leader knows besides the replicated state.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Comparable with the times in the state.
    pub now: Timestamp,
    /// Those of the real loops.
    pub limits: Limits,
    /// The Raft IDs of the managers that vote, and whether the leader reaches each.
    pub voters: Vec<(u64, bool)>,
    /// What the standbys have reported.
    pub standbys: Report,
}

/// A swarm before the loss.
struct Swarm<'a> {
    view: &'a Store,
    facts: &'a Facts,
    /// Continues after the IDs that a simulation has put into `view`.
    ids: SequentialIds,
    /// Whether only the configuration counts: copies and backups are on time, the quorum lasts, and every host has a
    /// leader's delays. So it does not matter where tasks happen to be placed.
    is_ideal: bool,
    /// All losses share one limit of work, since each repeats the updates that are in progress.
    visits: Cell<usize>,
    /// The volumes that some service mounts, also one that is stopped. A claim names only its first service.
    mounted: BTreeMap<String, &'a Service>,
}

/// The answer for one node, or for all that are not down.
///
/// # Errors
/// If the node is down, or the swarm is being restored.
pub fn answer(view: &Store, facts: &Facts, only: Option<&NodeId>) -> Result<WhatIf, ControlError> {
    let refuse = |text: &str| Err(ControlError::FailedPrecondition(text.into()));
    if crate::recovery::wait_until(view).is_some() {
        return refuse("the restored swarm still waits for its nodes: try again afterwards");
    }
    let swarm = Swarm::real(view, facts);
    let mut nodes = swarm.nodes();
    nodes.retain(|node| only.is_none_or(|id| node.id == *id));
    if only.is_some() && nodes.is_empty() {
        return refuse("that node is down already: 'starling swarm doctor' shows the effects");
    }
    let mut answer = swarm.examine(&nodes);
    answer.notes = effects::notes(view, &swarm.mounted);
    Ok(limited(answer))
}

/// The services that would get a new task after the loss of `node`, on whose spec the [`answer`] does not count.
pub fn doubted_specs(view: &Store, facts: &Facts, node: &Node) -> BTreeMap<ServiceId, SpecDoubt> {
    let swarm = Swarm::real(view, facts);
    let Some(loss) = loss::simulate(&swarm, node) else {
        return BTreeMap::new();
    };
    BTreeMap::from_iter(view.services().filter_map(|service| {
        let mut tasks = effects::serving(&loss.after, service);
        let doubt = tasks.find_map(|task| loss.doubt_about_spec(service, task))?;
        Some((service.id.clone(), doubt))
    }))
}

/// The effects that `write` would add or worsen, once the swarm is at rest again. For an object that it creates, only those
/// count that need a person.
///
/// # Errors
/// If the write would be refused.
pub fn worse_after(
    view: &Store,
    facts: &Facts,
    (grant, check_key): (&Grant, crate::CheckKey),
    write: Write,
) -> Result<WhatIf, ControlError> {
    let mut ids = SequentialIds::default();
    let mut context = RequestContext {
        proposed_networks: &[],
        now: facts.now,
        view,
        ids: &mut ids,
        grant,
        check_key,
    };
    // The dry run of the write has asked about its risks.
    let (changes, _) = requests::predict(&mut context, write, &notation::conditions::Risk::ALL)
        .map_err(|Rejected(error)| error)?;
    // With the only host, everything stops anyway.
    if view.nodes().len() == 1 {
        return Ok(WhatIf::default());
    }
    let both = || {
        Some((
            at_rest(view, facts, ids.clone(), Vec::new())?,
            at_rest(view, facts, ids, changes)?,
        ))
    };
    let Some((before, mut after)) = both() else {
        return Ok(WhatIf {
            unexamined: view.nodes().len() as u64,
            ..WhatIf::default()
        });
    };
    let rank = |effect: &Effect| Some((effect.needs_person, effect.bound.unwrap_or(Duration::MAX)));
    // Tasks and addresses may be on other hosts by then, so the worst host counts.
    let mut worst = BTreeMap::new();
    for effect in before.hosts.iter().flat_map(|host| &host.effects) {
        let known = worst
            .entry((effect.kind, effect.name.as_str()))
            .or_default();
        *known = rank(effect).max(*known);
    }
    for host in &mut after.hosts {
        host.effects.retain(|effect| {
            let earlier = |kind| worst.get(&(kind, effect.name.as_str())).copied().flatten();
            let is_better =
                effect.kind == EffectKind::Replicas && earlier(EffectKind::Service) >= rank(effect);
            rank(effect) > earlier(effect.kind)
                && !is_better
                && (effect.needs_person || existed(view, effect))
        });
    }
    if grant.role == model::actor::UserRole::Deployer {
        after.confine(&grant.stacks);
    }
    after.hosts.retain(|host| !host.effects.is_empty());
    Ok(limited(after))
}

fn existed(view: &Store, effect: &Effect) -> bool {
    let name = &effect.name;
    match effect.kind {
        EffectKind::Service => view
            .service_by_name(name)
            .is_some_and(|service| !service.is_idle()),
        EffectKind::Volume => view.claim(name).is_some(),
        EffectKind::Route => view.routed_services().any(|service| {
            service
                .routes_in_force()
                .iter()
                .any(|route| route.key() == *name)
        }),
        // Fewer tasks that need no person are what the service asks for.
        EffectKind::Replicas => false,
        EffectKind::Quorum | EffectKind::Address => true,
    }
}

/// The ideal answer for all hosts once `changes` have had their effect, unless that is too much work.
fn at_rest(
    view: &Store,
    facts: &Facts,
    ids: SequentialIds,
    changes: Vec<Change>,
) -> Option<WhatIf> {
    let fits = |view: &Store| 2 * view.nodes().len() <= affordable(view);
    let mut state = fits(view).then(|| view.clone())?;
    // There are none about the new specs, so they would make the comparison uneven.
    state.forget_surveys();
    let mut world = Simulation::new(&mut state, facts.now, &facts.limits, ids);
    world.apply(changes).ok()?;
    complete(&mut world)?;
    for mut changes in Backups::default().decide(world.state, world.now, &mut world.ids, true) {
        changes.retain(|change| {
            matches!(
                change,
                Change::VolumeBackups(VolumeBackupChange::SetPolicy { .. })
            )
        });
        world.apply(changes).ok()?;
    }
    standbys::Hosts::new(None, world.now, Duration::ZERO).settle(&mut world);
    let visits = Cell::new(world.visits);
    let (facts, ids) = (
        Facts {
            now: world.now,
            ..facts.clone()
        },
        world.ids,
    );
    let swarm = Swarm {
        view: &state,
        facts: &facts,
        ids,
        is_ideal: true,
        visits,
        mounted: mounted(&state),
    };
    fits(&state)
        .then(|| swarm.examine(&swarm.nodes()))
        .filter(|answer| answer.unexamined == 0)
}

/// Runs the updates to their end, with the promotions and the removals that a user or a stack's judge would add.
fn complete(world: &mut Simulation<'_>) -> Option<()> {
    for _ in 0..MAX_STAGES {
        world.run_until(world.now + loss::HORIZON)?;
        let mut has_changed = false;
        for service in Vec::from_iter(world.state.services().cloned()) {
            let (id, version) = (service.id.clone(), service.meta.version);
            let write = match service.handover.is_leaving {
                true => Write::RemoveService(id),
                false if service.canary.is_some() => Write::PromoteService { id, version },
                false => continue,
            };
            let changes = requests::decide_own(world.state, world.now, &mut world.ids, write);
            has_changed |= changes.is_ok_and(|changes| world.apply(changes).is_ok());
        }
        if !has_changed {
            return Some(());
        }
    }
    None
}

/// The number of hosts that one answer may examine.
fn affordable(view: &Store) -> usize {
    MAX_COPIED.div_ceil(1 + view.tasks().len() + view.nodes().len())
}

/// Of several services, it takes a writer, and of those one with a label for standbys.
fn mounted(view: &Store) -> BTreeMap<String, &Service> {
    let mut all = Vec::new();
    for mounter in scheduler::all_mounters(view) {
        let has_label = mounter.spec.labels.contains_key(STANDBY_LABEL);
        let matters = !view.is_disposable(&mounter.service.id);
        for volume in mounter.volumes {
            all.push((
                (matters, mounter.written.contains(&volume), has_label),
                volume,
                mounter.service,
            ));
        }
    }
    all.sort_by_key(|(rank, ..)| *rank);
    all.into_iter()
        .map(|(_, volume, service)| (volume, service))
        .collect()
}

fn limited(mut answer: WhatIf) -> WhatIf {
    for host in &mut answer.hosts {
        host.omitted = host.effects.len().saturating_sub(MAX_EFFECTS) as u64;
        host.effects.truncate(MAX_EFFECTS);
    }
    answer
}

impl<'a> Swarm<'a> {
    fn real(view: &'a Store, facts: &'a Facts) -> Swarm<'a> {
        Swarm {
            view,
            facts,
            ids: SequentialIds::default(),
            is_ideal: false,
            visits: Cell::new(0),
            mounted: mounted(view),
        }
    }

    /// The nodes that can be lost. Those with volumes come first, and then managers.
    fn nodes(&self) -> Vec<&Node> {
        let with_volumes = BTreeSet::from_iter(self.view.claims().map(|claim| &claim.node));
        let mut nodes = Vec::from_iter(self.view.nodes().map(AsRef::as_ref));
        nodes.retain(|node| node.status.state != NodeState::Down);
        nodes.sort_by_key(|node| {
            (
                !with_volumes.contains(&node.id),
                node.manager.is_none(),
                node.hostname(),
            )
        });
        nodes
    }

    fn examine(&self, nodes: &[&Node]) -> WhatIf {
        let examine = |node: &&Node| {
            let mut effects = loss::simulate(self, node)?.effects();
            effects.sort_by_cached_key(|effect| {
                (!effect.needs_person, effect.kind, effect.name.clone())
            });
            Some(HostLoss {
                node: node.id.clone(),
                host: node.hostname().into(),
                effects,
                omitted: 0,
            })
        };
        let mut hosts = Vec::from_iter(nodes.iter().take(affordable(self.view)).map_while(examine));
        hosts.sort_by(|a, b| a.host.cmp(&b.host));
        WhatIf {
            unexamined: (nodes.len() - hosts.len()) as u64,
            hosts,
            notes: Vec::new(),
        }
    }
}
