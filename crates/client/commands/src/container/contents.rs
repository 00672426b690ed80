//! Commands on a container's whole filesystem: `diff`, `export` and `commit`.

use super::{given, path};
use crate::parse::flag;
use api_types::files::{CommitResponse, FileChange};
use clap::Args;
use client::{Error, Result};
use console::reference::Reference;
use console::session::Session;
use std::path::PathBuf;

/// Flags of `diff`.
#[derive(Debug, Clone, Args)]
pub struct DiffArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
}

/// Flags of `export`.
#[derive(Debug, Clone, Args)]
pub struct ExportArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Write to a file instead of STDOUT
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Flags of `commit`.
#[derive(Debug, Clone, Args)]
pub struct CommitArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// The name of the new image
    #[arg(value_name = "REPOSITORY[:TAG]")]
    image: Option<String>,
    /// Author of the image
    #[arg(short, long, value_name = "NAME")]
    author: Option<String>,
    /// Apply a Dockerfile instruction to the image, e.g. 'ENV A=1'
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Commit message for the image's history
    #[arg(short, long, value_name = "TEXT")]
    message: Option<String>,
    /// Pause the container during the commit (default true)
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pause: Option<bool>,
}

pub(super) async fn diff(session: &mut Session, args: &DiffArgs) -> Result<()> {
    let changes: Option<Vec<FileChange>> = session
        .client
        .get(&path(&args.container, "/changes")?, &[])
        .await?;
    let line = |change: &FileChange| match change.kind {
        1 => format!("A {}\n", change.path),
        2 => format!("D {}\n", change.path),
        _ => format!("C {}\n", change.path),
    };
    let text: String = changes.iter().flatten().map(line).collect();
    session.console.text(&text)
}

pub(super) async fn export(session: &mut Session, args: &ExportArgs) -> Result<()> {
    crate::image::save_archive(
        session,
        &path(&args.container, "/export")?,
        &[],
        args.output.as_deref(),
    )
    .await
}

pub(super) async fn commit(session: &mut Session, args: &CommitArgs) -> Result<()> {
    let image = args
        .image
        .as_deref()
        .map(Reference::parse)
        .transpose()
        .map_err(Error::Usage)?;
    let image = image.map(Reference::with_default_tag);
    if image.as_ref().is_some_and(|image| image.digest.is_some()) {
        return Err(Error::usage(
            "refusing to create a tag with a digest reference",
        ));
    }
    let mut query = given([
        ("container", Some(&args.container)),
        ("repo", image.as_ref().map(|image| image.name.as_str())),
        ("tag", image.as_ref().and_then(|image| image.tag.as_deref())),
        ("author", args.author.as_deref()),
        ("comment", args.message.as_deref()),
        ("pause", (args.pause == Some(false)).then_some("0")),
    ]);
    query.extend(
        args.change
            .iter()
            .map(|change| ("changes", change.as_str())),
    );
    let made: CommitResponse = session
        .client
        .post_json("/commit", &query, None::<&()>)
        .await?;
    session.console.line(made.id)
}
