//! Limits the number of relayed connections, in total and per client.

use nix::sys::resource::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// A connection uses two file descriptors, and half of the daemon's descriptors are left for other work.
const FILES_PER_CONNECTION: u64 = 4;
/// A connection also uses two buffers of 8 KiB, so this many use 1 GiB.
const MOST: usize = 65_536;
/// Prefix lengths, each with its limit as a multiple of the free connections: one address gets half of the total, and
/// one subnet four fifths. An IPv6 client can use any number of addresses in its subnet.
const SHARES: [(u32, usize); 2] = [(128, 1), (64, 4)];
/// The minimum interval between log messages about refused connections.
const LOG_PERIOD: Duration = Duration::from_secs(60);

static BUDGET: Mutex<Budget> = Mutex::new(Budget::new());

struct Budget {
    open: usize,
    /// The number of connections, by prefix and prefix length.
    clients: BTreeMap<(u128, u32), usize>,
    logged: Option<Instant>,
}

/// A connection's share of the budget, released on drop.
pub(super) struct Permit(Ipv6Addr);

fn lock() -> MutexGuard<'static, Budget> {
    isolation::lock(&BUDGET)
}

fn prefix(client: Ipv6Addr, length: u32) -> (u128, u32) {
    (client.to_bits() >> (Ipv6Addr::BITS - length), length)
}

impl Permit {
    /// Returns `None`, and logs a warning, if the client has reached its limit.
    pub(super) fn take(client: IpAddr, port: u16) -> Option<Permit> {
        let client = match client {
            IpAddr::V4(client) => client.to_ipv6_mapped(),
            IpAddr::V6(client) => client,
        };
        let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
        let most =
            usize::try_from(files / FILES_PER_CONNECTION).map_or(MOST, |most| most.min(MOST));
        let mut budget = lock();
        if budget.take(client, most) {
            return Some(Permit(client));
        }
        if budget
            .logged
            .is_none_or(|logged| logged.elapsed() >= LOG_PERIOD)
        {
            budget.logged = Some(Instant::now());
            tracing::warn!(
                %client, port, open = budget.open, most,
                "IPv6 connections to a published port are refused: this client has reached its limit of relayed connections; \
                 raise the daemon's limit of open files, or give the containers IPv6 addresses"
            );
        }
        None
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        lock().release(self.0);
    }
}

impl Budget {
    const fn new() -> Budget {
        Budget {
            open: 0,
            clients: BTreeMap::new(),
            logged: None,
        }
    }

    fn take(&mut self, client: Ipv6Addr, most: usize) -> bool {
        let free = most.saturating_sub(self.open);
        let has_room = SHARES.iter().all(|(length, times)| {
            let held = self.clients.get(&prefix(client, *length));
            held.copied().unwrap_or_default() < free * times
        });
        if has_room {
            self.open += 1;
            for (length, _) in SHARES {
                *self.clients.entry(prefix(client, length)).or_default() += 1;
            }
        }
        has_room
    }

    fn release(&mut self, client: Ipv6Addr) {
        self.open -= 1;
        for (length, _) in SHARES {
            let key = prefix(client, length);
            match self.clients.get_mut(&key) {
                Some(held @ 2..) => *held -= 1,
                _ => _ = self.clients.remove(&key),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_and_no_subnet_takes_all_connections() {
        let client = |subnet, host| Ipv6Addr::new(0xfd00, 0, 0, subnet, 0, 0, 0, host);
        let mut budget = Budget::new();
        let mut taken = Vec::new();
        let mut ask = |clients: Vec<Ipv6Addr>| {
            taken.extend(
                clients
                    .into_iter()
                    .filter(|client| budget.take(*client, 1000)),
            );
            taken.len()
        };
        assert_eq!(ask(vec![client(1, 0); 2000]), 500);
        assert_eq!(ask((1..2000).map(|host| client(1, host)).collect()), 800);
        assert_eq!(
            ask((2..2000).map(|subnet| client(subnet, 1)).collect()),
            1000
        );
        taken.into_iter().for_each(|client| budget.release(client));
        assert_eq!((budget.open, budget.clients.len()), (0, 0));
    }
}
