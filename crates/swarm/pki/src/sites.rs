//! The certificates of routes. Their CA has a key of its own, so a browser that trusts it trusts no node or user, and
//! none of its certificates is valid in the swarm.

mod bundle;
#[cfg(test)]
mod tests;

pub use bundle::{Bundle, UnusableBundle, issuer_and_serial};

use crate::root::{make_authority, set_validity};
use crate::{BACKDATE, CaError, random, users};
use model::cluster::RootCa;
use model::site_certificate::{Issued, PrivateKey};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use std::time::Duration;

/// The validity of the CA: 20 years, because it is installed in clients by hand.
const CA_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// The lifetime of a host's certificate: 90 days, like one of Let's Encrypt.
const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// The longest common name in bytes (RFC 5280). Clients match only the alternative names.
const MAX_COMMON_NAME: usize = 64;

/// Creates the CA for routes. Its name has a random part, because clients may trust the CAs of several swarms.
///
/// # Errors
/// Fails if key generation or signing fails.
pub fn create_ca() -> Result<RootCa, CaError> {
    let key = KeyPair::generate().map_err(CaError::Make)?;
    let suffix = notation::text::hex(&random::bytes::<4>());
    let mut params = CertificateParams::default();
    set_validity(&mut params, CA_VALIDITY);
    params.distinguished_name = name(&format!("Starling routes CA {suffix}"));
    make_authority(&mut params);
    Ok(RootCa {
        cert_pem: params.self_signed(&key).map_err(CaError::Make)?.pem(),
        key_pem: key.serialize_pem(),
    })
}

/// Issues a server certificate with a new key for one host name, which may be a wildcard.
///
/// # Errors
/// Fails if the CA is damaged, or the name is not ASCII.
pub fn issue(ca: &RootCa, host: &str) -> Result<Issued, CaError> {
    let key = KeyPair::generate().map_err(CaError::Make)?;
    let mut params = CertificateParams::new([host.to_owned()]).map_err(CaError::Make)?;
    set_validity(&mut params, LIFETIME - BACKDATE);
    let fits = host.len() <= MAX_COMMON_NAME;
    params.distinguished_name = name(if fits { host } else { "Starling route" });
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python's strict verification requires it.
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key, &users::issuer(ca)?);
    Ok(Issued {
        chain_pem: certificate.map_err(CaError::Make)?.pem(),
        key: PrivateKey(key.serialize_pem()),
        not_before: bundle::timestamp(params.not_before.unix_timestamp()),
        not_after: bundle::timestamp(params.not_after.unix_timestamp()),
        directory: String::new(),
    })
}

/// A signing request in DER for one host name. It has no subject, which ACME servers fill in themselves.
///
/// # Errors
/// Fails if the key is damaged, or the name is not ASCII.
pub fn signing_request(key: &PrivateKey, host: &str) -> Result<Vec<u8>, CaError> {
    let key = KeyPair::from_pem(&key.0).map_err(CaError::Make)?;
    let mut params = CertificateParams::new([host.to_owned()]).map_err(CaError::Make)?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key).map_err(CaError::Make)?;
    Ok(request.der().to_vec())
}

/// Converts a key from PKCS#8 in DER.
///
/// # Errors
/// Fails if the key is damaged.
pub fn key_from_der(pkcs8: &[u8]) -> Result<PrivateKey, CaError> {
    let key = KeyPair::try_from(pkcs8).map_err(CaError::Make)?;
    Ok(PrivateKey(key.serialize_pem()))
}

fn name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}
