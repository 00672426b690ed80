//! Resolves the addresses given to `swarm init` and `swarm join` against this host's interfaces.

use crate::swarm::{Addresses, Recover};
use model::control::ControlError;
use network::is_local;
use std::net::{IpAddr, SocketAddr};

/// The remedy for a node that has lost its advertised address.
pub(super) const NEW_ADDRESS: &str = "give the host its address back, or run 'starling swarm change-address --advertise-addr NEW' on it";

/// Returns the address to listen on, so that the node can be reached at `advertised`. Clients send 0.0.0.0 to mean all
/// addresses, but that covers only IPv4. For an IPv6 address it becomes `[::]`, which takes both families.
pub(super) fn in_family_of(advertised: IpAddr, listen: SocketAddr) -> SocketAddr {
    match advertised.is_ipv6() && listen.ip().is_unspecified() {
        true => (std::net::Ipv6Addr::UNSPECIFIED, listen.port()).into(),
        false => listen,
    }
}

/// Returns the new addresses of a node that has listened on `before`. The listen address also changes without being asked
/// for, if it would not cover a new advertised address of IPv6.
fn replacing(
    before: Option<SocketAddr>,
    listen: Option<SocketAddr>,
    advertise: Option<SocketAddr>,
) -> Recover {
    let widened = advertise
        .zip(listen.or(before))
        .map(|(to, listen)| in_family_of(to.ip(), listen));
    Recover {
        listen: widened
            .filter(|it| listen.is_some() || Some(*it) != before)
            .or(listen),
        advertise,
    }
}

/// The listen and advertise addresses for `swarm init`.
pub(super) async fn at_init(
    listen: &str,
    advertise: &str,
) -> Result<(SocketAddr, SocketAddr), ControlError> {
    let interfaces = network::interfaces().await.map_err(no_interfaces)?;
    let listen = network::resolve_listen(listen, &interfaces).map_err(wrong)?;
    let advertise = network::resolve_advertise(advertise, listen, &interfaces).map_err(wrong)?;
    Ok((in_family_of(advertise.ip(), listen), advertise))
}

/// The same for `swarm join`. Without an advertise address or a specific listen address, the route to the remote
/// manager determines the advertised address, so a host with several addresses needs no `--advertise-addr`.
pub(super) async fn at_join(
    listen: &str,
    advertise: &str,
) -> Result<(SocketAddr, Option<SocketAddr>), ControlError> {
    let interfaces = network::interfaces().await.map_err(no_interfaces)?;
    let listen = network::resolve_listen(listen, &interfaces).map_err(wrong)?;
    if advertise.is_empty() && listen.ip().is_unspecified() {
        return Ok((listen, None));
    }
    let advertise = network::resolve_advertise(advertise, listen, &interfaces).map_err(wrong)?;
    Ok((listen, Some(advertise)))
}

/// The same for `--force-new-cluster`. Unspecified addresses stay unchanged, so that workers find the manager again.
pub(super) async fn at_recovery(
    listen: &str,
    advertise: &str,
    known: &Addresses,
) -> Result<Recover, ControlError> {
    let interfaces = network::interfaces().await.map_err(no_interfaces)?;
    let before: Option<SocketAddr> = known.listen.parse().ok();
    let asked = network::resolve_listen(listen, &interfaces).map_err(wrong)?;
    // Clients always send a listen address, so treat the default as unspecified.
    let listen = (asked != network::resolve_listen("", &[]).map_err(wrong)?).then_some(asked);
    let stays = known
        .advertise
        .parse()
        .is_ok_and(|a: SocketAddr| is_local(a.ip()));
    let advertise = if advertise.is_empty() && stays {
        // The advertised IP address stays, but its port follows a new listen port.
        let moved = listen.filter(|listen| before.is_some_and(|b| b.port() != listen.port()));
        moved.and_then(|listen| {
            let advertise: SocketAddr = known.advertise.parse().ok()?;
            Some(SocketAddr::new(advertise.ip(), listen.port()))
        })
    } else {
        let listen = listen.or(before).unwrap_or(asked);
        Some(network::resolve_advertise(advertise, listen, &interfaces).map_err(wrong)?)
    };
    Ok(replacing(before, listen, advertise))
}

/// The same for `swarm change-address`. Without a new advertised address, only its port follows the listener.
pub(super) async fn at_change(
    listen: &str,
    advertise: &str,
    known: &Addresses,
) -> Result<Recover, ControlError> {
    let interfaces = network::interfaces().await.map_err(no_interfaces)?;
    let before: Option<SocketAddr> = known.listen.parse().ok();
    let asked = network::resolve_listen(listen, &interfaces).map_err(wrong)?;
    let listen = (!listen.is_empty()).then_some(asked);
    let advertise = if advertise.is_empty() {
        let old = known.advertise.parse().ok();
        let follows = |old: &SocketAddr| before.is_some_and(|it| it.port() == old.port());
        let moved = old.filter(follows).zip(listen);
        moved.map(|(old, listen)| SocketAddr::new(old.ip(), listen.port()))
    } else {
        let listen = listen.or(before).unwrap_or(asked);
        Some(network::resolve_advertise(advertise, listen, &interfaces).map_err(wrong)?)
    };
    if let (Some(listen), Some(advertise)) = (listen, advertise)
        && !listen.ip().is_unspecified()
        && listen.ip() != advertise.ip()
        && is_local(advertise.ip())
    {
        return Err(ControlError::InvalidArgument(format!(
            "a node that listens on {listen} cannot be reached at {advertise}: give --advertise-addr the same address"
        )));
    }
    Ok(replacing(before, listen, advertise))
}

/// Resolves the address for overlay traffic, or returns `None` if none was requested.
pub(super) async fn data_path(asked: &str) -> Result<Option<IpAddr>, ControlError> {
    if asked.is_empty() {
        return Ok(None);
    }
    let interfaces = network::interfaces().await.map_err(no_interfaces)?;
    let any = SocketAddr::from(([0, 0, 0, 0], 0));
    let address = network::resolve_advertise(asked, any, &interfaces).map_err(wrong)?;
    // Tunnels originate at this address, so it must be the host's own, and not one that a router forwards to the host.
    match is_local(address.ip()) {
        true => Ok(Some(address.ip())),
        false => Err(ControlError::InvalidArgument(format!(
            "this host does not have the address {} that --data-path-addr asks for",
            address.ip()
        ))),
    }
}

/// Warnings about this node's advertised address, which is given without its port.
pub(super) fn warnings(advertised: &str) -> Vec<String> {
    let foreign = advertised.parse().is_ok_and(|ip| !is_local(ip));
    let text = || {
        format!(
            "WARNING: This host does not have the address {advertised} that it advertises. Other nodes reach it only if a \
             router forwards that address to this host. Otherwise {NEW_ADDRESS}."
        )
    };
    foreign.then(text).into_iter().collect()
}

fn wrong(error: network::AddressError) -> ControlError {
    use network::AddressError::{Interface, Interfaces};
    match error {
        network::AddressError::None | Interface { .. } | Interfaces { .. } => {
            ControlError::invalid(model::reason::Code::NoAdvertiseAddress, error.to_string())
        }
        _ => ControlError::InvalidArgument(error.to_string()),
    }
}

fn no_interfaces(error: network::NetlinkError) -> ControlError {
    ControlError::NotManager(notation::error::with_causes(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn a_new_listener_moves_only_the_advertised_port() {
        let change = async |listen, advertise: &str| {
            let known = Addresses {
                listen: "0.0.0.0:3000".into(),
                advertise: advertise.into(),
            };
            at_change(listen, "", &known).await.map(|it| it.advertise)
        };
        let behind_a_router = change("0.0.0.0:2377", "192.0.2.1:3000").await;
        assert_eq!(behind_a_router.unwrap(), Some(addr("192.0.2.1:2377")));
        assert_eq!(change("0.0.0.0:2377", "192.0.2.1:443").await.unwrap(), None);
        let unreachable = change("127.0.0.2:3000", "127.0.0.1:3000").await;
        assert!(
            unreachable
                .unwrap_err()
                .to_string()
                .contains("cannot be reached")
        );
    }

    #[tokio::test]
    async fn a_joining_node_lets_the_route_choose_its_address() {
        let joins = at_join("", "").await.unwrap();
        assert_eq!(joins, (addr("0.0.0.0:2377"), None));
        let joins = at_join("127.0.0.1:5", "").await.unwrap();
        assert_eq!(joins, (addr("127.0.0.1:5"), Some(addr("127.0.0.1:5"))));
        let joins = at_join("", "10.0.0.1").await.unwrap();
        assert_eq!(joins, (addr("0.0.0.0:2377"), Some(addr("10.0.0.1:2377"))));
    }

    #[tokio::test]
    async fn a_forced_new_cluster_keeps_the_managers_addresses() {
        let known = |advertise: &str| Addresses {
            listen: "0.0.0.0:2377".into(),
            advertise: advertise.into(),
        };
        let here = known("127.0.0.1:2377");
        let default = at_recovery("0.0.0.0:2377", "", &here).await.unwrap();
        assert_eq!((default.listen, default.advertise), (None, None));
        let asked = at_recovery("0.0.0.0:2377", "10.9.8.7", &here)
            .await
            .unwrap();
        assert_eq!(asked.advertise, Some(addr("10.9.8.7:2377")));
        let port = at_recovery("0.0.0.0:99", "", &here).await.unwrap();
        assert_eq!(port.listen, Some(addr("0.0.0.0:99")));
        assert_eq!(port.advertise, Some(addr("127.0.0.1:99")));
        // The data came from a host with another address.
        let moved = at_recovery("127.0.0.1:2377", "", &known("203.0.113.9:2377")).await;
        assert_eq!(moved.unwrap().advertise, Some(addr("127.0.0.1:2377")));
    }

    #[test]
    fn a_non_local_address_causes_a_warning() {
        assert_eq!(warnings("127.0.0.1"), [""; 0]);
        assert_eq!(warnings(""), [""; 0]);
        let found = warnings("203.0.113.9");
        assert!(
            found[0].contains("does not have the address 203.0.113.9"),
            "{found:?}"
        );
    }

    #[tokio::test]
    async fn the_data_path_address_is_local() {
        assert_eq!(data_path("").await.unwrap(), None);
        let own = data_path("127.0.0.1").await.unwrap();
        assert_eq!(own, Some("127.0.0.1".parse().unwrap()));
        let refused = data_path("203.0.113.9").await.unwrap_err().to_string();
        assert!(refused.contains("does not have the address"), "{refused}");
    }

    #[test]
    fn only_a_failed_choice_of_an_address_has_its_own_code() {
        use model::reason::Code;
        use network::AddressError;
        let several = AddressError::Interfaces {
            first: IpAddr::from([192, 0, 2, 1]),
            first_interface: "eth0".into(),
            second: IpAddr::from([192, 0, 2, 2]),
            second_interface: "eth1".into(),
        };
        for (error, code) in [
            (several, Code::NoAdvertiseAddress),
            (AddressError::None, Code::NoAdvertiseAddress),
            (AddressError::BadAdvertise, Code::InvalidArgument),
        ] {
            assert_eq!(wrong(error).code(), code);
        }
    }

    #[tokio::test]
    async fn a_wrong_address_is_an_invalid_argument() {
        let error = at_init("nowhere:1", "").await.unwrap_err();
        let text =
            "listen address must be an IP address or network interface (with optional port number)";
        assert_eq!(error, ControlError::InvalidArgument(text.into()));
        for result in [
            at_init("127.0.0.1", "0.0.0.0").await.map(|_| ()),
            at_join("127.0.0.1", "0.0.0.0").await.map(|_| ()),
        ] {
            let ControlError::InvalidArgument(text) = result.unwrap_err() else {
                panic!("another kind of error");
            };
            assert!(text.starts_with("advertise address must be"), "{text}");
        }
    }
}
