//! Aliases and host names. A proxy on the networks of several stacks could resolve one instead of another stack's
//! service, so they are judged as the resolver sees them.

use crate::volumes::{PLACEHOLDERS, fill};
use crate::{Verdict, require};
use model::actor::Grant;
use model::{Labels, ServiceSpec, stack};
use std::collections::BTreeSet;
use store::Store;

/// No DNS query has a longer name, in bytes.
const MAX_DNS_NAME: usize = 255;
/// Stands for the node's name. A valid host name never has this character.
const NODE: &str = "\0";

/// Checks the names under which the tasks of `spec` resolve. `old` is the spec that it replaces.
pub(crate) fn check(
    view: &Store,
    grant: &Grant,
    old: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Verdict {
    let taken = |text: &str| {
        format!(
            "the alias or host name {text} could resolve instead of a service of another stack: choose another"
        )
    };
    let foreign = Foreign::of(view, grant, false);
    for alias in spec.task.networks.iter().flat_map(|it| &it.aliases) {
        require(!foreign.has(alias), || taken(alias))?;
    }
    let template = &spec.task.container.hostname;
    let task_name = format!("{}.0.*", spec.name);
    let filled = fill(template, |placeholder| match placeholder {
        ".Service.Name" => Some(spec.name.as_str()),
        ".Task.Name" => Some(task_name.as_str()),
        ".Task.Slot" => Some("0"),
        ".Node.Hostname" => Some(NODE),
        id => PLACEHOLDERS.contains(&id).then_some("*"),
    });
    let Some(name) = filled else {
        // A stored template may stay while it yields the same names.
        let is_kept = old.is_some_and(|old| {
            old.task.container.hostname == *template && old.labels == spec.labels
        });
        return require(is_kept, || {
            format!(
                "the template in the host name {template} is not allowed: use .Service.Name, .Task.Name or one of {}",
                PLACEHOLDERS.join(", ")
            )
        });
    };
    let foreign = match template.contains(".Task.") {
        true => Foreign::of(view, grant, true),
        false => foreign,
    };
    let is_taken = if name.contains(NODE) && name.chars().count() <= MAX_DNS_NAME {
        let mut nodes = view.nodes();
        foreign.has(&name) || nodes.any(|node| foreign.has(&name.replace(NODE, node.hostname())))
    } else {
        foreign.has(&name)
    };
    require(!is_taken, || taken(template))
}

/// The names of other stacks' services and networks.
struct Foreign {
    services: BTreeSet<String>,
    networks: BTreeSet<String>,
    /// A slot can be any number, so a name with one is compared without digits.
    ignores_digits: bool,
}

impl Foreign {
    fn of(view: &Store, grant: &Grant, ignores_digits: bool) -> Foreign {
        let key = |(name, labels): (&String, &Labels)| {
            let is_foreign = stack::of(labels).is_some() && !grant.owns(labels);
            let key = is_foreign.then(|| folded(name, ignores_digits));
            key.filter(|key| !key.is_empty())
        };
        let services = view.services().map(|it| (&it.spec.name, &it.spec.labels));
        let networks = view.networks().map(|it| (&it.spec.name, &it.spec.labels));
        Foreign {
            services: services.filter_map(key).collect(),
            networks: networks.filter_map(key).collect(),
            ignores_digits,
        }
    }

    /// A service also resolves as `tasks.SERVICE`, `SLOT.SERVICE` and `SERVICE.SLOT.TASK`, and each name on a network
    /// as `NAME.NETWORK`.
    fn has(&self, name: &str) -> bool {
        let name = folded(name, self.ignores_digits);
        let mut suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
        name.len() <= MAX_DNS_NAME
            && (name.split('.').any(|label| self.services.contains(label))
                || suffixes.any(|suffix| self.networks.contains(suffix)))
    }
}

/// The resolver's lower case is Unicode's, which turns the Kelvin sign into `k`.
fn folded(name: &str, ignores_digits: bool) -> String {
    let mut name = name.trim_end_matches('.').to_lowercase();
    name.retain(|letter| !(ignores_digits && letter.is_ascii_digit()));
    name
}
