//! The certificate authority itself.

use super::{Certificate, ROOT_NAME, unit};
use crate::random;
use model::cluster::RootCa;
use model::{ClusterId, NodeId, Role};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SerialNumber,
};
use std::time::{Duration, SystemTime};

/// Validity of the root certificate, as in Docker Swarm: 20 years.
const ROOT_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// Certificates are backdated by this much to tolerate clock skew between nodes.
pub const BACKDATE: Duration = Duration::from_secs(3600);

/// The attribute `title` of a name (X.520).
const TITLE_OID: [u64; 4] = [2, 5, 4, 12];

/// The reason a certificate was not issued.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The CA's own certificate or key cannot be read.
    #[error("the certificate authority of the cluster is unusable: {0}")]
    Authority(rcgen::Error),
    /// The certificate cannot be created.
    #[error("cannot create a certificate: {0}")]
    Make(rcgen::Error),
    /// The signing request is malformed or not signed with its own key.
    #[error("invalid certificate signing request: {0}")]
    Request(rcgen::Error),
    /// The previous certificate does not belong to this cluster.
    #[error("the certificate to be renewed was not issued by the CA of this cluster")]
    Foreign,
    /// The request is not signed with the key of the previous certificate.
    #[error("the certificate to be renewed belongs to another key")]
    OtherKey,
    /// The previous certificate is for a key that is not recorded for its node.
    #[error(
        "the key of the certificate is not the one that the cluster has recorded for this node"
    )]
    UnknownKey,
}

/// Signs certificates of nodes.
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
}

/// The contents of a certificate to issue.
#[derive(Clone, Debug)]
pub struct Issued<'a> {
    /// The node's ID.
    pub node: &'a NodeId,
    /// The node's role.
    pub role: Role,
    /// The cluster's ID.
    pub cluster: &'a ClusterId,
    /// How long the certificate is valid from now.
    pub validity: Duration,
}

impl CertificateAuthority {
    /// Creates the CA of a new cluster.
    ///
    /// # Errors
    /// Fails if key generation or signing fails.
    pub fn create() -> Result<RootCa, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CaError::Make)?;
        let mut params = params(ROOT_VALIDITY);
        make_authority(&mut params);
        params
            .distinguished_name
            .push(DnType::CommonName, ROOT_NAME);
        let certificate = params.self_signed(&key).map_err(CaError::Make)?;
        Ok(RootCa {
            cert_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
        })
    }

    /// Loads the CA from its form in the replicated state.
    ///
    /// # Errors
    /// Fails if the key or the certificate cannot be parsed.
    pub fn load(ca: &RootCa) -> Result<CertificateAuthority, CaError> {
        let key = KeyPair::from_pem(&ca.key_pem).map_err(CaError::Authority)?;
        let unreadable = CaError::Authority(rcgen::Error::CouldNotParseCertificate);
        let root = Certificate::from_pem(&ca.cert_pem).ok_or(unreadable)?;
        let issuer = Issuer::from_ca_cert_der(root.der(), key).map_err(CaError::Authority)?;
        Ok(CertificateAuthority { issuer })
    }

    /// Issues a certificate for the key in a signing request. The request's subject and names are ignored.
    ///
    /// # Errors
    /// When the request is not signed with its own key.
    pub fn issue(&self, csr_pem: &str, issued: &Issued<'_>) -> Result<String, CaError> {
        self.sign(csr_pem, issued, None)
    }

    /// Like [`CertificateAuthority::issue`], for the standby certificate of a manager. Its role is always worker.
    ///
    /// # Errors
    /// When the request is not signed with its own key.
    pub fn issue_standby(&self, csr_pem: &str, issued: &Issued<'_>) -> Result<String, CaError> {
        let mut issued = issued.clone();
        issued.role = Role::Worker;
        self.sign(csr_pem, &issued, Some(super::STANDBY_TITLE))
    }

    fn sign(
        &self,
        csr_pem: &str,
        issued: &Issued<'_>,
        title: Option<&str>,
    ) -> Result<String, CaError> {
        let request =
            CertificateSigningRequestParams::from_pem(csr_pem).map_err(CaError::Request)?;
        let names = vec![issued.node.to_string(), unit(issued.role).to_owned()];
        let mut params = CertificateParams::new(names).map_err(CaError::Make)?;
        set_validity(&mut params, issued.validity);
        params.distinguished_name = DistinguishedName::new();
        let name = &mut params.distinguished_name;
        name.push(DnType::OrganizationName, issued.cluster.as_str());
        name.push(DnType::OrganizationalUnitName, unit(issued.role));
        name.push(DnType::CommonName, issued.node.as_str());
        if let Some(title) = title {
            name.push(DnType::CustomDnType(TITLE_OID.into()), title);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let certificate = params.signed_by(&request.public_key, &self.issuer);
        Ok(certificate.map_err(CaError::Make)?.pem())
    }
}

fn params(validity: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    set_validity(&mut params, validity);
    params
}

/// Makes the certificate that of a CA. It is valid from a fixed day: clients keep it, so one that a wrong clock had dated in
/// the future could not be replaced.
pub(crate) fn make_authority(params: &mut CertificateParams) {
    params.not_before = params.not_before.min(rcgen::date_time_ymd(2020, 1, 1));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
}

pub(crate) fn set_validity(params: &mut CertificateParams, validity: Duration) {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let now = epoch + since_epoch.unwrap_or_default();
    params.not_before = now - BACKDATE;
    params.not_after = now + validity;
    params.serial_number = Some(SerialNumber::from_slice(&random::bytes::<16>()));
}
