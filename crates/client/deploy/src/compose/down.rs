//! `down` and `rm`.

use super::context::ProjectContext;
use super::{ComposeArgs, Grace, Services};
use api_types::network::Network;
use api_types::volume::{Volume, VolumeList};
use clap::Args;
use client::{Error, Result};
use compose::containers::{Existing, labels};
use console::confirm::confirmed;
use console::session::{Session, object};
use std::collections::BTreeSet;

/// The label that the daemon sets on anonymous volumes.
const ANONYMOUS: &str = "com.docker.volume.anonymous";

#[derive(Debug, Clone, Default, Args)]
pub(super) struct DownArgs {
    #[command(flatten)]
    services: Services,
    /// Also remove the volumes declared in the Compose file and anonymous volumes, with their data
    #[arg(short, long)]
    volumes: bool,
    /// Also remove images: "local" for built images without a custom name, or "all"
    #[arg(long, value_name = "WHICH", value_parser = ["local", "all"])]
    rmi: Option<String>,
    /// Also remove containers created by 'run', and those of services not defined in the Compose file
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    grace: Grace,
}

#[derive(Debug, Clone, Args)]
pub(super) struct RmArgs {
    #[command(flatten)]
    services: Services,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Stop running containers and remove them too
    #[arg(short, long)]
    stop: bool,
    /// Also remove their anonymous volumes
    #[arg(short, long)]
    volumes: bool,
}

pub(super) async fn down(session: &mut Session, all: &ComposeArgs, args: &DownArgs) -> Result<()> {
    let names = &args.services.names;
    let (mut ctx, containers) = ProjectContext::to_change(session, all, names).await?;
    if !all.all_resources {
        ctx.drop_unused();
    }
    let with_orphans = args.remove_orphans || ctx.is_set("COMPOSE_REMOVE_ORPHANS");
    let (going, staying): (Vec<_>, Vec<_>) = containers.into_iter().partition(|it| {
        match ctx.project.services.contains_key(it.service()) {
            true => with_orphans || it.label(labels::ONE_OFF) != "True",
            false => with_orphans && it.is_orphan(&ctx.project),
        }
    });
    let orphans = staying.iter().filter(|it| it.is_orphan(&ctx.project));
    ctx.warn_of_orphans(&Vec::from_iter(orphans.map(|it| it.name().to_owned())));
    let mut rest = leftovers(&ctx, args, &going).await?;
    // The daemon would remove the network, and a stopped container could then not start again.
    rest.retain(|(kind, name)| {
        *kind != "Network" || names.is_empty() || !staying.iter().any(|it| it.is_on(name))
    });
    if all.dry_run {
        let containers = going.iter().map(|it| ("Container", it.name().to_owned()));
        let line =
            |(kind, name): (&str, String)| format!("remove   {} {name}\n", kind.to_lowercase());
        let plan: String = containers.chain(rest).map(line).collect();
        return ctx.progress.foresee(&mut session.console, &plan);
    }
    if going.is_empty() && rest.is_empty() {
        ctx.progress.warn(format!(
            "No resource found to remove for project {:?}.",
            ctx.project.name
        ));
    }
    ctx.remove_all(&going, args.grace, args.volumes).await?;
    ctx.all(
        rest.iter()
            .map(|(kind, name)| ctx.remove_unused(kind, name)),
    )
    .await
    .map(drop)
}

/// Returns the networks, volumes and images to remove after the containers. Networks and volumes are included only if
/// the project created them.
async fn leftovers(
    ctx: &ProjectContext,
    args: &DownArgs,
    going: &[Existing],
) -> Result<BTreeSet<(&'static str, String)>> {
    let (project, filters) = (&ctx.project, ctx.filters().to_json());
    let (query, has_file) = ([("filters", filters.as_str())], !project.files.is_empty());
    let is_whole = args.services.names.is_empty();
    let mut all = BTreeSet::new();
    for Network { name, .. } in ctx.client.get::<Vec<Network>>("/networks", &query).await? {
        let declared = project.networks.values().find(|it| it.name == name);
        if declared.map_or(is_whole && project.disabled.is_empty(), |it| !it.external) {
            all.insert(("Network", name));
        }
    }
    if args.volumes {
        let found: VolumeList = ctx.client.get("/volumes", &query).await?;
        for volume in found.volumes.iter().flatten() {
            let name = volume.name.clone();
            let goes = match has_file {
                true => project
                    .volumes
                    .values()
                    .any(|it| it.name == name && !it.external),
                false => {
                    is_whole
                        || going
                            .iter()
                            .flat_map(|it| &it.summary.mounts)
                            .any(|it| it.name == name)
                }
            };
            match ctx.other_owner(volume).filter(|_| goes) {
                Some(other) => ctx.progress.warn(format!(
                    "volume {name} was created in {other} and is kept: 'volume rm {name}' removes it"
                )),
                None => all.extend(goes.then_some(("Volume", name))),
            }
        }
    }
    if let Some(which) = &args.rmi {
        let services = project
            .services
            .iter()
            .filter(|(_, it)| which == "all" || it.image.is_empty());
        let used = going
            .iter()
            .filter(|_| which == "all" && !has_file)
            .map(|it| it.summary.image.clone());
        let names = services.map(|(name, _)| project.image_of(name)).chain(used);
        let found = ctx.images_named(names).await?;
        all.extend(found.into_keys().map(|name| ("Image", name)));
    }
    Ok(all)
}

pub(super) async fn remove(session: &mut Session, all: &ComposeArgs, args: &RmArgs) -> Result<()> {
    let (ctx, mut containers) =
        ProjectContext::to_change(session, all, &args.services.names).await?;
    containers.retain(|it| {
        ctx.project.services.contains_key(it.service())
            && (!it.is_up() || args.stop && it.is_replica())
    });
    if containers.is_empty() {
        return session.console.line("No stopped containers");
    }
    let names: Vec<&str> = containers.iter().map(Existing::name).collect();
    let warning = format!("Going to remove {}", names.join(", "));
    if args.force {
        session.console.line(&warning)?;
    } else if !confirmed(session, &warning)? {
        return Ok(());
    }
    ctx.remove_all(&containers, Grace::default(), args.volumes)
        .await
}

impl ProjectContext {
    async fn remove_all(&self, containers: &[Existing], grace: Grace, volumes: bool) -> Result<()> {
        let service = async |name: &str| {
            let own = containers.iter().filter(|it| it.service() == name);
            self.all(own.map(|it| self.remove(it, grace, volumes)))
                .await
                .map(drop)
        };
        let orphans = containers.iter().filter(|it| it.is_orphan(&self.project));
        let (own, orphans) = tokio::join!(
            self.downwards(service),
            self.all(orphans.map(|it| self.remove(it, grace, volumes)))
        );
        own.and(orphans)?;
        if volumes {
            let inherited = self.inherited_volumes(containers).await?;
            self.all(
                inherited
                    .iter()
                    .map(|name| self.remove_unused("Volume", name)),
            )
            .await?;
        }
        Ok(())
    }

    /// Returns the anonymous volumes that containers inherited by name from their predecessors, which the daemon
    /// therefore did not remove. If another tool passed them on, only the Compose file distinguishes them from declared
    /// volumes.
    async fn inherited_volumes(&self, containers: &[Existing]) -> Result<Vec<String>> {
        let labelled = containers
            .iter()
            .flat_map(|it| it.label(labels::INHERITED).split_terminator(','));
        let described = containers
            .iter()
            .filter(|it| self.has(it) && !self.project.files.is_empty());
        let mounted = described.flat_map(|it| &it.summary.mounts).filter(|mount| {
            mount.kind == "volume"
                && self
                    .project
                    .volumes
                    .values()
                    .all(|it| it.name != mount.name)
        });
        let names = labelled
            .map(str::to_owned)
            .chain(mounted.map(|it| it.name.clone()));
        let mut found = self
            .look_up::<Volume>(names, |name| object("/volumes", name, ""))
            .await?;
        found.retain(|_, volume| volume.labels.iter().any(|it| it.contains_key(ANONYMOUS)));
        Ok(found.into_keys().collect())
    }

    /// Removes a `Network`, `Volume` or `Image`, unless it is still in use.
    async fn remove_unused(&self, kind: &str, name: &str) -> Result<()> {
        self.progress.say(kind, name, "Removing");
        let path = object(&format!("/{}s", kind.to_lowercase()), name, "")?;
        match self.limited(self.client.delete(&path, &[])).await {
            Ok(_) | Err(Error::Api { status: 404, .. }) => self.progress.say(kind, name, "Removed"),
            Err(Error::Api {
                status: 403 | 409, ..
            }) => self.progress.say(kind, name, "Resource is still in use"),
            Err(err) => return Err(err),
        }
        Ok(())
    }

    pub(super) fn warn_of_orphans(&self, names: &[String]) {
        if !names.is_empty() && !self.is_set("COMPOSE_IGNORE_ORPHANS") {
            let names = names.join(", ");
            self.progress.warn(format!("Found orphan containers ({names}): the file has no such service. --remove-orphans removes them"));
        }
    }
}
