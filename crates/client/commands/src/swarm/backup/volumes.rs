//! The volumes of `swarm restore`: which have backups, and their restore onto this host.

use crate::volume::backup::{RestoreArgs, restore_volume};
use api_types::Timestamp;
use api_types::backup::{Restored, SavedVolume};
use client::{Error, Result};
use console::session::Session;
use console::table::align;
use notation::units::human_duration;

const OFFER: &str = "\
To replace the volume of a lost host with its newest backup, run 'starling volume backup restore --force --node NODE VOLUME'.
If all hosts are lost, add --hosts-lost to this command, also if it has run already. That restores all volumes and pinned images here.";

const OFFER_TO_CLONE: &str = "\
The clone's services start with empty volumes, and without pinned images. To restore both from their backups, make the clone with --volumes.
To fill one volume later, stop its services and run 'starling volume backup restore --force VOLUME'.";

/// Prints the volumes and their backups, and how to restore them unless the command does.
pub(in crate::swarm) fn show(
    session: &mut Session,
    restored: &Restored,
    clone: bool,
) -> Result<()> {
    if !restored.volumes.is_empty() && (restored.has_target || restored.hosts_lost) {
        let row = |saved: &SavedVolume| {
            let backup = match saved.backed_up_at {
                Some(at) => format!("{} ago", human_duration(Timestamp::now().since(at))),
                None if saved.error.is_empty() => "none".into(),
                None => format!("unknown: {}", saved.error),
            };
            format!("{}\t{}\t{backup}\n", saved.volume, saved.host)
        };
        let rows = String::from_iter(restored.volumes.iter().map(row));
        let table = align(&format!("VOLUME\tHOST\tNEWEST BACKUP\n{rows}"));
        session.console.line(table.trim_end())?;
    }
    for SavedVolume { volume, .. } in restored.volumes.iter().filter(|it| it.other_lineage) {
        session.console.line_err(format!(
            "WARNING: the newest backup of {volume} is of a copy that the swarm's backup does not know, as after a later move or import. 'starling volume backup ls {volume}' lists the others."
        ));
    }
    if !restored.without_rollback.is_empty() {
        session.console.line_err(format!(
            "WARNING: pinned images of earlier revisions were not found in the backups, so these services cannot be rolled back to them: {}.",
            restored.without_rollback.join(", ")
        ));
    }
    for SavedVolume {
        volume, warnings, ..
    } in &restored.volumes
    {
        for warning in warnings {
            (session.console).line_err(format!("WARNING: {volume}: {warning}"));
        }
    }
    if restored.has_target && !restored.hosts_lost {
        let offer = if clone { OFFER_TO_CLONE } else { OFFER };
        session.console.line(offer)?;
    }
    Ok(())
}

/// Why a volume is not restored, with the remedy.
fn obstacle(saved: &SavedVolume) -> Option<String> {
    let (name, host, error) = (&saved.volume, &saved.host, &saved.error);
    let why = if !error.is_empty() {
        format!(
            "its backups cannot be read ({error}): repair that, if need be with 'starling backup set', and repeat this command"
        )
    } else if saved.backup_id.is_empty() {
        format!(
            "it has no backup: bring back its data from {host}, restore an archive with 'starling volume import --force --node NODE {name} FILE', or start without the data after 'starling volume release {name}'"
        )
    } else if !saved.doubt.is_empty() {
        format!(
            "{}: choose one with 'starling volume backup restore --force --node NODE --id ID {name}'",
            saved.doubt
        )
    } else if saved.exists_here {
        format!(
            "this host has another volume of that name: use that one with 'starling volume claim {name} NODE', or remove it and repeat this command"
        )
    } else {
        return None;
    };
    Some(match saved.unused {
        true => format!("volume {name}, which no service mounts, is left out, because {why}"),
        false => format!("the tasks of volume {name} wait, because {why}"),
    })
}

/// All that is known to keep services from running.
pub(super) fn obstacles(restored: &Restored) -> Vec<String> {
    let mounted = restored.volumes.iter().filter(|it| !it.unused);
    let of_volumes = mounted.filter_map(obstacle);
    of_volumes.chain(restored.obstacles.clone()).collect()
}

/// Restores each volume that can be. Fails if a service is left that cannot run.
pub(in crate::swarm) async fn restore(session: &mut Session, restored: &Restored) -> Result<()> {
    let mut left = obstacles(restored);
    let all = async {
        for saved in restored.volumes.iter().filter(|it| obstacle(it).is_none()) {
            let args = RestoreArgs {
                volume: saved.volume.clone(),
                id: Some(saved.backup_id.clone()),
                node: Some(restored.node_id.clone()),
                force: true,
                is_of_swarm: true,
                ..RestoreArgs::default()
            };
            if let Err(error) = restore_volume(session, &args).await {
                left.push(format!("volume {} is not restored: {error}", saved.volume));
            }
        }
    };
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => {
            let text = "interrupted: tasks wait for the volumes that are not restored yet; repeat this command to continue";
            return Err(Error::Failed(text.into()));
        }
        () = all => {}
    }
    let unused = restored.volumes.iter().filter(|it| it.unused);
    let mut of_service = "";
    for why in unused.filter_map(obstacle) {
        session.console.line_err(format!("WARNING: {why}"));
        of_service = " of a service";
    }
    if !left.is_empty() {
        return Err(Error::Failed(format!(
            "the swarm is restored, but not all of it can run. Repeating this command continues it.\n- {}",
            left.join("\n- ")
        )));
    }
    let which = match restored.without_rollback.is_empty() {
        true => "",
        false => " of a current revision",
    };
    session.console.line(format!(
        "No volume{of_service} or pinned image{which} is missing. 'starling service ls' shows the services as they start."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_with_a_backup_and_no_namesake_is_restored() {
        let obstacle = |backup_id: &str, exists_here, error: &str| {
            let saved = SavedVolume {
                volume: "db".into(),
                backup_id: backup_id.into(),
                exists_here,
                error: error.into(),
                ..SavedVolume::default()
            };
            obstacle(&saved).unwrap_or_default()
        };
        assert_eq!(obstacle("id", false, ""), "");
        assert!(obstacle("id", true, "").contains("volume claim db"));
        assert!(obstacle("", false, "").contains("volume release db"));
        assert!(!obstacle("", false, "refused").contains("release"));
    }

    #[test]
    fn a_volume_that_no_service_mounts_keeps_nothing_from_running() {
        let volumes = [true, false].map(|unused| SavedVolume {
            volume: unused.to_string(),
            unused,
            ..SavedVolume::default()
        });
        let found = obstacles(&Restored {
            volumes: volumes.into(),
            ..Restored::default()
        });
        assert!(matches!(&found[..], [it] if it.starts_with("the tasks of volume false wait")));
    }
}
