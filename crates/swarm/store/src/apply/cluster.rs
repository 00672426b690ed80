//! Changes of the cluster object.

use super::Run;
use crate::guard::{ensure, exists, tokens_are_valid, version};
use crate::since;
use model::{Change, Cluster, Refusal};

impl crate::Store {
    /// The swarm's stage of encryption.
    pub fn encryption(&self) -> model::encryption::Encryption {
        self.cluster().map(|it| it.encryption).unwrap_or_default()
    }

    /// Whether the swarm is a [closed](model::closed) clone.
    pub fn is_closed(&self) -> bool {
        self.cluster().is_some_and(|it| it.routing.suspended)
    }
}

impl Run<'_> {
    pub(super) fn change_cluster(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateCluster(cluster) => {
                if let Some(old) = self.tables.cluster() {
                    return Err(exists("cluster", old.id.as_str()));
                }
                let mut new = Cluster::clone(cluster);
                new.meta = self.new_meta();
                self.put(new);
            }
            Change::UpdateCluster {
                if_version,
                spec,
                worker_token,
                manager_token,
            } => {
                let old = self.tables.known_cluster()?;
                version(old.meta.version, *if_version)?;
                let mut new = Cluster::clone(&old);
                new.spec = spec.clone();
                if let Some(token) = worker_token {
                    new.worker_token = token.clone();
                }
                if let Some(token) = manager_token {
                    new.manager_token = token.clone();
                }
                self.write_spec(&mut new.meta);
                self.put(new);
                if !spec.volume_claims {
                    self.remove_all_claims()?;
                }
            }
            Change::SetEncryption(stage) => {
                let mut new = Cluster::clone(&*self.tables.known_cluster()?);
                ensure(
                    new.encryption.next(new.spec.encrypt) == Some(*stage),
                    "the encryption has changed meanwhile",
                )?;
                new.encryption = *stage;
                self.put(new);
            }
            Change::SetUsers { if_version, users } => {
                let old = self.tables.known_cluster()?;
                version(old.meta.version, *if_version)?;
                let mut new = Cluster::clone(&old);
                new.users = super::disposable::replaced(&old.users, users);
                self.write_spec(&mut new.meta);
                self.put(new);
            }
            Change::SetTrust { trust, ca, secrets } => {
                let mut new = Cluster::clone(&*self.tables.known_cluster()?);
                version(new.trust.serial + 1, trust.serial)?;
                new.trust.clone_from(trust);
                if let Some(ca) = ca {
                    new.ca = ca.clone();
                    // A restored cluster came from a backup, even if that does not record itself.
                    let backups = &mut new.backups;
                    let has_backup = backups.last_good.is_some() || backups.recovery.is_some();
                    backups.predates_root = has_backup && self.format >= since::OUTDATED_BACKUPS;
                }
                if let Some(secrets) = secrets {
                    version(new.meta.version, secrets.if_version)?;
                    tokens_are_valid(&secrets.labelled)?;
                    new.worker_token = secrets.worker.clone();
                    new.manager_token = secrets.manager.clone();
                    new.tokens.clone_from(&secrets.labelled);
                    self.write_spec(&mut new.meta);
                }
                self.put(new);
            }
            Change::SetTokens { if_version, tokens } => {
                let old = self.tables.known_cluster()?;
                version(old.meta.version, *if_version)?;
                tokens_are_valid(tokens)?;
                let mut new = Cluster::clone(&old);
                new.tokens = tokens.clone();
                self.write_spec(&mut new.meta);
                self.put(new);
            }
            _ => unreachable!("Run::one sends only changes of the cluster"),
        }
        Ok(())
    }
}
