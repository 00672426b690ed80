//! A log of the nodes with changes that affect placement, newest last. Code that keeps all nodes in order can follow it
//! instead of checking every node again.

use crate::{Changed, Event};
use model::{NodeId, Task};
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of changes kept (about 2 MiB): enough for several scheduler decisions, after each of which it is read.
pub const MAX_TOUCHED: usize = 65_536;

#[derive(Clone, Debug, Default)]
pub(crate) struct Touched {
    /// The ring has all changes after this index.
    after: u64,
    /// Index, node, and whether the node itself changed.
    ring: VecDeque<(u64, NodeId, bool)>,
}

impl Touched {
    /// An empty log that starts after `index`.
    pub(crate) fn from(index: u64) -> Touched {
        Touched {
            after: index,
            ring: VecDeque::new(),
        }
    }

    pub(crate) fn note(&mut self, index: u64, event: &Event) {
        match event {
            Event::Node(Changed { id, .. }) => self.push(index, id, true),
            Event::Task(Changed { old, new, .. }) => {
                let (before, after) = (load(old.as_ref()), load(new.as_ref()));
                if before == after {
                    return;
                }
                if let Some((node, _)) = before {
                    self.push(index, node, false);
                }
                if let Some((node, _)) = after
                    && before.is_none_or(|(other, _)| other != node)
                {
                    self.push(index, node, false);
                }
            }
            Event::Cluster(_)
            | Event::Service(_)
            | Event::SecretOrConfig(_)
            | Event::Network(_)
            | Event::Claim(_)
            | Event::Stack(_)
            | Event::SiteCertificate(_) => {}
        }
    }

    fn push(&mut self, index: u64, node: &NodeId, itself: bool) {
        self.ring.push_back((index, node.clone(), itself));
        if self.ring.len() > MAX_TOUCHED
            && let Some((lost, ..)) = self.ring.pop_front()
        {
            self.after = lost;
        }
    }

    /// The changes after `index`; absent if some of them have been dropped.
    pub(crate) fn since(&self, index: u64) -> Option<impl Iterator<Item = (&NodeId, bool)>> {
        let begin = self.ring.partition_point(|(at, ..)| *at <= index);
        (index >= self.after).then(|| {
            let touched = self.ring.range(begin..);
            touched.map(|(_, node, itself)| (node, *itself))
        })
    }
}

/// The node on which a task holds resources, and whether the task is wanted.
fn load(task: Option<&Arc<Task>>) -> Option<(&NodeId, bool)> {
    let task = task.filter(|t| t.holds_resources())?;
    Some((task.node.as_ref()?, task.is_wanted()))
}
