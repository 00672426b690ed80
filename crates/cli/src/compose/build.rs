//! `compose build`, and the key `build` as options of the builder.

use super::progress::Style;
use super::site::Site;
use super::{ComposeArgs, Services};
use crate::build::{Dockerfile, Options, Progress, Secret};
use crate::error::{Error, Result};
use crate::project::Disk;
use crate::session::Session;
use clap::Args;
use compose::containers::labels;
use compose::{Build, FileUse, Project, Remarks, Service};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Debug, Clone, Args)]
pub(super) struct BuildArgs {
    #[command(flatten)]
    services: Services,
    /// Also those of the services that these depend on
    #[arg(long)]
    with_dependencies: bool,
    #[command(flatten)]
    flags: BuildFlags,
    /// As before the command's name
    #[arg(long, hide = true)]
    progress: Option<Style>,
    /// Builds run side by side and leave no containers anyway
    #[arg(long = "parallel", aliases = ["force-rm"], hide = true)]
    _always: bool,
    /// There is one
    #[arg(long = "builder", hide = true, value_parser = ["default"])]
    _builder: Option<String>,
    /// Attestations are not built
    #[arg(long = "provenance", alias = "sbom", hide = true, value_parser = ["false"])]
    _attestation: Option<String>,
    /// Refused
    #[arg(long, hide = true)]
    print: bool,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct BuildFlags {
    /// Values for ARG, as NAME=VALUE; a name alone takes the value of this shell
    #[arg(long, value_name = "VARIABLE")]
    build_arg: Vec<String>,
    /// Do every step anew
    #[arg(long)]
    no_cache: bool,
    /// Ask registries for newer base images
    #[arg(long)]
    pull: bool,
    /// Send the images to their registries
    #[arg(long)]
    push: bool,
    /// Show only errors
    #[arg(short, long)]
    quiet: bool,
    /// An SSH agent or keys for RUN --mount=type=ssh: default, or ID=PATH
    #[arg(long, value_name = "AGENT")]
    ssh: Vec<String>,
    /// The most memory of each RUN
    #[arg(short, long, value_name = "BYTES", value_parser = crate::units::parse_bytes)]
    memory: Option<i64>,
    /// Only check the Dockerfiles
    #[arg(long)]
    check: bool,
    /// Leave a step that fails as a container
    #[arg(long)]
    keep_failed: bool,
    /// Of several platforms, only the one that runs here is needed.
    #[arg(skip)]
    is_to_run: bool,
}

pub(super) async fn run(session: &mut Session, all: &ComposeArgs, args: &BuildArgs) -> Result<()> {
    if args.print {
        return Err(Error::usage(
            "--print is not built: there is no bake; 'compose config' shows what is built",
        ));
    }
    let mut site = Site::of_file(session, all, &args.services.names).await?;
    site.project
        .select(&args.services.names, args.with_dependencies)?;
    if let Some(style) = args.progress {
        site.progress.style.set(style);
    }
    let built = site
        .project
        .services
        .iter()
        .filter(|(_, it)| it.build.is_some());
    let names: Vec<String> = built.map(|(name, _)| name.clone()).collect();
    if names.is_empty() {
        site.progress.warn("No services to build");
        return Ok(());
    }
    args.flags.build(&site, Some(session), names).await
}

impl BuildFlags {
    pub(super) fn to_run(quiet: bool) -> BuildFlags {
        BuildFlags {
            quiet,
            is_to_run: true,
            ..BuildFlags::default()
        }
    }

    /// Builds these services and those that they have as contexts. Without a session nothing goes to the standard output.
    pub(super) async fn build(
        &self,
        site: &Site,
        session: Option<&mut Session>,
        mut names: Vec<String>,
    ) -> Result<()> {
        let (project, mut builds, mut warnings) = (&site.project, BTreeMap::new(), Vec::new());
        while let Some(name) = names.pop() {
            if builds.contains_key(&name) {
                continue;
            }
            let service = project.services.get(&name).or(project.disabled.get(&name));
            let Some((service, build)) = service.and_then(|it| Some((it, it.build.clone()?)))
            else {
                return Err(Error::usage(format!(
                    "service {name:?} is named as a context, but has no build"
                )));
            };
            let remarks = &mut Remarks::new(format!("services.{name}.build"), &mut warnings);
            let options = self.options(site, &name, service, build, remarks)?;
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
            .for_each(|warning| site.progress.warn(warning));
        let progress = match site.progress.style.get() {
            _ if self.quiet => Progress::Quiet,
            Style::Auto => Progress::Auto,
            Style::Tty => Progress::Tty,
            Style::Plain => Progress::Plain,
            Style::Json => Progress::Rawjson,
            Style::Quiet => Progress::Quiet,
        };
        let (names, builds): (Vec<String>, Vec<Options>) = builds.into_iter().unzip();
        crate::build::build(
            session.unwrap_or(&mut site.session(false)),
            builds,
            progress,
        )
        .await?;
        for name in names.iter().filter(|_| !self.quiet && !self.check) {
            site.progress.say("Image", &project.image_of(name), "Built");
        }
        Ok(())
    }

    fn options(
        &self,
        site: &Site,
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
        let project = &site.project;
        remarks.ignore(
            "isolation",
            &!matches!(isolation.as_str(), "" | "default"),
            "it is for Windows",
        );
        for (key, value) in [("provenance", provenance), ("sbom", sbom)] {
            remarks.ignore(
                key,
                &!matches!(value.as_str(), "" | "false"),
                "attestations are not built",
            );
        }
        for arg in &self.build_arg {
            match arg.split_once('=') {
                Some((name, value)) => args.insert(name.to_owned(), Some(value.to_owned())),
                None => args.insert(arg.clone(), project.environment.get(arg).cloned()),
            };
        }
        if platforms.is_empty() || self.is_to_run && platforms.len() > 1 {
            platforms = site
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
            // Without the service's name and our version: equal builds make one image, also after an upgrade.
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
            "uid, gid and mode are ignored: give them to RUN --mount=type=secret",
        );
    }
    let secret_or_config = project.secrets.get(&source).filter(|it| !it.external);
    let secret_or_config = secret_or_config
        .ok_or_else(|| remarks.error(&key, "a build takes secrets from file or environment"))?;
    Ok((
        if target.is_empty() { source } else { target },
        Secret::Value(project.content_of(&key, secret_or_config, &Disk)?),
    ))
}
