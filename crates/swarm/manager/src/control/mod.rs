//! The control interface of a manager. The leader handles requests locally; followers forward them to the leader.

mod copies;
pub(crate) mod forward;
mod kept_files;
mod leaders_format;
mod leading;
mod orders;
mod problems;
mod query;
pub(crate) mod routes;
mod service;
mod together;
mod what_if;

pub(crate) use copies::{Allowance, Places};
pub(crate) use forward::{Failed, LEADER_WAIT, LeaderChannel, Route};
pub(crate) use service::ControlService;

use crate::clock::wall;
use crate::doctor::Doctor;
use crate::driver::{DriverHandle, ProposalError};
use crate::image_directory::ImageDirectory;
use crate::logs::KeptLogs;
use crate::machine::Machine;
use crate::membership::member_error;
use crate::roles;
use consensus::{MembershipError, Raft};
use leader::plan_as;
use leader::starts::Scope;
use model::control::{ControlError, Found, Query, TaskSelector, Write, WriteRequest, Written};
use model::{Actor, Change, NodeId, NodeState, ServiceId};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::transport::Channel;

/// The timeout of one attempt. A slow disk sometimes exceeds it; the request is then retried and applied only once.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a query that computes on a copy of the state has for its answer: its own time, and that of three before it.
const COMPUTATION_WAIT: Duration = Duration::from_secs(60);

/// Two, so that one user's dry runs never delay another's.
static DRY_RUNS: Places = Places::new(2);
/// One at a time, because each may take a core for a second, and 16 MiB.
static MERGES: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);

/// Handles requests on the leader.
#[derive(Clone)]
pub(crate) struct LocalControl {
    /// This manager's node.
    pub(crate) node: NodeId,
    /// The newest log format that it announces.
    pub(crate) reads: Arc<std::sync::atomic::AtomicU32>,
    pub(crate) sessions: Arc<crate::dispatcher::Sessions>,
    pub(crate) machine: Arc<Machine>,
    pub(crate) raft: Raft,
    pub(crate) connector: crate::Connector,
    pub(crate) driver: DriverHandle,
    pub(crate) doctor: Arc<Doctor>,
    pub(crate) images: Arc<ImageDirectory>,
    pub(crate) survey: Arc<tokio::sync::Mutex<Option<problems::Survey>>>,
    pub(crate) kept_logs: Arc<KeptLogs>,
    pub(crate) usage: Arc<crate::usage::UsageBoard>,
    pub(crate) volumes: Arc<crate::volume_orders::VolumeBoard>,
}

impl LocalControl {
    /// Applies a write. Refusals are linearizable too: a partitioned leader does not refuse based on stale state.
    pub(crate) async fn write(&self, request: WriteRequest) -> Result<Written, ControlError> {
        let term = || self.raft.leadership().borrow().term;
        let decided_in = term();
        let refusal = match self.decide(request).await {
            Err(error) if !matches!(error, ControlError::Unavailable(_)) => error,
            answer => return answer,
        };
        Box::pin(self.raft.read_barrier())
            .await
            .map_err(unavailable)?;
        // If the term changed, another leader may have changed the state. The refused request had no effect.
        if term() != decided_in {
            return Err(ControlError::not_leader());
        }
        Err(refusal)
    }

    async fn decide(&self, mut request: WriteRequest) -> Result<Written, ControlError> {
        // The leader's state machine checks the rights too, but the steps below come before it.
        access::admit_kind(&request.actor, &request.write)?;
        if let Write::UpdateNode { .. } | Write::RemoveNode { .. } = &request.write {
            Box::pin(roles::await_demotion(self, &request.write)).await?;
        }
        if let Write::RemoveNode { id, force: true } = &request.write {
            Box::pin(self.remove_down_manager(id)).await?;
        }
        if let Write::UpdateNode { .. } = &request.write {
            Box::pin(roles::may_change(self, &request.write)).await?;
        }
        if let Write::CreateSecretOrConfig { .. } = &request.write {
            request.write = Box::pin(self.with_kept_files(&request.actor, request.write)).await?;
        }
        self.ask_hosts_about(&request.write).await;
        request.write = orders::in_format(request.write, self.format());
        self.driver.write(request).await
    }

    /// The log format that all managers read.
    fn format(&self) -> u32 {
        let common_format = *self.raft.common_format().borrow();
        self.machine.view().format().max(common_format)
    }

    /// Adds the files that a new archive asks for. The rights come first, so that no refusal tells of another stack.
    async fn with_kept_files(&self, actor: &Actor, write: Write) -> Result<Write, ControlError> {
        if !kept_files::is_asked_for(&write) {
            return Ok(write);
        }
        let merge = {
            let view = self.machine.view();
            kept_files::Merge::of(&view, &access::admit(&view, actor, write)?)?
        };
        isolation::run_limited(&MERGES, move || merge.run()).await
    }

    /// Removes a down manager from the Raft group before its forced removal, since it cannot be asked to leave. Fails
    /// if the remaining managers would have no quorum. Does nothing for other nodes.
    async fn remove_down_manager(&self, id: &NodeId) -> Result<(), ControlError> {
        let member = {
            let view = self.machine.view();
            let down = view.node(id).filter(|n| n.status.state == NodeState::Down);
            down.and_then(|n| n.manager.as_ref()).map(|m| m.raft_id)
        };
        let Some(raft_id) = member else {
            return Ok(());
        };
        let _membership = isolation::critical();
        match self.raft.remove_member(raft_id).await {
            Ok(()) | Err(MembershipError::NotFound(_)) => {}
            Err(error) => {
                return Err(member_error(error).into());
            }
        }
        let (id, manager) = (id.clone(), None);
        let changes = vec![Change::SetNodeManager { id, manager }];
        let proposed = self.driver.propose(changes).await;
        proposed.map_err(|error| match error {
            ProposalError::Lost => ControlError::Unavailable(error.to_string().into()),
            ProposalError::Refused(_) => ControlError::FailedPrecondition(error.to_string()),
        })
    }

    /// Runs a linearizable query: the result includes every write that was acknowledged before it.
    pub(crate) async fn query(&self, query: &Query) -> Result<Found, ControlError> {
        let answer = isolation::catch_async(self.answer(query)).await;
        answer.unwrap_or_else(|panicked| Err(ControlError::Internal(panicked.to_string())))
    }

    async fn answer(&self, query: &Query) -> Result<Found, ControlError> {
        self.raft.read_barrier().await.map_err(unavailable)?;
        if let Query::Plan(actor, write) = query {
            let write = access::admit(&self.machine.view(), actor, Write::clone(write))?;
            let write = Box::pin(self.with_kept_files(actor, write)).await?;
            self.ask_hosts_about(&write).await;
            return Box::pin(self.plan(actor, write)).await;
        }
        if let Query::TestReceiver(name) = query {
            Box::pin(crate::notify::test(self, name)).await?;
            return Ok(Found::default());
        }
        if let Query::TestProvider(name) = query {
            return Box::pin(crate::providers::test(self, name)).await;
        }
        if let Query::RebootRequests = query {
            return Ok(Box::pin(crate::reboot_requests::list(self)).await);
        }
        if let Query::Reboots(selection) = query {
            return Box::pin(crate::reboots::forecast(self, selection.clone())).await;
        }
        if let Query::WhatIf(node) = query {
            return Box::pin(self.what_if(node.clone())).await;
        }
        if let Query::WorseAfter(actor, write) = query {
            let write = orders::in_format(Write::clone(write), self.format());
            return Box::pin(self.worse_after(actor, &write)).await;
        }
        if let Query::Usage = query {
            return Ok(self.list_usage());
        }
        if let Query::Balance(services) = query {
            return Ok(Box::pin(self.suggest_moves(services.clone())).await);
        }
        if let Query::Replicas(ids) = query {
            return Ok(self.count(ids).await);
        }
        if let Query::Images(only) = query {
            return Ok(Found {
                images: (self.images).with(|it, view, _| it.list(view, only.as_deref())),
                ..Found::default()
            });
        }
        if let Query::Problems(stacks) = query {
            return Ok(self.list_problems(stacks.as_deref()).await);
        }
        if let Query::Diagnosis = query {
            let (diagnosis, (), ()) = tokio::join!(
                self.doctor.examine(),
                // The caller adds the problems, which then have the hosts' present answers.
                self.ask_hosts(Scope::All),
                Box::pin(crate::reboot_requests::refresh(self))
            );
            let ended = || ControlError::Unavailable("this manager is shutting down".into());
            return Ok(Found {
                diagnosis: Some(diagnosis.ok_or_else(ended)?),
                ..Found::default()
            });
        }
        let reachable = self.raft.reachability().into_iter();
        let managers = query::Managers {
            leader: self
                .raft
                .leadership()
                .borrow()
                .leader
                .as_ref()
                .map(|m| NodeId::from(m.node_id.as_str())),
            reachable: reachable
                .filter(|(_, reachable)| *reachable)
                .map(|(id, _)| id)
                .collect(),
        };
        let standbys = match query {
            Query::Claims => self.standby_status(),
            _ => Vec::new(),
        };
        let view = self.machine.view();
        let answer = query::answer(&view, &managers, wall(), query);
        let answer = answer.map(|found| Found { standbys, ..found });
        // Clients look up the task of each log line.
        if let Query::Tasks(TaskSelector::Reference(id)) = query
            && let Err(ControlError::NotFound(_)) = answer
            && let Some(task) = self.kept_logs.task(&view, id)
        {
            return Ok(Found {
                tasks: vec![task],
                ..Found::default()
            });
        }
        answer
    }

    /// Locks the state for one service at a time, so that counting all tasks of a large swarm delays nothing else.
    async fn count(&self, ids: &[ServiceId]) -> Found {
        let mut found = Found::default();
        for id in ids {
            let count = query::replicas(&self.machine.view(), id);
            found
                .replicas
                .extend(count.map(|count| (id.clone(), count)));
            tokio::task::coop::consume_budget().await;
        }
        found
    }

    async fn suggest_moves(&self, services: Vec<ServiceId>) -> Found {
        let suggest = move |view| leader::suggested_moves(&view, &services, wall());
        let moves = DRY_RUNS.on_copy(&self.machine, "", Allowance::PREDICTION, suggest);
        Found {
            suggested_moves: moves.await,
            ..Found::default()
        }
    }

    /// Runs the loops on a copy of the state.
    async fn plan(&self, actor: &Actor, write: Write) -> Result<Found, ControlError> {
        let format = self.format();
        let write = orders::in_format(write, format);
        leaders_format::is_known(self, &write, format)?;
        let (here, limits, caller) = (self.clone(), self.driver.limits(), actor.clone());
        let predict = move |state| {
            let grant = &caller.grant;
            let review = |before: &store::Store,
                          after: &mut store::Store,
                          plan: &mut model::plan::WritePlan| {
                // This examines all volumes, which must not prolong a dry run that has been ended.
                if after.is_out_of_budget() {
                    return plan
                        .notes
                        .push("the hosts and the protection of volumes were not checked".into());
                }
                ::problems::of_dry_run(after, grant, &write, plan);
                here.check_plan(before, after, (grant, &write), plan);
            };
            plan_as(
                &caller,
                crate::certificates::check_key,
                &review,
                state,
                wall(),
                &limits,
                write.clone(),
            )
        };
        let plan = DRY_RUNS.on_copy(&self.machine, &actor.name, Allowance::PREDICTION, predict);
        Ok(Found {
            plan: Some(plan.await?),
            ..Found::default()
        })
    }
}

fn unavailable(error: consensus::ProposeError) -> ControlError {
    let code = match error {
        consensus::ProposeError::NotLeader { .. } => model::reason::Code::NotLeader,
        _ => model::reason::Code::Unavailable,
    };
    ControlError::unavailable(code, error.to_string())
}

/// Turns an "unavailable" error from the leader into a retry.
fn again<T>(answer: Result<T, ControlError>) -> Result<T, Failed> {
    answer.map_err(Failed::from)
}

/// Sends a write to the leader. A request that is sent more than once is applied only once.
///
/// The futures of rare steps are boxed. Otherwise each request would allocate and copy their 17 KiB.
pub(crate) async fn write(
    here: &LocalControl,
    leader: &LeaderChannel,
    request: &WriteRequest,
) -> Result<Written, ControlError> {
    // Without an earlier request, the leader must not have forgotten any.
    let earlier = here.machine.view().last_request().unwrap_or(request.id);
    let may_be_applied = &AtomicBool::new(false);
    let attempt = |route| async move {
        // It is set beforehand, because an attempt can be canceled.
        let is_retry = may_be_applied.swap(true, Ordering::Relaxed);
        let request = WriteRequest {
            // A client's first attempt, through another manager, was earlier still.
            retry_after: request.retry_after.or(is_retry.then_some(earlier)),
            ..request.clone()
        };
        let outcome = write_once(here, leader, route, request).await;
        if let Err(Failed::Again(_)) = outcome {
            may_be_applied.store(is_retry, Ordering::Relaxed);
        }
        outcome
    };
    leader.ask(LEADER_WAIT, attempt).await
}

async fn write_once(
    here: &LocalControl,
    leader: &LeaderChannel,
    route: Route,
    request: WriteRequest,
) -> Result<Written, Failed> {
    match route {
        Route::Local => again(here.write(request).await),
        Route::Remote(channel) if leaders_format::are_all_newest(here) => {
            let reply = leader.outbox.send(channel, &request).await?;
            again(decoded(reply.try_into())?)
        }
        Route::Remote(channel) => Box::pin(forward_alone(here, channel, &request)).await,
    }
}

/// One attempt at a write, on a leader that may be older.
async fn forward_alone(
    here: &LocalControl,
    leader: Channel,
    request: &WriteRequest,
) -> Result<Written, Failed> {
    leaders_format::guard(here, request).map_err(Failed::Final)?;
    let request = WriteRequest {
        write: leaders_format::admit(here, &leader, &request.write).await?,
        ..request.clone()
    };
    let mut message = tonic::Request::new((&request).into());
    message.set_timeout(ATTEMPT_TIMEOUT);
    let reply = forward::control(leader).write(message).await;
    let reply = reply.map_err(|status| forward::classify_status(&status))?;
    again(decoded(reply.into_inner().try_into())?)
}

/// Sends a query to the leader.
pub(crate) async fn query(
    here: &LocalControl,
    leader: &LeaderChannel,
    query: &Query,
) -> Result<Found, ControlError> {
    let (wait, attempt_timeout) = match query {
        Query::Plan(..)
        | Query::WorseAfter(..)
        | Query::WhatIf(_)
        | Query::Reboots(_)
        | Query::Balance(_)
        | Query::Problems(_) => {
            // Another attempt would only begin the computation again.
            (COMPUTATION_WAIT, COMPUTATION_WAIT + ATTEMPT_TIMEOUT)
        }
        Query::TestProvider(_) => (
            LEADER_WAIT + crate::providers::TEST_LIMIT,
            ATTEMPT_TIMEOUT + crate::providers::TEST_LIMIT,
        ),
        _ => (LEADER_WAIT, ATTEMPT_TIMEOUT),
    };
    let attempt = |route| async move {
        match route {
            Route::Local => again(here.query(query).await),
            Route::Remote(channel) => {
                // An unset order is read as stop-first by a leader that cannot store it, so the query is sent as it is.
                if let Query::Plan(_, write) = query {
                    leaders_format::admit(here, &channel, write).await?;
                }
                let mut message = tonic::Request::new(query.into());
                message.set_timeout(attempt_timeout);
                let reply = forward::control(channel).query(message).await;
                let reply = reply.map_err(|status| forward::classify_status(&status))?;
                again(decoded(reply.into_inner().try_into())?)
            }
        }
    };
    leader.find(wait, attempt).await
}

/// Reports a decoding error. A leader of another version may send values that this version does not know.
fn decoded<T>(answer: Result<T, wire::DecodeError>) -> Result<T, Failed> {
    answer.map_err(|error| {
        let text = format!("cannot decode the leader's response: {error}");
        Failed::Final(ControlError::FailedPrecondition(text))
    })
}
