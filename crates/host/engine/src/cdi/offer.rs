//! Which names mean the same hardware. NVIDIA lists a card under its index, under its UUID and as part of `all`.

use super::registry::{Device, Registry};
use model::device::DeviceAlias;
use model::task::{GenericResource, GenericValue};
use notation::cdi::ALL;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The devices that a node offers to services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// Each piece of hardware once.
    pub resources: Vec<GenericResource>,
    /// Their other names.
    pub aliases: Vec<DeviceAlias>,
    /// Each kind with the files that describe it.
    files: BTreeSet<(String, PathBuf)>,
}

/// Whether a container with `whole` has all that `part` gives: its device nodes or, without any, the same edits.
fn includes(whole: &Device, part: &Device) -> bool {
    let (has, wanted) = (&whole.edits.device_nodes, &part.edits.device_nodes);
    if whole.name == ALL {
        return true;
    }
    if wanted.is_empty() {
        return whole.edits == part.edits;
    }
    wanted.iter().all(|wanted| {
        let mut has = has.iter();
        has.any(|node| node.on_host() == wanted.on_host())
    })
}

impl Registry {
    /// One device for each piece of hardware of a kind, in the order of the files.
    pub(super) fn distinct(&self, kind: &str) -> Vec<&Device> {
        let of_kind = self.devices.iter().filter(|device| device.kind == kind);
        let single: Vec<&Device> = of_kind.filter(|device| device.name != ALL).collect();
        if single.is_empty() {
            return self.find(kind, ALL).into_iter().collect();
        }
        let mut distinct: Vec<&Device> = Vec::new();
        for device in &single {
            let parts = || single.iter().copied().filter(|it| includes(device, it));
            if parts().all(|part| includes(part, device))
                && !distinct.iter().any(|known| includes(device, known))
            {
                // The longest name is a UUID, which stays with its card when the indexes change.
                distinct.extend(parts().max_by_key(|it| (it.source.priority, it.name.len())));
            }
        }
        distinct
    }

    /// The offer of all kinds but `except`. A missing kind keeps its `previous` offer while one of its files is broken,
    /// because the managers would stop the tasks that use it.
    pub fn offer(&self, except: &[String], previous: &Offer) -> Offer {
        let kinds: BTreeSet<&String> = self.devices.iter().map(|device| &device.kind).collect();
        let is_broken = |file: &PathBuf| self.broken.iter().any(|it| file.starts_with(it));
        let stays = |kind: &String| {
            let mut files = previous.files.iter();
            !kinds.contains(kind) && files.any(|(of, file)| of == kind && is_broken(file))
        };
        let mut offer = previous.clone();
        offer.resources.retain(|it| stays(&it.kind));
        offer.aliases.retain(|it| stays(&it.kind));
        offer.files.retain(|(kind, _)| stays(kind));
        for &kind in kinds.iter().filter(|kind| !except.contains(kind)) {
            let distinct = self.distinct(kind);
            offer
                .resources
                .extend(distinct.iter().map(|device| GenericResource {
                    kind: kind.clone(),
                    value: GenericValue::Named(device.name.clone()),
                }));
            for device in self.devices.iter().filter(|it| it.kind == *kind) {
                offer
                    .files
                    .insert((kind.clone(), device.source.path.clone()));
                if device.name != ALL && distinct.iter().all(|it| it.name != device.name) {
                    let parts = distinct.iter().filter(|part| includes(device, part));
                    offer.aliases.push(DeviceAlias {
                        kind: kind.clone(),
                        name: device.name.clone(),
                        devices: parts.map(|part| part.name.clone()).collect(),
                    });
                }
            }
        }
        offer.resources.sort_by(|a, b| a.kind.cmp(&b.kind));
        offer.aliases.sort_by(|a, b| a.kind.cmp(&b.kind));
        offer
    }
}
