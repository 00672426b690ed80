//! The table of features agrees with the released formats, and each release announces its own.

use model::feature::Release;
use model::{Feature, Features, NodeDescription};
use wire::log::formats;
use wire::pb::objects as pb;

/// The fields of the log format of a release.
fn fields(release: Release) -> String {
    if release == Release::CURRENT {
        return formats::FIELDS.to_owned();
    }
    let root = std::env::var("CARGO_MANIFEST_DIR").unwrap();
    let format = release.format();
    std::fs::read_to_string(format!("{root}/../../../proto/formats/{format}.txt")).unwrap()
}

/// A part of the log's fields that came with the feature.
fn evidence(feature: Feature) -> &'static str {
    use Feature::*;
    match feature {
        UnsetOrders | CopiedTasks | Queues | FormerPorts => "UpdateConfig.is_order_unset ",
        UnsavedWrites => "UpdateConfig.is_order_unset ",
        ContainerDetails => "ContainerStatus.details ",
        BucketVersions => "BackupTarget.keeps_versions ",
        AutoEncryption | ClosedClones => "UpdateConfig.is_order_unset ",
        EarlierRestores => "StackRestore.earlier ",
        ChosenCopies => "RestoredVolume.is_chosen ",
        StackSettings => "Stack.settings ",
        Returns => "StackRevision.may_return ",
        RestoreUsers => "StackRestore.user ",
        MoveCauses | LogCopies | OutputCommit => "Stack.settings ",
        HostRoutes => "NodeDescription.routes ",
    }
}

#[test]
fn each_feature_begins_with_the_format_that_its_row_names() {
    assert_eq!(Release::CURRENT.format(), formats::NEWEST);
    assert_eq!(Release::ALL[0].format(), formats::OLDEST);
    for release in Release::ALL {
        let fields = fields(release);
        for &feature in Feature::ALL {
            assert_eq!(
                fields.contains(evidence(feature)),
                feature.is_in(release.format()),
                "{feature:?} in {release:?}"
            );
        }
    }
}

#[test]
fn each_release_announces_its_features_in_the_fields_that_it_has() {
    let of_0_4 = 1 << 22 | 1 << 26 | 1 << 27 | 1 << 28 | 1 << 29 | 1 << 30;
    // What the binary of 0.5.0 sends.
    let rows_of_0_5 = [36, 39, 40, 47, 48, 51, 52, 53, 55, 56, 57];
    let of_0_5 = rows_of_0_5.iter().fold(of_0_4, |bits, row| bits | 1 << row);
    let unknown = Features::from_word(Release::V0_5.features().to_word() | 63 << 58);
    assert!(unknown.has_all(Release::CURRENT.features()));
    for (features, flags, bits) in [
        (Release::V0_1.features(), [false; 4], 0),
        (Release::V0_2.features(), [true, false, false, false], 0),
        (Release::V0_3.features(), [true; 4], 0),
        (Release::V0_4.features(), [true; 4], of_0_4),
        (Release::V0_5.features(), [true; 4], of_0_5),
        (Release::V0_6.features(), [true; 4], of_0_5 | 1 << 58),
        (Release::V0_7.features(), [true; 4], of_0_5 | 2 << 58),
        (Release::V0_8.features(), [true; 4], of_0_5 | 3 << 58),
        (unknown, [true; 4], of_0_5 | 63 << 58),
    ] {
        let description = NodeDescription {
            features,
            ..NodeDescription::default()
        };
        let sent = pb::NodeDescription::from(&description);
        let sent_flags = [
            sent.has_networks,
            sent.has_monitor_socket,
            sent.confines_volumes,
            sent.has_claims,
        ];
        assert_eq!((sent_flags, sent.features), (flags, bits));
        assert_eq!(NodeDescription::try_from(sent).unwrap(), description);
    }
}
