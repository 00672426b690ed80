//! `volume backup files`, `cat` and `restore --path`.

use super::read::{RestoreArgs, describe};
use super::{path, size, time};
use api_types::volume_backup::{File, Files, RestoredPath};
use clap::Args;
use client::{Error, Result};
use console::listing::{Format, Layout, row};
use console::past::Past;
use console::session::Session;
use std::path::PathBuf;

const FILES: Layout = Layout {
    headings: &[
        ("Name", "NAME"),
        ("Type", "TYPE"),
        ("Size", "SIZE"),
        ("Modified", "MODIFIED"),
    ],
    table: r"{{.Name}}\t{{.Type}}\t{{.Size}}\t{{.Modified}}",
};

/// One backup of a volume.
#[derive(Debug, Clone, Args)]
struct Source {
    /// Name of the volume that was backed up
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// Take the newest backup at or before this time: 2h or 1d ago, 06:08 local time, or '2026-01-02 15:04:05+01'
    #[arg(long, value_name = "TIME", value_parser = Past::parse)]
    at: Option<Past>,
    /// Take the backup whose ID begins with this
    #[arg(long, value_name = "ID", conflicts_with = "at", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    id: Option<String>,
}

/// Flags of `volume backup files`.
#[derive(Debug, Clone, Args)]
pub struct FilesArgs {
    #[command(flatten)]
    source: Source,
    /// A directory or a file, from the volume's root
    #[arg(value_name = "PATH", default_value = "/")]
    path: String,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

/// Flags of `volume backup cat`.
#[derive(Debug, Clone, Args)]
pub struct CatArgs {
    #[command(flatten)]
    source: Source,
    /// A file, from the volume's root
    #[arg(value_name = "PATH")]
    path: String,
    /// PATH is a directory: write it as a tar archive
    #[arg(long)]
    tar: bool,
    /// Write to this file, which appears only once it is complete
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Source {
    /// Lists the path `below` in the backup, and prints to stderr which backup was chosen.
    /// With `searches`, that is the last one that has the path.
    async fn files(&self, session: &Session, below: &str, searches: bool) -> Result<Files> {
        let at = self.at.as_ref().map(Past::query);
        (self.at.iter().map(Past::line)).for_each(|it| session.console.line_err(it));
        let query = [
            ("at", at.as_deref()),
            ("search", searches.then_some("1")),
            ("id", self.id.as_deref()),
            ("path", Some(below)),
        ];
        let query = Vec::from_iter(
            query
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?))),
        );
        let found: Files = session
            .client
            .get(&path(&self.volume, "files")?, &query)
            .await?;
        session
            .console
            .line_err(format!("{}: {}", self.volume, describe(&found.backup, "")));
        found
            .warnings
            .iter()
            .for_each(|warning| session.console.line_err(format!("WARNING: {warning}")));
        Ok(found)
    }
}

/// The backup that a restore takes for a time, and the warnings about that choice.
pub(in crate::volume) async fn backup_at(
    session: &Session,
    volume: &str,
    at: &str,
) -> Result<Files> {
    session
        .client
        .get(&path(volume, "files")?, &[("at", at), ("path", "/")])
        .await
}

pub(super) async fn list(session: &mut Session, args: &FilesArgs) -> Result<()> {
    let found = args.source.files(session, &args.path, false).await?;
    let describe = |file: File| {
        row([
            ("Name", file.name.into()),
            ("Type", file.kind.into()),
            ("Size", size(file.size).into()),
            ("Modified", time(file.modified).into()),
        ])
    };
    Format {
        format: args.format.clone(),
        quiet: false,
    }
    .write(
        session,
        &FILES,
        found.files.into_iter().map(describe).collect(),
    )?;
    match found.omitted {
        0 => Ok(()),
        count => Err(Error::Failed(format!(
            "the directory has {count} more entries: name one, or use 'volume backup cat --tar'"
        ))),
    }
}

pub(super) async fn cat(session: &mut Session, args: &CatArgs) -> Result<()> {
    let id = args
        .source
        .files(session, &args.path, false)
        .await?
        .backup
        .id;
    let (volume, mut query) = (
        &args.source.volume,
        vec![("id", id.as_str()), ("path", &args.path)],
    );
    query.extend(args.tar.then_some(("tar", "1")));
    let output = args
        .output
        .as_deref()
        .filter(|file| file.as_os_str() != "-");
    match crate::image::save_archive(session, &path(volume, "content")?, &query, output).await {
        Err(error @ Error::Transport(_)) => Err(Error::Failed(format!(
            "{} is incomplete: {error}; 'starling volume backup verify --read-data {volume}' looks for damage",
            args.path
        ))),
        saved => saved,
    }
}

pub(super) async fn restore(session: &mut Session, args: &RestoreArgs, below: &str) -> Result<()> {
    let (volume, at, id) = (args.volume.clone(), args.at.clone(), args.id.clone());
    let id = Source { volume, at, id }
        .files(session, below, true)
        .await?
        .backup
        .id;
    let (volume, mut query) = (&args.volume, vec![("id", id.as_str()), ("path", below)]);
    query.extend(args.node.as_deref().map(|node| ("node", node)));
    query.extend(args.force.then_some(("force", "1")));
    let route = path(volume, "path")?;
    let RestoredPath { replaced } = session
        .client
        .post_json(&route, &query, None::<&()>)
        .await?;
    session.console.line(match replaced.is_empty() {
        true => format!("restored {below} in {volume}"),
        false => format!("restored {below} in {volume}; what was there is now {replaced}"),
    })
}
