//! Checks that the history of one register is linearizable: that each operation can be given an instant between its
//! request and its response, such that a single copy of the register would have given the same responses.
//!
//! The search is Lowe's just-in-time linearization ("Testing for linearizability", 2017). It follows the history in
//! time and keeps every state that explains the responses so far.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The content of a register; `None` while the object does not exist, as at the start. No two writes have the same value.
pub type Content = Option<u64>;

/// What a client learned about its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was acknowledged.
    Done,
    /// It was refused because the register had other content.
    Refused,
    /// It may take effect at any time after the request, or never.
    Unknown,
}

/// A request with its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read that returned this content.
    Read(Content),
    /// A compare-and-swap: a creation, an update with a version, or a removal by ID.
    Swap {
        /// The content that it requires.
        from: Content,
        /// The content that it writes.
        to: Content,
        /// The response.
        outcome: Outcome,
    },
}

/// An action and its times on the clients' clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Before the request was sent.
    pub start: Duration,
    /// After the response arrived.
    pub end: Duration,
    /// What happened.
    pub action: Action,
}

/// The first operation that no order explains.
#[derive(Debug, PartialEq, Eq)]
pub struct Violation {
    /// Its index in the history.
    pub index: usize,
    /// What the register can have contained just before the response.
    pub possible: BTreeSet<Content>,
}

/// One explanation of the responses so far.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    content: Content,
    /// The operations that have taken effect and have no response yet.
    applied: BTreeSet<usize>,
}

/// The operations that were requested and have no response yet.
#[derive(Default)]
struct Pending {
    answered_later: BTreeSet<usize>,
    /// Writes with an unknown outcome, which stay here forever, by the content that they require.
    unknown: BTreeMap<Content, Vec<usize>>,
}

/// Checks the operations on one register, given in any order.
///
/// # Panics
/// If two writes have the same value.
pub fn check(history: &[Operation]) -> Result<(), Violation> {
    let mut written = BTreeSet::new();
    // At equal times, requests sort before responses, so that such operations count as concurrent.
    let mut events = Vec::new();
    for (index, operation) in history.iter().enumerate() {
        if let Action::Swap { to: Some(to), .. } = operation.action {
            assert!(written.insert(to), "two writes have the value {to}");
        }
        events.push((operation.start, false, index));
        events.push((operation.end, true, index));
    }
    events.sort_unstable();

    let mut states = BTreeSet::from([State::default()]);
    let mut pending = Pending::default();
    for (_, is_response, index) in events {
        match (unknown_from(history[index].action), is_response) {
            (Some(from), false) => pending.unknown.entry(from).or_default().push(index),
            (Some(_), true) => {}
            (None, false) => drop(pending.answered_later.insert(index)),
            (None, true) => {
                let next = explain(history, &pending, &states, index);
                if next.is_empty() {
                    let possible = states.iter().map(|state| state.content).collect();
                    return Err(Violation { index, possible });
                }
                pending.answered_later.remove(&index);
                states = next;
            }
        }
    }
    Ok(())
}

/// The content that a write with an unknown outcome requires.
fn unknown_from(action: Action) -> Option<Content> {
    match action {
        Action::Swap {
            from,
            outcome: Outcome::Unknown,
            ..
        } => Some(from),
        _ => None,
    }
}

/// All states in which `target` has taken effect, after any of the other pending operations.
fn explain(
    history: &[Operation],
    pending: &Pending,
    states: &BTreeSet<State>,
    target: usize,
) -> BTreeSet<State> {
    let mut explained = BTreeSet::new();
    let mut seen = states.clone();
    let mut queue: Vec<State> = states.iter().cloned().collect();
    while let Some(mut state) = queue.pop() {
        if state.applied.remove(&target) {
            explained.insert(state);
            continue;
        }
        let unknown = pending.unknown.get(&state.content).into_iter().flatten();
        for &index in pending.answered_later.iter().chain(unknown) {
            let action = history[index].action;
            let content = apply(action, state.content);
            let Some(content) = content.filter(|_| !state.applied.contains(&index)) else {
                continue;
            };
            let mut applied = state.applied.clone();
            // A value never returns, so a write that replaced one cannot apply again. Remembering which of several
            // unknown removals took effect would double the states each time.
            if !matches!(unknown_from(action), Some(Some(_))) {
                applied.insert(index);
            }
            let next = State { content, applied };
            if seen.insert(next.clone()) {
                queue.push(next);
            }
        }
    }
    explained
}

/// The content after the action, if a register with this content would have responded so.
fn apply(action: Action, content: Content) -> Option<Content> {
    match action {
        Action::Read(read) => (read == content).then_some(content),
        Action::Swap { from, to, outcome } => match outcome {
            Outcome::Done | Outcome::Unknown => (from == content).then_some(to),
            Outcome::Refused => (from != content).then_some(content),
        },
    }
}

#[cfg(test)]
mod tests;
