//! The table in the host's network namespace: published ports and outbound traffic.

use super::expressions::{
    DeviceName, Family, Verdict, decide, is_family, is_from, is_in, is_in_by, is_not_by_loopback,
    is_not_from, is_not_in_by, is_not_out_by, is_not_redirected, is_not_to, is_out_by, is_port,
    is_protocol, is_redirected, is_to, is_to_local, is_to_others, load_destination, load_from,
    load_original_port, load_port, load_protocol, masquerade, redirect,
};
use super::published::Ports;
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{
    HostRules, NftError, ONCE_AND_AGAIN, SEEN, UDP, add_keep, device, isolation, octets,
    protocol_number,
};
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The priority before conntrack, so that it spends no time on dropped packets.
pub(super) const RAW: i32 = -300;
/// The priority of source NAT, which runs last.
pub(super) const SOURCE_NAT: i32 = 100;

pub(super) const LOOPBACK: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8));

/// A protocol and a port, as [`port_key`] writes them.
pub(super) const PORT_KIND: Kind = Kind(2, DisplayType::PROTOCOL.and(DisplayType::PORT));

pub(super) fn table(rules: &HostRules, ports: &Ports) -> Result<Table, NftError> {
    let mut table = Table::default();
    table.base_chain("raw", "filter", Hook::Prerouting, RAW);
    // Redirected connections from the host to itself need `route_localnet`, which would also admit neighbours.
    table.rule(
        "raw",
        "loopback addresses from outside",
        [
            is_not_by_loopback(),
            is_to(&LOOPBACK),
            decide(&Verdict::Drop),
        ],
    );
    if let Some((port, tunnels)) = &rules.sealed {
        add_seal(&mut table, *port, &device(tunnels)?);
    }
    let outside = outside(rules)?;
    for (bridge, subnet) in &outside {
        block_direct_access(&mut table, bridge, subnet);
    }
    table.base_chain("forward", "filter", Hook::Forward, 0);
    isolation::protect_host(&mut table, rules)?;
    add_keep(&mut table, "forward");
    for (bridge, _) in &outside {
        table.rule(
            "forward",
            "containers reach one another by published ports",
            [
                is_in_by(bridge),
                is_out_by(bridge),
                is_not_redirected(),
                decide(&Verdict::Drop),
            ],
        );
    }
    for host_endpoint in &rules.host_endpoints {
        table.rule(
            "forward",
            "only published ports are forwarded into overlay networks",
            [
                is_out_by(&device(&host_endpoint.device)?),
                is_not_redirected(),
                decide(&Verdict::Drop),
            ],
        );
    }

    add_published(&mut table, rules, ports);
    table.base_chain("masquerade", "nat", Hook::Postrouting, SOURCE_NAT);
    for (bridge, subnet) in &outside {
        add_outbound_nat(&mut table, bridge, subnet);
    }
    add_return_nat(&mut table, rules, &outside)?;
    if !rules.hidden.is_empty() {
        add_hidden(&mut table, rules, &outside);
    }
    Ok(table)
}

/// Masquerades the clients of hidden ports, which members on this host would otherwise see.
fn add_hidden(table: &mut Table, rules: &HostRules, outside: &[(DeviceName, IpNet)]) {
    table.set("hidden", PORT_KIND, None);
    for (protocol, port) in &rules.hidden {
        let key = port_key(protocol_number(*protocol), *port);
        table.element("hidden", key, Some(Value::Nothing));
    }
    for (bridge, _) in outside {
        table.rule(
            "masquerade",
            "clients that are hidden",
            [
                is_out_by(bridge),
                is_redirected(),
                load_protocol(0),
                load_original_port(1),
                is_in("hidden", 0),
                masquerade(),
            ],
        );
    }
}

/// Restricts the port to the tunnel device. Otherwise any sender could inject packets into encrypted networks, and
/// their packets would take another route if the device were missing.
fn add_seal(table: &mut Table, port: u16, tunnels: &DeviceName) {
    table.base_chain("sealed", "filter", Hook::Output, 0);
    for (chain, is_elsewhere) in [
        ("raw", is_not_in_by(tunnels)),
        ("sealed", is_not_out_by(tunnels)),
    ] {
        table.rule(
            chain,
            "encrypted networks are reached by their tunnels",
            [
                is_protocol(UDP),
                is_port(port),
                is_elsewhere,
                decide(&Verdict::Drop),
            ],
        );
    }
}

fn add_published(table: &mut Table, rules: &HostRules, ports: &Ports) {
    table.chain("published");
    // The kernel does not deliver replies from other addresses to ::1.
    table.rule(
        "published",
        "not for ::1",
        [
            is_to(&IpAddr::from(Ipv6Addr::LOCALHOST).into()),
            decide(&Verdict::Accept),
        ],
    );
    add_bound(table, rules);
    for ((protocol, port), addresses) in &rules.shared {
        let is_shared = is_protocol(protocol_number(*protocol)).and(is_port(*port));
        let ours = addresses.iter().map(|ours| IpAddr::from(*ours).into());
        table.rule(
            "published",
            "another program has the port at this address",
            [
                ours.fold(is_shared, |rule, ours| rule.and(is_not_to(&ours))),
                decide(&Verdict::Accept),
            ],
        );
    }
    table.include(&ports.table);
    for (chains, hook) in [
        (["prerouting", "prerouting-again"], Hook::Prerouting),
        (["output", "output-again"], Hook::Output),
    ] {
        for (chain, priority) in chains.into_iter().zip(ONCE_AND_AGAIN) {
            table.base_chain(chain, "nat", hook, priority);
            table.rule(
                chain,
                "for this host",
                [is_to_local(), decide(&Verdict::Jump("published"))],
            );
        }
    }
}

/// Adds the ports that are published on a single address. Each has one member.
fn add_bound(table: &mut Table, rules: &HostRules) {
    const NAME: &str = "published-at";
    let family = Family::V4;
    let published = rules.published.iter();
    let members = published.filter_map(|published| {
        let IpAddr::V4(address) = published.address? else {
            return None;
        };
        let port = port_key(protocol_number(published.protocol), published.port);
        let key = [port.as_slice(), &address.octets()].concat();
        Some((key, member_octets(published.members.iter().next()?)))
    });
    let address = DisplayType::PROTOCOL
        .and(DisplayType::PORT)
        .and(DisplayType::IPV4);
    let kinds = (Kind(3, address), address_kind(family, true));
    table.set(NAME, kinds.0, Some(kinds.1));
    for (key, member) in members {
        table.element(NAME, key, Some(Value::Bytes(member)));
    }
    table.rule(
        "published",
        "ports of one address to their member",
        [
            is_family(family),
            load_protocol(0),
            load_port(1),
            load_destination(family, 2),
            load_from(NAME, 0, 0),
            redirect(family, 0, Some(family.words())),
        ],
    );
}

fn outside(rules: &HostRules) -> Result<Vec<(DeviceName, IpNet)>, NftError> {
    let outside = rules.outside.iter();
    outside
        .map(|(bridge, subnet)| Ok((device(bridge)?, *subnet)))
        .collect()
}

/// Stops neighbours of the host that have a route to containers from reaching unpublished ports.
fn block_direct_access(table: &mut Table, bridge: &DeviceName, subnet: &IpNet) {
    table.rule(
        "raw",
        "containers are reached by published ports",
        [
            is_to(subnet),
            is_not_in_by(bridge),
            is_to_others(),
            decide(&Verdict::Drop),
        ],
    );
}

pub(super) fn add_outbound_nat(table: &mut Table, bridge: &DeviceName, subnet: &IpNet) {
    table.rule(
        "masquerade",
        "outbound traffic",
        [is_from(subnet), is_not_out_by(bridge), masquerade()],
    );
}

/// Replies from published ports must pass through this host, which reverses their NAT.
///
/// On an overlay network, members could reply directly, so clients are masqueraded. Behind a gateway bridge, members
/// reply through this host anyway, except to neighbours on the bridge and to the host's loopback addresses.
fn add_return_nat(
    table: &mut Table,
    rules: &HostRules,
    outside: &[(DeviceName, IpNet)],
) -> Result<(), NftError> {
    let devices: Result<BTreeSet<DeviceName>, NftError> = rules
        .published
        .iter()
        .map(|published| device(&published.device))
        .collect();
    let shown = rules
        .host_endpoints
        .iter()
        .filter(|host_endpoint| host_endpoint.shows_clients);
    let shows_clients: Result<BTreeSet<DeviceName>, NftError> = shown
        .map(|host_endpoint| device(&host_endpoint.device))
        .collect();
    let shows_clients = shows_clients?;
    for device in devices? {
        let subnets = outside.iter().filter(|(bridge, _)| *bridge == device);
        let subnets: Vec<IpNet> = subnets.map(|(_, subnet)| *subnet).collect();
        if subnets.is_empty() {
            if shows_clients.contains(&device) {
                for (family, protocol) in SEEN {
                    // Members cannot reply to this host's loopback addresses.
                    let has_address = match family {
                        Family::V4 => is_not_from(&LOOPBACK),
                        Family::V6 => is_redirected(),
                    };
                    table.rule(
                        "masquerade",
                        "clients that members see",
                        [
                            is_out_by(&device),
                            is_protocol(protocol),
                            is_family(family),
                            has_address,
                            decide(&Verdict::Accept),
                        ],
                    );
                }
            }
            table.rule(
                "masquerade",
                "clients of published ports",
                [is_out_by(&device), is_redirected(), masquerade()],
            );
            continue;
        }
        for subnet in subnets.iter().chain([&LOOPBACK]) {
            table.rule(
                "masquerade",
                "clients that would not be answered through this host",
                [
                    is_out_by(&device),
                    is_redirected(),
                    is_from(subnet),
                    masquerade(),
                ],
            );
        }
    }
    Ok(())
}

pub(super) fn port_key(protocol: u8, port: u16) -> Vec<u8> {
    let [high, low] = port.to_be_bytes();
    vec![protocol, 0, 0, 0, high, low, 0, 0]
}

pub(super) fn member_octets(member: &SocketAddr) -> Vec<u8> {
    let [high, low] = member.port().to_be_bytes();
    [octets(&member.ip()).as_slice(), &[high, low, 0, 0]].concat()
}
