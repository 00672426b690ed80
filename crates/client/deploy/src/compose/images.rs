//! Decides which service images are pulled and which are built, and implements `pull` and `push`.

use super::build::BuildFlags;
use super::context::ProjectContext;
use super::json;
use super::progress::Style;
use super::{ComposeArgs, Services};
use crate::project::invalid;
use api_types::Timestamp;
use api_types::image::Image;
use clap::Args;
use client::{Error, Result};
use commands::image::{self, ImageCommand};
use commands::service::spec::lookup_with_credentials;
use compose::{PullPolicy, Service};
use console::reference::Reference;
use console::session::{Session, object};
use notation::reference::never_a_short_id;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct ImageFlags {
    /// Build images even if they exist
    #[arg(long, conflicts_with = "no_build")]
    pub(super) build: bool,
    /// Do not build an image, even if it is missing
    #[arg(long)]
    pub(super) no_build: bool,
    /// When to pull images (default: the service's pull_policy)
    #[arg(long, value_name = "WHEN", value_parser = ["always", "missing", "never", "build", "policy"])]
    pub(super) pull: Option<String>,
    /// Suppress the pull output
    #[arg(long)]
    pub(super) quiet_pull: bool,
    /// Suppress the build output
    #[arg(long)]
    pub(super) quiet_build: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct Transfer {
    #[command(flatten)]
    services: Services,
    /// Also include the images of dependencies
    #[arg(long)]
    include_deps: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct PullArgs {
    #[command(flatten)]
    transfer: Transfer,
    /// Ignore images that can be built
    #[arg(long)]
    ignore_buildable: bool,
    /// Continue if a pull fails
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Override pull_policy
    #[arg(long, value_name = "WHEN", value_parser = ["missing", "always"])]
    policy: Option<String>,
}

#[derive(Debug, Clone, Args)]
pub(super) struct PushArgs {
    #[command(flatten)]
    transfer: Transfer,
    /// Continue if a push fails
    #[arg(long)]
    ignore_push_failures: bool,
}

/// An image that the project uses.
struct Use<'a> {
    service: &'a Service,
    /// The service that builds it.
    builder: Option<&'a String>,
}

/// An image that must be pulled or built.
pub(super) struct Need {
    image: String,
    platform: Option<String>,
    exists: bool,
    pulls: bool,
    /// The service that builds it, unless a pull succeeds.
    builder: Option<String>,
}

impl fmt::Display for Need {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.pulls { "pull" } else { "build" };
        let why = if self.exists {
            "if it changes, its containers are recreated"
        } else {
            "it is missing"
        };
        let otherwise = if self.pulls && self.builder.is_some() {
            "; it is built if the pull fails"
        } else {
            ""
        };
        write!(out, "{verb:<8} image {}: {why}{otherwise}", self.image)
    }
}

impl ProjectContext {
    fn uses(&self) -> BTreeMap<String, Use<'_>> {
        let project = &self.project;
        let mut all = BTreeMap::new();
        for (name, service) in &project.services {
            let mounted = service.volumes.iter().filter(|it| it.r#type == "image");
            let mounted = mounted.map(|it| compose::containers::mount_source(project, it));
            let of_hooks = service
                .pre_start
                .iter()
                .map(|it| it.image.clone())
                .filter(|it| !it.is_empty());
            for image in mounted.chain(of_hooks).chain([project.image_of(name)]) {
                all.entry(image).or_insert(Use {
                    service,
                    builder: None,
                });
            }
        }
        for (name, service) in project
            .disabled
            .iter()
            .chain(&project.services)
            .filter(|(_, it)| it.build.is_some())
        {
            all.entry(project.image_of(name)).and_modify(|it| {
                *it = Use {
                    service,
                    builder: Some(name),
                }
            });
        }
        all
    }

    /// Returns the project's images that exist locally.
    pub(super) async fn images(&self) -> Result<BTreeMap<String, Image>> {
        self.images_named(self.uses().into_keys()).await
    }

    /// Returns the named images that exist locally.
    pub(super) async fn images_named(
        &self,
        names: impl IntoIterator<Item = String>,
    ) -> Result<BTreeMap<String, Image>> {
        self.look_up(names, |name| {
            object("/images", &never_a_short_id(name), "/json")
        })
        .await
    }

    async fn pull(&self, image: &str, platform: Option<&str>, quiet: bool) -> Result<()> {
        let args = image::PullArgs {
            image: image.to_owned(),
            platform: platform.map(str::to_owned),
            ..Default::default()
        };
        let work = self.limited(async {
            image::run(&mut self.session(true), &ImageCommand::Pull(args)).await
        });
        match quiet {
            true => work.await,
            false => {
                self.progress
                    .during("Image", image, ["Pulling", "Pulled"], work)
                    .await
            }
        }
    }

    /// Fails as the pull would, but only asks the registry.
    async fn try_pull(&self, image: &str) -> Result<()> {
        // JSON gets this from the plan.
        if self.progress.style.get() != Style::Json {
            self.progress.say("Image", image, "Pulling (dry run)");
        }
        let reference = Reference::parse(image).map_err(Error::Usage)?;
        let (session, reference) = (self.session(true), reference.with_default_tag());
        let (found, _) = lookup_with_credentials(&session, &reference).await;
        let failed = |why| Error::Failed(format!("cannot pull {image}: {why}"));
        found.map(drop).map_err(failed)
    }

    /// Turns a failure into a warning if it is `forgiven`. Returns whether the operation succeeded.
    fn forgive(&self, done: Result<()>, forgiven: bool) -> Result<bool> {
        match done {
            Err(err) if forgiven => {
                self.progress.warn(err);
                Ok(false)
            }
            done => done.map(|()| true),
        }
    }
}

fn policy(flag: Option<&str>, service: &Service) -> Option<PullPolicy> {
    match flag {
        Some("always") => Some(PullPolicy::Always),
        Some("missing") => Some(PullPolicy::Missing),
        Some("never") => Some(PullPolicy::Never),
        Some("build") => Some(PullPolicy::Build),
        _ => service
            .pull_policy
            .or(service.pull_refresh_after.map(PullPolicy::Every)),
    }
}

fn is_older(image: &Image, nanos: i64) -> bool {
    Timestamp::now()
        .since(image.metadata.last_tag_time)
        .as_nanos()
        >= u128::from(nanos.unsigned_abs())
}

fn is_for(image: &Image, platform: Option<&str>) -> bool {
    platform
        .and_then(|it| it.split('/').nth(1))
        .is_none_or(|wanted| match wanted {
            "x86_64" => image.architecture == "amd64",
            "aarch64" => image.architecture == "arm64",
            _ => image.architecture == wanted,
        })
}

impl ImageFlags {
    pub(super) fn needs(
        &self,
        ctx: &ProjectContext,
        there: &BTreeMap<String, Image>,
    ) -> Result<Vec<Need>> {
        let mut needs = Vec::new();
        for (image, Use { service, builder }) in ctx.uses() {
            let platform = ctx.platform(service);
            let found = there.get(&image).filter(|it| is_for(it, platform));
            let policy = policy(self.pull.as_deref(), service).unwrap_or(PullPolicy::Missing);
            // A name generated for a build would refer to an unrelated image in a registry.
            let has_registry = builder.is_none() || !service.image.is_empty();
            let must_build = builder.is_some() && (self.build || policy == PullPolicy::Build);
            let pulls = has_registry
                && !must_build
                && match policy {
                    PullPolicy::Always => true,
                    PullPolicy::Never => false,
                    PullPolicy::Missing | PullPolicy::Build => found.is_none(),
                    PullPolicy::Every(nanos) => found.is_none_or(|it| is_older(it, nanos)),
                };
            let builder = builder
                .filter(|_| !self.no_build && (must_build || pulls || found.is_none()))
                .cloned();
            if pulls || builder.is_some() {
                needs.push(Need {
                    image,
                    platform: platform.map(str::to_owned),
                    exists: found.is_some(),
                    pulls,
                    builder,
                });
            } else if found.is_none() {
                return Err(Error::Failed(format!(
                    "No such image: {image}; pulling and building are disabled for it, so load or pull it first"
                )));
            }
        }
        Ok(needs)
    }

    /// Fails if [`ImageFlags::provide`] would not get an image from its registry.
    pub(super) async fn try_pulls(ctx: &ProjectContext, needs: &[Need]) -> Result<()> {
        let each = needs.iter().filter(|it| it.pulls).map(|need| async move {
            ctx.forgive(ctx.try_pull(&need.image).await, need.builder.is_some())
        });
        ctx.all(each).await.map(drop)
    }

    pub(super) async fn provide(&self, ctx: &ProjectContext, needs: Vec<Need>) -> Result<()> {
        let each = needs.into_iter().map(|need| async move {
            let pull = ctx.pull(&need.image, need.platform.as_deref(), self.quiet_pull);
            let is_pulled = need.pulls && ctx.forgive(pull.await, need.builder.is_some())?;
            Ok(need.builder.filter(|_| !is_pulled))
        });
        let builds: Vec<String> = ctx.all(each).await?.into_iter().flatten().collect();
        if builds.is_empty() {
            return Ok(());
        }
        BuildFlags::to_run(self.quiet_build)
            .build(ctx, None, builds)
            .await
    }
}

impl Transfer {
    async fn ctx(&self, session: &Session, all: &ComposeArgs) -> Result<ProjectContext> {
        let mut ctx = ProjectContext::of_file(session, all, &self.services.names).await?;
        ctx.project
            .select(&self.services.names, self.include_deps)
            .map_err(invalid)?;
        if self.quiet {
            ctx.progress.style.set(Style::Quiet);
        }
        Ok(ctx)
    }
}

pub(super) async fn pull(session: &mut Session, all: &ComposeArgs, args: &PullArgs) -> Result<()> {
    let ctx = &args.transfer.ctx(session, all).await?;
    let there = &ctx.images().await?;
    let each = ctx
        .uses()
        .into_iter()
        .map(|(image, Use { service, builder })| async move {
            let reference = Reference::parse(&image)
                .map_err(Error::Usage)?
                .with_default_tag();
            let is_latest =
                reference.digest.is_none() && reference.tag.as_deref() == Some("latest");
            let skipped = match (policy(args.policy.as_deref(), service), there.get(&image)) {
                _ if builder.is_some() && (service.image.is_empty() || args.ignore_buildable) => {
                    "it is built"
                }
                (Some(PullPolicy::Never | PullPolicy::Build), _) => "disabled by its pull_policy",
                (Some(PullPolicy::Missing), Some(_)) if !is_latest => "it is already present",
                (Some(PullPolicy::Every(nanos)), Some(found)) if !is_older(found, nanos) => {
                    "it is recent"
                }
                _ if all.dry_run => {
                    let forgiven = args.ignore_pull_failures || builder.is_some();
                    ctx.forgive(ctx.try_pull(&image).await, forgiven)?;
                    return Ok(format!("pull     image {image}\n"));
                }
                (_, before) => {
                    let pulled = ctx.pull(&image, ctx.platform(service), false).await;
                    ctx.forgive(pulled, args.ignore_pull_failures || builder.is_some())?;
                    for after in ctx.images_named([image.clone()]).await?.values() {
                        if before.is_none_or(|it| it.id != after.id) {
                            ctx.progress.for_tools(&json::downloaded(&image, &after.id));
                        }
                    }
                    return Ok(String::new());
                }
            };
            ctx.progress
                .say("Image", &image, &format!("Skipped ({skipped})"));
            Ok(String::new())
        });
    let plan = ctx.all(each).await?.concat();
    ctx.progress.foresee(&mut session.console, &plan)
}

pub(super) async fn push(session: &Session, all: &ComposeArgs, args: &PushArgs) -> Result<()> {
    let ctx = &args.transfer.ctx(session, all).await?;
    let mut images = BTreeSet::new();
    for (name, service) in &ctx.project.services {
        match service.build.as_ref().filter(|_| !service.image.is_empty()) {
            Some(build) => images.extend(build.tags.iter().chain([&service.image])),
            None => ctx
                .progress
                .say("Service", name, "Skipped (it needs both build and image)"),
        }
    }
    let each = images.into_iter().map(|image| async move {
        let command = ImageCommand::Push(image::PushArgs {
            image: image.clone(),
            ..Default::default()
        });
        let work = ctx.limited(async { image::run(&mut ctx.session(true), &command).await });
        ctx.forgive(
            ctx.progress
                .during("Image", image, ["Pushing", "Pushed"], work)
                .await,
            args.ignore_push_failures,
        )
    });
    ctx.all(each).await.map(drop)
}
