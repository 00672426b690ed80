//! Which volumes of this host must not be deleted, since the cluster has claimed them.

use engine::{Engine, VolumeMark};
use futures_util::future::select_ok;
use manager::Swarm;
use manager::swarm::LocalState;
use std::time::Duration;

/// For the leader's answer: enough for an election, and short enough for somebody who cleans up a host that is cut off.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// What this host knows of the claims on it.
pub(crate) enum Claims {
    /// The leader has named these volumes.
    Known(Vec<String>),
    /// No leader answers: each volume that was ever claimed may still be.
    Unknown(Engine),
}

impl Claims {
    pub(crate) async fn ask(swarm: &Swarm, engine: &Engine) -> Claims {
        let info = swarm.info();
        if info.state == LocalState::Inactive {
            return Claims::Known(Vec::new());
        }
        let membership = swarm.membership().borrow().clone();
        if let Some(membership) = membership.filter(|_| !info.managers.is_empty()) {
            let addresses = info.managers.iter().map(|(_, address)| address);
            let calls = addresses.map(|to| Box::pin(membership.connector.claimed_volumes(to)));
            let answer = tokio::time::timeout(ANSWER_LIMIT, select_ok(calls)).await;
            if let Ok(Ok((names, _))) = answer {
                return Claims::Known(names);
            }
        }
        Claims::Unknown(engine.clone())
    }

    /// Why a volume has to stay.
    pub(crate) fn objection(&self, volume: &str) -> Option<String> {
        match self {
            Claims::Known(names) => names.iter().any(|name| name == volume).then(|| {
                format!("volume is claimed by the swarm: run 'starling volume release {volume}' on a manager first")
            }),
            Claims::Unknown(engine) => match engine.volume_mark(volume) {
                Ok(VolumeMark::Missing | VolumeMark::Unmarked) => None,
                Ok(VolumeMark::Marked(_)) | Err(_) => Some(
                    "volume may be claimed by the swarm, and no manager answers: try again, or leave the swarm first".into(),
                ),
            },
        }
    }
}
