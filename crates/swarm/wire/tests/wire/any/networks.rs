//! Networks, ports and addresses.

use super::{driver, id, labels, meta, text};
use ipnet::IpNet;
use model::network::{
    Attachment, Endpoint, HostEndpoint, Port, Protocol, PublishMode, StandaloneContainer, Subnet,
    SubnetSpec,
};
use model::{Network, NetworkSpec};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use std::net::IpAddr;
use std::sync::Arc;

pub fn ports() -> impl Strategy<Value = Vec<Port>> {
    let protocol = prop_oneof![
        Just(Protocol::Tcp),
        Just(Protocol::Udp),
        Just(Protocol::Sctp)
    ];
    let mode = prop_oneof![Just(PublishMode::Ingress), Just(PublishMode::Host)];
    let numbers = (any::<u16>(), any::<u16>());
    let port = (text(), protocol, numbers, mode, of(address())).prop_map(
        |(name, protocol, (target, published), mode, address)| Port {
            name,
            protocol,
            target,
            published,
            mode,
            address,
        },
    );
    vec(port, 0..3)
}
pub(super) fn address() -> impl Strategy<Value = IpAddr> {
    prop_oneof![
        any::<[u8; 4]>().prop_map(IpAddr::from),
        any::<[u8; 16]>().prop_map(IpAddr::from)
    ]
}
pub fn subnet() -> impl Strategy<Value = IpNet> {
    let net = |(address, length)| IpNet::new(address, length).expect("a length of both families");
    (address(), 0..=32u8).prop_map(net)
}
pub fn attachments() -> impl Strategy<Value = Vec<Attachment>> {
    let attachment = (id(), vec(subnet(), 0..3))
        .prop_map(|(network, addresses)| Attachment { network, addresses });
    vec(attachment, 0..3)
}
pub fn endpoint_of_service() -> impl Strategy<Value = Endpoint> {
    (ports(), attachments()).prop_map(|(ports, addresses)| Endpoint { ports, addresses })
}
pub fn network_spec() -> BoxedStrategy<NetworkSpec> {
    let subnet_spec =
        (subnet(), of(subnet()), of(address())).prop_map(|(net, range, gateway)| SubnetSpec {
            net,
            range,
            gateway,
        });
    (
        text(),
        labels(),
        driver(),
        any::<[bool; 4]>(),
        vec(subnet_spec, 0..3),
    )
        .prop_map(|(name, labels, driver, flags, subnets)| NetworkSpec {
            name,
            labels,
            driver,
            ipv6: flags[0],
            internal: flags[1],
            attachable: flags[2],
            ingress: flags[3],
            subnets,
        })
        .boxed()
}
pub fn hosts() -> impl Strategy<Value = Vec<HostEndpoint>> {
    let endpoint =
        (id(), vec(subnet(), 0..3)).prop_map(|(node, addresses)| HostEndpoint { node, addresses });
    vec(endpoint, 0..3)
}
pub fn standalone_container() -> impl Strategy<Value = Arc<StandaloneContainer>> {
    let parts = (text(), id(), vec(text(), 0..3), vec(subnet(), 0..3));
    parts.prop_map(|(container, node, names, addresses)| {
        Arc::new(StandaloneContainer {
            container,
            node,
            names,
            addresses,
        })
    })
}
pub fn network() -> BoxedStrategy<Network> {
    let allocated = (subnet(), subnet(), address()).prop_map(|(net, range, gateway)| Subnet {
        net,
        range,
        gateway,
    });
    (
        id(),
        meta(),
        network_spec(),
        vec(allocated, 0..3),
        (
            any::<u32>(),
            any::<u16>(),
            hosts(),
            vec(standalone_container(), 0..3),
        ),
    )
        .prop_map(
            |(id, meta, spec, subnets, (vni, data_port, hosts, standalone_containers))| Network {
                id,
                meta,
                spec: Arc::new(spec),
                subnets,
                vni,
                data_port,
                hosts,
                standalone_containers: standalone_containers
                    .into_iter()
                    .map(|g| (g.container.clone(), g))
                    .collect(),
            },
        )
        .boxed()
}
