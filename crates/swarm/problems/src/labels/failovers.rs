//! What would keep a service down although its volumes have standbys.

use super::{about, names};
use crate::Kind;
use leader::volumes::standbys::{MAX_GROUP, in_large_groups};
use model::problem::Problem;
use model::volume::claim::CLAIM_LABEL;
use model::volume::standby::{Policy, STANDBY_LABEL};
use model::{Availability, Node, ServiceSpec, constraint};
use scheduler::{Mounter, VolumeGroups};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The fewest managers that keep their quorum when one is lost.
const ENOUGH_MANAGERS: usize = 3;

pub(super) fn of_swarm(view: &Store, mounters: &[Mounter<'_>]) -> Vec<Problem> {
    let labelled = mounters
        .iter()
        .filter_map(|it| Some((it, it.protection.standby?)));
    let (labelled, mut all) = (Vec::from_iter(labelled), Vec::new());
    if labelled.is_empty() {
        return all;
    }
    for (service, size) in in_large_groups(view, mounters) {
        let name = &service.spec.name;
        let text = format!(
            "service {name} asks for standbys of its volumes, but services tie {size} volumes together, and the limit is {MAX_GROUP}"
        );
        let remedy = "mount fewer volumes in the services that share one with it";
        all.push(about(
            service,
            Kind::StandbyLabel.warning(name, text, remedy),
        ));
    }
    let managers = Vec::from_iter(
        view.nodes()
            .filter(|it| it.manager.is_some())
            .map(AsRef::as_ref),
    );
    if managers.len() < ENOUGH_MANAGERS {
        let found = labelled
            .iter()
            .filter_map(|(it, policy)| too_few_managers(view, &managers, it, policy));
        all.extend(found);
    }
    let groups = VolumeGroups::of(mounters.iter().map(Mounter::failing_over_together));
    let first = labelled
        .iter()
        .filter_map(|(it, _)| it.failing_over_together().first().copied());
    let with_standbys = BTreeSet::from_iter(first.filter_map(|volume| groups.number(volume)));
    let mut to_claim = BTreeMap::new();
    // A job that has had its only run needs no volume any more.
    for mounter in mounters
        .iter()
        .filter(|it| !it.service.is_idle() && !it.spec.is_one_off())
    {
        let has_standbys = |volume: &&String| {
            groups
                .number(volume)
                .is_some_and(|it| with_standbys.contains(&it))
        };
        let mut volumes = mounter.volumes.iter().filter(has_standbys).peekable();
        if volumes.peek().is_none() {
            continue;
        }
        let (spec, id) = (mounter.spec, &mounter.service.id);
        let to_claim = to_claim.entry(std::ptr::from_ref(spec)).or_insert_with(|| {
            let own = spec.local_volumes(id).into_iter();
            BTreeSet::from_iter(own.filter(|it| it.is_claimed_by(spec)).map(|it| it.name))
        });
        let is_claimed = |name: &&String| view.claim(name).is_some() || to_claim.contains(*name);
        let claimed = mounter.volumes.iter().filter(is_claimed);
        let mut claimed = Vec::from_iter(claimed.map(|name| (groups.number(name), name)));
        // Neighbours of the same group are merged, so the search for another group below ends within two entries.
        claimed.dedup_by_key(|(group, _)| *group);
        all.extend(volumes.find_map(|volume| {
            let own = groups.number(volume);
            let other = claimed.iter().find(|(group, _)| *group != own);
            left_behind(view, mounter, volume, other.map(|(_, name)| *name))
        }));
    }
    all
}

fn allows(spec: &ServiceSpec, node: &Node) -> bool {
    (spec.task.placement.iter()).all(|it| constraint::all_match(&it.constraints, node))
}

/// The problem of a volume in a swarm that has no leader once any of `managers` is lost. A failover needs a leader,
/// and without one, a lease needs a grant from every standby.
fn too_few_managers(
    view: &Store,
    managers: &[&Node],
    mounter: &Mounter<'_>,
    policy: &Policy,
) -> Option<Problem> {
    let fits =
        |node: &Node| node.spec.availability == Availability::Active && allows(mounter.spec, node);
    let fitting = || managers.iter().copied().filter(|node| fits(node));
    let volumes = mounter.failing_over_together();
    let (volume, claim) = match volumes.iter().find_map(|name| view.claim(name)) {
        Some(claim) => (&claim.volume, Some(claim)),
        None => (
            *volumes
                .iter()
                .find(|name| mounter.written.contains(**name))?,
            None,
        ),
    };
    let risk = match claim {
        None if mounter.service.is_idle() || fitting().next().is_none() => return None,
        None => format!(
            "volume {volume} does not fail over if it is placed on {} and that host is lost",
            names(fitting())
        ),
        Some(claim) if managers.iter().any(|it| it.id == claim.node) => {
            format!(
                "volume {volume} does not fail over if {} is lost",
                claim.host
            )
        }
        Some(claim) => {
            let chosen = claim
                .standbys
                .as_deref()
                .filter(|it| !it.members.is_empty());
            let is_spare =
                |node: &&Node| node.manager.is_none() && node.id != claim.node && fits(node);
            let spare = || view.nodes().map(AsRef::as_ref).filter(is_spare).count();
            let standby = match chosen {
                Some(state) => managers
                    .iter()
                    .copied()
                    .find(|it| state.members.iter().any(|member| member.node == it.id)),
                // Workers are chosen first.
                None => fitting()
                    .next()
                    .filter(|_| spare() < policy.copies as usize),
            };
            let is_automatic = chosen.map_or(policy.is_automatic, |it| it.policy.is_automatic);
            let host = standby.filter(|_| is_automatic)?.hostname();
            format!(
                "the writers of volume {volume} are paused if {host} is lost, which is also its standby"
            )
        }
    };
    let count = if managers.len() == 1 {
        "one manager"
    } else {
        "two managers"
    };
    let (name, text) = (
        &mounter.spec.name,
        format!("the swarm has only {count}, so {risk}"),
    );
    let remedy = format!(
        "run three managers ('starling node promote NODE'), or keep the volume and its standbys on workers: move it to one with 'starling volume move', and give service {name} the constraint node.role==worker"
    );
    Some(about(
        mounter.service,
        Kind::FailoverAtRisk.warning(name, text, remedy),
    ))
}

/// Why the slot could not run where `volume` fails over to. `other` is a claimed volume of the slot that does not go along.
fn left_behind(
    view: &Store,
    mounter: &Mounter<'_>,
    volume: &str,
    other: Option<&String>,
) -> Option<Problem> {
    let (spec, name) = (mounter.spec, &mounter.spec.name);
    let (why, remedy) = match other {
        Some(other) => (
            format!("its volume {other} stays behind"),
            format!(
                "give it the same label {STANDBY_LABEL}, so that its volumes fail over together, or label a cache {CLAIM_LABEL}=false; after a failover, 'starling volume move {other} NODE' brings that volume along"
            ),
        ),
        // A service with the label gets only standbys that suit it.
        None if mounter.protection.standby.is_some() => return None,
        None => {
            let members = &view.claim(volume)?.standbys.as_ref()?.members;
            let mut nodes = members.iter().filter_map(|member| view.node(&member.node));
            let host = nodes.find(|node| !allows(spec, node))?.hostname();
            (
                format!("its constraints exclude the standby {host}"),
                format!(
                    "remove those constraints, or give it the same label {STANDBY_LABEL}, so that the standbys suit it too"
                ),
            )
        }
    };
    let text = format!("service {name} cannot follow a failover of volume {volume}, because {why}");
    let problem = Kind::ReaderLeftBehind.warning(name, text, remedy);
    Some(about(
        mounter.service,
        Problem {
            volume: volume.into(),
            ..problem
        },
    ))
}
