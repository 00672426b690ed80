//! Decides when each connection leaves a namespace's queue.

use super::listening::listens;
use super::{Destination, Gap};
use crate::kernel::{Namespace, PacketQueue, Syn};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::network::{LONGEST_GAP, QUEUE_TIME};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The most connections that wait in one namespace, and for one destination. Each takes about 1 KiB in the kernel.
pub(super) const MAX_CONNECTIONS: usize = 4 * MAX_PER_DESTINATION;
const MAX_PER_DESTINATION: usize = 1024;
/// The most ports of starting tasks that are probed at once, which a scan of ports would exceed.
const MAX_PROBES: usize = 32;
/// How often the times of the connections are examined.
const PERIOD: Duration = Duration::from_millis(250);
/// Connections leave in small groups, because all at once would overflow the backlog of a task, and its client's next SYN
/// may be seconds away. The largest queue of a destination takes about half a second.
const GROUP: usize = 4;
const GROUP_PAUSE: Duration = Duration::from_millis(1);

type Known = BTreeMap<Destination, Gap>;

/// The gap that a connection to `to` waits for, if it has not ended.
fn gap_at(gaps: &Known, to: SocketAddr) -> Option<(&Destination, &Gap)> {
    let of_port = || gaps.get_key_value(&Destination::Port(to.port()));
    (gaps.get_key_value(&Destination::Address(to.ip()))).or_else(of_port)
}

impl Gap {
    /// Whether a connection that began at `since` is to wait. A starting task does not wait for its own service, because
    /// it may be looking for peers before it listens.
    fn keeps(&self, from: SocketAddr, since: Instant, now: Instant) -> bool {
        now < since + QUEUE_TIME
            && now < self.since + LONGEST_GAP
            && !self.starting.contains(&from.ip())
    }

    /// The ports of the starting tasks to which a connection would go.
    fn ports(&self, to: SocketAddr) -> impl Iterator<Item = SocketAddr> + '_ {
        (self.starting.iter()).map(move |task| SocketAddr::new(*task, to.port()))
    }
}

struct Connection {
    syn: Syn,
    destination: Destination,
    since: Instant,
}

#[derive(Default)]
struct Waiting {
    /// By their two ends, since clients repeat their SYN.
    connections: BTreeMap<[SocketAddr; 2], Connection>,
    counts: BTreeMap<Destination, usize>,
    /// The ports on which starting tasks have answered.
    listening: BTreeSet<SocketAddr>,
    /// The packets that are to continue, in the order of their arrival.
    leaving: VecDeque<Syn>,
}

impl Waiting {
    fn keeps(&self, gap: &Gap, syn: Syn, since: Instant, now: Instant) -> bool {
        gap.keeps(syn.from, since, now) && !gap.ports(syn.to).any(|it| self.listening.contains(&it))
    }

    fn arrive(&mut self, packets: &PacketQueue, gaps: &Known, syn: Syn) {
        if let Some(known) = self.connections.get_mut(&[syn.from, syn.to]) {
            return packets.discard(std::mem::replace(&mut known.syn, syn));
        }
        let since = Instant::now();
        let gap = gap_at(gaps, syn.to).filter(|(destination, gap)| {
            let count = self.counts.get(destination).copied().unwrap_or(0);
            count < MAX_PER_DESTINATION && self.keeps(gap, syn, since, since)
        });
        let Some((&destination, _)) = gap else {
            return packets.release(syn);
        };
        *self.counts.entry(destination).or_default() += 1;
        let connection = Connection {
            syn,
            destination,
            since,
        };
        self.connections.insert([syn.from, syn.to], connection);
    }

    /// Ends the waits that are over, and returns the ports of starting tasks on which the others depend.
    fn review(&mut self, gaps: &Known) -> BTreeSet<SocketAddr> {
        let starting = BTreeSet::from_iter(gaps.values().flat_map(|it| &it.starting));
        self.listening.retain(|it| starting.contains(&it.ip()));
        let (now, mut ports, mut over) = (Instant::now(), BTreeSet::new(), Vec::new());
        self.counts.clear();
        for (ends, it) in std::mem::take(&mut self.connections) {
            let gap = gaps.get(&it.destination);
            match gap.filter(|gap| self.keeps(gap, it.syn, it.since, now)) {
                Some(gap) => {
                    ports.extend(gap.ports(it.syn.to).take(MAX_PROBES));
                    *self.counts.entry(it.destination).or_default() += 1;
                    self.connections.insert(ends, it);
                }
                None => over.push(it),
            }
        }
        over.sort_by_key(|it| it.since);
        self.leaving.extend(over.into_iter().map(|it| it.syn));
        ports
    }
}

/// Runs as long as `gaps` has a sender.
pub(super) async fn run(
    namespace: Namespace,
    packets: PacketQueue,
    mut gaps: watch::Receiver<Known>,
) {
    let mut waiting = Waiting::default();
    let (mut probes, mut probed) = (FuturesUnordered::new(), BTreeSet::new());
    let (mut next_review, mut next_group) = (Instant::now(), Instant::now());
    let probe = |port| {
        let namespace = namespace.clone();
        async move { (port, listens(&namespace, port).await) }
    };
    loop {
        tokio::select! {
            arrived = packets.next() => {
                let arrived = match arrived {
                    Ok(arrived) => arrived,
                    Err(error) => return tracing::warn!(%error, "connections no longer wait for tasks"),
                };
                let gaps = gaps.borrow();
                arrived.into_iter().for_each(|syn| waiting.arrive(&packets, &gaps, syn));
                continue;
            }
            () = sleep_until(next_group), if !waiting.leaving.is_empty() => {
                let count = waiting.leaving.len().min(GROUP);
                waiting.leaving.drain(..count).for_each(|syn| packets.release(syn));
                next_group = Instant::now() + GROUP_PAUSE;
                continue;
            }
            changed = gaps.changed() => if changed.is_err() {
                return;
            },
            Some((port, listens)) = probes.next() => {
                probed.remove(&port);
                if listens {
                    waiting.listening.insert(port);
                }
            }
            () = sleep_until(next_review), if !waiting.connections.is_empty() => {}
        }
        next_review = Instant::now() + PERIOD;
        let ports = waiting.review(&gaps.borrow());
        for port in ports {
            if probed.len() < MAX_PROBES && probed.insert(port) {
                probes.push(probe(port));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_its_own_time_or_that_of_the_gap() {
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let [client, task] = [2, 3].map(|it| SocketAddr::from(([10, 0, 0, it], 1)));
        let gap = Gap {
            since: began,
            starting: vec![task.ip()],
        };
        assert!(gap.keeps(client, began, began + QUEUE_TIME - second));
        assert!(!gap.keeps(client, began, began + QUEUE_TIME));
        let late = began + LONGEST_GAP;
        assert!(gap.keeps(client, late - second, late - second));
        assert!(!gap.keeps(client, late, late));
        assert!(!gap.keeps(task, began, began));
    }
}
