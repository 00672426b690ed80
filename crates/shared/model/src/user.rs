//! Users: the clients that managers serve over TLS, each with a role.

use crate::Timestamp;
use crate::actor::{Grant, UserRole};
use crate::cluster::RootCa;
use std::collections::BTreeMap;

/// The maximum number of users. Every change writes the whole list, and every request of a user reads it.
pub const MAX_USERS: usize = 500;

/// The users of a cluster. Written by the API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users {
    /// Signs the certificates of users and of the port that they connect to. It is created with the first user, and is
    /// unrelated to the CA of the nodes.
    pub ca: Option<RootCa>,
    /// In the order of their creation.
    pub list: Vec<User>,
    /// The stamp of each [disposable](crate::stack::disposable) stack, by its name. Written by the store, so
    /// `Change::SetUsers` has only those to add.
    pub disposable: BTreeMap<String, String>,
    /// The names of the disposable stacks that were removed, by their stamps. Written by the store.
    pub disposed: BTreeMap<String, String>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The ID, which is all that its certificate names.
    pub id: String,
    /// The name, unique among the users.
    pub name: String,
    /// Its rights.
    pub grant: Grant,
    /// The only certificate that identifies it.
    pub certificate: UserCertificate,
    /// Rises with every change. A client's update is checked against it.
    pub version: u64,
    /// How often it has lost rights. Connections that were admitted at a lower count are closed.
    pub reductions: u64,
    /// When it was created (leader's clock).
    pub created_at: Timestamp,
}

/// What the cluster stores about a user's certificate. It never sees the private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserCertificate {
    /// Identifies the certificate.
    pub fingerprint: Fingerprint,
    /// The end of its validity.
    pub expires_at: Timestamp,
    /// The name or address that the user's context connects to. The managers' certificates include it.
    pub host: String,
}

/// The SHA-256 digest of a certificate's DER encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

/// A change of a user that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserWrite {
    /// The user's name.
    pub name: String,
    /// What happens to it.
    pub action: UserAction,
    /// The existing stacks that the admin has agreed to make disposable.
    pub confirmed: Vec<String>,
}

/// What a [`UserWrite`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserAction {
    /// Creates the user.
    Create {
        /// The ID in its certificate.
        id: String,
        /// Its rights.
        grant: Grant,
        /// Its certificate.
        certificate: UserCertificate,
        /// The CA that signed the certificate. A cluster without one adopts it, and a cluster with another refuses.
        ca: RootCa,
    },
    /// Replaces its rights.
    Update {
        /// The version that the client read.
        version: u64,
        /// The whole new grant.
        grant: Grant,
    },
    /// Replaces its certificate.
    Renew {
        /// The ID in the new certificate.
        id: String,
        /// The new certificate.
        certificate: UserCertificate,
    },
    /// Removes the user.
    Remove,
}

impl Users {
    /// The user of this name.
    pub fn named(&self, name: &str) -> Option<&User> {
        self.list.iter().find(|user| user.name == name)
    }

    /// Whether a user with the mark for disposable stacks covers this name.
    pub fn mark_covers(&self, stack: &str) -> bool {
        self.list.iter().any(|user| user.grant.disposes_of(stack))
    }

    /// The user whose current, unexpired certificate this is.
    pub fn identify(&self, certificate: Fingerprint, now: Timestamp) -> Option<&User> {
        self.list.iter().find(|user| {
            user.certificate.fingerprint == certificate && now < user.certificate.expires_at
        })
    }
}

/// Whether `new` allows everything that `old` does.
pub fn covers(new: &Grant, old: &Grant) -> bool {
    let has_port = |port| new.ports.iter().any(|range| range.contains(&port));
    match (new.role, old.role) {
        (UserRole::Admin, _) | (UserRole::Viewer, UserRole::Monitor) => true,
        (new_role, old_role) => {
            new_role == old_role
                && old
                    .stacks
                    .difference(&new.stacks)
                    .all(|stack| new.has_stack(stack))
                && (new.builds || !old.builds)
                && old.hosts.iter().all(|host| new.has_host(host))
                && old.ports.iter().cloned().flatten().all(has_port)
        }
    }
}
