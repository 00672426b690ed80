//! The limits of products, such as mounts times replicas, for a service and for its stack. Each list has a limit of its
//! own, but the leader's work grows with their products.
//!
//! A total that is stored stays allowed, and so does every smaller one.

use super::{Rejected, RequestContext, invalid};
use crate::volumes::standbys::{MAX_GROUP, group_size};
use model::actor::UserRole;
use model::{Service, ServiceSpec, stack, validate};
use std::sync::Arc;

struct Total {
    /// The total of a spec that runs this many tasks.
    count: fn(&ServiceSpec, u64) -> u64,
    what: &'static str,
    of_service: u64,
    /// For the services of a stack, or of all stacks of a deployer.
    of_stack: u64,
    remedy: &'static str,
}

/// The entries of lists, summed over a service's tasks. Each pass over the service looks them up, which takes about 0.3 s.
const MAX_ENTRIES: u64 = 1_000_000;
/// The KiB of a service's spec, summed over its tasks. An update compares each task's, and nodes get and keep them.
const MAX_KIB: u64 = 1 << 20;
/// The volumes of a service with backups or standbys. Each claim stores a policy of up to 8 KiB, and its group.
const MAX_PROTECTED: u64 = 2_000;
/// The dependencies in a stack. A service that waits follows all that it can reach.
const MAX_DEPENDENCIES: u64 = 5_000;
/// How many services at their limits a stack may have.
const STACK_FACTOR: u64 = 5;

const TOTALS: [Total; 6] = [
    Total {
        count: |spec, tasks| tasks.saturating_mul(entries(spec)),
        what: "mounts, networks, ports, routes, secrets, configs and placement rules in all tasks",
        of_service: MAX_ENTRIES,
        of_stack: STACK_FACTOR * MAX_ENTRIES,
        remedy: "use fewer of these, or fewer replicas",
    },
    Total {
        // In whole KiB, so that a new image rarely changes it.
        count: |spec, tasks| tasks.saturating_mul(store::spec_size(spec) >> 10),
        what: "KiB of specs in all tasks",
        of_service: MAX_KIB,
        of_stack: STACK_FACTOR * MAX_KIB,
        remedy: "move large variables and labels into a config, or use fewer replicas",
    },
    Total {
        count: |spec, _| slots(spec).saturating_mul(store::templated_volumes(&spec.task) as u64),
        what: "per-task volumes",
        of_service: validate::MAX_COPIES,
        of_stack: validate::MAX_COPIES,
        remedy: "use fewer of these, or fewer replicas",
    },
    Total {
        count: |spec, _| if is_protected(spec) { volumes(spec) } else { 0 },
        what: "volumes with backups or standbys",
        of_service: MAX_PROTECTED,
        of_stack: STACK_FACTOR * MAX_PROTECTED,
        remedy: "use fewer volumes or replicas",
    },
    Total {
        count: |spec, _| {
            if is_protected(spec) {
                group_size(spec)
            } else {
                0
            }
        },
        what: "volumes that are backed up or fail over together",
        of_service: MAX_GROUP as u64,
        of_stack: u64::MAX,
        remedy: "use fewer volumes, and mount parts of them with volume-subpath",
    },
    Total {
        count: |spec, _| spec.depends_on.len() as u64,
        what: "dependencies",
        of_service: MAX_DEPENDENCIES,
        of_stack: MAX_DEPENDENCIES,
        remedy: "remove those that follow from others",
    },
];

fn entries(spec: &ServiceSpec) -> u64 {
    let (task, container) = (&spec.task, &spec.task.container);
    let placement = task.placement.as_ref();
    let lengths = [
        container.mounts.len(),
        container.secrets.len(),
        container.secret_env.len(),
        container.configs.len(),
        task.networks.len(),
        task.generic_reservations().len(),
        placement.map_or(0, |it| it.constraints.len() + it.preferences.len()),
        spec.endpoint.as_ref().map_or(0, |it| it.ports.len()),
        spec.routes.len(),
    ];
    lengths.iter().sum::<usize>() as u64
}

/// The slots whose volumes the leader examines.
pub(crate) fn slots(spec: &ServiceSpec) -> u64 {
    let completions = spec.completions().map_or(1, |(_, total)| total);
    (spec.concurrent_tasks()).max(completions.min(store::MAX_EMPTY_SLOTS))
}

fn is_protected(spec: &ServiceSpec) -> bool {
    let labels = spec.labels.volumes();
    labels.has_standby || labels.concern_backups()
}

fn volumes(spec: &ServiceSpec) -> u64 {
    let all = spec.local_volumes(&"".into()).into_iter();
    all.map(|it| if it.per_slot { slots(spec) } else { 1 })
        .sum()
}

/// `stored` has the service's current spec, then earlier ones.
pub(super) fn check(
    context: &RequestContext<'_>,
    spec: &ServiceSpec,
    stored: &[&ServiceSpec],
) -> Result<(), Rejected> {
    let (view, own_stack) = (context.view, stack::of(&spec.labels));
    // A deployer with a pattern can have any number of stacks.
    let is_deployer = context.grant.role == UserRole::Deployer;
    let is_beside = |other: &&Arc<Service>| {
        other.spec.name != spec.name
            && match is_deployer {
                true => context.grant.owns(&other.spec.labels),
                false => stack::of(&other.spec.labels) == own_stack,
            }
    };
    for total in &TOTALS {
        let count = |spec: &ServiceSpec| match spec.mode.is_global() {
            true => (total.count)(spec, view.nodes().len() as u64),
            false => (total.count)(spec, spec.concurrent_tasks()),
        };
        let has = count(spec);
        if has == 0 || stored.first().is_some_and(|it| has <= count(it)) {
            continue;
        }
        let Total { what, remedy, .. } = total;
        let refuse = |who: &str, has: u64, limit: u64| {
            invalid(format!(
                "{who} would have {has} {what}, and the limit is {limit}: {remedy}"
            ))
        };
        if has > total.of_service && stored.iter().all(|it| has > count(it)) {
            return refuse("the service", has, total.of_service);
        }
        let Some(stack) = own_stack.filter(|_| total.of_stack < u64::MAX) else {
            continue;
        };
        let others = view.services().filter(is_beside);
        let all = others.fold(has, |sum, it| sum.saturating_add(count(&it.spec)));
        if all > total.of_stack {
            return match is_deployer {
                true => refuse("your stacks", all, total.of_stack),
                false => refuse(&format!("stack {stack}"), all, total.of_stack),
            };
        }
    }
    Ok(())
}
