//! Lets a task's requests finish before its stop signal. It gets no new connections by then.

use super::{Networks, lock, note};
use model::TaskId;
use model::network::{Fact, FactKey, Protocol};
use network::{PlaneError, REQUEST_LIMIT};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a stopping task is given to come to rest, unless its service overrides this. After that, only the requests
/// that are running then are awaited, and only if the wait prolongs no outage.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between polls of those requests. The kernel sends no notification when a process has replied.
const POLL: Duration = Duration::from_millis(50);

impl Networks {
    /// Waits until a task that is about to be stopped has no requests in flight, or the wait times out. A `written` period
    /// is the only limit. Without one, `is_urgent` ends the wait after [`DRAIN_TIMEOUT`].
    pub(crate) async fn at_rest(
        &self,
        task: &TaskId,
        written: Option<Duration>,
        is_urgent: impl Fn() -> bool,
    ) {
        let (began, period) = (Instant::now(), written.unwrap_or(DRAIN_TIMEOUT));
        note(task, timeout(period, self.plane.rests(task)).await);
        let may_wait = || {
            began.elapsed() < period
                || (written.is_none() && !is_urgent() && self.has_serving_peer(task))
        };
        let answered = async {
            let Some(sockets) = self.plane.sockets(task).await? else {
                return Ok(());
            };
            let mut requests = sockets.requests(&self.routed_ends(task))?;
            while !requests.have_ended()? && may_wait() {
                sleep(POLL).await;
            }
            Ok::<_, PlaneError>(())
        };
        let left = written
            .unwrap_or(REQUEST_LIMIT)
            .saturating_sub(began.elapsed());
        note(task, timeout(left, answered).await);
    }

    /// The addresses at which only routers reach the task.
    fn routed_ends(&self, task: &TaskId) -> BTreeSet<SocketAddr> {
        let (known, mut ends) = (lock(&self.known), BTreeSet::new());
        for member in known.memberships(task) {
            let key = FactKey::Service(member.network.clone(), member.service.clone());
            let Some(Fact::Service(service)) = known.facts.get(&key) else {
                continue;
            };
            for port in &service.routed_ports {
                let mut published = service.ports.iter();
                if !published.any(|it| it.protocol == Protocol::Tcp && it.target == *port) {
                    ends.extend(
                        member
                            .addresses
                            .iter()
                            .map(|it| SocketAddr::new(*it, *port)),
                    );
                }
            }
        }
        ends
    }
}
