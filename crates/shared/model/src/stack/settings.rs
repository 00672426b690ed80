//! What a stack remembers beyond its services: its options, and its volumes.
//!
//! Specs carry the options as labels, because nodes get them with each task, Docker's clients keep them, and a rollback
//! must return them with the rest. So the store derives these fields from the specs in each proposal that changes one,
//! and the two cannot differ.

use super::{Stack, StackCause, StackOutcome};
use crate::container::{Mount, MountKind};
use crate::{Claim, Service, ServiceSpec};
use notation::mounts::DIRECTORY_LABEL;
pub use notation::stack_options::StackOptions;
pub use notation::stack_volumes::Origin;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The options and the volumes of a stack. They outlast its services, and the next deploy continues them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackSettings {
    /// Those of its last deploy, with the accepted conditions.
    pub options: StackOptions,
    /// The named volumes that its services mount, and those that they have mounted and that still have claims; by name.
    pub volumes: Vec<StackVolume>,
}

/// A volume of a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackVolume {
    /// Its name, or the template of several names.
    pub name: String,
    /// What it stands for in the Compose files.
    pub origin: Origin,
    /// Empty if no service of the stack names it any more.
    pub mounts: Vec<StackMount>,
}

/// Where a service has a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackMount {
    /// The name of the service.
    pub service: String,
    /// The path in its containers.
    pub target: String,
    /// The directory of the volume; empty for all of it.
    pub subpath: String,
    /// Whether the service may write there.
    pub is_writable: bool,
}

/// The claims of a swarm, as far as a stack's settings depend on them.
pub trait Claims {
    /// Whether the volume has one.
    fn has(&self, volume: &str) -> bool;
    /// All of them.
    fn all(&self) -> impl Iterator<Item = &Claim>;
}

impl StackVolume {
    fn of(spec: &ServiceSpec, mount: &Mount) -> Option<StackVolume> {
        let MountKind::Volume(options) = &mount.kind else {
            return None;
        };
        let directory = (options.iter()).find_map(|it| it.labels.get(DIRECTORY_LABEL));
        let user = (spec.name.as_str(), mount.target.as_str());
        (!mount.source.is_empty()).then(|| StackVolume {
            name: mount.source.clone(),
            origin: Origin::of_mount(&mount.source, user, directory.map(String::as_str)),
            mounts: vec![StackMount {
                service: spec.name.clone(),
                target: mount.target.clone(),
                subpath: String::from_iter(options.iter().map(|it| it.subpath.as_str())),
                is_writable: !mount.read_only,
            }],
        })
    }

    fn unmounted(name: &str, origin: &Origin) -> StackVolume {
        StackVolume {
            name: name.into(),
            origin: origin.clone(),
            mounts: Vec::new(),
        }
    }
}

/// The options of those among `specs` that are in the files. The others keep the labels of an earlier deploy.
fn options_of(specs: &[&ServiceSpec], orphans: &[String]) -> StackOptions {
    let mut own = Vec::from_iter(specs.iter().filter(|it| !orphans.contains(&it.name)));
    if own.is_empty() {
        own.extend(specs);
    }
    StackOptions::of(own.iter().map(|it| (&it.name, &*it.labels)))
}

impl Stack {
    /// Its settings, given that it now has these `services`.
    pub fn settings_with(&self, services: &[&Arc<Service>], claims: &impl Claims) -> StackSettings {
        let none = StackSettings::default();
        let before = self.settings.as_deref().unwrap_or(&none);
        StackSettings {
            options: (self.options_with(services)).unwrap_or_else(|| before.options.clone()),
            volumes: volumes_with(&before.volumes, services, claims),
        }
    }

    /// `None` if they stay as they are.
    fn options_with(&self, services: &[&Arc<Service>]) -> Option<StackOptions> {
        // Its return would leave no service to tell the earlier options.
        let is_atomic = self.open().is_some_and(|it| it.timeout.is_some());
        if is_atomic && self.fallback().is_none_or(|it| it.services.is_empty()) {
            return None;
        }
        let mut revisions = self.revisions.iter().rev();
        let staying = services.iter().filter(|it| !it.handover.is_leaving);
        let mut specs = Vec::from_iter(staying.map(|it| &*it.spec));
        // `stack rm` removes the services one by one, so the last of them does not have all options.
        let revision = if specs.is_empty() {
            let last = revisions
                .find(|it| !it.services.is_empty() && it.outcome != StackOutcome::Returned)?;
            specs.extend(last.services.iter().map(|it| &*it.spec));
            Some(last)
        } else {
            revisions.find(|it| it.cause != StackCause::Found)
        };
        let orphans = revision.map_or(&[][..], |it| &it.source.orphans);
        Some(options_of(&specs, orphans))
    }
}

fn volumes_with(
    before: &[StackVolume],
    services: &[&Arc<Service>],
    claims: &impl Claims,
) -> Vec<StackVolume> {
    let mut all = BTreeMap::new();
    for old in before {
        if claims.has(&old.name) {
            all.insert(
                old.name.clone(),
                StackVolume::unmounted(&old.name, &old.origin),
            );
        } else if old.name.contains("{{") {
            let is_own = |claim: &&Claim| old.mounts.iter().any(|it| it.service == claim.service);
            for Claim { volume, .. } in claims.all().filter(is_own) {
                (all.entry(volume.clone()))
                    .or_insert_with(|| StackVolume::unmounted(volume, &Origin::Named));
            }
        }
    }
    for Service { spec, .. } in services.iter().map(|it| &***it) {
        let mounts = spec.task.container.mounts.iter();
        for new in mounts.filter_map(|it| StackVolume::of(spec, it)) {
            let known = (all.entry(new.name.clone()))
                .or_insert_with(|| StackVolume::unmounted(&new.name, &new.origin));
            if new.origin != Origin::Named {
                known.origin = new.origin;
            }
            known.mounts.extend(new.mounts);
        }
    }
    all.into_values().collect()
}
