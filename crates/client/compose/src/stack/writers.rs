//! What only the files tell about the writers of a stack's protected volumes. The leader refuses a second one.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::{Service, ServiceSpec};
use api_types::standby::STANDBY_LABEL;
use api_types::starling::VolumeClaim;
use notation::mounts::PROTECTED_LABEL;
use notation::writers::{Program, WRITES_WITH_LABEL, lists};

use super::protect::needs_claim;
use super::{DeployPlan, Found, Stack, Step};
use crate::Error;
use crate::Project;

/// The sources of the named volumes that a service writes to for as long as it exists, and whether it protects each.
fn written(spec: &ServiceSpec) -> BTreeMap<&String, bool> {
    let is_job = spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some();
    if is_job && spec.schedule().is_none() {
        return BTreeMap::new();
    }
    let labels = [PROTECTED_LABEL, STANDBY_LABEL, "starling.backup"];
    let protects = labels.iter().any(|key| spec.labels.contains_key(*key));
    let containers = spec.task_template.container_spec.iter();
    let mounts = containers.flat_map(|it| &it.mounts).filter(|it| {
        // With these templates, each service has a volume of its own.
        let is_own = [".Service.Name", ".Service.ID", ".Task.ID", ".Task.Name"]
            .iter()
            .any(|own| it.source.contains(own));
        it.kind == "volume" && !it.read_only && !it.source.is_empty() && !is_own
    });
    BTreeMap::from_iter(mounts.map(|mount| (&mount.source, protects && needs_claim(spec, mount))))
}

/// The protected volumes that both write to, unless one has named the other.
fn shared<'a>(one: &'a ServiceSpec, other: &ServiceSpec) -> Vec<&'a String> {
    let names = |a: &ServiceSpec, b: &ServiceSpec| lists(a.labels.get(WRITES_WITH_LABEL), &b.name);
    if names(one, other) || names(other, one) {
        return Vec::new();
    }
    let (mut own, theirs) = (written(one), written(other));
    own.retain(|name, protects| theirs.get(*name).is_some_and(|it| *it || *protects));
    own.into_keys().collect()
}

fn program(spec: &ServiceSpec) -> Option<Program<'_>> {
    let task = &spec.task_template;
    let container = task.container_spec.as_ref()?;
    Some(Program {
        image: &container.image,
        command: [&container.command, &container.args],
        env: &container.env,
        aliases: BTreeSet::from_iter(task.networks.iter().flat_map(|it| &it.aliases)),
    })
}

/// A service of `stack`, labelled with those in the files that the managers would take for its former self.
pub(super) fn with_twins(stack: &Stack, spec: &ServiceSpec) -> ServiceSpec {
    let (mut labelled, own) = (spec.clone(), program(spec));
    let is_twin = |other: &&ServiceSpec| {
        let is_like = |(own, theirs): (&Program<'_>, Program<'_>)| own.is_like(&theirs);
        other.name != spec.name
            && own.as_ref().zip(program(other)).is_some_and(is_like)
            && !shared(spec, other).is_empty()
    };
    if written(spec).is_empty() {
        return labelled;
    }
    for twin in stack.services.iter().filter(is_twin) {
        let list = labelled.labels.entry(WRITES_WITH_LABEL.into()).or_default();
        *list += if list.is_empty() { "" } else { "," };
        *list += &twin.name;
    }
    labelled
}

/// For a deploy that is not sent as a whole, so that the leader cannot learn which services have left the files.
///
/// # Errors
/// Fails if a service would begin to write to a protected volume of one of the plan's orphans.
pub fn ensure_no_orphan_is_joined(plan: &DeployPlan, found: &Found) -> Result<(), Error> {
    for Service { spec: orphan, .. } in plan.orphans.iter().filter_map(|it| found.service(it)) {
        for Step { spec, .. } in &plan.steps {
            let had = found.service(&spec.name).map(|it| written(&it.spec));
            let is_new = |name: &&String| had.as_ref().is_none_or(|it| !it.contains_key(*name));
            if let Some(volume) = shared(spec, orphan).into_iter().find(is_new) {
                return Err(Error::new(format!(
                    "{} would be a second writer of the protected volume {volume}, beside {}, which has left the files: remove that, or add `--prune`",
                    spec.name, orphan.name
                )));
            }
        }
    }
    Ok(())
}

/// The volumes of the files that the stack begins to mount under a name that is not derived from its own, by their keys.
pub fn newly_named<'a>(
    project: &'a Project,
    stack: &Stack,
    deployed: &[Service],
) -> Vec<(&'a String, &'a String)> {
    let mounts = |spec: &ServiceSpec, name: &String| {
        let containers = spec.task_template.container_spec.iter();
        (containers.flat_map(|it| &it.mounts)).any(|it| it.source == *name)
    };
    let prefix = format!("{}_", stack.name);
    let all = project.volumes.iter().map(|(key, it)| (key, &it.name));
    Vec::from_iter(all.filter(|(_, name)| {
        !name.starts_with(&prefix)
            && stack.services.iter().any(|it| mounts(it, name))
            && !deployed.iter().any(|it| mounts(&it.spec, name))
    }))
}

/// Checks the [`newly_named`] volumes of `stack`.
///
/// # Errors
/// Fails if one is the original of a volume that `stack restore --as` has made for this stack.
pub fn ensure_restored_are_used(
    stack: &Stack,
    named: &[(&String, &String)],
    claims: &[VolumeClaim],
) -> Result<(), Error> {
    let prefix = format!("{}_", stack.name);
    let containers = stack
        .services
        .iter()
        .flat_map(|it| &it.task_template.container_spec);
    let mounted = BTreeSet::from_iter(containers.flat_map(|it| &it.mounts).map(|it| &it.source));
    // A volume that the stack has created itself is not a restored one.
    let unused = claims.iter().filter(|it| {
        it.services.is_empty() && !it.service.starts_with(&prefix) && !mounted.contains(&it.volume)
    });
    for copy in unused.map(|it| &it.volume) {
        let Some(short) = copy.strip_prefix(&prefix) else {
            continue;
        };
        // A restore replaces the prefix of the original's stack, if the name has one.
        let is_original = |name: &String| {
            (name.strip_suffix(short)).is_some_and(|it| it.is_empty() || it.ends_with('_'))
                && claims.iter().any(|it| it.volume == *name)
        };
        if let Some((key, name)) = named.iter().find(|it| is_original(it.1)) {
            return Err(Error::new(format!(
                "volumes.{key}: the stack would mount {name} itself, and not its copy {copy}: write `name: {copy}` there, in a file that only this stack uses. To use {name}, first run `starling volume rm {copy}`"
            )));
        }
    }
    Ok(())
}
