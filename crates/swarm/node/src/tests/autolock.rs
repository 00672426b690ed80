//! Autolock: what is on a manager's disk at each step, and what opens it.

use super::promotion::{deliver_role, request_role};
use super::*;
use crate::swarm::{LocalState, Recover, UnlockError};
use model::cluster::UnlockKey;
use model::trust::CertificateRecord;
use pki::{Identity, WrappingKey};
use std::fs;
use std::path::PathBuf;
use test_support::eventually;

const LOCK: &str = "swarm/lock";
const TLS_KEY: &str = "swarm/certificates/swarm-node.key";
const CERTIFICATE: &str = "swarm/certificates/swarm-node.crt";
const RAFT_KEY: &str = "swarm/raft/key";

fn fingerprint(key: &UnlockKey) -> String {
    WrappingKey::parse(&key.0).unwrap().fingerprint()
}

impl TestNode {
    async fn with_autolock() -> (TestNode, UnlockKey) {
        let (node, mut init) = (TestNode::new().await, loopback());
        let key = WrappingKey::generate().unlock_key();
        init.spec.unlock_key = Some(key.clone());
        node.swarm.init(init).await.unwrap();
        node.assert_wrapped(true);
        (node, key)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn assert_wrapped(&self, expected: bool) {
        assert_eq!(self.path(LOCK).try_exists().unwrap(), expected);
        assert_eq!(self.read(TLS_KEY).contains("PRIVATE KEY"), !expected);
        // A worker has no Raft key.
        let raft = fs::read_to_string(self.path(RAFT_KEY)).unwrap_or_default();
        assert!(raft.contains(" wrapped ") == expected || raft.starts_with('\0'));
    }

    /// Commits a new key or none. This manager does not take a new key until it is read.
    async fn commit_key(&self, on: bool) -> Option<UnlockKey> {
        let found = self.swarm.query(Query::Cluster).await.unwrap();
        let cluster = found.cluster.unwrap();
        let mut spec = cluster.spec.clone();
        let key = on.then(|| self.swarm.new_unlock_key());
        spec.unlock_key.clone_from(&key);
        let write = Write::UpdateCluster {
            version: cluster.meta.version,
            spec,
            rotate_worker_token: false,
            rotate_manager_token: false,
        };
        self.swarm.write(write).await.unwrap();
        key
    }

    async fn takes(&self, key: Option<&UnlockKey>) {
        self.swarm.note_key_read();
        let has_it = || self.swarm.unlock_key_fingerprint() == key.map(fingerprint);
        eventually("the manager reports the key", has_it).await;
    }

    /// What the CA has recorded for this manager.
    fn record(&self) -> Option<CertificateRecord> {
        let manager = self.swarm.manager()?;
        manager.local(|view| view.node(manager.node())?.certificate.clone())
    }

    async fn replaces_key(&self, old: &str) {
        let is_gone = || self.record().is_some_and(|it| !it.has_key(old));
        eventually("the CA no longer knows the old TLS key", is_gone).await;
    }

    /// Restarts with these files, as a crash between two steps leaves them.
    async fn restarted_with(self, files: &[(&str, String)]) -> TestNode {
        self.swarm.shutdown().await;
        for (name, content) in files {
            fs::write(self.path(name), content).unwrap();
        }
        self.restarted().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_manager_refuses_everything_but_its_key_and_a_forced_leave() {
    let (node, key) = TestNode::with_autolock().await;
    node.create_service("web").await;
    node.swarm.renew_now().await.unwrap();
    node.assert_wrapped(true);
    let node = node.restarted().await;
    let info = node.swarm.info();
    assert_eq!(info.state, LocalState::Locked);
    assert!(info.error.contains(&fingerprint(&key)), "{}", info.error);
    let forced = node.swarm.force_new_cluster(Recover::default()).await;
    for refusal in [
        node.swarm
            .query(Query::Cluster)
            .await
            .unwrap_err()
            .to_string(),
        node.swarm.leave(false).await.unwrap_err().to_string(),
        forced.unwrap_err().to_string(),
    ] {
        assert!(refusal.contains("Swarm is encrypted"), "{refusal}");
    }
    assert_eq!(node.swarm.unlock("x").await, Err(UnlockError::Malformed));
    node.swarm.unlock(&key.0).await.unwrap();
    assert_eq!(node.swarm.unlock(&key.0).await, Err(UnlockError::NotLocked));
    node.swarm
        .force_new_cluster(Recover::default())
        .await
        .unwrap();
    assert_eq!(node.service_names().await, ["web"]);
    node.assert_wrapped(true);

    let node = node.restarted().await;
    node.swarm.leave(true).await.unwrap();
    assert!(
        !node.path("swarm").try_exists().unwrap() && !node.path("standby").try_exists().unwrap()
    );
    node.swarm.init(loopback()).await.unwrap();
    node.assert_wrapped(false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_at_each_step_of_enabling_rotating_and_disabling_loses_nothing() {
    let node = TestNode::first_manager().await;
    node.create_service("web").await;
    let first = node.commit_key(true).await.unwrap();
    node.swarm.shutdown().await;
    // Nobody has read the key, so the manager must not need it.
    node.assert_wrapped(false);
    let raft = fs::read_dir(node.path("swarm/raft")).unwrap();
    let raft = raft.map(|item| item.unwrap().path());
    let raft: Vec<_> = raft.map(|path| (fs::read(&path).unwrap(), path)).collect();
    let plain = [CERTIFICATE, TLS_KEY].map(|name| (name, node.read(name)));
    let exposed = Identity::load(&node.path("swarm/certificates"));
    let exposed = exposed.unwrap().unwrap().key_digest();
    let mut node = node.restarted().await;
    node.takes(Some(&first)).await;
    node.replaces_key(&exposed).await;

    // Enabling starts with the lock. `pki` and `consensus` test the steps of the files that are wrapped next.
    node.swarm.shutdown().await;
    rooted::remove_tree(&node.path("swarm/raft")).unwrap();
    fs::create_dir(node.path("swarm/raft")).unwrap();
    for (bytes, path) in raft {
        fs::write(path, bytes).unwrap();
    }
    node = node.restarted_with(&plain).await;
    node.swarm.unlock(&first.0).await.unwrap();
    assert_eq!(node.service_names().await, ["web"]);
    node.replaces_key(&exposed).await;
    node.assert_wrapped(true);

    // A rotation writes only the lock.
    let second = node.commit_key(true).await.unwrap();
    let mut node = node.restarted().await;
    let refusal = node.swarm.unlock(&second.0).await.unwrap_err().to_string();
    assert!(refusal.contains("needs the previous key"), "{refusal}");
    node.swarm.unlock(&first.0).await.unwrap();
    node.takes(Some(&second)).await;

    // Disabling writes the Raft key and the TLS key, and then removes the lock.
    let left = [(LOCK, node.read(LOCK)), (TLS_KEY, node.read(TLS_KEY))];
    node.commit_key(false).await;
    node.takes(None).await;
    for files in [&left[..], &left[..1]] {
        node = node.restarted_with(files).await;
        assert!(node.swarm.unlock(&first.0).await.is_err());
        node.swarm.unlock(&second.0).await.unwrap();
        node.takes(None).await;
        node.assert_wrapped(false);
    }
    assert_eq!(node.restarted().await.service_names().await, ["web"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_are_wrapped_exactly_while_a_node_is_a_manager() {
    let (first, key) = TestNode::with_autolock().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    second.assert_wrapped(true);
    let mut node = TestNode::joined(&first, Role::Worker).await;
    let id = node.swarm.info().node.unwrap();
    node.assert_wrapped(false);
    let plain_key = |node: &TestNode| {
        let identity = Identity::load(&node.path("swarm/certificates"));
        identity.unwrap().unwrap().key_digest()
    };
    let mut worker_key = plain_key(&node);
    for role in [Role::Manager, Role::Worker, Role::Manager] {
        request_role(&first, &id, role).await.unwrap();
        deliver_role(&first, &node, role).await;
        node.assert_wrapped(role == Role::Manager);
        match role {
            Role::Manager => node.replaces_key(&worker_key).await,
            Role::Worker => worker_key = plain_key(&node),
        }
    }

    // After a reboot it has no standby identity, and learns of its demotion once it is unlocked.
    node.swarm.shutdown().await;
    rooted::remove_tree(&node.path("standby")).unwrap();
    node = node.restarted().await;
    assert!(node.swarm.membership().borrow().is_none());
    request_role(&first, &id, Role::Worker).await.unwrap();
    node.swarm.unlock(&key.0).await.unwrap();
    deliver_role(&first, &node, Role::Worker).await;
    node.assert_wrapped(false);
    assert_eq!(
        node.restarted().await.swarm.info().state,
        LocalState::Active
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_identity_has_a_workers_rights_and_a_demotion_needs_no_key() {
    let (first, _) = TestNode::with_autolock().await;
    let _second = TestNode::joined(&first, Role::Manager).await;
    let node = TestNode::joined(&first, Role::Manager).await;
    let is_recorded = || node.record().is_some_and(|it| !it.standby_key.is_empty());
    eventually("the CA knows the standby key", is_recorded).await;
    let node = node.restarted().await;
    let membership = node.membership();
    assert!(node.swarm.is_locked());
    let channel = membership.connector.channel(&first.addr()).await.unwrap();
    let query = wire::pb::control::QueryRequest::from(&Query::Cluster);
    let refused = manager::control_client(channel.clone()).query(query).await;
    assert_eq!(refused.unwrap_err().code(), tonic::Code::PermissionDenied);

    let standby = Identity::load(&node.path("standby")).unwrap().unwrap();
    let request = wire::pb::ca::RenewRequest {
        csr_pem: standby.signing_request().unwrap(),
        cert_pem: standby.certificate_pem().into(),
        ..Default::default()
    };
    let mut ca = wire::pb::ca::ca_client::CaClient::new(channel);
    let renewed = ca.renew(request).await.unwrap().into_inner().cert_pem;
    let renewed = standby.renewed(renewed).unwrap();
    assert!(renewed.is_standby() && renewed.role() == Role::Worker);

    let id = membership.node;
    request_role(&first, &id, Role::Worker).await.unwrap();
    let manager = first.swarm.manager().unwrap();
    let is_demoted = || manager.local(|view| view.node(&id).unwrap().role == Role::Worker);
    eventually("the role in the state", is_demoted).await;
    node.swarm.note_role(Role::Worker);
    let is_active = || node.swarm.info().state == LocalState::Active;
    eventually("it is a worker", is_active).await;
    node.assert_wrapped(false);
    assert!(
        !node.path("swarm/raft").try_exists().unwrap()
            && !node.path("standby").try_exists().unwrap()
    );
    assert_eq!(node.restarted().await.swarm.info().node, Some(id));
}

#[test]
fn autolock_is_refused_by_name_while_a_manager_is_older() {
    let write = Write::UpdateCluster {
        version: 1,
        spec: ClusterSpec {
            unlock_key: Some(WrappingKey::generate().unlock_key()),
            ..ClusterSpec::default()
        },
        rotate_worker_token: false,
        rotate_manager_token: false,
    };
    let news = wire::log::formats::news_of_write(&write, 3).unwrap();
    assert!(news.what.contains("autolock"), "{}", news.what);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_manager_follows_managers_to_new_addresses() {
    let (first, _) = TestNode::with_autolock().await;
    let _second = TestNode::joined(&first, Role::Manager).await;
    let node = TestNode::joined(&first, Role::Manager).await;
    let is_recorded = || node.record().is_some_and(|it| !it.standby_key.is_empty());
    eventually("the CA knows the standby key", is_recorded).await;
    let file = "swarm/state.json";
    let mut state: serde_json::Value = serde_json::from_str(&node.read(file)).unwrap();
    state["managers"] = vec![node.addr()].into();
    let node = node.restarted_with(&[(file, state.to_string())]).await;

    // A rotation ends only after the locked manager has confirmed each step.
    let rotates = async || {
        let root = first.rotate(false).await;
        let has_ended = || first.swarm.info().cluster.unwrap().ca.cert_pem == root;
        eventually("the end of the rotation", has_ended).await;
    };
    node.swarm.hint().send_replace(Some(first.addr()));
    rotates().await;
    node.swarm.hint().send_replace(None);
    node.swarm.note_managers(vec![first.addr()]);
    node.swarm.note_epoch(7);
    rotates().await;

    let node = node.restarted().await;
    assert!(node.swarm.is_locked());
    let known = node.membership();
    assert_eq!((known.managers, known.epoch), (vec![first.addr()], 7));
}
