//! `up`, and its lesser forms `create` and `scale`.

use super::attached::{self, AttachFlags, Interrupts};
use super::converge::Convergence;
use super::images::ImageFlags;
use super::ready::WaitFlags;
use super::site::Site;
use super::{ComposeArgs, Grace, Services};
use crate::error::{Error, Result};
use crate::project::Disk;
use crate::session::Session;
use clap::Args;
use compose::containers::{Templates, Wishes, plan, templates};

#[derive(Debug, Clone, Default, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    services: Services,
    /// Only show what would change, and why
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    images: ImageFlags,
    /// Replace containers even if nothing has changed
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Keep the containers that are there
    #[arg(long)]
    no_recreate: bool,
    /// Remove containers of services that the file does not have
    #[arg(long)]
    remove_orphans: bool,
    /// Take over the containers that another directory of this name has made
    #[arg(long)]
    adopt: bool,
    /// So many containers of a service, whatever the file says
    #[arg(long, value_name = "SERVICE=N", value_parser = scale)]
    scale: Vec<(String, u64)>,
    /// Ask nothing; nothing is asked anyway, since no volume is ever replaced
    #[arg(short = 'y', long = "yes")]
    _yes: bool,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct UpArgs {
    /// Let the containers run in the background
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    create: CreateArgs,
    /// Leave out the services that these depend on
    #[arg(long)]
    no_deps: bool,
    /// Replace the containers that these services depend on
    #[arg(long, conflicts_with = "no_recreate")]
    always_recreate_deps: bool,
    /// Only make the containers
    #[arg(long, conflicts_with = "wait")]
    no_start: bool,
    /// Replace containers, and give them new anonymous volumes
    #[arg(short = 'V', long, conflicts_with = "no_recreate")]
    renew_anon_volumes: bool,
    #[command(flatten)]
    grace: Grace,
    #[command(flatten)]
    attach: AttachFlags,
}

#[derive(Debug, Clone, Args)]
pub(super) struct ScaleArgs {
    /// The services, each with its number of containers
    #[arg(required = true, value_name = "SERVICE=N", value_parser = scale)]
    scale: Vec<(String, u64)>,
    /// Leave out the services that these depend on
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

/// How a project is brought up, by whichever command.
#[derive(Default)]
pub(super) struct Up {
    pub(super) wishes: Wishes,
    pub(super) images: ImageFlags,
    pub(super) grace: Grace,
    pub(super) renew_volumes: bool,
}

pub(super) async fn up(session: &mut Session, all: &ComposeArgs, args: &UpArgs) -> Result<()> {
    let (create, names) = (&args.create, &args.create.services.names);
    let stays = !args.detach && !args.wait.wait && !args.no_start;
    let mut site = Site::of_file(session, all, names).await?;
    for (name, count) in &create.scale {
        site.project.service(name)?;
        site.project
            .services
            .entry(name.clone())
            .and_modify(|it| it.scale = Some(*count));
    }
    site.project.select(names, !args.no_deps)?;
    if site.project.services.is_empty() {
        return Err(Error::usage(
            "no service selected: name one, or enable its profile with --profile",
        ));
    }
    if !all.all_resources {
        site.drop_unused();
    }
    args.attach.check(&site, stays)?;
    let is_forced = |name: &&String| match names.is_empty() || names.contains(name) {
        true => create.force_recreate || args.renew_anon_volumes,
        false => args.always_recreate_deps,
    };
    let up = Up {
        wishes: Wishes {
            named: names
                .iter()
                .chain(&args.attach.exit_code_from)
                .cloned()
                .collect(),
            forced: site
                .project
                .services
                .keys()
                .filter(is_forced)
                .cloned()
                .collect(),
            no_recreate: create.no_recreate,
            no_start: args.no_start,
            remove_orphans: create.remove_orphans || site.is_set("COMPOSE_REMOVE_ORPHANS"),
            adopt: create.adopt,
            keep_scale: false,
        },
        images: create.images.clone(),
        grace: args.grace,
        renew_volumes: args.renew_anon_volumes,
    };
    let templates = site.templates()?;
    if create.plan || all.dry_run {
        return session
            .console
            .write(up.describe(&site, templates).await?.as_bytes());
    }
    let mut interrupts = Interrupts::listen()?;
    let convergence = interrupts.unless(up.prepare(&site, templates)).await?;
    let work = Box::pin(args.wait.after(&site, convergence.run()));
    match stays {
        true => attached::stay(session, &convergence, &args.attach, names, interrupts, work).await,
        false => interrupts.unless(work).await,
    }
}

impl Site {
    pub(super) fn templates(&self) -> Result<Templates> {
        let mut warnings = Vec::new();
        let templates = templates(&self.project, &Disk, &mut warnings)?;
        warnings
            .iter()
            .for_each(|warning| self.progress.warn(warning));
        Ok(templates)
    }

    /// Networks and volumes; a secret may be for the build of another service's base.
    pub(super) fn drop_unused(&mut self) {
        let secrets = self.project.secrets.clone();
        self.project.drop_unused();
        self.project.secrets = secrets;
    }
}

impl Up {
    /// Gets the images of all enabled services, and plans for those of `templates`.
    pub(super) async fn prepare<'a>(
        &'a self,
        site: &'a Site,
        templates: Templates,
    ) -> Result<Convergence<'a>> {
        // What would be refused is refused before minutes of building.
        let mut convergence = self.look(site, templates).await?;
        let needs = self.images.needs(site, &convergence.found.images)?;
        if !needs.is_empty() {
            Box::pin(self.images.provide(site, needs)).await?;
            convergence = self.look(site, convergence.templates).await?;
        }
        warn(&convergence);
        Ok(convergence)
    }

    async fn describe(&self, site: &Site, templates: Templates) -> Result<String> {
        let convergence = self.look(site, templates).await?;
        let needs = self.images.needs(site, &convergence.found.images)?;
        warn(&convergence);
        let images: String = needs.iter().map(|need| format!("{need}\n")).collect();
        Ok(format!("{images}{}", convergence.plan))
    }

    async fn look<'a>(&'a self, site: &'a Site, templates: Templates) -> Result<Convergence<'a>> {
        let (mut found, images) = tokio::try_join!(site.observe(&templates), site.images())?;
        found.images = images;
        if !self.wishes.adopt {
            site.check_directory(&found.containers)?;
        }
        let plan = plan(&site.project, &templates, &found, &self.wishes)?;
        Ok(Convergence {
            site,
            up: self,
            templates,
            found,
            plan,
        })
    }
}

fn warn(
    Convergence {
        site, plan, found, ..
    }: &Convergence<'_>,
) {
    for (name, volume) in found.volumes.iter().filter(|_| found.containers.is_empty()) {
        if let Some(other) = site.other_owner(volume) {
            site.progress.warn(format!("volume {name} has the data of {other}: for data of its own, give this project another name with -p"));
        }
    }
    plan.warnings
        .iter()
        .for_each(|warning| site.progress.warn(warning));
    site.warn_of_orphans(&plan.orphans);
}
