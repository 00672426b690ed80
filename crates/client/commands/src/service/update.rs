//! `service update` and `scale`: read the spec, change it, write it back under the version that was read.

use super::create::attach_files;
use super::flags::SharedFlags;
use super::list_flags::ListFlags;
use super::own::{OwnUpdateFlags, resolve_secret_env};
use super::progress::{self, Wait};
use super::revisions::{RollbackArgs, rollback};
use super::spec;
use crate::parse::words;
use api_types::service::{Service, ServiceMode, ServiceSpec, ServiceUpdateResponse};
use api_types::starling::KNOWN_LABELS;
use api_types::starling::{Change, DryRunPlan};
use api_types::swarm_images::RESOLVE_IMAGE;
use clap::Args;
use client::{DRY_RUN, Error, Result};
use console::session::{Session, object};
use notation::conditions::{ACCEPT, Condition, Risk};

/// Flags of `service update`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling service update -f web         restart every task, one after the other\n  starling service update --image nginx:1.28 web\n  starling service update --update-order start-first -f web\n  starling service update --env-add LEVEL=debug --env-rm OLD web\n  starling service update --image nginx:1.28 --dry-run web"
)]
pub struct UpdateArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Force the update and replace every task, even if nothing has changed
    #[arg(short = 'f', long)]
    pub force: bool,
    /// Roll back to the previous spec; cannot be combined with other changes
    #[arg(long)]
    pub rollback: bool,
    /// Service image
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Service command and arguments; the value is split into words as in a shell
    #[arg(long, value_name = "COMMAND", value_parser = words::split_all, allow_hyphen_values = true)]
    pub args: Option<words::Words>,
    #[command(flatten)]
    pub(super) shared: SharedFlags,
    #[command(flatten)]
    pub(super) lists: ListFlags,
    #[command(flatten)]
    pub(super) own: OwnUpdateFlags,
    #[command(flatten)]
    pub(super) accept: AcceptFlag,
}

/// The flag of the commands that can add replicas.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct AcceptFlag {
    /// Let several replicas write to a protected volume. The service remembers it
    #[arg(long, value_name = "NAME", value_parser = [Condition::SeveralWriters.name()])]
    accept: Option<String>,
}

impl AcceptFlag {
    fn apply(&self, spec: &mut ServiceSpec) {
        if self.accept.is_some() {
            Condition::SeveralWriters.add_to(&mut spec.labels);
        }
    }
}

impl UpdateArgs {
    /// Applies the changes that need no daemon.
    pub fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        if let Some(image) = &self.image {
            spec::container(spec).image.clone_from(image);
        }
        if let Some(args) = &self.args {
            spec::container(spec).args.clone_from(&args.0);
        }
        let job = spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some();
        if job && self.shared.update.any() {
            return Err(Error::usage(
                "update and rollback configuration is not supported for jobs",
            ));
        }
        self.shared.apply(spec)?;
        self.shared.own.schedule.apply(spec)?;
        self.own.apply(spec)?;
        set_replicas(
            &mut spec.mode,
            self.shared.replicas,
            self.shared.max_concurrent,
        )?;
        if self.shared.replicas.is_some() {
            no_longer_stopped(spec);
        }
        self.lists.apply(spec)?;
        self.accept.apply(spec);
        if self.force {
            // The value only has to differ, so wrapping around is fine.
            spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
        }
        Ok(())
    }
}

/// Clears the stopped state, since setting the replicas of a stopped service starts it.
fn no_longer_stopped(spec: &mut ServiceSpec) {
    if let Some(ours) = &mut spec.starling
        && ours.stopped.value().is_some()
    {
        ours.stopped = Change::Clear;
    }
}

fn set_replicas(
    mode: &mut ServiceMode,
    replicas: Option<u64>,
    concurrent: Option<u64>,
) -> Result<()> {
    if replicas.is_none() && concurrent.is_none() {
        return Ok(());
    }
    if let Some(job) = &mut mode.replicated_job {
        job.total_completions = replicas.or(job.total_completions);
        job.max_concurrent = concurrent.or(job.max_concurrent);
        return Ok(());
    }
    if concurrent.is_some() {
        return Err(Error::usage(
            "max-concurrent can only be used with replicated-job mode",
        ));
    }
    match &mut mode.replicated {
        Some(replicated) => replicated.replicas = replicas,
        None => {
            return Err(Error::usage(
                "replicas can only be used with replicated or replicated-job mode",
            ));
        }
    }
    Ok(())
}

pub(super) async fn read(session: &Session, name: &str) -> Result<Service> {
    session
        .client
        .get(
            &object("/services", name, "")?,
            &[("insertDefaults", "false")],
        )
        .await
}

/// Posts a service's spec with its version, and returns the response.
pub(super) async fn post(
    session: &Session,
    service: &Service,
    more: &[(&str, &str)],
) -> Result<bytes::Bytes> {
    let version = service.version.index.to_string();
    let query = [more, &[(KNOWN_LABELS, "1"), ("version", version.as_str())]].concat();
    let path = object("/services", &service.id, "/update")?;
    session
        .client
        .post(&path, &query, Some(&service.spec))
        .await
}

/// Like [`post`], but prints the daemon's warnings.
pub(super) async fn write(
    session: &mut Session,
    service: &Service,
    more: &[(&str, &str)],
) -> Result<()> {
    let answer = post(session, service, more).await?;
    let answer: ServiceUpdateResponse =
        api_types::from_json(&answer).map_err(|err| Error::Answer {
            path: "/services/update".to_owned(),
            why: err.to_string(),
        })?;
    for warning in answer.warnings.unwrap_or_default() {
        session.console.line_err(warning);
    }
    Ok(())
}

/// Updates a service and waits until it converges, unless `--detach` is set.
pub(super) async fn update(session: &mut Session, args: &UpdateArgs) -> Result<()> {
    if args.rollback {
        return rollback(session, &only_rollback(args)?).await;
    }
    args.shared.resources.check(&session.client).await?;
    let own = &args.shared.own;
    own.require(session, "--route-add", &args.own.route_add)
        .await?;
    let mut service = read(session, &args.service).await?;
    if let Some(wanted) = args.own.if_version
        && wanted != service.version.index
    {
        return Err(Error::Failed(format!(
            "service {} changed since version {wanted}, it is at version {} now: nothing was changed; review it again with 'starling service update --dry-run'",
            args.service, service.version.index
        )));
    }
    args.apply(&mut service.spec)?;
    complete(session, args, &mut service.spec).await?;
    // New credentials replace the old ones, so `registryAuthFrom` is not needed.
    let keep: &[(&str, &str)] = if args.shared.with_registry_auth {
        &[]
    } else {
        &[("registryAuthFrom", "spec")]
    };
    // Without a lookup, the manager cannot tell `--image` with a rebuilt tag from an update that leaves the image alone.
    let skips_lookup = args.image.is_some() && args.shared.no_resolve_image;
    let resolves = skips_lookup.then_some((RESOLVE_IMAGE, "1"));
    // Unlike a deploy, an update removes only the labels and mounts that its flags name.
    let accept = [(ACCEPT, Risk::Unprotected.name())];
    let query: &[(&str, &str)] = &[keep, resolves.as_slice(), &accept].concat();
    let plan = &args.shared.own.plan;
    if plan.dry_run {
        let answer = post(session, &service, &[query, &[DRY_RUN]].concat()).await?;
        let apply = |plan: &DryRunPlan| {
            format!(
                "To apply this only if the service has not changed since, run the same command with --if-version {} instead of --dry-run. Task placement also depends on nodes and other services, which may change.",
                plan.version
            )
        };
        let of = format!("an update of {}", args.service);
        return plan.write(session, &answer, &of, apply).await;
    }
    write(session, &service, query).await?;
    session.console.line(&args.service)?;
    if args.shared.detach == Some(true) {
        return Ok(());
    }
    progress::wait(session, Wait::new(&args.service, args.shared.quiet)).await
}

/// Applies the changes that need the daemon: the IDs of networks, secrets and configs, and the image's digest.
async fn complete(session: &mut Session, args: &UpdateArgs, spec: &mut ServiceSpec) -> Result<()> {
    args.lists.apply_networks(session, spec).await?;
    let (secrets, configs) = (&args.lists.secret_add, &args.lists.config_add);
    attach_files(session, spec, secrets, configs).await?;
    resolve_secret_env(session, spec).await?;
    if args.shared.with_registry_auth {
        session.use_registry_auth(&spec::container(spec).image, true)?;
    }
    if args.image.is_some() {
        spec::pin_image(session, spec, !args.shared.no_resolve_image).await?;
    }
    Ok(())
}

/// Rejects the flags that cannot be combined with `--rollback`.
fn only_rollback(args: &UpdateArgs) -> Result<RollbackArgs> {
    let mut allowed = UpdateArgs {
        service: args.service.clone(),
        rollback: true,
        ..UpdateArgs::default()
    };
    allowed.shared.detach = args.shared.detach;
    allowed.shared.quiet = args.shared.quiet;
    allowed.shared.own.plan = args.shared.own.plan.clone();
    if format!("{args:?}") != format!("{allowed:?}") {
        return Err(Error::usage(
            "other flags may not be combined with --rollback",
        ));
    }
    Ok(RollbackArgs {
        service: args.service.clone(),
        to: None,
        back: Default::default(),
        detach: args.shared.detach,
        quiet: args.shared.quiet,
        plan: args.shared.own.plan.clone(),
    })
}

/// Sets the number of tasks of several services, `web=3`.
pub(super) async fn scale(session: &mut Session, args: &super::ScaleArgs) -> Result<()> {
    let mut scaled = Vec::new();
    let mut errors = Vec::new();
    for pair in &args.services {
        match scale_one(session, pair, &args.accept).await {
            Ok((name, replicas)) => {
                session
                    .console
                    .line(format!("{name} scaled to {replicas}"))?;
                scaled.push(name);
            }
            Err(err @ (Error::Connect { .. } | Error::Permission { .. } | Error::Output(_))) => {
                return Err(err);
            }
            Err(err) => errors.push(format!("{}: {err}", pair.split('=').next().unwrap_or(pair))),
        }
    }
    if args.detach != Some(true) {
        for name in scaled {
            match progress::wait(session, Wait::new(&name, false)).await {
                Ok(()) => {}
                Err(Error::Detached) => break,
                Err(err) => errors.push(format!("{name}: {err}")),
            }
        }
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(Error::Failed(errors.join("\n")))
    }
}

async fn scale_one(
    session: &mut Session,
    pair: &str,
    accept: &AcceptFlag,
) -> Result<(String, u64)> {
    let (name, number) = pair.split_once('=').ok_or_else(|| {
        Error::usage(format!(
            "invalid scale specifier '{pair}': write SERVICE=REPLICAS, for example web=3"
        ))
    })?;
    let replicas = number.parse::<u64>().map_err(|_| {
        Error::usage(format!(
            "invalid replicas value {number}: must be a whole number of zero or more"
        ))
    })?;
    let mut service = read(session, name).await?;
    match &mut service.spec.mode {
        ServiceMode {
            replicated: Some(replicated),
            ..
        } => replicated.replicas = Some(replicas),
        ServiceMode {
            replicated_job: Some(job),
            ..
        } => job.total_completions = Some(replicas),
        _ => {
            return Err(Error::usage(
                "scale can only be used with replicated or replicated-job mode",
            ));
        }
    }
    no_longer_stopped(&mut service.spec);
    accept.apply(&mut service.spec);
    write(session, &service, &[]).await?;
    Ok((name.to_owned(), replicas))
}
