//! The table in a container's network namespace: virtual IPs and DNS.

use super::batch::{self, Message};
use super::expressions::{
    ConnectionState, Family, Verdict, decide, is_answer, is_family, is_from, is_in, is_in_by,
    is_in_state, is_marked, is_port, is_protocol, is_to, is_unmarked, load_connection_mark,
    load_destination, load_neighbour, load_short_neighbour, load_value, mark_connection,
    mark_packet, redirect, reset, set_conntrack_zone, unreachable,
};
use super::spread::{Spread, address_kind};
use super::table::{Hook, Table, Value};
use super::{
    Balanced, ContainerRules, DESTINATION_NAT, Mesh, NftError, ONCE_AND_AGAIN, Overlap, SEEN,
    TABLE, TCP, UDP, add_keep, device, family_of, isolation, octets,
};
use crate::Bag;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The address of a container's name server.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
const DNS: u16 = 53;

/// The priority before conntrack.
const RAW: i32 = -300;
/// The priority of source NAT, which runs last.
const SOURCE_NAT: i32 = 100;
/// The priority after conntrack and before NAT.
const MANGLE: i32 = -150;

/// The rules by which containers reach services. Containers on the same networks share them.
#[derive(Clone, Debug)]
pub struct Services {
    table: Table,
    v4: Spread,
    v6: Spread,
    /// An earlier table, and the batch that changes it into this one.
    update: Option<Arc<(Table, Message)>>,
}

impl PartialEq for Services {
    fn eq(&self, other: &Services) -> bool {
        self.table == other.table
    }
}

impl Eq for Services {}

impl Default for Services {
    fn default() -> Services {
        let mut table = Table::default();
        // The second pair is for a container that routes for others, such as a VPN's gateway.
        let chains = ["redirect", "redirect-again", "routed", "routed-again"];
        for (pair, hook) in chains.chunks(2).zip([Hook::Output, Hook::Prerouting]) {
            for (chain, priority) in pair.iter().zip(ONCE_AND_AGAIN) {
                table.base_chain(chain, "nat", hook, priority);
            }
        }
        let [v4, v6] = Family::BOTH.map(|family| {
            let key = (address_kind(family, false), load_destination(family, 0));
            let from = (&chains[..], "services to their members");
            let name = format!("services{family}");
            Spread::new(&mut table, name, (family, false), key, from)
        });

        // Only new connections: those of a service that has just lost its last member live on.
        let new = || is_in_state(ConnectionState::New);
        table.rule(
            "refuse",
            "reject immediately",
            [new(), is_protocol(TCP), reset()],
        );
        table.rule("refuse", "reject immediately", [new(), unreachable()]);
        table.base_chain("output", "filter", Hook::Output, 0);
        add_keep(&mut table, "output");
        table.base_chain("forward", "filter", Hook::Forward, 0);
        for family in Family::BOTH {
            let name = empty_services_set(family);
            table.set(&name, address_kind(family, false), None);
            for chain in ["output", "forward"] {
                table.rule(
                    chain,
                    "services without members",
                    [
                        is_family(family),
                        load_destination(family, 0),
                        is_in(&name, 0),
                        decide(&Verdict::Jump("refuse")),
                    ],
                );
            }
        }
        Services {
            table,
            v4,
            v6,
            update: None,
        }
    }
}

impl Services {
    /// Builds the rules for these services.
    pub fn new(services: &Balanced) -> Services {
        let mut new = Services::default();
        new.follow(&Balanced::default(), services);
        new
    }

    /// The rules of a container without networks, which never reaches a service: only what its resolver needs.
    pub(crate) fn without_networks() -> Services {
        let mut table = Table::default();
        table.base_chain("redirect", "nat", Hook::Output, DESTINATION_NAT);
        table.base_chain("output", "filter", Hook::Output, 0);
        add_keep(&mut table, "output");
        Services {
            table,
            ..Services::default()
        }
    }

    /// Applies the difference between `old` and `new`.
    pub(crate) fn follow(&mut self, old: &Balanced, new: &Balanced) {
        let none = Bag::default();
        for change in new.since(old) {
            self.update = None;
            let family = family_of(change.key);
            let key = octets(change.key);
            let (added, removed) = change
                .new
                .unwrap_or(&none)
                .since(change.old.unwrap_or(&none));
            // A virtual IP cannot reach members of the other family.
            let [added, removed] = [added, removed].map(|members| {
                let members = members.into_iter();
                members
                    .filter(|member| family_of(member) == family)
                    .map(octets)
            });
            let spread = match family {
                Family::V4 => &mut self.v4,
                Family::V6 => &mut self.v6,
            };
            spread.change(&mut self.table, &key, added, removed);
            let is_deserted = change.new.is_some() && !spread.has(&key);
            let empty_services_set = empty_services_set(family);
            self.table.element(
                &empty_services_set,
                key,
                is_deserted.then_some(Value::Nothing),
            );
        }
    }

    /// Encodes the change from `old` once, for all containers that have those services.
    pub(crate) fn prepare_update(&mut self, old: &Services) {
        let update = batch::change(TABLE, &old.table, &self.table);
        self.update = update.map(|update| Arc::new((old.table.clone(), update)));
    }

    /// The prepared batch, if it was prepared for `old`.
    pub(super) fn update_from(&self, old: &Services) -> Option<&Message> {
        let (from, update) = self.update.as_deref()?;
        (*from == old.table).then_some(update)
    }
}

/// The name of the set of virtual IPs without members.
fn empty_services_set(family: Family) -> String {
    format!("deserted{family}")
}

pub(super) fn table(rules: &ContainerRules) -> Result<Table, NftError> {
    let mut table = rules.services.table.clone();
    if let Some(port) = rules.resolver {
        add_resolver(&mut table, port);
    }
    if let Some(ingress) = &rules.ingress {
        isolation::protect_container(&mut table, ingress)?;
    }
    if let Some(overlap) = &rules.overlap {
        add_overlap(&mut table, overlap, rules.mesh.as_ref())?;
    }
    if let Some(mesh) = &rules.mesh {
        add_return_routes(&mut table, mesh)?;
    }
    if rules.overlap.is_some() || rules.mesh.is_some() {
        add_answers(&mut table);
    }
    Ok(table)
}

/// Without these rules, replies to a client whose address is in one of the container's subnets would go to that subnet.
fn add_overlap(table: &mut Table, overlap: &Overlap, mesh: Option<&Mesh>) -> Result<(), NftError> {
    let gateway = device(&overlap.device)?;
    let mesh = mesh.map(|mesh| device(&mesh.device)).transpose()?;
    table.base_chain("clients", "filter", Hook::Prerouting, MANGLE);
    table.base_chain("datagrams", "nat", Hook::Prerouting, DESTINATION_NAT);
    for own in &overlap.addresses {
        let subnet = own.trunc().into();
        table.rule(
            "clients",
            "clients that look like neighbours",
            [
                is_in_by(&gateway),
                is_from(&subnet),
                is_in_state(ConnectionState::New),
                load_value(&overlap.mark.to_ne_bytes(), 0),
                mark_connection(0),
            ],
        );
        // The kernel chooses the source address of a reply before the mark changes its route.
        for device in mesh.iter().chain([&gateway]) {
            table.rule(
                "datagrams",
                "to the address that answers them",
                [
                    is_in_by(device),
                    is_from(&subnet),
                    is_protocol(UDP),
                    load_value(&own.addr().octets(), 0),
                    redirect(Family::V4, 0, None),
                ],
            );
        }
    }
    Ok(())
}

/// Replies must go through the host that reverses their NAT. Each connection records that host from its first packet,
/// and the container has a return route for each host.
///
/// A client may use one source port for connections to several hosts, which would look identical here.
fn add_return_routes(table: &mut Table, mesh: &Mesh) -> Result<(), NftError> {
    let device = device(&mesh.device)?;
    table.base_chain("apart", "filter", Hook::Prerouting, RAW);
    // The kernel remaps conflicting ports only if such a chain exists.
    table.base_chain("ports", "nat", Hook::Input, SOURCE_NAT);
    table.base_chain("clients", "filter", Hook::Prerouting, MANGLE);
    for (family, protocol) in SEEN {
        let comes = || {
            is_in_by(&device)
                .and(is_family(family))
                .and(is_protocol(protocol))
        };
        table.rule(
            "apart",
            "a conntrack zone for each host",
            [comes(), load_short_neighbour(0), set_conntrack_zone(0)],
        );
        table.rule(
            "clients",
            "record the forwarding host",
            [
                comes(),
                load_connection_mark(0),
                is_unmarked(0),
                load_neighbour(0),
                mark_connection(0),
            ],
        );
    }
    table.rule(
        "clients",
        "mark the reply to the first packet",
        [is_in_by(&device), load_connection_mark(0), mark_packet(0)],
    );
    if let Some(address) = mesh.datagrams {
        table.base_chain("datagrams", "nat", Hook::Prerouting, DESTINATION_NAT);
        table.rule(
            "datagrams",
            "to the address that answers them",
            [
                is_in_by(&device),
                is_family(Family::V4),
                is_protocol(UDP),
                load_value(&address.octets(), 0),
                redirect(Family::V4, 0, None),
            ],
        );
    }
    Ok(())
}

fn add_answers(table: &mut Table) {
    table.base_chain("answers", "route", Hook::Output, MANGLE);
    table.rule(
        "answers",
        "reply through the forwarding host",
        [
            is_answer(),
            load_connection_mark(0),
            is_marked(0),
            mark_packet(0),
        ],
    );
}

fn add_resolver(table: &mut Table, port: u16) {
    for protocol in [UDP, TCP] {
        table.rule(
            "redirect",
            "names to the resolver",
            [
                is_to(&IpAddr::from(RESOLVER).into()),
                is_protocol(protocol),
                is_port(DNS),
                load_value(&RESOLVER.octets(), 0),
                load_value(&port.to_be_bytes(), 1),
                redirect(Family::V4, 0, Some(1)),
            ],
        );
    }
}
