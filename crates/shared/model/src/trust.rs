//! The roots that the cluster trusts, the phases of a CA rotation, and each node's progress through them.

use crate::cluster::{JoinSecret, LabelledToken, RootCa};
use crate::doctor::Problem;
use crate::node::Away;
use crate::{Cluster, Node, NodeState};

/// The number of past rotations through which a node can follow. Each adds about 1.5 KiB to the cluster object.
pub const MAX_ENDORSEMENTS: usize = 32;

/// The state of the cluster's CA beyond its root. Written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// Counts the changes of this value. Nodes confirm it; see [`CertificateRecord::serial`].
    pub serial: u64,
    /// Docker's `ForceRotate`: a client requests a rotation by changing it.
    pub force_rotate: u64,
    /// The rotation under way.
    pub rotation: Option<Rotation>,
    /// The endorsements of completed rotations, oldest first.
    pub endorsements: Vec<Endorsement>,
}

/// A change from [`Cluster::ca`] to another root. Nodes trust both until it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The new root.
    pub to: RootCa,
    /// The old root's signature on the new one.
    pub endorsement: Endorsement,
    /// The present phase. It ends when all nodes have confirmed it.
    pub phase: Phase,
    /// Whether phases end without the nodes that are absent.
    pub skips_absent: bool,
}

/// The phases of a rotation. No certificate is presented before all nodes trust its root, so no connection fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nodes add the new root to the one that they trust.
    Trusting,
    /// Nodes get certificates of the new root.
    Issuing,
    /// The rotation was aborted: nodes get certificates of the old root again.
    Reverting,
}

impl Phase {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Trusting => "trusting",
            Phase::Issuing => "issuing",
            Phase::Reverting => "reverting",
        }
    }
}

/// A root's signature on its successor. It lets a node that knows only the former verify the managers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endorsement {
    /// The certificate of the root that signed, in PEM.
    pub signer_pem: String,
    /// The certificate of its successor, in PEM.
    pub root_pem: String,
    /// The signature.
    pub signature: Vec<u8>,
}

/// What the CA knows of a node's key and certificate. Keys and roots are SHA-256 digests in hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRecord {
    /// The node's public key.
    pub key: String,
    /// A key that the node has requested a certificate for and has not reported yet; otherwise empty.
    pub next_key: String,
    /// The key of a manager's standby certificate under autolock; otherwise empty. It never has a manager's rights.
    pub standby_key: String,
    /// The root that signed the node's certificate.
    pub issuer: String,
    /// The first of the roots that the node trusts; see [`Cluster::roots`].
    pub root: String,
    /// The last [`Trust::serial`] whose roots and certificate the node had on disk.
    pub serial: u64,
}

impl CertificateRecord {
    /// Whether the key with this digest is the node's.
    pub fn has_key(&self, key: &str) -> bool {
        self.key == key || self.next_key == key
    }
}

/// A client's request about the CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaChange {
    /// Starts a rotation.
    Start {
        /// The new root.
        to: Box<RootCa>,
        /// The present root's signature on it.
        endorsement: Endorsement,
        /// The new value of [`Trust::force_rotate`].
        force_rotate: u64,
    },
    /// Returns to the present root.
    Abort,
    /// Only applies the choice about absent nodes.
    Continue,
}

/// New secrets for all join tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinSecrets {
    /// Refused unless the cluster has this version.
    pub if_version: u64,
    /// For workers.
    pub worker: JoinSecret,
    /// For managers.
    pub manager: JoinSecret,
    /// The complete list of labelled tokens.
    pub labelled: Vec<LabelledToken>,
}

impl Cluster {
    /// The CA that signs certificates now.
    pub fn signer(&self) -> &RootCa {
        match &self.trust.rotation {
            Some(rotation) if rotation.phase == Phase::Issuing => &rotation.to,
            _ => &self.ca,
        }
    }

    /// The CA that remains when the rotation under way, if any, has ended.
    pub fn target(&self) -> &RootCa {
        match &self.trust.rotation {
            Some(rotation) if rotation.phase != Phase::Reverting => &rotation.to,
            _ => &self.ca,
        }
    }

    /// The roots that nodes must trust, as concatenated PEM. [`Cluster::target`] is the last.
    pub fn roots(&self) -> String {
        let own = self.ca.cert_pem.as_str();
        match &self.trust.rotation {
            None => own.into(),
            Some(rotation) if rotation.phase == Phase::Reverting => {
                [&rotation.to.cert_pem, own].concat()
            }
            Some(rotation) => [own, &rotation.to.cert_pem].concat(),
        }
    }

    /// The endorsements of past rotations and of the one under way, oldest first.
    pub fn endorsements(&self) -> impl Iterator<Item = &Endorsement> {
        let under_way = self.trust.rotation.iter().map(|r| &r.endorsement);
        self.trust.endorsements.iter().chain(under_way)
    }

    /// The certificates of the present root and of the other roots that the state knows.
    pub fn known_roots(&self) -> impl Iterator<Item = &str> {
        let others = self.endorsements();
        let others = others.flat_map(|e| [e.signer_pem.as_str(), e.root_pem.as_str()]);
        std::iter::once(self.ca.cert_pem.as_str()).chain(others)
    }

    /// Why the present phase of the rotation waits for `node`, if it does.
    pub fn waits_for(&self, node: &Node) -> Option<&'static str> {
        let rotation = self.trust.rotation.as_ref()?;
        if node.certificate.as_ref().map(|record| record.serial) == Some(self.trust.serial) {
            return None;
        }
        let absence = match (node.status.state, node.status.away) {
            (NodeState::Down, _) => Some("it is down"),
            (NodeState::Unknown, _) => Some("it has never connected"),
            (NodeState::Disconnected, Away::Daemon | Away::Host) => {
                Some("its daemon is not running")
            }
            _ => None,
        };
        match (absence, rotation.phase) {
            (Some(_), _) if rotation.skips_absent => None,
            (Some(absence), _) => Some(absence),
            (None, _) if node.disk_nearly_full() => Some("its disk is nearly full"),
            (None, Phase::Trusting) => Some("it has not stored the new root yet"),
            (None, Phase::Issuing | Phase::Reverting) => {
                Some("it has not stored its new certificate yet")
            }
        }
    }

    /// Describes the rotation under way, for `info` and `swarm doctor`.
    pub fn rotation_problem<'a>(&self, nodes: impl Iterator<Item = &'a Node>) -> Option<Problem> {
        /// More names than this do not fit in a line.
        const NAMED: usize = 5;
        self.trust.rotation.as_ref()?;
        let named = |node: &Node| Some(format!("{} ({})", node.hostname(), self.waits_for(node)?));
        let waited = notation::text::listed(nodes.filter_map(named), NAMED);
        let problem = match waited.is_empty() {
            true => "a rotation of the CA is under way".to_owned(),
            false => format!("a rotation of the CA waits for {waited}"),
        };
        let remedy = "follow it with `starling swarm ca --wait`, or finish it without absent nodes with `starling swarm ca --skip-absent`";
        Some(Problem::warning(Problem::CERTIFICATES, problem, remedy))
    }
}
