//! `stack deploy --backup` and `stack restore`.

use std::collections::{BTreeMap, BTreeSet};

use super::outcome::INTERRUPTED;
use api_types::service::{Service, ServiceSpec};
use api_types::starling::VolumeClaim;
use api_types::volume::VolumeList;
use clap::Args;
use client::{Error, Result};
use commands::volume::backup::create;
use commands::volume::{NewVolumes, TogetherFlags, restore_together};
use compose::Project;
use compose::stack::{self, Stack};
use console::session::Session;

/// Flags of `stack restore`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The services stop only for the switch, and the present data stays as old copies.\n\nExamples:\n  starling stack restore --at 10m shop\n  starling stack restore --at 2026-01-02T15:04:00Z --as before shop"
)]
pub struct RestoreArgs {
    /// Stack name
    stack: String,
    /// Only these volumes, with or without the stack's prefix
    #[arg(value_name = "VOLUME")]
    volumes: Vec<String>,
    #[command(flatten)]
    flags: TogetherFlags,
    /// Leave the stack as it is, and create the volumes of a stack with this name
    #[arg(long = "as", value_name = "STACK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    other: Option<String>,
}

/// The sources of the named volumes to which a service writes, each with its claims.
fn written<'a, 'c>(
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

pub(super) async fn restore(session: &mut Session, args: &RestoreArgs) -> Result<()> {
    let stack = &args.stack;
    let services: Vec<Service> = super::parts(session, "/services", stack).await?;
    if services.is_empty() {
        return Err(Error::Failed(format!("nothing found in stack: {stack}")));
    }
    let (claims, prefix) = (create::claims(session).await?, format!("{stack}_"));
    let mut volumes = BTreeMap::new();
    for (source, own) in services.iter().flat_map(|it| written(&it.spec, &claims)) {
        volumes.extend(own.is_empty().then_some((source, None)));
        volumes.extend(own.into_iter().map(|claim| (&claim.volume, Some(claim))));
    }
    let short = |volume: &str| volume.strip_prefix(&prefix).unwrap_or(volume).to_owned();
    let is_named = |volume: &str, name: &String| volume == name || short(volume) == *name;
    if let Some(name) =
        (args.volumes.iter()).find(|name| !volumes.keys().any(|it| is_named(it, name)))
    {
        return Err(Error::Failed(format!(
            "no service of stack {stack} writes to a volume {name}"
        )));
    }
    let mut chosen = Vec::new();
    for (volume, claim) in volumes {
        let is_asked = args.volumes.iter().any(|name| is_named(volume, name));
        let state = claim.and_then(|it| it.backups.as_ref());
        let has_backups = state.is_some_and(|it| it.last_good.is_some() || it.every > 0);
        match claim {
            _ if !is_asked && !args.volumes.is_empty() => {}
            Some(claim) if is_asked || has_backups => chosen.push(claim),
            None if is_asked => {
                return Err(Error::Failed(format!(
                    "volume {volume} has no claim, and so no backups"
                )));
            }
            _ => (session.console).line_err(format!(
                "WARNING: volume {volume} is not restored, because it has no backups"
            )),
        }
    }
    if chosen.is_empty() {
        return Err(Error::Failed(format!(
            "stack {stack} has no volume with backups: see 'starling volume backup ls'"
        )));
    }
    let new = |other: &String| {
        let names = chosen
            .iter()
            .map(|it| format!("{other}_{}", short(&it.volume)))
            .collect();
        super::label(other).map(|label| NewVolumes { names, label })
    };
    let new = args.other.as_ref().map(new).transpose()?;
    let names = new.iter().flat_map(|it| &it.names);
    for (claim, name) in chosen.iter().zip(names) {
        if !claim.volume.starts_with(&prefix) {
            session.console.line_err(format!(
                "WARNING: the name of volume {0} does not follow the stack's: deploy the copy from a file that has `name: {name}` in place of {0}",
                claim.volume
            ));
        }
    }
    restore_together(session, &chosen, &args.flags, new).await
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
        for (source, own) in written(spec, &claims) {
            if own.is_empty() {
                unclaimed.entry(source).or_insert(is_in_use);
            }
            volumes.extend(own.into_iter().map(|claim| claim.volume.clone()));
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
