//! Tells a client what its request for a backup or a check waits for.

use super::has_work;
use super::places::{Occupants, Places};
use super::starts::{check_obstacle, is_requested, obstacle};
use model::volume::backup::Wait;
use model::{Claim, Intent, Timestamp};
use store::Store;

/// The requests that one answer explains. Clients poll it, and the state is locked meanwhile.
const MAX_WAITS: usize = 1_000;

/// The reasons of the requests that have not begun, as far as they have one.
pub fn waits(view: &Store, now: Timestamp) -> Vec<Wait> {
    let claims = Vec::from_iter(view.claims().map(AsRef::as_ref).filter(|it| has_work(it)));
    let places = Places::of(view, &claims);
    let asked = claims.iter().filter(|claim| {
        let has_check = claim.backups.iter().any(|it| it.checks.is_requested);
        claim.backup_run().is_none() && (is_requested(claim) || has_check)
    });
    let wait = |claim: &&Claim| {
        let (reason, behind) = reason(view, &places, claim, now)?;
        let volume = claim.volume.clone();
        Some(Wait {
            volume,
            reason,
            behind,
        })
    };
    asked.take(MAX_WAITS).filter_map(wait).collect()
}

fn reason(
    view: &Store,
    places: &Places<'_>,
    claim: &Claim,
    now: Timestamp,
) -> Option<(String, Vec<String>)> {
    let is_check = !is_requested(claim);
    let own = match is_check {
        true => check_obstacle(view, claim, now),
        false => obstacle(view, claim),
    };
    if let Some(why) = own {
        return Some((why, Vec::new()));
    }
    if let Some(Occupants { are_own, volumes }) = places.occupants(claim, is_check) {
        let (host, what) = (&claim.host, if is_check { "checks" } else { "backups" });
        let reason = match are_own {
            true => format!("this user's places for {what} on {host} are taken"),
            false => format!("all places for {what} on {host} are taken"),
        };
        return Some((reason, volumes.into_iter().cloned().collect()));
    }
    let task = view.tasks_using(claim).next()?;
    let mut beside = view.claims_held_by(task).into_iter();
    let busy = beside.find(|it| !it.allows(Intent::Backup))?;
    let reason = "another volume of its task is being moved, backed up or checked";
    Some((reason.into(), vec![busy.volume.clone()]))
}
