//! Inspects a certificate chain with its key, as operators and ACME servers provide them.

use crate::tls::provider;
use model::Timestamp;
use notation::pem::{self, MAX_CHAIN};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::net::IpAddr;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};

/// What the certificate of the key says. Like a router, this finds it anywhere in the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bundle {
    /// The start of its validity.
    pub not_before: Timestamp,
    /// The end of its validity.
    pub not_after: Timestamp,
    /// Its alternative names, in lower case. Clients ignore the common name.
    names: Vec<String>,
}

/// Why a chain and a key cannot be served. The text never contains a part of either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnusableBundle {
    /// It lacks a certificate, or has too many.
    #[error("it needs from 1 to {MAX_CHAIN} certificates in PEM format")]
    NoChain,
    /// It is not PEM.
    #[error("{0}")]
    Pem(pem::Fault),
    /// A certificate or a PEM block cannot be parsed.
    #[error("it has a damaged certificate or PEM block")]
    Damaged,
    /// It lacks a key, or the key is encrypted.
    #[error("it has no unencrypted private key in PEM format")]
    NoKey,
    /// TLS cannot use the key.
    #[error("its key is not RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519")]
    UnsupportedKey,
    /// The key is that of another certificate.
    #[error("its key does not belong to any of its certificates")]
    OtherKey,
}

impl Bundle {
    /// Reads the certificates in `chain` and the key in `key`, which may be the same text.
    ///
    /// # Errors
    /// Names what a router could not use.
    pub fn read(chain: &[u8], key: &[u8]) -> Result<Bundle, UnusableBundle> {
        let chain = pem::read(chain).map_err(UnusableBundle::Pem)?;
        let key = pem::read(key).map_err(UnusableBundle::Pem)?;
        let (chain, key) = (chain.certificates.concat(), key.keys.concat());
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).take(MAX_CHAIN + 1);
        let chain: Result<Vec<_>, _> = chain.collect();
        let chain = chain.map_err(|_| UnusableBundle::Damaged)?;
        if !(1..=MAX_CHAIN).contains(&chain.len()) {
            return Err(UnusableBundle::NoChain);
        }
        let parsed = chain.iter().map(|der| X509Certificate::from_der(der));
        let parsed: Result<Vec<_>, _> = parsed.collect();
        let parsed = parsed.map_err(|_| UnusableBundle::Damaged)?;
        let key =
            PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| UnusableBundle::NoKey)?;
        let key = provider().key_provider.load_private_key(key);
        let key = key.map_err(|_| UnusableBundle::UnsupportedKey)?;
        let own = chain.iter().position(|der| {
            let pair = CertifiedKey::new(vec![der.clone()], key.clone());
            pair.keys_match().is_ok()
        });
        let (_, own) = &parsed[own.ok_or(UnusableBundle::OtherKey)?];
        let names = own.subject_alternative_name();
        let names = names.map_err(|_| UnusableBundle::Damaged)?;
        let names = names.iter().flat_map(|it| &it.value.general_names);
        Ok(Bundle {
            not_before: timestamp(own.validity().not_before.timestamp()),
            not_after: timestamp(own.validity().not_after.timestamp()),
            names: names.filter_map(host_name).collect(),
        })
    }

    /// Whether it is valid for a route's host. A wildcard host needs the same wildcard.
    pub fn covers(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        (self.names.iter())
            .any(|name| name == host || (parent.is_some() && name.strip_prefix("*.") == parent))
    }
}

/// The key identifier of the issuer of a chain's first certificate, and its serial number. An ACME server knows a
/// certificate by them (RFC 9773, 4.1).
pub fn issuer_and_serial(chain_pem: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let der = CertificateDer::from_pem_slice(chain_pem.as_bytes()).ok()?;
    let (_, first) = X509Certificate::from_der(&der).ok()?;
    let issuer = first
        .iter_extensions()
        .find_map(|it| match it.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
            _ => None,
        })?;
    Some((issuer.0.to_vec(), first.raw_serial().to_vec()))
}

fn host_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    }
}

pub(super) fn timestamp(unix_seconds: i64) -> Timestamp {
    Timestamp(unix_seconds.saturating_mul(1_000_000_000))
}
