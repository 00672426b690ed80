//! `stack deploy --backup`.

use std::collections::{BTreeMap, BTreeSet};

use super::outcome::INTERRUPTED;
use api_types::service::ServiceSpec;
use client::{Error, Result};
use commands::volume::backup::create;
use console::session::Session;

/// Backs up the claimed volumes to which the services write before or after the deploy, and warns of the other ones.
pub(super) async fn volumes_of(
    session: &mut Session,
    before: &[&ServiceSpec],
    after: &[ServiceSpec],
) -> Result<()> {
    let claims = create::claims(session).await?;
    let (mut volumes, mut unclaimed) = (BTreeSet::new(), BTreeMap::new());
    let specs = before
        .iter()
        .map(|it| (*it, true))
        .chain(after.iter().map(|it| (it, false)));
    for (spec, is_in_use) in specs {
        let mounts = spec
            .task_template
            .container_spec
            .iter()
            .flat_map(|it| &it.mounts);
        for mount in
            mounts.filter(|it| it.kind == "volume" && !it.read_only && !it.source.is_empty())
        {
            let own = claims
                .iter()
                .filter(|claim| match mount.source.split_once("{{") {
                    Some((start, _)) => {
                        claim.volume.starts_with(start)
                            && (claim.service == spec.name || claim.services.contains(&spec.name))
                    }
                    None => claim.volume == mount.source,
                });
            let own = Vec::from_iter(own.map(|claim| claim.volume.clone()));
            if own.is_empty() {
                unclaimed.entry(&mount.source).or_insert(is_in_use);
            }
            volumes.extend(own);
        }
    }
    for (volume, is_in_use) in unclaimed {
        let why = if is_in_use {
            "this stack has no claim of it"
        } else {
            "it is new to this stack"
        };
        session.console.line_err(format!(
            "WARNING: volume {volume} is not backed up, because {why}"
        ));
    }
    match create::back_up(session, &Vec::from_iter(volumes), false).await {
        Err(Error::Detached) => {
            session.console.line_err("No service was changed.");
            Err(Error::Exit(INTERRUPTED))
        }
        Err(Error::Silent) => Err(Error::Failed(
            "no service was changed, because a backup is missing: try again, or leave out --backup"
                .into(),
        )),
        other => other,
    }
}
