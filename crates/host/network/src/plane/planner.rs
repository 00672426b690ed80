//! Computes a host's plan from facts alone. The cost of a task change does not depend on the number of tasks and
//! services. The cost of a service change is proportional to its tasks.

use super::plan::{HostPlan, SecurePlan, Segment};
use super::share::{Change, RefCounts, Shares};
use crate::dns::Names;
use crate::kernel::ReturnRoute;
use crate::secure::Peers;
use ipnet::IpNet;
use model::network::{Fact, FactKey, Facts, MemberFact, Network, ServiceFact};
use model::{NetworkId, NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Offsets from the plain VXLAN port: to the port of encrypted tunnels, and to the VXLAN port inside them.
pub(super) const SECURE: u16 = 1;
const INSIDE: u16 = 2;
/// The kernel searches a container's return routes linearly, at a few nanoseconds each. Tasks see the clients of this
/// many hosts; connections through any further host have that host's address.
const MAX_RETURN_HOSTS: usize = 256;
/// Hosts are members without a service.
pub(super) const HOSTS: &str = "";

/// Facts, and the plan that follows from them.
pub(crate) struct Planner {
    here: NodeId,
    facts: BTreeMap<FactKey, Fact>,
    networks: BTreeMap<NetworkId, NetworkState>,
    plan: HostPlan,
}

/// What is known of a network.
#[derive(Default)]
struct NetworkState {
    /// The tasks of each service.
    tasks: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    users: RefCounts,
}

/// The changes on a network, each with its previous value, or `None` if it is new.
#[derive(Default)]
struct NetworkChanges {
    itself: bool,
    hosts: bool,
    services: BTreeMap<ServiceId, Option<ServiceFact>>,
    members: BTreeMap<TaskId, Option<MemberFact>>,
}

/// Removes IPv6 from a fact, for a host without IPv6.
pub(crate) fn without_v6(fact: &mut Fact) {
    match fact {
        Fact::Network(network) => {
            let mut subnets = network.subnets.iter();
            if subnets.any(|subnet| subnet.net.addr().is_ipv6()) {
                let subnets = &mut Arc::make_mut(network).subnets;
                subnets.retain(|subnet| subnet.net.addr().is_ipv4());
            }
        }
        Fact::Service(service) => Arc::make_mut(service).addresses.retain(IpAddr::is_ipv4),
        Fact::Member(member) => Arc::make_mut(member).addresses.retain(IpAddr::is_ipv4),
    }
}

impl Planner {
    /// Creates an empty planner for the node `here`.
    pub(crate) fn new(here: NodeId) -> Planner {
        Planner {
            here,
            facts: BTreeMap::new(),
            networks: BTreeMap::new(),
            plan: HostPlan::default(),
        }
    }

    pub(crate) fn plan(&self) -> &HostPlan {
        &self.plan
    }

    /// The hosts' own members of a network.
    pub(super) fn hosts<'a>(&'a self, id: &'a NetworkId) -> impl Iterator<Item = &'a MemberFact> {
        let tasks = self
            .networks
            .get(id)
            .and_then(|it| it.tasks.get(HOSTS))
            .into_iter()
            .flatten();
        tasks.filter_map(|task| {
            match self.facts.get(&FactKey::Member(id.clone(), task.clone()))? {
                Fact::Member(member) => Some(&**member),
                _ => None,
            }
        })
    }

    /// Subnets of all networks.
    pub(crate) fn subnets(&self) -> impl Iterator<Item = IpNet> {
        // Keys of networks come first.
        let networks = self.facts.values().map_while(|fact| match fact {
            Fact::Network(network) => Some(network),
            _ => None,
        });
        networks.flat_map(|network| network.subnets.iter().map(|subnet| subnet.net))
    }

    /// Updates the plan from new facts.
    pub(crate) fn learn(&mut self, facts: Facts) {
        let changed = facts.update(&mut self.facts);
        let mut news: BTreeMap<NetworkId, NetworkChanges> = BTreeMap::new();
        for (key, old) in changed {
            let news = news.entry(key.network().clone()).or_default();
            let new = self.facts.get(&key);
            match key {
                FactKey::Network(_) => news.itself = true,
                FactKey::Service(_, service) => {
                    let old = old.as_ref().and_then(as_service);
                    news.services.insert(service, old.cloned());
                }
                FactKey::Member(network, task) => {
                    let known = self.networks.entry(network).or_default();
                    let old = match old {
                        Some(Fact::Member(old)) => Some(Arc::unwrap_or_clone(old)),
                        _ => None,
                    };
                    if let Some(old) = &old {
                        known.forget(&task, &old.service);
                        news.hosts |= old.service.as_str() == HOSTS;
                    }
                    if let Some(Fact::Member(new)) = new {
                        let tasks = known.tasks.entry(new.service.clone()).or_default();
                        tasks.insert(task.clone());
                        news.hosts |= new.service.as_str() == HOSTS;
                    }
                    news.members.insert(task, old);
                }
            }
        }
        for (id, news) in news {
            self.follow(id, &news);
        }
        self.plan.secure = self.secure();
    }

    fn follow(&mut self, id: NetworkId, news: &NetworkChanges) {
        let known = self.networks.entry(id.clone()).or_default();
        let Some(Fact::Network(network)) = self.facts.get(&FactKey::Network(id.clone())) else {
            self.plan.networks.remove(&id);
            known.users = RefCounts::default();
            if known.tasks.is_empty() {
                self.networks.remove(&id);
            }
            return;
        };
        let facts = OnNetwork {
            facts: &self.facts,
            id: &id,
            tasks: &known.tasks,
        };
        let segment = Arc::make_mut(self.plan.networks.entry(id.clone()).or_default());
        let mut rebuild = news.itself || known.users.is_disputed;
        if rebuild || news.hosts {
            let hosts: Vec<&MemberFact> = facts.members_of(HOSTS).collect();
            let host_endpoint = own_addresses(network, &hosts, &self.here);
            // The host's addresses determine which tasks a published port can reach.
            rebuild |= host_endpoint != segment.host_endpoint;
            if rebuild {
                (*segment, known.users) = (empty(network), RefCounts::default());
            }
            segment.host_endpoint = host_endpoint;
            segment.return_routes = match network.spec.ingress && !network.spec.hides_clients() {
                true => return_routes(&hosts),
                false => BTreeSet::new(),
            };
        }
        let mut shares = Shares {
            network,
            here: &self.here,
            segment,
            users: &mut known.users,
        };
        match rebuild {
            true => facts.add_all(&mut shares),
            false => facts.replace(news, &mut shares),
        }
        if let Some(secure) = &mut segment.secure {
            secure.peers = known.users.peers.keys().copied().collect();
        }
    }

    /// What all encrypted networks need together.
    fn secure(&self) -> Option<SecurePlan> {
        let networks = self.plan.networks.values();
        let mut each = networks.filter_map(|segment| segment.secure.as_ref());
        let mut all = each.next()?.clone();
        each.for_each(|more| all.peers.extend(&more.peers));
        Some(all)
    }
}

impl NetworkState {
    fn forget(&mut self, task: &TaskId, service: &ServiceId) {
        if let Some(tasks) = self.tasks.get_mut(service) {
            tasks.remove(task);
            if tasks.is_empty() {
                self.tasks.remove(service);
            }
        }
    }
}

/// The facts of one network.
struct OnNetwork<'a> {
    facts: &'a BTreeMap<FactKey, Fact>,
    id: &'a NetworkId,
    tasks: &'a BTreeMap<ServiceId, BTreeSet<TaskId>>,
}

impl OnNetwork<'_> {
    fn add_all(&self, shares: &mut Shares<'_>) {
        let first = FactKey::Service(self.id.clone(), ServiceId::from(""));
        let services = self
            .facts
            .range(first..)
            .map_while(|(_, fact)| as_service(fact));
        for service in services.take_while(|service| service.network == *self.id) {
            shares.service(Change::Add, service);
        }
        for task in self.tasks.values().flatten() {
            self.add_member(task, shares);
        }
    }

    /// Replaces old contributions with new ones. All old ones are removed first, because an address may have moved.
    fn replace(&self, news: &NetworkChanges, shares: &mut Shares<'_>) {
        let unchanged = |task: &&MemberFact| !news.members.contains_key(&task.task);
        for old in news.members.values().flatten() {
            let service = match news.services.get(&old.service) {
                Some(as_it_was) => as_it_was.as_ref(),
                None => self.service(&old.service),
            };
            if let Some(service) = service {
                shares.backend(Change::Remove, service, old);
            }
            shares.member(Change::Remove, old);
        }
        for old in news.services.values().flatten() {
            for task in self.members_of(old.service.as_str()).filter(unchanged) {
                shares.backend(Change::Remove, old, task);
            }
            shares.service(Change::Remove, old);
        }
        for new in news.services.keys().filter_map(|id| self.service(id)) {
            shares.service(Change::Add, new);
            for task in self.members_of(new.service.as_str()).filter(unchanged) {
                shares.backend(Change::Add, new, task);
            }
        }
        for task in news.members.keys() {
            self.add_member(task, shares);
        }
    }

    fn add_member(&self, task: &TaskId, shares: &mut Shares<'_>) {
        let Some(member) = self.member(task) else {
            return;
        };
        shares.member(Change::Add, member);
        if let Some(service) = self.service(&member.service) {
            shares.backend(Change::Add, service, member);
        }
    }

    fn service(&self, id: &ServiceId) -> Option<&ServiceFact> {
        as_service(
            self.facts
                .get(&FactKey::Service(self.id.clone(), id.clone()))?,
        )
    }

    fn member(&self, id: &TaskId) -> Option<&MemberFact> {
        match self
            .facts
            .get(&FactKey::Member(self.id.clone(), id.clone()))?
        {
            Fact::Member(member) => Some(member),
            _ => None,
        }
    }

    fn members_of(&self, service: &str) -> impl Iterator<Item = &MemberFact> {
        let tasks = self.tasks.get(service).into_iter().flatten();
        tasks.filter_map(|task| self.member(task))
    }
}

fn as_service(fact: &Fact) -> Option<&ServiceFact> {
    match fact {
        Fact::Service(service) => Some(service),
        _ => None,
    }
}

/// A segment without members or services.
fn empty(network: &Network) -> Segment {
    let (encrypted, stage) = (network.spec.is_encrypted(), network.spec.stage());
    let port = |encrypted| network.data_port + if encrypted { INSIDE } else { 0 };
    Segment {
        vni: network.vni,
        encrypted,
        stage,
        port: port(encrypted),
        spare_port: stage.is_switching().then(|| port(!encrypted)),
        mtu: network.spec.mtu(),
        has_v6: network.subnets.iter().any(|s| s.net.addr().is_ipv6()),
        secure: (encrypted || stage.is_switching()).then(|| SecurePlan {
            port: network.data_port + SECURE,
            inside: network.data_port + INSIDE,
            peers: Peers::new(),
        }),
        names: Arc::new(Names {
            network: network.spec.name.to_lowercase(),
            ..Names::default()
        }),
        ..Segment::default()
    }
}

/// The return routes through hosts. The selection is stable, because hosts that join later have higher addresses.
fn return_routes(hosts: &[&MemberFact]) -> BTreeSet<ReturnRoute> {
    let mut hosts: Vec<&[IpAddr]> = hosts.iter().map(|host| host.addresses.as_slice()).collect();
    hosts.sort();
    let hosts = hosts.into_iter().take(MAX_RETURN_HOSTS);
    hosts.flat_map(ReturnRoute::by).collect()
}

fn own_addresses(network: &Network, hosts: &[&MemberFact], here: &NodeId) -> Vec<IpNet> {
    let own = hosts.iter().filter(|host| host.node == *here);
    let addresses = own.flat_map(|host| &host.addresses);
    let with_length = addresses.filter_map(|address| {
        let mut subnets = network.subnets.iter().map(|subnet| subnet.net);
        let subnet = subnets.find(|subnet| subnet.contains(address))?;
        IpNet::new(*address, subnet.prefix_len()).ok()
    });
    with_length.collect()
}
