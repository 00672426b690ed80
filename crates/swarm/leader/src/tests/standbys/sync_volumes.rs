//! The limit of synchronous volumes on a node.

use super::in_step::{ask, with_sync};
use super::*;
use model::volume::standby::MAX_SYNC_VOLUMES;

const SYNC: &str = "sync=commit,failover=auto";

fn with_volumes(name: &str, replicas: u64, volumes: usize) -> ServiceSpec {
    let add = |spec, n| mounting(&spec, &format!("{name}{n}-{{{{.Task.Slot}}}}"), false);
    (0..volumes).fold(replicated(name, replicas), add)
}

/// Stores a service as an earlier release would, with its volumes on `node`.
fn store(s: &mut Swarm, name: &str, node: &str, volumes: usize) -> ServiceId {
    let spec = on(&with_volumes(name, 1, volumes), node);
    let id = s.h.start(spec.clone());
    let if_version = s.h.store.service(&id).unwrap().meta.version;
    s.h.write(vec![Change::UpdateService {
        id: id.clone(),
        if_version,
        spec: labelled(spec, SYNC).into(),
        cause: model::service::RevisionCause::Update,
        status: None,
    }]);
    s.pass(5);
    id
}

#[test]
fn new_synchronous_volumes_and_their_standbys_go_only_where_there_is_room() {
    let mut s = with_sync(SYNC);
    let id =
        s.h.start(labelled(with_volumes("big", 2, MAX_SYNC_VOLUMES), SYNC));
    s.pass(5);
    assert_eq!(s.h.placements(&id), "b:1");
    let reason = s.h.reason(&id);
    assert!(
        reason.contains("synchronous volumes, and the limit is 64"),
        "{reason}"
    );
    let status = s.coordinator.status(&s.h.store, s.now);
    assert!(status[0].copies.is_empty(), "{status:?}");
    assert!(status[0].shortage.contains("would have 65"), "{status:?}");
}

#[test]
fn a_label_makes_no_more_volumes_synchronous_than_their_node_may_have() {
    for (volumes, is_accepted) in [(MAX_SYNC_VOLUMES - 1, true), (MAX_SYNC_VOLUMES, false)] {
        let mut s = with_sync(SYNC);
        let spec = on(&with_volumes("big", 1, volumes), "a");
        let id = s.h.start(spec.clone());
        assert_eq!(
            s.h.update(&id, labelled(spec.clone(), SYNC)).is_ok(),
            is_accepted
        );
        s.h.execute(Write::RemoveService(id)).unwrap();
        let again = Write::CreateService(labelled(spec, SYNC).into());
        assert_eq!(s.h.execute(again).is_ok(), is_accepted);
    }
}

#[test]
fn a_full_node_stops_no_stored_service_no_failover_and_no_next_standby() {
    let mut s = with_sync(SYNC);
    ask(&mut s, "a");
    let stored = [("left", "b"), ("right", "c")]
        .map(|(name, node)| store(&mut s, name, node, MAX_SYNC_VOLUMES + 1));
    let spec = ServiceSpec::clone(&s.h.store.service(&stored[0]).unwrap().spec);
    let before = s.h.running(&stored[0]);
    s.h.update(&stored[0], changed(&spec, |task| task.force_update += 1))
        .unwrap();
    s.pass(10);
    assert_eq!(s.h.placements(&stored[0]), "b:1");
    assert_ne!(s.h.running(&stored[0]), before);

    s.lose("a", 60);
    assert_eq!(
        (s.h.placements(&s.db).as_str(), s.nodes().as_str()),
        ("c:1", "cb")
    );
}

#[test]
fn a_removed_service_comes_back_although_others_have_taken_its_room() {
    let mut s = with_sync(SYNC);
    let spec = labelled(on(&with_volumes("site", 1, 2), "a"), SYNC);
    let id = s.h.start(spec.clone());
    s.pass(5);
    s.h.execute(Write::RemoveService(id)).unwrap();
    s.pass(30);
    store(&mut s, "other", "a", MAX_SYNC_VOLUMES - 1);
    let id = s.h.start(spec);
    s.pass(5);
    assert_eq!(s.h.placements(&id), "a:1");
}
