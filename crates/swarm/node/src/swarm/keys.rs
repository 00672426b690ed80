//! How a manager's keys are stored under autolock.
//!
//! A random storage key wraps the TLS key and the Raft key. The file `lock` holds the storage key, wrapped by the unlock
//! key, so a rotation replaces one file. That file is written before the others are wrapped and removed after they are
//! unwrapped, so the keys can be read after a crash at any point.

use super::SwarmError;
use super::state::{Paths, remove_dir};
use model::{Cluster, NodeId, Role};
use pki::{CertificateAuthority, Credentials, Identity, IdentityError, Issued, WrappingKey};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

/// The storage key, in memory, while the file `lock` exists and has been opened. The mutex is held while the TLS key is
/// written, so that a renewal cannot store it in the form that autolock has just left.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys(Arc<Mutex<Option<Opened>>>);

#[derive(Debug)]
struct Opened {
    storage: WrappingKey,
    /// Of the unlock key.
    fingerprint: String,
    /// The digest of the TLS key that was on the disk unwrapped before, or `-`. Such a key is replaced.
    exposed: String,
}

/// The content of the file `lock`, one part on each line.
pub(super) struct LockFile {
    /// Of the unlock key that opens it.
    pub(super) fingerprint: String,
    exposed: String,
    wrapped: String,
}

impl Paths {
    pub(super) fn lock_file(&self) -> PathBuf {
        self.dir.join("lock")
    }

    fn opened(&self) -> MutexGuard<'_, Option<Opened>> {
        isolation::lock(&self.keys.0)
    }

    /// The fingerprint of the unlock key that this running manager will need, if any.
    pub(super) fn fingerprint(&self) -> Option<String> {
        self.opened().as_ref().map(|it| it.fingerprint.clone())
    }

    /// The key that wraps the Raft key, if any.
    pub(super) fn raft_wrapping(&self) -> Option<consensus::WrappingKey> {
        let opened = self.opened();
        opened
            .as_ref()
            .map(|it| consensus::WrappingKey(it.storage.0))
    }

    pub(super) fn load_identity(&self) -> Result<Option<Identity>, IdentityError> {
        let opened = self.opened();
        Identity::load_with(&self.certificates(), opened.as_ref().map(|it| &it.storage))
    }

    /// Stores this node's identity. The key of a worker is never wrapped.
    pub(super) fn store_identity(&self, identity: &Identity) -> Result<(), IdentityError> {
        let opened = self.opened();
        let wrapping = opened.as_ref().filter(|_| identity.role() == Role::Manager);
        identity.store_with(&self.certificates(), wrapping.map(|it| &it.storage))
    }

    /// Stores the TLS key of a running manager wrapped. It is read under the mutex, so it cannot undo a renewal.
    pub(super) fn wrap_identity(&self, credentials: &Credentials) -> Result<(), SwarmError> {
        let opened = self.opened();
        let wrapping = opened.as_ref().map(|it| &it.storage);
        let stored = credentials
            .get()
            .identity
            .store_with(&self.certificates(), wrapping);
        stored.map_err(SwarmError::refused)
    }

    /// Whether this identity's key is wrapped, but was not always.
    pub(super) fn was_exposed(&self, identity: &Identity) -> bool {
        let opened = self.opened();
        opened
            .as_ref()
            .is_some_and(|it| it.exposed == identity.key_digest())
    }

    /// The file `lock`, if this node cannot start before it is opened.
    pub(super) fn closed_lock(&self) -> Result<Option<LockFile>, SwarmError> {
        if self.opened().is_some() {
            return Ok(None);
        }
        let path = self.lock_file();
        let unreadable = |why: &dyn std::fmt::Display| {
            SwarmError::Refused(format!("cannot read {}: {why}", path.display()))
        };
        let Some(text) = disk::read_if_exists(&path).map_err(|e| unreadable(&e))? else {
            return Ok(None);
        };
        if matches!(self.load_identity(), Ok(Some(own)) if own.role() == Role::Worker) {
            // A promotion or a demotion was interrupted.
            return self.remove_lock(None).map(|()| None);
        }
        let [fingerprint, exposed, wrapped] = text.lines().collect::<Vec<_>>()[..] else {
            return Err(unreadable(&"it is damaged"));
        };
        Ok(Some(LockFile {
            fingerprint: fingerprint.into(),
            exposed: exposed.into(),
            wrapped: wrapped.into(),
        }))
    }

    /// Takes the storage key from the file. Returns whether `key` opens it.
    pub(super) fn open_lock(&self, file: &LockFile, key: &WrappingKey) -> bool {
        let storage = key.open(&file.wrapped).and_then(|it| it.try_into().ok());
        let Some(storage) = storage.map(WrappingKey) else {
            return false;
        };
        *self.opened() = Some(Opened {
            storage,
            fingerprint: key.fingerprint(),
            exposed: file.exposed.clone(),
        });
        true
    }

    /// Makes `key` the unlock key of this node. Keys that are stored from now on are wrapped.
    pub(super) fn set_lock(&self, key: &WrappingKey) -> Result<(), SwarmError> {
        let mut opened = self.opened();
        let fingerprint = key.fingerprint();
        let (storage, exposed) = match &*opened {
            Some(it) if it.fingerprint == fingerprint => return Ok(()),
            Some(it) => (it.storage.clone(), it.exposed.clone()),
            None => {
                let plain = Identity::load(&self.certificates()).map_err(SwarmError::refused)?;
                let exposed = plain.map_or_else(|| "-".into(), |it| it.key_digest());
                (WrappingKey::generate(), exposed)
            }
        };
        let text = format!("{fingerprint}\n{exposed}\n{}", key.wrap(&storage.0));
        disk::create_private_dir(&self.dir).map_err(SwarmError::refused)?;
        disk::replace_key(&self.lock_file(), text).map_err(SwarmError::refused)?;
        *opened = Some(Opened {
            storage,
            fingerprint,
            exposed,
        });
        Ok(())
    }

    /// Removes the lock, after it has stored the TLS key of `manager` unwrapped. The Raft key must be unwrapped or gone.
    pub(super) fn remove_lock(&self, manager: Option<&Credentials>) -> Result<(), SwarmError> {
        let mut opened = self.opened();
        if let Some(credentials) = manager {
            let stored = credentials.get().identity.store(&self.certificates());
            stored.map_err(SwarmError::refused)?;
        }
        let path = self.lock_file();
        let removed = match std::fs::remove_file(&path) {
            Ok(()) => true,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => false,
            Err(error) => return Err(SwarmError::refused(error)),
        };
        *opened = None;
        if removed {
            disk::sync_parent(&path).map_err(SwarmError::refused)?;
        }
        self.remove_standby().map_err(SwarmError::refused)
    }

    /// Forgets the storage key and the standby identity, after the node's state was removed.
    pub(super) fn forget_keys(&self) -> std::io::Result<()> {
        *self.opened() = None;
        self.remove_standby()
    }

    fn remove_standby(&self) -> std::io::Result<()> {
        self.standby.as_deref().map_or(Ok(()), remove_dir)
    }

    /// The identity with which this manager runs its tasks while it is locked. A reboot removes it, with the tasks.
    pub(super) fn load_standby(&self) -> Result<Option<Identity>, IdentityError> {
        self.standby.as_deref().map_or(Ok(None), Identity::load)
    }

    pub(super) fn store_standby(&self, identity: &Identity) -> Result<(), SwarmError> {
        let stored = self.standby.as_ref().map(|dir| identity.store(dir));
        stored.unwrap_or(Ok(())).map_err(SwarmError::refused)
    }

    /// Issues and stores the standby identity. It keeps its key, so that a crash leaves a key and a certificate that
    /// match.
    pub(super) fn issue_standby(&self, cluster: &Cluster, node: &NodeId) -> Result<(), SwarmError> {
        let key = match self.load_standby() {
            Ok(Some(known)) => known.key_pem().to_owned(),
            Ok(None) | Err(_) => pki::new_key().map_err(SwarmError::refused)?,
        };
        let ca = CertificateAuthority::load(cluster.signer()).map_err(SwarmError::refused)?;
        let request = pki::signing_request(&key).map_err(SwarmError::refused)?;
        let issued = Issued {
            node,
            role: Role::Worker,
            cluster: &cluster.id,
            validity: cluster.spec.node_cert_expiry,
        };
        let certificate = ca.issue_standby(&request, &issued);
        let certificate = certificate.map_err(SwarmError::refused)?;
        let identity = Identity::new(cluster.roots(), certificate, key);
        self.store_standby(&identity.map_err(SwarmError::refused)?)
    }
}
