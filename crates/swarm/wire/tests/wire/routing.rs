//! The messages about routes.

use crate::any::routes;
use model::routing::{RouterStatus, RoutingItem, RoutingUpdate, ServedCertificate};
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;
use wire::pb::routing as pb;
use wire::routing::{Parts, decode_counters, decode_update, encode_counters, encode_update, split};

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn updates(update in routes::router_update(), at in any::<prop::sample::Index>(), flip in any::<u8>()) {
        let mut bytes = encode_update(&update);
        prop_assert_eq!(decode_update(&bytes).unwrap(), update);
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        let _ = decode_update(&bytes);
        let _ = decode_counters(&bytes);
    }

    #[test]
    fn statuses_and_counters(status in routes::router_status(), counters in vec(routes::counters(), 0..3)) {
        let bytes = pb::RouterStatus::from(&status).encode_to_vec();
        let message = pb::RouterStatus::decode(bytes.as_slice()).unwrap();
        prop_assert_eq!(RouterStatus::try_from(message).unwrap(), status);
        prop_assert_eq!(decode_counters(&encode_counters(&counters)).unwrap(), counters);
    }
}

#[test]
fn a_large_update_travels_in_parts_and_arrives_as_one() {
    let certificate = |n: u32| {
        let served = ServedCertificate {
            host: format!("h{n}.example.com"),
            chain_pem: "c".repeat(10_000),
            ..ServedCertificate::default()
        };
        RoutingItem::Certificate(served.into())
    };
    let mut parts = Parts::default();
    for (complete, certificates, messages) in [(true, 1000, 3), (false, 1, 1), (true, 0, 1)] {
        let update = RoutingUpdate {
            index: 7,
            complete,
            put: (0..certificates).map(certificate).collect(),
            removed: vec![certificate(1000).key()],
        };
        let sent = split(&update);
        assert_eq!(sent.len(), messages);
        assert!(sent.iter().all(|part| part.encoded_len() < 5 << 20));
        let joined = sent.into_iter().filter_map(|it| parts.add(it).unwrap());
        assert!(joined.eq([update]));
    }
}

#[test]
fn unknown_kinds_are_skipped_and_a_status_is_bounded() {
    let later = pb::RoutingUpdate {
        put: vec![pb::RoutingItem { item: None }],
        removed: vec![pb::RoutingKey { key: None }],
        ..Default::default()
    };
    assert_eq!(later.try_into(), Ok(RoutingUpdate::default()));
    let long = pb::RouterStatus {
        refused: vec!["192.0.2.1".into(); 5000],
        ..Default::default()
    };
    assert_eq!(RouterStatus::try_from(long).unwrap().refused.len(), 1024);
}
