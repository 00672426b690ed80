//! TLS between nodes: the configurations derived from an identity.
//!
//! Only TLS 1.3 is used, since all peers are Starling. Resumption is disabled, so that each connection presents the
//! peer's current certificate.

use crate::Identity;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme, version,
};
use std::sync::Arc;

/// HTTP/2, which gRPC needs.
const ALPN: &[u8] = b"h2";

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A certificate or key is invalid.
    #[error("cannot set up TLS: {0}")]
    Config(String),
}

pub(crate) fn failed(error: impl std::fmt::Display) -> TlsError {
    TlsError::Config(error.to_string())
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub(crate) fn roots(root_pem: &str) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(root_pem.as_bytes()) {
        roots.add(root.map_err(failed)?).map_err(failed)?;
    }
    Ok(Arc::new(roots))
}

/// Verifies a node's certificate as a server does.
pub(crate) fn verify(certificate_pem: &str, root_pem: &str) -> Result<(), TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(root_pem)?, provider());
    let verifier = verifier.build().map_err(failed)?;
    let certificate = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(failed)?;
    let verified = verifier.verify_client_cert(&certificate, &[], UnixTime::now());
    verified.map(drop).map_err(failed)
}

type Chain = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn chain(identity: &Identity) -> Result<Chain, TlsError> {
    let pem = identity.certificate_pem().as_bytes();
    let certificate = CertificateDer::from_pem_slice(pem).map_err(failed)?;
    let key = PrivateKeyDer::from_pem_slice(identity.key_pem().as_bytes()).map_err(failed)?;
    Ok((vec![certificate], key))
}

/// A server that accepts clients with a certificate of this cluster or with none. Each call is authorized separately.
pub fn server(identity: &Identity) -> Result<Arc<ServerConfig>, TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots(identity.root_pem())?, provider())
            .allow_unauthenticated()
            .build()
            .map_err(failed)?;
    let (certificates, key) = chain(identity)?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(failed)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates, key)
        .map_err(failed)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// A client that presents this identity.
pub fn client(identity: &Identity) -> Result<Arc<ClientConfig>, TlsError> {
    let (certificates, key) = chain(identity)?;
    let config = client_builder()?
        .with_root_certificates(roots(identity.root_pem())?)
        .with_client_auth_cert(certificates, key)
        .map_err(failed)?;
    Ok(finish(config))
}

/// A client without a certificate that knows the cluster's root: a joiner, or a node whose certificate has expired.
pub fn anonymous(root_pem: &str) -> Result<Arc<ClientConfig>, TlsError> {
    let config = client_builder()?
        .with_root_certificates(roots(root_pem)?)
        .with_no_client_auth();
    Ok(finish(config))
}

/// A client that does not verify the server. Use it only to fetch the root certificate, which is then checked against
/// the digest in a join token, and endorsements, which are signed.
pub fn unverified() -> Result<Arc<ClientConfig>, TlsError> {
    let config = client_builder()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoVerification(provider())))
        .with_no_client_auth();
    Ok(finish(config))
}

fn client_builder() -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, TlsError>
{
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(failed)
}

fn finish(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

#[derive(Debug)]
struct NoVerification(Arc<CryptoProvider>);

impl ServerCertVerifier for NoVerification {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
