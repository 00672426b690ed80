//! Restores several volumes as they were at one time, in their places or under other names.

use super::inventory::{Inventory, is_up, retired_id};
use super::moment::common_times;
use super::plan::VolumeHost;
use super::switch::{UseArgs, await_tasks, reinstate, restored_name};
use super::{read_copies, services};
use crate::volume::backup::{self, RestoreArgs};
use api_types::starling::VolumeClaim;
use api_types::volume_backup::Backup;
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::Session;
use std::collections::BTreeSet;
use std::io::IsTerminal;

/// The flags of a restore of several volumes.
#[derive(Debug, Clone, Args)]
pub struct TogetherFlags {
    /// Take the newest backups at or before this time (2026-01-02T15:04:05Z) or this long ago (10m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    at: String,
    /// Only show which backups would be taken
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation on a terminal
    #[arg(short, long)]
    yes: bool,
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

    /// Makes the retired volume `name` the volume. Returns the new name of the data that this replaces.
    async fn switch(&self, session: &mut Session, name: &str, is_dry_run: bool) -> Result<String> {
        let backup = Some(self.backup.id.as_str()).filter(|_| name == self.name && !is_dry_run);
        let args = UseArgs::of(self.volume());
        let switched = reinstate(session, &args, (name, backup), &self.place, is_dry_run).await;
        let switched = switched.map_err(about(self.volume()))?;
        for warning in switched.warnings.iter().filter(|_| !is_dry_run) {
            session.console.line_err(format!("WARNING: {warning}"));
        }
        Ok(switched.retired)
    }

    fn command_to_go_back(&self, retired: &str) -> String {
        let host = self
            .inventory
            .current()
            .map_or(&self.place.host, |it| &it.id);
        format!(
            "starling volume use {} {}",
            self.volume(),
            retired_id(host, retired)
        )
    }
}

fn about(volume: &str) -> impl FnOnce(Error) -> Error {
    move |error| match error {
        Error::Api { message, .. } => Error::Failed(format!("volume {volume}: {message}")),
        other => other,
    }
}

/// Restores claimed volumes to the files that they had at one time. With `new`, the files go into new volumes instead.
///
/// # Errors
/// If one of the volumes cannot be restored.
pub async fn restore_together(
    session: &mut Session,
    claims: &[&VolumeClaim],
    flags: &TogetherFlags,
    new: Option<NewVolumes>,
) -> Result<()> {
    let mut parts = Vec::new();
    for (claim, backup) in claims.iter().zip(choose(session, claims, &flags.at).await?) {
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
    for part in &parts {
        let is_apart = |other: &&Part| {
            other.backup.host == part.backup.host && other.backup.time < part.backup.time
        };
        if let Some(other) = parts.iter().find(is_apart) {
            session.console.line_err(format!(
                "WARNING: the backup of {} is older than that of {}: they were not taken together",
                other.volume(),
                part.volume()
            ));
        }
    }
    match new {
        Some(new) => beside(session, &parts, flags, &new.label).await,
        None => in_place(session, &parts, flags).await,
    }
}

/// Finds a backup of each volume for the time `at`, from the same moment if possible. The daemon chooses each one, because
/// it knows which history the volume had at that time.
async fn choose(session: &mut Session, claims: &[&VolumeClaim], at: &str) -> Result<Vec<Backup>> {
    let (mut chosen, mut times) = (Vec::new(), Vec::new());
    for VolumeClaim { volume, .. } in claims {
        let found = backup::backup_at(session, volume, at)
            .await
            .map_err(about(volume))?;
        for warning in found.warnings {
            session.console.line_err(format!("WARNING: {warning}"));
        }
        chosen.push(found.backup);
    }
    if chosen.iter().all(|it| it.time == chosen[0].time) {
        return Ok(chosen);
    }
    for (VolumeClaim { volume, .. }, newest) in claims.iter().zip(&chosen) {
        let all = backup::stored(session, volume, None)
            .await
            .map_err(about(volume))?;
        let all = all.into_iter().filter(|it| !it.damaged).map(|it| it.time);
        times.push(BTreeSet::from_iter(all.filter(|time| *time <= newest.time)));
    }
    for ((claim, chosen), common) in claims.iter().zip(&mut chosen).zip(common_times(&times)) {
        if let Some(time) = common.filter(|time| *time != chosen.time) {
            let at = format!("{}.{:09}", time.unix_seconds(), time.subsec_nanos());
            let found = backup::backup_at(session, &claim.volume, &at).await;
            *chosen = found.map_err(about(&claim.volume))?.backup;
        }
    }
    Ok(chosen)
}

fn show(session: &mut Session, volume: &str, backup: &Backup) -> Result<()> {
    let (id, time) = (backup::short(&backup.id), backup::time(backup.time));
    (session.console).line(format!(
        "Volume {volume} gets the files of backup:{id}, from {time}."
    ))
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

async fn in_place(session: &mut Session, parts: &[Part], flags: &TogetherFlags) -> Result<()> {
    let mut active = BTreeSet::new();
    for part in parts {
        let (volume, host) = (part.volume(), &part.place.host);
        if !part.is_reachable {
            return Err(Error::Failed(format!(
                "volume {volume} is on {host}, which is not reachable: bring it back, or choose from 'starling volume copies {volume}'"
            )));
        }
        part.switch(session, &part.name, true).await?;
        let mounting = services::mounting(session, &part.inventory).await?;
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
    if !active.is_empty() {
        (session.console).line(format!("Stopped for the switch: {}.", active.join(", ")))?;
    }
    if flags.dry_run {
        return session.console.line("Nothing was changed.");
    }
    let asks = !flags.yes && session.console.terminal && std::io::stdin().is_terminal();
    if asks && !confirmed(session, "")? {
        return Err(Error::Failed("nothing was changed".into()));
    }
    // The backups are restored as retired copies first, so the services keep running until the switch.
    for (done, part) in parts.iter().enumerate() {
        let (id, node) = (&part.backup.id, Some(part.place.node.as_str()));
        let restored =
            backup::restore_as_retired(session, part.volume(), id, &part.name, node).await;
        restored.inspect_err(|_| {
            let left = parts[..done]
                .iter()
                .map(|it| format!("; the restored files stay as {}", it.name));
            (session.console).line_err(format!("no volume was changed{}", String::from_iter(left)));
        })?;
    }
    let nodes = Vec::from_iter(parts.iter().map(|it| it.place.node.as_str()));
    let switch = async |session: &mut Session| switch_all(session, parts).await;
    let retired = services::while_stopped(session, &active, &nodes, switch).await?;
    let observed = match active.is_empty() {
        true => session.console.line("the volumes are restored"),
        false => await_tasks(session, "the volumes are restored", &active).await,
    };
    for (part, retired) in parts
        .iter()
        .zip(retired)
        .filter(|(_, name)| !name.is_empty())
    {
        (session.console).line(format!("to go back: {}", part.command_to_go_back(&retired)))?;
    }
    observed
}

/// Switches each volume to its restored copy, and returns the new names of the replaced data. If one switch fails, the
/// earlier ones are undone.
async fn switch_all(session: &mut Session, parts: &[Part]) -> Result<Vec<String>> {
    let mut retired = Vec::new();
    for part in parts {
        let error = match part.switch(session, &part.name, false).await {
            Ok(name) => {
                retired.push(name);
                continue;
            }
            Err(error) => error,
        };
        for (part, name) in parts.iter().zip(&retired) {
            let (volume, command) = (part.volume(), part.command_to_go_back(name));
            let line = match part.switch(session, name, false).await {
                Ok(_) => format!("volume {volume} has its present data again"),
                Err(error) => {
                    format!("WARNING: volume {volume} stays restored ({error}): run '{command}'")
                }
            };
            session.console.line_err(line);
        }
        let volume = part.volume();
        return Err(Error::Failed(format!(
            "{error}; see 'starling volume copies {volume}'"
        )));
    }
    Ok(retired)
}
