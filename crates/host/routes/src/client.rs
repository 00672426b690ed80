//! Who sent a request.

use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

/// Whether one of `networks` contains `address`.
pub fn is_in(networks: &[IpNet], address: IpAddr) -> bool {
    networks.iter().any(|it| it.contains(&address))
}

/// The last address that is not a trusted proxy's, among the values of `X-Forwarded-For` followed by `peer`.
/// A client can write anything before its own address. `None` if a trusted proxy wrote something unreadable.
pub fn real<'a>(
    trusted: &[IpNet],
    peer: IpAddr,
    forwarded_for: impl DoubleEndedIterator<Item = &'a [u8]>,
) -> Option<IpAddr> {
    let mut hops = forwarded_for.flat_map(crate::fields::list).rev();
    let mut client = peer;
    while is_in(trusted, client)
        && let Some(hop) = hops.next()
    {
        let hop = std::str::from_utf8(hop).ok()?;
        let with_port = || hop.parse::<SocketAddr>().ok().map(|it| it.ip());
        client = hop
            .parse::<IpAddr>()
            .ok()
            .or_else(with_port)?
            .to_canonical();
    }
    Some(client)
}

/// Whether a route with the list `allow` admits `client`.
pub fn is_allowed(allow: &[IpNet], client: Option<IpAddr>) -> bool {
    allow.is_empty() || client.is_some_and(|it| is_in(allow, it))
}
