//! A socket in a step that forwards to the client's SSH agent.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dockerfile::Access;
use tokio::net::UnixListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::error::{Error, Result};
use crate::session::Session;

/// The maximum concurrent connections per step. Further ones wait, so a step cannot exhaust the daemon's descriptors.
const MAX_CONNECTIONS: usize = 64;

/// A socket that forwards to the client's SSH agent. Dropping this removes the socket and closes its connections.
pub(crate) struct AgentSocket {
    pub(crate) path: PathBuf,
    server: JoinHandle<()>,
}

impl AgentSocket {
    /// Returns `None` if the client has no agent `id` and the agent is not required.
    pub(crate) async fn listen(
        directory: &Path,
        session: &Arc<dyn Session>,
        id: String,
        required: bool,
        access: Access,
    ) -> Result<Option<Self>> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let failed =
            || Error::because::<std::io::Error>(format!("cannot forward the SSH agent {id}"));
        match session.has_ssh(&id).await.map_err(failed())? {
            true => {}
            false if required => {
                return Err(Error::not_found(format!(
                    "no SSH key {id:?} forwarded from the client: build with --ssh {id}"
                )));
            }
            false => return Ok(None),
        }
        let name = NEXT.fetch_add(1, Ordering::Relaxed).to_string();
        // Bind through /proc/self/fd, because the full path may be too long for `sun_path`.
        let listener = File::open(directory)
            .and_then(|open| UnixListener::bind(rooted::proc_path(&open, name.as_bytes())));
        let agent = Self {
            server: isolation::plain::spawn(serve(
                listener.map_err(failed())?,
                Arc::clone(session),
                id.clone(),
            )),
            path: directory.join(name),
        };
        super::mounts::grant(&agent.path, access).map_err(failed())?;
        Ok(Some(agent))
    }
}

impl Drop for AgentSocket {
    fn drop(&mut self) {
        self.server.abort();
        // If this fails, the daemon removes the socket at its next start.
        let _ = fs::remove_file(&self.path);
    }
}

async fn serve(listener: UnixListener, session: Arc<dyn Session>, id: String) {
    let mut connections = JoinSet::new();
    while let Ok((connection, _)) = listener.accept().await {
        let (session, id) = (Arc::clone(&session), id.clone());
        connections.spawn(isolation::plain::boxed(async move {
            if let Err(error) = session.forward_ssh(&id, connection).await {
                tracing::debug!(%error, "a connection to a client's SSH agent broke");
            }
        }));
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
    }
}
