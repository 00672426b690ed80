//! Authorization, over real TLS.

use super::*;
use manager::{Connector, connect_with};
use pki::Credentials;
use pki::tls;
use std::os::unix::fs::PermissionsExt;
use tonic::Code;
use tonic::transport::Channel;
use wire::pb::ca::ca_client::CaClient;
use wire::pb::ca::{RenewRequest, RootRequest};
use wire::pb::control::control_client::ControlClient;
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;
use wire::pb::dispatcher::{Hello, ToManager, to_manager};
use wire::pb::logs::logs_client::LogsClient;
use wire::pb::membership::membership_client::MembershipClient;
use wire::raft::raft_client::RaftClient;

/// The status code of each manager-only call.
async fn manager_calls(channel: &Channel) -> Vec<Code> {
    let c = || channel.clone();
    let query = wire::pb::control::QueryRequest::from(&Query::Cluster);
    vec![
        ControlClient::new(c())
            .query(query)
            .await
            .map_or_else(|s| s.code(), |_| Code::Ok),
        RaftClient::new(c())
            .vote(wire::raft::VoteRequest::default())
            .await
            .map_or_else(|s| s.code(), |_| Code::Ok),
        LogsClient::new(c())
            .read(wire::pb::logs::ReadRequest::default())
            .await
            .map_or_else(|s| s.code(), |_| Code::Ok),
        MembershipClient::new(c())
            .leave(wire::pb::membership::LeaveRequest::default())
            .await
            .map_or_else(|s| s.code(), |_| Code::Ok),
    ]
}

async fn session(channel: &Channel) -> Code {
    let hello = ToManager {
        message: Some(to_manager::Message::Hello(Hello {
            description: Some((&model::NodeDescription::default()).into()),
            ..Hello::default()
        })),
    };
    let outgoing = tokio_stream::iter([hello]);
    let opened = DispatcherClient::new(channel.clone())
        .session(outgoing)
        .await;
    opened.map_or_else(|s| s.code(), |_| Code::Ok)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_docker_daemon_is_told_that_it_cannot_join() {
    use tonic::codegen::{Service as _, http};
    let manager = TestNode::first_manager().await;
    let config = tls::unverified().unwrap();
    let mut channel = connect_with(&manager.addr(), config).await.unwrap();
    let request = http::Request::post("/docker.swarmkit.v1.CA/GetRootCACertificate");
    let request = request.body(tonic::body::Body::empty()).unwrap();
    let ready = std::future::poll_fn(|context| channel.poll_ready(context));
    ready.await.unwrap();
    let response = channel.call(request).await.unwrap();
    let status = tonic::Status::from_header_map(response.headers()).unwrap();
    assert!(
        status.message().contains("Docker's hosts cannot join"),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_callers_workers_and_other_clusters_are_refused() {
    let first_manager = TestNode::first_manager().await;
    let addr = first_manager.addr();
    let root = first_manager
        .swarm
        .info()
        .cluster
        .unwrap()
        .ca
        .cert_pem
        .clone();

    let stranger = connect_with(&addr, tls::anonymous(&root).unwrap())
        .await
        .unwrap();
    assert_eq!(manager_calls(&stranger).await, [Code::Unauthenticated; 4]);
    assert_eq!(session(&stranger).await, Code::Unauthenticated);
    CaClient::new(stranger).root(RootRequest {}).await.unwrap();

    let worker = TestNode::joined(&first_manager, Role::Worker).await;
    let connector = worker
        .swarm
        .membership()
        .borrow()
        .clone()
        .unwrap()
        .connector;
    let channel = connector.channel(&addr).await.unwrap();
    assert_eq!(manager_calls(&channel).await, [Code::PermissionDenied; 4]);
    assert_eq!(session(&channel).await, Code::Ok);

    // A manager of another cluster that trusts this cluster's root.
    let other = TestNode::first_manager().await;
    let foreign = other.swarm.membership().borrow().clone().unwrap().connector;
    let error = foreign.channel(&addr).await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
    let config = foreign_client(&other, &root);
    let refused = match connect_with(&addr, config).await {
        Err(_) => true,
        // In TLS 1.3, a client learns only on its first read that its certificate was refused.
        Ok(channel) => CaClient::new(channel).root(RootRequest {}).await.is_err(),
    };
    assert!(refused);
    for node in [first_manager, worker, other] {
        node.swarm.shutdown().await;
    }
}

/// A client that presents the certificate of `node`'s cluster to a server of another cluster.
fn foreign_client(node: &TestNode, root: &str) -> Arc<rustls::ClientConfig> {
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    let file = |name: &str| node.dir.path().join("swarm/certificates").join(name);
    let certificate = CertificateDer::from_pem_file(file("swarm-node.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(file("swarm-node.key")).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_nodes_certificate_is_refused() {
    let first_manager = TestNode::first_manager().await;
    let worker = TestNode::joined(&first_manager, Role::Worker).await;
    let id = worker.swarm.info().node.unwrap();
    let connector = worker
        .swarm
        .membership()
        .borrow()
        .clone()
        .unwrap()
        .connector;
    let channel = connector.channel(&first_manager.addr()).await.unwrap();
    let write = Write::RemoveNode {
        id: id.clone(),
        force: true,
    };
    first_manager.swarm.write(write).await.unwrap();
    let error = DispatcherClient::new(channel.clone())
        .session(tokio_stream::empty())
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
    assert_eq!(
        error.message(),
        format!("Permission denied: node {id} was removed from swarm")
    );
    let identity = pki::Identity::load(&worker.dir.path().join("swarm/certificates"));
    let identity = identity.unwrap().unwrap();
    let renew = RenewRequest {
        csr_pem: identity.signing_request().unwrap(),
        cert_pem: identity.certificate_pem().into(),
        ..Default::default()
    };
    let error = CaClient::new(channel).renew(renew).await.unwrap_err();
    assert!(
        error.message().contains("was removed from swarm"),
        "{error}"
    );
    for node in [first_manager, worker] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_renewed_with_proof_of_the_key() {
    let first_manager = TestNode::first_manager().await;
    let worker = TestNode::joined(&first_manager, Role::Worker).await;
    let dir = worker.dir.path().join("swarm/certificates");
    let identity = pki::Identity::load(&dir).unwrap().unwrap();
    let root = identity.root_pem().to_owned();
    let renew = RenewRequest {
        csr_pem: identity.signing_request().unwrap(),
        cert_pem: identity.certificate_pem().into(),
        ..Default::default()
    };
    // Without a client certificate, as a node does whose certificate has expired.
    let channel = connect_with(&first_manager.addr(), tls::anonymous(&root).unwrap())
        .await
        .unwrap();
    let reply = CaClient::new(channel)
        .renew(renew)
        .await
        .unwrap()
        .into_inner();
    let renewed = identity.renewed(reply.cert_pem).unwrap();
    assert_eq!(renewed.node(), identity.node());
    assert_ne!(renewed.certificate_pem(), identity.certificate_pem());
    let credentials = Arc::new(Credentials::new(renewed).unwrap());
    let channel = Connector::new(credentials)
        .channel(&first_manager.addr())
        .await
        .unwrap();
    assert_eq!(session(&channel).await, Code::Ok);
    let mode = std::fs::metadata(dir.join("swarm-node.key"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    for node in [first_manager, worker] {
        node.swarm.shutdown().await;
    }
}

/// The state is restored from a snapshot, which is taken after each entry.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_manager_stays_locked_out_after_the_others_have_restarted() {
    let first_manager = TestNode::new().await;
    let init = Init {
        spec: ClusterSpec {
            snapshot_interval: 1,
            log_entries_for_slow_followers: 0,
            ..ClusterSpec::default()
        },
        ..loopback()
    };
    first_manager.swarm.init(init).await.unwrap();
    let gone = TestNode::joined(&first_manager, Role::Manager).await;
    let id = gone.swarm.info().node.unwrap();
    // The connector keeps its certificate, whatever happens to the node's membership.
    let connector = gone.swarm.membership().borrow().clone().unwrap().connector;
    gone.swarm.leave(true).await.unwrap();
    let remove = || async {
        let id = id.clone();
        let write = Write::RemoveNode { id, force: true };
        first_manager.swarm.write(write).await.ok()
    };
    eventually_some("the node is removed", remove).await;
    for at in 0..3 {
        first_manager.create_service(&format!("s{at}")).await;
    }

    let first_manager = first_manager.restarted().await;
    eventually_some("a leader", async || first_manager.leads().then_some(())).await;
    let channel = connector.channel(&first_manager.addr()).await.unwrap();
    assert_eq!(manager_calls(&channel).await, [Code::PermissionDenied; 4]);
    assert_eq!(session(&channel).await, Code::PermissionDenied);
    first_manager.swarm.shutdown().await;
}
