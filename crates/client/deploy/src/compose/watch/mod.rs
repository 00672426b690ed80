//! `watch`: updates containers when source files change.

mod changes;
mod rules;

use super::attached::Interrupts;
use super::build::BuildFlags;
use super::containers::within_mount;
use super::context::{ProjectContext, replicas};
use super::images::ImageFlags;
use super::up::Up;
use super::{ComposeArgs, Grace, Services};
use crate::project::invalid;
use changes::{Changes, Paths};
use clap::Args;
use client::{Error, Result};
use commands::container::copy::copy_list;
use commands::container::inspect_container;
use commands::parse::flag;
use compose::Hook;
use compose::containers::{Existing, UpOptions};
use console::session::{Session, object};
use rules::Rule;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The number of paths per `rm`, far below the kernel's limit for a command line.
const PATHS_PER_RM: usize = 200;
const CANNOT_WATCH: &str = "cannot watch files";

#[derive(Debug, Clone, Args)]
pub(super) struct WatchArgs {
    #[command(flatten)]
    services: Services,
    /// Do not build and start the services first
    #[arg(long)]
    no_up: bool,
    /// Remove the image that a rebuild replaces (default true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    prune: Option<bool>,
    /// Suppress the build output
    #[arg(long)]
    quiet: bool,
}

pub(super) async fn run(session: &Session, all: &ComposeArgs, args: &WatchArgs) -> Result<()> {
    let mut ctx = ProjectContext::of_file(session, all, &args.services.names).await?;
    ctx.project
        .select(&args.services.names, true)
        .map_err(invalid)?;
    ctx.drop_unused();
    ctx.check_directory(&ctx.containers().await?)?;
    // Start watching first, so that files saved during the build are not missed.
    let watcher = Watcher::new(&ctx, args.quiet, args.prune != Some(false))?;
    let work = async {
        if !args.no_up {
            let up = Up {
                images: ImageFlags {
                    build: true,
                    quiet_build: args.quiet,
                    ..ImageFlags::default()
                },
                ..Up::default()
            };
            up.prepare(&ctx, ctx.templates()?).await?.run().await?;
        }
        watcher.run().await
    };
    Interrupts::listen()?.unless(Box::pin(work)).await
}

pub(super) struct Watcher<'a> {
    ctx: &'a ProjectContext,
    changes: Changes,
    at_first: Paths,
    quiet: bool,
    prunes: bool,
}

impl<'a> Watcher<'a> {
    pub(super) fn new(ctx: &'a ProjectContext, quiet: bool, prunes: bool) -> Result<Self> {
        let (changes, at_first) =
            Changes::new(rules::rules(ctx)?).map_err(Error::file(CANNOT_WATCH))?;
        for Rule { service, root, .. } in changes.rules.iter().filter(|it| !it.root.exists()) {
            ctx.progress.warn(format!(
                "service {service:?} watches {}, which does not exist yet",
                root.display()
            ));
        }
        Ok(Watcher {
            ctx,
            changes,
            at_first,
            quiet,
            prunes,
        })
    }

    /// Runs until watching fails. Other errors are only warnings, since a broken file is soon saved again.
    pub(super) async fn run(mut self) -> Result<()> {
        self.ctx.progress.line_by_line();
        self.follow(&self.at_first, |rule| {
            rule.syncs() && rule.watch.initial_sync
        })
        .await?;
        self.ctx.progress.note("Watch enabled");
        loop {
            let paths = self
                .changes
                .next()
                .await
                .map_err(Error::file(CANNOT_WATCH))?;
            self.follow(&paths, |_| true).await?;
        }
    }

    async fn follow(&self, paths: &Paths, counts: fn(&Rule) -> bool) -> Result<()> {
        for service in self.ctx.project.in_order() {
            let rules = self
                .changes
                .rules
                .iter()
                .filter(|rule| rule.service == service && counts(rule));
            let rules: Vec<&Rule> = rules
                .filter(|rule| paths.iter().any(|path| rule.covers(path)))
                .collect();
            if rules.is_empty() {
                continue;
            }
            match self.apply(service, &rules, paths).await {
                Ok(()) | Err(Error::Silent) => {}
                Err(err @ Error::Exit(_)) => return Err(err),
                Err(err) => self
                    .ctx
                    .progress
                    .warn(format!("service {service:?}: {err}")),
            }
        }
        Ok(())
    }

    async fn apply(&self, service: &str, rules: &[&Rule], paths: &Paths) -> Result<()> {
        let mut ctx = self.ctx.clone();
        ctx.select_with_dependents(&[service.to_owned()], |how| how.restart)?;
        let asks = |action: &str| rules.iter().any(|rule| rule.watch.action.ends_with(action));
        if asks("rebuild") {
            ctx.progress.note(format!(
                "Rebuilding service {service:?} after changes were detected"
            ));
            Box::pin(self.rebuild(&ctx, service)).await?;
            // The new container has none of the files that were synced to the old one.
            let own = self
                .changes
                .rules
                .iter()
                .filter(|it| it.service == service && it.syncs() && it.watch.initial_sync);
            let own: Vec<&Rule> = own.collect();
            if !own.is_empty() {
                let (_, there) =
                    Changes::new(rules::rules(&ctx)?).map_err(Error::file(CANNOT_WATCH))?;
                self.sync_all(service, &own, &there).await?;
            }
        }
        let containers = self.sync_all(service, rules, paths).await?;
        if asks("restart") {
            ctx.restart_all(&containers, Grace::default()).await?;
        }
        for hook in rules
            .iter()
            .filter(|it| it.watch.action == "sync+exec")
            .flat_map(|it| &it.watch.exec)
        {
            for container in replicas(&containers, service) {
                ctx.hook(&container.peer(), "exec", hook).await?;
            }
        }
        Ok(())
    }

    async fn rebuild(&self, ctx: &ProjectContext, service: &str) -> Result<()> {
        let before = ctx.images().await?.remove(&ctx.project.image_of(service));
        BuildFlags::to_run(self.quiet)
            .build(ctx, None, vec![service.to_owned()])
            .await?;
        let up = Up {
            options: UpOptions {
                named: vec![service.to_owned()],
                keep_scale: true,
                ..UpOptions::default()
            },
            images: ImageFlags {
                no_build: true,
                pull: Some("missing".to_owned()),
                ..ImageFlags::default()
            },
            ..Up::default()
        };
        up.prepare(ctx, ctx.templates()?).await?.run().await?;
        let old = ctx
            .images_named(before.filter(|_| self.prunes).map(|it| it.id))
            .await?;
        for image in old.values().filter(|it| it.repo_tags.is_empty()) {
            // Another container may still use the image.
            let _ = ctx
                .client
                .delete(&object("/images", &image.id, "")?, &[])
                .await;
        }
        Ok(())
    }

    /// Syncs the paths and returns the project's containers.
    async fn sync_all(
        &self,
        service: &str,
        rules: &[&Rule],
        paths: &Paths,
    ) -> Result<Vec<Existing>> {
        let containers = self.ctx.containers().await?;
        for rule in rules.iter().filter(|rule| rule.syncs()) {
            let paths: Vec<&PathBuf> = paths.iter().filter(|path| rule.covers(path)).collect();
            self.ctx.progress.note(format!(
                "Syncing service {service:?} after {} changes were detected",
                paths.len()
            ));
            self.ctx
                .all(replicas(&containers, service).map(|it| self.sync(it, rule, &paths)))
                .await?;
        }
        Ok(containers)
    }

    async fn sync(&self, container: &Existing, rule: &Rule, paths: &[&PathBuf]) -> Result<()> {
        let (ctx, peer, mounts) = (self.ctx, container.peer(), &container.summary.mounts);
        let working_dir = inspect_container(&ctx.client, &peer.id)
            .await?
            .config
            .unwrap_or_default()
            .working_dir;
        let (mut copied, mut removed) = (BTreeMap::<&str, Vec<_>>::new(), Vec::new());
        let binds = mounts.iter().filter(|it| it.kind == "bind");
        let binds: Vec<(&Path, PathBuf)> = binds
            .map(|it| (Path::new(&it.destination), rules::real(&it.source)))
            .collect();
        // A mount below the target contains more than the copied files.
        let top = rule.target(&rule.root, &working_dir);
        let inner = mounts.iter().map(|it| Path::new(&it.destination));
        let inner: Vec<&Path> = inner
            .filter(|it| it.starts_with(&top) && *it != top)
            .collect();
        let mut spared = Paths::new();
        for path in paths {
            let target = rule.target(path, &working_dir);
            // A bind-mounted file would be copied onto itself in an endless loop.
            if binds.iter().any(|(inside, outside)| {
                target
                    .strip_prefix(inside)
                    .is_ok_and(|rest| outside.join(rest) == **path)
            }) {
                continue;
            }
            if path.symlink_metadata().is_ok() {
                let (directory, name) =
                    within_mount(mounts.iter().map(|it| it.destination.as_str()), &target);
                copied
                    .entry(directory)
                    .or_default()
                    .push(((*path).clone(), name.to_owned()));
            } else if let Some(mount) = inner
                .iter()
                .find(|it| it.starts_with(&target) || target.starts_with(it))
            {
                spared.insert(mount.to_path_buf());
            } else {
                removed.push(target.to_string_lossy().into_owned());
            }
        }
        for mount in spared {
            ctx.progress.warn(format!(
                "{} of {} is a mount: nothing in it is removed",
                mount.display(),
                peer.name
            ));
        }
        for (directory, files) in copied {
            copy_list(&ctx.client, &peer.id, directory, files).await?;
        }
        for paths in removed.chunks(PATHS_PER_RM) {
            let command = [&["rm".to_owned(), "-rf".to_owned()], paths].concat();
            // A crashed container cannot run `rm`, but must still be restarted.
            if let Err(err) = ctx
                .hook(
                    &peer,
                    "rm",
                    &Hook {
                        command,
                        user: "0".to_owned(),
                        ..Hook::default()
                    },
                )
                .await
            {
                ctx.progress.warn(err);
            }
        }
        Ok(())
    }
}
