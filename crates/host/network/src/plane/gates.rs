//! Lets the members of one gate reach each other without waiting.

use super::container::Container;
use super::{Joining, PlaneError};
use crate::nft::gate::GateTable;
use model::TaskId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

/// The addresses of `members` on the networks of `own`. A packet to any other address would leave through the host.
fn neighbours(own: &Joining, members: &[&Joining]) -> BTreeSet<IpAddr> {
    let shared = (members.iter().flat_map(|it| &it.attachments))
        .filter(|other| own.attachments.iter().any(|it| it.network == other.network));
    shared
        .flat_map(|it| &it.addresses)
        .map(|it| it.addr())
        .collect()
}

/// Gives each member of a gate the addresses of the others.
pub(super) async fn follow(
    containers: &BTreeMap<TaskId, Container>,
    gate: &Path,
) -> Result<(), PlaneError> {
    let is_member = |it: &&Container| it.record.joining.gate.as_deref() == Some(gate);
    let members = Vec::from_iter(containers.values().filter(is_member));
    let joinings = Vec::from_iter(members.iter().map(|it| &it.record.joining));
    let mut result = Ok(());
    for member in &members {
        let addresses = neighbours(&member.record.joining, &joinings);
        let write = move || GateTable::open()?.set_members(&addresses);
        let written = member.namespace().run(write).await;
        result = result.and(written.map_err(PlaneError::from).and_then(|it| Ok(it?)));
    }
    result
}

/// Makes packets to a former member wait like any other. Call it before its addresses are given up.
pub(super) async fn leave(remaining: &BTreeMap<TaskId, Container>, former: &Joining) {
    if let Some(gate) = &former.gate
        && let Err(error) = follow(remaining, gate).await
    {
        let (task, error) = (&former.task, &error as &dyn std::error::Error);
        tracing::error!(%task, error, "packets to an exited container's address may bypass its gate");
    }
}
