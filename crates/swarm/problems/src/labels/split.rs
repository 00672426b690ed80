//! Volumes whose name stands for different data on different hosts.

use super::{about, names};
use crate::Kind;
use leader::volumes::advice::get_standbys;
use model::problem::Problem;
use model::volume::claim::CLAIM_LABEL;
use model::{Claim, Node, NodeId, Service};
use scheduler::Mounter;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// Nodes by the name of a volume.
type Hosts<'a> = BTreeMap<String, BTreeMap<&'a NodeId, &'a Node>>;

pub(super) fn how_to_join(volume: &str, service: &str) -> String {
    format!(
        "choose a host with 'starling volume claim {volume} NODE', and gather the tasks there with 'starling service update --force {service}'; the other hosts keep their files, which 'starling volume export --no-claim --node NODE {volume}' reads"
    )
}

pub(super) fn of_swarm(view: &Store, mounters: &[Mounter<'_>]) -> Vec<Problem> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    let (mut writing, left) = (Hosts::new(), left_behind(view));
    for service in mounters.iter().map(|it| it.service) {
        if seen.insert(&service.id) {
            all.extend(unclaimed(view, service));
            note_writers_elsewhere(view, service, &mut writing);
        }
    }
    let mut strays = Vec::new();
    for mounter in mounters {
        for claim in mounter.written.iter().filter_map(|name| view.claim(name)) {
            let [writing, left] = [&writing, &left].map(|it| it.get(&claim.volume));
            strays.extend(stray(mounter.service, claim, writing, left));
        }
    }
    // The caller keeps only the first problem of each volume, so the most severe one must come first.
    all.append(&mut strays);
    all.sort_by_key(|problem| problem.severity);
    all
}

fn of_volume(
    service: &Service,
    volume: &str,
    counts: bool,
    text: String,
    remedy: String,
) -> Problem {
    let problem = match counts {
        true => Kind::VolumeSplit.warning(volume, text, remedy),
        false => Kind::VolumeSplit.note(volume, text, remedy),
    };
    let volume = volume.into();
    about(service, Problem { volume, ..problem })
}

/// The problems of volumes of which each host of the service has its own. If the service asks for backups or
/// standbys, a shared volume is reported as a problem of that label instead.
fn unclaimed(view: &Store, service: &Service) -> Vec<Problem> {
    let (spec, mut all) = (&service.spec, Vec::new());
    for volume in spec.local_volumes(&service.id) {
        let (name, is_shared) = (&volume.name, volume.is_shared_in(spec));
        if !volume.writable
            || view.claim(name).is_some()
            || (is_shared && spec.asks_for_protection())
        {
            continue;
        }
        let hosts = Vec::from_iter(view.hosts_of_volume(&service.id, name));
        let is_split = hosts.len() > 1;
        let text = match is_split {
            true => format!(
                "volume {name} of service {} is split over {}: each host has its own data",
                spec.name,
                names(hosts)
            ),
            false if is_shared && spec.concurrent_tasks() > 1 => format!(
                "each host of service {} gets its own volume {name}, and a task that moves leaves its data behind",
                spec.name
            ),
            false => continue,
        };
        let share = match is_split {
            true => how_to_join(name, &spec.name),
            false => format!(
                "{}, which keeps its tasks on one host",
                get_standbys(service)
            ),
        };
        let remedy = format!(
            "to share the data, {share}; if each task has its own, put {{{{.Task.Slot}}}} in the name; label a cache {CLAIM_LABEL}=false"
        );
        all.push(of_volume(service, name, is_split, text, remedy));
    }
    all
}

/// The nodes that have data under the name of a volume that is claimed elsewhere, if that data never had the claim.
fn left_behind(view: &Store) -> Hosts<'_> {
    let mut hosts = Hosts::new();
    for node in view.nodes() {
        let volumes = node.copies.named.iter().flat_map(|named| named.list.iter());
        for volume in volumes.filter(|it| !it.is_empty) {
            let is_elsewhere = view
                .claim(&volume.name)
                .is_some_and(|it| it.node != node.id);
            if is_elsewhere && node.copies.list.iter().all(|copy| copy.name != volume.name) {
                hosts
                    .entry(volume.name.clone())
                    .or_default()
                    .insert(&node.id, node);
            }
        }
    }
    hosts
}

/// Adds the nodes of tasks that were placed before the volume that they write to was claimed on another node.
fn note_writers_elsewhere<'a>(view: &'a Store, service: &Service, hosts: &mut Hosts<'a>) {
    for task in view
        .tasks_of_service(&service.id)
        .filter(|it| it.is_wanted() && it.holds_resources())
    {
        let Some(node) = task.placed_on().and_then(|id| view.node(id)) else {
            continue;
        };
        if view.claims_of(task).iter().all(|it| it.node == node.id) {
            continue;
        }
        for volume in view.local_volumes(task).iter() {
            if volume.writable
                && view
                    .claim(&volume.name)
                    .is_some_and(|it| it.node != node.id)
            {
                hosts
                    .entry(volume.name.clone())
                    .or_default()
                    .insert(&node.id, node);
            }
        }
    }
}

fn stray(
    service: &Service,
    claim: &Claim,
    writing: Option<&BTreeMap<&NodeId, &Node>>,
    left: Option<&BTreeMap<&NodeId, &Node>>,
) -> Option<Problem> {
    let (volume, host, name) = (&claim.volume, &claim.host, &service.spec.name);
    let hosts = names(writing.or(left)?.values().copied());
    let (text, remedy) = match writing {
        Some(_) => (
            format!(
                "volume {volume} is claimed on {host}, but tasks on {hosts} still write to their own volumes of that name"
            ),
            format!(
                "gather them with 'starling service update --force {name}', and likewise those of other services; their files stay behind"
            ),
        ),
        None => (
            format!(
                "volume {volume} is claimed on {host}, and the data under that name on {hosts} is neither used by {name} nor protected"
            ),
            format!(
                "recover what you need with 'starling volume export --no-claim --node NODE {volume}'; then, on that host, remove the stopped containers that mount it, and run 'starling volume rm {volume}'"
            ),
        ),
    };
    let counts = writing.is_some() || service.spec.asks_for_protection();
    Some(of_volume(service, volume, counts, text, remedy))
}
