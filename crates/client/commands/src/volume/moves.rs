//! `volume move`, and the moves of `node drain --move-volumes`.

use super::claims::WITH_CLAIMS;
use api_types::starling::{MoveBegun, VolumeClaim, VolumeMove};
use api_types::volume::VolumeList;
use clap::Args;
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::{Session, object};
use console::wait::poll;
use notation::reason::Code;
use notation::units::{format_duration, human_size};
use std::collections::{BTreeMap, BTreeSet};

const SIZE_DIGITS: usize = 3;
/// A pause is shown in steps of this many nanoseconds, because its start and end are only known to a few milliseconds.
const PAUSE_STEP: i64 = 10_000_000;

/// Flags of `volume move`.
#[derive(Debug, Clone, Default, Args)]
pub struct MoveArgs {
    /// Name of a claimed volume
    #[arg(value_name = "VOLUME")]
    pub name: String,
    /// Name or ID of the node that gets it
    #[arg(value_name = "NODE", required_unless_present = "cancel", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub node: Option<String>,
    /// Exit immediately instead of waiting for the move
    #[arg(short, long)]
    pub detach: bool,
    /// Cancel the volume's move; its tasks run where they were
    #[arg(long, conflicts_with_all = ["node", "detach"])]
    pub cancel: bool,
}

/// A move that has not succeeded.
struct Failure {
    text: String,
    /// The ID of the node that failed to receive the volume, if a move to another node may succeed. Empty otherwise.
    avoid: String,
}

fn path(volume: &str) -> Result<String> {
    object("/swarm/claims", volume, "/move")
}

async fn begin(session: &mut Session, volume: &str, query: &[(&str, &str)]) -> Result<String> {
    let path = path(volume)?;
    let begun: MoveBegun = session.client.post_json(&path, query, None::<&()>).await?;
    for warning in begun.warnings {
        session.console.line_err(warning);
    }
    Ok(begun.id)
}

pub(crate) async fn run(session: &mut Session, args: &MoveArgs) -> Result<()> {
    let Some(node) = &args.node else {
        session.client.delete(&path(&args.name)?, &[]).await?;
        return session.console.line(&args.name);
    };
    let id = match begin(session, &args.name, &[("node", node)]).await {
        Err(Error::Api {
            code: Some(Code::FailedPrecondition),
            message,
            ..
        }) => {
            let volume = &args.name;
            return Err(Error::Failed(format!(
                "cannot move {volume} to {node}: {message}"
            )));
        }
        begun => begun?,
    };
    if args.detach {
        return session.console.line(&args.name);
    }
    let failures = wait(session, BTreeMap::from([(args.name.clone(), id)])).await?;
    match failures.into_values().next() {
        Some(failure) => Err(Error::Failed(failure.text)),
        None => Ok(()),
    }
}

/// Moves all claimed volumes off the nodes with these IDs. Fails with the names of those that stay.
pub(crate) async fn empty(session: &mut Session, nodes: &[String]) -> Result<()> {
    let mut failures = BTreeMap::new();
    // The receivers that have failed to take each volume.
    let mut tried: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    // The claims are read again after each batch of moves, because tasks may claim more volumes on these nodes meanwhile.
    loop {
        let all = poll(session, async |session: &mut Session| {
            claims(session).await.map(Some)
        });
        let mut left = all.await?.ok_or(Error::Detached)?;
        left.retain(|claim| {
            nodes.contains(&claim.node_id) && !failures.contains_key(&claim.volume)
        });
        if left.is_empty() {
            break;
        }
        let mut moves = BTreeMap::new();
        for VolumeClaim { volume, .. } in left {
            let avoid = nodes.iter().chain(tried.get(&volume).into_iter().flatten());
            let avoid = Vec::from_iter(avoid.map(|id| ("avoid", id.as_str())));
            match begin(session, &volume, &avoid).await {
                Ok(id) => drop(moves.insert(volume, id)),
                Err(Error::Api { message, .. }) => {
                    let failure = format!("cannot move {volume}: {message}");
                    failures.insert(volume, failure);
                }
                Err(error) => return Err(error),
            }
        }
        for (volume, Failure { text, avoid }) in wait(session, moves).await? {
            match !avoid.is_empty() && tried.entry(volume.clone()).or_default().insert(avoid) {
                true => session
                    .console
                    .line_err(format!("{text}; trying another node")),
                false => drop(failures.insert(volume, text)),
            }
        }
        // A volume that was refused may have moved with another one.
        if let Ok(all) = claims(session).await {
            let stays = |claim: &&VolumeClaim| nodes.contains(&claim.node_id);
            let staying: BTreeSet<_> = all.iter().filter(stays).map(|it| &it.volume).collect();
            failures.retain(|volume, _| staying.contains(volume));
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "{}\nno node was drained; without --move-volumes, the tasks of these volumes stop and wait",
        Vec::from_iter(failures.into_values()).join("\n")
    )))
}

pub(super) async fn claims(session: &Session) -> Result<Vec<VolumeClaim>> {
    let answer: VolumeList = session.client.get("/volumes", &[WITH_CLAIMS]).await?;
    let unavailable = || Error::Api {
        status: 503,
        code: None,
        message: "the volume claims are not available: the swarm has no leader".into(),
    };
    answer
        .starling
        .map(|ours| ours.claims)
        .ok_or_else(unavailable)
}

/// Waits for moves, given as IDs by volume, and prints those that succeed. Returns the failures by volume.
async fn wait(
    session: &mut Session,
    mut moves: BTreeMap<String, String>,
) -> Result<BTreeMap<String, Failure>> {
    let (mut lines, mut aside) = (ProgressLines::default(), session.console.aside(false));
    let mut ended = BTreeMap::new();
    let end = poll(session, async |session: &mut Session| {
        let claims = claims(session).await?;
        for claim in &claims {
            let is_ours =
                |it: &&VolumeMove| moves.values().any(|id| *id == it.id || *id == it.undoes);
            let Some(moved) = claim.moved.as_ref().filter(is_ours) else {
                continue;
            };
            moves.insert(claim.volume.clone(), moved.id.clone());
            lines.set(&mut aside, &claim.volume, &phase(moved))?;
            ended.extend(outcome(&claim.volume, moved).map(|end| (claim.volume.clone(), end)));
        }
        for (volume, id) in &moves {
            let claim = claims.iter().find(|claim| claim.volume == *volume);
            if claim
                .and_then(|it| it.moved.as_ref())
                .is_none_or(|it| it.id != *id)
            {
                let text = format!(
                    "volume {volume} has been given up or moved again: see 'starling volume ls'"
                );
                let avoid = String::new();
                ended
                    .entry(volume.clone())
                    .or_insert(Err(Failure { text, avoid }));
            }
        }
        Ok((ended.len() == moves.len()).then_some(()))
    });
    if end.await?.is_none() {
        session.console.line_err(
            "Moving continues in the background.\nUse `starling volume ls` to check progress, or `starling volume move --cancel VOLUME`.",
        );
        return Err(Error::Detached);
    }
    let mut failures = BTreeMap::new();
    for (volume, outcome) in ended {
        match outcome {
            Ok(line) => session.console.line(line)?,
            Err(failure) => drop(failures.insert(volume, failure)),
        }
    }
    Ok(failures)
}

/// The last line about a move that has ended.
fn outcome(volume: &str, ended: &VolumeMove) -> Option<std::result::Result<String, Failure>> {
    let VolumeMove {
        from, to, error, ..
    } = ended;
    let moved = format!("moved {volume} from {from} to {to}");
    let undone = format!("cannot move {volume} to {from}: {}", ended.undone_because);
    Some(match ended.phase.as_str() {
        "done" if !ended.undoes.is_empty() => Err(Failure {
            text: format!("{undone}; it is back on {to}"),
            avoid: ended.avoid.clone(),
        }),
        "failed" if !ended.undoes.is_empty() => Err(Failure {
            text: format!(
                "{undone}; it stays there until you move it, because the move back to {to} has failed: {error}"
            ),
            avoid: String::new(),
        }),
        "failed" => Err(Failure {
            text: format!("cannot move {volume} to {to}: {error}"),
            avoid: ended.avoid.clone(),
        }),
        "done" if !error.is_empty() => {
            Ok(format!("{moved}, but {error}: see 'starling service ps'"))
        }
        "done" if ended.pause == 0 => Ok(moved),
        "done" => {
            let pause = format_duration((ended.pause / PAUSE_STEP).max(1) * PAUSE_STEP);
            Ok(format!("{moved}; its tasks were paused for {pause}"))
        }
        _ => return None,
    })
}

/// The end of a line of progress. A `total` of 0 is unknown.
pub(super) fn bytes_of(bytes: u64, total: u64) -> String {
    let size = |bytes: u64| human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS);
    match (bytes, total) {
        (0, 0) => String::new(),
        (bytes, 0) => format!(", {}", size(bytes)),
        (bytes, total) => format!(", {} of {}", size(bytes), size(total)),
    }
}

fn phase(moved: &VolumeMove) -> String {
    let bytes = bytes_of(moved.bytes, moved.total);
    match moved.phase.as_str() {
        _ if !moved.undoes.is_empty() && moved.phase != "done" => format!("moving back{bytes}"),
        "waiting" => "waiting for other moves, or for a backup of it".into(),
        "copying" => format!("copying{bytes}"),
        "stopping" => "stopping its tasks".into(),
        "finishing" => format!("copying changes and verifying{bytes}"),
        "starting" => "starting its tasks".into(),
        other => other.into(),
    }
}

/// A claim's move for a table, unless it has succeeded.
pub(crate) fn summary(claim: &VolumeClaim) -> Option<String> {
    let moved = claim.moved.as_ref().filter(|it| it.phase != "done")?;
    Some(match moved.phase.as_str() {
        "failed" => format!("move to {} failed: {}", moved.to, moved.error),
        _ => format!("moving to {}: {}", moved.to, phase(moved)),
    })
}
