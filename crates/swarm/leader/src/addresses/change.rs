//! The changes that move an address, with the run of its job.

use model::address::FloatingAddress;
use model::routing::RoutingChange;
use model::service::RevisionCause;
use model::{Change, Feature, NodeId, ServiceSpec, Timestamp};
use std::sync::Arc;
use store::Store;

/// The prefix of an address's reason while its holder does not serve it. The cause follows, up to a semicolon.
const NOT_ACTIVE: &str = "NOT ACTIVE: ";

/// The changes that give `address` to the node `to`, and start a run of its job there. A job that cannot run is named in
/// the reason. If `to` is the holder already, only the reason changes. The address may be a new one.
pub fn moved(
    view: &Store,
    address: &FloatingAddress,
    to: Option<NodeId>,
    reason: &str,
    now: Timestamp,
) -> Vec<Change> {
    let has_job = !address.spec.on_move.is_empty() && to != address.holder;
    let run = to.as_ref().filter(|_| has_job);
    match run.map(|to| run_job(view, address, to)).transpose() {
        Ok(run) => [put(view, address, to, reason, now)]
            .into_iter()
            .chain(run.flatten())
            .collect(),
        Err(why) => vec![put(view, address, to, &not_run(address, reason, why), now)],
    }
}

/// As [`moved`], after the run of the job was refused.
pub(super) fn moved_without_job(
    view: &Store,
    address: &FloatingAddress,
    to: NodeId,
    reason: &str,
    now: Timestamp,
) -> Vec<Change> {
    let reason = match address.spec.on_move.is_empty() || view.has(Feature::AddressChecks) {
        true => reason.to_owned(),
        false => not_run(address, reason, "its update was refused"),
    };
    vec![put(view, address, Some(to), &reason, now)]
}

/// The change that writes the holder's `flaw` into the reason of an address that does not move, or removes an earlier
/// flaw. Returns `None` if the address is up to date.
pub(super) fn shown(
    view: &Store,
    old: &FloatingAddress,
    flaw: Option<&str>,
) -> Option<Vec<Change>> {
    let reason = model::reason::released::address_reason(&old.reason);
    let address = FloatingAddress {
        reason: match flaw {
            Some(flaw) => format!("{NOT_ACTIVE}the node {flaw}; {reason}"),
            None => reason.to_owned(),
        },
        is_unserved: flaw.is_some() && view.has(Feature::AddressChecks),
        ..old.clone()
    };
    let (is_new, expected) = (address != *old, Some(old.generation));
    let put = RoutingChange::PutAddress { expected, address };
    is_new.then(|| vec![Change::Routing(Box::new(put))])
}

fn not_run(address: &FloatingAddress, reason: &str, why: &str) -> String {
    let job = &address.spec.on_move;
    format!("{reason}; the job {job} was not run, because {why}")
}

fn put(
    view: &Store,
    old: &FloatingAddress,
    to: Option<NodeId>,
    reason: &str,
    now: Timestamp,
) -> Change {
    let mut address = old.clone();
    reason.clone_into(&mut address.reason);
    if to != old.holder {
        address.former_holders = super::assignment::former_holders(view, old, to.as_ref());
        (address.holder, address.moved_at) = (to, now);
        address.generation += 1;
        address.is_unserved = false;
    }
    let is_same = |it: &FloatingAddress| it.spec.address.addr() == old.spec.address.addr();
    let exists = super::all(view).iter().any(is_same);
    let expected = exists.then_some(old.generation);
    Change::Routing(Box::new(RoutingChange::PutAddress { expected, address }))
}

/// The update that starts a run of the address's job on `holder` only, or why there can be no run. Returns `Ok(None)`
/// if no manager of 0.4.0 remains, because the store then starts the run itself.
fn run_job(
    view: &Store,
    address: &FloatingAddress,
    holder: &NodeId,
) -> Result<Option<Change>, &'static str> {
    let job = view.service_by_name(&address.spec.on_move);
    let job = job.ok_or("it does not exist")?;
    if !job.spec.mode.is_job() {
        return Err("the service of that name is not a job");
    }
    if job.spec.stopped.is_some() {
        return Err("it is stopped");
    }
    // An update would end the freeze, which only an operator may do.
    if view.is_frozen(&job.id) {
        return Err("it is frozen since the restore");
    }
    if view.has(Feature::AddressChecks) {
        return Ok(None);
    }
    let mut task = address.job_on(&job.spec.task, view.node(holder).map(AsRef::as_ref));
    // A job with a schedule starts a run only for a forced update.
    task.force_update = task.force_update.saturating_add(1);
    Ok(Some(Change::UpdateService {
        id: job.id.clone(),
        if_version: job.meta.version,
        spec: Arc::new(ServiceSpec {
            task: Arc::new(task),
            ..ServiceSpec::clone(&job.spec)
        }),
        cause: RevisionCause::Update,
        status: None,
    }))
}
