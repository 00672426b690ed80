//! Shows the agent where a task listens, and whether its service depends on it.

use super::{Networks, lock};
use agent::Sockets;
use model::TaskId;
use model::network::{Fact, FactKey};
use network::TaskSockets;
use notation::error::with_causes;
use std::collections::{BTreeMap, BTreeSet};

struct Opened(TaskSockets);

impl Sockets for Opened {
    fn listening(&self) -> Result<BTreeSet<u16>, String> {
        self.0.listening().map_err(|error| with_causes(&error))
    }

    fn clients(&self, ports: &BTreeSet<u16>) -> Result<BTreeMap<u16, u64>, String> {
        self.0.clients(ports).map_err(|error| with_causes(&error))
    }
}

impl Networks {
    pub(crate) async fn sockets(&self, task: &TaskId) -> Result<Option<Box<dyn Sockets>>, String> {
        match self.plane.sockets(task).await {
            Ok(Some(sockets)) => Ok(Some(Box::new(Opened(sockets)))),
            Ok(None) => Ok(None),
            Err(error) => Err(with_causes(&error)),
        }
    }

    /// Whether another task of this task's service takes connections on one of its networks.
    pub(crate) fn has_serving_peer(&self, task: &TaskId) -> bool {
        let known = lock(&self.known);
        known.memberships(task).any(|own| {
            let first = FactKey::Member(own.network.clone(), "".into());
            let mut members = known
                .facts
                .range(first..)
                .map_while(|(_, fact)| match fact {
                    Fact::Member(member) if member.network == own.network => Some(member),
                    _ => None,
                });
            members.any(|it| it.serves && it.service == own.service && it.task != *task)
        })
    }
}
