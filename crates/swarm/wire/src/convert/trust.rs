//! The cluster's roots, their rotation, and the records of nodes' certificates.

use super::{each, maybe};
use crate::DecodeError;
use crate::error::need;
use crate::pb::control::{self, rotate_ca};
use crate::pb::{log, objects as pb};
use model::cluster::JoinSecret;
use model::trust::{CaChange, CertificateRecord, Endorsement, JoinSecrets, Phase, Rotation, Trust};

impl From<&Trust> for pb::Trust {
    fn from(trust: &Trust) -> Self {
        pb::Trust {
            serial: trust.serial,
            force_rotate: trust.force_rotate,
            rotation: trust.rotation.as_ref().map(Into::into),
            endorsements: trust.endorsements.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Trust> for Trust {
    type Error = DecodeError;
    fn try_from(trust: pb::Trust) -> Result<Self, DecodeError> {
        Ok(Trust {
            serial: trust.serial,
            force_rotate: trust.force_rotate,
            rotation: maybe(trust.rotation)?,
            endorsements: trust.endorsements.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&Rotation> for pb::Rotation {
    fn from(rotation: &Rotation) -> Self {
        let phase = match rotation.phase {
            Phase::Trusting => pb::RotationPhase::Trusting,
            Phase::Issuing => pb::RotationPhase::Issuing,
            Phase::Reverting => pb::RotationPhase::Reverting,
        };
        pb::Rotation {
            to: Some((&rotation.to).into()),
            endorsement: Some((&rotation.endorsement).into()),
            phase: phase.into(),
            skips_absent: rotation.skips_absent,
        }
    }
}

impl TryFrom<pb::Rotation> for Rotation {
    type Error = DecodeError;
    fn try_from(rotation: pb::Rotation) -> Result<Self, DecodeError> {
        let phase = match rotation.phase() {
            pb::RotationPhase::Unspecified => None,
            pb::RotationPhase::Trusting => Some(Phase::Trusting),
            pb::RotationPhase::Issuing => Some(Phase::Issuing),
            pb::RotationPhase::Reverting => Some(Phase::Reverting),
        };
        Ok(Rotation {
            to: need("the new root", rotation.to)?.into(),
            endorsement: need("the endorsement of the new root", rotation.endorsement)?.into(),
            phase: need("the phase of a rotation (or it is unknown)", phase)?,
            skips_absent: rotation.skips_absent,
        })
    }
}

impl From<&Endorsement> for pb::Endorsement {
    fn from(endorsement: &Endorsement) -> Self {
        pb::Endorsement {
            signer_pem: endorsement.signer_pem.clone(),
            root_pem: endorsement.root_pem.clone(),
            signature: endorsement.signature.clone().into(),
        }
    }
}

impl From<pb::Endorsement> for Endorsement {
    fn from(endorsement: pb::Endorsement) -> Self {
        Endorsement {
            signer_pem: endorsement.signer_pem,
            root_pem: endorsement.root_pem,
            signature: endorsement.signature.to_vec(),
        }
    }
}

impl From<&CertificateRecord> for pb::CertificateRecord {
    fn from(record: &CertificateRecord) -> Self {
        pb::CertificateRecord {
            key: record.key.clone(),
            next_key: record.next_key.clone(),
            standby_key: record.standby_key.clone(),
            issuer: record.issuer.clone(),
            root: record.root.clone(),
            serial: record.serial,
        }
    }
}

impl From<pb::CertificateRecord> for CertificateRecord {
    fn from(record: pb::CertificateRecord) -> Self {
        CertificateRecord {
            key: record.key,
            next_key: record.next_key,
            standby_key: record.standby_key,
            issuer: record.issuer,
            root: record.root,
            serial: record.serial,
        }
    }
}

impl From<&JoinSecrets> for log::JoinSecrets {
    fn from(secrets: &JoinSecrets) -> Self {
        log::JoinSecrets {
            if_version: secrets.if_version,
            worker_token: secrets.worker.0.clone(),
            manager_token: secrets.manager.0.clone(),
            labelled: secrets.labelled.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<log::JoinSecrets> for JoinSecrets {
    type Error = DecodeError;
    fn try_from(secrets: log::JoinSecrets) -> Result<Self, DecodeError> {
        Ok(JoinSecrets {
            if_version: secrets.if_version,
            worker: JoinSecret(secrets.worker_token),
            manager: JoinSecret(secrets.manager_token),
            labelled: each(secrets.labelled)?,
        })
    }
}

impl From<&CaChange> for rotate_ca::Change {
    fn from(change: &CaChange) -> Self {
        match change {
            CaChange::Start {
                to,
                endorsement,
                force_rotate,
            } => rotate_ca::Change::Start(control::StartRotation {
                to: Some(to.as_ref().into()),
                endorsement: Some(endorsement.into()),
                force_rotate: *force_rotate,
            }),
            CaChange::Abort => rotate_ca::Change::Abort(true),
            CaChange::Continue => rotate_ca::Change::Proceed(true),
        }
    }
}

impl TryFrom<rotate_ca::Change> for CaChange {
    type Error = DecodeError;
    fn try_from(change: rotate_ca::Change) -> Result<Self, DecodeError> {
        Ok(match change {
            rotate_ca::Change::Start(start) => CaChange::Start {
                to: Box::new(need("the new root", start.to)?.into()),
                endorsement: need("the endorsement of the new root", start.endorsement)?.into(),
                force_rotate: start.force_rotate,
            },
            rotate_ca::Change::Abort(_) => CaChange::Abort,
            rotate_ca::Change::Proceed(_) => CaChange::Continue,
        })
    }
}
