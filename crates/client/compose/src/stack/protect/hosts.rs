//! Which services run on the stack's one host. The managers keep those together that have [`SHARED_HOST`].

mod ties;

use std::collections::BTreeSet;

use api_types::mount::{Mount, VolumeOptions};
use api_types::service::ServiceSpec;
use api_types::standby::STANDBY_LABEL;
use notation::conditions::Condition;
use notation::mounts::{HOST_LABEL, SHARED_HOST};
use notation::stack_options::ANY_HOST;

use super::standbys::{needs_claim, stops_for_snapshots};
use super::volumes::is_single;
use super::{Decision, Work, container, key_of, mounts};
use crate::stack::{Stack, labelled};
use crate::{Texts, Warning};
use ties::Tie;

/// The value of [`HOST_LABEL`] for the other services of such a stack.
const OWN_HOST: &str = "own";
/// Where services mount the volume that only keeps them on one host.
pub(super) const SAME_HOST: &str = "/.starling-same-host";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Together,
    Spread,
    /// The stack runs already, and nobody has chosen. Nothing may move or replace a task for that.
    Undecided,
}

pub(super) fn shares_host(spec: &ServiceSpec) -> bool {
    (spec.labels.get(HOST_LABEL)).is_some_and(|it| it == SHARED_HOST)
}

fn layout(work: &Work<'_>, stack: &Stack) -> Layout {
    let mut deployed = Vec::from_iter(stack.services.iter().filter_map(|it| work.deployed(it)));
    // A service that has left the files keeps the labels of an earlier deploy.
    if deployed.is_empty() {
        deployed.extend(work.facts.deployed.iter().map(|it| &it.spec));
    }
    let remembered = deployed.iter().find_map(|it| it.labels.get(HOST_LABEL));
    match work.options.spread.or(remembered.map(|it| it == ANY_HOST)) {
        Some(true) => Layout::Spread,
        None if !deployed.is_empty() => Layout::Undecided,
        _ => Layout::Together,
    }
}

/// Whether the file says where the service runs, or how its volumes fail over.
fn has_own_rules(spec: &ServiceSpec) -> bool {
    let mut placement = spec.task_template.placement.iter();
    placement
        .any(|it| !it.constraints.is_empty() || !it.preferences.is_empty() || it.max_replicas > 0)
        || spec.labels.contains_key(STANDBY_LABEL)
        || stops_for_snapshots(spec)
}

/// For each service, whether it can share the stack's host. Rules of its own also bind those that must run beside it, and
/// through those they would bind the whole stack.
fn members(stack: &Stack, ties: &[Tie]) -> Vec<bool> {
    let services = &stack.services;
    let volumes = Vec::from_iter(services.iter().map(|spec| {
        let claimed = mounts(spec).iter().filter(|it| needs_claim(spec, it));
        BTreeSet::from_iter(claimed.map(|it| &it.source))
    }));
    let is_pair = |tie: &&Tie| tie.services.iter().all(|at| is_single(&services[*at]));
    let pairs = BTreeSet::from_iter(ties.iter().filter(is_pair).map(|it| it.services));
    let mut is_bound = Vec::from_iter(services.iter().map(has_own_rules));
    let mut open = Vec::from_iter((0..services.len()).filter(|at| is_bound[*at]));
    while let Some(at) = open.pop() {
        for (other, is_bound) in is_bound.iter_mut().enumerate().filter(|it| !*it.1) {
            *is_bound = !volumes[at].is_disjoint(&volumes[other])
                || pairs.contains(&[at, other])
                || pairs.contains(&[other, at]);
            open.extend(is_bound.then_some(other));
        }
    }
    let all = services.iter().zip(is_bound);
    all.map(|(spec, is_bound)| is_single(spec) && !is_bound)
        .collect()
}

/// Labels the services. It needs their final mounts, and precedes the labels for standbys.
pub(super) fn place(work: &mut Work<'_>, stack: &mut Stack) {
    ties::warn_of_outer_paths(work);
    let (layout, ties) = (layout(work, stack), ties::of(stack));
    let members = members(stack, &ties);
    for (spec, is_member) in stack.services.iter_mut().zip(&members) {
        let value = match (layout, is_member) {
            (Layout::Together, true) => SHARED_HOST,
            (Layout::Together, false) => OWN_HOST,
            (Layout::Spread, _) => ANY_HOST,
            (Layout::Undecided, _) => continue,
        };
        spec.labels.insert(HOST_LABEL.into(), value.into());
    }
    tie_to_one_host(work, stack, layout, &ties);
    let are_several = members.iter().filter(|it| **it).count() > 1;
    if layout == Layout::Undecided && are_several {
        work.warnings.push(Warning {
            about: format!("stack {}", stack.name),
            message: "its services may run on several hosts, and the loss of each stops some. To gather them on one, deploy with `--spread=false`, and run each `volume move` that this prints; `--spread` leaves them as they are".into(),
        });
    }
}

/// Says which services share the host.
pub(super) fn summarize(work: &mut Work<'_>, stack: &Stack) {
    let (members, others): (Vec<_>, Vec<_>) = stack.services.iter().partition(|it| shares_host(it));
    let others = Vec::from_iter(others.into_iter().map(|it| key_of(work.project, it)));
    let except = match others.is_empty() {
        true => String::new(),
        false => format!(", except {}", others.join(", ")),
    };
    let text = format!("The services run on one host, and leave it together{except}.");
    (work.report.summary).extend((members.len() > 1).then_some(text));
}

/// Gives an empty volume to the tied services that the stack's host does not keep together. It does so in a failover too.
fn tie_to_one_host(work: &mut Work<'_>, stack: &mut Stack, layout: Layout, ties: &[Tie]) {
    let volume = format!("{}_same-host", stack.name);
    let (mut tied, mut warned) = (Vec::new(), BTreeSet::new());
    for Tie { services, shared } in ties {
        let specs = services.map(|at| &stack.services[at]);
        // Removing the mount would replace the tasks.
        let has_it = specs.iter().all(|spec| {
            let mut mounts = work.deployed(spec).into_iter().flat_map(mounts);
            mounts.any(|it| it.source == volume)
        });
        let are_single = specs.iter().all(|it| is_single(it));
        let needs_it = match layout {
            Layout::Undecided => shared.is_none(),
            _ => !specs.iter().all(|it| shares_host(it)),
        };
        if are_single && (has_it || needs_it) {
            let source = shared.as_deref().unwrap_or("network_mode: host");
            tied.extend(services.map(|at| (at, source)));
        } else if let Some(shared) = shared
            && !specs.iter().all(|it| shares_host(it))
            && warned.insert(shared)
        {
            let other = key_of(work.project, specs[1]);
            let what = format!(
                "would share {shared} only with the tasks of {other} that happen to run on its host"
            );
            let remedy = "let them talk over the network, or keep one replica of each on one host";
            let has_it = specs.iter().all(|spec| {
                let is_same = |old: &ServiceSpec| {
                    old.mode == spec.mode && shares_host(old) == shares_host(spec)
                };
                work.protected(spec).is_some_and(is_same)
            });
            work.ask(
                specs[0],
                Condition::SharedSocket,
                has_it,
                (what, remedy.into()),
            );
        }
    }
    for (at, source) in tied {
        let spec = &mut stack.services[at];
        if mounts(spec).iter().any(|it| it.source == volume) {
            continue;
        }
        let row = Decision {
            source: source.into(),
            kind: "volume",
            name: volume.clone(),
            detail: format!("volume {volume}, which keeps these on one host"),
            ..Decision::default()
        };
        work.decide(spec, row);
        container(spec).mounts.push(Mount {
            kind: "volume".into(),
            source: volume.clone(),
            target: SAME_HOST.into(),
            volume_options: Some(VolumeOptions {
                labels: labelled(work.project, Texts::new()),
                ..VolumeOptions::default()
            }),
            ..Mount::default()
        });
    }
}
