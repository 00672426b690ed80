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
    let store = swarm_with(Release::V0_6, "0.7.0", Release::V0_6);
    let [problems, notes] = said(&store, HOUR);
    assert_eq!(problems, "");
    assert!(notes.contains("held at version 0.6.0 by m1"), "{notes}");
    let refusal = store.refusal_by_managers("it");
    let expected =
        "node m1 is held at version 0.6.0, which does not know it: run 'starling swarm end-hold'";
    assert!(refusal.starts_with(expected), "{refusal}");
}

#[test]
fn a_node_is_held_at_the_release_whose_features_it_announces() {
    for release in [Release::V0_6, Release::V0_7] {
        let [_, notes] = said(&swarm_with(release, "0.8.0", release), HOUR);
        let expected = format!("held at version {} by m1", release.version());
        assert!(notes.contains(&expected), "{notes}");
    }
}

#[test]
fn a_hold_after_the_log_has_moved_on_is_a_problem() {
    let [problems, notes] = said(&swarm_with(Release::V0_7, "0.7.0", Release::V0_6), HOUR);
    assert!(
        problems.contains("no manager can return to 0.6.0"),
        "{problems}"
    );
    assert!(!notes.contains("held"), "{notes}");
}

#[test]
fn a_node_with_all_features_of_its_version_is_not_held() {
    for (version, announced) in [
        ("0.6.0", Release::V0_6),
        ("0.6.3", Release::V0_6),
        ("0.7.0", Release::V0_7),
        ("0.8.0", Release::V0_8),
        ("9.0.0", Release::CURRENT),
        // A leader of 0.3.0 stores no later features.
        ("0.7.0", Release::V0_3),
        ("", Release::V0_6),
    ] {
        let store = swarm_with(Release::V0_6, version, announced);
        assert!(!said(&store, HOUR).concat().contains("held"), "{version}");
        assert!(
            store.refusal_by_managers("it").contains("upgrade"),
            "{version}"
        );
    }
}

#[test]
fn a_refusal_names_no_hold_while_an_older_manager_is_the_cause() {
    let store = swarm_with(Release::V0_5, "0.7.0", Release::V0_6);
    assert!(store.refusal_by_managers("it").contains("upgrade"));
}
