//! Limits the connections of all clients, and of each.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

/// Once three quarters of all connections are taken, a client gets no new one if it holds the limit divided by this number.
const SHARES: usize = 64;

/// The open connections.
#[derive(Debug)]
pub struct Admission {
    limit: usize,
    open: usize,
    by_client: BTreeMap<IpAddr, usize>,
}

impl Admission {
    /// Admits up to `limit` connections.
    pub fn new(limit: usize) -> Admission {
        Admission {
            limit,
            open: 0,
            by_client: BTreeMap::new(),
        }
    }

    /// Counts a new connection, unless it is refused. A trusted proxy speaks for many clients, so only the total limit
    /// applies to it.
    pub fn admit(&mut self, peer: IpAddr, is_trusted: bool) -> bool {
        let held = self.by_client.get(&client(peer)).copied().unwrap_or(0);
        let under_pressure = self.open >= self.limit - self.limit / 4;
        let has_its_share = !is_trusted && held >= self.limit.div_ceil(SHARES);
        if self.open >= self.limit || (under_pressure && has_its_share) {
            return false;
        }
        self.open += 1;
        self.by_client.insert(client(peer), held + 1);
        true
    }

    /// Counts the end of an admitted connection.
    pub fn release(&mut self, peer: IpAddr) {
        if let Some(held) = self.by_client.get_mut(&client(peer)) {
            self.open -= 1;
            *held -= 1;
            if *held == 0 {
                self.by_client.remove(&client(peer));
            }
        }
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.open
    }
}

/// The address under which `peer` is counted. An IPv6 client can use any address of its /64.
pub fn client(peer: IpAddr) -> IpAddr {
    match peer {
        IpAddr::V4(_) => peer,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}
