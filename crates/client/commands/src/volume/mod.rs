//! `volume`: manages this host's volumes and the swarm's volume claims.

mod archive;
pub mod backup;
mod claim;
pub(crate) mod claims;
mod copies;
mod history;
pub mod moves;
mod old_copies;
mod standbys;
pub(crate) mod subtree;

pub use copies::{NewVolumes, TogetherFlags, follow_restore, restore_together, undo_restore};

use crate::parse::lists::{key_value, label, map};
use api_types::volume::{Volume, VolumeCreateRequest, VolumeList, VolumePruneResponse};
use claim::{ClaimArgs, ReleaseArgs};
use claims::WITH_CLAIMS;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::confirm::confirmed;
use console::inspect::{InspectFormat, inspect};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::{Session, filter_query, filters, object};
use moves::MoveArgs;
use notation::units::human_size;

const LAYOUT: Layout = Layout {
    headings: &[
        ("Driver", "DRIVER"),
        ("Name", "VOLUME NAME"),
        ("Scope", "SCOPE"),
        ("Mountpoint", "MOUNTPOINT"),
        ("Labels", "LABELS"),
        ("Label", ""),
        ("Links", "LINKS"),
        ("Size", "SIZE"),
        ("Availability", "AVAILABILITY"),
        ("Group", "GROUP"),
        ("Status", "STATUS"),
        ("Backup", "BACKUP"),
    ],
    table: r"{{.Driver}}\t{{.Name}}",
};
const WITH_BACKUPS: Layout = Layout {
    table: r"{{.Driver}}\t{{.Name}}\t{{.Backup}}",
    ..LAYOUT
};
const SIZE_DIGITS: usize = 4;

/// The subcommands for volumes.
#[derive(Debug, Clone, Subcommand)]
pub enum VolumeCommand {
    /// Create a volume
    #[command(
        after_help = "Examples:\n  starling volume create data\n  starling volume create -o type=tmpfs -o device=tmpfs -o o=size=64m scratch"
    )]
    Create(CreateArgs),
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Display detailed information on one or more volumes
    Inspect(InspectArgs),
    /// Remove one or more unused volumes
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Write the content of a volume to a tar archive
    #[command(
        after_help = "Containers that write to the volume are paused briefly, for a snapshot. On a manager, a claimed volume is read from its node.\n\nExamples:\n  starling volume export data -o data.tar\n  starling volume export data | gzip >data.tar.gz"
    )]
    Export(archive::ExportArgs),
    /// Create a volume, or replace its content, from a tar archive
    #[command(
        after_help = "On a manager, a claimed volume is restored on its node. Any other volume is\nclaimed where it is imported, so that its service starts there. With --force\nand --node, the archive takes the place of a volume whose host is lost.\n\nExamples:\n  starling volume import data data.tar.gz\n  starling volume import --force --node w2 data <data.tar"
    )]
    Import(archive::ImportArgs),
    /// Manage backups of volumes
    #[command(after_help = backup::HELP)]
    Backup {
        /// What to do.
        #[command(subcommand)]
        command: backup::BackupCommand,
    },
    /// Remove unused local volumes, or the old copies of claimed volumes
    Prune(PruneArgs),
    /// List a volume's current copy, standbys, old copies and backups
    #[command(
        after_help = "Run this on a manager, or on a host without a swarm. 'volume use' chooses one.\n\nExample:\n  starling volume copies data"
    )]
    Copies(copies::CopiesArgs),
    /// List the failovers and moves of volumes, with their causes, pauses and losses
    #[command(
        after_help = "Run this on a manager. The swarm keeps the last 2,000.\n\nExamples:\n  starling volume history\n  starling volume history shop_data"
    )]
    History(history::HistoryArgs),
    /// Make a standby, an old copy or a backup the volume's data; the present data is kept
    #[command(
        after_help = "Run this on a manager, or on a host without a swarm. It says what will be lost,\nstops and starts the volume's services if it must, and waits until they run.\nThe replaced data stays as an old copy, so you can go back.\n\nExamples:\n  starling volume use --dry-run data backup:4f2a91c3\n  starling volume use --force data w2:standby\n  starling volume use --failover --force data w2:standby"
    )]
    Use(copies::UseArgs),
    /// Move a claimed volume and its tasks to another node
    #[command(
        after_help = "Run this on a manager. The tasks run during the first copy, and stop for the\nlast one. If the move fails, they restart where they were.\n\nExamples:\n  starling volume move data w2\n  starling volume move --cancel data"
    )]
    Move(MoveArgs),
    /// Claim a volume for its data on a node
    #[command(
        after_help = "Run this on a manager, for data that 'volume copies' does not list, such as that of\nreplicas which each had their own. Other hosts keep theirs. For a copy in that list,\nrun 'volume use', which also says what is lost.\n\nExample:\n  starling volume claim data w1"
    )]
    Claim(ClaimArgs),
    /// Give up the claims of volumes; tasks may then start on another host with an empty volume
    #[command(
        after_help = "Run this on a manager. The volume stays on its host, and 'volume ls' lists it as released.\n\nExample:\n  starling volume release data"
    )]
    Release(ReleaseArgs),
}

/// Flags of `volume create`.
#[derive(Debug, Clone, Default, Args)]
pub struct CreateArgs {
    /// Name of the volume (default: a generated name)
    #[arg(value_name = "VOLUME")]
    pub name: Option<String>,
    /// Volume driver name
    #[arg(short, long, value_name = "DRIVER", default_value = "local")]
    pub driver: String,
    /// Set labels (NAME=VALUE)
    #[arg(long, value_name = "LABEL", value_parser = label)]
    pub label: Vec<(String, String)>,
    /// Set driver-specific options (NAME=VALUE)
    #[arg(short, long, value_name = "OPTION", value_parser = key_value)]
    pub opt: Vec<(String, String)>,
}

/// Flags of `volume ls`.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Filter by name=, driver=, label=, scope= or dangling=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
    /// Only display volume names
    #[arg(short, long)]
    pub quiet: bool,
    /// Display only the swarm's volume claims, with the fields Name, Host, Status, Service, NodeID, Phase, Move,
    /// Retired, Backup and Standby
    #[arg(long)]
    pub cluster: bool,
}

/// Flags of `volume inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Volume names
    #[arg(required = true, value_name = "VOLUME")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Flags of `volume rm`.
#[derive(Debug, Clone, Default, Args)]
pub struct RmArgs {
    /// Volume names
    #[arg(required = true, value_name = "VOLUME")]
    pub names: Vec<String>,
    /// Do not fail if the volume does not exist, or if a service without tasks mounts it
    #[arg(short, long)]
    pub force: bool,
    /// Remove the copy of a claimed volume on this node, from a manager
    #[arg(long, value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub node: Option<String>,
}

/// Flags of `volume prune`.
#[derive(Debug, Clone, Default, Args)]
pub struct PruneArgs {
    /// Remove all unused volumes, not just anonymous ones
    #[arg(short, long)]
    pub all: bool,
    /// Filter by label= or label!=
    #[arg(long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub force: bool,
    /// From a manager, remove the old copies that failovers, moves and restores have left on all hosts
    #[arg(long, conflicts_with_all = ["all", "filter"])]
    pub old_copies: bool,
    /// With --old-copies, only those of these volumes
    #[arg(value_name = "VOLUME", requires = "old_copies")]
    pub volumes: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a VolumeCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            VolumeCommand::Create(args) => {
                let request = VolumeCreateRequest {
                    driver: args.driver.clone(),
                    driver_opts: map(&args.opt),
                    labels: map(&args.label),
                    name: args.name.clone().unwrap_or_default(),
                };
                let created: Volume = session
                    .client
                    .post_json("/volumes/create", &[], Some(&request))
                    .await?;
                session.console.line(&created.name)
            }
            VolumeCommand::Export(args) => archive::export(session, args).await,
            VolumeCommand::Import(args) => archive::import(session, args).await,
            VolumeCommand::Backup { command } => backup::run(session, command).await,
            VolumeCommand::Ls(args) => list(session, args).await,
            VolumeCommand::Inspect(args) => {
                inspect(session, &args.names, &args.format, inspect_one).await
            }
            VolumeCommand::Rm(args) => {
                let query: &[(&str, &str)] = match args.force {
                    // A script for Docker means only that the volume may be missing.
                    true if console::program::is_docker() => &[("force", "1")],
                    true => &[("force", "1"), ("evenIfMounted", "1")],
                    false => &[],
                };
                let volumes = match &args.node {
                    Some(node) => object("/nodes", node, "/engine/volumes")?,
                    None => "/volumes".into(),
                };
                session
                    .each(&args.names, async |session: &mut Session, name: &str| {
                        let path = object(&volumes, name, "")?;
                        match session.client.delete(&path, query).await {
                            Err(err) if err.is_not_found() && args.node.is_none() => {
                                Err(elsewhere(session, name, err).await)
                            }
                            removed => removed.map(|_| name.to_owned()),
                        }
                    })
                    .await
            }
            VolumeCommand::Prune(args) => match args.old_copies {
                true => old_copies::prune(session, &args.volumes, args.force).await,
                false => prune(session, args).await,
            },
            VolumeCommand::History(args) => history::list(session, args).await,
            VolumeCommand::Copies(args) => copies::list(session, args).await,
            VolumeCommand::Use(args) => copies::use_copy(session, args).await,
            VolumeCommand::Move(args) => moves::run(session, args).await,
            VolumeCommand::Claim(args) => claim::claim(session, args).await,
            VolumeCommand::Release(args) => claim::release(session, args).await,
        }
    })
}

/// Extends the error for a volume that this host lacks, if it is claimed on another one.
async fn elsewhere(session: &Session, name: &str, err: Error) -> Error {
    let list: Result<VolumeList> = session.client.get("/volumes", &[WITH_CLAIMS]).await;
    let mut claims = list
        .ok()
        .and_then(|it| it.starling)
        .into_iter()
        .flat_map(|it| it.claims);
    match claims.find(|it| it.volume == name && !it.local) {
        Some(claim) => Error::Failed(format!(
            "{err}\nIt is on {host}: run '{} volume rm --node {host} {name}'",
            console::program::name(),
            host = claim.host
        )),
        None => err,
    }
}

pub(crate) async fn inspect_one(session: &mut Session, name: &str) -> Result<bytes::Bytes> {
    let path = object("/volumes", name, "")?;
    session.client.get_bytes(&path, &[]).await
}

async fn list(session: &mut Session, args: &ListArgs) -> Result<()> {
    let wanted = filter_query(&filters(&args.filter)?);
    // Output for scripts lists only this host's volumes.
    let is_default = !args.quiet && args.format.is_none();
    // Other formats get no new field, so that `json` stays as it is.
    let names_backup = (args.format.as_ref()).is_some_and(|it| it.contains(".Backup"));
    let with_claims = args.cluster || is_default || names_backup;
    let query: Vec<(&str, &str)> = wanted
        .iter()
        .map(|filters| ("filters", filters.as_str()))
        .chain(with_claims.then_some(WITH_CLAIMS))
        .collect();
    if is_default && !args.cluster {
        claims::leave_silent_host(session).await;
    }
    let answer: VolumeList = session.client.get("/volumes", &query).await?;
    for warning in answer.warnings.iter().flatten() {
        session.console.line_err(warning);
    }
    // A volume has no ID, so its name is used.
    let names_only = args.quiet
        && args
            .format
            .as_deref()
            .is_none_or(|format| format == "table");
    let format = Format {
        format: if names_only {
            Some("{{.Name}}".to_owned())
        } else {
            args.format.clone()
        },
        quiet: false,
    };
    let now = api_types::Timestamp::now();
    let shown = answer.starling.as_ref().filter(|_| is_default);
    if let Some(note) = shown.and_then(|it| standbys::unprotected(&it.claims)) {
        session.console.line_err(note);
    }
    if let Some(note) = shown.and_then(claims::retired) {
        session.console.line_err(note);
    }
    if args.cluster {
        if shown.is_some() {
            claims::warn_of_unclaimed(session).await;
        }
        let with_standbys = shown.is_some_and(claims::has_standbys)
            || (args.format.as_ref()).is_some_and(|it| it.contains(".Standby"));
        let with_backups =
            with_standbys || names_backup || (is_default && answer.backups.is_some());
        return claims::list(
            session,
            &format,
            answer,
            with_backups.then_some(now),
            with_standbys,
        );
    }
    let mut volumes = answer.volumes.unwrap_or_default();
    if let Some(ours) = answer
        .starling
        .filter(|it| is_default && (!it.claims.is_empty() || !it.copies.is_empty()))
    {
        let table = claims::table(&volumes, &ours, answer.backups.is_some(), now)?;
        return session.console.write(table.as_bytes());
    }
    volumes.sort_by(|a, b| natural_order(&a.name, &b.name));
    let has_column = is_default && answer.backups.is_some();
    let line = |volume: &Volume| {
        let mut row = volume_row(volume);
        if has_column || names_backup {
            let state = answer.backups.as_ref().and_then(|it| it.get(&volume.name));
            row.insert("Backup".into(), backup::summary(state, now).into());
        }
        row
    };
    let layout = if has_column { &WITH_BACKUPS } else { &LAYOUT };
    format.write(session, layout, volumes.iter().map(line).collect())
}

pub(crate) fn volume_row(volume: &Volume) -> Row {
    let labels = volume.labels.clone().unwrap_or_default();
    let pairs = labels.iter().map(|(name, value)| format!("{name}={value}"));
    let (links, size) = match &volume.usage_data {
        Some(usage) => (
            usage.ref_count.to_string(),
            human_size(usage.size, SIZE_DIGITS),
        ),
        None => ("N/A".to_owned(), "N/A".to_owned()),
    };
    row([
        ("Driver", volume.driver.clone().into()),
        ("Name", volume.name.clone().into()),
        ("Scope", volume.scope.clone().into()),
        ("Mountpoint", volume.mountpoint.clone().into()),
        ("Labels", pairs.collect::<Vec<_>>().join(",").into()),
        ("Label", serde_json::json!(labels)),
        ("Links", links.into()),
        ("Size", size.into()),
        // These fields only apply to cluster volumes.
        ("Availability", "N/A".into()),
        ("Group", "N/A".into()),
        ("Status", "N/A".into()),
    ])
}

async fn prune(session: &mut Session, args: &PruneArgs) -> Result<()> {
    let mut wanted = filters(&args.filter)?;
    if args.all {
        if wanted.contains("all") {
            return Err(Error::usage(
                "conflicting options: cannot specify both --all and --filter all=1",
            ));
        }
        wanted.add("all", "true");
    }
    let which = if args.all { "all" } else { "anonymous" };
    if !args.force
        && !confirmed(
            session,
            &format!(
                "WARNING! This will remove {which} local volumes not used by at least one container."
            ),
        )?
    {
        return Err(Error::Failed("volume prune has been cancelled".to_owned()));
    }
    let query = filter_query(&wanted);
    let query: Vec<(&str, &str)> = query
        .iter()
        .map(|filters| ("filters", filters.as_str()))
        .collect();
    let answer: VolumePruneResponse = session
        .client
        .post_json("/volumes/prune", &query, None::<&()>)
        .await?;
    for warning in &answer.warnings {
        session.console.line_err(warning);
    }
    let deleted = answer.volumes_deleted.unwrap_or_default();
    if !deleted.is_empty() {
        session
            .console
            .line(format!("Deleted Volumes:\n{}\n", deleted.join("\n")))?;
    }
    let bytes = i64::try_from(answer.space_reclaimed).unwrap_or(i64::MAX);
    session.console.line(format!(
        "Total reclaimed space: {}",
        human_size(bytes, SIZE_DIGITS)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line() {
        let volume = Volume {
            driver: "local".into(),
            name: "data".into(),
            scope: "local".into(),
            ..Volume::default()
        };
        let text = Format::default()
            .render(&LAYOUT, vec![volume_row(&volume)])
            .unwrap();
        assert_eq!(text, "DRIVER    VOLUME NAME\nlocal     data\n");
    }
}
