//! Services that would not start on another host, or without their files.

use crate::Kind;
use model::problem::Problem;
use model::{Availability, Node, NodeState, Service};
use store::Store;

/// The nodes of the standbys that would take the service over, or `None` if no claim ties it to a host.
fn standbys<'a>(view: &'a Store, service: &Service) -> Option<Vec<&'a Node>> {
    let volumes = view.volumes_of_slot(&service.id, 1);
    let claim = volumes.iter().find_map(|volume| view.claim(&volume.name))?;
    let members = claim.standbys.iter().flat_map(|it| &it.members);
    Some(
        members
            .filter_map(|it| view.node(&it.node))
            .map(AsRef::as_ref)
            .collect(),
    )
}

/// What the hosts have answered that would get the service's tasks after a loss.
pub(crate) fn of_answers(view: &Store, service: &Service) -> Option<Problem> {
    let (name, (_, version)) = (&service.spec.name, service.stable()?);
    if view.unfit_nodes(&service.id, version).is_empty()
        || service.spec.mode.is_global()
        || view.is_disposable(&service.id)
    {
        return None;
    }
    let refusal = |node: &Node| view.can_start(service, version, node).refusal();
    let text = match standbys(view, service) {
        Some(nodes) => format!(
            "a failover would not help, because {}",
            nodes.into_iter().find_map(refusal)?
        ),
        None => {
            let mut hosts = view.active_nodes(&service.id).map(|(id, _)| id);
            let (only, None) = (hosts.next()?, hosts.next()) else {
                return None;
            };
            let survey = view.survey(&service.id, version)?;
            let others = survey
                .hosts
                .keys()
                .filter(|id| *id != only && !survey.for_image.contains(*id));
            let others = others.filter_map(|id| view.node(id)).filter(|node| {
                node.status.state == NodeState::Ready
                    && node.spec.availability == Availability::Active
            });
            let first = others
                .map(|node| refusal(node))
                .collect::<Option<Vec<_>>>()?
                .into_iter()
                .next()?;
            format!(
                "no other host could take over from {}: {first}",
                view.node(only)?.hostname()
            )
        }
    };
    let remedy = format!(
        "give that host what it lacks, or constrain service {name} to the hosts that have it"
    );
    Some(Kind::CannotStart.warning(name, text, remedy))
}

/// The first of the service's mounts whose files stay on a host.
pub(crate) fn of_files(view: &Store, service: &Service) -> Option<Problem> {
    let (spec, name) = (&service.spec, &service.spec.name);
    if view.nodes().len() == 1
        || service.is_idle()
        || spec.mode.is_global()
        || spec.held_back().is_some()
        || view.is_disposable(&service.id)
    {
        return None;
    }
    let node = view.active_nodes(&service.id).map(|(id, _)| id).next();
    let mount = *view.host_data(service, &spec.task, node).first()?;
    let (place, remedy) = (mount.place(), mount.how_to_keep(name));
    let is_tied = standbys(view, service).is_some() && !spec.labels.volumes().has_standby;
    Some(
        match is_tied || scheduler::suitable_nodes(view, spec).nth(1).is_none() {
            true => Kind::HostFiles.note(
                name,
                format!("service {name} writes to {place}, which is lost with its host"),
                remedy,
            ),
            false => {
                let text = format!(
                    "service {name} writes to {place}, and a task on another host would not find those files"
                );
                Kind::HostFiles.warning(name, text, remedy)
            }
        },
    )
}
