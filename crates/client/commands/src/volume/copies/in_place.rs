//! `volume backup restore --force` of a claimed volume: the same steps as `volume use`, with the backup that its node chooses.

use super::inventory::is_up;
use super::plan::VolumeHost;
use super::switch::{UseArgs, reinstate, restored_name};
use super::{by_swarm, read_copies};
use crate::volume::backup::restore_as_retired;
use api_types::starling::VolumeImported;
use client::{Query, Result};
use console::session::Session;

/// Returns `None` if the volume has no claim on a host that works, so that the backup must be imported. `choice` has the
/// backup's `id` or `at`, if the user has named one.
pub(in crate::volume) async fn restore_in_place(
    session: &mut Session,
    volume: &str,
    choice: Query<'_>,
) -> Result<Option<VolumeImported>> {
    let (inventory, _) = read_copies(session, volume).await?;
    let Some(claim) = inventory.claim().filter(|it| is_up(&it.status)) else {
        return Ok(None);
    };
    let place = VolumeHost {
        node: claim.node_id.clone(),
        host: claim.host.clone(),
    };
    let (args, name) = (UseArgs::of(volume), restored_name(&inventory, "restored"));
    reinstate(session, &args, (&name, None), &place, true).await?;
    let id = restore_as_retired(session, volume, choice, &name, Some(&place.node)).await?;
    let query = [("copy", &*name), ("node", &*place.node), ("backup", &*id)];
    let switched = match by_swarm::switch(session, volume, &query).await? {
        Some(switched) => switched,
        // Under a hold, its services must be stopped already.
        None => reinstate(session, &args, (&name, Some(&id)), &place, false).await?,
    };
    if !switched.retired.is_empty() {
        session.console.line_err(format!(
            "the former data is in {}: see 'starling volume copies {volume}'",
            switched.retired
        ));
    }
    Ok(Some(VolumeImported {
        claimed_on: place.host,
        warnings: switched.warnings,
    }))
}
