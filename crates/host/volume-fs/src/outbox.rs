//! Tracks what each standby has yet to confirm, and decides from that when a writer gets its answer. This module does no I/O,
//! so the simulator runs it too.
//!
//! The leader keeps a [`List`] of the standbys that are *in step*, and lets no other take over. A commit is answered once every
//! standby that is listed, **or could be**, has it:
//!
//! 1. The server makes writers wait for a standby before it asks the leader to list it. It asks only once the standby has
//!    all earlier records.
//! 2. A [`Request`] replaces exactly one version of the list. So when the server sees a later version, none of its earlier
//!    requests can still succeed. Only then does it go on without a standby.
//! 3. A new server does not know what its predecessor has asked for, so it answers nothing until the list names it.
//!
//! Times only decide when it asks. A server whose volume has gone to a standby never sees another version.

mod pace;
mod queue;
#[cfg(test)]
mod tests;

pub use crate::wire::Dependency;
pub use queue::{Kind, Queue};

use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The standbys of a volume that are in step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// The term of the volume's group. A new term begins with an empty list.
    pub term: String,
    /// Rises with each change within the term.
    pub version: u64,
    /// The server that has asked for this list.
    pub server: String,
    /// The IDs of the standbys' copies.
    pub standbys: BTreeSet<String>,
}

/// The list that a server asks for, with the version that it replaces.
pub type Request = List;

/// What the leader has committed for a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// The volume has no synchronous standbys.
    Alone,
    /// The volume has synchronous standbys, or should have some.
    Replicate(Replication),
}

/// See [`Order::Replicate`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Whether each change waits for the standbys, and not only each sync.
    pub each_write: bool,
    /// Whether writers wait while no standby is in step.
    pub needs_standby: bool,
    /// The copies that may get the stream.
    pub members: BTreeSet<String>,
    /// The members that may not be added to the list yet, because they lack a complete copy of the group.
    pub incomplete: BTreeSet<String>,
    /// The members that are in step.
    pub list: List,
}

/// The queues of a volume's standbys.
#[derive(Default)]
pub struct Outbox {
    server: String,
    order: Option<Order>,
    /// The standbys that this server has asked to add to the present version of the list.
    requested: BTreeSet<String>,
    queues: BTreeMap<String, Queue>,
    /// The queues that were ended because they grew too long, until `take_overflowed` collects them.
    overflowed: BTreeMap<String, Queue>,
    last_number: u64,
    /// Whether this server has queued a change. Until then, a listed standby lacks nothing, even without a stream.
    has_changes: bool,
    own: pace::OwnPace,
    paces: BTreeMap<String, pace::Pace>,
}

impl Outbox {
    /// `server` identifies this server, and no other may ever have the same ID.
    pub fn new(server: String) -> Outbox {
        Outbox {
            server,
            ..Outbox::default()
        }
    }

    fn replication(&self) -> Option<&Replication> {
        match self.order.as_ref()? {
            Order::Alone => None,
            Order::Replicate(replication) => Some(replication),
        }
    }

    /// Applies the leader's order, which must be at least as new as the previous one.
    pub fn follow(&mut self, order: Order) {
        let old = self.replication().map(|it| it.list.clone());
        match (old, &order) {
            (Some(old), Order::Replicate(new)) if old.term == new.list.term => {
                self.requested.retain(|_| old.version == new.list.version);
                self.queues
                    .retain(|standby, _| new.members.contains(standby));
            }
            _ => (self.requested, self.queues) = Default::default(),
        }
        self.order = Some(order);
    }

    pub(crate) fn has_member(&self, standby: &str) -> bool {
        self.replication()
            .is_some_and(|it| it.members.contains(standby))
    }

    /// Begins the stream of a standby that must catch up. Returns `None` unless it is a member.
    pub fn begin(&mut self, standby: &str, session: u64, now: Duration) -> Option<&mut Queue> {
        self.has_member(standby).then_some(())?;
        self.queues.insert(standby.into(), Queue::new(session, now));
        self.queue(session)
    }

    /// The session of a standby's stream.
    pub fn session_of(&self, standby: &str) -> Option<u64> {
        Some(self.queues.get(standby)?.session)
    }

    /// The queue of a session that has not ended.
    pub fn queue(&mut self, session: u64) -> Option<&mut Queue> {
        self.queues.values_mut().find(|it| it.session == session)
    }

    /// Ends a session, so that its standby must catch up again.
    pub fn end(&mut self, session: u64) {
        self.queues.retain(|_, it| it.session != session);
    }

    /// Queues a record for the session `only`, or else for all sessions, and returns the record's number. A session whose queue
    /// gets too long is ended.
    pub fn push(
        &mut self,
        only: Option<u64>,
        kind: Kind,
        now: Duration,
        encode: impl Fn(u64) -> Vec<u8>,
    ) -> u64 {
        self.last_number += 1;
        self.has_changes |= only.is_none();
        let (number, mut frame) = (self.last_number, None);
        let overflowed = self.queues.extract_if(.., |_, queue| {
            only.is_none_or(|session| session == queue.session)
                && !queue.push(
                    number,
                    kind,
                    only.is_some(),
                    now,
                    Arc::clone(frame.get_or_insert_with(|| Arc::new(encode(number)))),
                )
        });
        self.overflowed.extend(overflowed);
        number
    }

    pub(crate) fn take_overflowed(&mut self) -> BTreeMap<String, Queue> {
        std::mem::take(&mut self.overflowed)
    }

    /// Whether `holds` is true of every standby that is listed or could be. It is always false until the list names this
    /// server, and while writers need a standby and none is listed.
    fn all_awaited(&self, holds: impl Fn(&Queue) -> bool) -> bool {
        let Some(Replication {
            list,
            needs_standby,
            ..
        }) = self.replication()
        else {
            return self.order.is_some();
        };
        let mut named = list.standbys.iter().chain(&self.requested);
        list.server == self.server
            && !(*needs_standby && list.standbys.is_empty())
            && named.all(|standby| self.queues.get(standby).is_some_and(&holds))
            && self
                .queues
                .values()
                .filter(|it| it.awaited_from.is_some())
                .all(&holds)
    }

    /// Whether the writer of this record may have its answer.
    pub fn is_confirmed(&self, number: u64) -> bool {
        self.all_awaited(|queue| queue.has(number))
    }

    /// Whether a change must wait for [its confirmation](Self::is_confirmed), as a sync always does. A disk would soon store a
    /// change even without a sync, so a listed standby must not fall far behind. A silent standby may be taking over, so
    /// changes then wait until it answers or the leader has removed it.
    ///
    /// A change that `precedes_commit` is of no use without a later change, which waits for both.
    pub fn delays_changes(&self, now: Duration, precedes_commit: bool) -> bool {
        (self.replication().is_some_and(|it| it.each_write) && !precedes_commit)
            || !self.all_awaited(|queue| queue.keeps_up(now))
    }

    /// Whether a writer behind a gate may get its answer before the standbys have its record. Nothing leaves the stack until
    /// they have, so it must be likely that they will soon.
    pub fn may_answer_early(&self, now: Duration) -> bool {
        let fits =
            |it: &Replication| it.each_write && !it.needs_standby && !it.list.standbys.is_empty();
        self.replication().is_some_and(fits)
            && self.all_awaited(|it| it.has_barriers && it.is_connected && it.keeps_up(now))
    }

    /// The last record that [is confirmed](Self::is_confirmed) and has only confirmed changes before it. A sync counts once it
    /// has begun, because only its barrier is awaited.
    pub fn confirmed(&self) -> Option<u64> {
        let last = Cell::new(self.last_number);
        let note = |queue: &Queue| {
            let next = queue.next_unapplied();
            last.set(last.get().min(next.map_or(u64::MAX, |it| it - 1)));
            queue.has(0)
        };
        self.all_awaited(note).then(|| last.get())
    }

    /// Makes all further records have numbers above this one. Returns the number of the last record.
    pub(crate) fn continue_after(&mut self, number: u64) -> u64 {
        self.last_number = self.last_number.max(number);
        self.last_number
    }

    /// Ends the sessions for which `is_ended` is true.
    pub(crate) fn end_where(&mut self, is_ended: impl Fn(&Queue) -> bool) {
        self.queues.retain(|_, it| !is_ended(it));
    }

    /// Whether a standby that answers is so far behind that even writes which do not wait for it should slow down.
    pub(crate) fn is_congested(&self, now: Duration) -> bool {
        self.queues.values().any(|it| it.is_congested(now))
    }

    /// Decides for which standbys the writers wait, and returns the list to ask the leader for, if one is needed.
    pub fn request(&mut self, now: Duration) -> Option<Request> {
        let Some(Order::Replicate(Replication {
            list,
            incomplete,
            needs_standby,
            ..
        })) = &self.order
        else {
            return None;
        };
        let mut wanted = list.standbys.clone();
        wanted.retain(|_| !self.has_changes);
        for (standby, queue) in &mut self.queues {
            if (queue.judge(self.last_number, now) && !incomplete.contains(standby))
                || (list.standbys.contains(standby) && !queue.is_late(now))
            {
                wanted.insert(standby.clone());
            }
        }
        if *needs_standby && wanted.is_empty() {
            wanted.clone_from(&list.standbys);
        }
        self.requested
            .extend(wanted.difference(&list.standbys).cloned());
        let is_needed =
            list.server != self.server || wanted != list.standbys || !self.requested.is_empty();
        is_needed.then(|| Request {
            server: self.server.clone(),
            standbys: wanted,
            ..list.clone()
        })
    }
}
