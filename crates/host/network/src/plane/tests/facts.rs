//! A concise builder for facts.

use super::super::Joining;
use super::super::plan::HostPlan;
use super::super::planner::Planner;
use super::hosts::{address_of_host, v6_address_of_host};
use ipnet::IpNet;
use model::network::{
    self, Attachment, Fact, FactKey, MemberFact, Network, NetworkSpec, Port, Protocol, PublishMode,
    ServiceFact, Subnet, TunnelKey,
};
use model::service::EndpointMode;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The managers' facts about some networks. The task `a` belongs to the service `web` unless stated otherwise.
#[derive(Clone, Default)]
pub(super) struct Facts {
    facts: BTreeMap<FactKey, Fact>,
    /// The network that subsequent calls apply to.
    network: String,
    /// The hosts' tunnel keys, by host number.
    keys: BTreeMap<u8, TunnelKey>,
}

impl Facts {
    /// One network. The members and services added afterwards belong to it.
    pub(super) fn network(id: &str, subnet: &str) -> Facts {
        Facts::default().and_network(id, subnet)
    }

    pub(super) fn and_network(self, id: &str, subnet: &str) -> Facts {
        self.put_network(id, subnet, false)
    }

    /// The ingress network.
    pub(super) fn ingress(subnet: &str) -> Facts {
        Facts::default().put_network("ingress", subnet, true)
    }

    /// An ingress network on which tasks see hosts instead of clients.
    pub(super) fn ingress_hiding_clients(subnet: &str) -> Facts {
        Facts::ingress(subnet).with_option("hide-clients", "")
    }

    pub(super) fn with_option(mut self, option: &str, value: &str) -> Facts {
        if let Some(Fact::Network(network)) = self.facts.values_mut().next() {
            let spec = &mut Arc::make_mut(network).spec;
            let options = &mut Arc::make_mut(spec).driver.options;
            options.insert(option.to_owned(), value.to_owned());
        }
        self
    }

    /// One encrypted network, across hosts with these keys.
    pub(super) fn encrypted(id: &str, subnet: &str, keys: &[(u8, TunnelKey)]) -> Facts {
        Facts::network(id, subnet).with_keys(keys)
    }

    /// Encrypts the network, across hosts with these keys.
    pub(super) fn with_keys(mut self, keys: &[(u8, TunnelKey)]) -> Facts {
        self.keys = keys.iter().copied().collect();
        self.with_option("encrypted", "")
    }

    fn put_network(mut self, id: &str, subnet: &str, ingress: bool) -> Facts {
        let net: IpNet = subnet.parse().unwrap();
        let subnet = Subnet {
            net,
            range: net,
            gateway: net.hosts().next().unwrap(),
        };
        let networks = self
            .facts
            .values()
            .filter(|fact| matches!(fact, Fact::Network(_)));
        let network = Network {
            id: id.into(),
            meta: Default::default(),
            spec: Arc::new(NetworkSpec {
                name: id.to_owned(),
                ingress,
                ..NetworkSpec::default()
            }),
            subnets: vec![subnet],
            vni: 4097 + u32::try_from(networks.count()).unwrap(),
            data_port: 4789,
            hosts: Vec::new(),
            standalone_containers: Default::default(),
        };
        self.network = id.to_owned();
        self.add(Fact::Network(Arc::new(network)))
    }

    /// A task of `web` on the host with this number.
    pub(super) fn member(self, task: &str, addresses: &str, host: u8) -> Facts {
        let names = vec![format!("web.1.{task}")];
        self.put_member(task, addresses, host, "web", names)
    }

    /// A task of another service.
    pub(super) fn client(self, task: &str, address: &str, host: u8) -> Facts {
        self.put_member(task, address, host, "clients", Vec::new())
    }

    /// A host endpoint.
    pub(super) fn host(self, address: &str, host: u8) -> Facts {
        self.put_member(&format!("node{host}"), address, host, "", Vec::new())
    }

    fn put_member(
        self,
        task: &str,
        addresses: &str,
        host: u8,
        service: &str,
        names: Vec<String>,
    ) -> Facts {
        let addresses = addresses.split(' ').map(|address| address.parse().unwrap());
        let member = MemberFact {
            task: task.into(),
            network: self.network.as_str().into(),
            service: service.into(),
            names,
            addresses: addresses.collect(),
            node: format!("node{host}").into(),
            host: address_of_host(host),
            sends_from_host: true,
            tunnel_key: self.keys.get(&host).copied(),
            serves: !service.is_empty(),
            starts: false,
        };
        self.add(Fact::Member(member.into()))
    }

    /// The service `web` at this virtual address.
    pub(super) fn service(self, address: &str) -> Facts {
        self.put_service(&[address], Vec::new())
    }

    /// Publishes port 80 of `web` as port 8080.
    pub(super) fn published(self) -> Facts {
        self.published_for(&[Protocol::Tcp])
    }

    pub(super) fn published_for(self, protocols: &[Protocol]) -> Facts {
        let port = |protocol: &Protocol| Port {
            name: String::new(),
            protocol: *protocol,
            target: 80,
            published: 8080,
            mode: PublishMode::Ingress,
            address: None,
        };
        let ports = protocols.iter().map(port).collect();
        self.put_service(&[], ports)
    }

    /// Gives `web` routes to these ports, and no published port.
    pub(super) fn routed(self, ports: &[u16]) -> Facts {
        let mut facts = self.put_service(&[], Vec::new());
        for fact in facts.facts.values_mut() {
            if let Fact::Service(service) = fact {
                Arc::make_mut(service).routed_ports = ports.to_vec();
            }
        }
        facts
    }

    /// Changes the fact of `web`.
    pub(super) fn with_service(mut self, change: impl Fn(&mut ServiceFact)) -> Facts {
        for fact in self.facts.values_mut() {
            if let Fact::Service(service) = fact {
                change(Arc::make_mut(service));
            }
        }
        self
    }

    /// Takes a task out of load balancing.
    pub(super) fn stopping(mut self, task: &str) -> Facts {
        let key = FactKey::Member(self.network.as_str().into(), task.into());
        if let Some(Fact::Member(member)) = self.facts.get_mut(&key) {
            Arc::make_mut(member).serves = false;
        }
        self
    }

    /// Makes a task one that has yet to pass its checks.
    pub(super) fn starting(mut self, task: &str) -> Facts {
        let key = FactKey::Member(self.network.as_str().into(), task.into());
        if let Some(Fact::Member(member)) = self.facts.get_mut(&key) {
            Arc::make_mut(member).starts = true;
        }
        self.stopping(task)
    }

    /// Adds a second subnet to the network.
    pub(super) fn with_subnet(mut self, subnet: &str) -> Facts {
        let net: IpNet = subnet.parse().unwrap();
        if let Some(Fact::Network(network)) = self.facts.values_mut().next() {
            Arc::make_mut(network).subnets.push(Subnet {
                net,
                range: net,
                gateway: net.hosts().next().unwrap(),
            });
        }
        self
    }

    /// The service `web` at this virtual IP, with a name for its port 80.
    pub(super) fn service_with_port(self, address: &str, name: &str) -> Facts {
        let port = Port {
            name: name.to_owned(),
            protocol: Protocol::Tcp,
            target: 80,
            published: 0,
            mode: PublishMode::Host,
            address: None,
        };
        self.put_service(&[address], vec![port])
    }

    fn put_service(self, addresses: &[&str], ports: Vec<Port>) -> Facts {
        let service = ServiceFact {
            service: "web".into(),
            network: self.network.as_str().into(),
            names: vec!["web".to_owned()],
            mode: EndpointMode::Vip,
            addresses: addresses.iter().map(|a| a.parse().unwrap()).collect(),
            ports,
            routed_ports: Vec::new(),
            expects_task: false,
            task_ports: Vec::new(),
        };
        self.add(Fact::Service(service.into()))
    }

    /// Makes the hosts reach one another over IPv6.
    pub(super) fn over_v6(mut self) -> Facts {
        for fact in self.facts.values_mut() {
            if let Fact::Member(member) = fact {
                let number = member.node.as_str().trim_start_matches("node");
                Arc::make_mut(member).host = v6_address_of_host(number.parse().unwrap());
            }
        }
        self
    }

    fn add(mut self, fact: Fact) -> Facts {
        self.facts.insert(fact.key(), fact);
        self
    }

    /// The facts as the leader sends them.
    pub(super) fn all(&self) -> [network::Facts; 1] {
        [network::Facts {
            index: 0,
            complete: true,
            put: self.facts.values().cloned().collect(),
            removed: Vec::new(),
        }]
    }

    /// The resulting plan on the host with this number.
    pub(super) fn plan(&self, host: u8) -> HostPlan {
        let mut planner = Planner::new(format!("node{host}").into());
        self.all()
            .into_iter()
            .for_each(|facts| planner.learn(facts));
        planner.plan().clone()
    }

    /// The attach request for this task.
    pub(super) fn joining(&self, task: &str) -> Joining {
        let members = self.facts.values().filter_map(|fact| match fact {
            Fact::Member(member) if member.task.as_str() == task => Some(member),
            _ => None,
        });
        let attachments = members.map(|member| Attachment {
            network: member.network.clone(),
            addresses: member
                .addresses
                .iter()
                .map(|a| self.with_length(*a))
                .collect(),
        });
        Joining {
            task: task.into(),
            attachments: attachments.collect(),
            outside: false,
            ports: Vec::new(),
            nameservers: Vec::new(),
            gate: None,
        }
    }

    fn with_length(&self, address: IpAddr) -> IpNet {
        let length = if address.is_ipv4() { 24 } else { 64 };
        IpNet::new(address, length).unwrap()
    }
}
