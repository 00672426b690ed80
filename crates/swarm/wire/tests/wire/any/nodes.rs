//! Nodes.

use super::*;
use model::node::{Away, DrainConfig, ManagerStatus};

pub fn role() -> impl Strategy<Value = Role> {
    prop_oneof![Just(Role::Worker), Just(Role::Manager)]
}
pub fn node_spec() -> BoxedStrategy<NodeSpec> {
    let drain =
        (any::<u64>(), order()).prop_map(|(parallelism, order)| DrainConfig { parallelism, order });
    (text(), labels(), role(), availability(), of(drain))
        .prop_map(|(name, labels, role, availability, drain)| NodeSpec {
            name,
            labels,
            role,
            availability,
            drain,
        })
        .boxed()
}
pub fn availability() -> impl Strategy<Value = Availability> {
    prop_oneof![
        Just(Availability::Active),
        Just(Availability::Pause),
        Just(Availability::Drain)
    ]
}
pub fn description() -> BoxedStrategy<NodeDescription> {
    (
        text(),
        platform(),
        resources(),
        text(),
        labels(),
        generic(),
        any::<bool>(),
        any::<(bool, Option<[u8; 32]>, Option<std::net::IpAddr>, bool)>(),
    )
        .prop_map(|d| NodeDescription {
            unlock_fingerprint: d.0.to_lowercase(),
            is_locked: d.6 != d.7.0,
            hostname: d.0,
            platform: d.1,
            resources: d.2,
            engine_version: d.3,
            engine_labels: d.4,
            device_aliases: Vec::from_iter(d.5.iter().map(|it| model::device::DeviceAlias {
                kind: it.kind.clone(),
                name: format!("{:?}", it.value),
                devices: it.name().map(Into::into).into_iter().collect(),
            })),
            generic: d.5,
            allows_privileged: d.6,
            tunnel_key: d.7.1,
            data_path: d.7.2,
            lacks_ipv6: d.7.3,
            routes: Vec::from_iter(d.7.2.map(Into::into)),
            disk_nearly_full: d.6 != d.7.3,
            features: feature::Release::ALL[usize::from(d.7.0) * 2 + usize::from(d.7.3)].features(),
        })
        .boxed()
}
pub fn node_status() -> BoxedStrategy<NodeStatus> {
    let state = prop_oneof![
        Just(NodeState::Unknown),
        Just(NodeState::Down),
        Just(NodeState::Ready),
        Just(NodeState::Disconnected)
    ];
    let away = prop_oneof![Just(Away::No), Just(Away::Daemon), Just(Away::Host)];
    let limit = of(duration());
    let port = of(1..=u16::MAX);
    (state, text(), text(), time(), away, limit, port)
        .prop_map(
            |(state, message, addr, since, away, absence_limit, presence_port)| NodeStatus {
                state,
                message,
                addr,
                since,
                away,
                absence_limit,
                presence_port,
            },
        )
        .boxed()
}
pub fn manager_status() -> impl Strategy<Value = ManagerStatus> {
    (any::<u64>(), text()).prop_map(|(raft_id, addr)| ManagerStatus { raft_id, addr })
}
pub fn node() -> BoxedStrategy<Node> {
    (
        id(),
        meta(),
        node_spec(),
        role(),
        of(description()),
        node_status(),
        (of(manager_status()), of(certificate_record()), copies()),
    )
        .prop_map(
            |(id, meta, spec, role, description, status, (manager, certificate, copies))| Node {
                copies,
                certificate,
                id,
                meta,
                spec,
                role,
                description,
                status,
                manager,
            },
        )
        .boxed()
}
