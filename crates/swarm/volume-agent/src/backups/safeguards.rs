//! What a run does besides storing: it holds the backups that a failover has passed over, and reads a first backup back.

use model::Claim;
use model::volume::backup::{Access, Departure, Owner};
use repository::ErrorKind;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// The most bytes of a first backup that are read back. Buckets charge for them, and the next backup waits.
const READ_BACK_BYTES: u64 = 256 << 20;
/// The longest time for that.
const READ_BACK_TIME: Duration = Duration::from_secs(60);

/// Reads the beginning of a backup as a restore does.
pub(super) async fn read_back(access: &Access, id: &str) -> Result<(), String> {
    let failed = |why: String| format!("the backup was stored, but cannot be restored: {why}");
    let tar = repository::read(access.clone(), id.into()).await;
    let (mut tar, mut sink) = (
        tar.map_err(|it| failed(it.text))?.take(READ_BACK_BYTES),
        tokio::io::sink(),
    );
    match tokio::time::timeout(READ_BACK_TIME, tokio::io::copy(&mut tar, &mut sink)).await {
        Ok(Err(error)) => Err(failed(error.to_string())),
        _ => Ok(()),
    }
}

pub(super) async fn record(access: Access, departure: Departure) -> Result<(), repository::Error> {
    let restore = repository::Restore {
        at: departure.restore.at,
        from: departure.restore.from,
        is_of_swarm: departure.restore.is_of_swarm,
    };
    repository::record_restore(access, departure.newest, restore, departure.resumed).await
}

/// Holds the backups with writes that the claim's last failover has lost. This must precede its next backup, after which
/// they could expire.
pub(super) async fn follow_failover(
    claim: &Claim,
    swarm: &str,
    access: &Access,
) -> Result<(), String> {
    let Some((at, copied)) = claim.unsaved_failover() else {
        return Ok(());
    };
    let owner = Owner {
        swarm: swarm.into(),
        lineage: claim.lineage(),
    };
    let held = async {
        let all = repository::list(access.clone()).await?;
        let all = Vec::from_iter(all.into_iter().map(super::shown));
        let Some(departure) = owner.fail_over(&all, at, copied) else {
            return Ok(());
        };
        repository::pass_over(access.clone(), departure.passed.clone()).await?;
        if let Some(notice) = departure.notice(&claim.volume) {
            tracing::warn!(notice, "a failover has passed over backups");
        }
        record(access.clone(), departure).await
    };
    match held.await {
        Err(error) if error.kind != ErrorKind::NoRepository => Err(error.text),
        _ => Ok(()),
    }
}
