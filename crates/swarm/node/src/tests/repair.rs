//! Demotion and promotion repair a manager that cannot use its log.

use super::promotion::request_role;
use super::rotation::shut_down;
use super::*;
use crate::swarm::{LocalState, Recover};
use model::NodeId;
use std::fs;
use std::path::{Path, PathBuf};
use test_support::eventually;

const SEGMENT: &str = "log-0000000000000000";

fn overwrite(raft: &Path) {
    let mut bytes = fs::read(raft.join(SEGMENT)).unwrap();
    bytes[1000..1064].fill(0xff);
    fs::write(raft.join(SEGMENT), bytes).unwrap();
}

impl TestNode {
    fn raft_dir(&self) -> PathBuf {
        self.dir.path().join("swarm/raft")
    }

    fn raft_id(&self) -> u64 {
        self.swarm.manager().unwrap().raft_id()
    }

    async fn damaged(self, damage: fn(&Path)) -> TestNode {
        self.swarm.shutdown().await;
        damage(&self.raft_dir());
        let node = self.restarted().await;
        let info = node.swarm.info();
        assert_eq!(info.state, LocalState::Error);
        assert!(
            info.error.contains("demote this node and promote it again"),
            "{}",
            info.error
        );
        node
    }

    /// Tells the node its role once, as its agent would, and waits until it has taken it.
    async fn takes_role(&self, role: Role) {
        self.swarm.note_role(role);
        let has_role = || {
            let info = self.swarm.info();
            let serves = info.control_available == (role == Role::Manager);
            info.state == LocalState::Active && info.role == Some(role) && serves
        };
        eventually("the role", has_role).await;
    }

    /// Waits until `node` votes, under another Raft ID than `old`.
    async fn has_new_voter(&self, node: &NodeId, old: u64) {
        let is_new =
            |it: &consensus::Member| it.node_id == node.as_str() && it.voter && it.raft_id != old;
        let manager = self.swarm.manager().unwrap();
        eventually("a new voter", || manager.members().iter().any(is_new)).await;
        eventually("its record", || {
            manager.local(|view| view.node(node).unwrap().manager.is_some())
        })
        .await;
    }
}

async fn demote_and_promote(manager: &TestNode, node: &NodeId) {
    for role in [Role::Worker, Role::Manager] {
        request_role(manager, node, role).await.unwrap();
    }
    let manager = manager.swarm.manager().unwrap();
    let is_promoted = || manager.local(|view| view.node(node).unwrap().role == Role::Manager);
    eventually("the promotion", is_promoted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_without_a_usable_log_returns_only_under_a_new_raft_id() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let mut node = TestNode::joined(&first, Role::Manager).await;
    let id = node.membership().node;
    first.create_service("web").await;
    let damages: [fn(&Path); 4] = [
        overwrite,
        |raft| rooted::remove_tree(raft).unwrap(),
        |raft| fs::write(raft.join(SEGMENT), "").unwrap(),
        |raft| fs::write(raft.join("key"), "1 0").unwrap(),
    ];
    for damage in damages {
        let old = node.raft_id();
        node = node.damaged(damage).await;
        // The node misses the time in which it is a worker.
        demote_and_promote(&first, &id).await;
        node.takes_role(Role::Manager).await;
        first.has_new_voter(&id, old).await;
        assert_eq!(node.service_names().await, ["web"]);
        let state = node.dir.path().join("swarm/state.json");
        let has_joined = || {
            fs::read_to_string(&state)
                .unwrap()
                .contains(r#""joined": true"#)
        };
        eventually("the stored membership", has_joined).await;
    }
    shut_down([node, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_manager_keeps_its_log_and_follows_a_forced_new_cluster() {
    let first = TestNode::first_manager().await;
    let node = TestNode::joined(&first, Role::Manager).await;
    let (id, old) = (node.membership().node, node.raft_id());
    node.create_service("web").await;
    let node = node.damaged(overwrite).await;
    let damaged = fs::read(node.raft_dir().join(SEGMENT)).unwrap();
    first
        .swarm
        .force_new_cluster(Recover::default())
        .await
        .unwrap();
    node.takes_role(Role::Worker).await;

    let set_aside = node.dir.path().join("swarm/set-aside");
    let kept = fs::read_dir(&set_aside).unwrap().next().unwrap().unwrap();
    assert!(fs::read(kept.path().join(SEGMENT)).unwrap() == damaged);
    assert!(node.swarm.set_aside_problem().is_some());
    rooted::remove_tree(&set_aside).unwrap();
    assert_eq!(node.swarm.set_aside_problem(), None);

    request_role(&first, &id, Role::Manager).await.unwrap();
    node.takes_role(Role::Manager).await;
    first.has_new_voter(&id, old).await;
    assert_eq!(node.service_names().await, ["web"]);
    shut_down([node, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_was_off_during_its_demotion_and_promotion_joins_again() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let node = TestNode::joined(&first, Role::Manager).await;
    let (id, old) = (node.membership().node, node.raft_id());
    node.swarm.shutdown().await;
    demote_and_promote(&first, &id).await;
    let node = node.restarted().await;
    first.has_new_voter(&id, old).await;
    node.create_service("web").await;
    assert_eq!(node.swarm.set_aside_problem(), None);
    shut_down([node, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_uses_a_raft_id_that_a_failed_repair_has_given_up() {
    let node = TestNode::first_manager().await;
    node.swarm.stop_as_failed().await;
    // The repair has stored the state without the ID, and could not set the log aside.
    let file = node.dir.path().join("swarm/state.json");
    let stored = || -> serde_json::Value {
        serde_json::from_str(&fs::read_to_string(&file).unwrap()).unwrap()
    };
    let mut state = stored();
    assert!(state["raft"].take().is_object());
    fs::write(&file, state.to_string()).unwrap();

    let forced = node.swarm.force_new_cluster(Recover::default()).await;
    assert!(forced.is_err());
    assert!(stored()["raft"].is_null());

    let changed = node.swarm.change_address(Recover::default(), None).await;
    let error = changed.unwrap_err().to_string();
    assert!(error.contains("is incomplete"), "{error}");
    assert!(stored()["raft"].is_null());
    assert!(node.swarm.manager().is_none());
    node.swarm.shutdown().await;
}
