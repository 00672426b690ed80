use super::*;
use crate::clock::wall;
use consensus::{Member, StateMachine};
use model::cluster::{JoinSecret, RootCa};
use model::snapshot::{RemovedNode, Snapshot};
use model::trust::{CertificateRecord, Phase, Rotation};
use model::{Cluster, Node};
use pki::{Certificate, CertificateAuthority, Identity, Issued, new_key, signing_request};
use tonic::Code;

const CLUSTER: &str = "cluster";
const CALLER: &str = "caller";

/// A code, and a part of the message.
type Refusal = (Code, &'static str);
const NO_CERTIFICATE: Refusal = (Code::Unauthenticated, "needs a certificate");
const FOREIGN: Refusal = (Code::PermissionDenied, "another cluster");
const WORKER: Refusal = (Code::PermissionDenied, "a worker may not");
const DEMOTED: Refusal = (Code::PermissionDenied, "not a manager any more");
const REMOVED: Refusal = (Code::PermissionDenied, "was removed from swarm");
const NOT_IN_BACKUP: Refusal = (Code::FailedPrecondition, "containers keep running");
const REVOKED: Refusal = (Code::Unavailable, "its key is not recorded");

/// A manager, and a node that calls it.
struct Case {
    cluster: Cluster,
    /// The caller in the manager's state.
    node: Option<Node>,
    was_removed: bool,
    /// The time of the manager's state.
    time: Timestamp,
    /// The node IDs of the Raft group.
    members: Vec<&'static str>,
    /// `None` until Raft runs.
    leads: Option<bool>,
    /// The roots that the manager has on disk.
    roots: String,
    /// The caller's certificate and its root.
    certified: Option<(NodeCertificate, String)>,
}

impl Case {
    /// A follower that knows the caller, which has this role in the state and in its certificate.
    fn new(role: Role) -> Case {
        let cluster = Cluster {
            id: CLUSTER.into(),
            meta: Default::default(),
            spec: Default::default(),
            ca: CertificateAuthority::create().unwrap(),
            trust: Default::default(),
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: JoinSecret("worker".into()),
            manager_token: JoinSecret("manager".into()),
            tokens: Vec::new(),
        };
        let mut case = Case {
            roots: cluster.roots(),
            cluster,
            node: None,
            was_removed: false,
            time: wall(),
            members: vec!["self"],
            leads: Some(false),
            certified: None,
        };
        let key = case.certify(case.cluster.ca.clone(), role, CLUSTER);
        case.node = Some(Node {
            id: CALLER.into(),
            meta: Default::default(),
            spec: Default::default(),
            role,
            description: None,
            status: Default::default(),
            manager: None,
            certificate: Some(roots::current_record(&case.cluster, key)),
            copies: Default::default(),
        });
        case
    }

    /// Like [`Case::new`], while the root of the caller's certificate is being replaced.
    fn in_rotation(role: Role) -> Case {
        let mut case = Case::new(role);
        let to = CertificateAuthority::create().unwrap();
        case.cluster.trust.rotation = Some(Rotation {
            endorsement: roots::endorse(&case.cluster.ca, &to.cert_pem).unwrap(),
            to,
            phase: Phase::Issuing,
            skips_absent: false,
        });
        case.roots = case.cluster.roots();
        case
    }

    /// Gives the caller a certificate for a new key, and returns the digest of that key.
    fn certify(&mut self, ca: RootCa, role: Role, cluster: &str) -> String {
        let pem = issue(&ca, &new_key().unwrap(), CALLER, role, cluster);
        let certificate = Certificate::from_pem(&pem).unwrap();
        let certificate = NodeCertificate::read(certificate.der()).unwrap();
        let key = roots::digest(&certificate.public_key);
        self.certified = Some((certificate, ca.cert_pem));
        key
    }

    fn record(&mut self) -> &mut CertificateRecord {
        self.node.as_mut().unwrap().certificate.as_mut().unwrap()
    }

    fn authorizer(&self) -> Authorizer {
        let removed = self.was_removed.then(|| RemovedNode {
            node: CALLER.into(),
            until: self.time + Duration::from_secs(3600),
        });
        let state = Snapshot {
            cluster: Some(Arc::new(self.cluster.clone())),
            nodes: self.node.iter().cloned().map(Arc::new).collect(),
            removed: removed.into_iter().collect(),
            time: self.time,
            ..Store::new().snapshot()
        };
        let (machine, _) = Machine::new();
        let state = wire::log::encode_snapshot(&state);
        machine.restore(0, &state).unwrap()();
        let members = self.members.iter().map(|&id| Member {
            node_id: id.into(),
            ..Member::default()
        });
        machine.members_changed(&members.collect::<Vec<_>>());

        let key = new_key().unwrap();
        let own = issue(&self.cluster.ca, &key, "self", Role::Manager, CLUSTER);
        let identity = Identity::new(self.roots.clone(), own, key).unwrap();
        let authorizer = Authorizer::new(Arc::new(Credentials::new(identity).unwrap()), machine);
        if let Some(is_leader) = self.leads {
            let leadership = Leadership {
                is_leader,
                ..Leadership::default()
            };
            authorizer.follow(watch::channel(leadership).1);
        }
        authorizer
    }

    /// Checks the answers to a call that is open to all nodes, and to one that is only for managers.
    #[track_caller]
    fn answers(&self, to_node: Result<(), Refusal>, to_manager: Result<(), Refusal>) {
        let (addr, close) = (([127, 0, 0, 1], 0).into(), CancellationToken::new());
        let caller = Caller::new(self.certified.clone(), addr, close.clone());
        let mut request = Request::new(());
        request.extensions_mut().insert(Arc::new(caller));
        let authorizer = self.authorizer();
        for (answer, expected) in [
            (authorizer.node(&request), to_node),
            (authorizer.manager(&request), to_manager),
        ] {
            let is_expected = match (&answer, expected) {
                (Ok(node), Ok(())) => node.as_str() == CALLER,
                (Err(it), Err((code, text))) => it.code() == code && it.message().contains(text),
                _ => false,
            };
            assert!(is_expected, "expected {expected:?}, got {answer:?}");
        }
        let must_close = to_node == Err(REVOKED);
        assert_eq!(close.is_cancelled(), must_close, "the connection is closed");
    }

    #[track_caller]
    fn accepts(&self) {
        self.answers(Ok(()), Ok(()));
    }

    #[track_caller]
    fn refuses(&self, refusal: Refusal) {
        self.answers(Err(refusal), Err(refusal));
    }
}

fn issue(ca: &RootCa, key: &str, node: &str, role: Role, cluster: &str) -> String {
    let issued = Issued {
        node: &node.into(),
        role,
        cluster: &cluster.into(),
        validity: Duration::from_secs(24 * 3600),
    };
    let (ca, request) = (CertificateAuthority::load(ca), signing_request(key));
    ca.unwrap().issue(&request.unwrap(), &issued).unwrap()
}

#[test]
fn a_caller_needs_a_certificate_of_this_cluster() {
    let mut case = Case::new(Role::Manager);
    case.accepts();
    case.certify(case.cluster.ca.clone(), Role::Manager, "other");
    case.refuses(FOREIGN);
    case.certified = None;
    case.refuses(NO_CERTIFICATE);
}

#[test]
fn a_call_for_managers_needs_that_role_in_the_certificate_and_in_the_state() {
    for (in_certificate, in_state, expected) in [
        (Role::Manager, Role::Manager, Ok(())),
        (Role::Manager, Role::Worker, Err(DEMOTED)),
        (Role::Worker, Role::Manager, Err(WORKER)),
        (Role::Worker, Role::Worker, Err(WORKER)),
    ] {
        let mut case = Case::new(in_certificate);
        case.node.as_mut().unwrap().role = in_state;
        case.leads = Some(true);
        case.answers(Ok(()), expected);
    }
}

#[test]
fn only_the_leader_refuses_an_unknown_node_that_may_have_just_joined() {
    let mut case = Case::new(Role::Manager);
    case.node = None;
    case.accepts();
    case.leads = None;
    case.accepts();
    case.leads = Some(true);
    case.refuses(REMOVED);
}

#[test]
fn a_follower_refuses_a_node_whose_removal_is_recorded() {
    let mut case = Case::new(Role::Manager);
    (case.node, case.was_removed) = (None, true);
    case.refuses(REMOVED);
}

#[test]
fn a_follower_refuses_an_unknown_node_whose_certificate_is_hours_older_than_its_state() {
    let mut case = Case::new(Role::Manager);
    case.time = wall() + Duration::from_secs(150 * 60);
    case.accepts();
    case.node = None;
    case.refuses(REMOVED);
    // The clocks of managers may differ by this much.
    case.time = wall() + Duration::from_secs(90 * 60);
    case.accepts();
}

#[test]
fn a_restored_cluster_lets_an_unknown_node_keep_its_containers_unless_it_was_removed() {
    let mut case = Case::new(Role::Manager);
    case.cluster.backups.recovery = Some(Default::default());
    (case.node, case.leads) = (None, Some(true));
    case.refuses(NOT_IN_BACKUP);
    case.was_removed = true;
    case.refuses(REMOVED);
}

#[test]
fn a_certificate_of_the_old_root_needs_a_key_that_is_recorded_for_its_node() {
    let mut case = Case::in_rotation(Role::Manager);
    case.accepts();
    let key = case.certify(case.cluster.ca.clone(), Role::Manager, CLUSTER);
    case.refuses(REVOKED);
    case.record().next_key = key;
    case.accepts();
    case.node.as_mut().unwrap().certificate = None;
    case.refuses(REVOKED);
}

#[test]
fn a_certificate_of_the_new_root_needs_no_recorded_key() {
    let mut case = Case::in_rotation(Role::Manager);
    case.certify(case.cluster.target().clone(), Role::Manager, CLUSTER);
    case.accepts();
}

#[test]
fn the_old_root_gives_a_standby_key_only_the_rights_of_a_worker() {
    let mut case = Case::in_rotation(Role::Manager);
    let key = case.certify(case.cluster.ca.clone(), Role::Worker, CLUSTER);
    case.refuses(REVOKED);
    case.record().standby_key = key;
    case.answers(Ok(()), Err(WORKER));
    let key = case.certify(case.cluster.ca.clone(), Role::Manager, CLUSTER);
    case.record().standby_key = key;
    case.refuses(REVOKED);
}

#[test]
fn only_the_leader_trusts_the_recorded_keys_of_a_state_that_disagrees_with_its_roots() {
    let mut case = Case::in_rotation(Role::Manager);
    case.certify(case.cluster.ca.clone(), Role::Manager, CLUSTER);
    case.roots = case.cluster.ca.cert_pem.clone();
    case.accepts();
    case.leads = Some(true);
    case.refuses(REVOKED);
}

#[test]
fn an_unknown_node_of_the_old_root_must_be_in_the_raft_group() {
    let mut case = Case::in_rotation(Role::Manager);
    case.node = None;
    case.refuses(REVOKED);
    case.members.push(CALLER);
    case.accepts();
}

#[test]
fn a_removed_node_of_the_old_root_is_told_of_its_removal() {
    let mut case = Case::in_rotation(Role::Manager);
    (case.node, case.was_removed) = (None, true);
    case.refuses(REMOVED);
}
