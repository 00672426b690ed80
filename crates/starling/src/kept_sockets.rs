//! Keeps the API's Unix sockets alive across daemon restarts. A container that bind-mounts one (Traefik, Portainer)
//! holds the file's inode, and would never reach a new socket at the same path. So the supervisor keeps the sockets,
//! and the next daemon takes them over.

use crate::config::Config;
use crate::socket;
use engine::{Engine, MountKind};
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tokio::net::UnixListener;

/// A file in the exec root that lists the supervisor's sockets, one per line. It distinguishes them from another
/// process's sockets without connecting to the supervisor, which would count as the daemon's return even though its
/// start may still fail.
const LIST: &str = "api-sockets";

/// The sockets of `-H unix://`.
pub(crate) struct ApiSockets<'a> {
    config: &'a Config,
    /// One listener per configured path; `None` if the supervisor has the socket.
    claimed: Vec<Option<UnixListener>>,
    /// The served sockets, with the names under which the supervisor keeps them.
    served: Vec<(PathBuf, String)>,
}

impl<'a> ApiSockets<'a> {
    /// Listens on the paths that the supervisor does not hold. Fails if another process listens on one.
    pub(crate) fn claim(config: &'a Config) -> anyhow::Result<ApiSockets<'a>> {
        let list = std::fs::read_to_string(config.exec_root.join(LIST)).unwrap_or_default();
        let claim = |path: &PathBuf| match name(config, path) {
            Some(name) if list.lines().any(|line| line == name) => Ok(None),
            _ => socket::listen(path, config.group.as_deref()).map(Some),
        };
        Ok(ApiSockets {
            config,
            claimed: config.sockets.iter().map(claim).collect::<Result<_, _>>()?,
            served: Vec::new(),
        })
    }

    /// Takes over the supervisor's sockets, and has the supervisor keep all sockets. Returns the configured
    /// sockets, and the monitor socket unless it cannot be created.
    pub(crate) async fn open(
        &mut self,
        engine: &Engine,
    ) -> anyhow::Result<(Vec<UnixListener>, Option<UnixListener>)> {
        let (config, group) = (self.config, self.config.group.as_deref());
        let mut kept = engine.kept_listeners().await?;
        let (mut listeners, mut copies) = (Vec::new(), BTreeMap::new());
        for (path, claimed) in config.sockets.iter().zip(std::mem::take(&mut self.claimed)) {
            let listener = match (claimed, name(config, path).and_then(|it| kept.remove(&it))) {
                (Some(listener), _) => listener,
                (None, Some(socket)) => socket::resume(socket, path, group)?,
                // The supervisor that had the socket has exited.
                (None, None) => socket::listen(path, group)?,
            };
            if let Some(name) = name(config, path) {
                copies.insert(name.clone(), listener.as_fd().try_clone_to_owned()?);
                self.served.push((path.clone(), name));
            }
            listeners.push(listener);
        }
        let path = node::monitor::socket_path(&config.exec_root);
        let monitor = socket::for_tasks(&path, name(config, &path).and_then(|it| kept.remove(&it)))
            .inspect_err(|error| tracing::error!(%error, "cannot create the monitor socket: tasks that ask for it will fail"))
            .ok();
        if let Some((listener, name)) = monitor.as_ref().zip(name(config, &path)) {
            copies.insert(name.clone(), listener.as_fd().try_clone_to_owned()?);
            self.served.push((path, name));
        }
        // Write the list first: a socket that is kept but not listed would keep the next daemon from starting.
        let keep = async {
            let list: String = copies.keys().flat_map(|name| [name, "\n"]).collect();
            disk::replace(&config.exec_root.join(LIST), disk::PUBLIC)
                .durability(disk::Durability::Process)
                .write(list)?;
            anyhow::Ok(engine.keep_listeners(copies).await?)
        };
        if let Err(error) = keep.await {
            tracing::warn!(%error, "containers that mount the API socket will lose it when this daemon stops");
        }
        Ok((listeners, monitor))
    }

    /// Removes the sockets that no container needs.
    pub(crate) async fn close(self, engine: &Engine) {
        for (path, own) in &self.served {
            // Another process may have replaced or removed the file.
            if name(self.config, path).as_ref() == Some(own) && !is_bound_in(engine, path) {
                let _ = std::fs::remove_file(path);
                engine.forget_listener(own).await;
            }
        }
    }
}

/// A name for the file currently at `path`. It includes the data root, whose lock this daemon holds, so no other daemon
/// serves a socket with this name.
fn name(config: &Config, path: &Path) -> Option<String> {
    let (root, file) = (identity(&config.data_root)?, identity(path)?);
    Some(format!("{}:{} {}:{}", root.0, root.1, file.0, file.1))
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
}

/// Whether a running container has a bind mount of this socket. Skips sources that are not named like a socket, because
/// they may be on an unresponsive network share.
fn is_bound_in(engine: &Engine, socket: &Path) -> bool {
    let is_socket = |source: &Path| {
        let may_be = source.file_name() == socket.file_name()
            || source.extension().is_some_and(|it| it == "sock");
        may_be && identity(source) == identity(socket)
    };
    let containers = engine.list();
    let running = containers.iter().filter(|it| it.state.is_up());
    running
        .flat_map(|it| &it.record.config.mounts)
        .any(|mount| matches!(&mount.kind, MountKind::Bind { source, .. } if is_socket(source)))
}
