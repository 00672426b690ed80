//! `swarm create --restore`: `swarm restore --hosts-lost` on the first host, in two parts, between which the others join.

use super::earlier::{self, failed};
use crate::swarm::backup::restore::{RestoreArgs, send};
use crate::swarm::backup::{describe, keys, volumes};
use crate::swarm::{DEFAULT_LISTEN_ADDRESS, unless_interrupted};
use api_types::Timestamp;
use api_types::backup::Restored;
use api_types::swarm::Node;
use api_types::volume_backup::Target;
use backup::{Archive, BackupFile, Header};
use client::{BoxedFuture, Client, Error, Result};
use console::machines::HostFiles;
use console::session::{Session, object};
use std::path::Path;

/// The saved state of a lost swarm, decrypted.
pub struct Restore {
    header: Header,
    archive: Vec<u8>,
    /// Where it was found, without the passphrase.
    target: Target,
}

impl Restore {
    /// Opens the newest of `states`.
    pub(super) async fn open(
        session: &mut Session,
        target: &Target,
        states: &[BackupFile],
        first_host: &dyn HostFiles,
    ) -> Result<Restore> {
        let chosen = backup::choose(states, Timestamp::now().unix_seconds(), None);
        let chosen = chosen.map_err(|why| {
            failed(format!(
                "{why}\nOnly 'starling swarm restore --hosts-lost' takes a file."
            ))
        })?;
        let chosen = chosen.ok_or_else(|| {
            failed(format!(
                "{} has no backup of a swarm's state: name the folder that the lost swarm used",
                target.destination
            ))
        })?;
        let path = earlier::path(target, &chosen.name);
        if let Some(future) = chosen.future {
            return Err(failed(format!(
                "{future} is dated in the future, so it is not clear whether {path} is the newest state: check this computer's clock, or name one of them to 'starling swarm restore --hosts-lost'"
            )));
        }
        session.console.line(format!("Using {path}"))?;
        let file = earlier::read(target, &chosen.name, first_host).await?;
        let archive = keys::open_state(Path::new(&path), file, target.passphrase.0.clone()).await?;
        let decoded = Archive::decode(&archive);
        let header = decoded
            .map_err(|why| failed(format!("cannot use {path}: {why}")))?
            .header;
        let target = Target {
            passphrase: Default::default(),
            ..target.clone()
        };
        Ok(Restore {
            header,
            archive,
            target,
        })
    }

    async fn send(&self, client: &Client, args: RestoreArgs) -> Result<Restored> {
        let (archive, target) = (self.archive.clone(), self.target.clone());
        send(client, &args, archive, Some(target)).await
    }

    /// Asks a manager that has restored the swarm what is left to do.
    async fn ask_again(&self, client: &Client, dry_run: bool) -> Result<Restored> {
        let args = RestoreArgs::of_lost_hosts(DEFAULT_LISTEN_ADDRESS, None, dry_run);
        self.send(client, args).await
    }

    /// Fails unless this manager's swarm, `own`, has come from these backups.
    pub(super) async fn ensure_continues(&self, manager: &Client, own: &str) -> Result<()> {
        if own != self.header.cluster_id {
            return Err(failed(format!(
                "the first host manages the swarm {own}, and the backups are of {}: name other hosts. Or, if that swarm has nothing that you need, run 'starling swarm leave --force' on each of its hosts",
                self.header.cluster_id
            )));
        }
        match self.ask_again(manager, true).await {
            Err(Error::Api { status: 503, .. }) => Err(failed(
                "the swarm of these backups runs on the first host, and was not lost: leave out --restore",
            )),
            other => other.map(drop),
        }
    }

    /// Makes the daemon of `client` the swarm's only manager, unless an earlier run has. Tasks wait for their volumes.
    pub fn begin<'a>(
        &'a self,
        session: &'a mut Session,
        client: Client,
        listen_addr: &'a str,
        advertise_addr: Option<String>,
    ) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            session
                .console
                .line("Restoring the swarm and its pinned images...")?;
            let sent = self.send(
                &client,
                RestoreArgs::of_lost_hosts(listen_addr, advertise_addr, false),
            );
            let restored = unless_interrupted(sent, "restoring").await?;
            let mut lines = [describe(&self.header)].into_iter().chain(restored.notes);
            lines.try_for_each(|line| session.console.line(line))
        })
    }

    /// Restores the volumes onto the session's manager, and then removes the lost nodes. If a volume is missing, they stay,
    /// because its host may still return with it.
    pub fn finish<'a>(&'a self, session: &'a mut Session) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            let restored = self.ask_again(&session.client, false).await?;
            volumes::show(session, &restored, false)?;
            volumes::restore(session, &restored).await?;
            let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
            for node in lost(&nodes) {
                let path = object("/nodes", &node.id, "")?;
                session.client.delete(&path, &[("force", "1")]).await?;
                let name = &node.description.hostname;
                (session.console)
                    .line(format!("The lost node {name} ({}) is removed.", node.id))?;
            }
            Ok(())
        })
    }
}

/// The nodes that came with the backup, and have not returned. All managers have joined since.
fn lost(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    let managers = nodes.iter().filter(|it| it.manager_status.is_some());
    let restored_at = managers.map(|it| it.created_at).min();
    (nodes.iter()).filter(move |it| it.status.state == "down" && Some(it.created_at) < restored_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    #[test]
    fn only_nodes_from_before_the_restore_that_are_down_are_lost() {
        let nodes = [
            ("lost", 1, "down", Value::Null),
            ("returned", 1, "ready", Value::Null),
            ("first", 2, "down", json!({})),
            ("new", 3, "down", Value::Null),
            ("third", 4, "ready", json!({})),
        ];
        let nodes = nodes.map(|(id, day, state, manager)| {
            let at = format!("2026-01-0{day}T00:00:00Z");
            let node = json!({"ID": id, "CreatedAt": at, "Status": {"State": state}, "ManagerStatus": manager});
            from_value::<Node>(node).unwrap()
        });
        assert_eq!(Vec::from_iter(lost(&nodes).map(|it| &it.id)), ["lost"]);
    }
}
