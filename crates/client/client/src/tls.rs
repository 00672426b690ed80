//! TLS to a daemon's TCP socket.

use crate::error::{Error, Result};
use crate::text;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The CA that the client trusts, and the certificate that it presents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tls {
    /// The CA that signed the daemon's certificate. The default is the system's trusted CAs.
    pub authority: Option<PathBuf>,
    /// The client's certificate.
    pub certificate: Option<PathBuf>,
    /// The client's private key.
    pub key: Option<PathBuf>,
    /// Whether to accept the daemon's certificate without verification.
    pub skips_verify: bool,
}

impl Tls {
    /// Docker's file names for the CA, the certificate and the key.
    pub const FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];

    /// Uses the TLS files that exist in `directory`.
    pub fn found_in(directory: &Path) -> Tls {
        let [authority, certificate, key] =
            Tls::FILES.map(|name| Some(directory.join(name)).filter(|path| path.exists()));
        Tls {
            authority,
            certificate,
            key,
            skips_verify: false,
        }
    }

    /// Returns the configured files, each with its name from [`Tls::FILES`].
    pub fn files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let files = Tls::FILES
            .into_iter()
            .zip([&self.authority, &self.certificate, &self.key]);
        files.filter_map(|(name, path)| Some((name, path.as_deref()?)))
    }

    pub(super) async fn secure(&self, tcp: TcpStream, name: &str) -> Result<TlsStream<TcpStream>> {
        let failed = |why: String| {
            Error::Host(format!(
                "cannot establish TLS with the daemon at {name}: {why}"
            ))
        };
        let server =
            ServerName::try_from(name.to_owned()).map_err(|err| failed(err.to_string()))?;
        let connector = TlsConnector::from(Arc::new(self.config()?));
        connector
            .connect(server, tcp)
            .await
            .map_err(|err| failed(err.to_string()))
    }

    /// Reads the files.
    pub fn config(&self) -> Result<ClientConfig> {
        let unusable = |err| {
            Error::Host(format!(
                "the certificate and key for TLS cannot be used: {err}"
            ))
        };
        let provider = rustls::crypto::ring::default_provider();
        let no_verification = NoVerification(provider.signature_verification_algorithms);
        let builder = ClientConfig::builder_with_provider(provider.into());
        let builder = builder
            .with_safe_default_protocol_versions()
            .map_err(unusable)?;
        let builder = if self.skips_verify {
            builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(no_verification))
        } else {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(match &self.authority {
                Some(path) => pem("certificate", path)?,
                None => rustls_native_certs::load_native_certs().certs,
            });
            builder.with_root_certificates(roots)
        };
        match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                let key = pem::<PrivateKeyDer>("key without a password", key)?.remove(0);
                builder
                    .with_client_auth_cert(pem("certificate", certificate)?, key)
                    .map_err(unusable)
            }
            (None, None) => Ok(builder.with_no_client_auth()),
            _ => Err(Error::usage(
                "a TLS certificate and its key must be specified together",
            )),
        }
    }
}

/// Reads at least one PEM item. The parser's error is omitted because it may quote a key.
fn pem<T: PemObject>(what: &str, path: &Path) -> Result<Vec<T>> {
    let wrong = |why: String| Error::Host(format!("cannot read {}: {why}", path.display()));
    let bytes = std::fs::read(path).map_err(|err| wrong(err.to_string()))?;
    let text = text::decode(&bytes).map_err(wrong)?;
    let found: Option<Vec<T>> = T::pem_slice_iter(text.as_bytes())
        .map(|one| one.ok())
        .collect();
    found
        .filter(|found| !found.is_empty())
        .ok_or_else(|| wrong(format!("it contains no {what} in PEM format")))
}

/// In TLS 1.3, a client learns that its certificate was rejected only on its first request.
pub(super) fn refusal(err: &(dyn std::error::Error + 'static)) -> Option<Error> {
    let mut causes = std::iter::successors(Some(err), |err| err.source());
    let cause = causes.find_map(|err| err.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref());
    let rustls::Error::AlertReceived(alert) = cause? else {
        return None;
    };
    Some(Error::Host(format!(
        "the daemon rejected this client ({alert:?}): present a certificate signed by its CA with --tlscert and --tlskey"
    )))
}

/// Accepts any certificate, for `--tls` without `--tlsverify`.
#[derive(Debug)]
struct NoVerification(WebPkiSupportedAlgorithms);

type TlsResult<T> = std::result::Result<T, rustls::Error>;

impl ServerCertVerifier for NoVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> TlsResult<ServerCertVerified> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> TlsResult<HandshakeSignatureValid> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> TlsResult<HandshakeSignatureValid> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
