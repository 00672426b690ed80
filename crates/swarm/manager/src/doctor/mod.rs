//! `swarm doctor`: the leader has all nodes probe their paths to one another concurrently, and evaluates the results.

mod findings;
mod paths;
mod questions;
mod records;
mod routes;
#[cfg(test)]
mod tests;

use crate::clock::wall;
use crate::dispatcher::Sessions;
use crate::image_directory::ImageDirectory;
use crate::machine::Machine;
use findings::{Answer, diagnose};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use leader::SessionId;
use leader::reboots::survey::Survey;
use model::NodeId;
use model::Timestamp;
use model::doctor::Diagnosis;
use model::doctor::Finding;
use model::reboot::HostStatus;
use pki::random;
use problems::HostReport;
use questions::{ProbePlan, probe_plan};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{Examined, Problem};

/// Nodes respond after 3 s, and the leader waits twice that long. A request that a follower forwards must complete
/// within 8 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
/// The highest examination number. It serves as a network number during the examination; user networks have higher
/// numbers.
const LAST_NUMBER: u32 = 4095;

type Answers = mpsc::UnboundedSender<(NodeId, Answer)>;

/// Runs examinations on this manager.
pub(crate) struct Doctor {
    machine: Arc<Machine>,
    sessions: Arc<Sessions>,
    images: Arc<ImageDirectory>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The running examination. Concurrent callers share its result.
    running: Option<Shared<BoxFuture<'static, Option<Diagnosis>>>>,
    /// The number of the running examination, and the channel for its responses.
    open: Option<(u32, Answers)>,
    /// The problems that nodes have reported in their open sessions.
    reports: BTreeMap<SessionId, (NodeId, Arc<HostReport>)>,
    /// The sessions whose nodes' clocks are skewed, each with the nanoseconds by which it is ahead.
    clocks: BTreeMap<SessionId, (NodeId, i64)>,
    /// The keys of the routes that the routers of these sessions' nodes keep answering with errors.
    failing_routes: BTreeMap<SessionId, (NodeId, Vec<String>)>,
    silent: BTreeMap<SessionId, (NodeId, [Vec<NodeId>; 2])>,
    reboots: Arc<Survey>,
    /// The nodes whose last session this manager has refused for their version.
    refused: BTreeMap<NodeId, Finding>,
}

impl Doctor {
    pub(crate) fn new(
        machine: Arc<Machine>,
        sessions: Arc<Sessions>,
        images: Arc<ImageDirectory>,
    ) -> Doctor {
        Doctor {
            machine,
            sessions,
            images,
            inner: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        isolation::lock(&self.inner)
    }

    /// Records why a node's session was refused. The node itself does not show that.
    pub(crate) fn note_refusal(&self, node: &NodeId, host: String, why: &str) {
        let finding = Finding {
            severe: true,
            check: "version".into(),
            from: Vec::new(),
            to: vec![host],
            problem: why.into(),
            remedy: format!("otherwise remove it with 'starling node rm --force {node}'"),
        };
        if self.lock().refused.insert(node.clone(), finding).is_none() {
            tracing::error!(%node, "{why}");
        }
    }

    pub(crate) fn forget_refusal(&self, node: &NodeId) {
        self.lock().refused.remove(node);
    }

    /// The refusals of nodes that are still in the swarm.
    fn refusals(&self) -> Vec<Finding> {
        let mut refused = self.lock().refused.clone();
        let view = self.machine.view();
        refused.retain(|node, _| view.node(node).is_some());
        refused.into_values().collect()
    }

    /// Examines the paths between all nodes that have a session. Returns `None` if this manager stops meanwhile.
    pub(crate) async fn examine(self: &Arc<Self>) -> Option<Diagnosis> {
        let answer = {
            let mut inner = self.lock();
            let running = inner.running.as_ref().filter(|run| run.peek().is_none());
            match running {
                Some(running) => running.clone(),
                None => {
                    // Use a separate task, because the first caller may be canceled.
                    let work = isolation::plain::spawn(Arc::clone(self).run());
                    let new = work.map(Result::ok).boxed().shared();
                    // `peek` sees only a result that was awaited. A later caller would get one that nobody waited for.
                    isolation::plain::spawn(new.clone());
                    inner.running = Some(new.clone());
                    new
                }
            }
        };
        answer.await
    }

    async fn run(self: Arc<Self>) -> Diagnosis {
        let ports = self.images.with(|directory, _, _| directory.ports());
        let plan = probe_plan(
            &self.machine.view(),
            &self.sessions.presence_ports(),
            &ports,
        );
        let number = 1 + u32::from_ne_bytes(random::bytes()) % LAST_NUMBER;
        let (sender, answers) = mpsc::unbounded_channel();
        self.lock().open = Some((number, sender));
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let mut asked = 0;
        for (index, host) in plan.hosts.iter().enumerate() {
            let examine = Message::Examine((&plan.of(number, index)).into());
            let session = self.sessions.of_node(&host.node);
            if session.is_some_and(|session| self.sessions.send(session, examine)) {
                asked += 1;
            }
        }
        let records = records::of_swarm(&self.machine.view());
        let (answers, of_records) = tokio::join!(
            collect(&plan, asked, answers, deadline),
            records::examine(records).boxed()
        );
        self.lock().open = None;
        let mut diagnosis = diagnose(&plan, &answers);
        diagnosis.findings.splice(..0, self.refusals());
        diagnosis.checked.extend(listed(&self.machine.view()));
        diagnosis.findings.extend(of_records.findings);
        (diagnosis.findings).extend(routes::hidden(&self.machine.view()));
        diagnosis.unchecked.extend(of_records.unchecked);
        diagnosis
    }

    /// Replaces what a node has reported about its host in this session.
    pub(crate) fn hear(&self, session: SessionId, node: &NodeId, all: Vec<Problem>) {
        if all.is_empty() {
            self.lock().reports.remove(&session);
        } else {
            let report = Arc::new(HostReport::of(all.into_iter().map(Into::into).collect()));
            self.lock().reports.insert(session, (node.clone(), report));
        }
    }

    /// The newest report of each node that has problems.
    pub(crate) fn reports(&self) -> BTreeMap<NodeId, Arc<HostReport>> {
        self.lock().reports.values().cloned().collect()
    }

    /// Notes how far a node's clock is ahead in this session, or that it is not skewed.
    pub(crate) fn hear_skew(&self, session: SessionId, node: &NodeId, ahead: Option<i64>) {
        let clocks = &mut self.lock().clocks;
        match ahead {
            Some(ahead) => clocks.insert(session, (node.clone(), ahead)),
            None => clocks.remove(&session),
        };
    }

    /// See [`problems::Facts::skews`].
    pub(crate) fn skews(&self) -> BTreeMap<NodeId, i64> {
        self.lock().clocks.values().cloned().collect()
    }

    /// Replaces the failing routes that a node has named in this session.
    pub(crate) fn hear_routes(&self, session: SessionId, node: &NodeId, mut keys: Vec<String>) {
        keys.retain(|key| key.len() <= model::route::MAX_KEY_BYTES);
        keys.truncate(model::routing::MAX_FAILING_ROUTES);
        let all = &mut self.lock().failing_routes;
        match keys.is_empty() {
            true => all.remove(&session),
            false => all.insert(session, (node.clone(), keys)),
        };
    }

    /// Replaces the silent nodes that a node has named in this session.
    pub(crate) fn hear_silent(&self, session: SessionId, node: &NodeId, silent: [Vec<String>; 2]) {
        let known = silent.map(|all| {
            let ids = all
                .into_iter()
                .take(model::routing::MAX_SILENT)
                .map(NodeId::from);
            Vec::from_iter(ids.filter(|it| self.machine.view().node(it).is_some()))
        });
        let all = &mut self.lock().silent;
        match known.iter().all(Vec::is_empty) {
            true => all.remove(&session),
            false => all.insert(session, (node.clone(), known)),
        };
    }

    /// See [`problems::Facts::silent`].
    pub(crate) fn silent(&self) -> BTreeMap<NodeId, [Vec<NodeId>; 2]> {
        self.lock().silent.values().cloned().collect()
    }

    /// See [`Survey::note`].
    pub(crate) fn hear_reboots(
        &self,
        revision: u64,
        answers: Vec<(NodeId, Option<HostStatus>)>,
        now: Timestamp,
    ) {
        Arc::make_mut(&mut self.lock().reboots).note(revision, answers, now);
    }

    /// See [`problems::Facts::reboots`].
    pub(crate) fn reboots(&self) -> Arc<Survey> {
        Arc::clone(&self.lock().reboots)
    }

    /// See [`problems::Facts::failing_routes`].
    pub(crate) fn failing_routes(&self) -> BTreeMap<NodeId, Vec<String>> {
        self.lock().failing_routes.values().cloned().collect()
    }

    /// Accepts a node's response.
    pub(crate) fn take(&self, node: &NodeId, examined: Examined) {
        let now = wall();
        let inner = self.lock();
        let Some((_, answers)) = inner.open.as_ref().filter(|(n, _)| *n == examined.number) else {
            return;
        };
        match wire::doctor::symptoms(examined) {
            Ok(symptoms) => {
                let ahead = symptoms.clock.0.saturating_sub(now.0);
                // The examination may have finished.
                let _ = answers.send((node.clone(), Answer { symptoms, ahead }));
            }
            Err(error) => {
                tracing::warn!(%node, %error, "ignoring an invalid response to an examination")
            }
        }
    }
}

/// What the findings cover that the API adds from the list of problems.
fn listed(view: &store::Store) -> Vec<String> {
    let has_addresses = view
        .cluster()
        .is_some_and(|it| !it.routing.addresses.is_empty());
    let parts = [
        (
            view.claims().len() > 0,
            "the backups and standbys of volumes",
        ),
        (
            view.has_weights(),
            "whether the tasks fit into memory without any one host",
        ),
        (view.has_routes(), "the certificates of routes"),
        (has_addresses, "the holders of floating addresses"),
    ];
    parts
        .iter()
        .filter(|it| it.0)
        .map(|it| it.1.into())
        .collect()
}

/// Collects responses by host index until all have arrived or the deadline passes.
async fn collect(
    plan: &ProbePlan,
    asked: usize,
    mut answers: mpsc::UnboundedReceiver<(NodeId, Answer)>,
    deadline: Instant,
) -> Vec<Option<Answer>> {
    let indexes = plan.hosts.iter().enumerate();
    let indexes: BTreeMap<&NodeId, usize> = indexes.map(|(index, h)| (&h.node, index)).collect();
    let mut all: Vec<Option<Answer>> = plan.hosts.iter().map(|_| None).collect();
    let mut came = 0;
    while came < asked
        && let Ok(Some((node, answer))) = timeout_at(deadline, answers.recv()).await
    {
        if let Some(index) = indexes.get(&node)
            && all[*index].replace(answer).is_none()
        {
            came += 1;
        }
    }
    all
}
