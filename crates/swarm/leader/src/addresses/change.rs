//! The changes that move an address, with the run of its job.

use model::address::FloatingAddress;
use model::routing::RoutingChange;
use model::{Change, NodeId, Timestamp};
use store::Store;

/// The prefix of an address's reason while its holder does not serve it. The cause follows, up to a semicolon.
const NOT_ACTIVE: &str = "NOT ACTIVE: ";

/// The changes that give `address` to the node `to`, where the store starts a run of its job. A job that cannot run is named in
/// the reason. If `to` is the holder already, only the reason changes. The address may be a new one.
pub fn moved(
    view: &Store,
    address: &FloatingAddress,
    to: Option<NodeId>,
    reason: &str,
    now: Timestamp,
) -> Vec<Change> {
    let has_job = !address.spec.on_move.is_empty() && to.is_some() && to != address.holder;
    let job = &address.spec.on_move;
    let reason = match job_obstacle(view, job).filter(|_| has_job) {
        Some(why) => format!("{reason}; the job {job} was not run, because {why}"),
        None => reason.to_owned(),
    };
    vec![put(view, address, to, &reason, now)]
}

/// The change that writes the holder's `flaw` into the reason of an address that does not move, or removes an earlier
/// flaw. Returns `None` if the address is up to date.
pub(super) fn shown(old: &FloatingAddress, flaw: Option<&str>) -> Option<Vec<Change>> {
    let reason = model::reason::released::address_reason(&old.reason);
    let address = FloatingAddress {
        reason: match flaw {
            Some(flaw) => format!("{NOT_ACTIVE}the node {flaw}; {reason}"),
            None => reason.to_owned(),
        },
        is_unserved: flaw.is_some(),
        ..old.clone()
    };
    let (is_new, expected) = (address != *old, Some(old.generation));
    let put = RoutingChange::PutAddress { expected, address };
    is_new.then(|| vec![Change::Routing(Box::new(put))])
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
        address.former_holders = super::assignment::former_holders(old, to.as_ref());
        (address.holder, address.moved_at) = (to, now);
        address.generation += 1;
        address.is_unserved = false;
    }
    let is_same = |it: &FloatingAddress| it.spec.address.addr() == old.spec.address.addr();
    let exists = super::all(view).iter().any(is_same);
    let expected = exists.then_some(old.generation);
    Change::Routing(Box::new(RoutingChange::PutAddress { expected, address }))
}

/// Why the job with this name cannot run, if so.
fn job_obstacle(view: &Store, name: &str) -> Option<&'static str> {
    let Some(job) = view.service_by_name(name) else {
        return Some("it does not exist");
    };
    if !job.spec.mode.is_job() {
        return Some("the service of that name is not a job");
    }
    if job.spec.stopped.is_some() {
        return Some("it is stopped");
    }
    view.is_frozen(&job.id)
        .then_some("it is frozen since the restore")
}
