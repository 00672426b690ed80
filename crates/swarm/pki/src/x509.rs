//! Parsing of X.509 certificates.

use super::role_of_unit;
use model::{ClusterId, NodeId, Role};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::time::{Duration, SystemTime};
use x509_parser::oid_registry::OID_X509_TITLE;
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

/// A certificate in DER.
pub struct Certificate {
    der: CertificateDer<'static>,
}

/// The contents of a node certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The common name.
    pub node: NodeId,
    /// The organizational unit.
    pub role: Role,
    /// Whether it is a standby certificate.
    pub is_standby: bool,
    /// The organization.
    pub cluster: ClusterId,
    /// The start of its validity.
    pub not_before: SystemTime,
    /// The end of its validity.
    pub not_after: SystemTime,
    /// The raw public key from the certificate.
    pub public_key: Vec<u8>,
}

impl Certificate {
    /// Parses the first certificate of a PEM text.
    pub fn from_pem(pem: &str) -> Option<Certificate> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        X509Certificate::from_der(&der).ok()?;
        Some(Certificate { der })
    }

    /// Its DER encoding.
    pub fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Parses a certificate in DER.
    pub fn from_der(der: &[u8]) -> Option<Certificate> {
        X509Certificate::from_der(der).ok()?;
        let der = der.to_vec().into();
        Some(Certificate { der })
    }

    /// The end of its validity.
    pub fn not_after(&self) -> Option<model::Timestamp> {
        let (_, certificate) = X509Certificate::from_der(&self.der).ok()?;
        let seconds = certificate.validity().not_after.timestamp();
        Some(model::Timestamp(seconds.saturating_mul(1_000_000_000)))
    }

    /// Its raw public key.
    pub fn public_key(&self) -> Option<Vec<u8>> {
        let (_, certificate) = X509Certificate::from_der(&self.der).ok()?;
        Some(certificate.public_key().subject_public_key.data.to_vec())
    }

    /// Whether `root` signed this certificate. Does not check the validity period.
    pub fn is_signed_by(&self, root: &Certificate) -> bool {
        let (Ok((_, certificate)), Ok((_, root))) = (
            X509Certificate::from_der(&self.der),
            X509Certificate::from_der(&root.der),
        ) else {
            return false;
        };
        certificate.issuer() == root.subject()
            && certificate
                .verify_signature(Some(root.public_key()))
                .is_ok()
    }
}

impl NodeCertificate {
    /// Reads a certificate that was checked by TLS or by [`Certificate::is_signed_by`].
    pub fn read(der: &[u8]) -> Option<NodeCertificate> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let subject = certificate.subject();
        let validity = certificate.validity();
        Some(NodeCertificate {
            node: NodeId::from(only(subject, X509Name::iter_common_name)?),
            role: role_of_unit(only(subject, X509Name::iter_organizational_unit)?)?,
            is_standby: subject.iter_by_oid(&OID_X509_TITLE).next().is_some(),
            cluster: ClusterId::from(only(subject, X509Name::iter_organization)?),
            not_before: time(validity.not_before.timestamp()),
            not_after: time(validity.not_after.timestamp()),
            public_key: certificate.public_key().subject_public_key.data.to_vec(),
        })
    }
}

/// The value of an attribute that occurs exactly once.
fn only<'a, I>(name: &'a X509Name<'a>, attribute: impl Fn(&'a X509Name<'a>) -> I) -> Option<&'a str>
where
    I: Iterator<Item = &'a x509_parser::x509::AttributeTypeAndValue<'a>>,
{
    let mut values = attribute(name);
    match (values.next(), values.next()) {
        (Some(value), None) => value.as_str().ok(),
        _ => None,
    }
}

fn time(unix: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(unix).unwrap_or(0))
}
