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
use client::{BoxedFuture, Error, Query, Result};
use console::session::{Session, object};
use notation::reason::Code;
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
    /// Manage where backups are stored
    #[command(
        hide = true,
        after_help = "These are older commands, for volumes only: see 'starling backup'."
    )]
    Target {
        /// What to do.
        #[command(subcommand)]
        command: target::TargetCommand,
    },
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
    /// Check the backups of a volume for damage
    #[command(
        hide = true,
        after_help = "This is an older command: see 'starling volume backup verify'."
    )]
    Check(read::CheckArgs),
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
    /// Remove the damaged data from the backups of a volume
    #[command(
        hide = true,
        after_help = "This is an older name of 'starling volume backup verify --repair'."
    )]
    Repair(read::RepairArgs),
    /// Create a volume, or replace its content or one path, from a backup
    #[command(
        after_help = "This works like 'volume import', with the volume's newest backup unless you choose one.\nWith --force and --node, it takes the place of a volume whose host is lost.\n\nExamples:\n  starling volume backup restore data --at 2h --as data-before\n  starling volume backup restore --force --node w2 data\n  starling volume backup restore data --path images/logo.png"
    )]
    Restore(RestoreArgs),
}

pub(super) async fn run(session: &mut Session, command: &BackupCommand) -> Result<()> {
    match command {
        BackupCommand::Target { command } => target::run(session, command).await,
        BackupCommand::Create(args) => create::run(session, args).await,
        BackupCommand::Ls(args) => list::run(session, args).await,
        BackupCommand::Check(args) => read::check(session, args).await,
        BackupCommand::Verify(args) => verify::run(session, args).await,
        BackupCommand::Files(args) => files::list(session, args).await.map_err(unless_0_4),
        BackupCommand::Cat(args) => files::cat(session, args).await.map_err(unless_0_4),
        BackupCommand::Hold(args) => keep::hold(session, args).await.map_err(unless_0_4),
        BackupCommand::Rm(args) => keep::remove(session, args).await,
        BackupCommand::Repair(args) => read::repair(session, args).await,
        BackupCommand::Restore(args) => match &args.path {
            Some(path) => files::restore(session, args, path).await,
            None => restore_volume(session, args).await,
        },
    }
}

/// Asks the daemon to check the backup labels of a container, before anything is created. Returns false if the daemon does
/// not support backups, and so would ignore the labels.
pub fn check_labels<'a>(
    client: &'a client::Client,
    labels: &'a api_types::StringMap,
) -> BoxedFuture<'a, bool> {
    Box::pin(async move {
        let path = format!("{PATH}/labels");
        match client.post(&path, &[], Some(labels)).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    })
}

fn path(volume: &str, action: &str) -> Result<String> {
    object(PATH, volume, &format!("/{action}"))
}

async fn overview(session: &Session, query: Query<'_>) -> Result<Overview> {
    session.client.get(PATH, query).await.map_err(unless_older)
}

/// Explains the answer of a daemon that lacks the route.
fn unless_older(error: Error) -> Error {
    match &error {
        Error::Api {
            code: Some(Code::NoSuchRoute),
            ..
        } => Error::Failed(
            "this daemon has no backups of volumes: they need starling 0.4.0 or later".into(),
        ),
        _ => error,
    }
}

/// As [`unless_older`], for a route that 0.4.0 lacks too.
fn unless_0_4(error: Error) -> Error {
    match &error {
        Error::Api {
            code: Some(Code::NoSuchRoute),
            ..
        } => Error::Failed(
            "this command needs a daemon with starling 0.5.0 or later: upgrade it".into(),
        ),
        _ => error,
    }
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
