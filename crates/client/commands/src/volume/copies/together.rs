//! Restores several volumes as they were at one time, in their places or under other names.

use super::inventory::{Inventory, is_up};
use super::plan::VolumeHost;
use super::switch::{UseArgs, reinstate, restored_name};
use super::{by_swarm, moment, read_copies, services};
use crate::volume::backup::{self, RestoreArgs};
use api_types::hosts::NodeUsage;
use api_types::service::Service;
use api_types::stack_restore::StackRestoreRequest;
use api_types::starling::VolumeClaim;
use api_types::volume_backup::Backup;
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::past::Past;
use console::session::Session;
use notation::units::human_duration;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

/// The bytes in a second by which the time for a standby's copy is estimated: half of a link of 1 Gbit/s.
const STANDBY_RATE: u64 = 50_000_000;
/// What a new standby needs besides its bytes.
const STANDBY_START: Duration = Duration::from_secs(10);

/// The flags of a restore of several volumes.
#[derive(Debug, Clone, Args)]
pub struct TogetherFlags {
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Do not prompt for confirmation on a terminal
    #[arg(short, long)]
    yes: bool,
}

impl TogetherFlags {
    /// Follows a plan. Returns false after a dry run.
    pub(super) fn is_confirmed(&self, session: &mut Session) -> Result<bool> {
        if self.dry_run {
            return session.console.line("Nothing was changed.").map(|()| false);
        }
        let asks = !self.yes && session.console.terminal && std::io::stdin().is_terminal();
        match asks && !confirmed(session, "")? {
            true => Err(Error::Failed("nothing was changed".into())),
            false => Ok(true),
        }
    }
}

/// The volumes that a restore creates.
pub struct NewVolumes {
    /// Their names, one for each claim.
    pub names: Vec<String>,
    /// `KEY=VALUE`, which names their owner.
    pub label: String,
}

/// One of the volumes that are restored together, with its backup.
struct Part {
    inventory: Inventory,
    place: VolumeHost,
    is_reachable: bool,
    backup: Backup,
    /// The volume that gets the backup's files. In a restore in place, it is a retired one.
    name: String,
}

impl Part {
    fn volume(&self) -> &str {
        &self.inventory.volume
    }
}

pub(super) fn about(volume: &str) -> impl FnOnce(Error) -> Error {
    move |error| match error {
        Error::Api { message, .. } => Error::Failed(format!("volume {volume}: {message}")),
        other => other,
    }
}

/// Restores claimed volumes to the files that they had at one time. With `new`, the files go into new volumes instead.
/// `force` confirms that their lost host is off.
///
/// # Errors
/// If one of the volumes cannot be restored.
pub async fn restore_together(
    session: &mut Session,
    (stack, claims): (&str, &[&VolumeClaim]),
    (at, flags, force): (&Past, &TogetherFlags, bool),
    new: Option<NewVolumes>,
) -> Result<()> {
    let (mut parts, chosen) = (Vec::new(), moment::choose(session, claims, at).await?);
    let volumes = Vec::from_iter(claims.iter().copied().zip(&chosen));
    (moment::remarks(&volumes, at.time).iter()).for_each(|it| session.console.line_err(it));
    for (claim, backup) in claims.iter().zip(chosen.into_iter().map(|it| it.backup)) {
        let (inventory, gap) = read_copies(session, &claim.volume).await?;
        if let Some(gap) = gap {
            return Err(Error::Failed(gap.text));
        }
        parts.push(Part {
            name: match &new {
                Some(new) => new.names[parts.len()].clone(),
                None => restored_name(&inventory, backup::short(&backup.id)),
            },
            place: VolumeHost {
                node: claim.node_id.clone(),
                host: claim.host.clone(),
            },
            is_reachable: is_up(&claim.status),
            inventory,
            backup,
        });
    }
    match new {
        Some(new) => beside(session, &parts, flags, &new.label).await,
        None => in_place(session, (stack, at, force), &parts, flags).await,
    }
}

fn show(session: &mut Session, volume: &str, backup: &Backup) -> Result<()> {
    let (id, time) = (backup::short(&backup.id), backup::time(backup.time));
    (session.console).line(format!(
        "Volume {volume} gets the files of backup:{id}, from {time}."
    ))
}

/// Only the host can tell whether the files fit, because a backup's size includes their holes.
async fn show_lack_of_room(session: &mut Session, parts: &[Part]) -> Result<()> {
    let hosts: Vec<NodeUsage> = (session.client.get("/swarm/usage", &[]).await).unwrap_or_default();
    for usage in hosts.iter().filter(|it| it.disk_total > 0) {
        let own = Vec::from_iter(
            parts
                .iter()
                .filter(|it| it.is_reachable && it.place.node == usage.node_id),
        );
        let bytes = own
            .iter()
            .map(|it| it.backup.size)
            .fold(0, u64::saturating_add);
        if bytes > usage.disk_available {
            session.console.line(format!(
                "Too little room: the backups have {}, and {} has {} free. Unless their files are sparse, the restore fails and changes nothing.",
                backup::size(bytes), own[0].place.host, backup::size(usage.disk_available)
            ))?;
        }
    }
    Ok(())
}

async fn beside(
    session: &mut Session,
    parts: &[Part],
    flags: &TogetherFlags,
    label: &str,
) -> Result<()> {
    for Part {
        inventory,
        name,
        backup,
        ..
    } in parts
    {
        if inventory.claims.iter().any(|claim| claim.volume == *name) {
            return Err(Error::Failed(format!(
                "volume {name} exists: choose another name"
            )));
        }
        show(session, name, backup)?;
    }
    show_lack_of_room(session, parts).await?;
    if flags.dry_run {
        return session.console.line("Nothing was changed.");
    }
    for part in parts {
        let args = RestoreArgs {
            volume: part.volume().into(),
            id: Some(part.backup.id.clone()),
            name: Some(part.name.clone()),
            node: part.is_reachable.then(|| part.place.node.clone()),
            label: Some(label.into()),
            ..RestoreArgs::default()
        };
        backup::restore_volume(session, &args).await?;
    }
    Ok(())
}

async fn in_place(
    session: &mut Session,
    (stack, at, force): (&str, &Past, bool),
    parts: &[Part],
    flags: &TogetherFlags,
) -> Result<()> {
    let request = StackRestoreRequest {
        at: at.time,
        backups: parts
            .iter()
            .map(|it| (it.volume().into(), it.backup.id.clone()))
            .collect(),
    };
    let is_forced = force && parts.iter().any(|it| !it.is_reachable);
    let query = Vec::from_iter(is_forced.then_some(("force", "1")));
    by_swarm::check(session, stack, &query, &request).await?;
    let mut active = BTreeSet::new();
    for part in parts {
        let volume = part.volume();
        if part.is_reachable {
            let args = UseArgs::of(volume);
            let tried = reinstate(session, &args, (&part.name, None), &part.place, true).await;
            tried.map_err(about(volume))?;
        }
        let mounting = services::mounting(session, &part.inventory).await?;
        let is_global = |it: &&Service| it.spec.mode.global.is_some();
        if let Some(service) = mounting.iter().find(is_global) {
            return Err(Error::Failed(format!(
                "the global service {} mounts volume {volume}, and cannot be stopped: remove it or its mount first",
                service.spec.name
            )));
        }
        active.extend(
            mounting
                .into_iter()
                .filter(services::is_active)
                .map(|it| it.spec.name),
        );
    }
    let active = Vec::from_iter(active);
    for part in parts {
        show(session, part.volume(), &part.backup)?;
    }
    session
        .console
        .line("Lost: the writes since then.\nKept: the present data, as old copies.")?;
    show_lack_of_room(session, parts).await?;
    let lost = parts.iter().filter(|it| !it.is_reachable);
    for host in BTreeSet::from_iter(lost.map(|it| &it.place.host)) {
        session.console.line(match is_forced {
            true => {
                format!("The stack leaves {host}. If that still runs, both hosts accept writes.")
            }
            false => format!("The restore waits for {host}, which is not reachable."),
        })?;
    }
    if !active.is_empty() {
        (session.console).line(format!("Stopped for the switch: {}.", active.join(", ")))?;
    }
    let has_standby = |it: &&Part| it.inventory.claim().is_some_and(|it| it.standbys.is_some());
    if let Some(bytes) = parts
        .iter()
        .filter(has_standby)
        .map(|it| it.backup.size)
        .reduce(u64::saturating_add)
    {
        let time = human_duration(STANDBY_START + Duration::from_secs(bytes / STANDBY_RATE))
            .to_lowercase();
        session.console.line(format!("Without a standby after the switch: until it has a new copy, which takes {time} at 50 MB/s."))?;
    }
    if !flags.is_confirmed(session)? {
        return Ok(());
    }
    by_swarm::restore(session, stack, &query, &request).await
}
