//! Which volumes of this host must not be deleted, since the cluster has claimed them or they may be the last good copy.

use crate::Swarm;
use crate::swarm::LocalState;
use engine::{ANONYMOUS_LABEL, Engine, Volume, VolumeMark};
use futures_util::future::select_ok;
use manager::Connector;
use model::volume::copies::VolumeCopy;
use std::io;
use std::time::Duration;
use tokio::time::timeout;
use wire::pb::dispatcher::VolumeNames;

/// The timeout for the leader's response: enough for an election, but short enough for cleaning up an isolated host.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The time limit for giving up a claim, which is enough to commit an entry of the Raft log on a slow disk.
const GIVE_UP_LIMIT: Duration = Duration::from_secs(10);

/// What the swarm says about this host's volumes.
pub(crate) enum Claims {
    /// The host is not in a swarm.
    Outside,
    /// No leader responded.
    Unknown,
    /// The leader has answered with the volumes that are `claimed`. `leader` is its address.
    Known {
        claimed: VolumeNames,
        connector: Connector,
        leader: String,
    },
}

impl Claims {
    pub(crate) async fn ask(swarm: &Swarm) -> Claims {
        let info = swarm.info();
        if info.state == LocalState::Inactive {
            return Claims::Outside;
        }
        let membership = swarm.membership().borrow().clone();
        let Some(membership) = membership.filter(|_| !info.managers.is_empty()) else {
            return Claims::Unknown;
        };
        let connector = &membership.connector;
        let calls = info.managers.iter().map(|(_, address)| {
            Box::pin(async move {
                let claimed = connector.claimed_volumes(address).await;
                claimed.map(|claimed| Claims::Known {
                    claimed,
                    connector: connector.clone(),
                    leader: address.clone(),
                })
            })
        });
        match timeout(ANSWER_LIMIT, select_ok(calls)).await {
            Ok(Ok((claims, _))) => claims,
            _ => Claims::Unknown,
        }
    }

    /// Gives up the claim of a volume that a client removes by name, if it has one.
    ///
    /// # Errors
    /// The reason why the volume must stay.
    pub(crate) async fn give_up(
        &self,
        engine: &Engine,
        volume: &str,
        force: bool,
    ) -> Result<(), String> {
        let mark = engine.volume_mark(volume);
        let (claimed, connector, leader) = match self {
            Claims::Known {
                claimed,
                connector,
                leader,
            } => (claimed, connector, leader),
            Claims::Unknown if matches!(mark, Ok(VolumeMark::Marked(_)) | Err(_)) => {
                return Err("volume may be claimed by the swarm, and no manager answers: try again, or leave the swarm first".into());
            }
            Claims::Unknown | Claims::Outside => return Ok(()),
        };
        if !claimed.names.iter().any(|name| name == volume) {
            return match mark {
                Ok(VolumeMark::Marked(mark)) if claimed.marks.contains(&mark) => Err(format!(
                    "volume is claimed by the swarm under another node ID: on a manager, find it with 'starling volume copies {volume}' and run 'starling volume use {volume} COPY', or give it up with 'starling volume release {volume}'"
                )),
                _ => Ok(()),
            };
        }
        let given_up = connector.give_up_unused(leader, volume, force);
        let why = match timeout(GIVE_UP_LIMIT, given_up).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "the leader does not answer: try again".into(),
        };
        Err(format!("volume is claimed by the swarm: {why}"))
    }

    /// Why a prune keeps an unused volume, if it does. Without the leader's response, all named volumes are kept: one that
    /// was claimed while its task ran has no mark yet.
    pub(crate) fn reason_to_keep(&self, engine: &Engine, volume: &Volume) -> Option<&'static str> {
        self.reason_with(volume, &engine.as_copy(volume))
    }

    fn reason_with(
        &self,
        volume: &Volume,
        copy: &io::Result<Option<VolumeCopy>>,
    ) -> Option<&'static str> {
        // A service can mount an anonymous volume by its name, and so claim it.
        let is_anonymous = volume.labels.contains_key(ANONYMOUS_LABEL);
        match self {
            Claims::Known { claimed, .. } if claimed.names.contains(&volume.name) => {
                Some("it is claimed by the swarm")
            }
            _ if matches!(copy, Ok(Some(copy)) if copy.is_retired()) => Some("it is an old copy"),
            Claims::Unknown if !is_anonymous || !matches!(copy, Ok(None)) => {
                Some("it may be claimed, and no manager answers")
            }
            Claims::Known { .. } if !matches!(copy, Ok(None)) => {
                Some("it once had a claim, and may be the last copy of its data")
            }
            Claims::Known { .. } | Claims::Unknown | Claims::Outside => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prune_keeps_an_anonymous_volume_that_has_a_mark() {
        let volume = Volume {
            name: "0123abcd".into(),
            labels: [(ANONYMOUS_LABEL.into(), String::new())].into(),
            options: std::collections::BTreeMap::new(),
            created_at: 0,
            owner: None,
            mountpoint: std::path::PathBuf::new(),
        };
        let is_kept = |copy| Claims::Unknown.reason_with(&volume, &Ok(copy)).is_some();
        assert!(is_kept(Some(VolumeCopy::default())));
        assert!(!is_kept(None));
    }
}
