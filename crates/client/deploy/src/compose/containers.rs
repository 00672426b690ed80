//! Operations on one container, including its hooks and files.

use super::Grace;
use super::context::{ProjectContext, ignore_not_found};
use crate::project::invalid;
use api_types::container::{CreateRequest, CreateResponse};
use client::{Error, Query, Result};
use commands::container::exec::{ExecFlags, exec};
use commands::container::flags::EnvFlags;
use commands::container::{Output, Waiting, given, on, path};
use compose::containers::{Existing, File, Peer, Peers, Template, variables};
use compose::{Hook, Service};
use http::Method;
use std::io::{self, Cursor};
use std::path::Path;

pub(super) const CONTAINER: &str = "Container";
/// The number of log lines shown when a container fails. The reason is usually at the end.
const LAST_LINES: &str = "20";

impl ProjectContext {
    /// Sends a POST without a body. An error names the container, since many requests run concurrently.
    pub(super) async fn post_action(
        &self,
        peer: &Peer,
        verb: &str,
        query: Query<'_>,
    ) -> Result<()> {
        let done = self
            .limited(self.client.post_action(&path(&peer.id, verb)?, query))
            .await;
        done.map_err(about(&peer.name))
    }

    pub(super) fn platform<'a>(&'a self, service: &'a Service) -> Option<&'a str> {
        let default = self.project.environment.get("DOCKER_DEFAULT_PLATFORM");
        [&service.platform]
            .into_iter()
            .chain(default)
            .map(String::as_str)
            .find(|it| !it.is_empty())
    }

    /// Creates a container with its secrets and configs, and removes it again if they cannot be copied.
    pub(super) async fn create(
        &self,
        template: &Template,
        name: &str,
        request: &CreateRequest,
    ) -> Result<Peer> {
        let peer = self
            .create_bare(name, self.platform(&template.service), request)
            .await?;
        for file in &template.files {
            if let Err(err) = self.limited(self.put(&peer, request, file)).await {
                self.delete(&peer, true).await?;
                return Err(about(&format!("{} of {name}", file.key))(err));
            }
        }
        Ok(peer)
    }

    async fn create_bare(
        &self,
        name: &str,
        platform: Option<&str>,
        request: &CreateRequest,
    ) -> Result<Peer> {
        let query = given([("name", Some(name)), ("platform", platform)]);
        let made = self
            .limited(
                self.client
                    .post_json("/containers/create", &query, Some(request)),
            )
            .await;
        let made: CreateResponse = made.map_err(about(name))?;
        for warning in &made.warnings {
            self.progress.warn(format!("{name}: {warning}"));
        }
        Ok(Peer {
            id: made.id,
            name: name.to_owned(),
        })
    }

    async fn put(&self, peer: &Peer, request: &CreateRequest, file: &File) -> Result<()> {
        let mounts = request
            .host_config
            .mounts
            .iter()
            .map(|it| it.target.as_str());
        let (directory, name) = within_mount(mounts, Path::new(&file.target));
        let tar = pack(file, name).map_err(Error::file(format!("cannot write {}", file.target)))?;
        let query = [("path", directory), ("noOverwriteDirNonDir", "1")];
        let archive = path(&peer.id, "/archive")?;
        self.client
            .send_archive(Method::PUT, &archive, &query, Cursor::new(tar))
            .await
            .map(drop)
    }

    pub(super) async fn start(&self, service: &str, peer: &Peer) -> Result<()> {
        let work = async {
            self.post_action(peer, "/start", &[]).await?;
            self.hooks(service, peer, "post_start", |it| &it.post_start)
                .await
        };
        self.progress
            .during(CONTAINER, &peer.name, ["Starting", "Started"], work)
            .await
    }

    pub(super) async fn stop(&self, container: &Existing, grace: Grace) -> Result<()> {
        if !container.is_up() {
            return Ok(());
        }
        let work = async { ignore_not_found(self.end(container, "/stop", grace).await).map(drop) };
        self.progress
            .during(CONTAINER, container.name(), ["Stopping", "Stopped"], work)
            .await
    }

    pub(super) async fn restart(&self, container: &Existing, grace: Grace) -> Result<()> {
        let work = async {
            self.end(container, "/restart", grace).await?;
            self.hooks(container.service(), &container.peer(), "post_start", |it| {
                &it.post_start
            })
            .await
        };
        self.progress
            .during(CONTAINER, container.name(), ["Restarting", "Started"], work)
            .await
    }

    async fn end(&self, container: &Existing, verb: &str, grace: Grace) -> Result<()> {
        let peer = container.peer();
        self.stopped.borrow_mut().insert(peer.id.clone());
        // A failing hook must not prevent the container from stopping.
        if container.summary.state == "running"
            && container.is_replica()
            && let Err(err) = self
                .hooks(container.service(), &peer, "pre_stop", |it| &it.pre_stop)
                .await
        {
            self.progress.warn(err);
        }
        let seconds = grace.timeout.map(|it| it.to_string());
        self.post_action(&peer, verb, &given([("t", seconds.as_deref())]))
            .await
    }

    /// Stops and removes a container.
    pub(super) async fn remove(
        &self,
        container: &Existing,
        grace: Grace,
        volumes: bool,
    ) -> Result<()> {
        self.stop(container, grace).await?;
        let peer = container.peer();
        let work = self.delete(&peer, volumes);
        self.progress
            .during(CONTAINER, container.name(), ["Removing", "Removed"], work)
            .await
    }

    pub(super) async fn delete(&self, peer: &Peer, volumes: bool) -> Result<()> {
        let query = given([("force", on(true)), ("v", on(volumes))]);
        match self
            .limited(self.client.delete(&path(&peer.id, "")?, &query))
            .await
        {
            // The container was auto-removed, or its removal is in progress.
            Ok(_)
            | Err(Error::Api {
                status: 404 | 409, ..
            }) => Ok(()),
            Err(err) => Err(about(&peer.name)(err)),
        }
    }

    pub(super) async fn hooks(
        &self,
        service: &str,
        peer: &Peer,
        kind: &str,
        which: fn(&Service) -> &[Hook],
    ) -> Result<()> {
        let service = self
            .project
            .services
            .get(service)
            .or(self.project.disabled.get(service));
        for hook in service.map(which).unwrap_or_default() {
            self.hook(peer, kind, hook).await?;
        }
        Ok(())
    }

    pub(super) async fn hook(&self, peer: &Peer, kind: &str, hook: &Hook) -> Result<()> {
        let Hook {
            command,
            user,
            privileged,
            working_dir,
            environment,
        } = hook.clone();
        let flags = ExecFlags {
            user: Some(user),
            workdir: Some(working_dir),
            privileged,
            env: EnvFlags {
                env: variables(&environment),
                env_file: Vec::new(),
            },
            ..ExecFlags::default()
        };
        let what = format!("{kind} of {}", peer.name);
        match exec(
            &self.client,
            &mut self.progress.console(false),
            &peer.id,
            &flags,
            &command,
        )
        .await
        {
            Ok(0) => Ok(()),
            Ok(code) => Err(Error::Failed(format!("{what} exited with status {code}"))),
            Err(err) => Err(about(&what)(err)),
        }
    }

    /// Runs a service's per-replica `pre_start` hooks, and with `is_first` also the other ones.
    pub(super) async fn prepare(
        &self,
        service: &str,
        peer: &Peer,
        is_first: bool,
        peers: &Peers,
    ) -> Result<()> {
        let all = self
            .project
            .service(service)
            .map_err(invalid)?
            .pre_start
            .iter()
            .enumerate();
        for (index, init) in all.filter(|(_, it)| is_first || it.per_replica) {
            let request = init
                .request(&self.project, service, &peer.id, peers)
                .map_err(invalid)?;
            let name = format!("{}-pre-start-{index}", peer.name);
            let work = async {
                let made = self.create_bare(&name, None, &request).await?;
                let code = self.run_to_end(&made).await;
                self.delete(&made, true).await?;
                match code? {
                    0 => Ok(()),
                    code => Err(Error::Failed(format!(
                        "service {service:?} pre_start[{index}] exited with code {code}"
                    ))),
                }
            };
            self.progress
                .during(CONTAINER, &name, ["Running", "Exited"], work)
                .await?;
        }
        Ok(())
    }

    async fn run_to_end(&self, peer: &Peer) -> Result<i32> {
        let waiting = Waiting::begin(&self.client, &peer.id, "next-exit").await?;
        self.post_action(peer, "/start", &[]).await?;
        let code = self.with_deadline(waiting.code()).await?;
        if code != 0 {
            self.show_log_tail(peer, false).await;
        }
        Ok(code)
    }

    /// Prints the last log lines of a container that is about to be removed. A missing log is ignored.
    pub(super) async fn show_log_tail(&self, peer: &Peer, tty: bool) {
        let query = [("stdout", "1"), ("stderr", "1"), ("tail", LAST_LINES)];
        if let Ok(logs) = path(&peer.id, "/logs")
            && let Ok(bytes) = self.client.get_bytes(&logs, &query).await
        {
            let _ = Output::new(tty).write(&mut self.progress.console(false), &bytes);
        }
    }
}

/// Splits a target into the mount to copy into and the path within it, since the root may be read-only where a mount is
/// not.
pub(super) fn within_mount<'a, 'b>(
    mounts: impl Iterator<Item = &'a str>,
    target: &'b Path,
) -> (&'a str, &'b Path) {
    let above = mounts
        .chain(["/"])
        .filter(|mount| Path::new(mount) != target);
    let above = above.filter_map(|mount| Some((mount, target.strip_prefix(mount).ok()?)));
    above
        .max_by_key(|(mount, _)| mount.len())
        .unwrap_or(("/", target))
}

fn pack(file: &File, name: &Path) -> io::Result<Vec<u8>> {
    let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(file.content.len() as u64);
    header.set_mode(file.mode);
    header.set_uid(file.uid.into());
    header.set_gid(file.gid.into());
    header.set_mtime(api_types::Timestamp::now().unix_seconds().unsigned_abs());
    tar.append_data(&mut header, name, file.content.as_slice())?;
    tar.into_inner()
}

pub(super) fn about(name: &str) -> impl FnOnce(Error) -> Error {
    move |err| match err {
        Error::Api {
            status,
            code,
            message,
        } if !message.contains(name) => Error::Api {
            status,
            code,
            message: format!("{name}: {message}"),
        },
        err => err,
    }
}
