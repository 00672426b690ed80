//! Finds backups that stay on their volume's own host.
//!
//! If the destination is a directory that is not shared, backups on other hosts fail, because they do not find the file
//! with its salt. The manager that set the destination has written that file itself, so its backups succeed. Managers
//! therefore look at the type of the directory's file system.

use crate::Swarm;
use model::NodeId;
use model::doctor::Problem;
use nix::sys::statfs::statfs;
use std::time::Duration;
use store::Store;
use tokio::sync::Mutex;

/// The name of the doctor's check. The leader keeps one problem for each check.
const CHECK: &str = "backup target";
/// The file systems that only one host can mount: ext4, XFS, Btrfs, ZFS, F2FS, bcachefs, FAT, exFAT, overlayfs, tmpfs.
const LOCAL: [u32; 10] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0xca45_1a4e,
    0x4d44,
    0x2011_bab0,
    0x794c_7630,
    0x0102_1994,
];
/// How long `statfs` may take. A file system that takes longer is waiting for a server, and so does not count as local.
const PATIENCE: Duration = Duration::from_secs(1);

/// The problem of a manager that backs up its volumes to one of its own disks, in a swarm with other nodes.
pub(crate) async fn problem(swarm: &Swarm, node: Option<&NodeId>) -> Option<Problem> {
    let (manager, node) = (swarm.manager()?, node?);
    let directory = manager.local(|view| directory_used_by(view, node))?;
    let text = format!(
        "{directory} is on a disk of this host, so the backups of its volumes are lost with it"
    );
    let remedy = "run 'starling backup set' with a bucket, or with a share that every host mounts from elsewhere";
    (is_local(directory).await).then(|| Problem::warning(CHECK, text, remedy))
}

/// Returns the destination if it is a directory, and a volume on `node` has been backed up there. A swarm with a single
/// node is exempt, since it is not expected to survive the loss of its host.
fn directory_used_by(view: &Store, node: &NodeId) -> Option<String> {
    let location = &view
        .cluster()?
        .volume_backups
        .active_destination()?
        .location;
    let own = view.claims().filter(|it| it.node == *node);
    let mut backups = own.filter_map(|it| it.backups.as_ref());
    let is_used = backups.any(|it| it.last_good.is_some());
    (is_used && location.s3.is_none() && view.nodes().len() > 1)
        .then(|| location.destination.clone())
}

async fn is_local(directory: String) -> bool {
    // Only one call runs at a time, so that a share that does not answer blocks only one thread.
    static ASKING: Mutex<()> = Mutex::const_new(());
    let ask = async {
        let turn = ASKING.lock().await;
        let kind = isolation::plain::spawn_blocking(move || {
            let _turn = turn;
            statfs(directory.as_str()).map(|it| it.filesystem_type().0 as u32)
        });
        kind.await
    };
    let kind = tokio::time::timeout(PATIENCE, ask).await;
    matches!(kind, Ok(Ok(Ok(kind))) if LOCAL.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_known_file_system_counts_as_a_disk_of_this_host() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display();
        assert!(is_local(path.to_string()).await);
        assert!(!is_local(format!("{path}/missing")).await);
        assert!(!is_local("/proc".into()).await);
    }
}
