//! The failover of `volume use`, and the standbys in `volume ls`.

use super::moves::claims;
use api_types::IdResponse;
use api_types::standby::{StandbyMember, VolumeFailover};
use api_types::starling::VolumeClaim;
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::{Session, object};
use console::wait::poll;
use notation::reason::Code;
use notation::units::format_duration;

/// Ages are shown in steps of this many nanoseconds, because standbys report only every few seconds.
const AGE_STEP: i64 = 1_000_000_000;
/// The most volumes that one note names. A swarm may have thousands.
const MAX_NAMES: usize = 10;

pub(super) async fn fail_over(
    session: &mut Session,
    volume: &str,
    node: &str,
    force: bool,
) -> Result<()> {
    let failed = |why: &str| Error::Failed(format!("cannot fail over {volume}: {why}"));
    let path = object("/swarm/claims", volume, "/failover")?;
    let mut query = vec![("node", node)];
    query.extend(force.then_some(("force", "1")));
    let begun: IdResponse = match session.client.post_json(&path, &query, None::<&()>).await {
        Err(Error::Api {
            code: Some(Code::FailedPrecondition),
            message,
            ..
        }) => {
            return Err(failed(&message));
        }
        begun => begun?,
    };
    let (mut lines, mut aside) = (ProgressLines::default(), session.console.aside(false));
    let end = poll(session, async |session: &mut Session| {
        let mut group = claims(session).await?;
        let own = group.iter().find(|claim| claim.volume == *volume);
        let why = match own.map(|claim| (claim, failover(claim))) {
            None => "it has been given up".into(),
            Some((claim, None)) => format!("it has got a new claim, on {}", claim.host),
            Some((_, Some(it))) => format!("another failover, to {}, has taken its place", it.to),
        };
        group.retain(|claim| failover(claim).is_some_and(|it| it.id == begun.id));
        let Some(current) = group.first().and_then(failover) else {
            return Err(failed(&format!("{why}: see 'starling volume ls'")));
        };
        match current.phase.as_str() {
            "done" => {
                if let Some(warning) = group.first().and_then(|claim| unfenced(claim, current)) {
                    session.console.line_err(warning);
                }
                Ok(Some(outcome(&group, current)))
            }
            "failed" => Err(failed(&current.error)),
            _ => {
                let text = format!(
                    "waiting for {}, and for any lease of {} to expire",
                    current.to, current.from
                );
                lines.set(&mut aside, volume, &text)?;
                Ok(None)
            }
        }
    });
    let Some(text) = end.await? else {
        session.console.line_err("The failover continues in the background.\nUse `starling volume ls` to check progress.");
        return Err(Error::Detached);
    };
    session.console.line(text)
}

fn failover(claim: &VolumeClaim) -> Option<&VolumeFailover> {
    claim.standbys.as_ref()?.failover.as_ref()
}

/// The warning about a former primary that no lease stops.
fn unfenced(claim: &VolumeClaim, failover: &VolumeFailover) -> Option<String> {
    let from = &failover.from;
    (!claim.standbys.as_ref()?.automatic && failover.age != Some(0)).then(|| {
        format!("Warning: if {from} still runs the service, it accepts writes until it learns of this failover")
    })
}

/// The last lines about a failover that is done.
fn outcome(group: &[VolumeClaim], failover: &VolumeFailover) -> String {
    let volumes = Vec::from_iter(group.iter().map(|claim| claim.volume.as_str())).join(", ");
    let first = group.first().map_or("VOLUME", |claim| &claim.volume);
    let (from, to, age) = (
        &failover.from,
        &failover.to,
        age(failover.age.unwrap_or_default()),
    );
    let is_sync = |claim: &VolumeClaim| {
        claim
            .standbys
            .as_ref()
            .is_some_and(|it| !it.sync.is_empty())
    };
    if failover.age == Some(0) && group.iter().all(is_sync) {
        return format!("failed over {volumes} from {from} to {to}, with all commits");
    }
    format!(
        "failed over {volumes} from {from} to {to}; the copy was {age} old\n\
         the old copy, with any later writes, is kept on {from}: see 'starling volume copies {first}'"
    )
}

/// Formats the age of a copy. It is rounded up, so that no copy looks younger than it is.
fn age(nanos: i64) -> String {
    format_duration(nanos.saturating_add(AGE_STEP - 1) / AGE_STEP * AGE_STEP)
}

fn member(standby: &StandbyMember, is_sync: bool) -> String {
    let copy = match standby.in_step {
        true => "in step".into(),
        false => standby.age.map_or("no copy yet".into(), age),
    };
    let trouble = match () {
        () if !standby.reachable => " (unreachable)",
        () if standby.overdue => " (overdue)",
        () if !standby.error.is_empty() => " (failing)",
        () if is_sync && !standby.in_step => " (catching up)",
        () => "",
    };
    format!("{copy} on {}{trouble}", standby.host)
}

/// A claim's standbys for a table.
pub(super) fn summary(claim: &VolumeClaim) -> String {
    let mut parts = Vec::new();
    if let Some(standbys) = &claim.standbys {
        parts.extend(
            standbys
                .members
                .iter()
                .map(|one| member(one, !standbys.sync.is_empty())),
        );
        let missing = (standbys.copies as usize).saturating_sub(standbys.members.len());
        parts.extend((missing > 0).then(|| format!("{missing} missing")));
    }
    match failover(claim) {
        Some(it) if it.phase == "waiting" => parts.push(format!("failing over to {}", it.to)),
        // A failure no longer matters once the primary is back.
        Some(failed) if failed.phase == "failed" && claim.status != "ready" => {
            parts.push(format!(
                "failover to {} failed: {}",
                failed.to, failed.error
            ));
        }
        _ => {}
    }
    match parts.is_empty() {
        true => "none".into(),
        false => parts.join(", "),
    }
}

/// Whether a node keeps a standby copy of the volume.
pub(super) fn has_member(claim: &VolumeClaim) -> bool {
    claim
        .standbys
        .as_ref()
        .is_some_and(|it| !it.members.is_empty())
}

/// The note about the volumes that have no standby, no backup and no schedule for one.
pub(super) fn unprotected(claims: &[VolumeClaim]) -> Option<String> {
    let bare = claims
        .iter()
        .filter(|it| it.unprotected)
        .map(|it| it.volume.as_str());
    let names = notation::text::listed(bare, MAX_NAMES);
    (!names.is_empty())
        .then(|| format!("Note: volumes that get neither backups nor a standby: {names}"))
}
