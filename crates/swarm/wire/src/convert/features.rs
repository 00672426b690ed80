//! The features of a node. The low 16 bits of their word are sent and stored as four flags.

use crate::pb::objects as pb;
use model::Features;

/// The bits that `has_networks`, `has_monitor_socket`, `confines_volumes` and `has_claims` stand for.
const FLAGS: [u64; 4] = [0x000f, 0x0180, 0x0200, 0xfc70];
const FLAGGED: u64 = 0xffff;

/// A description that has only the fields for the features.
pub(super) fn write_features(features: Features) -> pb::NodeDescription {
    let word = features.to_word();
    let [
        has_networks,
        has_monitor_socket,
        confines_volumes,
        has_claims,
    ] = FLAGS.map(|bits| word & bits != 0);
    pb::NodeDescription {
        has_networks,
        has_monitor_socket,
        confines_volumes,
        has_claims,
        features: word & !FLAGGED,
        ..pb::NodeDescription::default()
    }
}

pub(super) fn read_features(description: &pb::NodeDescription) -> Features {
    let flags = [
        description.has_networks,
        description.has_monitor_socket,
        description.confines_volumes,
        description.has_claims,
    ];
    let set = FLAGS.into_iter().zip(flags).filter(|(_, is_set)| *is_set);
    Features::from_word(
        set.fold(description.features & !FLAGGED, |word, (bits, _)| {
            word | bits
        }),
    )
}
