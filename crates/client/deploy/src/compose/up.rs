//! `up`, and its variants `create` and `scale`.

use super::attached::{self, AttachFlags, Interrupts};
use super::context::ProjectContext;
use super::converge::Convergence;
use super::images::ImageFlags;
use super::ready::WaitFlags;
use super::{ComposeArgs, Grace, Services};
use crate::project::{Disk, invalid};
use api_types::volume_backup::is_backup_label;
use clap::Args;
use client::{Error, Result};
use compose::containers::{Templates, UpOptions, plan, templates};
use console::session::Session;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    services: Services,
    /// Show what would change and why, without changing anything; the same as --dry-run
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    images: ImageFlags,
    /// Recreate containers even if nothing has changed
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Do not recreate containers that already exist
    #[arg(long)]
    no_recreate: bool,
    /// Remove containers of services not defined in the Compose file
    #[arg(long)]
    remove_orphans: bool,
    /// Take over the containers of a project with the same name in another directory
    #[arg(long)]
    adopt: bool,
    /// Scale SERVICE to N containers, overriding the Compose file
    #[arg(long, value_name = "SERVICE=N", value_parser = scale)]
    scale: Vec<(String, u64)>,
    /// Assume "yes" to all prompts; has no effect, since volumes are never recreated
    #[arg(short = 'y', long = "yes")]
    _yes: bool,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct UpArgs {
    /// Detached mode: run containers in the background
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    create: CreateArgs,
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
    /// Recreate the containers of dependencies
    #[arg(long, conflicts_with = "no_recreate")]
    always_recreate_deps: bool,
    /// Create the containers without starting them
    #[arg(long, conflicts_with = "wait")]
    no_start: bool,
    /// Recreate containers with new anonymous volumes
    #[arg(short = 'V', long, conflicts_with = "no_recreate")]
    renew_anon_volumes: bool,
    #[command(flatten)]
    grace: Grace,
    #[command(flatten)]
    attach: AttachFlags,
}

#[derive(Debug, Clone, Args)]
pub(super) struct ScaleArgs {
    /// Service name and number of containers, e.g. web=3
    #[arg(required = true, value_name = "SERVICE=N", value_parser = scale)]
    scale: Vec<(String, u64)>,
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
}

fn scale(text: &str) -> std::result::Result<(String, u64), String> {
    let pair = text
        .split_once('=')
        .and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    pair.ok_or_else(|| "write SERVICE=NUMBER, such as web=3".to_owned())
}

impl From<&CreateArgs> for UpArgs {
    fn from(create: &CreateArgs) -> UpArgs {
        UpArgs {
            create: create.clone(),
            no_start: true,
            ..UpArgs::default()
        }
    }
}

impl From<&ScaleArgs> for UpArgs {
    fn from(args: &ScaleArgs) -> UpArgs {
        let services = Services {
            names: args.scale.iter().map(|(name, _)| name.clone()).collect(),
        };
        let create = CreateArgs {
            services,
            scale: args.scale.clone(),
            ..CreateArgs::default()
        };
        UpArgs {
            create,
            no_deps: args.no_deps,
            detach: true,
            ..UpArgs::default()
        }
    }
}

/// The options for bringing a project up, shared by several commands.
#[derive(Default)]
pub(super) struct Up {
    pub(super) options: UpOptions,
    pub(super) images: ImageFlags,
    pub(super) grace: Grace,
    pub(super) renew_volumes: bool,
}

pub(super) async fn up(session: &mut Session, all: &ComposeArgs, args: &UpArgs) -> Result<()> {
    let (create, names) = (&args.create, &args.create.services.names);
    let stays = !args.detach && !args.wait.wait && !args.no_start;
    let mut ctx = ProjectContext::of_file(session, all, names).await?;
    for (name, count) in &create.scale {
        ctx.project.service(name).map_err(invalid)?;
        ctx.project
            .services
            .entry(name.clone())
            .and_modify(|it| it.scale = Some(*count));
    }
    ctx.project.select(names, !args.no_deps).map_err(invalid)?;
    if ctx.project.services.is_empty() {
        return Err(Error::usage(
            "no service selected: name one, or enable its profile with --profile",
        ));
    }
    if !all.all_resources {
        ctx.drop_unused();
    }
    args.attach.check(&ctx, stays)?;
    let is_forced = |name: &&String| match names.is_empty() || names.contains(name) {
        true => create.force_recreate || args.renew_anon_volumes,
        false => args.always_recreate_deps,
    };
    let up = Up {
        options: UpOptions {
            named: names
                .iter()
                .chain(&args.attach.exit_code_from)
                .cloned()
                .collect(),
            forced: ctx
                .project
                .services
                .keys()
                .filter(is_forced)
                .cloned()
                .collect(),
            no_recreate: create.no_recreate,
            no_start: args.no_start,
            remove_orphans: create.remove_orphans || ctx.is_set("COMPOSE_REMOVE_ORPHANS"),
            adopt: create.adopt,
            keep_scale: false,
        },
        images: create.images.clone(),
        grace: args.grace,
        renew_volumes: args.renew_anon_volumes,
    };
    let templates = ctx.templates()?;
    ctx.check_backup_labels(&templates).await?;
    if create.plan || all.dry_run {
        let plan = up.describe(&ctx, templates).await?;
        return ctx.progress.foresee(&mut session.console, &plan);
    }
    let mut interrupts = Interrupts::listen()?;
    let convergence = interrupts.unless(up.prepare(&ctx, templates)).await?;
    let work = Box::pin(args.wait.after(&ctx, convergence.run()));
    match stays {
        true => attached::stay(session, &convergence, &args.attach, names, interrupts, work).await,
        false => interrupts.unless(work).await,
    }
}

impl ProjectContext {
    pub(super) fn templates(&self) -> Result<Templates> {
        let mut warnings = Vec::new();
        let templates = templates(&self.project, &Disk, &mut warnings).map_err(invalid)?;
        warnings
            .iter()
            .for_each(|warning| self.progress.warn(warning));
        Ok(templates)
    }

    /// Refuses bad labels for backups before anything changes, and so in a dry run too.
    async fn check_backup_labels(&self, templates: &Templates) -> Result<()> {
        for (name, template) in templates {
            let mut labels = template.service.labels.clone();
            labels.retain(|key, _| is_backup_label(key));
            if labels.is_empty() {
                continue;
            }
            let about = format!("services.{name}.labels");
            match commands::volume::backup::check_labels(&self.client, &labels).await {
                Ok(()) => {}
                Err(Error::Api { message, .. }) => {
                    return Err(Error::Failed(format!("{about}: {message}")));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Drops unused networks and volumes. Secrets are kept, since the build of another service's base image may need
    /// them.
    pub(super) fn drop_unused(&mut self) {
        let secrets = self.project.secrets.clone();
        self.project.drop_unused();
        self.project.secrets = secrets;
    }
}

impl Up {
    /// Pulls or builds the images of all enabled services, and plans the services in `templates`.
    pub(super) async fn prepare<'a>(
        &'a self,
        ctx: &'a ProjectContext,
        templates: Templates,
    ) -> Result<Convergence<'a>> {
        ctx.check_stacks(&[]).await?;
        // Plan first, so that errors are reported before minutes of building.
        let mut convergence = self.survey(ctx, templates).await?;
        let needs = self.images.needs(ctx, &convergence.found.images)?;
        if !needs.is_empty() {
            Box::pin(self.images.provide(ctx, needs)).await?;
            convergence = self.survey(ctx, convergence.templates).await?;
        }
        warn(&convergence);
        Ok(convergence)
    }

    async fn describe(&self, ctx: &ProjectContext, templates: Templates) -> Result<String> {
        ctx.check_stacks(&[]).await?;
        let convergence = self.survey(ctx, templates).await?;
        let needs = self.images.needs(ctx, &convergence.found.images)?;
        ImageFlags::try_pulls(ctx, &needs).await?;
        warn(&convergence);
        let images: String = needs.iter().map(|need| format!("{need}\n")).collect();
        Ok(format!("{images}{}", convergence.plan))
    }

    async fn survey<'a>(
        &'a self,
        ctx: &'a ProjectContext,
        templates: Templates,
    ) -> Result<Convergence<'a>> {
        let (mut found, images) = tokio::try_join!(ctx.observe(&templates), ctx.images())?;
        found.images = images;
        if !self.options.adopt {
            ctx.check_directory(&found.containers)?;
        }
        let plan = plan(&ctx.project, &templates, &found, &self.options).map_err(invalid)?;
        Ok(Convergence {
            ctx,
            up: self,
            templates,
            found,
            plan,
        })
    }
}

fn warn(
    Convergence {
        ctx, plan, found, ..
    }: &Convergence<'_>,
) {
    for (name, volume) in found.volumes.iter().filter(|_| found.containers.is_empty()) {
        if let Some(other) = ctx.other_owner(volume) {
            ctx.progress.warn(format!("volume {name} holds the data of {other}: to keep the data separate, give this project another name with -p"));
        }
    }
    plan.warnings
        .iter()
        .for_each(|warning| ctx.progress.warn(warning));
    ctx.warn_of_orphans(&plan.orphans);
}
