//! Promotion and demotion of nodes.

use super::*;
use crate::swarm::LocalState;
use model::control::ControlError;
use model::{Labels, NodeId};
use pki::JoinToken;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Asks `manager` to give `node` this role.
pub(super) async fn request_role(
    manager: &TestNode,
    node: &NodeId,
    role: Role,
) -> Result<(), ControlError> {
    let selector = Selector::Id(node.clone());
    let found = manager.swarm.query(Query::Nodes(selector)).await.unwrap();
    let object = &found.nodes[0].node;
    let write = Write::UpdateNode {
        id: node.clone(),
        version: object.meta.version,
        spec: model::NodeSpec {
            role,
            ..object.spec.clone()
        },
    };
    manager.swarm.write(write).await.map(drop)
}

/// Waits until the leader has assigned `node` its role, and passes it to the node as its agent would.
pub(super) async fn deliver_role(manager: &TestNode, node: &TestNode, role: Role) {
    let id = node.swarm.info().node.unwrap();
    eventually_some("the role in the state", async || {
        let view = manager.swarm.manager()?;
        view.local(|view| (view.node(&id)?.role == role).then_some(()))
    })
    .await;
    node.swarm.note_role(role);
    eventually_some("the role of the node", async || {
        let info = node.swarm.info();
        // The membership is published just after the state has changed.
        let published = node.swarm.membership().borrow().as_ref()?.role;
        let settled =
            info.state == LocalState::Active && info.role == Some(role) && published == role;
        (settled && info.control_available == (role == Role::Manager)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_becomes_a_manager_and_a_worker_again() {
    let first_manager = TestNode::first_manager().await;
    let node = TestNode::joined(&first_manager, Role::Worker).await;
    let id = node.swarm.info().node.unwrap();
    first_manager.create_service("before").await;

    request_role(&first_manager, &id, Role::Manager)
        .await
        .unwrap();
    deliver_role(&first_manager, &node, Role::Manager).await;
    eventually_some("two managers", async || {
        (first_manager.swarm.info().manager_count == 2).then_some(())
    })
    .await;
    assert_eq!(node.service_names().await, ["before"]);
    node.create_service("here").await;
    assert_eq!(first_manager.service_names().await, ["before", "here"]);

    // It is a manager after a restart, too.
    let node = node.restarted().await;
    assert_eq!(node.service_names().await, ["before", "here"]);

    request_role(&first_manager, &id, Role::Worker)
        .await
        .unwrap();
    deliver_role(&first_manager, &node, Role::Worker).await;
    assert_eq!(first_manager.swarm.info().manager_count, 1);
    assert!(!node.dir.path().join("swarm/raft").try_exists().unwrap());
    let error = node.swarm.query(Query::Cluster).await.unwrap_err();
    assert!(error.to_string().contains("Worker nodes can't"), "{error}");
    // The remaining manager has the quorum alone.
    first_manager.create_service("after").await;
    let node = node.restarted().await;
    assert_eq!(node.swarm.info().role, Some(Role::Worker));
    assert_eq!(node.swarm.info().node, Some(id));
    node.swarm.shutdown().await;
    first_manager.swarm.shutdown().await;
}

/// A file system that holds few files; unmounted when dropped.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// The number of files that it holds, including directories.
    const FILES: &str = "nr_inodes=64";

    pub(super) fn mount(on: PathBuf) -> SmallDisk {
        std::fs::create_dir(&on).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", Self::FILES, "tmpfs"]);
        let mounted = mount.arg(&on).status().expect("mount is installed");
        assert!(mounted.success(), "this test has to be run by root");
        SmallDisk(on)
    }

    /// Uses up all free inodes. Returns the files it created.
    pub(super) fn fill(&self) -> Vec<PathBuf> {
        let fillers = (0..).map(|n| self.0.join(format!("filler{n}")));
        let fits = |path: &PathBuf| std::fs::write(path, "").is_ok();
        fillers.take_while(fits).collect()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // If this fails, only the test's own directory is left behind.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

fn remove(path: impl AsRef<Path>) {
    std::fs::remove_file(path).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_with_a_full_disk_becomes_a_manager_when_there_is_room() {
    let first_manager = TestNode::first_manager().await;
    let dir = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(dir.path().join("disk"));
    let swarm = Swarm::open(SwarmConfig::new(disk.0.join("swarm"))).await;
    let node = TestNode { swarm, dir };
    let join = first_manager.join_request(Role::Worker);
    node.swarm.join(join).await.unwrap();
    let id = node.swarm.info().node.unwrap();
    let mut fillers = disk.fill();
    request_role(&first_manager, &id, Role::Manager)
        .await
        .unwrap();
    eventually_some("the role in the state", async || {
        let view = first_manager.swarm.manager()?;
        view.local(|view| (view.node(&id)?.role == Role::Manager).then_some(()))
    })
    .await;
    node.swarm.note_role(Role::Manager);
    let why = "No space left on device";
    eventually_some("the worker to report the full disk", async || {
        let info = node.swarm.info();
        let reported = info.error.contains("not changed its role") && info.error.contains(why);
        (reported && info.state == LocalState::Active && info.role == Some(Role::Worker))
            .then_some(())
    })
    .await;
    // Make room for the certificate but not for a log, so that the promotion gets halfway.
    remove(fillers.pop().unwrap());
    eventually_some("the manager to report the full disk", async || {
        let info = node.swarm.info();
        (info.state == LocalState::Error && info.error.contains(why)).then_some(())
    })
    .await;
    fillers.iter().for_each(remove);
    // No daemon restart is needed, because the agent repeats the role periodically.
    node.swarm.note_role(Role::Manager);
    eventually_some("a manager", async || {
        let info = node.swarm.info();
        (info.control_available && info.error.is_empty()).then_some(())
    })
    .await;
    first_manager.create_service("web").await;
    eventually_some("the state", async || {
        (node.service_names().await == ["web"]).then_some(())
    })
    .await;
    node.swarm.shutdown().await;
    first_manager.swarm.shutdown().await;
    drop(disk);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demoted_manager_finds_its_role_without_being_notified() {
    let first_manager = TestNode::first_manager().await;
    let second = TestNode::joined(&first_manager, Role::Manager).await;
    let third = TestNode::joined(&first_manager, Role::Manager).await;
    let id = third.swarm.info().node.unwrap();
    request_role(&second, &id, Role::Worker).await.unwrap();
    eventually_some("a worker", async || {
        let info = third.swarm.info();
        (info.state == LocalState::Active && info.role == Some(Role::Worker)).then_some(())
    })
    .await;
    for node in [third, second, first_manager] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_demoted_hands_over_first() {
    let mut nodes = vec![TestNode::first_manager().await];
    for _ in 0..2 {
        let next = TestNode::joined(&nodes[0], Role::Manager).await;
        nodes.push(next);
    }
    let leader = eventually_some("a leader", async || nodes.iter().position(TestNode::leads)).await;
    let old = nodes.remove(leader);
    let id = old.swarm.info().node.unwrap();
    request_role(&nodes[0], &id, Role::Worker).await.unwrap();
    eventually_some("a worker", async || {
        (old.swarm.info().role == Some(Role::Worker)).then_some(())
    })
    .await;
    nodes[1].create_service("after").await;
    assert_eq!(nodes[0].service_names().await, ["after"]);
    nodes.push(old);
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demotion_that_costs_the_quorum_is_refused_and_changes_nothing() {
    let first_manager = TestNode::first_manager().await;
    let id = first_manager.swarm.info().node.unwrap();
    let error = request_role(&first_manager, &id, Role::Worker)
        .await
        .unwrap_err();
    let text = "attempting to demote the last manager of the swarm";
    assert_eq!(error, ControlError::FailedPrecondition(text.into()));

    let second = TestNode::joined(&first_manager, Role::Manager).await;
    let third = TestNode::joined(&first_manager, Role::Manager).await;
    let (second_id, third_id) = (
        second.swarm.info().node.unwrap(),
        third.swarm.info().node.unwrap(),
    );
    third.swarm.shutdown().await;
    eventually_some("the third manager to be unreachable", async || {
        let all = Query::Nodes(Selector::All);
        let nodes = first_manager.swarm.query(all).await.ok()?.nodes;
        let third = nodes.iter().find(|n| n.node.id == third_id)?;
        (!third.reachable).then_some(())
    })
    .await;
    let error = request_role(&first_manager, &second_id, Role::Worker)
        .await
        .unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("this would result in a loss of quorum"),
        "{text}"
    );
    assert_eq!(second.swarm.info().role, Some(Role::Manager));
    // The unreachable manager may be demoted.
    request_role(&first_manager, &third_id, Role::Worker)
        .await
        .unwrap();
    eventually_some("two managers", async || {
        (first_manager.swarm.info().manager_count == 2).then_some(())
    })
    .await;
    for node in [second, first_manager] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_get_the_labels_of_their_token() {
    let first_manager = TestNode::first_manager().await;
    let labels = Labels::from([("zone".to_owned(), "a".to_owned())]);
    let create = Write::CreateToken {
        name: "zone-a".into(),
        role: Role::Worker,
        labels: labels.clone(),
    };
    first_manager.swarm.write(create).await.unwrap();
    let cluster = first_manager.swarm.info().cluster.unwrap();
    let token = &cluster.tokens[0];
    let text = crate::swarm::labelled_token(&cluster, token);
    assert!(JoinToken::parse(&text).is_ok());
    let join_request = Join {
        token: text.clone(),
        ..first_manager.join_request(Role::Worker)
    };
    let node = TestNode::new().await;
    node.swarm.join(join_request.clone()).await.unwrap();
    let all = Query::Nodes(Selector::All);
    let nodes = first_manager.swarm.query(all).await.unwrap().nodes;
    let of = |node: &TestNode| {
        let id = node.swarm.info().node.unwrap();
        let found = nodes.iter().find(|n| n.node.id == id).unwrap();
        (found.node.role, found.node.spec.labels.clone())
    };
    assert_eq!(of(&node), (Role::Worker, labels));
    assert_eq!(of(&first_manager), (Role::Manager, Labels::new()));

    let remove = Write::RemoveToken {
        name: "zone-a".into(),
    };
    first_manager.swarm.write(remove).await.unwrap();
    let late = TestNode::new().await;
    let error = late.swarm.join(join_request).await.unwrap_err().to_string();
    assert!(error.contains("A valid join token is necessary"), "{error}");
    let nodes: BTreeSet<_> = nodes.iter().map(|n| n.node.id.clone()).collect();
    assert_eq!(nodes.len(), 2);
    for node in [node, first_manager] {
        node.swarm.shutdown().await;
    }
}
