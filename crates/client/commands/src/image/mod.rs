//! `image`: manages images.

mod drafts;
mod list;
mod manifest;
mod prune;
mod push;
mod search;
mod transfer;

pub use transfer::save_archive;
pub(crate) use transfer::save_subtree;

pub use manifest::{ManifestCommand, manifest};
pub use prune::PruneArgs;
pub use push::PushArgs;
pub use search::{SearchArgs, search};

use api_types::image::DeleteResponse;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Result};
use console::inspect::{InspectFormat, inspect};
use console::listing::Format;
use console::reference::Reference;
use console::session::{Session, object};
use std::path::PathBuf;

/// The subcommands for images.
#[derive(Debug, Clone, Subcommand)]
pub enum ImageCommand {
    /// `build`
    #[command(flatten)]
    Build(crate::build::Verb),
    /// List images
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Display detailed information on one or more images
    Inspect(InspectArgs),
    /// Remove one or more images
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Create a tag TARGET that refers to the image SOURCE
    Tag(TagArgs),
    /// Load images from a tar archive or STDIN
    Load(LoadArgs),
    /// Save one or more images to a tar archive (streamed to STDOUT by default)
    Save(SaveArgs),
    /// Import the contents from a tarball to create a filesystem image
    Import(ImportArgs),
    /// Download an image from a registry
    Pull(PullArgs),
    /// Upload an image to a registry
    Push(PushArgs),
    /// Remove unused images
    Prune(PruneArgs),
    /// Show the history of an image
    History(HistoryArgs),
}

/// Flags of `image ls`.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Show only images with this name
    #[arg(value_name = "REPOSITORY[:TAG]")]
    pub name: Option<String>,
    /// Show all images, including intermediate images
    #[arg(short, long)]
    pub all: bool,
    /// Show digests
    #[arg(long)]
    pub digests: bool,
    /// Filter by dangling=, label=, reference=, before=, since= or until=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not truncate IDs
    #[arg(long)]
    pub no_trunc: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Flags of `image inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    pub images: Vec<String>,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Flags of `image rm`.
#[derive(Debug, Clone, Default, Args)]
pub struct RmArgs {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    pub images: Vec<String>,
    /// Force the removal of an image that has several tags
    #[arg(short, long)]
    pub force: bool,
    /// Do not delete untagged parents
    #[arg(long)]
    pub no_prune: bool,
}

/// Flags of `image tag`.
#[derive(Debug, Clone, Default, Args)]
pub struct TagArgs {
    /// Image name or ID
    #[arg(value_name = "SOURCE[:TAG]")]
    pub source: String,
    /// The new tag
    #[arg(value_name = "TARGET[:TAG]")]
    pub target: String,
}

/// Flags of `image load`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling image load -i busybox.tar\n  zcat busybox.tar.gz | starling image load"
)]
pub struct LoadArgs {
    /// Read from a tar archive file instead of STDIN
    #[arg(short, long, value_name = "FILE")]
    pub input: Option<PathBuf>,
    /// Suppress progress output
    #[arg(short, long)]
    pub quiet: bool,
    /// Load only these platforms from a multi-platform archive
    #[arg(long, value_name = "OS/ARCHITECTURE", value_delimiter = ',')]
    pub platform: Vec<String>,
}

/// Flags of `image save`.
#[derive(Debug, Clone, Default, Args)]
pub struct SaveArgs {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    pub images: Vec<String>,
    /// Write to a file instead of STDOUT
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Save only these platforms
    #[arg(long, value_name = "OS/ARCHITECTURE", value_delimiter = ',')]
    pub platform: Vec<String>,
}

/// Flags of `image import`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Example:\n  tar -C rootfs -c . | starling image import --change 'CMD [\"sh\"]' - mine:1"
)]
pub struct ImportArgs {
    /// The archive, or - for STDIN
    #[arg(value_name = "FILE|URL|-")]
    pub source: String,
    /// The image's name
    #[arg(value_name = "REPOSITORY[:TAG]")]
    pub target: Option<String>,
    /// Apply a Dockerfile instruction to the image, such as CMD or ENV
    #[arg(short, long, value_name = "INSTRUCTION")]
    pub change: Vec<String>,
    /// Set the commit message for the image
    #[arg(short, long, value_name = "TEXT")]
    pub message: Option<String>,
    /// Set the image's platform
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
}

/// Flags of `image pull`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling image pull nginx:1.27\n  starling image pull registry.local:5000/team/app@sha256:..."
)]
pub struct PullArgs {
    /// Image name or ID
    #[arg(value_name = "NAME[:TAG|@DIGEST]")]
    pub image: String,
    /// Download all tags of the repository
    #[arg(short, long)]
    pub all_tags: bool,
    /// Pull only this platform
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
    /// Print only the image name
    #[arg(short, long)]
    pub quiet: bool,
}

/// Flags of `image history`.
#[derive(Debug, Clone, Default, Args)]
pub struct HistoryArgs {
    /// Image name or ID
    #[arg(value_name = "IMAGE")]
    pub image: String,
    /// Print sizes and dates in human readable format
    #[arg(short = 'H', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub human: Option<bool>,
    /// Do not truncate output
    #[arg(long)]
    pub no_trunc: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a ImageCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            ImageCommand::Build(verb) => crate::build::run(session, verb).await,
            ImageCommand::Ls(args) => list::list(session, args).await,
            ImageCommand::Inspect(args) => {
                inspect(session, &args.images, &args.format, inspect_one).await
            }
            ImageCommand::Rm(args) => remove(session, args).await,
            ImageCommand::Tag(args) => tag(session, args).await,
            ImageCommand::Load(args) => transfer::load(session, args).await,
            ImageCommand::Save(args) => transfer::save(session, args).await,
            ImageCommand::Import(args) => transfer::import(session, args).await,
            ImageCommand::Pull(args) => transfer::pull(session, args).await,
            ImageCommand::Push(args) => push::push(session, args).await,
            ImageCommand::Prune(args) => prune::prune(session, args).await,
            ImageCommand::History(args) => list::history(session, args).await,
        }
    })
}

/// Returns an image's JSON.
pub async fn inspect_one(session: &mut Session, name: &str) -> Result<bytes::Bytes> {
    session
        .client
        .get_bytes(&object("/images", name, "/json")?, &[])
        .await
}

async fn remove(session: &mut Session, args: &RmArgs) -> Result<()> {
    let query: Vec<(&str, &str)> = [("force", args.force), ("noprune", args.no_prune)]
        .into_iter()
        .filter(|(_, on)| *on)
        .map(|(name, _)| (name, "1"))
        .collect();
    session
        .each(&args.images, async |session: &mut Session, name: &str| {
            let path = object("/images", name, "")?;
            let bytes = session.client.delete(&path, &query).await?;
            let removed: Vec<DeleteResponse> =
                api_types::from_json(&bytes).map_err(|err| client::Error::Answer {
                    path,
                    why: err.to_string(),
                })?;
            let lines = removed.iter().map(|item| {
                if item.deleted.is_empty() {
                    format!("Untagged: {}", item.untagged)
                } else {
                    format!("Deleted: {}", item.deleted)
                }
            });
            Ok(lines.collect::<Vec<_>>().join("\n"))
        })
        .await
}

async fn tag(session: &mut Session, args: &TagArgs) -> Result<()> {
    let target = Reference::parse(&args.target).map_err(client::Error::Usage)?;
    if target.digest.is_some() {
        return Err(client::Error::usage(
            "refusing to create a tag with a digest reference: a digest cannot be chosen",
        ));
    }
    let target = target.with_default_tag();
    let tag = target.tag.clone().unwrap_or_default();
    session
        .client
        .post(
            &object("/images", &args.source, "/tag")?,
            &[("repo", &target.name), ("tag", &tag)],
            None::<&()>,
        )
        .await?;
    Ok(())
}
