//! Whether tasks can start on other hosts, with their data. See [`model::start`].

mod dry_run;
mod inquiries;
pub(crate) mod watch;

pub use dry_run::{check_plan, inquiries_of_plan};
pub use inquiries::{Inquiry, Scope, inquiries, survey};

use crate::volumes::advice::get_standbys;
use model::start::Verdict;
use model::volume::claim::CLAIM_LABEL;
use model::volume::storage::{Declared, Storage};
use model::{Node, Service, Task};
use scheduler::Mounter;
use std::collections::BTreeSet;
use store::Store;

/// Whether the service will need another task without a user's doing.
fn is_live(service: &Service) -> bool {
    !service.is_idle() && (!service.spec.mode.is_job() || service.spec.schedule.is_some())
}

/// The worst verdict on `node` about the services of these slots.
pub(crate) fn of_mounters<'a>(
    view: &Store,
    mounters: impl IntoIterator<Item = &'a Mounter<'a>>,
    node: &Node,
) -> Verdict {
    let mut seen = BTreeSet::new();
    let verdicts = mounters
        .into_iter()
        .filter(|it| is_live(it.service))
        .filter_map(|it| {
            let mut specs = it.service.in_force().into_iter().chain(it.service.stable());
            let (_, version) = specs.find(|(spec, _)| std::ptr::eq(spec.as_ref(), it.spec))?;
            seen.insert((&it.service.id, version))
                .then(|| view.can_start(it.service, version, node))
        });
    verdicts.max_by_key(Verdict::rank).unwrap_or(Verdict::Yes)
}

/// Why a task should not leave its node, if it has data there that no claim covers.
pub(crate) fn data_left(view: &Store, service: &Service, task: &Task) -> Option<String> {
    let name = &service.spec.name;
    if let Some(mount) = view
        .host_data(service, &task.spec, task.placed_on())
        .first()
    {
        let (place, remedy) = (mount.place(), mount.how_to_keep(name));
        return Some(format!(
            "service {name} would leave its files in {place} behind: constrain it to this host, or {remedy}"
        ));
    }
    let volume = unclaimed(view, service, task).into_iter().next()?;
    Some(match view.claims_are_on() {
        true => format!(
            "service {name} would leave its files in volume {volume} behind, which has no claim: {}, or label the mount of a cache {CLAIM_LABEL}=false",
            get_standbys(service)
        ),
        false => format!(
            "service {name} would start elsewhere with an empty volume: run 'starling swarm update --volume-claims'"
        ),
    })
}

/// The named volumes that the task writes to, and that have neither a claim nor a label that makes one needless.
pub(crate) fn unclaimed(view: &Store, service: &Service, task: &Task) -> Vec<String> {
    let volumes = view.local_volumes(task);
    let found = volumes
        .iter()
        .filter(|it| it.writable && view.claim(&it.name).is_none());
    let mut found = Vec::from_iter(found.map(|it| it.name.clone()));
    if !found.is_empty() {
        let declared = Declared::of(&service.spec.labels);
        let mounts = task.spec.container.mounts.iter();
        let exempt = mounts.filter(|it| declared.storage(it, false) != Storage::Claimable);
        let exempt = BTreeSet::from_iter(exempt.map(|it| &it.source));
        found.retain(|name| !exempt.contains(name));
    }
    found
}
