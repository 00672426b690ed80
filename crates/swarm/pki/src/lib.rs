//! Identities: the certificate authority, certificates of nodes, join tokens.
//!
//! A node's identity is its key. Its certificate holds the node ID (CN), the role (OU) and the cluster ID (O). A node
//! can get a new certificate at any time by presenting the last one and proving that it has the key.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod credentials;
mod files;
mod identity;
pub mod own_root;
mod proof;
pub mod random;
mod root;
pub mod roots;
pub mod sites;
pub mod tls;
mod token;
pub mod users;
mod wrapping;
mod x509;

pub use credentials::{Credentials, Current};
pub use identity::{Identity, IdentityError};
pub use identity::{new_key, signing_request};
pub use proof::{Proof, approve_key, requested_key};
pub use root::BACKDATE;
pub use root::{CaError, CertificateAuthority, Issued};
pub use token::{InvalidToken, JoinToken};
pub use wrapping::{UNLOCK_KEY_PREFIX, WrappingKey};
pub use x509::{Certificate, NodeCertificate};

use model::Role;

/// The organizational unit of manager certificates, and the TLS server name of every manager.
pub const MANAGER_UNIT: &str = "swarm-manager";
/// Organizational unit of workers' certificates.
pub const WORKER_UNIT: &str = "swarm-worker";
/// The title in a standby certificate, with which a locked manager runs its tasks. It has a worker's rights, and is
/// never exchanged for a manager's certificate.
const STANDBY_TITLE: &str = "standby";
/// Common name of the root certificate.
pub const ROOT_NAME: &str = "swarm-ca";

/// The organizational unit for a role.
pub(crate) fn unit(role: Role) -> &'static str {
    match role {
        Role::Manager => MANAGER_UNIT,
        Role::Worker => WORKER_UNIT,
    }
}

/// The role for an organizational unit.
pub(crate) fn role_of_unit(unit: &str) -> Option<Role> {
    match unit {
        MANAGER_UNIT => Some(Role::Manager),
        WORKER_UNIT => Some(Role::Worker),
        _ => None,
    }
}
