//! What `swarm create` learns of a host's networks and firewall before it installs anything.

use crate::failed;
use crate::install::Facts;
use client::Result;
use ipnet::{IpNet, Ipv4Net};
use std::net::{IpAddr, Ipv4Addr};

/// The script that prints these facts.
pub(crate) const SURVEY: &str = include_str!("survey.sh");
/// The names of devices that lead only to a host's own containers and virtual machines begin with one of these.
const LOCAL_DEVICES: [&str; 6] = ["docker", "br-", "virbr", "lxdbr", "starling", "sl-"];
/// The loop of a cure, over Starling's devices that need forwarding.
const EACH_DEVICE: &str = "for device in starling+ sl-+ sh+ sb+; do";
/// The swarm's pool unless it is given one.
const DEFAULT_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
/// The pool for hosts that route all of that. Bridges take these addresses last.
const OTHER_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 28, 0, 0), 14);
/// The prefix length of an overlay.
pub(crate) const SUBNET_SIZE: u8 = 24;

/// The value of `--advertise-addr`, which gives each host another address.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Advertise {
    Subnet(IpNet),
    Device(String),
}

impl Advertise {
    pub(crate) fn parse(text: &str) -> std::result::Result<Advertise, String> {
        let is_name = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
        match text.parse().or(text.parse::<IpAddr>().map(IpNet::from)) {
            Ok(subnet) => Ok(Advertise::Subnet(subnet)),
            Err(_) if text.starts_with(char::is_alphabetic) && text.chars().all(is_name) => {
                Ok(Advertise::Device(text.into()))
            }
            Err(_) => Err("name an interface or a subnet, such as eth1 or 10.0.1.0/24".into()),
        }
    }

    /// The host's addresses that it means, best first.
    pub(crate) fn on(&self, facts: &Facts) -> Vec<IpAddr> {
        let found = addresses(facts).filter(|(device, address)| match self {
            Advertise::Subnet(subnet) => subnet.contains(&address.addr()),
            Advertise::Device(name) => name == device,
        });
        let mut found = Vec::from_iter(found.map(|(_, address)| address.addr()));
        found.sort_by_key(IpAddr::is_ipv6);
        found
    }
}

/// Parses a value of `--default-addr-pool`.
pub(crate) fn pool(text: &str) -> std::result::Result<Ipv4Net, String> {
    let pool = text.parse::<Ipv4Net>().ok();
    // The ingress network takes one subnet.
    pool.filter(|it| it.prefix_len() < SUBNET_SIZE && *it == it.trunc())
        .ok_or_else(|| {
            format!("name an IPv4 subnet that is larger than /{SUBNET_SIZE}, such as 10.20.0.0/16")
        })
}

/// The host's addresses with their devices, in the kernel's order.
fn addresses(facts: &Facts) -> impl Iterator<Item = (&str, IpNet)> {
    let all = facts.get("addresses").split(' ').filter_map(|pair| {
        let (device, address) = pair.split_once('=')?;
        // One with a peer has no prefix length.
        let alone = address.parse::<IpAddr>().map(IpNet::from);
        Some((device, address.parse().or(alone).ok()?))
    });
    all.filter(|(device, _)| !LOCAL_DEVICES.iter().any(|it| device.starts_with(it)))
}

fn listed(facts: &Facts) -> String {
    let all = addresses(facts).map(|(device, address)| format!("{address} on {device}"));
    match Vec::from_iter(all).join(", ") {
        none if none.is_empty() => "'ip address' lists none".into(),
        some => format!("it has {some}"),
    }
}

/// The address that the flag gives this host.
pub(crate) fn advertised(facts: &Facts, flag: &Advertise) -> Result<IpAddr> {
    flag.on(facts).first().copied().ok_or_else(|| {
        failed(format!(
            "--advertise-addr fits none of its addresses ({}): name an interface or a subnet that all hosts have",
            listed(facts)
        ))
    })
}

/// The address of a swarm's first host without the flag: the IPv4 address that SSH has reached, or else that of its default
/// route. `None` leaves the choice to its daemon.
pub(crate) fn first_address(facts: &Facts) -> Result<Option<IpAddr>> {
    let reached = facts.get("address").parse::<Ipv4Addr>().ok();
    if let Some(reached) = reached.filter(|it| !it.is_loopback()) {
        return Ok(Some(reached.into()));
    }
    let all = Vec::from_iter(addresses(facts).filter(|(_, it)| it.addr().is_ipv4()));
    let of_uplink = all.iter().find(|it| it.0 == facts.get("uplink"));
    match (of_uplink, &all[..]) {
        (Some((_, address)), _) | (None, [(_, address)]) => Ok(Some(address.addr())),
        (None, []) => Ok(None),
        (None, _) => Err(failed(format!(
            "it is not clear at which address the other hosts reach it ({}): add --advertise-addr with an interface or a subnet",
            listed(facts)
        ))),
    }
}

/// Another pool for the overlays, if the hosts route all of the default one and none of that.
pub(crate) fn other_pool<'a>(hosts: impl Iterator<Item = &'a Facts>) -> Option<Ipv4Net> {
    let routes = hosts.flat_map(|it| it.get("routes").split(' '));
    let routes = routes.filter_map(|it| it.parse::<Ipv4Net>().ok());
    // Wider ones are parts of a default route.
    let routes = Vec::from_iter(routes.filter(|it| it.prefix_len() >= DEFAULT_POOL.prefix_len()));
    let overlaps = |it: &Ipv4Net| it.contains(&OTHER_POOL) || OTHER_POOL.contains(it);
    (routes.contains(&DEFAULT_POOL) && !routes.iter().any(overlaps)).then_some(OTHER_POOL)
}

/// What the operator should know of a host that is to join. With `has_flag`, they have chosen its network already.
pub(crate) fn remarks(facts: &Facts, has_flag: bool) -> Vec<String> {
    let mut all = Vec::new();
    if facts.has("firewall") {
        all.push(format!(
            "It has a firewall ({}). The hosts need TCP 2377, 2378 and 7946, and UDP 4789, 4790 and 7946 between them.",
            facts.get("firewall")
        ));
    }
    if facts.has("dockerd") {
        all.push("It has Docker, which keeps its socket, its containers and their ports.".into());
    }
    let reached = facts.get("address").parse::<IpAddr>().ok();
    let is_private = |it: IpAddr| matches!(it, IpAddr::V4(v4) if v4.is_private());
    let used = addresses(facts).find(|(_, it)| Some(it.addr()) == reached);
    let used = used.map_or(facts.get("uplink"), |(device, _)| device);
    let others = addresses(facts).filter(|(device, it)| *device != used && is_private(it.addr()));
    all.extend(others.filter(|_| !has_flag).map(|(device, address)| {
        format!("It has a private network, with {address} on {device}. To use that between the hosts, add --advertise-addr {device}.")
    }));
    all
}

/// Fails if the firewall would drop the containers' packets. The doctor misses the rules of iptables-legacy.
pub(crate) fn check_forwarding(facts: &Facts) -> Result<()> {
    if !facts.has("drops_forwarded") {
        return Ok(());
    }
    let kind = facts.get("firewall");
    let (what, commands) = match kind {
        "ufw" => (
            "Run this on it as root",
            format!(
                "{EACH_DEVICE} ufw route allow in on $device; ufw route allow out on $device; done"
            ),
        ),
        "firewalld" => (
            "Run this on it as root",
            format!(
                "{EACH_DEVICE} firewall-cmd --permanent --zone=trusted --add-interface=$device; done; firewall-cmd --reload"
            ),
        ),
        "iptables" => (
            "Run this on it as root, now and at each boot",
            format!(
                "{EACH_DEVICE} iptables -I FORWARD -i $device -j ACCEPT; iptables -I FORWARD -o $device -j ACCEPT; done"
            ),
        ),
        _ => (
            "Add these rules to the beginning of its forward chain",
            ["iifname", "oifname"]
                .map(|side| format!(r#"{side} {{ "starling*", "sl-*", "sh*", "sb*" }} accept"#))
                .join("; "),
        ),
    };
    Err(failed(format!(
        "its firewall ({kind}) drops forwarded packets, so containers and published ports would not work. {what}:\n  {commands}\n\
         That opens published ports to everyone. If other rules accept those packets, add --accept firewall."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RENTED: &str = "addresses=eth0=203.0.113.5/32 eth0=2001:db8::5/64 eth1=fd00::2/64 eth1=10.0.1.2/24 docker0=172.17.0.1/16 \nuplink=eth0\n";

    fn rented(more: &str) -> Facts {
        Facts(format!("{RENTED}{more}"))
    }

    #[test]
    fn the_flag_names_an_interface_or_a_subnet() {
        let address = |flag| advertised(&rented(""), &Advertise::parse(flag).unwrap());
        for flag in ["eth1", "10.0.0.0/16", "10.0.1.2"] {
            assert_eq!(address(flag).unwrap().to_string(), "10.0.1.2", "{flag}");
        }
        for flag in ["eth2", "10.0.2.0/24", "10.0.1.3"] {
            let text = address(flag).unwrap_err().to_string();
            assert!(text.contains("10.0.1.2/24 on eth1"), "{text}");
        }
        for flag in ["", "10.0.1", "10.0.1.2:2377", "a b"] {
            assert!(Advertise::parse(flag).is_err(), "{flag}");
        }
        for text in ["10.20.0.0/24", "10.20.0.1/16", "fd00::/16", "10.20.0.0"] {
            assert!(pool(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_first_host_that_is_reached_over_ipv6_has_the_address_of_its_default_route() {
        let first = |more| first_address(&rented(more)).map(|it| it.unwrap().to_string());
        assert_eq!(first("address=10.0.1.2").unwrap(), "10.0.1.2");
        assert_eq!(first("address=2001:db8::5").unwrap(), "203.0.113.5");
        let text = first("address=2001:db8::5\nuplink=")
            .unwrap_err()
            .to_string();
        assert!(text.contains("--advertise-addr"), "{text}");
    }

    #[test]
    fn a_firewall_docker_and_an_unused_private_network_are_named() {
        let facts = rented("address=203.0.113.5\nfirewall=ufw\ndockerd=yes");
        let said = remarks(&facts, false);
        assert!(
            matches!(&said[..], [a, b, c] if a.contains("(ufw)") && b.contains("Docker") && c.ends_with("--advertise-addr eth1.")),
            "{said:?}"
        );
        assert_eq!(remarks(&facts, true).len(), 2);
        assert!(remarks(&rented("address=10.0.1.2"), false).is_empty());
        check_forwarding(&facts).unwrap();
        let text = check_forwarding(&rented("firewall=ufw\ndrops_forwarded=yes")).unwrap_err();
        assert!(text.to_string().contains("ufw route allow in on"), "{text}");
    }

    #[test]
    fn the_pool_moves_only_if_the_hosts_route_all_of_it() {
        for (routes, moves) in [
            ("default 10.0.0.0/16 0.0.0.0/1", false),
            ("default 10.0.0.0/8 172.17.0.0/16 128.0.0.0/1", true),
            ("10.0.0.0/8 172.31.0.0/20", false),
        ] {
            let facts = Facts(format!("routes={routes}"));
            assert_eq!(
                other_pool([&facts].into_iter()).is_some(),
                moves,
                "{routes}"
            );
        }
    }
}
