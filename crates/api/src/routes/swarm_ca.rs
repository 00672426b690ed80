//! The part of `/swarm` that is about the CA: requests for a rotation, and its progress.

use crate::{Api, ApiError};
use api_types::starling::{AwaitedNode, CaRotation};
use api_types::swarm::CaConfig;
use model::Cluster;
use model::cluster::RootCa;
use model::control::{Query, Selector};
use model::trust::CaChange;

/// The operator's own root in a spec, not checked yet.
pub(super) fn own_root(sent: &CaConfig) -> Result<Option<RootCa>, ApiError> {
    match (&*sent.signing_ca_cert, &*sent.signing_ca_key) {
        ("", "") => Ok(None),
        ("", _) => Err(ApiError::bad_request(
            "if a signing CA key is provided, the signing CA cert must also be provided",
        )),
        (cert, key) => Ok(Some(RootCa {
            cert_pem: cert.into(),
            key_pem: key.into(),
        })),
    }
}

/// Whether `sent` is the certificate of `ca`, apart from its line ends and any text around it.
fn is_same(sent: &RootCa, ca: &RootCa) -> bool {
    let letters = |text: &str| text.split_whitespace().collect::<String>();
    sent.cert_pem.matches("BEGIN CERTIFICATE").count() == 1
        && letters(&sent.cert_pem).contains(&letters(&ca.cert_pem))
}

/// The change that a posted spec requests. Posting the same spec again requests none.
pub(super) fn requested(
    api: &Api,
    cluster: &Cluster,
    sent: &CaConfig,
) -> Result<Option<CaChange>, ApiError> {
    let own = own_root(sent)?;
    // Unlike in Docker, a client that omits the counter starts no rotation.
    let force_rotate = match sent.force_rotate {
        0 => cluster.trust.force_rotate,
        sent => sent,
    };
    match &own {
        Some(own) if is_same(own, cluster.target()) => return Ok(None),
        Some(own) if is_same(own, &cluster.ca) => return Ok(Some(CaChange::Abort)),
        None if force_rotate == cluster.trust.force_rotate => return Ok(None),
        _ => {}
    }
    let (to, endorsement) = api.swarm.next_root(cluster, own.as_ref())?;
    Ok(Some(CaChange::Start {
        to: Box::new(to),
        endorsement,
        force_rotate,
    }))
}

/// The progress of the rotation under way.
pub(super) async fn progress(api: &Api, cluster: &Cluster) -> Result<Option<CaRotation>, ApiError> {
    let Some(rotation) = &cluster.trust.rotation else {
        return Ok(None);
    };
    let nodes = api.swarm.query(Query::Nodes(Selector::All)).await?.nodes;
    let waiting = nodes.iter().filter_map(|found| {
        Some(AwaitedNode {
            reason: cluster.waits_for(&found.node)?.into(),
            id: found.node.id.to_string(),
            hostname: found.node.hostname().into(),
        })
    });
    Ok(Some(CaRotation {
        phase: rotation.phase.name().into(),
        skips_absent_nodes: rotation.skips_absent,
        waiting_for: waiting.collect(),
    }))
}
