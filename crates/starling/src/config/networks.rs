//! The settings of the default bridge and the address pools.

use super::given::{Given, show};
use anyhow::{Context, bail, ensure};
use engine::networks::{AddressPool, Cidr, NetworkDefaults, Pool};
use serde_json::Value;

/// Settings that are options of the default bridge.
const OPTIONS: [(&str, &str); 4] = [
    ("icc", "com.docker.network.bridge.enable_icc"),
    ("ip-masq", "com.docker.network.bridge.enable_ip_masquerade"),
    ("ip", "com.docker.network.bridge.host_binding_ipv4"),
    ("mtu", model::network::MTU),
];

pub(super) fn read(given: &Given) -> anyhow::Result<NetworkDefaults> {
    let list = |key: &str| {
        given
            .get(key)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };
    let ipv6 = given.get("ipv6").is_some_and(|value| *value == true);
    let v4 = subnet(given, "bip", "fixed-cidr", true)?;
    let v6 = subnet(given, "bip6", "fixed-cidr-v6", false)?.filter(|_| ipv6);
    let options = OPTIONS
        .iter()
        .filter_map(|(key, option)| Some((option.to_string(), show(given.get(*key)?))));
    let pools = list("default-address-pools").map(|value| {
        pool(value).with_context(|| format!("default-address-pools: {value} needs a base such as 10.10.0.0/16 and a size within it such as 24"))
    });
    let gateways = list("host-gateway-ips").map(|value| {
        show(value)
            .parse()
            .with_context(|| format!("host-gateway-ips: {value}"))
    });
    let defaults = NetworkDefaults {
        pools: pools.collect::<Result<_, _>>()?,
        subnets: v4.into_iter().chain(v6).collect(),
        ipv6,
        options: options.collect(),
        is_eager: true,
        host_gateway: gateways.collect::<Result<_, _>>()?,
    };
    defaults
        .check()
        .context("invalid default bridge settings (bip, fixed-cidr, ip and mtu)")?;
    Ok(defaults)
}

fn subnet(given: &Given, address: &str, range: &str, v4: bool) -> anyhow::Result<Option<Pool>> {
    let block = |key: &str| {
        let Some(text) = given.get(key).map(show).filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let Ok(block) = text.parse::<Cidr>() else {
            bail!(
                "{key} must be an address with a prefix length, such as 172.30.0.1/16, not '{text}'"
            );
        };
        ensure!(
            block.addr().is_ipv4() == v4,
            "{key}: {text} has the wrong IP version"
        );
        Ok(Some(block))
    };
    Ok(match (block(address)?, block(range)?) {
        (Some(address), range) => Some(Pool {
            range,
            ..Pool::around(*address)
        }),
        (None, range) => range.map(|range| Pool::of(range.trunc())),
    })
}

/// `base=10.10.0.0/16,size=24` as a flag, an object in the file.
fn pool(value: &Value) -> Option<AddressPool> {
    let field = |name: &str| match value {
        Value::String(text) => text
            .split(',')
            .find_map(|part| Some(part.strip_prefix(name)?.strip_prefix('=')?.to_owned())),
        other => other
            .as_object()?
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| show(value)),
    };
    let (base, size): (Cidr, u8) = (field("base")?.parse().ok()?, field("size")?.parse().ok()?);
    (base.prefix_len()..base.max_prefix_len())
        .contains(&size)
        .then_some(AddressPool { base, size })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn both_forms_of_pools_are_read_and_what_cannot_be_is_refused() {
        let read = |value: Value| read(value.as_object().unwrap());
        let pools = json!([{"base": "10.9.0.0/16", "size": 24}, "base=10.9.0.0/16,size=24"]);
        let pools = read(json!({"default-address-pools": pools})).unwrap().pools;
        assert_eq!((pools[0], pools[0].size), (pools[1], 24));
        for bad in [
            json!({"default-address-pools": ["base=10.9.0.0/16,size=8"]}),
            json!({"bip": "10.9.0.1"}),
            json!({"bip": "10.9.0.0/24"}),
            json!({"bip": "10.9.0.1/24", "fixed-cidr": "10.8.0.0/25"}),
            json!({"mtu": -1}),
            json!({"ip": "here"}),
        ] {
            assert!(read(bad.clone()).is_err(), "{bad}");
        }
    }
}
