//! What this host could not set up, for `info` and `swarm doctor`. They do not wait for the work that is under way.

use super::access::Access;
use super::work::Shared;
use super::{DataPlane, PlaneError, outside};
use crate::firewall;
use crate::kernel::Links;
use model::NetworkId;
use model::doctor::Problem;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// What is looked after together: each result replaces the last one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// Devices, rules and containers, as [`Shared::follow`] leaves them.
    Networks,
    /// The bridge by which tasks reach the outside.
    Gateway,
    Ports,
    /// The protection of devices that an earlier version has made.
    Upgrade,
    /// The watch over what others change.
    Repairs,
}

#[derive(Default)]
pub(super) struct Problems(Mutex<BTreeMap<Topic, Vec<Problem>>>);

/// Networks whose devices are not as they should be.
#[derive(Default)]
pub(crate) struct Failed(BTreeMap<NetworkId, Failure>);

struct Failure {
    cause: String,
    /// Another program has its VXLAN id or port.
    is_taken: bool,
}

impl Failed {
    pub(super) fn note(&mut self, network: &NetworkId, error: &PlaneError) {
        let is_taken = matches!(error, PlaneError::TunnelTaken(_));
        let cause = error.told();
        self.0.insert(network.clone(), Failure { cause, is_taken });
    }

    pub(super) fn is_taken(&self, network: &NetworkId) -> bool {
        self.0.get(network).is_some_and(|failure| failure.is_taken)
    }

    /// One for each network, or else one for the `first` error of all that was done.
    pub(super) fn problems(&self, access: &Access, first: Option<&PlaneError>) -> Vec<Problem> {
        const RETRIED: &str = "remove the cause; the daemon keeps trying";
        const OTHER_PORT: &str = "remove the other VXLAN device or program ('ip -d link show type vxlan' lists such devices); \
            beside a Docker swarm, make this one with another port, as in 'starling swarm init --data-path-port 4799'";
        if self.0.is_empty() {
            let problem = |error: &PlaneError| {
                format!(
                    "the cluster's networks are not set up completely ({})",
                    error.told()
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, topic: Topic, problems: impl IntoIterator<Item = Problem>) {
        self.lock().insert(topic, problems.into_iter().collect());
    }

    /// Notes the outcome of something that has one way to fail.
    pub(super) fn note(&self, topic: Topic, error: Option<&PlaneError>, what: &str, remedy: &str) {
        let problem = |error: &PlaneError| Problem {
            severe: topic == Topic::Gateway,
            ..Problem::warning("host", format!("{what} ({})", error.told()), remedy)
        };
        self.set(topic, error.map(problem));
    }

    pub(super) fn has(&self, topic: Topic) -> bool {
        self.lock()
            .get(&topic)
            .is_some_and(|problems| !problems.is_empty())
    }
}

/// Tells what is wrong with a [`DataPlane`]. It does not keep that alive, with its ports and repairs.
#[derive(Clone)]
pub struct Diagnostics(Weak<Shared>);

impl Diagnostics {
    /// All that is known to be wrong with the cluster's networks on this host, now.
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
        // Not by the plane's own connection, which may be listing something.
        if let Ok(links) = Links::open(&plane.0.host).await {
            all.extend(plane.0.subnet_rules().misplaced(&links).await);
        }
        all.extend(plane.firewall().await);
        all
    }
}

impl DataPlane {
    /// For whoever asks what is wrong.
    pub fn diagnostics(&self) -> Diagnostics {
        Diagnostics(Arc::downgrade(&self.0))
    }

    /// The problems that the host's firewall causes, which no error tells of, in words for the user.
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
