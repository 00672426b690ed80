//! Which part of which volume each service has at which path.

use api_types::mount::Mount;
use api_types::service::ServiceSpec;
use api_types::stack_record::RecordedMount;
use notation::mounts::{DIRECTORY_LABEL, DISPOSABLE_MOUNTS_LABEL, has_user_files};
use notation::stack_volumes::Origin;

use crate::paths::join;
use crate::stack::protect::files::inside;
use crate::stack::protect::hosts::SAME_HOST;
use crate::stack::protect::places::below;
use crate::stack::protect::{is_job, is_listed, mounts};

/// What has files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Store {
    Volume(String),
    /// The file system of a task's host.
    Host,
    /// A volume that each task gets empty, by its service and path.
    Anonymous(String, String),
}

/// A directory of a store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    pub(super) store: Store,
    /// Relative; empty for all of it.
    pub(super) path: String,
}

impl Part {
    pub(super) fn whole(store: Store) -> Part {
        let path = String::new();
        Part { store, path }
    }

    /// The path from this part to one that it contains.
    pub(super) fn way_to(&self, inner: &Part) -> Option<String> {
        if self.store != inner.store {
            return None;
        }
        let [inner_path, path] = [inner, self].map(|it| format!("/{}", it.path));
        below(&inner_path, &path).map(str::to_owned)
    }

    pub(super) fn child(&self, path: &str) -> Part {
        Part {
            store: self.store.clone(),
            path: inside(&self.path, path),
        }
    }

    pub(super) fn volume(&self) -> Option<&String> {
        match &self.store {
            Store::Volume(name) => Some(name),
            Store::Host | Store::Anonymous(..) => None,
        }
    }
}

/// A mount that may have data.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Use {
    /// Its name in the swarm. It is empty, like the target, for a volume whose last user is unknown.
    pub(super) service: String,
    pub(super) target: String,
    pub(super) part: Part,
    pub(super) is_writable: bool,
    /// The project's directory that the volume stands for; empty if none.
    pub(super) directory: String,
}

impl Use {
    pub(super) fn recorded(mount: &RecordedMount) -> Use {
        Use {
            service: mount.service.clone(),
            target: mount.target.clone(),
            part: Part::whole(Store::Volume(mount.volume.clone())).child(&mount.subpath),
            is_writable: true,
            directory: String::new(),
        }
    }

    /// Whether its volume replaces an anonymous one of its service, or of the service whose `pre_start` it is.
    pub(super) fn is_anonymous(&self) -> bool {
        let user = (self.service.as_str(), self.target.as_str());
        let origin = self
            .part
            .volume()
            .map(|it| Origin::of_mount(it, user, None));
        matches!(origin, Some(Origin::Anonymous { .. }))
    }

    pub(super) fn record(&self) -> Option<RecordedMount> {
        Some(RecordedMount {
            service: self.service.clone(),
            target: self.target.clone(),
            volume: self.part.volume()?.clone(),
            subpath: self.part.path.clone(),
        })
    }
}

/// `None` for what is temporary, or lives on a server or a device that the file names.
fn use_of(spec: &ServiceSpec, mount: &Mount) -> Option<Use> {
    let (options, target) = (
        mount.volume_options.clone().unwrap_or_default(),
        join("/", &mount.target),
    );
    let driver = options.driver_config.unwrap_or_default().options;
    let part = match mount.kind.as_str() {
        _ if is_listed(spec, DISPOSABLE_MOUNTS_LABEL, mount) || target == SAME_HOST => return None,
        "bind" if has_user_files(&mount.source) => {
            Part::whole(Store::Host).child(&join("/", &mount.source)[1..])
        }
        "volume" if driver.contains_key("device") || driver.contains_key("type") => return None,
        "volume" if !mount.source.is_empty() => Part::whole(Store::Volume(mount.source.clone()))
            .child(&join("/", &options.subpath)[1..]),
        "volume" if !is_job(spec) => {
            Part::whole(Store::Anonymous(spec.name.clone(), target.clone()))
        }
        _ => return None,
    };
    Some(Use {
        service: spec.name.clone(),
        target,
        part,
        is_writable: !mount.read_only,
        directory: (options.labels.get(DIRECTORY_LABEL).cloned()).unwrap_or_default(),
    })
}

pub(super) fn uses<'a>(specs: impl IntoIterator<Item = &'a ServiceSpec>) -> Vec<Use> {
    let of_spec = |spec| mounts(spec).iter().filter_map(move |it| use_of(spec, it));
    specs.into_iter().flat_map(of_spec).collect()
}

/// What a service has at `path`, and the mount that shows it.
pub(super) fn seen<'a>(uses: &'a [Use], service: &str, path: &str) -> Option<(&'a Use, Part)> {
    let own = uses.iter().filter(|it| it.service == service);
    let around = own.filter_map(|it| Some((it, below(path, &it.target)?)));
    let (mount, rest) = around.max_by_key(|it| it.0.target.len())?;
    Some((mount, mount.part.child(rest)))
}

/// The paths at which a service has `part`.
pub(super) fn paths(uses: &[Use], service: &str, part: &Part) -> Vec<String> {
    let own = uses.iter().filter(|it| it.service == service);
    let paths = own.filter_map(|it| Some(join(&it.target, &it.part.way_to(part)?)));
    Vec::from_iter(paths.filter(|path| seen(uses, service, path).is_some_and(|it| it.1 == *part)))
}
