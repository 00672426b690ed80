//! Aliases and host names. A proxy on the networks of several stacks could resolve one instead of another stack's
//! service, so they are judged as the resolver sees them.

use crate::volumes::{PLACEHOLDERS, fill};
use crate::{Verdict, require};
use model::actor::Grant;
use model::{Labels, ServiceSpec, stack};
use notation::template::{Value, service};
use std::collections::BTreeSet;
use store::Store;

/// No DNS query has a longer name, in bytes.
const MAX_DNS_NAME: usize = 255;
/// Stands for the slot, which can be any number. A valid host name never has this character.
const SLOT: &str = "\0";
/// What a host name may use besides [`PLACEHOLDERS`].
const OF_HOST_NAMES: [&str; 4] = [
    ".Service.Name",
    ".Task.Name",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
];
const LABELS: &str = ".Service.Labels";
/// The fields whose real values [`host_names`] has.
const KNOWN: [&str; 4] = [".Service.Name", LABELS, ".Node.Hostname", ".Node.Platform"];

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
    let foreign = Foreign::of(view, grant);
    // An update that joins no network gives a stored name no new place to resolve in.
    let settled = old.filter(|old| {
        let mut networks = spec.task.networks.iter();
        networks.all(|it| stored_aliases(view, old, &it.target).is_some())
    });
    for network in &spec.task.networks {
        let stored = settled.and_then(|old| stored_aliases(view, old, &network.target));
        for alias in &network.aliases {
            let is_kept = || stored.is_some_and(|stored| stored.contains(alias));
            require(!foreign.has(alias) || is_kept(), || taken(alias))?;
        }
    }
    let template = &spec.task.container.hostname;
    let has_template = |old: &ServiceSpec| old.task.container.hostname == *template;
    if !template.contains("{{") {
        let is_kept = settled.is_some_and(has_template);
        return require(is_kept || !foreign.has(template), || taken(template));
    }
    let not_allowed = || {
        format!(
            "the template in the host name {template} is not allowed: use one of {}, {}",
            OF_HOST_NAMES.join(", "),
            PLACEHOLDERS.join(", ")
        )
    };
    let is_allowed = |field: &str| OF_HOST_NAMES.contains(&field) || PLACEHOLDERS.contains(&field);
    let is_plain = fill(template, |it| is_allowed(it).then_some("")).is_some();
    require(is_plain || old.is_some_and(has_template), not_allowed)?;
    let mut fields = service::fields(template).map_err(|_| not_allowed())?;
    // That list lacks a bare dot, as in `index . "Task"`, which reaches every field.
    let mut after_dots = template.split('.').skip(1);
    if after_dots.any(|rest| !rest.starts_with(char::is_alphabetic)) {
        fields.push(".".to_owned());
    }
    let reads = |path: &str| {
        let mut used = fields.iter();
        used.any(|it| it.starts_with(path) || path.starts_with(it.as_str()))
    };
    // A template that computes with a slot or an ID may yield other names than those below, so its inputs must stay.
    let is_field = |text: &str| fields.iter().any(|it| it == text);
    let is_exact = is_plain
        || fill(template, |it| is_field(it).then_some("")).is_some()
        || fields
            .iter()
            .all(|it| KNOWN.iter().any(|known| it.starts_with(*known)));
    let has_same_inputs = settled.is_some_and(|old| !reads(LABELS) || old.labels == spec.labels);
    require(is_exact || has_same_inputs, not_allowed)?;
    let names = host_names(view, spec, reads(".Node")).ok_or_else(not_allowed)?;
    require(!names.iter().any(|name| foreign.has(name)), || {
        taken(template)
    })
}

/// The aliases of `old` on the network with the ID or name `target`, if it is attached to it.
fn stored_aliases<'a>(view: &Store, old: &'a ServiceSpec, target: &str) -> Option<&'a [String]> {
    let by_id = view.networks().find(|it| it.id.as_str() == target);
    let network = by_id.or_else(|| view.networks().find(|it| it.spec.name == target))?;
    let mut attached = old.task.networks.iter();
    let found =
        attached.find(|it| it.target == network.id.as_str() || it.target == network.spec.name)?;
    Some(found.aliases.as_slice())
}

/// What the host name expands to, with [`SLOT`] for the slot and `*` for IDs. `None` if the template fails.
fn host_names(view: &Store, spec: &ServiceSpec, per_node: bool) -> Option<BTreeSet<String>> {
    fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
        Value::from_iter(entries)
    }
    let id = || ("ID", Value::from("*"));
    let node = |hostname: &str, os: &str, architecture: &str| {
        let platform = map([("OS", os.into()), ("Architecture", architecture.into())]);
        map([id(), ("Hostname", hostname.into()), ("Platform", platform)])
    };
    // The first two stand for nodes that join later.
    let mut nodes = vec![node("*", "linux", "x86_64"), node("*", "linux", "aarch64")];
    if per_node {
        for description in view.nodes().filter_map(|it| it.description.as_ref()) {
            let platform = &description.platform;
            nodes.push(node(
                &description.hostname,
                &platform.os,
                &platform.architecture,
            ));
        }
    }
    let labels = Value::from_iter(spec.labels.iter().map(|(k, v)| (k.as_str(), v.as_str())));
    let (name, task_name) = (spec.name.as_str(), format!("{}.{SLOT}.*", spec.name));
    let mut context = map([
        (
            "Service",
            map([id(), ("Name", name.into()), ("Labels", labels)]),
        ),
        (
            "Task",
            map([id(), ("Name", task_name.into()), ("Slot", SLOT.into())]),
        ),
    ]);
    let mut names = BTreeSet::new();
    for node in nodes {
        context["Node"] = node;
        names.insert(service::expand(&spec.task.container.hostname, &context).ok()?);
    }
    Some(names)
}

/// The names of other stacks' services and networks.
struct Foreign {
    services: BTreeSet<String>,
    networks: BTreeSet<String>,
}

impl Foreign {
    fn of(view: &Store, grant: &Grant) -> Foreign {
        let key = |(name, labels): (&String, &Labels)| {
            let is_foreign = stack::of(labels).is_some() && !grant.owns(labels);
            let key = is_foreign.then(|| folded(name));
            key.filter(|key| !key.is_empty())
        };
        let services = view.services().map(|it| (&it.spec.name, &*it.spec.labels));
        let networks = view.networks().map(|it| (&it.spec.name, &it.spec.labels));
        Foreign {
            services: services.filter_map(key).collect(),
            networks: networks.filter_map(key).collect(),
        }
    }

    /// A service also resolves as `tasks.SERVICE`, `SLOT.SERVICE` and `SERVICE.SLOT.TASK`, and each name on a network
    /// as `NAME.NETWORK`.
    fn has(&self, name: &str) -> bool {
        let name = folded(name);
        let mut suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
        name.len() <= MAX_DNS_NAME
            && (name.split('.').any(|label| is_among(&self.services, label))
                || suffixes.any(|suffix| is_among(&self.networks, suffix)))
    }
}

/// Whether `pattern` is one of `names`, with some number in the place of every [`SLOT`].
fn is_among(names: &BTreeSet<String>, pattern: &str) -> bool {
    let Some((prefix, _)) = pattern.split_once(SLOT) else {
        return names.contains(pattern);
    };
    let slots = pattern.matches(SLOT).count();
    // The colon follows the digits in ASCII.
    let mut candidates = names.range(format!("{prefix}0")..format!("{prefix}:"));
    candidates.any(|name| {
        let width = name.len().saturating_sub(pattern.len() - slots) / slots;
        let slot = name.get(prefix.len()..prefix.len() + width);
        slot.is_some_and(|slot| {
            !slot.is_empty()
                && slot.bytes().all(|byte| byte.is_ascii_digit())
                && pattern.replace(SLOT, slot) == *name
        })
    })
}

/// The resolver's lower case is Unicode's, which turns the Kelvin sign into `k`.
fn folded(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}
