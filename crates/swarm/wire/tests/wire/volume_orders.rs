//! A node's report about its volumes, and the leader's orders.

use crate::any::{copies, move_orders, move_report, texts, volume_backups};
use model::volume::orders::{Answer, FromLeader, MAX_PARTS, Orders, Part, Report};
use model::volume::standby;
use proptest::prelude::*;
use std::sync::Arc;
use wire::DecodeError;
use wire::pb::volume_orders as pb;
use wire::volume_orders::{decode_report, encode_report};

fn orders() -> impl Strategy<Value = Orders> {
    (any::<u64>(), move_orders(), volume_backups::orders()).prop_map(
        |(index, moves, (backups, repositories))| Orders {
            index,
            moves,
            backups,
            repositories,
            standby_version: !index,
            protected: [model::volume::orders::ProtectedVolume {
                name: "data".into(),
                node: "node".into(),
                host: "host".into(),
                service: "db".into(),
            }]
            .into(),
            protected_version: index / 2,
            disposals: vec![model::stack::disposable::Disposal {
                volume: "data".into(),
                stamp: index.to_string(),
                deletes: index % 2 == 1,
            }],
        },
    )
}

fn report(parts: impl IntoIterator<Item = Part>) -> Report {
    let parts = (1..).zip(parts.into_iter().map(Arc::new)).collect();
    Report { port: 2378, parts }
}

proptest! {
    #[test]
    fn orders_and_answers_round_trip(orders in orders(), number in any::<u64>(), revoke in texts()) {
        let standbys = Answer::Standbys(standby::Orders { revoke, ..standby::Orders::default() });
        let answers = [Answer::Recorded, Answer::Refused, standbys].map(|it| FromLeader::Answer(number, it));
        for message in answers.into_iter().chain([FromLeader::Orders(orders)]) {
            prop_assert_eq!(FromLeader::try_from(pb::FromLeader::from(&message)).unwrap(), message);
        }
    }

    #[test]
    fn a_report_round_trips_and_has_its_copies_only_once(
        of_move in move_report(), of_backup in volume_backups::report(), copies in copies(), leased in texts(),
    ) {
        let standbys = Part::Standbys(standby::Report { leased, ..standby::Report::default() });
        let report = report([Part::Move(of_move), Part::Backup(of_backup), Part::Copies(copies), standbys]);
        let none = Report::default();
        prop_assert_eq!(&decode_report(encode_report(&report, &none), &none).unwrap(), &report);
        let again = encode_report(&report, &report);
        prop_assert_eq!((again.parts.len(), again.same_copies), (3, Some(3)));
        prop_assert!(decode_report(again.clone(), &none).is_err());
        prop_assert_eq!(decode_report(again, &report).unwrap(), report);
    }
}

#[test]
fn a_report_has_a_limited_number_of_parts() {
    let decode = |count| {
        let parts = std::iter::repeat_n(Part::Standbys(standby::Report::default()), count);
        let none = Report::default();
        decode_report(encode_report(&report(parts), &none), &none).map(drop)
    };
    assert_eq!(decode(MAX_PARTS), Ok(()));
    let refused = decode(MAX_PARTS + 1);
    assert!(matches!(refused, Err(DecodeError::OutOfRange { .. })));
}
