//! This node's identity: its key, its certificate and the cluster's root certificate, on disk and in memory.

use super::wrapping::{self, WrappingKey};
use super::{Certificate, NodeCertificate, files, roots};
use model::{ClusterId, NodeId, Role};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The fraction of its validity after which a certificate is renewed. A range, so that nodes that joined together do
/// not renew together.
const RENEWAL: std::ops::Range<f64> = 0.5..0.8;
/// The part of its lifetime after which a certificate's renewal must have failed.
const OVERDUE: f64 = 0.85;

/// The identity of this node.
#[derive(Clone)]
pub struct Identity {
    root_pem: String,
    issuer_pem: String,
    certificate_pem: String,
    key_pem: String,
    certificate: NodeCertificate,
}

/// An error in loading, creating or storing an identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file cannot be read or written.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The key cannot be generated or parsed.
    #[error("the key of this node is unusable: {0}")]
    Key(rcgen::Error),
    /// The key is encrypted, and the key that opens it is missing or wrong.
    #[error(
        "the key of this node is encrypted, and the file `lock` that opens it is missing or belongs to another node"
    )]
    Wrapped,
    /// The certificate is not a node certificate, or does not match the key or the root.
    #[error("the certificate of this node is unusable: {0}")]
    Certificate(&'static str),
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("certificate", &self.certificate)
            .finish_non_exhaustive()
    }
}

/// Generates a key, in PEM.
pub fn new_key() -> Result<String, IdentityError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(IdentityError::Key)?;
    Ok(key.serialize_pem())
}

/// Creates a certificate signing request for this key. The CA sets all other fields.
pub fn signing_request(key_pem: &str) -> Result<String, IdentityError> {
    let key = KeyPair::from_pem(key_pem).map_err(IdentityError::Key)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "node");
    let request = params.serialize_request(&key).map_err(IdentityError::Key)?;
    request.pem().map_err(IdentityError::Key)
}

impl Identity {
    /// Builds an identity from its parts.
    ///
    /// # Errors
    /// Fails if the parts do not match.
    pub fn new(
        root_pem: String,
        certificate_pem: String,
        key_pem: String,
    ) -> Result<Identity, IdentityError> {
        let refuse = IdentityError::Certificate;
        let key = KeyPair::from_pem(&key_pem).map_err(IdentityError::Key)?;
        let read = Certificate::from_pem(&certificate_pem).ok_or(refuse("it cannot be parsed"))?;
        let issuer_pem = roots::issuer(&read, roots::each(&root_pem))
            .ok_or(refuse("it was not issued by the stored root certificate"))?
            .to_owned();
        let certificate =
            NodeCertificate::read(read.der()).ok_or(refuse("it does not identify a node"))?;
        if certificate.public_key != key.public_key_raw() {
            return Err(refuse("it belongs to another key"));
        }
        Ok(Identity {
            root_pem,
            issuer_pem,
            certificate_pem,
            key_pem,
            certificate,
        })
    }

    /// Loads the identity from `dir`, if there is one.
    ///
    /// # Errors
    /// Fails if a file cannot be read or the files do not match.
    pub fn load(dir: &Path) -> Result<Option<Identity>, IdentityError> {
        Identity::load_with(dir, None)
    }

    /// Like [`Identity::load`], for a key that may be wrapped.
    ///
    /// # Errors
    /// Also fails if the key is wrapped and `wrapping` does not open it.
    pub fn load_with(
        dir: &Path,
        wrapping: Option<&WrappingKey>,
    ) -> Result<Option<Identity>, IdentityError> {
        let Some([roots, key, certificate]) = files::read(dir)? else {
            return Ok(None);
        };
        let key = wrapping::key_pem(key, wrapping).ok_or(IdentityError::Wrapped)?;
        Identity::new(roots, certificate, key).map(Some)
    }

    /// Writes the identity to `dir`. After a crash, the directory has either the previous identity or this one.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn store(&self, dir: &Path) -> Result<(), IdentityError> {
        self.store_with(dir, None)
    }

    /// Like [`Identity::store`], with the key encrypted by `wrapping`.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn store_with(
        &self,
        dir: &Path,
        wrapping: Option<&WrappingKey>,
    ) -> Result<(), IdentityError> {
        let key = wrapping::key_file(&self.key_pem, wrapping);
        files::write(
            dir,
            &[self.root_pem.clone(), key, self.certificate_pem.clone()],
        )
    }

    /// The same node and key with a newer certificate.
    ///
    /// # Errors
    /// When the certificate is not this node's.
    pub fn renewed(&self, certificate_pem: String) -> Result<Identity, IdentityError> {
        self.succeeded_by(self.root_pem.clone(), certificate_pem, self.key_pem.clone())
    }

    /// The same node with other roots, another certificate or another key.
    ///
    /// # Errors
    /// When the parts do not match, or the certificate is not this node's.
    pub fn succeeded_by(
        &self,
        root_pem: String,
        certificate_pem: String,
        key_pem: String,
    ) -> Result<Identity, IdentityError> {
        let renewed = Identity::new(root_pem, certificate_pem, key_pem)?;
        if renewed.node() != self.node() || renewed.cluster() != self.cluster() {
            return Err(IdentityError::Certificate("it belongs to another node"));
        }
        Ok(renewed)
    }

    /// Creates a signing request for a renewed certificate.
    ///
    /// # Errors
    /// When the key is unusable.
    pub fn signing_request(&self) -> Result<String, IdentityError> {
        signing_request(&self.key_pem)
    }

    /// The node's ID.
    pub fn node(&self) -> &NodeId {
        &self.certificate.node
    }
    /// The node's role.
    pub fn role(&self) -> Role {
        self.certificate.role
    }
    /// Whether the certificate is a standby certificate.
    pub fn is_standby(&self) -> bool {
        self.certificate.is_standby
    }
    /// The ID of the node's cluster.
    pub fn cluster(&self) -> &ClusterId {
        &self.certificate.cluster
    }
    /// The root that signed the node's certificate, in PEM.
    pub fn issuer_pem(&self) -> &str {
        &self.issuer_pem
    }
    /// The digest of the node's public key, as in its record.
    pub fn key_digest(&self) -> String {
        roots::digest(&self.certificate.public_key)
    }
    /// The roots that the node trusts, in PEM: the cluster's, and a second one during a rotation.
    pub fn root_pem(&self) -> &str {
        &self.root_pem
    }
    /// The node's certificate in PEM.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }
    /// The private key, in PEM.
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// The time until the certificate should be renewed, or zero if renewal is due. `fraction`, in `[0, 1)`, adds
    /// jitter.
    pub fn renew_in(&self, now: SystemTime, fraction: f64) -> Duration {
        self.until(
            now,
            RENEWAL.start + (RENEWAL.end - RENEWAL.start) * fraction,
        )
    }

    /// Whether the certificate should have been renewed a while ago, or is not valid yet.
    pub fn is_overdue(&self, now: SystemTime) -> bool {
        self.until(now, OVERDUE).is_zero()
    }

    /// The time until this part of the certificate's lifetime is over. One that is not valid yet is of no more use than
    /// one that has expired.
    fn until(&self, now: SystemTime, part: f64) -> Duration {
        let NodeCertificate {
            not_before,
            not_after,
            ..
        } = self.certificate;
        if now < not_before {
            return Duration::ZERO;
        }
        // With the backdated hour, a certificate for one hour would be due as soon as it is issued.
        let issued = not_before + crate::BACKDATE;
        let whole = not_after.duration_since(issued).unwrap_or_default();
        let due = issued + whole.mul_f64(part);
        due.duration_since(now).unwrap_or_default()
    }
}
