//! `stack restore`: chooses the volumes that the stack had at a time, and starts a closed copy of it.

use std::collections::BTreeMap;

use api_types::network::{CreateRequest, CreateResponse};
use api_types::service::Service;
use api_types::stack::{StackHistory, StackRevision};
use api_types::stack_restore::{StackCopy, StackCopyRequest};
use api_types::starling::{RevisionSummary, VolumeClaim};
use clap::Args;
use client::{DRY_RUN, Error, Result};
use commands::service::earlier::earlier_image;
use commands::service::progress::wait_for_all;
use commands::volume::backup::{create, had_label};
use commands::volume::{NewVolumes, TogetherFlags, follow_restore, restore_together, undo_restore};
use compose::stack::NAMESPACE;
use console::past::Past;
use console::session::{Session, object};

use super::backup::{has_data, written};
use super::history;

/// Flags of `stack restore`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The swarm carries it out, also if this client ends. The services stop only for the switch, and the\npresent data stays as old copies.\n\nExamples:\n  starling stack restore --at 10m shop\n  starling stack restore --at 06:08 --as before --start shop\n  starling stack restore --undo shop"
)]
pub struct RestoreArgs {
    /// Stack name
    stack: String,
    /// Only these volumes, with or without the stack's prefix
    #[arg(value_name = "VOLUME", requires = "at")]
    volumes: Vec<String>,
    /// Take the newest backups at or before this time: 10m or 1d ago, 06:08 local time, or '2026-01-02 15:04:05+01'
    #[arg(long, value_name = "TIME", value_parser = Past::parse, required_unless_present_any = ["undo", "wait"])]
    at: Option<Past>,
    #[command(flatten)]
    flags: TogetherFlags,
    /// Leave the stack as it is, and create the volumes of a stack with this name
    #[arg(long = "as", value_name = "STACK", requires = "at", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    other: Option<String>,
    /// With --as: also start the services of that time, without ports, routes, jobs and any way out
    #[arg(long, requires = "other")]
    start: bool,
    /// Return to the data that the last restore has replaced, or end a restore that has not finished
    #[arg(long, conflicts_with_all = ["at", "wait"])]
    undo: bool,
    /// Confirm that the stack's lost host is off, and restore on another. With --undo: give up an undo that cannot finish,
    /// and start the services on the data that the volumes have
    #[arg(long, conflicts_with_all = ["other", "wait"])]
    force: bool,
    /// Show the progress of the last restore until it ends
    #[arg(long, conflicts_with_all = ["at", "dry_run"])]
    wait: bool,
}

/// The revision that was in force at a time, unless the history begins later or today's has the same services. One that
/// was only found has no time of its own, and an atomic deploy that failed was in force until its return.
fn earlier_revision<'a>(history: &'a StackHistory, at: &Past) -> Option<&'a StackRevision> {
    let later = history
        .revisions
        .iter()
        .position(|it| it.created_at > at.time)?;
    let then = match history.revisions[later].cause.as_str() {
        "found" if later == 0 => 0,
        _ => later.checked_sub(1)?,
    };
    Some(&history.revisions[then])
}

/// The volumes of a stack without services: those whose backups have its label.
async fn of_removed_stack<'a>(
    session: &Session,
    (stack, history): (&str, &StackHistory),
    claims: &'a [VolumeClaim],
    at: &Past,
) -> Result<Vec<&'a VolumeClaim>> {
    let (mut own, prefix) = (Vec::new(), format!("{stack}_"));
    let may_be_own = |claim: &&VolumeClaim| match &history.settings {
        Some(settings) if !settings.volumes.is_empty() => {
            settings.volumes.iter().any(|it| it.name == claim.volume)
        }
        // An earlier release has removed it.
        _ => claim.volume.starts_with(&prefix) || claim.service.starts_with(&prefix),
    };
    let unused = claims.iter().filter(|it| it.services.is_empty());
    for claim in unused.filter(may_be_own) {
        own.extend(
            had_label(session, &claim.volume, (NAMESPACE, stack), at.time)
                .await?
                .then_some(claim),
        );
    }
    Ok(own)
}

/// The volumes that the stack had at that time, by their names. One without a claim has no backups.
fn of_stack<'a>(
    session: &Session,
    services: &'a [Service],
    then: Option<&'a StackRevision>,
    claims: &'a [VolumeClaim],
) -> BTreeMap<&'a String, Option<&'a VolumeClaim>> {
    let (mut volumes, had) = (BTreeMap::new(), then.and_then(|it| it.volumes.as_ref()));
    for (source, own) in services.iter().flat_map(|it| written(&it.spec, claims)) {
        if had.is_some_and(|it| !it.contains(source)) && !source.contains("{{") {
            (session.console).line_err(format!(
                "WARNING: volume {source} stays as it is, because the stack did not have it then"
            ));
            continue;
        }
        volumes.extend(own.is_empty().then_some((source, None)));
        volumes.extend(own.into_iter().map(|claim| (&claim.volume, Some(claim))));
    }
    let claim = |name: &String| claims.iter().find(|it| it.volume == *name);
    volumes.extend(had.into_iter().flatten().map(|name| (name, claim(name))));
    volumes
}

pub(super) async fn run(session: &mut Session, args: &RestoreArgs) -> Result<()> {
    let stack = &args.stack;
    super::label(stack)?;
    let Some(at) = &args.at else {
        return match args.undo {
            true => undo_restore(session, stack, &args.flags, args.force).await,
            false => follow_restore(session, stack, 0).await,
        };
    };
    session.console.line_err(at.line());
    let services: Vec<Service> = super::parts(session, "/services", stack).await?;
    let history = history::read(session, stack, &[]).await?;
    let (claims, prefix, then) = (
        create::claims(session).await?,
        format!("{stack}_"),
        earlier_revision(&history, at),
    );
    let mut volumes = of_stack(session, &services, then, &claims);
    if services.is_empty() {
        let left = of_removed_stack(session, (stack, &history), &claims, at).await?;
        volumes.extend(left.into_iter().map(|it| (&it.volume, Some(it))));
        if volumes.is_empty() {
            return Err(Error::Failed(format!("nothing found in stack: {stack}")));
        }
    }
    let short = |volume: &str| volume.strip_prefix(&prefix).unwrap_or(volume).to_owned();
    let is_named = |volume: &str, name: &String| volume == name || short(volume) == *name;
    if let Some(name) =
        (args.volumes.iter()).find(|name| !volumes.keys().any(|it| is_named(it, name)))
    {
        return Err(Error::Failed(format!(
            "no service of stack {stack} wrote to a volume {name} at that time"
        )));
    }
    let (mut chosen, mut unsaved) = (Vec::new(), Vec::new());
    for (volume, claim) in volumes {
        let is_asked = args.volumes.iter().any(|name| is_named(volume, name));
        let state = claim.and_then(|it| it.backups.as_ref());
        let has_backups =
            services.is_empty() || state.is_some_and(|it| it.last_good.is_some() || it.every > 0);
        match claim {
            _ if !is_asked && !args.volumes.is_empty() => {}
            Some(claim) if is_asked || has_backups => chosen.push(claim),
            None if is_asked => {
                return Err(Error::Failed(format!(
                    "volume {volume} has no claim, and so no backups"
                )));
            }
            _ => unsaved.push(volume),
        }
    }
    if chosen.is_empty() {
        return Err(Error::Failed(format!(
            "stack {stack} has no volume with backups: see 'starling volume backup ls'"
        )));
    }
    for volume in unsaved {
        if args.other.is_none() && services.iter().any(|it| has_data(&it.spec, volume)) {
            let others = Vec::from_iter(chosen.iter().map(|it| short(&it.volume))).join(" ");
            return Err(Error::Failed(format!(
                "volume {volume} has no backups, so it would keep newer data than the others. To restore only those, name them after the stack: {others}"
            )));
        }
        (session.console).line_err(format!(
            "WARNING: volume {volume} is not restored, because it has no backups"
        ));
    }
    if then.is_none()
        && history
            .revisions
            .first()
            .is_some_and(|it| it.created_at > at.time)
    {
        (session.console).line_err("WARNING: the stack's history begins later, so its code and volumes may have been others");
    }
    // The stack's history does not have the changes by `service update`.
    for service in services.iter().filter(|_| then.is_none()) {
        if let Some(RevisionSummary { number, image, .. }) = earlier_image(service, at.time) {
            let name = &service.spec.name;
            session.console.line_err(format!(
                "WARNING: service {name} had the image {image} then; 'starling service rollback --to {number} {name}' returns to it"
            ));
        }
    }
    let Some(other) = &args.other else {
        if let Some(StackRevision { number, .. }) = then {
            session.console.line_err(format!(
                "WARNING: the stack was deployed since then; 'starling stack rollback --to {number} {stack}' returns to the revision that has written this data"
            ));
        }
        return restore_together(
            session,
            (stack, &chosen),
            (at, &args.flags, args.force),
            None,
        )
        .await;
    };
    let names = chosen
        .iter()
        .map(|it| (it.volume.clone(), format!("{other}_{}", short(&it.volume))));
    let copy = StackCopyRequest {
        name: other.clone(),
        revision: then.map_or(0, |it| it.number),
        network: String::new(),
        volumes: names.collect(),
    };
    let new = NewVolumes {
        names: chosen
            .iter()
            .map(|it| copy.volumes[&it.volume].clone())
            .collect(),
        label: super::label(other)?,
    };
    if args.start {
        for note in send_copy(session, stack, &copy, true).await?.notes {
            session.console.line_err(format!("Note: {note}"));
        }
    }
    for (volume, name) in copy
        .volumes
        .iter()
        .filter(|it| !args.start && !it.0.starts_with(&prefix))
    {
        session.console.line_err(format!(
            "WARNING: the name of volume {volume} does not follow the stack's: deploy the copy from a file that has `name: {name}` in place of {volume}"
        ));
    }
    restore_together(
        session,
        (stack, &chosen),
        (at, &args.flags, false),
        Some(new),
    )
    .await?;
    match args.start && !args.flags.dry_run {
        true => start_copy(session, stack, copy).await,
        false => Ok(()),
    }
}

async fn send_copy(
    session: &Session,
    stack: &str,
    copy: &StackCopyRequest,
    is_dry_run: bool,
) -> Result<StackCopy> {
    let (path, query) = (
        history::path(stack, "/copy")?,
        is_dry_run.then_some(DRY_RUN),
    );
    (session.client)
        .post_json(&path, query.as_slice(), Some(copy))
        .await
}

async fn start_copy(session: &mut Session, stack: &str, mut copy: StackCopyRequest) -> Result<()> {
    let (name, mut by_host) = (copy.name.clone(), BTreeMap::<_, String>::new());
    for claim in create::claims(session).await? {
        if copy.volumes.values().any(|it| *it == claim.volume) {
            *by_host.entry(claim.host).or_default() += &format!(" {}", claim.volume);
        }
    }
    let removals = by_host
        .iter()
        .map(|(host, volumes)| format!(" && starling volume rm --node {host}{volumes}"));
    let network = CreateRequest {
        name: format!("{name}_closed"),
        driver: "overlay".into(),
        internal: true,
        labels: [(NAMESPACE.into(), name.clone())].into(),
        ..CreateRequest::default()
    };
    let started = async {
        let made: CreateResponse = session
            .client
            .post_json("/networks/create", &[], Some(&network))
            .await?;
        copy.network = made.id;
        let started = send_copy(session, stack, &copy, false).await;
        if started.is_err() {
            session
                .client
                .delete(&object("/networks", &copy.network, "")?, &[])
                .await
                .ok();
        }
        let services = started?.services;
        wait_for_all(
            session,
            services.iter().map(|it| (it.as_str(), false)).collect(),
            false,
        )
        .await?;
        (session.console).line(format!(
            "The closed copy {name} runs: {}.\nto look inside: starling service exec -it SERVICE sh, or starling service port-forward SERVICE PORT",
            services.join(", ")
        ))
    };
    let started = started.await;
    (session.console).line(format!(
        "to remove it: starling stack rm --detach=false {name}{}",
        String::from_iter(removals)
    ))?;
    started
}
