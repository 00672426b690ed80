//! What an applied entry did to the objects.

use crate::object::{Changed, Kind};
use model::site_certificate::SiteCertificate;
use model::stack::Stack;
use model::{Claim, Cluster, Network, Node, SecretOrConfig, Service, Task};

/// One change of one object.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The cluster object was created or updated.
    Cluster(Changed<Cluster>),
    /// A service.
    Service(Changed<Service>),
    /// The history of a stack.
    Stack(Changed<Stack>),
    /// A task. Its spec never changes.
    Task(Changed<Task>),
    /// A node.
    Node(Changed<Node>),
    /// A secret or a config. The object has the kind.
    SecretOrConfig(Changed<SecretOrConfig>),
    /// A network.
    Network(Changed<Network>),
    /// A volume claim.
    Claim(Changed<Claim>),
    /// The certificate of a route's host name.
    SiteCertificate(Changed<SiteCertificate>),
}

impl Event {
    /// What happened.
    pub fn kind(&self) -> Kind {
        match self {
            Event::Cluster(changed) => changed.kind,
            Event::Service(changed) => changed.kind,
            Event::Stack(changed) => changed.kind,
            Event::Task(changed) => changed.kind,
            Event::Node(changed) => changed.kind,
            Event::SecretOrConfig(changed) => changed.kind,
            Event::Network(changed) => changed.kind,
            Event::Claim(changed) => changed.kind,
            Event::SiteCertificate(changed) => changed.kind,
        }
    }
}
