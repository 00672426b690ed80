//! Lets TCP connections wait while their service has no task.
//!
//! The kernel keeps each connection's SYN in a netfilter queue, before conntrack has seen it. Once a task serves, the packet
//! continues through the usual rules. So the client need not send it again, the task sees the client's address, and the
//! host's firewall applies. A packet that may not wait any longer continues too, and those rules refuse it.

mod listening;
mod waiting;

use crate::kernel::{Namespace, PacketQueue};
pub(crate) use crate::nft::Destination;
use crate::nft::QueueTable;
use crate::plane::PlaneError;
use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The number of our netfilter queue in each namespace. Other programs count theirs from 0.
const NUMBER: u16 = 47890;

/// The destinations without a serving task, each with the starting tasks to which the rules lead meanwhile.
pub(crate) type Gaps = BTreeMap<Destination, Vec<IpAddr>>;

#[derive(Clone, Debug, PartialEq)]
struct Gap {
    since: Instant,
    starting: Vec<IpAddr>,
}

/// The queue of one namespace. It uses nothing of the kernel before the first gap.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    open: Option<Open>,
    /// The gaps for which it could not be opened. Their clients are refused, and the next gap is another attempt.
    failed_for: Vec<Destination>,
}

#[derive(Debug)]
struct Open {
    table: QueueTable,
    gaps: watch::Sender<BTreeMap<Destination, Gap>>,
    /// Whether the table may differ from `gaps`.
    is_behind: bool,
    _reader: AbortOnDropHandle<()>,
}

impl Queue {
    /// Begins the new ones of these gaps. Call this before the rules lose their members.
    pub(crate) async fn begin(&mut self, namespace: &Namespace, gaps: &Gaps) {
        let has_new = || gaps.keys().any(|it| !self.failed_for.contains(it));
        if self.open.is_none() && has_new() && !QueueTable::is_ruled_out() {
            match Open::new(namespace).await {
                Ok(open) => self.open = Some(open),
                Err(error) => {
                    let error = &error as &dyn Error;
                    tracing::warn!(
                        error,
                        "connections cannot wait for a task, and are refused: the kernel needs nft_queue"
                    );
                }
            }
        }
        let Some(open) = &mut self.open else {
            self.failed_for = gaps.keys().copied().collect();
            return;
        };
        let mut all = open.gaps.borrow().clone();
        for destination in gaps.keys() {
            all.entry(*destination).or_insert_with(|| Gap {
                since: Instant::now(),
                starting: Vec::new(),
            });
        }
        open.follow(all);
    }

    /// Ends all gaps but these. Call this when the rules have their new members.
    pub(crate) fn settle(&mut self, gaps: &Gaps) {
        if let Some(open) = &mut self.open {
            let mut all = open.gaps.borrow().clone();
            all.retain(|destination, gap| {
                let starting = gaps.get(destination);
                starting.map(|it| gap.starting.clone_from(it)).is_some()
            });
            open.follow(all);
        }
    }
}

impl Open {
    async fn new(namespace: &Namespace) -> Result<Open, PlaneError> {
        // First, so that no rule ever feeds the queue of another program.
        let packets = PacketQueue::open(namespace, NUMBER, waiting::MAX_CONNECTIONS).await?;
        let table = namespace.run(|| QueueTable::create(NUMBER)).await??;
        let (gaps, changes) = watch::channel(BTreeMap::new());
        let reader = waiting::run(namespace.clone(), packets, changes);
        Ok(Open {
            table,
            gaps,
            is_behind: false,
            _reader: AbortOnDropHandle::new(isolation::plain::spawn(reader)),
        })
    }

    /// The reader learns of a gap before its first packet, and releases the packets of a gap that it does not know.
    fn follow(&mut self, gaps: BTreeMap<Destination, Gap>) {
        if self.is_behind || gaps != *self.gaps.borrow() {
            let destinations = Vec::from_iter(gaps.keys().copied());
            self.gaps.send_replace(gaps);
            let written = self.table.follow(destinations.into_iter());
            self.is_behind = written.is_err();
            if let Err(error) = written {
                tracing::warn!(%error, "connections may be refused instead of waiting for a task");
            }
        }
    }
}
