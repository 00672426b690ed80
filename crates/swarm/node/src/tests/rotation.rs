//! Rotations of the CA, and nodes that were absent. No agents run here, so the leader counts all nodes as absent.

use super::*;
use manager::{Connector, connect_with};
use model::cluster::RootCa;
use model::trust::{CaChange, Phase};
use model::{Cluster, NodeId};
use pki::{CertificateAuthority, Credentials, Identity, Issued, new_key, signing_request, tls};
use std::path::PathBuf;
use tonic::transport::Channel;
use wire::pb::ca::RenewRequest;
use wire::pb::ca::ca_client::CaClient;
use wire::pb::control::FormatRequest;

impl TestNode {
    fn certificates(&self) -> PathBuf {
        self.dir.path().join("swarm/certificates")
    }

    fn stored(&self) -> Identity {
        Identity::load(&self.certificates()).unwrap().unwrap()
    }

    async fn cluster_now(&self) -> Arc<Cluster> {
        let found = self.swarm.query(Query::Cluster).await;
        found.unwrap().cluster.unwrap()
    }

    pub(super) async fn change_ca(&self, change: CaChange, skip_absent: bool) {
        let version = self.cluster_now().await.meta.version;
        let write = Write::RotateCa {
            version,
            change,
            skip_absent,
        };
        self.swarm.write(write).await.unwrap();
    }

    /// Starts a rotation, and returns the new root.
    pub(super) async fn rotate(&self, skip_absent: bool) -> String {
        let (to, endorsement) = crate::ca::next_root(&*self.cluster_now().await, None).unwrap();
        let root = to.cert_pem.clone();
        let change = CaChange::Start {
            to: Box::new(to),
            endorsement,
            force_rotate: 1,
        };
        self.change_ca(change, skip_absent).await;
        root
    }

    pub(super) async fn trusts_only(&self, root: &str) {
        test_support::eventually("one root", || self.stored().root_pem() == root).await;
    }

    /// Waits until the node's own connections are accepted by `manager`.
    async fn is_accepted_by(&self, manager: &TestNode) {
        let connector = self.membership().connector;
        let accepted = async || {
            let channel = connector.channel(&manager.addr()).await.ok()?;
            let mut client =
                wire::pb::dispatcher::dispatcher_client::DispatcherClient::new(channel);
            let images = client.service_images(wire::pb::dispatcher::WhichImages {});
            images.await.ok()
        };
        eventually_some("the node is accepted", accepted).await;
    }

    /// Stops the node, and gives it a certificate that has expired.
    async fn sleep_past_expiry(&self, ca: &RootCa) {
        self.swarm.shutdown().await;
        let own = self.stored();
        let expired = signed(ca, &own, own.key_pem().into(), Duration::ZERO);
        expired.store(&self.certificates()).unwrap();
        let certificate = pki::Certificate::from_pem(expired.certificate_pem()).unwrap();
        let end = pki::NodeCertificate::read(certificate.der())
            .unwrap()
            .not_after;
        let is_over = || end.elapsed().is_ok_and(|time| time.as_secs() >= 1);
        test_support::eventually("the expiry", is_over).await;
    }
}

/// An identity with the name and role of `like`, and this key.
fn signed(ca: &RootCa, like: &Identity, key: String, validity: Duration) -> Identity {
    let issued = Issued {
        node: like.node(),
        role: like.role(),
        cluster: like.cluster(),
        validity,
    };
    let authority = CertificateAuthority::load(ca).unwrap();
    let certificate = authority.issue(&signing_request(&key).unwrap(), &issued);
    Identity::new(ca.cert_pem.clone(), certificate.unwrap(), key).unwrap()
}

async fn channel_as(identity: &Identity, roots: &str, to: &TestNode) -> Option<Channel> {
    let (certificate, key) = (identity.certificate_pem(), identity.key_pem());
    let identity = Identity::new(roots.into(), certificate.into(), key.into()).unwrap();
    let connector = Connector::new(Arc::new(Credentials::new(identity).unwrap()));
    connector.channel(&to.addr()).await.ok()
}

async fn acts_as_manager(channel: Option<Channel>) -> bool {
    let Some(channel) = channel else { return false };
    let mut control = manager::control_client(channel);
    control.format(FormatRequest {}).await.is_ok()
}

async fn renewal(identity: &Identity, at: &TestNode) -> Result<(), String> {
    let config = tls::anonymous(&at.cluster_now().await.roots()).unwrap();
    let channel = connect_with(&at.addr(), config).await.unwrap();
    let request = RenewRequest {
        csr_pem: identity.signing_request().unwrap(),
        cert_pem: identity.certificate_pem().into(),
        ..Default::default()
    };
    let reply = CaClient::new(channel).renew(request).await;
    reply.map(drop).map_err(|status| status.message().into())
}

pub(super) async fn shut_down(nodes: impl IntoIterator<Item = TestNode>) {
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_key_and_tokens_open_nothing_from_the_start_of_a_rotation() {
    let manager = TestNode::first_manager().await;
    let absent = TestNode::joined(&manager, Role::Worker).await;
    absent.swarm.shutdown().await;
    let (old, old_token) = (
        manager.cluster_now().await,
        manager.join_request(Role::Manager),
    );
    let (real, hour) = (manager.stored(), Duration::from_secs(3600));
    let other_key = signed(&old.ca, &real, new_key().unwrap(), hour);
    let open = channel_as(&other_key, &old.roots(), &manager).await;
    assert!(acts_as_manager(open.clone()).await);
    let mut session = super::agent::FakeAgent::open(
        &Connector::new(Arc::new(Credentials::new(other_key.clone()).unwrap())),
        &manager.addr(),
    )
    .await;
    let kept = channel_as(&real, &old.roots(), &manager).await;

    let root = manager.rotate(false).await;
    let both = manager.cluster_now().await.roots();
    let ended = async { while let Ok(Some(_)) = session.incoming.message().await {} };
    test_support::in_time("the end of the open session", ended).await;
    assert!(!acts_as_manager(open).await);
    let outsider = TestNode::new().await;
    for finished in [false, true] {
        if finished {
            manager.change_ca(CaChange::Continue, true).await;
            manager.trusts_only(&root).await;
        }
        assert!(!acts_as_manager(channel_as(&other_key, &both, &manager).await).await);
        let error = renewal(&other_key, &manager).await.unwrap_err();
        assert!(error.contains("has recorded for this node"), "{error}");
        assert!(outsider.swarm.join(old_token.clone()).await.is_err());
        // This channel trusts only the old root, so it could not have reconnected after the end.
        assert!(acts_as_manager(kept.clone()).await);
    }
    assert!(!acts_as_manager(channel_as(&real, &both, &manager).await).await);
    shut_down([manager]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_come_back_after_two_rotations_and_the_expiry_of_their_certificates() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let third = TestNode::joined(&first, Role::Manager).await;
    let worker = TestNode::joined(&first, Role::Worker).await;
    let promoted = TestNode::joined(&first, Role::Worker).await;
    let ca = first.cluster_now().await.ca.clone();
    let sleepers = [third, worker, promoted];
    futures_util::future::join_all(sleepers.iter().map(|n| n.sleep_past_expiry(&ca))).await;
    let id: NodeId = sleepers[2].stored().node().clone();
    let found = first.swarm.query(Query::Nodes(Selector::Id(id.clone())));
    let node = found.await.unwrap().nodes.remove(0).node;
    let mut spec = node.spec.clone();
    spec.role = Role::Manager;
    let version = node.meta.version;
    let promote = Write::UpdateNode { id, version, spec };
    first.swarm.write(promote).await.unwrap();
    let mut root = String::new();
    for _ in 0..2 {
        root = first.rotate(true).await;
        first.trusts_only(&root).await;
        second.trusts_only(&root).await;
    }
    let mut nodes = vec![first, second];
    for sleeper in sleepers {
        let back = sleeper.restarted().await;
        back.trusts_only(&root).await;
        nodes.push(back);
    }
    let leader = eventually_some("a leader", async || nodes.iter().position(TestNode::leads)).await;
    nodes[3].is_accepted_by(&nodes[leader]).await;
    nodes[0].create_service("web").await;
    for manager in [&nodes[2], &nodes[4]] {
        let follows = || {
            let local = manager.swarm.manager();
            local.is_some_and(|m| m.local(|view| view.services().count() == 1))
        };
        test_support::eventually("the manager follows the log", follows).await;
    }
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_off_past_the_expiry_comes_back_in_the_middle_of_a_rotation() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let worker = TestNode::joined(&first, Role::Worker).await;
    let ca = first.cluster_now().await.ca.clone();
    worker.sleep_past_expiry(&ca).await;
    let root = first.rotate(false).await;
    tokio::join!(second.sleep_past_expiry(&ca), first.sleep_past_expiry(&ca));
    let nodes = [
        worker.restarted().await,
        first.restarted().await,
        second.restarted().await,
    ];
    for node in &nodes {
        node.trusts_only(&root).await;
    }
    nodes[2].create_service("web").await;
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_while_certificates_are_replaced_and_an_abort_restores_the_root() {
    let manager = TestNode::first_manager().await;
    let worker = TestNode::joined(&manager, Role::Worker).await;
    let old = manager.cluster_now().await.ca.cert_pem.clone();
    // The worker confirms the first phase and is absent in the second, because another node delays the first.
    let late = TestNode::joined(&manager, Role::Worker).await;
    late.swarm.shutdown().await;
    let root = manager.rotate(false).await;
    let (id, local) = (
        worker.stored().node().clone(),
        manager.swarm.manager().unwrap(),
    );
    let waits = || local.local(|view| view.cluster()?.waits_for(view.node(&id)?));
    test_support::eventually("the worker's report", || waits().is_none()).await;
    worker.swarm.shutdown().await;
    let late = late.restarted().await;
    test_support::eventually("a new certificate", || {
        manager.stored().issuer_pem() == root
    })
    .await;
    let cluster = manager.cluster_now().await;
    assert_eq!(
        cluster.trust.rotation.as_ref().unwrap().phase,
        Phase::Issuing
    );

    let joined = TestNode::joined(&manager, Role::Manager).await;
    assert_eq!(joined.stored().issuer_pem(), root);
    manager.change_ca(CaChange::Abort, false).await;
    let nodes = [manager, joined, late, worker.restarted().await];
    for node in &nodes {
        node.trusts_only(&old).await;
    }
    nodes[1].create_service("web").await;
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_replaces_its_key_and_the_old_one_renews_nothing() {
    let manager = TestNode::first_manager().await;
    let old = manager.stored();
    renewal(&old, &manager).await.unwrap();
    manager.swarm.renew_key_now().await.unwrap();
    assert_ne!(manager.stored().key_digest(), old.key_digest());
    let error = renewal(&old, &manager).await.unwrap_err();
    assert!(error.contains("has recorded for this node"), "{error}");
    let manager = manager.restarted().await;
    let root = manager.rotate(false).await;
    manager.trusts_only(&root).await;
    shut_down([manager]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_missed_a_rotation_is_renewed_without_a_leader() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let absent = TestNode::joined(&first, Role::Manager).await;
    absent.swarm.shutdown().await;
    let old = first.cluster_now().await.ca.clone();
    let root = first.rotate(true).await;
    first.trusts_only(&root).await;
    second.trusts_only(&root).await;
    first.swarm.shutdown().await;

    let hour = Duration::from_secs(3600);
    let other_key = signed(&old, &absent.stored(), new_key().unwrap(), hour);
    let request = RenewRequest {
        csr_pem: other_key.signing_request().unwrap(),
        cert_pem: other_key.certificate_pem().into(),
        ..Default::default()
    };
    let channel = connect_with(&second.addr(), tls::anonymous(&root).unwrap()).await;
    let mut ca = CaClient::new(channel.unwrap());
    let back = absent.restarted().await;
    assert!(ca.renew(request).await.is_err());
    back.trusts_only(&root).await;
    test_support::eventually("a leader", || second.leads() || back.leads()).await;
    back.create_service("web").await;
    shut_down([second, back]).await;
}
