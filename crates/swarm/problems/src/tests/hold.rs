//! Nodes that are held at an earlier release.

use super::*;
use model::NodeDescription;
use model::feature::Release;
use model::node::ManagerStatus;

/// A swarm in the format of `log`, whose manager runs `version` and announces the features of `announced`.
fn swarm_with(log: Release, version: &str, announced: Release) -> Store {
    let description = Box::new(NodeDescription {
        hostname: "m1".into(),
        engine_version: version.into(),
        features: announced.features(),
        ..NodeDescription::default()
    });
    let (mut store, id) = (swarm(), || "n".into());
    let (format, manager) = (log.format(), Some(ManagerStatus::default()));
    let changes = vec![
        Change::RaiseFormat { format },
        Change::SetNodeManager { id: id(), manager },
        Change::SetNodeDescription {
            id: id(),
            description,
        },
    ];
    apply(&mut store, changes);
    store
}

#[test]
fn a_hold_is_a_note_and_refusals_name_it() {
    let store = swarm_with(Release::V0_7, "0.8.0", Release::V0_7);
    let [problems, notes] = said(&store, HOUR);
    assert_eq!(problems, "");
    assert!(notes.contains("held at version 0.7.0 by m1"), "{notes}");
    let refusal = store.refusal_by_managers("it");
    let expected =
        "node m1 is held at version 0.7.0, which does not know it: run 'starling swarm end-hold'";
    assert!(refusal.starts_with(expected), "{refusal}");
}

#[test]
fn a_hold_after_the_log_has_moved_on_is_a_problem() {
    let [problems, notes] = said(&swarm_with(Release::V0_8, "0.8.0", Release::V0_7), HOUR);
    assert!(
        problems.contains("no manager can return to 0.7.0"),
        "{problems}"
    );
    assert!(!notes.contains("held"), "{notes}");
}

#[test]
fn a_node_with_all_features_of_its_version_is_not_held() {
    for (version, announced) in [
        ("0.6.0", Release::V0_6),
        ("0.7.3", Release::V0_7),
        ("0.7.0", Release::V0_7),
        ("0.8.0", Release::V0_8),
        ("9.0.0", Release::CURRENT),
        // A leader of 0.3.0 stores no later features.
        ("0.7.0", Release::V0_3),
        ("", Release::V0_7),
    ] {
        let store = swarm_with(Release::V0_7, version, announced);
        assert!(!said(&store, HOUR).concat().contains("held"), "{version}");
        assert!(
            store.refusal_by_managers("it").contains("upgrade"),
            "{version}"
        );
    }
}
