//! `RUN --mount`: prepares each kind of mount, with data from the client or from disk.

use dockerfile::{Access, Mount};
use engine::step::{HostMount, Step, Tree};
use engine::{InjectedFile, InjectedVariable, MountConfig, MountKind};

use super::caches::{CacheRequest, Lease};
use super::ssh::AgentSocket;
use super::{Job, Runner};
use crate::error::{Error, Result};

/// The maximum size of a secret in bytes, as in Docker.
const MAX_SECRET: usize = 500 << 10;
/// The owner and mode of a heredoc that is executed.
const SCRIPT: Access = Access {
    uid: 0,
    gid: 0,
    mode: 0o755,
};

/// Resources that must stay alive while a step runs.
pub(super) struct MountGuards {
    _agents: Vec<AgentSocket>,
    _caches: Vec<Lease>,
}

impl Runner {
    /// Adds the job's mounts to the step. Waits for locked caches.
    pub(super) async fn mount(&self, job: &Job<'_>, step: &mut Step) -> Result<MountGuards> {
        let (mut agents, mut requests, mut cache_targets) = (Vec::new(), Vec::new(), Vec::new());
        for (number, mount) in job.op.mounts.iter().enumerate() {
            let from = job
                .sources
                .get(number)
                .cloned()
                .flatten()
                .unwrap_or_default();
            match mount.clone() {
                Mount::Bind {
                    target,
                    source,
                    read_only,
                    ..
                } => {
                    step.trees.push(Tree {
                        from,
                        source,
                        target: target.into(),
                        read_only,
                    });
                }
                Mount::Cache {
                    target,
                    id,
                    sharing,
                    source,
                    read_only,
                    access,
                    ..
                } => {
                    requests.push(CacheRequest {
                        id: match job.deployer_stack {
                            Some(stack) => format!("deployers of {stack}: {id}"),
                            None => id,
                        },
                        sharing,
                        from,
                        source,
                        access,
                    });
                    cache_targets.push((target, read_only));
                }
                Mount::Tmpfs { target, size } => step.config.mounts.push(tmpfs(target, size)),
                Mount::Script { target, text } => {
                    step.injected
                        .files
                        .push(file(target, SCRIPT, text.as_bytes()))
                }
                Mount::Secret {
                    id,
                    target,
                    env,
                    required,
                    access,
                } => {
                    if let Some(data) = secret(job, &id, required).await? {
                        step.injected
                            .files
                            .extend(target.map(|target| file(target, access, &data)));
                        step.injected
                            .env
                            .extend(env.map(|name| variable(&id, name, data)).transpose()?);
                    }
                }
                Mount::Ssh {
                    id,
                    target,
                    required,
                    access,
                } => {
                    if let Some(agent) =
                        AgentSocket::listen(&self.sockets, job.session, id, required, access)
                            .await?
                    {
                        step.lent.push(HostMount {
                            source: agent.path.clone(),
                            target: target.into(),
                            read_only: false,
                        });
                        agents.push(agent);
                    }
                }
            }
        }
        let caches = self.caches.lease(requests, job.vertex).await?;
        for (lease, (target, read_only)) in caches.iter().zip(cache_targets) {
            step.lent.push(HostMount {
                source: lease.path(),
                target: target.into(),
                read_only,
            });
        }
        Ok(MountGuards {
            _agents: agents,
            _caches: caches,
        })
    }
}

async fn secret(job: &Job<'_>, id: &str, required: bool) -> Result<Option<Vec<u8>>> {
    let data = job.session.secret(id).await;
    match data.map_err(Error::because(format!("cannot get the secret {id}")))? {
        None if required => Err(Error::not_found(format!(
            "secret {id}: not found: build with --secret id={id},src=FILE"
        ))),
        Some(data) if data.len() > MAX_SECRET => Err(Error::invalid(format!(
            "secret {id} too big. max size {}KiB",
            MAX_SECRET >> 10
        ))),
        data => Ok(data),
    }
}

fn variable(id: &str, name: String, data: Vec<u8>) -> Result<InjectedVariable> {
    match String::from_utf8(data) {
        Ok(value) if !value.contains('\0') => Ok(InjectedVariable { name, value }),
        _ => Err(Error::invalid(format!(
            "the secret {id} is not valid UTF-8 text, so it cannot be used as the variable {name}: mount it as a file"
        ))),
    }
}

fn file(target: String, Access { uid, gid, mode }: Access, data: &[u8]) -> InjectedFile {
    InjectedFile {
        target: target.into(),
        uid,
        gid,
        mode,
        data: data.into(),
    }
}

fn tmpfs(target: String, size: Option<u64>) -> MountConfig {
    MountConfig {
        target: target.into(),
        read_only: false,
        // Compilers execute files that they write there.
        kind: MountKind::Tmpfs {
            size: size.filter(|bytes| *bytes > 0),
            mode: None,
            options: vec!["exec".into()],
        },
        origin: Default::default(),
    }
}

/// Sets the owner and mode of a path that the builder has created.
pub(super) fn grant(path: &std::path::Path, access: Access) -> std::io::Result<()> {
    std::os::unix::fs::chown(path, Some(access.uid), Some(access.gid))?;
    Ok(rustix::fs::chmod(
        path,
        rustix::fs::Mode::from_raw_mode(access.mode),
    )?)
}
