//! `stack deploy --backup`, and the volumes of a stack.

use std::collections::{BTreeMap, BTreeSet};

use super::outcome::INTERRUPTED;
use api_types::service::{Service, ServiceSpec};
use api_types::starling::VolumeClaim;
use api_types::volume::VolumeList;
use client::{Error, Result};
use commands::volume::backup::create;
use compose::Project;
use compose::stack::{self, Stack};
use console::session::Session;

/// The sources of the named volumes to which a service writes, each with its claims.
pub(super) fn written<'a, 'c>(
    spec: &'a ServiceSpec,
    claims: &'c [VolumeClaim],
) -> Vec<(&'a String, Vec<&'c VolumeClaim>)> {
    let mounts = spec
        .task_template
        .container_spec
        .iter()
        .flat_map(|it| &it.mounts);
    let mounts = mounts.filter(|it| it.kind == "volume" && !it.read_only && !it.source.is_empty());
    let is_claim_of = |source: &str, claim: &VolumeClaim| match source.split_once("{{") {
        Some((start, _)) => {
            claim.volume.starts_with(start)
                && (claim.service == spec.name || claim.services.contains(&spec.name))
        }
        None => claim.volume == source,
    };
    let own = |source: &str| Vec::from_iter(claims.iter().filter(|it| is_claim_of(source, it)));
    mounts.map(|it| (&it.source, own(&it.source))).collect()
}

/// Whether a service keeps more than a cache in a volume.
pub(super) fn has_data(spec: &ServiceSpec, volume: &str) -> bool {
    let containers = spec.task_template.container_spec.iter();
    let mut mounts = containers.flat_map(|it| &it.mounts);
    mounts.any(|it| it.source == volume && stack::protect::has_data(spec, it))
}

/// Fails if the files would mount a volume in place of the copy that `stack restore --as` has made of it.
pub(super) async fn ensure_restored_are_used(
    session: &Session,
    project: &Project,
    stack: &Stack,
    deployed: &[Service],
) -> Result<()> {
    let named = stack::newly_named(project, stack, deployed);
    if named.is_empty() {
        return Ok(());
    }
    let query = [("claims", "1"), ("services", "1")];
    let list: VolumeList = session.client.get("/volumes", &query).await?;
    // A daemon that lists no claims has restored nothing.
    let claims = list.starling.map(|it| it.claims).unwrap_or_default();
    stack::ensure_restored_are_used(stack, &named, &claims).map_err(crate::project::invalid)
}

/// Backs up the claimed volumes to which the services write before or after the deploy. Fails for another one that has data.
pub(super) async fn volumes_of(
    session: &mut Session,
    args: &super::DeployArgs,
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
        for (source, own) in written(spec, &claims) {
            if own.is_empty() && has_data(spec, source) {
                unclaimed.entry(source).or_insert(is_in_use);
            }
            volumes.extend(own.into_iter().map(|claim| claim.volume.clone()));
        }
    }
    for (volume, is_in_use) in unclaimed {
        if !is_in_use {
            session.console.line_err(format!(
                "WARNING: volume {volume} is not backed up, because it is new to this stack"
            ));
        } else if !args.protect.accepts(&format!("{volume}:no-backup")) {
            return Err(Error::Failed(format!(
                "no service was changed, because volume {volume} has no claim, and so cannot be backed up: see 'starling swarm doctor', or accept that with `--accept {volume}:no-backup`"
            )));
        }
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
