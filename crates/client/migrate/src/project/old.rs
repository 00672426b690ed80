//! The project's host: finds the project, reads its files, stops it, and notices writers.
//!
//! Files are read through a container of their own, which is never started. One of the project would show other mounts
//! inside of a directory, in place of its files.

use super::access::{PS_ARGS, User};
use super::layout::{Bind, Data, Origin, Project, is_up, name_of};
use crate::docker::Docker;
use crate::{MigrateArgs, survey};
use api_types::container::{Container, Summary};
use api_types::service::Service;
use api_types::system::{Info, VersionInfo};
use client::{Download, Error, Host, Result, escape};
use compose::containers::labels;
use compose::stack::NAMESPACE;
use console::program::OUR_PLATFORM;
use futures_util::{StreamExt, stream};
use serde_json::json;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The label of a container that only serves to read files. Its value is the project, with a suffix for `--check`.
const READER: &str = "starling.migrate.reader";

/// The first major version of Docker whose archives have a directory that cannot be listed, as an empty one.
const NAMES_DIRECTORIES_SINCE: u32 = 24;
/// The containers that are stopped at a time. Each takes a session, of which sshd allows a connection ten.
const MAX_STOPS: usize = 8;

/// A daemon that has the project.
pub(crate) struct Old {
    pub(super) daemon: Docker,
    pub(super) info: Info,
    pub(super) project: Project,
    /// The container and the path at which each origin is read.
    mounted: RefCell<BTreeMap<Origin, (String, String)>>,
    is_check: bool,
}

/// When the containers that can write to the data have last started, by their IDs, and when that was seen.
pub(super) struct Starts(BTreeMap<String, String>, String);

/// A task inherits the other labels from an image that Compose has built.
fn project_of(container: &Summary) -> Option<&str> {
    let is_of_compose = container.labels.contains_key(labels::ONE_OFF);
    is_of_compose.then(|| labels::get(&container.labels, labels::PROJECT))
}

impl Old {
    /// Returns `None` if the arguments are for a swarm of Docker, whose survey also reports an unreachable daemon.
    pub(crate) async fn find(args: &MigrateArgs, hosts: &[Host]) -> Result<Option<Old>> {
        let ([from], [host], [name]) = (&args.from[..], hosts, &args.only[..]) else {
            return Ok(None);
        };
        // Over SSH, the two differ on a host that has Starling.
        let mut hosts = vec![host.clone().of_docker()?, host.clone()];
        hosts.dedup();
        let (mut others, mut is_manager) = (None::<BTreeSet<String>>, false);
        for host in hosts {
            let mut daemon = Docker::new(from, host);
            let Ok(version) = daemon.get::<VersionInfo>("/version", &[]).await else {
                continue;
            };
            daemon.is_starling = version.platform.name == OUR_PLATFORM;
            let info: Info = daemon.get("/info", &[]).await?;
            if info.swarm.control_available && !daemon.is_starling {
                is_manager = true;
                let services: Vec<Service> = daemon.get("/services", &[]).await?;
                let mut specs = services.iter().map(|it| &it.spec);
                if specs.any(|it| it.name == *name || it.labels.get(NAMESPACE) == Some(name)) {
                    return Ok(None);
                }
            }
            let mut containers: Vec<Summary> =
                daemon.get("/containers/json", &[("all", "1")]).await?;
            let projects = containers.iter().filter_map(project_of);
            (others.get_or_insert_default()).extend(projects.map(str::to_owned));
            containers.retain(|it| {
                project_of(it) == Some(name) && labels::get(&it.labels, labels::ONE_OFF) != "True"
            });
            if containers.is_empty() {
                continue;
            }
            containers.sort_by(|a, b| name_of(a).cmp(name_of(b)));
            let directories = containers.iter().map(|it| &it.labels);
            let mut directories = directories.map(|it| labels::get(it, labels::DIRECTORY));
            let directory = directories.next().unwrap_or_default().to_owned();
            if let Some(other) = directories.find(|it| *it != directory) {
                return Err(Error::usage(format!(
                    "project {name} has containers from {directory} and from {other}: remove those that are no longer in use"
                )));
            }
            return Ok(Some(Old {
                daemon,
                info,
                project: Project {
                    name: name.clone(),
                    directory,
                    containers,
                },
                mounted: RefCell::default(),
                is_check: args.check,
            }));
        }
        if is_manager {
            return Ok(None);
        }
        let Some(others) = others else {
            return Ok(None);
        };
        let others = match Vec::from_iter(others).join(", ") {
            others if others.is_empty() => others,
            others => format!(" (it has those of {others})"),
        };
        Err(Error::usage(format!(
            "{from} has no containers of a Compose project {name}{others}: after 'compose down', run 'compose create' there, which gives it new anonymous volumes. For a stack, add a --from that names a manager of its Docker swarm, and unlock that if it is locked"
        )))
    }

    /// The client that the user has on that host.
    pub(super) fn program(&self) -> &'static str {
        match self.daemon.is_starling {
            true => "starling",
            false => "docker",
        }
    }

    pub(super) async fn inspect(&self, id: &str) -> Result<Option<Container>> {
        let path = format!("/containers/{}/json", escape(id));
        self.daemon.find(&path).await
    }

    /// Whether the daemon has a route for its files, and needs no container.
    pub(super) fn is_exported(&self, origin: &Origin) -> bool {
        self.daemon.is_starling && matches!(origin, Origin::Volume(_))
    }

    /// Whether the IDs in containers differ from those of the host.
    pub(super) fn remaps_users(&self) -> bool {
        self.info
            .security_options
            .iter()
            .any(|it| it == "name=userns")
    }

    /// The users of a container's processes. It is empty if the host cannot tell, as without `ps`.
    pub(super) async fn users(&self, container: &Summary) -> BTreeSet<User> {
        if !is_up(container) || self.remaps_users() {
            return BTreeSet::new();
        }
        let path = format!("/containers/{}/top", escape(&container.id));
        let top = self.daemon.get(&path, &[("ps_args", PS_ARGS)]).await;
        User::all_of(&top.unwrap_or_default())
    }

    /// Makes these origins readable.
    pub(super) async fn mount(&self, origins: BTreeSet<Origin>) -> Result<()> {
        let origins = origins.into_iter().filter(|it| !self.is_exported(it));
        let at = |(index, origin)| (origin, format!("/starling-migrate/{index}"));
        let origins = Vec::from_iter(origins.enumerate().map(at));
        if origins.is_empty() {
            return Ok(());
        }
        let request = self.reader(self.any_image().await?, &origins);
        let id = self.daemon.create_container(&request).await?;
        let mounted = origins.into_iter().map(|(it, at)| (it, (id.clone(), at)));
        self.mounted.borrow_mut().extend(mounted);
        Ok(())
    }

    /// The request for a container that has origins read-only at these paths.
    fn reader(&self, image: &str, origins: &[(Origin, String)]) -> serde_json::Value {
        let mounts = origins.iter().map(|(origin, at)| match origin {
            Origin::Path(path) => json!({"Type": "bind", "Source": path, "Target": at, "ReadOnly": true}),
            Origin::Volume(name) => json!({
                "Type": "volume", "Source": name, "Target": at, "ReadOnly": true, "VolumeOptions": {"NoCopy": true},
            }),
        });
        json!({
            "Image": image,
            "Entrypoint": ["/starling-migrate/never-started"],
            // Without the second, it would inherit the project from an image that Compose has built.
            "Labels": {READER: self.reader_label(self.is_check), labels::PROJECT: ""},
            "HostConfig": {"NetworkMode": "none", "Mounts": Vec::from_iter(mounts)},
        })
    }

    /// Whether its archives lack even the name of a directory that root cannot list.
    pub(super) fn hides_directories(&self) -> bool {
        let major = self.info.server_version.split('.').next();
        let major = major.and_then(|it| it.parse::<u32>().ok());
        !self.daemon.is_starling && major.is_none_or(|it| it < NAMES_DIRECTORIES_SINCE)
    }

    /// Runs `find` on an origin, in the first of the project's images that has it. Returns no directory if that could list
    /// all, and else all that it has seen. Returns `None` if no image has the program.
    pub(super) async fn find_directories(&self, origin: &Origin) -> Result<Option<Vec<String>>> {
        const AT: &str = "/starling-migrate/data";
        for image in BTreeSet::from_iter(self.project.containers.iter().map(|it| &it.image_id)) {
            let mut request = self.reader(image, &[(origin.clone(), AT.into())]);
            request["Entrypoint"] = json!(["find", AT, "-type", "d"]);
            request["User"] = json!("0");
            request["Healthcheck"] = json!({"Test": ["NONE"]});
            // The daemon itself is not confined by SELinux.
            request["HostConfig"]["SecurityOpt"] = json!(["label=disable"]);
            request["HostConfig"]["LogConfig"] = json!({"Type": "json-file"});
            let Ok(id) = self.daemon.create_container(&request).await else {
                continue;
            };
            if self.daemon.start_or_stop(&id, "start").await.is_ok() {
                let output = self.daemon.output_of_failure(&id).await?;
                let output = String::from_utf8_lossy(output.as_deref().unwrap_or_default());
                let paths = output.lines().filter_map(|it| it.strip_prefix(AT));
                let paths = paths.map(|it| it.trim_start_matches('/').to_owned());
                return Ok(Some(paths.collect()));
            }
        }
        Ok(None)
    }

    async fn any_image(&self) -> Result<&str> {
        for container in &self.project.containers {
            if self.daemon.image(&container.image_id).await?.is_some() {
                return Ok(&container.image_id);
            }
        }
        Err(Error::Failed(
            "the images of the project's containers are gone: run 'compose up -d' there".into(),
        ))
    }

    fn reader_label(&self, is_check: bool) -> String {
        let suffix = if is_check { " (check)" } else { "" };
        format!("{}{suffix}", self.project.name)
    }

    /// Removes the containers of [`Old::mount`], also those of an interrupted run. A check leaves those of a copy.
    pub(super) async fn unmount_all(&self) -> Result<()> {
        let own = [true, self.is_check].map(|it| self.reader_label(it));
        for container in self.containers().await? {
            if (container.labels.get(READER)).is_some_and(|it| own.contains(it)) {
                self.daemon.remove_container(&container.id).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn containers(&self) -> Result<Vec<Summary>> {
        self.daemon.get("/containers/json", &[("all", "1")]).await
    }

    /// The route for the files of an origin, and its path there.
    fn route(&self, origin: &Origin) -> (String, String) {
        let (container, at) = self.mounted.borrow()[origin].clone();
        (format!("/containers/{}/archive", escape(&container)), at)
    }

    /// Finds out what kind of file a bind is.
    pub(super) async fn examine(&self, bind: &mut Bind) -> Result<()> {
        let (route, at) = self.route(&Origin::Path(bind.source.clone()));
        let stat = self.daemon.stat(&route, &at).await?;
        bind.is_directory = stat.is_directory();
        bind.modified = commands::layer::is_regular(&stat).then_some(stat.mtime);
        Ok(())
    }

    /// An archive of a path below an origin. With `.`, its root is the origin's own directory, with its owner and mode.
    pub(super) async fn archive(&self, origin: &Origin, below: &str) -> Result<Download> {
        if let (Origin::Volume(name), true) = (origin, self.daemon.is_starling) {
            // Unlike the archive of a container, it has all attributes and holes.
            let path = format!("/volumes/{}/export", escape(name));
            let query = [("noClaim", "1"), ("live", "1")];
            return self.daemon.download(&path, &query).await;
        }
        let (route, at) = self.route(origin);
        let path = format!("{at}/{below}");
        let query = [("path", path.trim_end_matches('/'))];
        self.daemon.download(&route, &query).await
    }

    /// All of such an archive, unless it cannot be read or exceeds `limit` bytes.
    pub(super) async fn small_archive(
        &self,
        origin: &Origin,
        below: &str,
        limit: usize,
    ) -> Option<Vec<u8>> {
        self.mounted.borrow().get(origin)?;
        let (mut download, mut tar) = (self.archive(origin, below).await.ok()?, Vec::new());
        while let Some(bytes) = download.next().await.ok()? {
            tar.extend_from_slice(&bytes);
            if tar.len() > limit {
                return None;
            }
        }
        Some(tar)
    }

    /// Whether the daemon can look a name up in a directory below an origin.
    pub(super) async fn can_look_into(&self, origin: &Origin, directory: &str) -> Result<bool> {
        let (route, at) = self.route(origin);
        let path = format!("{at}/{directory}/.starling-migrate");
        self.daemon.can_look_up(&route, &path).await
    }

    /// The names of the containers that ran when the command began, in the order in which they start.
    pub(super) fn running(&self) -> Vec<&str> {
        let all = self.project.in_stop_order().into_iter().rev().flatten();
        all.filter(|it| is_up(it)).map(name_of).collect()
    }

    pub(super) async fn stop(&self) -> Result<()> {
        for group in self.project.in_stop_order() {
            let running = group.iter().filter(|it| is_up(it));
            let stops = stream::iter(running.map(|it| self.daemon.start_or_stop(&it.id, "stop")));
            let stopped: Vec<_> = stops.buffer_unordered(MAX_STOPS).collect().await;
            stopped.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Undoes [`Old::stop`].
    pub(super) async fn start(&self) -> Result<()> {
        // Ctrl-C also ends `ssh`, and only a read is repeated on a new connection.
        let _ = self.containers().await;
        let mut outcome = Ok(());
        for name in self.running() {
            outcome = outcome.and(self.daemon.start_or_stop(name, "start").await);
        }
        outcome?;
        let now = self.containers().await?;
        let runs = |name: &&str| now.iter().any(|it| is_up(it) && name_of(it) == *name);
        match self.running().into_iter().find(|it| !runs(it)) {
            Some(name) => Err(Error::Failed(format!("container {name} has ended again"))),
            None => Ok(()),
        }
    }

    /// Fails if a container runs that can write to the data.
    pub(super) async fn starts(&self, data: &[&Data]) -> Result<Starts> {
        let (time, mut starts) = (survey::time(&self.daemon).await?, BTreeMap::new());
        for container in self.containers().await? {
            if container.state == "created" || !data.iter().any(|it| it.is_written_by(&container)) {
                continue;
            }
            let state = self.inspect(&container.id).await?;
            let state = state.and_then(|it| it.state).unwrap_or_default();
            if state.running || state.restarting {
                return Err(has_run(name_of(&container)));
            }
            starts.insert(container.id, state.started_at);
        }
        Ok(Starts(starts, time))
    }

    /// Fails if a container may have written to the data since then.
    pub(super) async fn confirm_no_writer(&self, data: &[&Data], before: &Starts) -> Result<()> {
        let now = self.starts(data).await?;
        if let Some((id, _)) = now.0.iter().find(|it| before.0.get(it.0) != Some(it.1)) {
            return Err(has_run(&format!("{id:.12}")));
        }
        // Only its event tells of one that is gone, as after `compose run --rm`.
        let filters = r#"{"type":{"container":true},"event":{"start":true}}"#;
        for event in survey::events(&self.daemon, &before.1, filters).await? {
            let attributes = &event.actor.attributes;
            if labels::get(attributes, labels::PROJECT) == self.project.name {
                return Err(has_run(labels::get(attributes, "name")));
            }
        }
        Ok(())
    }
}

fn has_run(container: &str) -> Error {
    Error::Failed(format!(
        "container {container} ran during the copy, and may have changed the data"
    ))
}
