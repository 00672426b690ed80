//! The features of a node. Releases up to 0.3.0 have four flags for them; later features are in one field.

use crate::pb::objects as pb;
use model::feature::Release;
use model::{Feature, Features};

/// The last release whose features have flags.
const LAST_WITH_FLAGS: Release = Release::V0_3;

/// A description that has only the fields for the features.
pub(super) fn write_features(features: Features) -> pb::NodeDescription {
    pb::NodeDescription {
        has_networks: features.has(Feature::Networks),
        has_monitor_socket: features.has(Feature::MonitorSocket),
        confines_volumes: features.has(Feature::ConfinedVolumes),
        has_claims: features.has(Feature::Claims),
        features: features.to_word() & !LAST_WITH_FLAGS.features().to_word(),
        ..pb::NodeDescription::default()
    }
}

pub(super) fn read_features(description: &pb::NodeDescription) -> Features {
    let with_flags = LAST_WITH_FLAGS.features();
    let is_set = |feature: &Feature| match feature {
        _ if feature.since() == Release::V0_2 => description.has_networks,
        Feature::MonitorSocket | Feature::SwapLimits => description.has_monitor_socket,
        Feature::ConfinedVolumes => description.confines_volumes,
        _ => description.has_claims,
    };
    let flagged: Features = with_flags.iter().filter(is_set).collect();
    Features::from_word(description.features & !with_flags.to_word()).and(flagged)
}
