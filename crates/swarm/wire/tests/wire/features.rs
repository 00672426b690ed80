//! The table of features agrees with the released formats, and older managers are refused what it says.

use model::backup::BackupChange;
use model::control::Write;
use model::feature::{NeededBy, Release};
use model::volume::backup::VolumeBackupChange;
use model::{Driver, Feature, Features, NodeDescription, ServiceSpec, TaskSpec};
use std::sync::Arc;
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
        PublishedPorts | Networks | HostGateway | LogOptions => "NodeDescription.has_networks ",
        MonitorSocket | SwapLimits => "NodeDescription.has_monitor_socket ",
        ConfinedVolumes => "NodeDescription.confines_volumes ",
        Fluentd | Gelf | DefaultLogDriver | VolumeArchives | NewerApi | Turns => {
            "NodeDescription.has_claims "
        }
        Claims => "Change.create_claim ",
        Moves => "Change.volume_move ",
        CaRotation => "Change.set_trust ",
        Restore => "Change.recovery ",
        Audit => "Change.audit ",
        Backups => "Change.backup ",
        Canaries => "ServiceSpec.update_canary ",
        Pins => "TaskSpec.image_pin ",
        Handovers | CodeRollbacks => "Service.handover ",
        Stacks => "Change.stack ",
        Users => "objects.User.",
        Copies => "Node.copies ",
        FullDisks => "NodeDescription.disk_nearly_full ",
        OutdatedBackups => "Backups.predates_root ",
        Reasons => "UpdateStatus.reason ",
        Routes => "ServiceSpec.routes ",
        Addresses => "objects.FloatingAddress.",
        AddressChecks => "FloatingAddress.is_unserved ",
        AccountBindings => "RoutingSettings.acme_binding ",
        OrderDetails => "CertificateOrder.token ",
        Unready => "TaskStatus.unready ",
        Notifications => "Change.receivers ",
        BackupChecks => "ClaimBackups.damage ",
        BackupHistories => "Claim.origin ",
        DisposableStacks => "Grant.disposable ",
        VolumeBackups => "Change.volume_backups ",
        Standbys => "Change.standbys ",
        NamedVolumes => "VolumeCopies.named ",
        ClampedTimes | BucketHosts | Reinstatement => "Change.clamp_times ",
        FormerDestinations => "Backups.predates_target ",
        StateInDestination => "BackupChange.set_up ",
        LabelAuthors => "ServiceSpec.labels_of ",
        MoveFaults => "VolumeMove.fault ",
        Readiness => "Route.ready ",
        RouteOptions => "Route.forward_auth ",
        Releases => "StackRevision.source ",
        SyncStandbys => "Standbys.in_step ",
        FailoverOptions | ConvertedCopies => "StandbyPolicy.failover_after ",
        UnsyncedWrites => "PromoteStandby.may_lack_writes ",
        StartChecks | UndoneMoves | ProjectFiles | LateRounds => "VolumeMove.undoes ",
        RebootQueues => "RebootRun.asking ",
        ProviderChecks => "Provider.servers ",
        Providers => "RoutingState.providers ",
        Encryption => "Cluster.encryption ",
        Reboots | WhatIf => "Change.set_reboots ",
        OneOffTasks | PortForwards | PathRestores | TrackedWrites => "VolumeMove.undoes ",
        RebootRequests => "RebootWindow.set_at ",
        BackupGuards => "ClaimBackups.checks ",
        NewPassphrase => "BackupTarget.wrapping_key ",
        StackRecords => "StackSource.record ",
        OneHost | AsUnderCompose => "StackSource.record ",
        StackRestores => "Stack.restore ",
        AutoBackups => "VolumeBackupPolicy.is_auto ",
        Weights => "Change.set_weights ",
        Relocations => "Change.explain_failover ",
        SpareCopies => "MoveLeftover.spare ",
        StartTimes => "Task.start_time ",
        UnsetOrders | CopiedTasks | Queues | FormerPorts => "UpdateConfig.is_order_unset ",
        UnsavedWrites => "UpdateConfig.is_order_unset ",
        ContainerDetails => "ContainerStatus.details ",
        BucketVersions => "BackupTarget.keeps_versions ",
        AutoEncryption | ClosedClones => "UpdateConfig.is_order_unset ",
        HostRoutes => "NodeDescription.routes ",
        LastRounds => "MoveLeftover.is_handed_over ",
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

fn service(change: &dyn Fn(&mut TaskSpec)) -> Write {
    let mut spec = ServiceSpec::default();
    change(Arc::make_mut(&mut spec.task));
    Write::CreateService(spec.into())
}

fn logging(name: &str) -> Write {
    let (name, options) = (name.to_owned(), Default::default());
    let driver = Driver { name, options };
    service(&|task| task.log_driver = Some(driver.clone()))
}

#[test]
fn a_write_is_refused_by_name_until_the_managers_have_its_feature() {
    let gateway = service(&|task| task.container.hosts.push("host-gateway host".into()));
    let record = Write::Record {
        action: "container.exec".into(),
        object: "web".into(),
    };
    let promote = Write::PromoteService {
        id: "s".into(),
        version: 1,
    };
    let claim = |replace| Write::ClaimVolume {
        volume: "data".into(),
        node: "n".into(),
        mark: "t".into(),
        replace,
    };
    let user = Write::User(Box::new(model::user::UserWrite {
        name: "ann".into(),
        action: model::user::UserAction::Remove,
        confirmed: Vec::new(),
    }));
    let rotate = Write::RotateCa {
        version: 1,
        change: model::trust::CaChange::Abort,
        skip_absent: false,
    };
    for (feature, write) in [
        (Feature::Networks, Write::RemoveNetwork("n".into())),
        (Feature::HostGateway, gateway),
        (Feature::LogOptions, logging("local")),
        (Feature::Fluentd, logging("fluentd")),
        (Feature::Gelf, logging("gelf")),
        (Feature::Claims, claim(false)),
        (
            Feature::Standbys,
            Write::FailOver {
                volume: "shop_data".into(),
                to: "n1".into(),
                force: false,
                is_impaired: false,
            },
        ),
        (Feature::Moves, Write::CancelMove("data".into())),
        (Feature::CaRotation, rotate),
        (Feature::Audit, record),
        (Feature::Backups, Write::Backup(BackupChange::RunNow)),
        (
            Feature::StateInDestination,
            Write::Backup(BackupChange::SetUp(Box::default())),
        ),
        (
            Feature::OneOffTasks,
            Write::RunOneOff {
                id: "s".into(),
                asked: Default::default(),
            },
        ),
        (Feature::Canaries, promote),
        (Feature::Users, user),
        (
            Feature::Reboots,
            Write::Reboots(model::reboot::RebootWrite::Cancel),
        ),
        (
            Feature::Notifications,
            Write::Receivers(model::notify::ReceiverChange::Remove("a".into()).into()),
        ),
        (Feature::Copies, claim(true)),
        (
            Feature::VolumeBackups,
            Write::VolumeBackups(VolumeBackupChange::RemoveDestination),
        ),
    ] {
        assert!(feature.needed_by().contains(&NeededBy::Managers));
        let refused = |format| formats::news_of_write(&write, format).map(|news| news.what);
        assert_eq!(refused(feature.format() - 1).unwrap(), feature.name());
        assert_eq!(refused(feature.format()), None, "{feature:?}");
    }
}
