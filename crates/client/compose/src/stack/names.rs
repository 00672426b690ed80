//! The names that Compose gives a service beside its own: its `container_name`, and the aliases of links to it.
//!
//! They follow the service's own name in its aliases, and only on networks that have the stack's prefix. Another stack
//! from the same file may be on any other network, and would get this one's connections.

use std::collections::BTreeSet;

use api_types::service::ServiceSpec;

use super::{NAMESPACE, compare};
use crate::{Project, Remarks, Service, Warning};

/// The key that gives a name, the service that has the key, the name, and the service that it stands for.
pub(super) type Implied<'a> = (&'static str, &'a str, &'a str, &'a str);

pub(super) fn all_implied(project: &Project) -> impl Iterator<Item = Implied<'_>> {
    project.services.iter().flat_map(|(name, service)| {
        let name = name.as_str();
        let own = [(
            "container_name",
            name,
            service.container_name.as_str(),
            name,
        )];
        let links = service.links.iter().filter_map(|it| it.split_once(':'));
        let links = links.map(move |(other, alias)| ("links", name, alias, other));
        own.into_iter().chain(links).filter(|it| !it.2.is_empty())
    })
}

/// Whether `alias` resolves to the service without this module.
fn has_name(project: &Project, name: &str, service: &Service, alias: &str) -> bool {
    let aliases = service.networks.values().flat_map(|it| &it.aliases);
    let full = super::full_name(project, name);
    let mut own = aliases
        .map(String::as_str)
        .chain([name, &full, &service.hostname]);
    own.any(|it| it.eq_ignore_ascii_case(alias))
}

/// Whether only this stack's services are on the network with this key.
pub(super) fn is_private(project: &Project, key: &str) -> bool {
    let prefix = format!("{}_", project.name);
    (project.networks.get(key)).is_some_and(|it| !it.external && it.name.starts_with(&prefix))
}

/// The implied names of the service `name`, among `all` of its project. Warns of those that it does not get.
pub(super) fn implied(
    (project, all): (&Project, &[Implied<'_>]),
    name: &str,
    service: &Service,
    warnings: &mut Vec<Warning>,
) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (key, author, alias, _) in all.iter().copied().filter(|it| it.3 == name) {
        if has_name(project, name, service, alias) {
            continue;
        }
        let mut others = project.services.iter().filter(|it| it.0 != name);
        let is_taken = others.any(|(other, it)| has_name(project, other, it, alias))
            || all
                .iter()
                .any(|it| it.3 != name && it.2.eq_ignore_ascii_case(alias));
        let why = if is_taken {
            "the name also stands for another service"
        } else if service.networks.keys().any(|it| is_private(project, it)) {
            names.insert(alias.to_owned());
            continue;
        } else {
            "that has no network that belongs to this stack alone; to get it on a shared one, list it in `aliases`"
        };
        Remarks::new(format!("services.{author}"), warnings).warn(
            key,
            format!("{alias} does not resolve to {name}, because {why}"),
        );
    }
    names.into_iter().collect()
}

/// Removes the implied names that `goes` accepts, given their network, and returns them.
fn take(spec: &mut ServiceSpec, goes: impl Fn(&str, &String) -> bool) -> BTreeSet<String> {
    let prefix = spec
        .labels
        .get(NAMESPACE)
        .map_or(0, |stack| stack.len() + 1);
    let (own, mut taken) = (spec.name.get(prefix..).unwrap_or_default(), BTreeSet::new());
    for network in &mut spec.task_template.networks {
        if let Some(at) = network.aliases.iter().rposition(|it| it == own) {
            taken.extend(
                network
                    .aliases
                    .extract_if(at + 1.., |it| goes(&network.target, it)),
            );
        }
    }
    taken
}

fn lacks(old: Option<&ServiceSpec>, network: &str, name: &String) -> bool {
    let mut networks = old.into_iter().flat_map(|it| &it.task_template.networks);
    !networks.any(|it| it.target == network && it.aliases.contains(name))
}

fn warning(spec: &ServiceSpec, names: BTreeSet<String>, why: &str) -> Option<Warning> {
    (!names.is_empty()).then(|| Warning {
        about: format!("service {}", spec.name),
        message: format!(
            "{} (container_name or links) {why}: to get it now, list it in the `aliases` of a network",
            Vec::from_iter(names).join(", ")
        ),
    })
}

/// Leaves out the new names if they alone would replace the tasks of `old`, or run its job again.
pub(super) fn postpone(
    old: &ServiceSpec,
    new: &mut ServiceSpec,
    is_rebuilt: bool,
) -> Option<Warning> {
    let mut without = new.clone();
    let names = take(&mut without, |network, name| {
        lacks(Some(old), network, name)
    });
    if names.is_empty() || is_rebuilt {
        return None;
    }
    let mut compared = without.clone();
    compared.task_template.force_update = old.task_template.force_update;
    let differences = compare::align(old, &mut compared);
    let replaces =
        |path: &str| path.starts_with("TaskTemplate.") || path.starts_with("EndpointSpec.");
    if differences.iter().any(|it| replaces(&it.path)) {
        return None;
    }
    *new = without;
    warning(
        new,
        names,
        "resolves only after the next change that replaces its tasks",
    )
}

/// Leaves out the new names that may be those of another stack's services. The daemon would refuse the whole deploy for
/// one, and a deployer cannot see which exist.
pub(super) fn confine(old: Option<&ServiceSpec>, new: &mut ServiceSpec) -> Option<Warning> {
    let prefix = format!("{}_", new.labels.get(NAMESPACE)?);
    let names = take(new, |network, name| {
        name.strip_prefix(&prefix).unwrap_or(name).contains('_') && lacks(old, network, name)
    });
    warning(
        new,
        names,
        "does not resolve, because it could be a service of another stack",
    )
}
