//! Decides which of a project's mounts are data, and names their volumes as `stack deploy --protect` does. No I/O.

use crate::decide::volumes::{is_anonymous, is_on_disk};
use crate::report::{Level, Report};
use api_types::container::{Container, Summary};
use api_types::volume::Volume;
use api_types::{StringMap, Timestamp};
use compose::containers::labels;
use compose::stack::NAMESPACE;
use compose::stack::protect::{anonymous_volume, directory_volume};
use notation::path::{absolute, clean};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Directories that belong to a host, and below which an application may keep data, as in `/etc/letsencrypt`.
const SYSTEM_DIRECTORIES: [&str; 8] = [
    "/etc", "/usr", "/lib", "/lib64", "/bin", "/sbin", "/boot", "/tmp",
];

/// A Compose project on its host.
#[derive(Default)]
pub(super) struct Project {
    pub(super) name: String,
    /// Empty if no label tells.
    pub(super) directory: String,
    /// Those of its services, without those of `compose run`.
    pub(super) containers: Vec<Summary>,
}

/// Where files are on the old host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Volume(String),
    Path(String),
}

/// What becomes one volume of the stack.
#[derive(Debug)]
pub(super) struct Data {
    pub(super) name: String,
    pub(super) origin: Origin,
    /// The origin, in words.
    pub(super) from: String,
    pub(super) services: BTreeSet<String>,
    pub(super) labels: StringMap,
}

/// A path of the old host, with all of its mounts.
#[derive(Debug, Default)]
pub(super) struct Bind {
    pub(super) source: String,
    pub(super) services: BTreeSet<String>,
    pub(super) is_writable: bool,
    /// When its oldest container was created, in Unix seconds.
    pub(super) since: i64,
    pub(super) is_directory: bool,
    /// Absent unless it is a regular file.
    pub(super) modified: Option<Timestamp>,
}

pub(super) fn service_of(container: &Summary) -> &str {
    labels::get(&container.labels, labels::SERVICE)
}

pub(super) fn name_of(container: &Summary) -> &str {
    let names = container.names.iter().map(|it| it.trim_start_matches('/'));
    // The others are those of links.
    (names.min_by_key(|it| it.contains('/'))).unwrap_or(&container.id)
}

/// The name of a container's image in a deploy. A list shows the ID in place of a tag that has moved.
pub(super) fn image_name(project: &str, container: &Summary, details: &Container) -> String {
    let (service, config) = (service_of(container), details.config.as_ref());
    match config.map_or("", |it| &it.image) {
        // The first version of Compose named what it built with an underscore.
        name if name == format!("{project}_{service}").to_lowercase() => {
            format!("{project}-{service}").to_lowercase()
        }
        name => name.to_owned(),
    }
}

pub(super) fn is_up(container: &Summary) -> bool {
    !matches!(container.state.as_str(), "created" | "exited" | "dead")
}

pub(super) fn is_within(path: &str, directory: &str) -> bool {
    !directory.is_empty() && Path::new(path).starts_with(directory)
}

/// The way from one absolute path to another: `data/db`, `../shared`, or `.`.
pub(super) fn relative(directory: &str, path: &str) -> String {
    let [from, to] = [directory, path].map(|it| Path::new(it).components());
    let shared = from.clone().zip(to.clone()).take_while(|(a, b)| a == b);
    let shared = shared.count();
    let mut way = PathBuf::from_iter(from.skip(shared).map(|_| ".."));
    way.extend(to.skip(shared));
    clean(&way.to_string_lossy())
}

impl Data {
    /// Whether a container binds a directory around it for writing.
    pub(super) fn is_below_bind_of(&self, container: &Summary) -> bool {
        let mut binds = (container.mounts.iter()).filter(|it| it.rw && it.kind == "bind");
        matches!(&self.origin, Origin::Path(path) if binds.any(|it| is_within(path, &it.source)))
    }

    /// Whether a container mounts it, or a part of it, for writing.
    pub(super) fn is_written_by(&self, container: &Summary) -> bool {
        let mut mounts = container.mounts.iter().filter(|it| it.rw);
        mounts.any(|mount| match &self.origin {
            Origin::Volume(name) => mount.name == *name,
            Origin::Path(path) => mount.kind == "bind" && is_within(&mount.source, path),
        })
    }
}

impl Project {
    /// The containers in groups, each of which depends only on later ones.
    pub(super) fn in_stop_order(&self) -> Vec<Vec<&Summary>> {
        let project = labels::project(&self.name, self.containers.iter().map(|it| &it.labels));
        let (mut left, mut groups) = (Vec::from_iter(&self.containers), Vec::new());
        while !left.is_empty() {
            let services = left.iter().map(|it| &project.services[service_of(it)]);
            let needed = BTreeSet::from_iter(services.flat_map(|it| it.depends_on.keys()));
            let is_needed = |it: &&Summary| needed.contains(&service_of(it).to_owned());
            let (later, now): (Vec<_>, Vec<_>) = left.into_iter().partition(is_needed);
            if now.is_empty() {
                groups.push(later);
                break;
            }
            groups.push(now);
            left = later;
        }
        groups
    }

    /// The sources of the binds that `files` do not write as absolute paths, each as a deploy names it.
    pub(super) fn as_written(&self, files: &compose::Project) -> StringMap {
        let mut found = StringMap::new();
        for (service, spec) in &files.services {
            let binds = spec.volumes.iter().filter(|it| it.r#type == "bind");
            for bind in binds.filter(|it| !it.source.starts_with('/')) {
                if !bind.source.starts_with('~') {
                    let source = absolute(&self.directory, &bind.source);
                    found.insert(source.clone(), relative(&self.directory, &source));
                    continue;
                }
                // Only a container tells whose home it was.
                let containers = self.containers.iter();
                let containers = containers.filter(|it| service_of(it) == service);
                let mut mounts = containers.flat_map(|it| &it.mounts);
                let mount = mounts.find(|it| it.destination == bind.target);
                found.extend(mount.map(|it| (clean(&it.source), clean(&bind.source))));
            }
        }
        found
    }

    fn data(&self, name: String, origin: Origin, from: String) -> Data {
        Data {
            name,
            origin,
            from,
            services: BTreeSet::new(),
            labels: [(NAMESPACE.to_owned(), self.name.clone())].into(),
        }
    }

    /// The named and anonymous volumes, of `all` that the host has.
    pub(super) fn volumes(&self, all: &[Volume], report: &mut Report) -> Vec<Data> {
        let mut found = Vec::new();
        for volume in all {
            let origin = Origin::Volume(volume.name.clone());
            let own_labels = volume.labels.clone().unwrap_or_default();
            let users = Vec::from_iter(self.containers.iter().flat_map(|container| {
                let mounts = container.mounts.iter().filter(|it| it.name == volume.name);
                mounts.map(move |it| (service_of(container), &it.destination))
            }));
            if is_anonymous(&volume.name) {
                for (service, target) in users {
                    let containers = self.containers.iter();
                    if containers.filter(|it| service_of(it) == service).count() > 1 {
                        report.refuse(&format!("service {service}"), &format!("{service}:{target}"), &format!(
                            "its anonymous volumes at {target} would stay behind, because it has several containers: scale it to 1, whose volume is then copied"
                        ));
                        continue;
                    }
                    let name = anonymous_volume(&self.name, service, target);
                    let from = format!("{target} of {service}");
                    found.push(Data {
                        services: [service.to_owned()].into(),
                        ..self.data(name, origin.clone(), from)
                    });
                }
                continue;
            }
            let is_own = labels::get(&own_labels, labels::PROJECT) == self.name;
            if !is_own && users.is_empty() {
                continue;
            }
            let object = format!("volume {}", volume.name);
            let options = volume.options.as_ref().and_then(|it| it.get("o"));
            let is_bind =
                options.is_some_and(|it| it.split(',').any(|it| matches!(it, "bind" | "rbind")));
            if volume.driver != "local" || is_bind {
                report.add(Level::Step, &object, "it becomes a plain volume: remove its driver and driver_opts from the Compose file");
            } else if !is_on_disk(volume) {
                report.add(Level::Note, &object, "it is not copied, because its files are on a device or a server, which the new hosts must reach");
                continue;
            }
            let mut data = self.data(volume.name.clone(), origin, "the volume".into());
            data.services = users.iter().map(|it| it.0.to_owned()).collect();
            data.labels.retain(|_, _| is_own);
            // Starling's labels belong to a stack's mounts, and Compose's would let `compose down -v` remove it.
            let is_kept =
                |key: &str| !key.starts_with("com.docker.") && !key.starts_with("starling.");
            (data.labels).extend(own_labels.into_iter().filter(|it| is_kept(&it.0)));
            found.push(data);
        }
        found
    }

    /// The bound paths, except those of the host's system. Their kinds are not yet known.
    pub(super) fn binds(&self, report: &mut Report) -> Vec<Bind> {
        let mut binds = BTreeMap::<String, Bind>::new();
        for container in &self.containers {
            for mount in container.mounts.iter().filter(|it| it.kind == "bind") {
                let source = clean(&mount.source);
                let bind = binds.entry(source.clone()).or_insert(Bind {
                    source,
                    since: container.created,
                    ..Bind::default()
                });
                bind.services.insert(service_of(container).into());
                bind.is_writable |= mount.rw;
                bind.since = bind.since.min(container.created);
            }
        }
        let (system, own): (Vec<_>, Vec<_>) =
            binds.into_values().partition(|it| self.is_of_system(it));
        if !system.is_empty() {
            let paths = Vec::from_iter(system.iter().map(|it| it.source.as_str())).join(", ");
            let text = format!("these belong to the host, and are not copied: {paths}");
            report.add(Level::Note, "binds", text);
        }
        own
    }

    fn is_of_system(&self, bind: &Bind) -> bool {
        let (path, directory) = (bind.source.as_str(), self.directory.as_str());
        if directory != "/" && is_within(path, directory) {
            return false;
        }
        let holds = |system: &&str| is_within(system, path);
        let is_below = |system: &&str| is_within(path, system);
        !notation::mounts::has_user_files(path)
            || (SYSTEM_DIRECTORIES.iter())
                .any(|it| holds(it) || (is_below(it) && !bind.is_writable))
    }

    /// The directories of data. `written` has the sources that the files do not write as absolute paths, each as a deploy
    /// names it. It is absent if the files could not be read.
    pub(super) fn directories(
        &self,
        binds: &[Bind],
        written: Option<&StringMap>,
        report: &mut Report,
    ) -> Vec<Data> {
        let as_written = |path: &str| written.and_then(|it| it.get(path));
        let is_relative =
            |path: &str| is_within(path, &self.directory) || as_written(path).is_some();
        // A deploy knows nothing of where the project was, so it cannot tell that an absolute path holds a relative one.
        let holds = |outer: &Bind, inner: &Bind| {
            is_within(&inner.source, &outer.source)
                && is_relative(&inner.source) == is_relative(&outer.source)
        };
        let writable = || binds.iter().filter(|it| it.is_directory && it.is_writable);
        let outermost = writable()
            .filter(|it| !writable().any(|out| out.source != it.source && holds(out, it)));
        let mut found = Vec::new();
        for bind in outermost {
            let (source, object) = (&bind.source, format!("directory {}", bind.source));
            let path = match as_written(source) {
                Some(path) => path.clone(),
                None if is_relative(source) => relative(&self.directory, source),
                None => source.clone(),
            };
            let name = directory_volume(&self.name, &path);
            if written.is_none() && !is_relative(source) {
                let key = &name[self.name.len() + 1..];
                report.add(Level::Step, &object, format!(
                    "unless the Compose file has this absolute path, write {key} as the source, and add the line '{key}:' to the top-level volumes"
                ));
            } else if is_relative(source) && as_written(source).is_none() {
                let text = format!("if the Compose file has this absolute path, write ./{path}");
                report.add(Level::Step, &object, text);
            }
            let mut data = self.data(name, Origin::Path(source.clone()), source.clone());
            let inside = binds.iter().filter(|it| holds(bind, it));
            data.services = inside.flat_map(|it| it.services.clone()).collect();
            found.push(data);
        }
        found
    }
}
