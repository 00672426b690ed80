//! The table for local networks: access to their bridges, outbound traffic and published ports.

use super::expressions::{
    Family, Verdict, change_source, decide, is_family, is_from, is_in_by, is_not_by_loopback,
    is_not_out_by, is_not_redirected, is_out_by, is_redirected, is_to, is_to_local,
    load_destination, load_from, load_port, load_protocol, load_value, masquerade, redirect,
};
use super::host::{LOOPBACK, RAW, SOURCE_NAT, add_outbound_nat, member_octets, port_key};
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{DESTINATION_NAT, NftError, add_keep, device, family_of, octets, protocol_number};
use ipnet::IpNet;
use model::network::Protocol;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LocalRules {
    pub(crate) bridges: Vec<Bridge>,
    pub(crate) forwards: Vec<Forward>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bridge {
    pub(crate) device: String,
    pub(crate) subnets: Vec<IpNet>,
    /// The subnets that are open to any sender with a route to them.
    pub(crate) unprotected: Vec<IpNet>,
    /// Whether routing to and from the bridge is blocked.
    pub(crate) internal: bool,
    /// Whether its containers can reach one another.
    pub(crate) icc: bool,
    pub(crate) masquerade: bool,
    /// The addresses that masqueraded traffic of their family gets, instead of that of the outgoing device.
    pub(crate) sources: Vec<IpAddr>,
}

/// A host port, on one address or all of a family, that is forwarded to a container port of the same family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forward {
    pub(crate) protocol: Protocol,
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
}

pub(super) fn table(rules: &LocalRules) -> Result<Table, NftError> {
    let mut table = Table::default();
    table.base_chain("raw", "filter", Hook::Prerouting, RAW);
    let from_outside = [
        is_not_by_loopback(),
        is_to(&LOOPBACK),
        decide(&Verdict::Drop),
    ];
    table.rule("raw", "loopback addresses from outside", from_outside);
    table.base_chain("forward", "filter", Hook::Forward, 0);
    add_keep(&mut table, "forward");
    table.base_chain("masquerade", "nat", Hook::Postrouting, SOURCE_NAT);
    // Internal bridges come first, so that their traffic is dropped before another bridge accepts it.
    for internal in [true, false] {
        for bridge in rules
            .bridges
            .iter()
            .filter(|bridge| bridge.internal == internal)
        {
            add_bridge(&mut table, bridge)?;
        }
    }
    add_published(&mut table, &rules.forwards);
    Ok(table)
}

fn add_bridge(table: &mut Table, bridge: &Bridge) -> Result<(), NftError> {
    let device = device(&bridge.device)?;
    let (comes, goes) = (|| is_in_by(&device), || is_out_by(&device));
    let (accept, drop) = (|| decide(&Verdict::Accept), || decide(&Verdict::Drop));
    table.rule(
        "raw",
        "no container is the host",
        [comes(), is_from(&LOOPBACK), drop()],
    );
    let among = if bridge.icc { accept() } else { drop() };
    table.rule(
        "forward",
        "containers of one network",
        [comes(), goes(), is_not_redirected(), among],
    );
    if bridge.internal {
        table.rule("forward", "an internal network", [comes(), drop()]);
        table.rule("forward", "an internal network", [goes(), drop()]);
        return Ok(());
    }
    for subnet in &bridge.unprotected {
        table.rule("forward", "unprotected", [goes(), is_to(subnet), accept()]);
    }
    table.rule(
        "forward",
        "containers are reached by published ports",
        [goes(), is_not_redirected(), drop()],
    );
    for subnet in bridge.subnets.iter().filter(|_| bridge.masquerade) {
        let family = family_of(&subnet.addr());
        match bridge.sources.iter().find(|it| family_of(it) == family) {
            Some(source) => table.rule(
                "masquerade",
                "outbound traffic from a chosen address",
                [
                    is_from(subnet),
                    is_not_out_by(&device),
                    load_value(&octets(source), 0),
                    change_source(family, 0),
                ],
            ),
            None => add_outbound_nat(table, &device, subnet),
        }
    }
    for subnet in bridge.subnets.iter().chain([&LOOPBACK]) {
        table.rule(
            "masquerade",
            "clients that would not be answered through this host",
            [goes(), is_redirected(), is_from(subnet), masquerade()],
        );
    }
    Ok(())
}

/// Ports are map elements, so publishing one changes no rule.
fn add_published(table: &mut Table, forwards: &[Forward]) {
    // The kernel does not deliver replies from other addresses to ::1.
    let own = IpAddr::from(Ipv6Addr::LOCALHOST).into();
    table.rule(
        "published",
        "not for ::1",
        [is_to(&own), decide(&Verdict::Accept)],
    );
    let port = DisplayType::PROTOCOL.and(DisplayType::PORT);
    for family in Family::BOTH {
        let Kind(words, address) = address_kind(family, false);
        for (of_all, key) in [
            (false, Kind(2 + words, port.and(address))),
            (true, Kind(2, port)),
        ] {
            let name = map(family, of_all);
            table.set(&name, key, Some(address_kind(family, true)));
            let mut key = load_protocol(0).and(load_port(1));
            if !of_all {
                key = key.and(load_destination(family, 2));
            }
            table.rule(
                "published",
                "ports to their containers",
                [
                    is_family(family),
                    key,
                    load_from(&name, 0, 0),
                    redirect(family, 0, Some(words)),
                ],
            );
        }
    }
    for Forward { protocol, from, to } in forwards {
        let mut key = port_key(protocol_number(*protocol), from.port());
        let of_all = from.ip().is_unspecified();
        if !of_all {
            key.extend(octets(&from.ip()));
        }
        let name = map(family_of(&from.ip()), of_all);
        table.element(&name, key, Some(Value::Bytes(member_octets(to))));
    }
    for (chain, hook) in [("prerouting", Hook::Prerouting), ("output", Hook::Output)] {
        table.base_chain(chain, "nat", hook, DESTINATION_NAT);
        table.rule(
            chain,
            "for this host",
            [is_to_local(), decide(&Verdict::Jump("published"))],
        );
    }
}

fn map(family: Family, of_all_addresses: bool) -> String {
    match of_all_addresses {
        true => format!("published{family}"),
        false => format!("published{family}-at"),
    }
}
