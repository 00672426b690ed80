//! `volume backup`. The commands are the same on a manager and on a host without a swarm.

pub mod create;
mod files;
mod keep;
mod list;
mod read;
pub(crate) mod target;
mod verify;

pub use list::had_label;

pub(super) use files::backup_at;
pub(super) use list::{stored, summary};
pub(super) use read::restore_as_retired;
pub(crate) use read::{RestoreArgs, restore_volume};

use api_types::Timestamp;
use api_types::volume_backup::Overview;
use clap::Subcommand;
use client::{BoxedFuture, Query, Result};
use console::session::{Session, object};
use notation::units::human_size;

const PATH: &str = "/volume-backups";
const SIZE_DIGITS: usize = 3;
/// The characters of a backup's ID that are shown, as in restic.
const SHORT_ID: usize = 8;

pub(super) const HELP: &str = "\
Run this on a manager, or on a host without a swarm. Each volume has a restic
repository in the destination. The label starling.backup schedules backups.

Examples:
  starling backup set /mnt/backups --passphrase-file ~/.keys/pass.txt
  starling service update --label-add starling.backup=every=1h,keep-last=24 db
  starling volume backup restore data --as data-copy";

/// The subcommands for backups of volumes.
#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Back up volumes now
    #[command(
        after_help = "In a swarm, the volumes must be claimed.\n\nExamples:\n  starling volume backup create data\n  starling volume backup create --cancel data"
    )]
    Create(create::CreateArgs),
    /// List the backups of a volume, or the last one of each volume
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  starling volume backup ls\n  starling volume backup ls data"
    )]
    Ls(list::ListArgs),
    /// Check the backups of a volume and test a restore, or repair them
    #[command(after_help = verify::HELP)]
    Verify(verify::VerifyArgs),
    /// List the files in a backup
    #[command(after_help = "Example:\n  starling volume backup files data images --at 24h")]
    Files(files::FilesArgs),
    /// Write a file or a directory of a backup to STDOUT or to a file
    #[command(
        after_help = "Examples:\n  starling volume backup cat data images/logo.png -o logo.png\n  starling volume backup cat data images --tar | tar -x"
    )]
    Cat(files::CatArgs),
    /// Keep backups whatever the retention says, or let them expire again
    #[command(
        after_help = "Examples:\n  starling volume backup hold data 4f2a91c3\n  starling volume backup hold --release data 4f2a91c3\n  starling volume backup hold --release --passed-over data"
    )]
    Hold(keep::HoldArgs),
    /// Delete backups
    #[command(
        visible_alias = "remove",
        after_help = "Example:\n  starling volume backup rm data 4f2a91c3"
    )]
    Rm(keep::Named),
    /// Create a volume, or replace its content or one path, from a backup
    #[command(
        after_help = "This works like 'volume import', with the volume's newest backup unless you choose one.\nWith --force, the swarm stops the services of a claimed volume meanwhile, and keeps its data as an old copy.\nWith --force and --node, it takes the place of a volume whose host is lost.\n\nExamples:\n  starling volume backup restore data --at 2h --as data-before\n  starling volume backup restore --force --node w2 data\n  starling volume backup restore data --path images/logo.png"
    )]
    Restore(RestoreArgs),
}

pub(super) async fn run(session: &mut Session, command: &BackupCommand) -> Result<()> {
    match command {
        BackupCommand::Create(args) => create::run(session, args).await,
        BackupCommand::Ls(args) => list::run(session, args).await,
        BackupCommand::Verify(args) => verify::run(session, args).await,
        BackupCommand::Files(args) => files::list(session, args).await,
        BackupCommand::Cat(args) => files::cat(session, args).await,
        BackupCommand::Hold(args) => keep::hold(session, args).await,
        BackupCommand::Rm(args) => keep::remove(session, args).await,
        BackupCommand::Restore(args) => match &args.path {
            Some(path) => files::restore(session, args, path).await,
            None => restore_volume(session, args).await,
        },
    }
}

/// Asks the daemon to check the backup labels of a container, before anything is created. Docker's would ignore them.
pub fn check_labels<'a>(
    client: &'a client::Client,
    labels: &'a api_types::StringMap,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        client.require_starling("a label for backups").await?;
        let path = format!("{PATH}/labels");
        client.post(&path, &[], Some(labels)).await.map(drop)
    })
}

fn path(volume: &str, action: &str) -> Result<String> {
    object(PATH, volume, &format!("/{action}"))
}

async fn overview(session: &Session, query: Query<'_>) -> Result<Overview> {
    session.client.get(PATH, query).await
}

pub(super) fn short(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

pub(crate) fn size(bytes: u64) -> String {
    human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS)
}

/// A time in whole seconds, as `--at` takes it.
pub(super) fn time(at: Timestamp) -> String {
    Timestamp::new(at.unix_seconds(), 0).to_string()
}
