//! This host's setup failures, for `info` and `swarm doctor`. Reading them does not wait for work in progress.

use super::access::Access;
use super::work::Shared;
use super::{DataPlane, PlaneError, outside};
use crate::firewall;
use crate::kernel::Links;
use model::NetworkId;
use model::doctor::Problem;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// A group of problems that are updated together: each result replaces the previous one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// Devices, rules and containers, as [`Shared::follow`] leaves them.
    Networks,
    /// The gateway bridge.
    Gateway,
    Ports,
    /// The protection of devices that an earlier version created.
    Upgrade,
    /// The watcher for external changes.
    Repairs,
}

#[derive(Default)]
pub(super) struct Problems(Mutex<BTreeMap<Topic, Vec<Problem>>>);

/// The networks whose devices could not be set up.
#[derive(Default)]
pub(crate) struct Failed(BTreeMap<NetworkId, Failure>);

struct Failure {
    cause: String,
    /// Whether other software uses the network's VNI or port.
    is_taken: bool,
}

impl Failed {
    pub(super) fn note(&mut self, network: &NetworkId, error: &PlaneError) {
        let is_taken = matches!(error, PlaneError::TunnelTaken(_));
        let cause = notation::error::with_causes(&error);
        self.0.insert(network.clone(), Failure { cause, is_taken });
    }

    pub(super) fn is_taken(&self, network: &NetworkId) -> bool {
        self.0.get(network).is_some_and(|failure| failure.is_taken)
    }

    /// One problem for each failed network, or else one for the `first` error of the whole pass.
    pub(super) fn problems(&self, access: &Access, first: Option<&PlaneError>) -> Vec<Problem> {
        const RETRIED: &str = "remove the cause; the daemon keeps trying";
        const OTHER_PORT: &str = "remove the other VXLAN device or program ('ip -d link show type vxlan' lists such devices); \
            next to a Docker swarm, create this swarm with another port, as in 'starling swarm init --data-path-port 4799'";
        if self.0.is_empty() {
            let problem = |error: &PlaneError| {
                format!(
                    "the cluster's networks are not set up completely ({})",
                    notation::error::with_causes(&error)
                )
            };
            return Vec::from_iter(
                first.map(|error| Problem::severe("host", problem(error), RETRIED)),
            );
        }
        let problems = self.0.iter().map(|(id, Failure { cause, is_taken })| {
            let name = access
                .network(id)
                .map_or(id.as_str(), |network| &network.spec.name);
            let problem = format!("the network {name} does not reach other hosts ({cause})");
            Problem::severe(
                Problem::NETWORKS,
                problem,
                if *is_taken { OTHER_PORT } else { RETRIED },
            )
        });
        problems.collect()
    }
}

impl Problems {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Topic, Vec<Problem>>> {
        isolation::lock(&self.0)
    }

    pub(super) fn set(&self, topic: Topic, problems: impl IntoIterator<Item = Problem>) {
        self.lock().insert(topic, problems.into_iter().collect());
    }

    /// Records the outcome of an operation that has a single failure mode.
    pub(super) fn note(&self, topic: Topic, error: Option<&PlaneError>, what: &str, remedy: &str) {
        let problem = |error: &PlaneError| Problem {
            severe: topic == Topic::Gateway,
            ..Problem::warning(
                "host",
                format!("{what} ({})", notation::error::with_causes(&error)),
                remedy,
            )
        };
        self.set(topic, error.map(problem));
    }

    pub(super) fn has(&self, topic: Topic) -> bool {
        self.lock()
            .get(&topic)
            .is_some_and(|problems| !problems.is_empty())
    }
}

/// Reports the problems of a [`DataPlane`], without keeping it or its ports and repair tasks alive.
#[derive(Clone)]
pub struct Diagnostics(Weak<Shared>);

impl Diagnostics {
    /// The currently known problems of the overlay networks on this host.
    pub async fn problems(&self) -> Vec<Problem> {
        let Some(plane) = self.0.upgrade().map(DataPlane) else {
            return Vec::new();
        };
        let mut all: Vec<Problem> = plane
            .0
            .problems
            .lock()
            .values()
            .flatten()
            .cloned()
            .collect();
        // Use a separate connection, because the plane's own may be in the middle of a dump.
        if let Ok(links) = Links::open(&plane.0.host).await {
            all.extend(plane.0.subnet_rules().misplaced(&links).await);
        }
        all.extend(plane.firewall().await);
        all
    }
}

impl DataPlane {
    /// Returns a handle for querying problems.
    pub fn diagnostics(&self) -> Diagnostics {
        Diagnostics(Arc::downgrade(&self.0))
    }

    /// Messages for the user about problems caused by the host's firewall, which produce no errors.
    pub async fn warnings(&self) -> Vec<String> {
        self.firewall()
            .await
            .iter()
            .map(Problem::to_string)
            .collect()
    }

    async fn firewall(&self) -> Vec<Problem> {
        firewall::problems(&self.0.host, vec![outside::BRIDGE.to_owned()]).await
    }
}
