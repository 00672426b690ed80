//! The cluster's roots, their rotation, and the records of nodes' certificates.

use super::Wire;
use super::rules::Required;
use crate::DecodeError;
use crate::pb::{control, log, objects as pb};
use model::trust::{CaChange, CertificateRecord, Endorsement, JoinSecrets, Phase, Rotation, Trust};

const NEW_ROOT: Required = Required("the new root");
const ENDORSEMENT: Required = Required("the endorsement of the new root");

messages! {
    Trust = pb::Trust { serial, force_rotate, rotation, endorsements }
    Rotation = pb::Rotation { to: NEW_ROOT, endorsement: ENDORSEMENT, phase, skips_absent }
    CertificateRecord = pb::CertificateRecord { key, next_key, standby_key, issuer, root, serial }
    JoinSecrets = log::JoinSecrets { if_version, worker = worker_token, manager = manager_token, labelled }
}

oneof! {
    CaChange = control::rotate_ca::Change;
    messages { Start = Start(control::StartRotation) { to: NEW_ROOT, endorsement: ENDORSEMENT, force_rotate } }
    units { Abort = Abort(true), Continue = Proceed(true) }
}

impl Wire<i32> for Phase {
    fn to_wire(&self) -> i32 {
        i32::from(match self {
            Phase::Trusting => pb::RotationPhase::Trusting,
            Phase::Issuing => pb::RotationPhase::Issuing,
            Phase::Reverting => pb::RotationPhase::Reverting,
        })
    }
    fn from_wire(value: i32) -> Result<Self, DecodeError> {
        match pb::RotationPhase::try_from(value) {
            Ok(pb::RotationPhase::Trusting) => Ok(Phase::Trusting),
            Ok(pb::RotationPhase::Issuing) => Ok(Phase::Issuing),
            Ok(pb::RotationPhase::Reverting) => Ok(Phase::Reverting),
            Ok(pb::RotationPhase::Unspecified) | Err(_) => Err(DecodeError::Missing(
                "the phase of a rotation (or it is unknown)",
            )),
        }
    }
}

// By hand, because callers rely on a decoding that cannot fail.
impl Wire<pb::Endorsement> for Endorsement {
    fn to_wire(&self) -> pb::Endorsement {
        self.into()
    }
    fn from_wire(endorsement: pb::Endorsement) -> Result<Self, DecodeError> {
        Ok(endorsement.into())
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
