//! `compose build`, and the conversion of the `build` key to build options.

use super::context::ProjectContext;
use super::progress::Style;
use super::{ComposeArgs, Services};
use crate::project::{Disk, invalid};
use clap::{Args, ValueEnum};
use client::{Error, Result};
use commands::build::{Built, Dockerfile, Options, Progress, Secret};
use compose::containers::labels;
use compose::{Build, FileUse, Project, Remarks, Service, Texts};
use console::session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Instant;

#[derive(Debug, Clone, Args)]
pub(super) struct BuildArgs {
    #[command(flatten)]
    services: Services,
    /// Also build dependencies
    #[arg(long)]
    with_dependencies: bool,
    #[command(flatten)]
    flags: BuildFlags,
    /// Same as --progress before the subcommand
    #[arg(long, hide = true)]
    progress: Option<Style>,
    /// Ignored: builds always run in parallel and leave no containers
    #[arg(long = "parallel", aliases = ["force-rm", "compress", "no-rm"], hide = true)]
    _always: bool,
    /// Every name stands for the daemon's builder
    #[arg(long, hide = true, value_name = "NAME")]
    builder: Option<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    provenance: Option<String>,
    /// Not supported
    #[arg(long = "sbom", hide = true, value_parser = ["false"])]
    _sbom: Option<String>,
    /// Not supported
    #[arg(long, hide = true)]
    print: bool,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct BuildFlags {
    /// Set build-time variables (NAME=VALUE); a name alone uses the value from the environment
    #[arg(long, value_name = "VARIABLE")]
    build_arg: Vec<String>,
    /// Do not use cache when building the images
    #[arg(long)]
    no_cache: bool,
    /// Always attempt to pull newer base images
    #[arg(long)]
    pull: bool,
    /// Push the images to their registries
    #[arg(long)]
    push: bool,
    /// Show only errors
    #[arg(short, long)]
    quiet: bool,
    /// SSH agent or keys for RUN --mount=type=ssh: default or ID=PATH
    #[arg(long, value_name = "AGENT")]
    ssh: Vec<String>,
    /// Memory limit for each RUN instruction
    #[arg(short, long, value_name = "BYTES", value_parser = notation::units::parse_bytes)]
    memory: Option<i64>,
    /// Only check the Dockerfiles
    #[arg(long)]
    check: bool,
    /// Keep the container of a failed step
    #[arg(long)]
    keep_failed: bool,
    /// Whether the image is built to run on this host, so that only one of several platforms is needed.
    #[arg(skip)]
    is_to_run: bool,
    /// Whether it is part of a stack's deploy, in which services with equal builds share one. `compose` reports a build
    /// for each, as Docker's does.
    #[arg(skip)]
    is_for_stack: bool,
    /// What each service's build leaves out of its contexts.
    #[arg(skip)]
    withheld: Withheld,
}

/// The real paths that builds leave out, by the keys of their services.
pub(crate) type Withheld = BTreeMap<String, BTreeSet<PathBuf>>;

/// The result of some builds.
#[derive(Default)]
pub(crate) struct Images {
    /// The ID for each tag.
    pub(crate) ids: Texts,
    pub(crate) builds: Vec<Built>,
    pub(crate) warnings: Vec<String>,
}

pub(super) async fn run(session: &mut Session, all: &ComposeArgs, args: &BuildArgs) -> Result<()> {
    if args.print {
        return Err(Error::usage(
            "--print is not supported, because bake is not; 'compose config' shows what is built",
        ));
    }
    commands::build::names::check(session, args.builder.as_deref())?;
    let mut ctx = ProjectContext::of_file(session, all, &args.services.names).await?;
    ctx.project
        .select(&args.services.names, args.with_dependencies)
        .map_err(invalid)?;
    if let Some(style) = args.progress {
        ctx.progress.style.set(style);
    }
    if args.provenance.as_ref().is_some_and(|it| it != "false") {
        ctx.progress
            .warn("provenance is not supported: the images get no attestation");
    }
    let built = ctx
        .project
        .services
        .iter()
        .filter(|(_, it)| it.build.is_some());
    let names: Vec<String> = built.map(|(name, _)| name.clone()).collect();
    if names.is_empty() {
        ctx.progress.warn("No services to build");
        return Ok(());
    }
    args.flags.build(&ctx, Some(session), names).await
}

/// Builds the images of these services for a stack's deploy. A success is one line.
pub(crate) async fn build_for_stack(
    session: &Session,
    project: &Project,
    (names, withheld): (Vec<String>, Withheld),
    quiet: bool,
) -> Result<Images> {
    /// The further images that the line names.
    const MAX_LISTED: usize = 6;
    if names.is_empty() {
        return Ok(Images::default());
    }
    let (ctx, began) = (
        ProjectContext::of_stack(session, project.clone()),
        Instant::now(),
    );
    let flags = BuildFlags {
        is_for_stack: true,
        withheld,
        ..BuildFlags::to_run(quiet)
    };
    let images = BTreeSet::from_iter(names.iter().map(|it| project.image_of(it)));
    let mut aside = ctx.session(false);
    aside.console.hold_warnings();
    let mut built = flags.build_images(&ctx, Some(&mut aside), names).await?;
    built.warnings = aside.console.take_warnings();
    if !quiet {
        let (images, time) = (notation::text::listed(images, MAX_LISTED), began.elapsed());
        (session.console).line_err(format!("Built {images} in {:.1} s", time.as_secs_f64()));
    }
    Ok(built)
}

/// Replaces builds that differ only in their tags with one that has all the tags.
fn merged(builds: &[Options]) -> Vec<Options> {
    let unnamed = |build: &Options| Options {
        name: String::new(),
        tags: Vec::new(),
        ..build.clone()
    };
    let mut merged = Vec::<Options>::new();
    for build in builds {
        // Another build finds this one by its name.
        let mut contexts = builds.iter().flat_map(|it| it.contexts.values());
        let is_context =
            contexts.any(|it| it.strip_prefix("service:") == Some(build.name.as_str()));
        match merged
            .iter_mut()
            .find(|it| !is_context && unnamed(it) == unnamed(build))
        {
            Some(same) => {
                same.tags.retain(|it| !build.tags.contains(it));
                same.tags.extend_from_slice(&build.tags);
            }
            None => merged.push(build.clone()),
        }
    }
    merged
}

impl BuildFlags {
    pub(super) fn to_run(quiet: bool) -> BuildFlags {
        BuildFlags {
            quiet,
            is_to_run: true,
            ..BuildFlags::default()
        }
    }

    /// Builds these services and those that they use as contexts. Without a session, nothing is written to stdout.
    pub(super) async fn build(
        &self,
        ctx: &ProjectContext,
        session: Option<&mut Session>,
        names: Vec<String>,
    ) -> Result<()> {
        self.build_images(ctx, session, names).await.map(drop)
    }

    async fn build_images(
        &self,
        ctx: &ProjectContext,
        session: Option<&mut Session>,
        mut names: Vec<String>,
    ) -> Result<Images> {
        let (project, mut builds, mut warnings) = (&ctx.project, BTreeMap::new(), Vec::new());
        while let Some(name) = names.pop() {
            if builds.contains_key(&name) {
                continue;
            }
            let service = project.services.get(&name).or(project.disabled.get(&name));
            let Some((service, build)) = service.and_then(|it| Some((it, it.build.clone()?)))
            else {
                return Err(Error::usage(format!(
                    "service {name:?} is used as a build context, but has no build section"
                )));
            };
            let remarks = &mut Remarks::new(format!("services.{name}.build"), &mut warnings);
            let options = self.options(ctx, &name, service, build, remarks)?;
            names.extend(
                options
                    .contexts
                    .values()
                    .filter_map(|it| it.strip_prefix("service:"))
                    .map(str::to_owned),
            );
            builds.insert(name, options);
        }
        warnings
            .iter()
            .for_each(|warning| ctx.progress.warn(warning));
        let progress = match ctx.progress.style.get() {
            _ if self.quiet => Progress::Quiet,
            _ if self.is_for_stack => {
                let asked = std::env::var("BUILDKIT_PROGRESS").unwrap_or_default();
                Progress::from_str(&asked, false).unwrap_or(Progress::Brief)
            }
            Style::Auto => Progress::Auto,
            Style::Tty => Progress::Tty,
            Style::Plain => Progress::Plain,
            Style::Json => Progress::Rawjson,
            Style::Quiet => Progress::Quiet,
        };
        let (mut names, mut builds): (Vec<String>, Vec<Options>) = builds.into_iter().unzip();
        if self.is_for_stack {
            builds = merged(&builds);
            names.clear();
        }
        for name in names.iter().filter(|_| !self.check) {
            let id = format!("Image {}", project.image_of(name));
            ctx.progress.for_tools(&super::json::event(&id, "Building"));
        }
        let tags = Vec::from_iter(builds.iter().map(|it| it.tags.clone()));
        let built =
            commands::build::build(session.unwrap_or(&mut ctx.session(false)), builds, progress)
                .await?;
        for name in names.iter().filter(|_| !self.quiet && !self.check) {
            ctx.progress.say("Image", &project.image_of(name), "Built");
        }
        let mut ids = Texts::new();
        for (tags, built) in tags.into_iter().zip(&built) {
            ids.extend(tags.into_iter().map(|tag| (tag, built.id.clone())));
        }
        Ok(Images {
            ids,
            builds: built,
            warnings: Vec::new(),
        })
    }

    fn options(
        &self,
        ctx: &ProjectContext,
        name: &str,
        service: &Service,
        build: Build,
        remarks: &mut Remarks<'_>,
    ) -> Result<Options> {
        #[rustfmt::skip]
        let Build {
            context, dockerfile, dockerfile_inline, additional_contexts, mut args, cache_from, cache_to, mut entitlements,
            extra_hosts, isolation, labels, network, no_cache, no_cache_filter, mut platforms, privileged, provenance, pull,
            sbom, secrets, shm_size, ssh, tags, target, ulimits,
        } = build;
        let project = &ctx.project;
        remarks.ignore(
            "isolation",
            &!matches!(isolation.as_str(), "" | "default"),
            "it is for Windows",
        );
        for (key, value) in [("provenance", provenance), ("sbom", sbom)] {
            remarks.ignore(
                key,
                &!matches!(value.as_str(), "" | "false"),
                "attestations are not supported",
            );
        }
        for arg in &self.build_arg {
            match arg.split_once('=') {
                Some((name, value)) => args.insert(name.to_owned(), Some(value.to_owned())),
                None => args.insert(arg.clone(), project.environment.get(arg).cloned()),
            };
        }
        if platforms.is_empty() || self.is_to_run && platforms.len() > 1 {
            platforms = ctx
                .platform(service)
                .map(str::to_owned)
                .into_iter()
                .collect();
        }
        entitlements.extend(privileged.then(|| "security.insecure".to_owned()));
        Ok(Options {
            name: name.to_owned(),
            dockerfile: match dockerfile.as_str() {
                _ if !dockerfile_inline.is_empty() => Dockerfile::Inline(dockerfile_inline),
                "" | "Dockerfile" => Dockerfile::Default,
                _ if Path::new(&context).is_dir() => {
                    Dockerfile::Path(Path::new(&context).join(&dockerfile))
                }
                _ => Dockerfile::Path(dockerfile.into()),
            },
            tags: [vec![project.image_of(name)], tags].concat(),
            args: args
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            // Omit the service name and Starling's version, so that identical builds produce one image, even after an
            // upgrade.
            labels: labels
                .into_iter()
                .chain([(labels::PROJECT.to_owned(), project.name.clone())])
                .collect(),
            contexts: additional_contexts,
            target: Some(target).filter(|it| !it.is_empty()),
            no_cache: no_cache || self.no_cache,
            pull: pull || self.pull,
            push: self.push && !service.image.is_empty(),
            load: true,
            stack: self.is_for_stack.then(|| project.name.clone()),
            withheld: self.withheld.get(name).cloned().unwrap_or_default(),
            secrets: secrets
                .into_iter()
                .map(|it| secret(project, it, remarks))
                .collect::<Result<_>>()?,
            ssh: [ssh, self.ssh.clone()].concat(),
            network: Some(network).filter(|it| !it.is_empty()),
            extra_hosts: extra_hosts
                .iter()
                .map(|it| format!("{}={}", it.host, it.address))
                .collect(),
            shm_size: Some(shm_size).filter(|it| *it > 0),
            ulimits: ulimits
                .iter()
                .map(|(name, it)| format!("{name}={}:{}", it.soft, it.hard))
                .collect(),
            allow: entitlements,
            check: self.check,
            keep_failed: self.keep_failed,
            limits: self
                .memory
                .iter()
                .map(|bytes| ("memory", bytes.to_string()))
                .collect(),
            context,
            platforms,
            no_cache_filter,
            cache_from,
            cache_to,
            ..Options::default()
        })
    }
}

fn secret(project: &Project, used: FileUse, remarks: &mut Remarks<'_>) -> Result<(String, Secret)> {
    let FileUse {
        source,
        target,
        uid,
        gid,
        mode,
    } = used;
    let key = format!("secrets.{source}");
    if !uid.is_empty() || !gid.is_empty() || mode.is_some() {
        remarks.warn(
            &key,
            "uid, gid and mode are ignored: set them in RUN --mount=type=secret",
        );
    }
    let secret_or_config = project.secrets.get(&source).filter(|it| !it.external);
    let secret_or_config = secret_or_config
        .ok_or_else(|| remarks.error(&key, "a build secret must come from file or environment"))
        .map_err(invalid)?;
    Ok((
        if target.is_empty() { source } else { target },
        Secret::Value(
            project
                .content_of(&key, secret_or_config, &Disk)
                .map_err(invalid)?,
        ),
    ))
}
