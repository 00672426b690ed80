//! `volume prune --old-copies`: removes many retired copies at once.

use super::claims::WITH_CLAIMS;
use api_types::starling::{StarlingVolumeList, VolumeCopy};
use api_types::volume::VolumeList;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, object};
use console::table::align;
use notation::units::human_size;

const SIZE_DIGITS: usize = 3;

/// Why a retired copy is not removed with the others, if so.
fn reason_to_keep(list: &StarlingVolumeList, copy: &VolumeCopy) -> Option<String> {
    let volume = &copy.volume;
    let of_volume = || list.copies.iter().filter(|it| it.volume == *volume);
    if copy.status != "ready" {
        Some(format!("{} is {}", copy.host, copy.status))
    } else if !of_volume().any(|it| it.state == "claimed" && it.status == "ready") {
        Some(format!(
            "no host that is ready has volume {volume}, so this may be its last copy"
        ))
    } else {
        let is_in_doubt = of_volume().any(|it| it.relation == "newer" || it.state == "unclaimed");
        is_in_doubt
            .then(|| format!("another copy of volume {volume} may be newer than the claimed one"))
    }
}

pub(super) async fn prune(session: &mut Session, volumes: &[String], force: bool) -> Result<()> {
    let answer: VolumeList = session.client.get("/volumes", &[WITH_CLAIMS]).await?;
    let list = answer.starling.ok_or_else(|| {
        Error::Failed(
            "the swarm's copies are not available here: run this on a manager that has a leader"
                .into(),
        )
    })?;
    if let Some(unknown) = volumes
        .iter()
        .find(|name| list.copies.iter().all(|it| it.volume != **name))
    {
        return Err(Error::Failed(format!(
            "no copy of volume {unknown} is known: see 'starling volume ls'"
        )));
    }
    let is_asked = |it: &&VolumeCopy| {
        it.state == "retired" && (volumes.is_empty() || volumes.contains(&it.volume))
    };
    let (mut chosen, mut table) = (Vec::new(), "OLD COPY\tHOST\tSIZE\tWRITES\n".to_owned());
    for copy in list.copies.iter().filter(is_asked) {
        if let Some(why) = reason_to_keep(&list, copy) {
            session
                .console
                .line_err(format!("{} stays: {why}", copy.name));
            continue;
        }
        let size = (copy.size >= 0).then(|| human_size(copy.size, SIZE_DIGITS));
        let writes = match copy.relation.as_str() {
            "older" => "the current copy got them all",
            _ => "may have some that the current copy lacks",
        };
        table += &format!(
            "{}\t{}\t{}\t{writes}\n",
            copy.name,
            copy.host,
            size.unwrap_or_default()
        );
        chosen.push(copy);
    }
    if chosen.is_empty() {
        return session.console.line("There is no old copy to remove.");
    }
    if !force
        && !confirmed(
            session,
            &format!(
                "{}WARNING! This will remove these copies for good.",
                align(&table)
            ),
        )?
    {
        return Err(Error::Failed("volume prune has been cancelled".to_owned()));
    }
    // The hosts of two copies may have given them the same name.
    let names = Vec::from_iter(chosen.iter().map(|it| it.name.clone()));
    let mut copies = chosen.into_iter();
    let remove = async |session: &mut Session, name: &str| {
        if let Some(copy) = copies.next() {
            let volumes = object("/nodes", &copy.node_id, "/engine/volumes")?;
            session
                .client
                .delete(&object(&volumes, name, "")?, &[])
                .await?;
        }
        Ok(name.to_owned())
    };
    session.each(&names, remove).await
}
