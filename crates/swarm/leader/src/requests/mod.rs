//! Client requests. Each is validated against the state, proposed, and answered once it is committed or refused.

mod audit;
mod claims;
pub(crate) mod cluster;
mod failover;
mod guard;
mod moves;
pub(crate) mod networks;
mod nodes;
mod notify;
pub(crate) mod one_off;
mod reboots;
mod route_secrets;
mod routes;
mod routing;
mod secrets_and_configs;
mod services;
pub(crate) mod stacks;
pub(crate) mod tasks;
mod tokens;
pub(crate) mod totals;
mod users;
mod volume_backups;

use super::io::{Output, ProposalToken, RequestToken};
use super::{Leader, Step};
use crate::writers::Proposed;
use guard::decide_guarded;
pub use guard::ensure_stays_protected;
use model::actor::{Grant, UserRole};
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest, Written};
use model::routing::RoutingWrite;
use model::{
    Change, IdSource, Network, Proposal, Refusal, Service, ServiceSpec, Timestamp, validate,
};
use notation::conditions::Risk;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// How many times an unversioned request is decided if concurrent changes invalidate it. Each conflict means that
/// another request succeeded, so this many in a row mean that the cluster is overloaded.
const MAX_DECISIONS: u32 = 8;

/// A request whose proposal is in flight.
struct Waiting {
    token: RequestToken,
    request: RequestId,
    written: Written,
    /// The request, if it is unversioned and can be decided again after a conflict.
    again: Option<WriteRequest>,
    /// How many times the request was decided.
    decisions: u32,
}

/// The requests whose proposals are in flight.
#[derive(Default)]
pub(super) struct Pending {
    waiting: BTreeMap<ProposalToken, Waiting>,
    /// Those that give up a claim or promote canaries. Every step asks for them.
    blocking: BTreeSet<ProposalToken>,
    /// The networks that they create. Further ones avoid their subnets and VNIs, or only one per entry would succeed.
    networks: Vec<(ProposalToken, Network)>,
    /// The writers that they add to volumes. The state lacks them, and applying an entry does not check them.
    writers: BTreeMap<ProposalToken, Vec<Proposed>>,
}

impl Pending {
    pub(super) fn proposed_networks(&self) -> &[(ProposalToken, Network)] {
        &self.networks
    }

    pub(super) fn blocks_loops(&self) -> bool {
        !self.blocking.is_empty()
    }

    pub(super) fn abandon(&mut self, out: &mut Vec<Output>) {
        self.blocking.clear();
        self.networks.clear();
        self.writers.clear();
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            let text = "node lost leader status: the request may or may not have been applied";
            out.push(Output::Reply {
                token: waiting.token,
                result: Err(ControlError::Unavailable(text.into())),
            });
        }
    }
}

/// The result of a request that was already applied.
fn applied_result(view: &Store, request: RequestId) -> Option<Written> {
    let applied = view.applied_request(request)?;
    Some(applied.written.clone())
}

fn refused(refusal: Refusal) -> ControlError {
    let text = refusal.to_string();
    match refusal {
        Refusal::OutOfSequence => ControlError::OutOfSequence,
        Refusal::NameTaken { .. } | Refusal::Exists { .. } => ControlError::AlreadyExists(text),
        Refusal::NotFound { .. } => ControlError::NotFound(text),
        Refusal::Invariant(_) | Refusal::NotNow(_) => ControlError::FailedPrecondition(text),
    }
}

/// The reason a request is rejected before it is proposed.
#[derive(Debug)]
pub(crate) struct Rejected(pub(crate) ControlError);

impl From<validate::Invalid> for Rejected {
    fn from(invalid: validate::Invalid) -> Self {
        Rejected(ControlError::InvalidArgument(invalid.0))
    }
}

/// The changes of a request, and its answer when they are committed.
pub(crate) type Planned = Result<(Vec<Change>, Written), Rejected>;

pub(crate) fn precondition<T>(text: impl Into<String>) -> Result<T, Rejected> {
    Err(Rejected(ControlError::FailedPrecondition(text.into())))
}

pub(crate) fn invalid<T>(text: impl Into<String>) -> Result<T, Rejected> {
    Err(Rejected(ControlError::InvalidArgument(text.into())))
}

pub(crate) fn not_found<T>(kind: &str, id: &str) -> Result<T, Rejected> {
    Err(Rejected(ControlError::NotFound(format!(
        "{kind} {id} not found"
    ))))
}

pub(crate) fn in_sequence(is: u64, read: u64) -> Result<(), Rejected> {
    if is == read {
        Ok(())
    } else {
        Err(Rejected(ControlError::OutOfSequence))
    }
}

/// The context in which requests are decided.
pub(crate) struct RequestContext<'a> {
    pub(crate) now: Timestamp,
    pub(crate) view: &'a Store,
    pub(crate) ids: &'a mut dyn IdSource,
    /// The rights of the caller, which limit what a refusal may name.
    pub(crate) grant: &'a Grant,
    pub(crate) check_key: crate::CheckKey,
    pub(crate) proposed_networks: &'a [(ProposalToken, Network)],
}

impl RequestContext<'_> {
    /// Whether a text for the caller may name the service.
    pub(crate) fn may_name(&self, service: &Service) -> bool {
        self.may_name_spec(&service.spec)
    }

    /// The same for a service that may not be stored yet.
    pub(crate) fn may_name_spec(&self, spec: &ServiceSpec) -> bool {
        self.grant.role != UserRole::Deployer || self.grant.owns(&spec.labels)
    }
}

/// What a refusal says instead of a service that it may not name.
pub(crate) const FOREIGN_SERVICE: &str = "a service outside of your stacks";

impl Leader {
    fn isolated<T>(
        &self,
        checks: impl FnOnce() -> Result<T, ControlError>,
    ) -> Result<T, ControlError> {
        let (mut checks, mut result) = (Some(checks), None);
        (self.isolate)(&mut || result = checks.take().map(|checks| checks()))
            .map_err(ControlError::Internal)?;
        result.expect("the checks have run")
    }

    pub(super) fn request(
        &mut self,
        step: &mut Step<'_>,
        token: RequestToken,
        request: WriteRequest,
    ) {
        if !self.leading {
            reply(step, token, Err(ControlError::no_leader()));
            return;
        }
        let mut request = request;
        // A retry gets its original result, even if the request would no longer be allowed.
        if applied_result(step.view, request.id).is_none() {
            if (request.retry_after).is_some_and(|it| step.view.may_have_forgotten(it)) {
                return reply(step, token, Err(ControlError::forgotten()));
            }
            match self.isolated(|| access::admit(step.view, &request.actor, request.write)) {
                Ok(write) => request.write = write,
                Err(error) => return reply(step, token, Err(error)),
            }
        }
        match self.prober_for(step, &request) {
            Some((node, spec)) => self.begin_probe(step, node, spec, token, request),
            None => self.decide_request(step, token, request, 1),
        }
    }

    /// The node that has to find a new floating address free before the request is decided.
    fn prober_for(
        &self,
        step: &mut Step<'_>,
        request: &WriteRequest,
    ) -> Option<(model::NodeId, model::address::AddressSpec)> {
        let Write::Routing(write) = &request.write else {
            return None;
        };
        // A cloud's network answers for any address.
        let spec = match &**write {
            RoutingWrite::AddAddress(spec) if spec.is_on_link() => spec,
            _ => return None,
        };
        if let Some(probe) = self.addresses.probes.awaited_by(request.id) {
            return Some(probe);
        }
        // The address was found free for the original of this retry.
        if (self.requests.waiting.values()).any(|it| it.request == request.id) {
            return None;
        }
        let mut context = RequestContext {
            proposed_networks: &self.requests.networks,
            now: step.now,
            view: step.view,
            ids: step.ids,
            grant: &request.actor.grant,
            check_key: self.check_key,
        };
        let is_valid = self.isolated(|| Ok(decide(&mut context, request.write.clone()).is_ok()));
        is_valid.ok().filter(|is_valid| *is_valid)?;
        Some((self.prober(step.view, spec)?, spec.clone()))
    }

    pub(super) fn decide_request(
        &mut self,
        step: &mut Step<'_>,
        token: RequestToken,
        asked: WriteRequest,
        decisions: u32,
    ) {
        let request = asked.id;
        // A retry of an applied request gets the original result.
        if let Some(written) = applied_result(step.view, request) {
            reply(step, token, Ok(written));
            return;
        }
        let actor = std::sync::Arc::clone(&asked.actor);
        let mut context = RequestContext {
            proposed_networks: &self.requests.networks,
            now: step.now,
            view: step.view,
            ids: step.ids,
            grant: &actor.grant,
            check_key: self.check_key,
        };
        let again = names_no_version(&asked.write).then(|| asked.clone());
        let gives_up_claim = matches!(
            asked.write,
            Write::GiveUpClaim(_)
                | Write::GiveUpUnused { .. }
                | Write::ClaimVolume { replace: true, .. }
        );
        let decided = self.isolated(|| {
            let record = audit::record(&context, &asked);
            let in_flight = self.requests.writers.values().flatten();
            let accepted = actor.risks();
            let planned = decide_guarded(&mut context, (asked.write, &accepted), in_flight);
            Ok((planned.map_err(|Rejected(error)| error)?, record))
        });
        match decided {
            Err(error) => reply(step, token, Err(error)),
            Ok(((mut changes, written, writers), record)) => {
                changes.extend(record);
                let promotes =
                    (changes.iter()).any(|it| matches!(it, Change::PromoteService { .. }));
                let network = changes.iter().find_map(|change| match change {
                    Change::CreateNetwork(network) => Some(Network::clone(network)),
                    _ => None,
                });
                let proposal = Proposal {
                    request: Some(request),
                    at: step.now,
                    changes,
                };
                let proposed = self.propose(step, proposal);
                self.requests
                    .networks
                    .extend(network.map(|it| (proposed, it)));
                if !writers.is_empty() {
                    self.requests.writers.insert(proposed, writers);
                }
                let waiting = Waiting {
                    token,
                    request,
                    written,
                    again,
                    decisions,
                };
                if gives_up_claim || promotes {
                    self.requests.blocking.insert(proposed);
                }
                self.requests.waiting.insert(proposed, waiting);
            }
        }
    }

    pub(super) fn settle_request(
        &mut self,
        step: &mut Step<'_>,
        token: ProposalToken,
        outcome: Result<(), Refusal>,
    ) {
        let Some(waiting) = self.requests.waiting.remove(&token) else {
            return;
        };
        self.requests.blocking.remove(&token);
        self.requests.networks.retain(|it| it.0 != token);
        self.requests.writers.remove(&token);
        match (outcome, waiting.again) {
            (Err(_), Some(request)) if waiting.decisions < MAX_DECISIONS => {
                let decisions = waiting.decisions + 1;
                self.decide_request(step, waiting.token, request, decisions);
            }
            (outcome, _) => {
                // If the same request was in flight twice, return the result of the first.
                let made = || applied_result(step.view, waiting.request).unwrap_or(waiting.written);
                let result = outcome.map(|()| made()).map_err(refused);
                reply(step, waiting.token, result);
            }
        }
    }
}

pub(super) fn reply(
    step: &mut Step<'_>,
    token: RequestToken,
    result: Result<Written, ControlError>,
) {
    step.out.push(Output::Reply { token, result });
}

/// Whether the write carries no version, so that a concurrent change is not a reason to refuse it.
fn names_no_version(write: &Write) -> bool {
    if let Write::Routing(write) = write {
        return !matches!(**write, RoutingWrite::Certificate(_));
    }
    matches!(
        write,
        // The values allocated for it may have been taken meanwhile.
        Write::CreateNetwork(_)
            | Write::CreateService(_)
            | Write::RunOneOff { .. }
            | Write::CreateToken { .. }
            | Write::User(_)
            // The version does not cover the phases, which the leader may advance meanwhile.
            | Write::RotateCa { .. }
            | Write::RemoveToken { .. }
            | Write::RestartTasks(_)
            | Write::ClaimVolume { .. }
            | Write::MoveVolume { .. }
            | Write::CancelMove(_)
            | Write::FailOver { .. }
            | Write::VolumeBackups(_)
            | Write::Rebalance(_)
            | Write::Reboots(_)
    )
}

/// The changes for a request that the leader makes itself, or its refusal.
pub(crate) fn decide_own(
    view: &Store,
    now: Timestamp,
    ids: &mut dyn IdSource,
    write: Write,
) -> Result<Vec<Change>, String> {
    let mut context = RequestContext {
        now,
        view,
        ids,
        grant: &Grant::of(UserRole::Admin),
        check_key: |_| Ok(()),
        proposed_networks: &[],
    };
    match decide(&mut context, write) {
        Ok((changes, _)) => Ok(changes),
        Err(Rejected(error)) => Err(error.to_string()),
    }
}

/// Decides a client's request for a prediction.
pub(crate) fn predict(
    context: &mut RequestContext<'_>,
    write: Write,
    accepted: &[Risk],
) -> Planned {
    let (mut changes, written, _) = decide_guarded(context, (write, accepted), [].iter())?;
    changes.extend(audit::predicted_record(context));
    Ok((changes, written))
}

/// Computes the changes for a request, or rejects it. Does not modify the state.
pub(crate) fn decide(context: &mut RequestContext<'_>, write: Write) -> Planned {
    match write {
        Write::CreateService(spec) => services::create(context, spec),
        Write::UpdateService { id, version, spec } => services::update(context, id, version, spec),
        Write::RollbackService { id, version, to } => services::rollback(context, id, version, to),
        Write::RollbackCode { id, version, to } => {
            services::rollback_code(context, id, version, to)
        }
        Write::PromoteService { id, version } => services::promote(context, id, version),
        Write::RunOneOff { id, asked } => one_off::run(context, &id, &asked),
        Write::RemoveService(id) => services::remove(context, id),
        Write::Stack(write) => stacks::write(context, write),
        Write::RestartTasks(tasks) => tasks::restart(context, tasks),
        Write::Rebalance(services) => tasks::rebalance(context, services),
        Write::Record { .. } => Ok((Vec::new(), Written::Done)),
        Write::CreateSecretOrConfig { kind, spec } => {
            secrets_and_configs::create(context, kind, spec)
        }
        Write::UpdateSecretOrConfig {
            id,
            kind,
            version,
            spec,
        } => secrets_and_configs::update(context, id, kind, version, &spec),
        Write::RemoveSecretOrConfig { id, kind } => secrets_and_configs::remove(context, id, kind),
        Write::Backup(change) => Ok((vec![Change::Backup(change)], Written::Done)),
        Write::CreateNetwork(spec) => networks::create(context, spec),
        Write::RemoveNetwork(id) => networks::remove(context, id),
        Write::UpdateNode { id, version, spec } => nodes::update(context, id, version, spec),
        Write::RemoveNode { id, force } => nodes::remove(context, id, force),
        Write::UpdateCluster {
            version,
            spec,
            rotate_worker_token,
            rotate_manager_token,
        } => cluster::update(
            context,
            version,
            spec,
            rotate_worker_token,
            rotate_manager_token,
        ),
        Write::CreateToken { name, role, labels } => tokens::create(context, name, role, labels),
        Write::User(write) => users::write(context, *write),
        Write::RotateCa {
            version,
            change,
            skip_absent,
        } => crate::rotation::request(context, version, change, skip_absent),
        Write::ClaimVolume {
            volume,
            node,
            mark,
            replace,
        } => claims::create(context.view, volume, &node, mark, replace),
        Write::GiveUpUnused {
            volume,
            node,
            force,
        } => claims::give_up_unused(context.view, volume, &node, force),
        Write::RemoveToken { name } => tokens::remove(context, &name),
        Write::Receivers(change) => notify::write(context, change),
        Write::Reboots(write) => reboots::write(context, write),
        Write::GiveUpClaim(volume) => claims::give_up(context.view, volume),
        Write::MoveVolume {
            volume,
            receiver,
            avoid,
        } => moves::begin(context, &volume, receiver.as_ref(), &avoid),
        Write::FailOver {
            volume,
            to,
            force,
            is_impaired,
        } => failover::begin(context, &volume, &to, force, is_impaired),
        Write::CancelMove(volume) => moves::cancel(context, &volume),
        Write::Routing(write) => routing::write(context, *write),
        Write::VolumeBackups(change) => volume_backups::write(context, change),
    }
}
