//! CA rotation: starts it, and ends each phase when all nodes have confirmed it. See [`model::trust`].

use crate::requests::cluster::new_secret;
use crate::requests::{Planned, Rejected, RequestContext};
use crate::requests::{in_sequence, invalid, not_found, precondition};
use model::backup::BackupChange;
use model::cluster::{CLUSTER_NAME, LabelledToken};
use model::control::{ControlError, Written};
use model::trust::{CaChange, JoinSecrets, MAX_ENDORSEMENTS, Phase, Rotation, Trust};
use model::{Change, Cluster, IdSource};
use store::Store;

/// The cluster's trust with the next serial number, which the store requires of a change.
fn next(cluster: &Cluster) -> Box<Trust> {
    Box::new(Trust {
        serial: cluster.trust.serial + 1,
        ..cluster.trust.clone()
    })
}

/// Ends the present phase if no node is waited for.
pub(crate) fn advance(view: &Store) -> Option<Vec<Change>> {
    let cluster = view.cluster()?;
    let mut rotation = cluster.trust.rotation.clone()?;
    if view.nodes().any(|node| cluster.waits_for(node).is_some()) {
        return None;
    }
    let (mut trust, mut ca) = (next(cluster), None);
    trust.rotation = match rotation.phase {
        Phase::Trusting => {
            rotation.phase = Phase::Issuing;
            Some(rotation)
        }
        Phase::Issuing => {
            trust.endorsements.push(rotation.endorsement);
            let excess = trust.endorsements.len().saturating_sub(MAX_ENDORSEMENTS);
            trust.endorsements.drain(..excess);
            ca = Some(rotation.to);
            None
        }
        Phase::Reverting => None,
    };
    // No earlier backup can recover the swarm once its nodes have dropped the old root.
    let needs_backup = ca.is_some() && cluster.backups.schedule.iter().any(|it| !it.paused);
    let secrets = None;
    let mut changes = vec![Change::SetTrust { trust, ca, secrets }];
    changes.extend(needs_backup.then_some(Change::Backup(BackupChange::RunNow)));
    Some(changes)
}

/// Decides a client's request.
pub(crate) fn request(
    context: &mut RequestContext<'_>,
    version: u64,
    change: CaChange,
    skip_absent: bool,
) -> Planned {
    let Some(cluster) = context.view.cluster() else {
        return not_found("cluster", CLUSTER_NAME);
    };
    in_sequence(cluster.meta.version, version)?;
    let (mut trust, mut secrets) = (next(cluster), None);
    let phase = trust.rotation.as_ref().map(|rotation| rotation.phase);
    match (change, phase) {
        (CaChange::Start { .. }, Some(Phase::Issuing | Phase::Reverting)) => {
            return precondition(
                "another rotation of the CA is replacing the certificates: let it end first; `starling swarm ca --wait` shows what it waits for",
            );
        }
        (
            CaChange::Start {
                to,
                endorsement,
                force_rotate,
            },
            _,
        ) => {
            // The end of a rotation changes the root without changing the version.
            if endorsement.signer_pem != cluster.ca.cert_pem {
                return Err(Rejected(ControlError::OutOfSequence));
            }
            if endorsement.root_pem != to.cert_pem {
                return invalid("the endorsement belongs to another root");
            }
            all_take_part(context.view)?;
            trust.force_rotate = force_rotate;
            trust.rotation = Some(Rotation {
                to: *to,
                endorsement,
                phase: Phase::Trusting,
                skips_absent: false,
            });
            secrets = Some(new_secrets(cluster, context.ids));
        }
        (CaChange::Abort | CaChange::Continue, None) => {
            return precondition("no rotation of the CA is under way");
        }
        // No certificate of the new root exists yet.
        (CaChange::Abort, Some(Phase::Trusting)) => trust.rotation = None,
        (CaChange::Abort, Some(_)) => {
            if let Some(rotation) = &mut trust.rotation {
                rotation.phase = Phase::Reverting;
            }
        }
        (CaChange::Continue, Some(_)) => {}
    }
    if let Some(rotation) = &mut trust.rotation {
        rotation.skips_absent |= skip_absent;
    }
    let ca = None;
    Ok((vec![Change::SetTrust { trust, ca, secrets }], Written::Done))
}

/// Whoever has the old key probably has the tokens too, and must not join while the new key is handed out.
fn new_secrets(cluster: &Cluster, ids: &mut dyn IdSource) -> Box<JoinSecrets> {
    let (worker, manager) = (new_secret(ids), new_secret(ids));
    let labelled = cluster.tokens.iter().map(|token| LabelledToken {
        secret: new_secret(ids),
        ..token.clone()
    });
    Box::new(JoinSecrets {
        if_version: cluster.meta.version,
        worker,
        manager,
        labelled: labelled.collect(),
    })
}

/// A node whose key is not recorded could not be told from an impostor.
fn all_take_part(view: &Store) -> Result<(), Rejected> {
    let unknown = view.nodes().filter(|node| node.certificate.is_none());
    let silent: Vec<&str> = unknown.map(|node| node.hostname()).collect();
    if !silent.is_empty() {
        return precondition(format!(
            "CA rotation needs the key of each node, and these have not reported theirs yet: {}; start them with this version of starling, or remove them",
            silent.join(", ")
        ));
    }
    Ok(())
}
