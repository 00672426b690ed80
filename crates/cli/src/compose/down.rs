//! `down` and `rm`.

use super::site::Site;
use super::{ComposeArgs, Grace, Services};
use crate::confirm::confirmed;
use crate::error::{Error, Result};
use crate::session::{Session, object};
use api_types::network::Network;
use api_types::volume::{Volume, VolumeList};
use clap::Args;
use compose::containers::{Existing, labels};
use std::collections::BTreeSet;

/// The daemon's label of a volume that nobody has named.
const ANONYMOUS: &str = "com.docker.volume.anonymous";

#[derive(Debug, Clone, Default, Args)]
pub(super) struct DownArgs {
    #[command(flatten)]
    services: Services,
    /// Also remove the file's volumes and the anonymous ones, with their data
    #[arg(short, long)]
    volumes: bool,
    /// Also remove images: those that were built without a name of their own, or all
    #[arg(long, value_name = "WHICH", value_parser = ["local", "all"])]
    rmi: Option<String>,
    /// Also remove containers of 'run', and of services that the file does not have
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    grace: Grace,
}

#[derive(Debug, Clone, Args)]
pub(super) struct RmArgs {
    #[command(flatten)]
    services: Services,
    /// Do not ask
    #[arg(short, long)]
    force: bool,
    /// Stop those that run, and remove them, too
    #[arg(short, long)]
    stop: bool,
    /// Also remove their anonymous volumes
    #[arg(short, long)]
    volumes: bool,
}

pub(super) async fn down(session: &mut Session, all: &ComposeArgs, args: &DownArgs) -> Result<()> {
    let names = &args.services.names;
    let (mut site, containers) = Site::to_change(session, all, names).await?;
    if !all.all_resources {
        site.drop_unused();
    }
    let with_orphans = args.remove_orphans || site.is_set("COMPOSE_REMOVE_ORPHANS");
    let (going, staying): (Vec<_>, Vec<_>) = containers.into_iter().partition(|it| {
        match site.project.services.contains_key(it.service()) {
            true => with_orphans || it.label(labels::ONE_OFF) != "True",
            false => with_orphans && it.is_orphan(&site.project),
        }
    });
    let orphans = staying.iter().filter(|it| it.is_orphan(&site.project));
    site.warn_of_orphans(&Vec::from_iter(orphans.map(|it| it.name().to_owned())));
    let mut rest = leftovers(&site, args, &going).await?;
    // The daemon would let it go, and a container that has only stopped could not start again.
    rest.retain(|(kind, name)| {
        *kind != "Network" || names.is_empty() || !staying.iter().any(|it| it.is_on(name))
    });
    if all.dry_run {
        let containers = going.iter().map(|it| ("Container", it.name().to_owned()));
        return containers.chain(rest).try_for_each(|(kind, name)| {
            session
                .console
                .line(format!("remove   {} {name}", kind.to_lowercase()))
        });
    }
    if going.is_empty() && rest.is_empty() {
        site.progress.warn(format!(
            "No resource found to remove for project {:?}.",
            site.project.name
        ));
    }
    site.remove_all(&going, args.grace, args.volumes).await?;
    site.all(
        rest.iter()
            .map(|(kind, name)| site.remove_unused(kind, name)),
    )
    .await
    .map(drop)
}

/// The networks, volumes and images that go behind the containers. Of the first two, only what the project has made.
async fn leftovers(
    site: &Site,
    args: &DownArgs,
    going: &[Existing],
) -> Result<BTreeSet<(&'static str, String)>> {
    let (project, filters) = (&site.project, site.filters().to_json());
    let (query, has_file) = ([("filters", filters.as_str())], !project.files.is_empty());
    let is_whole = args.services.names.is_empty();
    let mut all = BTreeSet::new();
    for Network { name, .. } in site.client.get::<Vec<Network>>("/networks", &query).await? {
        let declared = project.networks.values().find(|it| it.name == name);
        if declared.map_or(is_whole && project.disabled.is_empty(), |it| !it.external) {
            all.insert(("Network", name));
        }
    }
    if args.volumes {
        let found: VolumeList = site.client.get("/volumes", &query).await?;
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
            match site.other_owner(volume).filter(|_| goes) {
                Some(other) => site.progress.warn(format!(
                    "volume {name} was made in {other} and stays: 'volume rm {name}' removes it"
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
        let found = site.images_named(names).await?;
        all.extend(found.into_keys().map(|name| ("Image", name)));
    }
    Ok(all)
}

pub(super) async fn remove(session: &mut Session, all: &ComposeArgs, args: &RmArgs) -> Result<()> {
    let (site, mut containers) = Site::to_change(session, all, &args.services.names).await?;
    containers.retain(|it| {
        site.project.services.contains_key(it.service())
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
    site.remove_all(&containers, Grace::default(), args.volumes)
        .await
}

impl Site {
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

    /// Anonymous volumes that containers had from their predecessors, by name, so that the daemon has left them. Where another
    /// tool passed them on, only the file tells them from one that the user has declared.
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

    /// A `Network`, `Volume` or `Image`, unless somebody else has it.
    async fn remove_unused(&self, kind: &str, name: &str) -> Result<()> {
        self.progress.say(kind, name, "Removing");
        let path = object(&format!("/{}s", kind.to_lowercase()), name, "")?;
        match self.in_turn(self.client.delete(&path, &[])).await {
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
