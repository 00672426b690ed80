//! Roots, rotations and the records of certificates.

use super::{id, text, tokens};
use model::Change;
use model::cluster::{JoinSecret, RootCa};
use model::control::Write;
use model::trust::{CaChange, CertificateRecord, Endorsement, JoinSecrets, Phase, Rotation, Trust};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;

pub fn root_ca() -> impl Strategy<Value = RootCa> {
    (text(), text()).prop_map(|(cert_pem, key_pem)| RootCa { cert_pem, key_pem })
}

fn endorsement() -> impl Strategy<Value = Endorsement> {
    (text(), text(), vec(any::<u8>(), 0..4)).prop_map(|d| Endorsement {
        signer_pem: d.0,
        root_pem: d.1,
        signature: d.2,
    })
}

pub fn cluster_trust() -> BoxedStrategy<Trust> {
    let phase = select(vec![Phase::Trusting, Phase::Issuing, Phase::Reverting]);
    let rotation = (root_ca(), endorsement(), phase, any::<bool>()).prop_map(|d| Rotation {
        to: d.0,
        endorsement: d.1,
        phase: d.2,
        skips_absent: d.3,
    });
    let parts = (any::<[u64; 2]>(), of(rotation), vec(endorsement(), 0..3));
    let trust = parts.prop_map(|([serial, force_rotate], rotation, endorsements)| Trust {
        serial,
        force_rotate,
        rotation,
        endorsements,
    });
    of(trust).prop_map(Option::unwrap_or_default).boxed()
}

pub fn certificate_record() -> BoxedStrategy<CertificateRecord> {
    let parts = (text(), text(), text(), text(), any::<u64>(), text());
    let record = parts.prop_map(|d| CertificateRecord {
        key: d.0,
        next_key: d.1,
        issuer: d.2,
        root: d.3,
        serial: d.4,
        standby_key: d.5,
    });
    record.boxed()
}

pub fn trust_change() -> BoxedStrategy<Change> {
    let secrets = (any::<u64>(), text(), text(), tokens()).prop_map(|d| JoinSecrets {
        if_version: d.0,
        worker: JoinSecret(d.1),
        manager: JoinSecret(d.2),
        labelled: d.3,
    });
    let trust = (cluster_trust(), of(root_ca()), of(secrets)).prop_map(|d| Change::SetTrust {
        trust: Box::new(d.0),
        ca: d.1,
        secrets: d.2.map(Box::new),
    });
    let record = (id(), certificate_record())
        .prop_map(|(id, record)| Change::SetNodeCertificate { id, record });
    prop_oneof![trust, record].boxed()
}

pub fn rotate_ca() -> BoxedStrategy<Write> {
    let start = (root_ca(), endorsement(), any::<u64>()).prop_map(|d| CaChange::Start {
        to: Box::new(d.0),
        endorsement: d.1,
        force_rotate: d.2,
    });
    let change = prop_oneof![start, Just(CaChange::Abort), Just(CaChange::Continue)];
    let write = (any::<u64>(), change, any::<bool>()).prop_map(|d| Write::RotateCa {
        version: d.0,
        change: d.1,
        skip_absent: d.2,
    });
    write.boxed()
}
