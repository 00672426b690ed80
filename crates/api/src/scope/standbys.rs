//! Standbys, as a deployer sees them. A group may have volumes of other stacks, and a reason may name their services or
//! a path of the host.

use model::control::Found;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Keeps what concerns the claims in `found`, which are the deployer's.
pub(super) fn confine(found: &mut Found) {
    let own = BTreeSet::from_iter(found.claims.iter().map(|it| it.volume.clone()));
    for claim in found.claims.iter_mut().filter(|it| it.standbys.is_some()) {
        let standbys = Arc::make_mut(claim).standbys.get_or_insert_default();
        standbys.volumes.retain(|it| own.contains(it));
        if let Some(failover) = &mut standbys.failover {
            hide(&mut failover.error);
        }
    }
    for status in &mut found.standbys {
        status.volumes.retain(|it| own.contains(it));
        hide(&mut status.shortage);
        hide(&mut status.obstacle);
        hide(&mut status.wait_reason);
        for copy in &mut status.copies {
            hide(&mut copy.error);
        }
    }
    found.standbys.retain(|it| !it.volumes.is_empty());
}

fn hide(reason: &mut String) {
    if !reason.is_empty() {
        *reason = "ask an admin for the reason".into();
    }
}
