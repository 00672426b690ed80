//! Finds a manager that has a quorum, and notices when it is lost.

use super::{Failover, Target};
use crate::Host;
use api_types::managers::Quorum;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::Method;
use isolation::lock;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How long the manager in use is asked alone: enough for an SSH login.
const HEAD_START: Duration = Duration::from_millis(1500);
/// How much later than another it may respond. After an election, all respond at about the same time.
const GRACE: Duration = Duration::from_millis(500);
/// How long a manager may take to respond: enough for a login and an election.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits between checks of its manager. A host without power closes no connection.
const SILENCE: Duration = Duration::from_secs(2);
/// The same for work that cannot be repeated, and for streams, which are often idle.
const LONG_SILENCE: Duration = Duration::from_secs(5);

impl Failover {
    /// Returns `None` unless the daemon can serve. One that is Docker's, or in no swarm, tells no quorum.
    async fn probe(&self, host: &Host) -> Option<Target> {
        let request = crate::request(Method::GET, "/_ping?managers=1", crate::empty());
        let request = request.ok()?.map(|_| Bytes::new());
        let response = self.exchange(host, &request, &mut false).await.ok()?;
        let quorum = api_types::from_json::<Quorum>(response.body()).ok();
        let quorum = quorum.filter(|it| !it.cluster_id.is_empty());
        let host = host.clone();
        response
            .status()
            .is_success()
            .then_some(Target { host, quorum })
    }

    async fn candidate(&self, host: &Host) -> Option<Target> {
        let found = self.probe(host).await?;
        let state = lock(&self.state);
        // The context means whichever swarm its own host is in, as for Docker's client. But a command keeps its swarm.
        let is_first = *host == self.own && state.current.quorum.is_none();
        let is_ours = found
            .quorum
            .as_ref()
            .is_some_and(|it| state.managers.includes(&self.own, it));
        (is_first || is_ours).then_some(found)
    }

    async fn first_of(&self, preferred: &Host, others: &[Host]) -> Option<Target> {
        let mut preferred = pin!(self.candidate(preferred));
        let mut other = pin!(async {
            let mut asked = FuturesUnordered::new();
            for host in others {
                asked.push(self.candidate(host));
            }
            loop {
                if let Some(found) = asked.next().await? {
                    return Some(found);
                }
            }
        });
        let late = async {
            sleep(HEAD_START).await;
            other.as_mut().await
        };
        let first = tokio::select! {
            found = &mut preferred => Ok(found),
            found = late => Err(found),
        };
        match first {
            Ok(Some(found)) => Some(found),
            Ok(None) => other.await,
            Err(None) => preferred.await,
            Err(found) => timeout(GRACE, preferred).await.ok().flatten().or(found),
        }
    }

    /// Confirms the manager in use, or changes to another. Returns `None` if none can serve.
    pub(super) async fn search(&self) -> Option<Target> {
        let asked_at = Instant::now();
        let mut last = self.last_search.lock().await;
        let (preferred, mut others) = {
            let state = lock(&self.state);
            // Concurrent requests share one search.
            if state.searched_at.is_some_and(|at| at > asked_at) {
                return last.clone();
            }
            (state.current.host.clone(), state.managers.others(&self.own))
        };
        others.push(self.own.clone());
        others.retain(|it| *it != preferred);
        *last = match others.is_empty() {
            true => self.candidate(&preferred).await,
            false => timeout(PROBE_TIMEOUT, self.first_of(&preferred, &others))
                .await
                .ok()
                .flatten(),
        };
        let mut state = lock(&self.state);
        state.searched_at = Some(Instant::now());
        let found = last.clone()?;
        if let Some(quorum) = &found.quorum {
            state.managers.learn(&self.own, quorum);
        }
        if found.host != preferred {
            state.notice = Some(format!(
                "The manager at {preferred} is not available: continuing with {}.",
                found.host
            ));
        }
        state.idle.retain(|(host, _)| *host == found.host);
        state.current = found.clone();
        Some(found)
    }

    /// Completes when `host` cannot serve while another manager can. With `is_patient`, it is not enough that it is slow.
    pub(super) async fn lost(&self, host: &Host, is_patient: bool) {
        if !self.has_others() {
            return std::future::pending().await;
        }
        loop {
            sleep(if is_patient { LONG_SILENCE } else { SILENCE }).await;
            if is_patient && matches!(timeout(PROBE_TIMEOUT, self.probe(host)).await, Ok(Some(_))) {
                continue;
            }
            if self.search().await.is_some_and(|it| it.host != *host) {
                return;
            }
        }
    }
}
