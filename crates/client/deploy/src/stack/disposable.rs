//! Disposable stacks. The leader deletes their volumes, so the client only reports that.

use api_types::stack::DisposableVolume;
use client::{Error, Result};
use commands::user::stacks::summaries;
use console::session::Session;
use console::wait::poll;
use std::time::{Duration, Instant};

/// How long to wait for the next deletion. A volume whose copies are in doubt is never deleted.
const DELETION_LIMIT: Duration = Duration::from_secs(120);

/// Those of the stacks that are disposable.
pub(super) async fn among(session: &Session, stacks: &[String]) -> Result<Vec<String>> {
    let found = summaries(session, stacks).await?.into_iter().flatten();
    let own = found.filter(|it| it.disposable && stacks.contains(&it.name));
    Ok(own.map(|it| it.name).collect())
}

/// The volumes that go with these stacks.
pub(super) async fn volumes(session: &Session, stacks: &[String]) -> Result<Vec<DisposableVolume>> {
    if stacks.is_empty() {
        return Ok(Vec::new());
    }
    let found = summaries(session, stacks).await?.into_iter().flatten();
    Ok(found.flat_map(|it| it.volumes).collect())
}

pub(super) fn announce(session: &mut Session, volumes: &[DisposableVolume]) -> Result<()> {
    for volume in volumes {
        let when = match volume.host_is_down {
            true => ", once that host is back",
            false => "",
        };
        let (name, host) = (&volume.name, &volume.host);
        (session.console).line(format!("Removing volume {name} on {host}{when}"))?;
    }
    Ok(())
}

/// Waits until no host that is up has a volume of these removed stacks.
pub(super) async fn wait(session: &mut Session, stacks: &[String]) -> Result<()> {
    if stacks.is_empty() {
        return Ok(());
    }
    let mut progress = (usize::MAX, Instant::now());
    let gone = poll(session, async |session: &mut Session| {
        let mut left = volumes(session, stacks).await?;
        left.retain(|it| it.is_due && !it.host_is_down);
        if left.len() < progress.0 {
            progress = (left.len(), Instant::now());
        }
        match left.first() {
            Some(DisposableVolume { name, host, .. }) if progress.1.elapsed() > DELETION_LIMIT => {
                Err(Error::Failed(format!(
                    "volume {name} is still on {host}: see 'starling volume copies {name}'"
                )))
            }
            first => Ok(first.is_none().then_some(())),
        }
    });
    gone.await?.ok_or(Error::Detached)
}
