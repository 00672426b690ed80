//! The users' CA. It signs the certificates of users and those that managers present to them, so a context does not
//! depend on the CA of the nodes, and neither CA's certificates are valid for the other.

use crate::root::{make_authority, set_validity};
use crate::tls::{TlsError, failed, provider, roots};
use crate::{CaError, Certificate};
use model::cluster::RootCa;
use model::user::Fingerprint;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose,
};
use ring::digest::{SHA256, digest};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use std::sync::Arc;
use std::time::Duration;

/// The validity of the CA: 50 years, because every context contains it and nothing can replace it there.
const CA_VALIDITY: Duration = Duration::from_secs(50 * 365 * 24 * 3600);
/// The validity of a server certificate. It serves one handshake, so this only has to cover a client's wrong clock.
const SERVER_VALIDITY: Duration = Duration::from_secs(24 * 3600);

/// Creates the CA.
///
/// # Errors
/// Fails if key generation or signing fails.
pub fn create_ca() -> Result<RootCa, CaError> {
    let key = KeyPair::generate().map_err(CaError::Make)?;
    let mut params = params("starling-users-ca", Vec::new(), CA_VALIDITY)?;
    make_authority(&mut params);
    Ok(RootCa {
        cert_pem: params.self_signed(&key).map_err(CaError::Make)?.pem(),
        key_pem: key.serialize_pem(),
    })
}

/// Issues a client certificate in PEM that names only `user`. The request's subject and names are ignored.
///
/// # Errors
/// Fails if the request is malformed or not signed with its own key.
pub fn issue(
    ca: &RootCa,
    csr_pem: &str,
    user: &str,
    validity: Duration,
) -> Result<(String, Fingerprint), CaError> {
    let request = CertificateSigningRequestParams::from_pem(csr_pem).map_err(CaError::Request)?;
    let mut params = params(user, Vec::new(), validity)?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = params.signed_by(&request.public_key, &issuer(ca)?);
    let certificate = certificate.map_err(CaError::Make)?;
    Ok((certificate.pem(), fingerprint(certificate.der())))
}

/// The fingerprint of a certificate in DER.
pub fn fingerprint(der: &[u8]) -> Fingerprint {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, der).as_ref());
    Fingerprint(bytes)
}

/// What the API's ports offer in ALPN. gRPC's clients require `h2`. It comes last, because attaching needs HTTP/1.
pub fn protocols() -> Vec<Vec<u8>> {
    ["http/1.1", "http/1.0", "h2"].map(Vec::from).into()
}

/// A server that requires a user's certificate, with a new key and a certificate for these host names and addresses.
pub fn server(ca: &RootCa, names: Vec<String>) -> Result<Arc<ServerConfig>, TlsError> {
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = params("starling-api", names, SERVER_VALIDITY).map_err(failed)?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.signed_by(&key, &issuer(ca).map_err(failed)?);
    let chain = vec![certificate.map_err(failed)?.der().clone()];
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(&ca.cert_pem)?, provider());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(failed)?
        .with_client_cert_verifier(verifier.build().map_err(failed)?)
        .with_single_cert(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into())
        .map_err(failed)?;
    config.alpn_protocols = protocols();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

pub(crate) fn issuer(ca: &RootCa) -> Result<Issuer<'static, KeyPair>, CaError> {
    let key = KeyPair::from_pem(&ca.key_pem).map_err(CaError::Authority)?;
    let unreadable = CaError::Authority(rcgen::Error::CouldNotParseCertificate);
    let root = Certificate::from_pem(&ca.cert_pem).ok_or(unreadable)?;
    Issuer::from_ca_cert_der(root.der(), key).map_err(CaError::Authority)
}

fn params(
    name: &str,
    hosts: Vec<String>,
    validity: Duration,
) -> Result<CertificateParams, CaError> {
    let mut params = CertificateParams::new(hosts).map_err(CaError::Make)?;
    set_validity(&mut params, validity);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Python's strict verification requires it.
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CertificateAuthority, Issued, NodeCertificate, new_key, signing_request};
    use rustls::pki_types::UnixTime;

    const HOUR: Duration = Duration::from_secs(3600);

    fn is_client_of(ca: &RootCa, pem: &str, later: Duration) -> bool {
        let roots = roots(&ca.cert_pem).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let at = UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs()) + later);
        let certificate = Certificate::from_pem(pem).unwrap();
        let verifier = verifier.build().unwrap();
        verifier
            .verify_client_cert(certificate.der(), &[], at)
            .is_ok()
    }

    #[test]
    fn users_and_nodes_cannot_pass_as_each_other() {
        let (users, nodes) = (
            create_ca().unwrap(),
            CertificateAuthority::create().unwrap(),
        );
        let request = signing_request(&new_key().unwrap()).unwrap();
        let (user, _) = issue(&users, &request, "u1", HOUR).unwrap();
        let issued = Issued {
            node: &"u1".into(),
            role: model::Role::Manager,
            cluster: &"c".into(),
            validity: HOUR,
        };
        let authority = CertificateAuthority::load(&nodes).unwrap();
        let node = authority.issue(&request, &issued).unwrap();
        let now = Duration::ZERO;
        assert!(is_client_of(&users, &user, now) && is_client_of(&nodes, &node, now));
        assert!(!is_client_of(&users, &node, now) && !is_client_of(&nodes, &user, now));
        assert!(!is_client_of(&users, &user, 2 * HOUR), "it expires");
        let user = Certificate::from_pem(&user).unwrap();
        assert_eq!(NodeCertificate::read(user.der()), None);
    }
}
