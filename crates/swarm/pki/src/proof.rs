//! A node's proof that it has its key. It needs no valid certificate, so it also works after any absence.

use crate::{CaError, Certificate, IdentityError, NodeCertificate, roots};
use model::cluster::RootCa;
use model::trust::CertificateRecord;
use model::{ClusterId, NodeId};
use rcgen::{CertificateSigningRequestParams, PublicKeyData};

/// Keeps a signature on a request from being valid for anything else.
const NEW_KEY: &str = "starling: the next key of this node requests\n";

/// Signs, with a node's present key, the signing request of its next key.
///
/// # Errors
/// Fails if the key is unusable.
pub fn approve_key(key_pem: &str, csr_pem: &str) -> Result<Vec<u8>, IdentityError> {
    roots::sign(key_pem, NEW_KEY, csr_pem).map_err(IdentityError::Key)
}

/// The digest of the key in a signing request.
///
/// # Errors
/// Fails if the request is not signed with that key.
pub fn requested_key(csr_pem: &str) -> Result<String, CaError> {
    let request = CertificateSigningRequestParams::from_pem(csr_pem).map_err(CaError::Request)?;
    Ok(roots::digest(request.public_key.der_bytes()))
}

/// Shows that the sender has the key of a certificate. Only [`Proof::check`] shows that this is the node's key.
pub struct Proof {
    /// The presented certificate.
    pub certificate: Certificate,
    /// The node that it names.
    pub node: NodeId,
    /// The digest of its key.
    pub key: String,
    /// The digest of the key that a certificate is requested for.
    pub requested_key: String,
    cluster: ClusterId,
    has_standby_title: bool,
}

impl Proof {
    /// Reads a request that is signed with the key of `cert_pem`, or with another key that `approval` approves.
    ///
    /// # Errors
    /// Fails if neither is the case.
    pub fn read(csr_pem: &str, cert_pem: &str, approval: &[u8]) -> Result<Proof, CaError> {
        let requested_key = requested_key(csr_pem)?;
        let certificate = Certificate::from_pem(cert_pem).ok_or(CaError::Foreign)?;
        let last = NodeCertificate::read(certificate.der()).ok_or(CaError::Foreign)?;
        let key = roots::digest(&last.public_key);
        if key != requested_key && !roots::verifies(&last.public_key, NEW_KEY, csr_pem, approval) {
            return Err(CaError::OtherKey);
        }
        Ok(Proof {
            certificate,
            node: last.node,
            key,
            requested_key,
            cluster: last.cluster,
            has_standby_title: last.is_standby,
        })
    }

    /// Whether the key is the node's standby key. The record decides, because the certificate may be forged.
    pub fn is_standby(&self, record: Option<&CertificateRecord>) -> bool {
        record.map_or(self.has_standby_title, |r| r.standby_key == self.key)
    }

    /// Checks the key against the node's record. A root's signature, which a thief of its key can forge, counts only
    /// for a node without a record, and no rotation starts while there is such a node.
    ///
    /// # Errors
    /// Fails if the key is not the node's.
    pub fn check(
        &self,
        cluster: &ClusterId,
        ca: &RootCa,
        record: Option<&CertificateRecord>,
    ) -> Result<(), CaError> {
        let root = std::iter::once(ca.cert_pem.as_str());
        match record {
            _ if self.cluster != *cluster => Err(CaError::Foreign),
            Some(record) if record.has_key(&self.key) || self.is_standby(Some(record)) => Ok(()),
            Some(_) => Err(CaError::UnknownKey),
            None if roots::issuer(&self.certificate, root).is_some() => Ok(()),
            None => Err(CaError::Foreign),
        }
    }
}
