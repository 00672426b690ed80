//! Hosting providers, whose HTTP APIs the leader calls to move addresses and to change DNS records.

use crate::notify::Failure;
use crate::{Node, NodeId, Timestamp};
use std::fmt;
use std::time::Duration;

/// The most providers of a swarm. They are part of the cluster object.
pub const MAX_PROVIDERS: usize = 8;
/// The most nodes that are looked up at one provider. The results are part of the cluster object too.
pub const MAX_SERVERS: usize = 64;
/// The label with a node's name at its provider, if that is not its host name.
pub const SERVER_LABEL: &str = "starling.server";
/// The label with the address for a node's DNS records, if that is not its address in the swarm.
pub const PUBLIC_ADDRESS_LABEL: &str = "starling.public-address";

/// The credential for an API. Only managers have it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Token {
    /// As the provider has issued it.
    pub text: String,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// What the operator has set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProviderSpec {
    /// Unique.
    pub name: String,
    /// The name of a shipped template, or a template's JSON.
    pub template: String,
    /// What precedes the template's paths.
    pub url: String,
    /// The credential.
    pub token: Token,
    /// Whether the template can move addresses.
    pub moves_addresses: bool,
    /// Its DNS zones, whose names are validated by DNS-01.
    pub zones: Vec<String>,
    /// The names that are to point at a node that serves.
    pub records: Vec<String>,
    /// How long a record takes to reach all name servers.
    pub dns_wait: Duration,
    /// Whether the template is JSON with fields that came with 0.6.0. Managers of 0.7.0 store it too.
    pub has_newer_template: bool,
}

impl ProviderSpec {
    /// The longest of its zones that has this name.
    pub fn zone_of(&self, name: &str) -> Option<&str> {
        let has_it = |zone: &&str| {
            name.strip_suffix(zone)
                .is_some_and(|it| it.is_empty() || it.ends_with('.'))
        };
        self.zones
            .iter()
            .map(String::as_str)
            .filter(has_it)
            .max_by_key(|it| it.len())
    }
}

/// A provider in the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Provider {
    /// Written by the API.
    pub spec: ProviderSpec,
    /// The latest call about each address and name. Written by the leader.
    pub calls: Vec<Call>,
    /// The provider's answers about the nodes that may hold its addresses. Written by the leader.
    pub servers: Vec<Server>,
}

/// The name under which a node is looked up first.
pub fn server_name(node: &Node) -> &str {
    let label = node.spec.labels.get(SERVER_LABEL);
    label.map_or(node.hostname(), String::as_str)
}

/// What to do about a node that its provider does not know.
pub fn server_remedy(node: &Node) -> String {
    format!(
        "name its server with 'starling node update --label-add {SERVER_LABEL}=NAME {}'",
        node.hostname()
    )
}

/// A provider's answer about one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The node.
    pub node: NodeId,
    /// Its [`server_name`] at the time.
    pub asked: String,
    /// The name of its server; empty if the provider does not know it.
    pub found: String,
    /// Why the provider does not know the node, if `found` is empty.
    pub reason: String,
}

/// One result of `provider test`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// What was tested, such as `node m1`.
    pub subject: String,
    /// What was found, for the user.
    pub text: String,
    /// Whether a failover or a renewal would fail.
    pub is_failure: bool,
}

impl Provider {
    /// The provider's answer about the node, unless the node's [`server_name`] has changed since.
    pub fn server(&self, node: &Node) -> Option<&Server> {
        let mut all = self.servers.iter();
        all.find(|it| it.node == node.id && it.asked == server_name(node))
    }

    /// Whether it knows the node; `None` until it has been asked.
    pub fn knows(&self, node: &Node) -> Option<bool> {
        self.server(node).map(|it| !it.found.is_empty())
    }

    /// The call about this address or name.
    pub fn call(&self, subject: &str) -> Option<&Call> {
        self.calls.iter().find(|it| it.goal.subject == subject)
    }
}

/// What a call is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A floating address leads to the server that the value names.
    #[default]
    Address,
    /// A name has the value as its A or AAAA record.
    Record,
    /// A name has the value as its TXT record.
    Challenge,
    /// The name no longer has the value as a TXT record.
    Cleanup,
    /// The zone that the value names can be read.
    Zone,
}

/// What is to be true at a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// The meaning of the other fields.
    pub purpose: Purpose,
    /// An address or a DNS name.
    pub subject: String,
    /// A server's name, an address or a text.
    pub value: String,
}

/// What the provider is asked to do, for users.
impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Goal { subject, value, .. } = self;
        match self.purpose {
            Purpose::Address | Purpose::Record => write!(f, "point {subject} to {value}"),
            Purpose::Challenge => write!(f, "publish {subject}"),
            Purpose::Cleanup => write!(f, "remove {subject}"),
            Purpose::Zone => write!(f, "read the zone {value}"),
        }
    }
}

/// A goal, which is committed before the provider hears of it, and its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Call {
    /// The goal.
    pub goal: Goal,
    /// When the provider first showed that the goal is reached.
    pub confirmed_at: Option<Timestamp>,
    /// Present if the last attempt failed.
    pub failure: Option<Failure>,
}

/// A change of the providers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderChange {
    /// Adds one, or replaces its spec.
    Set(ProviderSpec),
    /// Removes the one with this name.
    Remove(String),
    /// Records the leader's progress.
    Record {
        /// The provider's name.
        name: String,
        /// All of its calls.
        calls: Vec<Call>,
    },
    /// Records the leader's lookups.
    Servers {
        /// The provider's name.
        name: String,
        /// All of its answers.
        servers: Vec<Server>,
    },
}
