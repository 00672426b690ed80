//! Restricts what a host and its containers accept from overlay networks, and the sources of VXLAN packets.

use super::expressions::{
    DeviceName, Family, Verdict, decide, has_packet_mark, is_answer, is_family, is_in, is_in_by,
    is_in_by_group, is_neighbour_discovery, is_not_in, is_not_out_by_group, is_out_by, is_port,
    is_protocol, is_redirected, load_destination, load_port, load_protocol, load_source,
    load_source_port, load_vni,
};
use super::host::{PORT_KIND, port_key};
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{
    DESTINATION_NAT, HostRules, Ingress, NftError, Senders, TCP, UDP, add_keep, device, family_of,
    octets, protocol_number,
};
use crate::kernel::LAYER2_GROUP;

/// An operator's rule can admit VXLAN packets from another address by setting this mark.
const ADMITTED: u32 = 4789;

/// Adds rules to the host's table. They must precede all other rules in the chain `forward`.
pub(super) fn protect_host(table: &mut Table, rules: &HostRules) -> Result<(), NftError> {
    table.base_chain("input", "filter", Hook::Input, 0);
    // Not at prerouting: with `bridge-nf-call-iptables`, frames between containers pass that hook too.
    let comment = "the host is not on overlay networks";
    let comes = || is_in_by_group(LAYER2_GROUP);
    let check = || decide(&Verdict::Jump("from-overlay"));
    table.rule("input", comment, [comes(), check()]);
    let is_routed = is_not_out_by_group(LAYER2_GROUP);
    table.rule("forward", comment, [comes(), is_routed, check()]);
    // With that setting, the bridge itself passes a reply up to the host when its destination is translated back.
    table.rule(
        "from-overlay",
        "answers of published ports",
        [is_answer(), is_redirected(), decide(&Verdict::Accept)],
    );
    table.rule("from-overlay", comment, [decide(&Verdict::Drop)]);

    for host_endpoint in &rules.host_endpoints {
        for chain in ["input", "forward"] {
            table.rule(
                chain,
                "tasks only answer on the ingress network",
                [
                    is_in_by(&device(&host_endpoint.device)?),
                    decide(&Verdict::Jump("from-ingress")),
                ],
            );
        }
    }
    add_answers_only(table, "from-ingress");

    if let Some(senders) = &rules.senders {
        let gateways = rules.outside.iter().map(|(bridge, _)| device(bridge));
        add_senders(table, senders, &gateways.collect::<Result<Vec<_>, _>>()?);
    }
    Ok(())
}

/// Adds the final rules of a chain, which drop new connections.
fn add_answers_only(table: &mut Table, chain: &str) {
    add_keep(table, chain);
    let accept = decide(&Verdict::Accept);
    table.rule(chain, "neighbours", [is_neighbour_discovery(), accept]);
    table.rule(chain, "nothing else", [decide(&Verdict::Drop)]);
}

/// VXLAN has no authentication, so any sender that reaches the port can inject packets. Other VNIs on the same port
/// belong to other software and are left alone.
fn add_senders(table: &mut Table, senders: &Senders, gateways: &[DeviceName]) {
    let is_vxlan = || is_protocol(UDP).and(is_port(senders.port));
    let drop = || decide(&Verdict::Drop);
    table.set("vnis", Kind(1, DisplayType::NUMBER), None);
    for vni in &senders.vnis {
        let key = (vni << 8).to_be_bytes().to_vec();
        table.element("vnis", key, Some(Value::Nothing));
    }
    table.rule(
        "input",
        "packets of overlay networks",
        [
            is_vxlan(),
            load_vni(0),
            is_in("vnis", 0),
            decide(&Verdict::Jump("vxlan")),
        ],
    );
    for gateway in gateways {
        table.rule("vxlan", "a task is not a node", [is_in_by(gateway), drop()]);
    }
    let accept = decide(&Verdict::Accept);
    table.rule(
        "vxlan",
        "admitted by the operator",
        [has_packet_mark(ADMITTED), accept],
    );
    for family in Family::BOTH {
        let nodes = format!("nodes{family}");
        table.set(&nodes, address_kind(family, false), None);
        for node in senders
            .nodes
            .iter()
            .filter(|node| family_of(node) == family)
        {
            table.element(&nodes, octets(node), Some(Value::Nothing));
        }
        let from_other = || load_source(family, 0).and(is_not_in(&nodes, 0));
        table.rule(
            "vxlan",
            "only from nodes",
            [is_family(family), from_other(), drop()],
        );
        // Masquerading would give a container's packet the address of this node.
        for from in gateways.iter().map(is_in_by).chain([from_other()]) {
            table.rule(
                "forward",
                "a container is not a node",
                [
                    is_vxlan(),
                    is_family(family),
                    load_destination(family, 0),
                    is_in(&nodes, 0),
                    from,
                    drop(),
                ],
            );
        }
    }
}

/// Adds rules to a container's table. All services that publish a port share the ingress network, even unrelated ones.
pub(super) fn protect_container(table: &mut Table, ingress: &Ingress) -> Result<(), NftError> {
    let device = device(&ingress.device)?;
    table.set("targets", PORT_KIND, None);
    for (protocol, port) in &ingress.targets {
        let key = port_key(protocol_number(*protocol), *port);
        table.element("targets", key, Some(Value::Nothing));
    }
    // Not at the input hook: the container may forward packets.
    table.base_chain("incoming", "filter", Hook::Prerouting, DESTINATION_NAT - 1);
    table.rule(
        "incoming",
        "the ingress network",
        [is_in_by(&device), decide(&Verdict::Jump("from-ingress"))],
    );
    table.rule(
        "from-ingress",
        "targets of published ports",
        [
            load_protocol(0),
            load_port(1),
            is_in("targets", 0),
            decide(&Verdict::Accept),
        ],
    );
    if !ingress.routed.is_empty() {
        add_routed(table, ingress);
    }
    add_answers_only(table, "from-ingress");
    // A server may reply to a datagram from a different address, which conntrack treats as a new flow.
    table.rule(
        "output",
        "answers of published ports",
        [
            is_out_by(&device),
            is_protocol(UDP),
            load_source_port(1),
            is_in("targets", 0),
            decide(&Verdict::Accept),
        ],
    );
    table.rule(
        "output",
        "no connections into the ingress network",
        [is_out_by(&device), decide(&Verdict::Jump("refuse"))],
    );
    Ok(())
}

/// Admits routers to the ports of routes. Hosts forward only to the targets of published ports, so a connection from a
/// host endpoint to another port was opened on that host.
fn add_routed(table: &mut Table, ingress: &Ingress) {
    table.set("routed", PORT_KIND, None);
    for port in &ingress.routed {
        table.element("routed", port_key(TCP, *port), Some(Value::Nothing));
    }
    for family in Family::BOTH {
        let name = format!("hosts{family}");
        table.set(&name, address_kind(family, false), None);
        let hosts = ingress.hosts.iter();
        for host in hosts.filter(|host| family_of(host) == family) {
            table.element(&name, octets(host), Some(Value::Nothing));
        }
        table.rule(
            "from-ingress",
            "routers to the ports of routes",
            [
                is_family(family),
                load_protocol(0),
                load_port(1),
                is_in("routed", 0),
                load_source(family, 0),
                is_in(&name, 0),
                decide(&Verdict::Accept),
            ],
        );
    }
}
