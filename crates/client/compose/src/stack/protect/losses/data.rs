//! Finds mounts that would get an empty volume in place of their data.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::ServiceSpec;
use api_types::stack_record::{RecordedMount, StackRecord};
use notation::stack_volumes::Origin;

use super::carry::{self, Target};
use super::mounts::{Part, Store, Use, paths, seen, uses};
use super::{Loss, listed};
use crate::Warning;
use crate::paths::join;
use crate::stack::protect::files::inside;
use crate::stack::protect::places::{Places, below, quoted};
use crate::stack::protect::{PROTECTED, Work, is_job, key_of, names};
use crate::stack::{IMAGE, Stack};

/// The most superseded volumes that a stack's record lists. Each rename adds one, until that volume is removed.
const MAX_SUPERSEDED: usize = 64;

/// A new mount that replaces an old one which has data.
pub(super) struct Replacement<'a> {
    pub(super) old: &'a Use,
    pub(super) new: &'a Use,
    /// Where the data is.
    pub(super) from: Part,
    /// Where the new mount would expect that data.
    pub(super) to: Part,
}

/// The stack's mounts before and after the deploy.
struct Sides<'a> {
    work: &'a Work<'a>,
    /// The mounts of the running services, and the earlier ones whose volumes still exist.
    before: Vec<Use>,
    /// How many mounts at the start of `before` belong to running services.
    running: usize,
    after: Vec<Use>,
    /// The mounts of the services that the deploy leaves alone.
    staying: Vec<Use>,
    /// The names of the services whose image the files change.
    new_images: BTreeSet<String>,
}

fn unmounted(volume: &str) -> Use {
    Use {
        service: String::new(),
        target: String::new(),
        part: Part::whole(Store::Volume(volume.into())),
        is_writable: true,
        directory: String::new(),
    }
}

/// Whether an anonymous volume is mounted only because it exists: neither the Compose file nor the image declares its path.
fn is_leftover(work: &Work<'_>, stack: &Stack, mount: &Use, all: &[Use]) -> bool {
    let spec = stack.services.iter().find(|it| it.name == mount.service);
    let Some((spec, declared)) = spec.zip(work.facts.images.get(&mount.service)) else {
        return false;
    };
    let key = key_of(work.project, spec);
    let written = work.project.services[key]
        .volumes
        .iter()
        .map(|it| &it.target);
    // A volume below another mount has some of that mount's files, so it is still needed.
    let is_around = |other: &Use| {
        other.service == mount.service
            && other.target != mount.target
            && below(&mount.target, &other.target).is_some()
    };
    mount.part.volume() == Some(&names::anonymous_volume(&stack.name, key, &mount.target))
        && !written
            .chain(&declared.volumes)
            .any(|it| join("/", it) == mount.target)
        && !all.iter().any(is_around)
}

/// The anonymous volumes that a renamed service needs under its new name, because they were mounted below a volume that it
/// keeps. If neither the Compose file nor the image declares their paths, the deploy mounts them only once they exist.
fn inherited(work: &Work<'_>, stack: &Stack, before: &[Use], after: &[Use]) -> Vec<Use> {
    let mut all = Vec::new();
    for spec in stack
        .services
        .iter()
        .filter(|it| work.deployed(it).is_none())
    {
        for old in before
            .iter()
            .filter(|it| !after.iter().any(|new| new.service == it.service))
        {
            let is_kept = |(around, _): (&Use, Part)| {
                let mut own = before.iter().filter(|it| it.service == old.service);
                around.target != old.target && own.any(|it| it.target == around.target)
            };
            if old.is_anonymous() && seen(after, &spec.name, &old.target).is_some_and(is_kept) {
                let name =
                    names::anonymous_volume(&stack.name, key_of(work.project, spec), &old.target);
                all.push(Use {
                    service: spec.name.clone(),
                    target: old.target.clone(),
                    ..unmounted(&name)
                });
            }
        }
    }
    all
}

/// The anonymous volumes that are needed where a volume gets another path or service. They were mounted below it, so they
/// have some of its files.
fn displaced(work: &Work<'_>, stack: &Stack, before: &[Use], after: &[Use]) -> Vec<Use> {
    let is_left_behind =
        |old: &&Use| old.is_anonymous() && !after.iter().any(|it| it.part == old.part);
    let mut all = Vec::new();
    for old in before.iter().filter(is_left_behind) {
        let others = Vec::from_iter(before.iter().filter(|it| *it != old).cloned());
        let around = seen(&others, &old.service, &old.target);
        let Some((_, part)) = around.filter(|it| !after.contains(it.0)) else {
            continue;
        };
        for spec in stack.services.iter().filter(|it| !is_job(it)) {
            let had = paths(&others, &spec.name, &part);
            for target in paths(after, &spec.name, &part) {
                let name =
                    names::anonymous_volume(&stack.name, key_of(work.project, spec), &target);
                let is_new = !had.contains(&target);
                all.extend(is_new.then(|| Use {
                    service: spec.name.clone(),
                    target,
                    ..unmounted(&name)
                }));
            }
        }
    }
    all
}

impl<'a> Sides<'a> {
    fn of(work: &'a Work<'a>, stack: &Stack) -> Self {
        let (facts, mut after) = (work.facts, uses(&stack.services));
        let all = after.clone();
        let leftovers =
            Vec::from_iter(after.extract_if(.., |it| is_leftover(work, stack, it, &all)));
        let is_wanted = |name: &String| stack.services.iter().any(|it| it.name == *name);
        // A service that was removed from the Compose files before the last deploy was checked by that deploy.
        let has_left_earlier = |name: &String| {
            let mut mounts = work.before.mounts.iter();
            facts.swarm.record.is_some()
                && !is_wanted(name)
                && !mounts.any(|it| it.service == *name)
        };
        let (mut staying, mut before): (Vec<_>, Vec<_>) =
            uses(facts.deployed.iter().map(|it| &it.spec))
                .into_iter()
                .partition(|it| {
                    stack.disabled.contains(&it.service) || has_left_earlier(&it.service)
                });
        let is_recorded = |it: &Use| {
            it.record()
                .is_some_and(|it| work.before.mounts.contains(&it))
        };
        let was_leftover = |it: &Use| {
            it.is_anonymous() && (leftovers.contains(it) || after.contains(it)) && !is_recorded(it)
        };
        before.retain(|it| facts.swarm.record.is_none() || !was_leftover(it));
        for spec in &stack.services {
            // With the same image, the running task has an anonymous volume where this deploy first names one.
            let Some(old) = work.deployed(spec).filter(|old| {
                !old.labels.contains_key(PROTECTED)
                    || old.labels.get(IMAGE) == spec.labels.get(IMAGE)
            }) else {
                continue;
            };
            let declared = facts.images.get(&spec.name).into_iter();
            for target in declared.flat_map(|it| &it.volumes).map(|it| join("/", it)) {
                let name =
                    names::anonymous_volume(&stack.name, key_of(work.project, spec), &target);
                let mut mounts = crate::stack::protect::mounts(old).iter();
                if after.iter().any(|it| it.part.volume() == Some(&name))
                    && !mounts.any(|it| join("/", &it.target) == target)
                {
                    before.push(Use {
                        service: spec.name.clone(),
                        part: Part::whole(Store::Anonymous(spec.name.clone(), target.clone())),
                        target,
                        ..unmounted("")
                    });
                }
            }
        }
        after.extend(inherited(work, stack, &before, &after));
        after.extend(displaced(work, stack, &before, &after));
        let running = before.len();
        // Without a record, any volume of the stack may have data, from `migrate` or from before a `stack rm`. While the
        // stack runs, only the volumes that replace its directories count.
        let own = match &facts.swarm.data {
            Some(data) if facts.deployed.is_empty() => Some(&data.own),
            _ => None,
        };
        let origin = |volume: &String| work.known.get(volume).and_then(Option::as_ref);
        let is_directory = |it: &&String| matches!(origin(it), Some(Origin::Directory(_)));
        let left = (facts.swarm.volumes.iter().filter(is_directory))
            .chain(own.into_iter().flatten())
            .filter(|it| facts.swarm.record.is_none() && origin(it).is_some());
        let earlier = work.before.mounts.iter().map(Use::recorded);
        for old in earlier.chain(left.map(|it| unmounted(it))) {
            let is_there = old
                .part
                .volume()
                .is_some_and(|it| work.known.contains_key(it));
            if is_there && !before.iter().any(|it| it.part.store == old.part.store) {
                before.push(old);
            }
        }
        let places = Places::of(work.project);
        for (key, service) in &work.project.disabled {
            for mount in &service.volumes {
                let named = work.project.volumes.get(&mount.source);
                staying.push(unmounted(&match mount.r#type.as_str() {
                    "bind" => places.get(&mount.source).volume(&stack.name),
                    _ => named.map_or(
                        names::anonymous_volume(&stack.name, key, &mount.target),
                        |it| it.name.clone(),
                    ),
                }));
            }
        }
        let has_new_image = |spec: &&ServiceSpec| {
            let old = work.deployed(spec);
            old.is_some_and(|it| it.labels.get(IMAGE) != spec.labels.get(IMAGE))
        };
        let changed = stack.services.iter().filter(has_new_image);
        Sides {
            new_images: changed.map(|it| it.name.clone()).collect(),
            work,
            before,
            running,
            after,
            staying,
        }
    }

    fn running(&self) -> &[Use] {
        &self.before[..self.running]
    }

    fn was_mounted(&self, part: &Part) -> bool {
        let earlier = self.before.iter().filter(|it| !it.service.is_empty());
        earlier.chain(&self.staying).any(|it| it.part == *part)
    }

    /// Whether no service would mount the data any more. Another service that already mounted a parent directory does not count.
    fn is_abandoned(&self, old: &Use) -> bool {
        let keeps = |new: &Use| {
            old.part.way_to(&new.part).is_some()
                || (new.part.way_to(&old.part).is_some()
                    && (new.service == old.service || !self.was_mounted(&new.part)))
        };
        let may_have_data = match old.part.store {
            Store::Volume(_) => true,
            Store::Host => old.is_writable,
            Store::Anonymous(..) => !self
                .work
                .project
                .services
                .keys()
                .any(|key| crate::stack::full_name(self.work.project, key) == old.service),
        };
        may_have_data && !self.after.iter().chain(&self.staying).any(keeps)
    }

    fn exists(&self, new: &Use) -> bool {
        (new.part.volume()).is_some_and(|it| self.work.known.contains_key(it))
    }

    /// Whether the mount would start empty. A volume that is in use was not filled for this deploy, so a directory in it
    /// counts as empty unless a running service mounts that directory, or a part of it.
    fn is_empty(&self, new: &Use) -> bool {
        let is_in_use = (self.running().iter()).any(|it| it.part.store == new.part.store);
        let mut running = self.running().iter();
        let had_a_part = running.any(|it| new.part.way_to(&it.part).is_some());
        !self.exists(new) || (is_in_use && !had_a_part)
    }

    /// Whether the service that had `part` at the path of `new` keeps it there, or mounts it at a new path. The latter does
    /// not count if the old path gets a new anonymous volume, which the user has not asked for.
    fn stays_or_moves(&self, part: &Part, new: &Use) -> bool {
        let before = paths(self.running(), &new.service, part);
        let is_anonymous = new.part.volume().is_none() || new.is_anonymous();
        let has_moved = || {
            paths(&self.after, &new.service, part)
                .iter()
                .any(|it| !before.contains(it))
        };
        new.part == *part || ((!is_anonymous || self.was_mounted(&new.part)) && has_moved())
    }

    /// Pairs each new mount with the data that it replaces: what its service had at that path, and abandoned data at a path
    /// above or below it. Failing both, it takes the most similar of the other abandoned mounts.
    fn replacements(&self) -> Vec<Replacement<'_>> {
        let abandoned = Vec::from_iter(self.before.iter().filter(|it| self.is_abandoned(it)));
        let (mut all, mut unmatched) = (Vec::new(), Vec::new());
        for new in self.after.iter().filter(|it| it.part.store != Store::Host) {
            let count = all.len();
            let mut add = |old, from, to| all.push(Replacement { old, new, from, to });
            let own = seen(self.running(), &new.service, &new.target);
            let own = own.filter(|(old, part)| {
                // A read-only mount of a parent directory has no data of this service.
                (old.target == new.target || old.is_writable) && !self.stays_or_moves(part, new)
            });
            if let Some((old, part)) = own.clone() {
                add(old, part, new.part.clone());
            }
            if self.was_mounted(&new.part) {
                continue;
            }
            let is_new_service = !(self.before.iter()).any(|it| it.service == new.service);
            for old in abandoned
                .iter()
                .copied()
                .filter(|it| !it.service.is_empty())
            {
                let has_left = !self.after.iter().any(|it| it.service == old.service);
                let is_successor = old.service == new.service || (is_new_service && has_left);
                let shows =
                    |path| seen(&self.after, &new.service, path).is_some_and(|it| it.0 == new);
                match (
                    below(&old.target, &new.target),
                    below(&new.target, &old.target),
                ) {
                    _ if !is_successor || own.as_ref().is_some_and(|it| it.0 == old) => {}
                    (Some(rest), _) if shows(&old.target) => {
                        add(old, old.part.clone(), new.part.child(rest))
                    }
                    (None, Some(rest)) => add(old, old.part.child(rest), new.part.clone()),
                    _ => {}
                }
            }
            let is_in_use = (self.running().iter()).any(|it| it.part.store == new.part.store);
            if all.len() == count && new.part.volume().is_some() && !is_in_use {
                unmatched.push(new);
            }
        }
        let mut left = abandoned;
        left.retain(|old| !all.iter().any(|it| it.old.part == old.part));
        // A volume that was filled for this deploy is taken for the copy of one abandoned mount, but never of a volume that
        // no service mounted.
        unmatched.sort_by_key(|it| !self.exists(it));
        for new in unmatched {
            let is_filled = self.exists(new);
            let image = |service: &String| {
                let mut specs = self.work.facts.deployed.iter().map(|it| &it.spec);
                specs.find(|it| it.name == *service)?.labels.get(IMAGE)
            };
            let wanted = self.work.project.services.keys();
            let mut wanted =
                wanted.filter(|key| crate::stack::full_name(self.work.project, key) == new.service);
            let wanted = wanted.next().map(|key| self.work.project.image_of(key));
            let likeness = |old: &&Use| {
                (
                    old.service == new.service,
                    old.target == new.target,
                    image(&old.service) == wanted.as_ref(),
                )
            };
            let candidates = left.iter().copied();
            let candidates = candidates.filter(|it| !is_filled || !it.service.is_empty());
            let Some(old) = candidates.rev().max_by_key(likeness) else {
                continue;
            };
            left.retain(|it| !is_filled || it.part != old.part);
            let (from, to) = (old.part.clone(), new.part.clone());
            all.push(Replacement { old, new, from, to });
        }
        all
    }

    fn loss(&self, replacements: &[&Replacement<'_>], is_stale: bool) -> Loss {
        let Replacement { old, new, to, .. } = replacements[0];
        let directories = replacements
            .iter()
            .filter(|it| !it.new.directory.is_empty());
        let parts = directories.map(|it| inside(&it.new.directory, &it.new.part.path));
        let mut names = Vec::from_iter(parts.chain([new.directory.clone()]));
        names.extend(new.part.volume().cloned());
        names.push(format!("{}:{}", new.service, new.target));
        names.extend(
            replacements
                .iter()
                .filter_map(|it| it.old.part.volume().cloned()),
        );
        names.retain(|it| !it.is_empty());
        let sources = BTreeSet::from_iter(replacements.iter().map(|it| described(&it.from)));
        let state = match is_stale {
            true => format!("{}, which is out of date", described(&new.part)),
            false => format!("{}, which is empty", described(&new.part)),
        };
        let confirm = format!("confirm that with `--accept {}`", quoted(&names[0]));
        let target = match (is_stale, self.exists(new)) {
            (true, _) => Target::Stale,
            (_, true) => Target::InUse,
            _ => Target::New,
        };
        let remedy = match carry::remedy(self.work, self.running(), replacements, target) {
            Some(remedy) if target == Target::New => remedy,
            Some(remedy) => format!("{remedy}, and {confirm}"),
            None if to.volume().is_some() => format!("copy it to {}, and {confirm}", described(to)),
            None => "mount a named volume there".into(),
        };
        let mut remedies = vec![remedy];
        if self.new_images.contains(&new.service) {
            remedies[0].insert_str(0, "if the new image can read those files, ");
            remedies.insert(0, "a database's next major version needs a dump: follow the guide \"Upgrade PostgreSQL\", docs/guides/upgrade-postgresql.md".into());
        }
        let is_inside = replacements.len() == 1 && replacements[0].from != old.part;
        // If the directory is missing, the service was meant to find all of the old volume there.
        let whole = Replacement {
            old,
            new,
            from: old.part.clone(),
            to: to.clone(),
        };
        let otherwise =
            (is_inside && self.is_abandoned(old)).then(|| self.loss(&[&whole], is_stale).into());
        Loss {
            what: format!(
                "service {} would have {state}, at {}, and not the data in {}",
                new.service,
                new.target,
                listed(sources)
            ),
            remedies,
            names,
            unless_empty: (is_inside && self.running().contains(old))
                .then(|| (old.service.clone(), new.target.clone())),
            otherwise,
            stops: carry::writers(self.running(), replacements),
        }
    }
}

fn described(part: &Part) -> String {
    let store = match &part.store {
        Store::Volume(name) => format!("volume {name}"),
        Store::Host => return format!("/{} of its host", part.path),
        Store::Anonymous(..) => "an anonymous volume".into(),
    };
    match part.path.as_str() {
        "" => store,
        path => format!("./{path} of {store}"),
    }
}

/// Returns the losses, and whether the deploy abandons any data. Also warns of harmless changes, and records the mounts in
/// `after`.
pub(super) fn compare(
    work: &mut Work<'_>,
    stack: &Stack,
    after: &mut StackRecord,
) -> (Vec<Loss>, bool) {
    let sides = Sides::of(work, stack);
    let replacements = sides.replacements();
    let (mut lost, mut warnings) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    let mut superseded = work.before.superseded.clone();
    let warning = |service: &String, message| Warning {
        about: format!("service {service}"),
        message,
    };
    for replacement @ Replacement { old, new, from, .. } in &replacements {
        let is_stale = (new.part.volume()).is_some_and(|it| work.before.superseded.contains(it));
        let is_stale = is_stale && sides.exists(new);
        superseded.extend(old.part.volume().cloned());
        if is_stale || sides.is_empty(new) {
            lost.entry((&new.part.store, is_stale))
                .or_default()
                .push(replacement);
            continue;
        }
        let message = format!(
            "{} replaces {} at {}, and has only the data that was put into it",
            described(&new.part),
            described(from),
            new.target
        );
        warnings.push(warning(&new.service, message));
    }
    let mut losses = Vec::from_iter(
        lost.iter()
            .map(|((_, is_stale), all)| sides.loss(all, *is_stale)),
    );
    let abandoned = Vec::from_iter(sides.before.iter().filter(|it| sides.is_abandoned(it)));
    for old in abandoned.iter().filter(|it| sides.running().contains(it)) {
        if old.part.volume().is_some() && !replacements.iter().any(|it| it.old.part == old.part) {
            let message = format!(
                "the files no longer mount {}, which keeps its data",
                described(&old.part)
            );
            warnings.push(warning(&old.service, message));
        }
    }
    let missing = work.facts.swarm.data.iter().flat_map(|it| &it.missing);
    for name in missing.filter(|it| !work.known.contains_key(*it)) {
        let mut declared = work.project.volumes.values();
        if declared.any(|it| it.external && it.name == *name)
            && sides.after.iter().any(|it| it.part.volume() == Some(name))
        {
            losses.push(Loss {
                what: format!("volume {name} is declared as external, but no node has it, so it would start empty"),
                remedies: vec![format!("create it with `starling volume create {name}`")],
                names: vec![name.clone()],
                ..Loss::default()
            });
        }
    }
    after.mounts = sides.after.iter().filter_map(Use::record).collect();
    superseded.retain(|name| {
        work.known.contains_key(name) && !after.mounts.iter().any(|it| it.volume == *name)
    });
    superseded.sort();
    superseded.dedup();
    superseded.truncate(MAX_SUPERSEDED);
    after.superseded = superseded;
    // A service without an active profile is still in the Compose files, so a later deploy must still compare its mounts.
    let is_left_out = |mount: &&RecordedMount| {
        let mut staying = sides.staying.iter();
        staying.any(|it| it.record().as_ref() == Some(mount))
    };
    (after.mounts).extend(work.before.mounts.iter().filter(is_left_out).cloned());
    let leaves_data = !abandoned.is_empty();
    work.warnings.extend(warnings);
    (losses, leaves_data)
}
