//! The changes that move an address, with the run of its job.

use model::address::FloatingAddress;
use model::constraint::Constraint;
use model::routing::RoutingChange;
use model::service::RevisionCause;
use model::{Change, NodeId, ServiceSpec, Timestamp};
use std::sync::Arc;
use store::Store;

/// The variable that tells the job the address, without its prefix length.
const ADDRESS_VARIABLE: &str = "STARLING_ADDRESS";
/// The variable that tells the job the new holder's host name.
const NODE_VARIABLE: &str = "STARLING_NODE";
/// The key of the constraint that keeps the job on the holder.
const NODE_ID: &str = "node.id";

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
            .chain(run)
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
    let reason = match address.spec.on_move.is_empty() {
        true => reason.to_owned(),
        false => not_run(address, reason, "its update was refused"),
    };
    vec![put(view, address, Some(to), &reason, now)]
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
        (address.holder, address.moved_at) = (to, now);
        address.generation += 1;
    }
    let is_same = |it: &FloatingAddress| it.spec.address.addr() == old.spec.address.addr();
    let exists = super::all(view).iter().any(is_same);
    let expected = exists.then_some(old.generation);
    Change::Routing(Box::new(RoutingChange::PutAddress { expected, address }))
}

/// The update that starts a run of the address's job on `holder` only, or why there can be none.
fn run_job(
    view: &Store,
    address: &FloatingAddress,
    holder: &NodeId,
) -> Result<Change, &'static str> {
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
    let mut spec = ServiceSpec::clone(&job.spec);
    let task = Arc::make_mut(&mut spec.task);
    // Only this starts a run of a job with a schedule.
    task.force_update = task.force_update.saturating_add(1);
    let constraints = &mut task.placement.get_or_insert_default().constraints;
    constraints.retain(|text| !names_a_node(text));
    constraints.push(format!("{NODE_ID}=={holder}"));
    let name = view
        .node(holder)
        .map_or(holder.as_str(), |it| it.hostname());
    let ip = address.spec.address.addr().to_string();
    for (variable, value) in [(ADDRESS_VARIABLE, ip.as_str()), (NODE_VARIABLE, name)] {
        let env = &mut task.container.env;
        env.retain(|line| line.split('=').next() != Some(variable));
        env.push(format!("{variable}={value}"));
    }
    Ok(Change::UpdateService {
        id: job.id.clone(),
        if_version: job.meta.version,
        spec: Arc::new(spec),
        cause: RevisionCause::Update,
        status: None,
    })
}

fn names_a_node(constraint: &str) -> bool {
    Constraint::parse(constraint)
        .is_ok_and(|it| it.key().eq_ignore_ascii_case(NODE_ID) && it.wanted().is_some())
}
