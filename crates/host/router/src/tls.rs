//! The certificates, and the choice of one for a handshake. All threads share them.

use model::routing::RoutedService;
use model::{SecretOrConfigId, ServiceId};
use notation::pem::MAX_CHAIN;
use routes::table::Table;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

/// Reads a chain and its key from PEM, in any order. The error is for users, and quotes nothing of the text.
pub(crate) fn parse_bundle(pem: &[u8]) -> Result<Arc<CertifiedKey>, String> {
    let blocks = notation::pem::read(pem).map_err(|fault| fault.to_string())?;
    let text = [blocks.certificates, blocks.keys].concat().concat();
    let pem = text.as_bytes();
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem)
        .take(MAX_CHAIN + 1)
        .collect();
    let chain = chain.map_err(|_| "it is not valid PEM")?;
    if !(1..=MAX_CHAIN).contains(&chain.len()) {
        return Err(format!(
            "it needs from 1 to {MAX_CHAIN} certificates and their key in PEM"
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(pem)
        .map_err(|_| "it has no private key: append the key in PEM, without a passphrase")?;
    let key = ring::sign::any_supported_type(&key).map_err(
        |_| "its key is not supported: use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519",
    )?;
    let certifies = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], key.clone())
            .keys_match()
            .is_ok()
    };
    let own = chain
        .iter()
        .position(certifies)
        .ok_or("its key belongs to none of its certificates")?;
    Ok(Arc::new(CertifiedKey::new(in_order(chain, own), key)))
}

/// Puts the certificate at `own` first and each issuer after its subject, as clients of TLS 1.2 expect.
fn in_order(mut rest: Vec<CertificateDer<'static>>, own: usize) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![rest.remove(own)];
    while !rest.is_empty() {
        let issuer = chain
            .last()
            .and_then(|it| names(it))
            .map(|(issuer, _)| issuer);
        let next = rest
            .iter()
            .position(|it| names(it).map(|(_, subject)| subject) == issuer);
        chain.push(rest.remove(next.unwrap_or(0)));
    }
    chain
}

/// Returns the names of a certificate's issuer and subject, in that order.
fn names(der: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
    Some((
        parsed.issuer().as_raw().into(),
        parsed.subject().as_raw().into(),
    ))
}

/// Where an https route gets its certificate.
struct Site {
    service: ServiceId,
    host: String,
    secret: Option<SecretOrConfigId>,
}

#[derive(Default)]
pub(crate) struct Keys {
    sites: Table<Site>,
    /// The certificates that the leader has sent, by host name.
    pub(crate) served: BTreeMap<String, Arc<CertifiedKey>>,
    pub(crate) secrets: BTreeMap<SecretOrConfigId, Arc<CertifiedKey>>,
}

impl Keys {
    pub(crate) fn add(&mut self, service: &RoutedService) {
        for route in service.routes.iter().filter(|it| it.https) {
            let secret = route.cert.as_ref().and_then(|it| it.id.clone());
            let site = Site {
                service: service.id.clone(),
                host: route.host.clone(),
                secret,
            };
            self.sites.insert(&route.host, &route.path, site);
        }
    }

    pub(crate) fn remove(&mut self, service: &RoutedService) {
        for route in &service.routes {
            self.sites
                .remove(&route.host, |it| it.service == service.id);
        }
    }

    fn choose(&self, host: &str) -> Option<&Arc<CertifiedKey>> {
        let own = |site: &Site| self.secrets.get(site.secret.as_ref()?);
        let served = |site: &Site| self.served.get(&site.host);
        (self.sites.exact(host).find_map(own))
            .or_else(|| self.sites.exact(host).find_map(served))
            .or_else(|| self.sites.wildcard(host).find_map(own))
            .or_else(|| self.sites.wildcard(host).find_map(served))
    }
}

#[derive(Default)]
pub(crate) struct Certificates(pub(crate) RwLock<Keys>);

impl Certificates {
    /// Whether a connection that was made for `server_name` may carry requests for `host`.
    pub(crate) fn are_same(&self, server_name: &str, host: &str) -> bool {
        let keys = isolation::read_lock(&self.0);
        let both = keys.choose(server_name).zip(keys.choose(host));
        both.is_some_and(|(one, other)| Arc::ptr_eq(one, other))
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificates(…)")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = routes::host::parse(hello.server_name()?)?;
        isolation::read_lock(&self.0).choose(&name.host).cloned()
    }
}

pub(crate) fn acceptor(
    certificates: Arc<Certificates>,
) -> Result<tokio_rustls::TlsAcceptor, rustls::Error> {
    let mut config =
        rustls::ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(certificates);
    config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into(), b"http/1.0".into()];
    config.ticketer = ring::Ticketer::new()?;
    Ok(Arc::new(config).into())
}
