//! The API's unix sockets outlive the daemon. A container that has one bound in (Traefik, Portainer) holds the file's inode, and
//! would never reach a new socket at the same path. So the supervisor keeps them, and the next daemon goes on with them.

use crate::config::Config;
use crate::socket;
use engine::{Engine, MountKind};
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tokio::net::UnixListener;

/// File in the exec root with the names of the sockets that the supervisor keeps, one on each line. It tells them from another
/// program's without a connection to the supervisor, which would count as the daemon's return although its start may still fail.
const LIST: &str = "api-sockets";

/// The sockets of `-H unix://`.
pub(crate) struct ApiSockets<'a> {
    config: &'a Config,
    /// For each of the configured paths; none where the supervisor has the socket.
    claimed: Vec<Option<UnixListener>>,
    /// Those that are served, with their names at the supervisor.
    served: Vec<(&'a PathBuf, String)>,
}

impl<'a> ApiSockets<'a> {
    /// Listens where the supervisor does not. Fails where another process does.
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

    /// Takes over those that the supervisor has, and has it keep all.
    pub(crate) async fn open(&mut self, engine: &Engine) -> anyhow::Result<Vec<UnixListener>> {
        let (config, group) = (self.config, self.config.group.as_deref());
        let mut kept = engine.kept_listeners().await?;
        let (mut listeners, mut copies) = (Vec::new(), BTreeMap::new());
        for (path, claimed) in config.sockets.iter().zip(std::mem::take(&mut self.claimed)) {
            let listener = match (claimed, name(config, path).and_then(|it| kept.remove(&it))) {
                (Some(listener), _) => listener,
                (None, Some(socket)) => socket::resume(socket, path, group)?,
                // That supervisor has ended.
                (None, None) => socket::listen(path, group)?,
            };
            if let Some(name) = name(config, path) {
                copies.insert(name.clone(), listener.as_fd().try_clone_to_owned()?);
                self.served.push((path, name));
            }
            listeners.push(listener);
        }
        // The list first: a socket that is kept but not listed would keep the next daemon from starting.
        let keep = async {
            let list: String = copies.keys().flat_map(|name| [name, "\n"]).collect();
            let (path, new) = (
                config.exec_root.join(LIST),
                config.exec_root.join(format!("{LIST}.new")),
            );
            std::fs::write(&new, list).and_then(|()| std::fs::rename(&new, path))?;
            anyhow::Ok(engine.keep_listeners(copies).await?)
        };
        if let Err(error) = keep.await {
            tracing::warn!(%error, "containers that have the API's socket lose it when this daemon ends");
        }
        Ok(listeners)
    }

    /// Removes the sockets that no container needs.
    pub(crate) async fn close(self, engine: &Engine) {
        for (path, own) in &self.served {
            // Somebody may have replaced or removed it.
            if name(self.config, path).as_ref() == Some(own) && !is_bound_in(engine, path) {
                let _ = std::fs::remove_file(path);
                engine.forget_listener(own).await;
            }
        }
    }
}

/// Names the file that is at `path` now. With the data root, whose lock this daemon holds: no other daemon serves a socket of
/// this name.
fn name(config: &Config, path: &Path) -> Option<String> {
    let (root, file) = (identity(&config.data_root)?, identity(path)?);
    Some(format!("{}:{} {}:{}", root.0, root.1, file.0, file.1))
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
}

/// Whether a running container has a bind mount of this socket. Sources that are not named like a socket are not looked at:
/// they may be on a share that does not answer.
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
