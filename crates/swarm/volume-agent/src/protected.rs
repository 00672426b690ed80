//! `<data root>/protected-volumes`: where the swarm's protected volumes were when this node last heard of them. With it, the
//! host guards them against its own clients, also while no manager answers.

use crate::volume_link::{VolumeLink, changed};
use model::NodeId;
use model::volume::orders::ProtectedVolume;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) const NAME: &str = "protected-volumes";
/// The pause before the list is written again after a failure, as on a full disk.
const WRITE_AGAIN: Duration = Duration::from_secs(5);

/// Where a protected volume is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLocation {
    /// The name of its host, unless that is this one.
    pub elsewhere: Option<String>,
    /// The service that has claimed it.
    pub service: String,
}

/// The protected volumes by name. Blocks.
///
/// # Errors
/// When the file exists, but cannot be read.
pub fn protected_volumes(data_root: &Path) -> io::Result<BTreeMap<String, VolumeLocation>> {
    match std::fs::read(data_root.join(NAME)) {
        Ok(content) => Ok(serde_json::from_slice(&content)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

fn store(data_root: &Path, own: &NodeId, list: &[ProtectedVolume]) -> io::Result<()> {
    let places = BTreeMap::from_iter(list.iter().map(|it| {
        let elsewhere = (it.node != *own).then(|| it.host.clone());
        let service = it.service.clone();
        (&it.name, VolumeLocation { elsewhere, service })
    }));
    disk::replace(&data_root.join(NAME), disk::PRIVATE).write(serde_json::to_vec(&places)?)
}

/// Keeps the file up to date. Never returns.
pub async fn follow_protected_volumes(link: VolumeLink, own: NodeId, data_root: PathBuf) {
    let (mut orders, mut stored) = (link.orders(), None);
    loop {
        let is_stored = |it: &model::volume::orders::Orders| {
            it.index == 0 || stored == Some(it.protected_version)
        };
        changed(&mut orders, is_stored).await;
        let (version, list) = {
            let orders = orders.borrow();
            (orders.protected_version, orders.protected.clone())
        };
        let (data_root, own) = (data_root.clone(), own.clone());
        match isolation::plain::blocking(move || store(&data_root, &own, &list)).await {
            Ok(()) => stored = Some(version),
            Err(error) => {
                tracing::debug!(%error, "cannot store the list of protected volumes");
                tokio::time::sleep(WRITE_AGAIN).await;
            }
        }
    }
}
