//! The volumes that a deploy adds, and that a deploy without `--protect` must not drop.

use std::collections::BTreeSet;

use api_types::mount::Mount;
use api_types::service::{Service, ServiceSpec};
use notation::conditions::Condition;
use notation::mounts::{DIRECTORY_LABEL, DISPOSABLE_MOUNTS_LABEL};
use notation::stack_volumes::Origin;

use super::places::quoted;
use super::{
    Decision, Facts, PROTECTED, Work, container, invalid, is_job, is_listed, key_of, mounts, names,
};
use crate::paths::join;
use crate::stack::{IMAGE, PRE_START_OF, Stack, full_name, labelled};
use crate::{Error, Texts};

/// How to fill a volume before the first deploy.
pub(super) fn how_to_bring(work: &Work<'_>, shown: &str, volume: &str) -> String {
    let word = quoted(shown);
    format!(
        "to bring data along, first run `starling migrate --from ssh://HOST {}`, or `tar -C {word} -c . | {}`",
        work.project.name,
        super::losses::import(&work.project.name, volume)
    )
}

/// What a row says about the mount that it replaces.
pub(super) fn was(old: &Mount) -> String {
    match (old.kind.as_str(), old.source.as_str()) {
        ("bind", source) => format!("; replaces the bind of {source}"),
        ("volume", "") | ("tmpfs", _) => format!("; replaces a temporary {}", old.kind),
        (_, source) => format!("; replaces volume {source}, which keeps its data"),
    }
}

fn was_added(spec: &ServiceSpec, mount: &Mount) -> bool {
    let directory = (mount.volume_options.iter()).find_map(|it| it.labels.get(DIRECTORY_LABEL));
    let user = (spec.name.as_str(), mount.target.as_str());
    Origin::of_mount(&mount.source, user, directory.map(String::as_str)) != Origin::Named
}

/// Adds the mount of a volume that stands for `shown`.
pub(super) fn add(work: &mut Work<'_>, spec: &mut ServiceSpec, mount: Mount, shown: &str) {
    let volume = &mount.source;
    let old = work.deployed_mount(spec, &mount.target);
    let row = Decision {
        source: shown.into(),
        kind: "volume",
        name: volume.clone(),
        detail: format!("volume {volume}"),
        ..Decision::default()
    };
    let row = work.decide(spec, row);
    let was = old.filter(|it| it.source != *volume).map(was);
    row.detail.extend(was.filter(|it| !row.detail.contains(it)));
    container(spec).mounts.push(mount);
}

fn has_same_image(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.labels.get(IMAGE) == new.labels.get(IMAGE)
}

/// A protected service that keeps its image also keeps the volumes that were found when that was read.
fn ask_about_image(work: &mut Work<'_>, spec: &ServiceSpec) {
    let condition = Condition::UnreadImage;
    let old = work.protected(spec).filter(|old| has_same_image(old, spec));
    if old.is_none_or(|it| condition.is_in(&it.labels)) {
        let what = format!(
            "has the image {}, which could not be read, so the volumes that it declares would not be protected",
            spec.labels.get(IMAGE).map_or("", String::as_str)
        );
        let remedy = "correct its name, log in, or deploy again once its registry answers";
        work.ask(spec, condition, false, (what, remedy.into()));
    }
}

/// Names the anonymous volumes, which Compose keeps when it replaces a container.
pub(super) fn name_anonymous(work: &mut Work<'_>, stack: &mut Stack) {
    for spec in stack.services.iter_mut().filter(|it| !is_job(it)) {
        let key = key_of(work.project, spec);
        let name = |target: &str| names::anonymous_volume(&stack.name, key, target);
        let declared = work.facts.images.get(&spec.name);
        if declared.is_none() {
            ask_about_image(work, spec);
        }
        // The image may declare other volumes than the one that has filled these.
        let deployed = work.deployed(spec).map_or(&[][..], mounts).iter();
        let deployed = deployed.filter(|it| it.source == name(&it.target));
        let copied = work.known.values().filter_map(|origin| match origin {
            Some(Origin::Anonymous { service, target }) if *service == spec.name => {
                Some(target.clone())
            }
            _ => None,
        });
        let declared = declared.iter().flat_map(|it| &it.volumes).cloned();
        let all = declared
            .chain(copied)
            .chain(deployed.map(|it| it.target.clone()));
        let mut targets = BTreeSet::from_iter(all.map(|it| join("/", &it)));
        let written = &work.project.services[key].volumes;
        let taken = mounts(spec).iter().map(|it| &it.target);
        for target in taken.chain(written.iter().map(|it| &it.target)) {
            targets.remove(&join("/", target));
        }
        let is_anonymous =
            |it: &mut Mount| it.kind == "volume" && it.source.is_empty() && !it.read_only;
        let mut anonymous = Vec::from_iter(container(spec).mounts.extract_if(.., is_anonymous));
        anonymous.extend(targets.into_iter().map(|target| Mount {
            kind: "volume".into(),
            target,
            ..Mount::default()
        }));
        for mut mount in anonymous {
            let (volume, target) = (name(&mount.target), mount.target.clone());
            let is_written = written.iter().any(|it| it.target == target);
            let is_disposable = is_listed(spec, DISPOSABLE_MOUNTS_LABEL, &mount);
            if is_single(spec) && !is_disposable {
                mount.source = volume;
                let options = mount.volume_options.get_or_insert_default();
                options.labels.extend(labelled(work.project, Texts::new()));
                add(work, spec, mount, &format!("anonymous {target}"));
                continue;
            }
            let write = format!(
                "write `{key}-data:{target}` and declare that volume, or list the path below tmpfs"
            );
            if work.known.contains_key(&volume) && !is_disposable {
                let why = format!(
                    "volume {volume} has the data of {target}, which several tasks would now share: {write}, with `name: {volume}` to keep the data"
                );
                work.refuse(spec, "volumes", why);
            } else if !is_disposable {
                let what = format!(
                    "has an anonymous volume at {target} in each task, which is not protected"
                );
                let has_it = work.protected(spec).is_some_and(|old| {
                    let is_there = |it: &Mount| it.target == target && it.source.is_empty();
                    !is_single(old)
                        && (mounts(old).iter().any(is_there)
                            || (!is_written && has_same_image(old, spec)))
                });
                work.ask(spec, Condition::AnonymousVolumes, has_it, (what, write));
            }
            container(spec).mounts.extend(is_written.then_some(mount));
        }
    }
}

/// Gives the steps of `pre_start` the volumes of their service that have just got names.
pub(super) fn share_with_steps(work: &mut Work<'_>, stack: &mut Stack) {
    let services = stack.services.clone();
    for job in &mut stack.services {
        let Some(key) = job.labels.get(PRE_START_OF).cloned() else {
            continue;
        };
        let name = full_name(work.project, &key);
        for service in services.iter().filter(|it| it.name == name) {
            let is_named =
                |it: &&Mount| it.source == names::anonymous_volume(&stack.name, &key, &it.target);
            for mut mount in mounts(service).iter().filter(is_named).cloned() {
                // Only the service's image may fill a new volume.
                mount.volume_options.get_or_insert_default().no_copy |=
                    job.labels.get(IMAGE) != service.labels.get(IMAGE);
                let shown = format!("anonymous {}", mount.target);
                add(work, job, mount, &shown);
            }
        }
    }
}

pub(super) fn is_single(spec: &ServiceSpec) -> bool {
    let replicated = spec.mode.replicated.as_ref();
    replicated.is_some_and(|it| it.replicas.unwrap_or(1) <= 1)
}

/// For a stack that is no longer to be protected.
///
/// # Errors
/// Fails if a service would lose a volume that an earlier deploy has added.
pub fn ensure_none_is_dropped(
    project: &crate::Project,
    stack: &Stack,
    deployed: &[Service],
) -> Result<(), Error> {
    for spec in &stack.services {
        let is_old =
            |it: &&Service| it.spec.name == spec.name && it.spec.labels.contains_key(PROTECTED);
        for mount in deployed
            .iter()
            .filter(is_old)
            .flat_map(|it| mounts(&it.spec))
        {
            let (key, volume, target) = (key_of(project, spec), &mount.source, &mount.target);
            let is_same = |it: &Mount| (&it.source, &it.target) == (volume, target);
            if was_added(spec, mount) && !mounts(spec).iter().any(is_same) {
                return invalid(format!(
                    "services.{key}.volumes: without --protect, it would lose volume {volume}: mount a volume with `name: {volume}` at {target}"
                ));
            }
        }
    }
    Ok(())
}

/// For the first deploy of a stack without `--protect`.
///
/// # Errors
/// Fails if `migrate` or a protected stack of that name has left one that no service would mount.
pub fn ensure_none_is_left(
    project: &crate::Project,
    stack: &Stack,
    facts: &Facts,
) -> Result<(), Error> {
    let is_added = |name: &str| {
        facts
            .origin(project, name)
            .is_some_and(|it| it != Origin::Named)
    };
    let is_mounted = |name: &str| {
        stack
            .services
            .iter()
            .flat_map(mounts)
            .any(|it| it.source == name)
    };
    match (facts.swarm.volumes.iter()).find(|it| is_added(it) && !is_mounted(it)) {
        Some(volume) => invalid(format!(
            "volume {volume} has data of this stack, and is mounted only with --protect: add that, or --protect=false to do without the data"
        )),
        None => Ok(()),
    }
}
