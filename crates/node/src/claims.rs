//! Which volumes of this host must not be deleted, since the cluster has claimed them.

use crate::Swarm;
use crate::swarm::LocalState;
use engine::{ANONYMOUS_LABEL, Engine, Volume, VolumeMark};
use futures_util::future::select_ok;
use std::time::Duration;
use wire::pb::dispatcher::VolumeNames;

/// The timeout for the leader's response: enough for an election, but short enough for cleaning up an isolated host.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The claims on this host's volumes.
pub(crate) struct Claims {
    engine: Engine,
    /// `None` if no leader responded.
    claimed: Option<VolumeNames>,
}

impl Claims {
    pub(crate) async fn ask(swarm: &Swarm, engine: &Engine) -> Claims {
        Claims {
            engine: engine.clone(),
            claimed: ask_leader(swarm).await,
        }
    }

    /// The reason a volume must not be removed, if any.
    pub(crate) fn objection(&self, volume: &str) -> Option<String> {
        let mark = self.engine.volume_mark(volume);
        let Some(claimed) = &self.claimed else {
            return matches!(mark, Ok(VolumeMark::Marked(_)) | Err(_)).then(|| {
                "volume may be claimed by the swarm, and no manager answers: try again, or leave the swarm first".into()
            });
        };
        let has_mark =
            matches!(mark, Ok(VolumeMark::Marked(mark)) if claimed.marks.contains(&mark));
        (has_mark || claimed.names.iter().any(|name| name == volume)).then(|| {
            format!("volume is claimed by the swarm: run 'starling volume release {volume}' on a manager first")
        })
    }

    /// Without the leader's response, all named volumes are kept: one that was claimed while its task ran has no mark
    /// yet.
    pub(crate) fn allow_pruning(&self, volume: &Volume) -> bool {
        let is_known = self.claimed.is_some() || volume.labels.contains_key(ANONYMOUS_LABEL);
        is_known && self.objection(&volume.name).is_none()
    }
}

async fn ask_leader(swarm: &Swarm) -> Option<VolumeNames> {
    let info = swarm.info();
    if info.state == LocalState::Inactive {
        return Some(VolumeNames::default());
    }
    let membership = swarm.membership().borrow().clone();
    let membership = membership.filter(|_| !info.managers.is_empty())?;
    let addresses = info.managers.iter().map(|(_, address)| address);
    let calls = addresses.map(|to| Box::pin(membership.connector.claimed_volumes(to)));
    let answer = tokio::time::timeout(ANSWER_LIMIT, select_ok(calls)).await;
    let (claimed, _) = answer.ok()?.ok()?;
    Some(claimed)
}
