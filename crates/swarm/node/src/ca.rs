//! The cluster's CA as the HTTP API sees it: the roots and issuers that clients compare, and new roots.

use api_types::swarm::TlsInfo;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::cluster::RootCa;
use model::control::ControlError;
use model::trust::Endorsement;
use model::{Cluster, Node};
use pki::{CertificateAuthority, own_root, roots};
use x509_parser::pem::parse_x509_pem;

/// What `node` has reported, or what the cluster expects of all nodes. Clients compare the two as text.
pub(crate) fn tls_info(cluster: &Cluster, node: Option<&Node>) -> TlsInfo {
    let known = |digest: &str| {
        let found = cluster.known_roots().find(|r| roots::digest(r) == digest);
        found.unwrap_or_default()
    };
    let (root, issuer) = match node.and_then(|node| node.certificate.as_ref()) {
        Some(record) => (known(&record.root), known(&record.issuer)),
        // During a rotation, Docker shows the old root and the new issuer.
        None => (&*cluster.ca.cert_pem, &*cluster.target().cert_pem),
    };
    let mut info = TlsInfo {
        trust_root: root.into(),
        ..Default::default()
    };
    if let Ok((_, pem)) = parse_x509_pem(issuer.as_bytes())
        && let Ok(certificate) = pem.parse_x509()
    {
        info.cert_issuer_subject = STANDARD.encode(certificate.subject().as_raw());
        info.cert_issuer_public_key = STANDARD.encode(certificate.public_key().raw);
    }
    info
}

/// Checks the operator's root or generates one, and has the present root endorse it.
pub(crate) fn next_root(
    cluster: &Cluster,
    own: Option<&RootCa>,
) -> Result<(RootCa, Endorsement), ControlError> {
    let failed = |error: pki::CaError| ControlError::FailedPrecondition(error.to_string());
    let root = match own {
        Some(own) => own_root::read(own, cluster.known_roots())
            .map_err(|error| ControlError::InvalidArgument(error.to_string()))?,
        None => CertificateAuthority::create().map_err(failed)?,
    };
    let endorsement = roots::endorse(&cluster.ca, &root.cert_pem).map_err(failed)?;
    Ok((root, endorsement))
}
