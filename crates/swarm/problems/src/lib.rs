//! The one list of what needs a person. The API, `swarm doctor`, the metrics and the notifications read it.
//!
//! The list is [`of_swarm`] and [`of_service`] for each service, so that the caller can unlock the state in between.
//! Nothing is stored: a problem lasts as long as its rule finds it. `info`, which clients poll, calls a few cheap rules.

#![forbid(unsafe_code)]

mod addresses;
mod anonymous;
mod clocks;
mod failovers;
mod hold;
mod hosts;
mod jobs;
mod kind;
mod labels;
mod masks;
mod memory;
mod moves;
mod providers;
mod reboots;
mod reports;
mod route_errors;
mod routes;
mod services;
mod slots;
mod stacks;
mod standbys;
mod starts;
#[cfg(test)]
mod tests;
mod tunnels;
mod upkeep;
mod volumes;
mod writers;

pub use clocks::skew;
pub use hosts::absent;
pub use jobs::success_due;
pub use kind::Kind;
pub use labels::{concerns, disposable, of_dry_run, warning};
pub use masks::masked;
pub use reports::{HostReport, reported_check};
pub use services::{costly_templates, held_back, of_service, rolled_back_at};
pub use upkeep::{awaited, of_backups};
pub use volumes::{claims_off, in_doubt, is_unprotected};

use model::problem::{Problem, ProblemList, Severity};
use model::routing::RouteStatus;
use model::{NodeId, NodeState, Service, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The problems of one kind in an answer or a scrape. One cause may affect every service, and must not hide the others.
pub const MAX_OF_A_KIND: usize = 500;
/// The subject of a problem that a swarm has at most once.
const SWARM: &str = "swarm";
/// How long a start, a job or a backup may be late without a known cause. Most pulls of large images take less.
const GRACE: Duration = Duration::from_secs(300);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// What the rules need besides the replicated state.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The Raft IDs of the managers that vote, and whether the leader reaches each.
    pub voters: Vec<(u64, bool)>,
    /// What the leader has heard about standbys.
    pub standbys: Vec<model::volume::standby::Status>,
    /// The routes in force.
    pub routes: Vec<RouteStatus>,
    /// The keys of the routes that each node's router keeps answering with errors.
    pub failing_routes: BTreeMap<NodeId, Vec<String>>,
    /// The nodes that give each node no answer through the tunnels, and those that give none through the spare ones.
    pub silent: BTreeMap<NodeId, [Vec<NodeId>; 2]>,
    /// What nodes say about their own hosts.
    pub hosts: BTreeMap<NodeId, Arc<HostReport>>,
    /// What nodes have measured.
    pub usage: leader::weights::Reports,
    /// The [`skew`] of each node that has one.
    pub skews: BTreeMap<NodeId, i64>,
    /// When the root certificate expires.
    pub root_expiry: Option<Timestamp>,
    /// What the hosts have last said about reboots.
    pub reboots: Arc<leader::reboots::survey::Survey>,
}

/// All problems but those of [`of_service`]. Some are missing if the budget of `view` has ended.
pub fn of_swarm(view: &Store, facts: &Facts, now: Timestamp) -> Vec<Problem> {
    let Some(cluster) = view.cluster() else {
        return Vec::new();
    };
    let mut all = hosts::of_swarm(view, &facts.voters);
    all.retain(|problem| {
        let report = facts.hosts.get(&NodeId::from(problem.node.as_str()));
        let both = report.zip(Kind::of(problem));
        !both.is_some_and(|(report, kind)| report.explains(kind))
    });
    for (id, report) in &facts.hosts {
        all.extend(view.node(id).into_iter().flat_map(|it| report.listed(it)));
    }
    all.extend(memory::of_swarm(view, &facts.usage, now));
    all.extend(failovers::of_swarm(view, now));
    all.extend(hold::of_swarm(view));
    all.extend(clocks::of_swarm(view, &facts.skews));
    all.extend(reboots::of_swarm(view, &facts.reboots, now));
    all.extend(facts.root_expiry.and_then(|at| upkeep::of_root(at, now)));
    all.extend(upkeep::of_swarm(view, cluster, now));
    all.extend(stacks::of_swarm(view, now));
    all.extend(tunnels::unencrypted(view, cluster));
    for of_spare in [false, true] {
        all.extend(tunnels::unreached(view, cluster, facts, of_spare));
    }
    all.extend(providers::of_swarm(view, &cluster.routing));
    all.extend(routes::of_swarm(view, cluster, &facts.routes, now));
    all.extend(route_errors::of_swarm(view, facts));
    all.extend(labels::of_swarm(view));
    if !view.is_out_of_budget() {
        all.extend(volumes::of_swarm(view, cluster, &facts.standbys, now));
        all.extend(writers::of_swarm(view));
    }
    all
}

/// Whether [`of_swarm`] takes longer than copying the state, and long enough to delay writes.
pub fn is_costly(view: &Store) -> bool {
    /// The volumes that the rules examine in about 20 ms.
    const FEW_VOLUMES: u64 = 10_000;
    let mounted = view.services().map(|it| {
        let slots = it
            .spec
            .completions()
            .map_or(0, |(_, total)| total.min(store::MAX_EMPTY_SLOTS));
        let slots = slots
            .max(it.spec.concurrent_tasks())
            .max(view.slot_count(&it.id) as u64);
        let mounts = it
            .specs_in_use()
            .map(|spec| spec.task.container.mounts.len());
        slots.max(1) * mounts.sum::<usize>() as u64
    });
    mounted.sum::<u64>() + view.claims().len() as u64 > FEW_VOLUMES + view.tasks().len() as u64
}

/// Whether the leader knows the state of every node. Until then, a problem may be missing from the list.
pub fn is_complete(view: &Store) -> bool {
    view.nodes().all(|it| it.status.state != NodeState::Unknown)
}

/// Puts the most severe first, and among equals the causes before their effects.
pub fn sort(all: &mut [Problem]) {
    all.sort_by_cached_key(|it| (it.severity, Kind::of(it), it.subject.clone()));
}

/// What visitors notice of these problems, in clauses.
pub fn noticed(all: &[Problem]) -> Vec<String> {
    let has_route_problem = |service: &str| {
        (all.iter())
            .any(|it| it.service == service && Kind::of(it) == Some(Kind::RouteWithoutTasks))
    };
    let clause = |it: &Problem| match (Kind::of(it)?, it.severity) {
        (Kind::RouteFailing, _)
        | (
            Kind::RouterMissing
            | Kind::RouteWithoutTasks
            | Kind::RouteAuth
            | Kind::RouteCertificate
            | Kind::AddressUnheld
            | Kind::AddressUnserved,
            Severity::Error,
        ) => Some(it.text.clone()),
        (Kind::ServiceReplicas, Severity::Error) if !has_route_problem(&it.service) => {
            Some(format!("whatever needs {} fails", it.service))
        }
        (Kind::ServiceStopped, _) => Some(format!("whatever needs {} fails", it.service)),
        _ => None,
    };
    all.iter().filter_map(clause).collect()
}

/// The first [`MAX_OF_A_KIND`] of each kind.
pub fn limited(mut problems: Vec<Problem>) -> ProblemList {
    let (total, mut counts) = (problems.len(), BTreeMap::new());
    problems.retain(|it| {
        let count = counts.entry(Kind::of(it)).or_insert(0);
        *count += 1;
        *count <= MAX_OF_A_KIND
    });
    let omitted = (total - problems.len()) as u64;
    ProblemList { problems, omitted }
}

/// Merges the problems that differ only in their volume, since one cause often affects all volumes of a host.
pub fn by_cause(all: Vec<Problem>) -> Vec<Problem> {
    /// From this many on, a list is harder to read than one entry.
    const MANY: usize = 3;
    /// The further volumes that an entry names.
    const MAX_NAMES: usize = 8;
    let likeness = |it: &Problem| {
        let general = |text: &str| text.replace(&it.volume, "\0");
        // The last clause of such a problem is the age of its copy, and not its cause.
        let cause =
            (it.text.rsplit_once(", and ")).filter(|_| Kind::of(it) == Some(Kind::StandbyFailing));
        (!it.volume.is_empty()).then(|| {
            (
                it.kind.clone(),
                it.severity,
                general(cause.map_or(&it.text, |it| it.0)),
                general(&it.remedy),
            )
        })
    };
    let mut volumes = BTreeMap::<_, Vec<String>>::new();
    for (key, problem) in all.iter().filter_map(|it| Some((likeness(it)?, it))) {
        volumes.entry(key).or_default().push(problem.volume.clone());
    }
    let merged = |mut problem: Problem| {
        let alike = likeness(&problem).and_then(|it| volumes.get(&it));
        let Some([first, others @ ..]) = alike.filter(|it| it.len() >= MANY).map(Vec::as_slice)
        else {
            return Some(problem);
        };
        problem.text += &format!(
            "; the same holds for {}",
            notation::text::listed(others, MAX_NAMES)
        );
        (problem.volume == *first).then_some(problem)
    };
    all.into_iter().filter_map(merged).collect()
}

/// Keeps what a deployer of these stacks may see.
pub fn confine(all: &mut Vec<Problem>, stacks: &BTreeSet<String>) {
    all.retain(|it| model::stack::is_among(stacks, &it.stack));
    // A reason may name the bucket, a path of the host, or another stack's service.
    for it in all.iter_mut().filter(|it| !it.volume.is_empty()) {
        let what = match Kind::of(it) {
            Some(Kind::VolumeUnprotected | Kind::VolumeStranded | Kind::VolumeFailedOver) => {
                continue;
            }
            Some(Kind::VolumeBackupStretched) => continue,
            // These name only what the stack's services mount.
            Some(Kind::VolumeSplit | Kind::ReaderLeftBehind) => continue,
            Some(
                Kind::VolumeBackupFailed
                | Kind::VolumeBackupDamaged
                | Kind::VolumeBackupOverdue
                | Kind::VolumeCheckFailed
                | Kind::VolumeCheckOverdue
                | Kind::VolumeShrunk,
            ) => "backups",
            Some(
                Kind::StandbyFailing
                | Kind::StandbyNotInStep
                | Kind::StandbyShortage
                | Kind::FailoverBlocked,
            ) => "standbys",
            Some(Kind::SecondWriter) => "writers",
            _ => "copies",
        };
        it.text = format!("volume {} has a problem with its {what}", it.volume);
        it.remedy = "ask an admin to run 'starling swarm doctor'".into();
    }
}

fn stack_of(service: &Service) -> String {
    model::stack::of(&service.spec.labels)
        .unwrap_or_default()
        .into()
}

fn since(at: impl Into<Option<Timestamp>>, problem: Problem) -> Problem {
    Problem {
        since: at.into(),
        ..problem
    }
}

fn on_host(host: &str, problem: Problem) -> Problem {
    Problem {
        hosts: vec![host.into()],
        ..problem
    }
}
