//! `volume export` and `volume import`.

use super::subtree::{Subtree, directory};
use crate::parse::lists::label;
use api_types::starling::VolumeImported;
use api_types::volume_backup::RestoredPath;
use clap::Args;
use client::{Error, Result};
use console::session::{Session, object};
use notation::text::printable;
use std::io::IsTerminal;
use std::path::PathBuf;
use tokio::io::AsyncRead;

/// The volume of an export or import.
#[derive(Debug, Clone, Args)]
struct Which {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    name: String,
    /// Use the volume of this node (default: the node of its claim, or this host)
    #[arg(long, value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Neither follow nor create a claim
    #[arg(long)]
    no_claim: bool,
}

impl Which {
    fn query(&self, flag: &'static str, is_set: bool) -> Vec<(&str, &str)> {
        let mut query = Vec::from_iter(self.node.as_deref().map(|node| ("node", node)));
        query.extend(self.no_claim.then_some(("noClaim", "1")));
        query.extend(is_set.then_some((flag, "1")));
        query
    }
}

/// Flags of `volume export`.
#[derive(Debug, Clone, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    volume: Which,
    /// Write to a file instead of STDOUT
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Read the files while containers write to them, without a snapshot; the copy may be inconsistent
    #[arg(long)]
    live: bool,
    /// Fail if the snapshot would pause the volume's writers for longer (default: a container's label, or 5s)
    #[arg(long, value_name = "DURATION", value_parser = notation::units::parse_positive_duration, conflicts_with = "live")]
    max_pause: Option<i64>,
    /// Write only this directory of the volume, as if it were all of it
    #[arg(long, value_name = "DIRECTORY", value_parser = directory)]
    path: Option<String>,
    /// Put the files into this directory of the archive
    #[arg(long, value_name = "DIRECTORY", value_parser = directory)]
    prefix: Option<String>,
}

/// Flags of `volume import`.
#[derive(Debug, Clone, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    volume: Which,
    /// A tar archive, plain or compressed with gzip, bzip2, xz or zstd (default: STDIN)
    #[arg(value_name = "FILE|-")]
    file: Option<PathBuf>,
    /// Replace all files of a volume that is not empty, or the volume of a lost host
    #[arg(short, long)]
    force: bool,
    /// Set labels if the volume is created (NAME=VALUE)
    #[arg(long, value_name = "LABEL", value_parser = label)]
    label: Vec<(String, String)>,
    /// Fill only this missing or empty directory of a volume, which may be in use. With --force, what is there gets
    /// another name
    #[arg(long, value_name = "DIRECTORY", value_parser = inner_directory, conflicts_with = "label")]
    path: Option<String>,
}

fn inner_directory(text: &str) -> std::result::Result<String, String> {
    let path = Some(directory(text)?).filter(|it| !it.is_empty());
    path.ok_or_else(|| "leave the option out to fill the whole volume".into())
}

pub(crate) async fn export(session: &mut Session, args: &ExportArgs) -> Result<()> {
    let name = &args.volume.name;
    let path = object("/volumes", name, "/export")?;
    let max_pause = args.max_pause.map(notation::units::format_duration);
    let mut query = args.volume.query("live", args.live);
    query.extend(max_pause.as_deref().map(|it| ("maxPause", it)));
    let output = args
        .output
        .as_deref()
        .filter(|file| file.as_os_str() != "-");
    let [from, into] = [&args.path, &args.prefix].map(|it| it.as_deref().unwrap_or_default());
    let subtree = (!from.is_empty() || !into.is_empty()).then(|| Subtree::new(from, into));
    let saved = crate::image::save_subtree(session, &path, &query, output, subtree).await;
    saved.map_err(|error| match error {
        Error::Transport(_) => Error::Failed(format!(
            "the export of volume {name} is incomplete: {error}; the log of the daemon on the volume's host may have the reason"
        )),
        error => error,
    })
}

pub(crate) async fn import(session: &mut Session, args: &ImportArgs) -> Result<()> {
    let name = &args.volume.name;
    let path = match args.path {
        Some(_) => object("/volumes", name, "/directory")?,
        None => object("/volumes", name, "/import")?,
    };
    let labels = Vec::from_iter(
        args.label
            .iter()
            .map(|(key, value)| format!("{key}={value}")),
    );
    let mut query = args.volume.query("force", args.force);
    query.extend(labels.iter().map(|label| ("label", label.as_str())));
    query.extend(args.path.as_deref().map(|it| ("path", it)));
    let archive = open(args).await?;
    let mut response = session.client.upload(&path, &query, archive).await?;
    let mut json = Vec::new();
    while let Some(bytes) = response.next().await? {
        json.extend_from_slice(&bytes);
    }
    let invalid = |error: api_types::DecodeError| Error::Answer {
        path: path.clone(),
        why: error.to_string(),
    };
    if args.path.is_none() {
        return report_import(
            session,
            name,
            &api_types::from_json(&json).map_err(invalid)?,
        );
    }
    let RestoredPath { replaced } = api_types::from_json(&json).map_err(invalid)?;
    if !replaced.is_empty() {
        (session.console).line_err(format!("what was there is now {}", printable(&replaced)));
    }
    session.console.line(name)
}

/// Prints what has become of the claim of a volume that was imported or restored, and then its name.
pub(super) fn report_import(
    session: &mut Session,
    name: &str,
    answer: &VolumeImported,
) -> Result<()> {
    for warning in &answer.warnings {
        session.console.line_err(format!("WARNING: {warning}"));
    }
    if !answer.claimed_on.is_empty() {
        let host = &answer.claimed_on;
        session.console.line_err(format!(
            "volume {name} is claimed on {host}: its tasks run there"
        ));
    }
    session.console.line(name)
}

async fn open(args: &ImportArgs) -> Result<Box<dyn AsyncRead + Send + Unpin>> {
    let Some(path) = args.file.as_ref().filter(|file| file.as_os_str() != "-") else {
        if std::io::stdin().is_terminal() {
            return Err(Error::usage(
                "cannot read an archive from a terminal: name its file, or send it through a pipe",
            ));
        }
        return Ok(Box::new(tokio::io::stdin()));
    };
    let opened = match path.is_dir() {
        true => Err(std::io::ErrorKind::IsADirectory.into()),
        false => tokio::fs::File::open(path).await,
    };
    let what = format!("cannot open {}", path.display());
    Ok(Box::new(
        opened.map_err(|source| Error::File { what, source })?,
    ))
}
