//! `image push`.

use super::transfer::follow;
use clap::Args;
use client::{Error, Result};
use console::reference::Reference;
use console::session::{Session, object};
use http::Method;

/// Flags of `image push`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Example:\n  starling tag app:1 registry.local:5000/team/app:1\n  starling push registry.local:5000/team/app:1"
)]
pub struct PushArgs {
    /// The image, whose name includes the registry
    #[arg(value_name = "NAME[:TAG]")]
    pub image: String,
    /// Push all tags of the repository
    #[arg(short, long)]
    pub all_tags: bool,
    /// Push only if the image is for this platform
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
    /// Print only the image name
    #[arg(short, long)]
    pub quiet: bool,
}

pub(super) async fn push(session: &mut Session, args: &PushArgs) -> Result<()> {
    let given = Reference::parse(&args.image).map_err(Error::Usage)?;
    let is_bare = given.tag.is_none() && given.digest.is_none();
    if args.all_tags && !is_bare {
        return Err(Error::usage("tag can't be used with --all-tags/-a"));
    }
    // A name without a tag means all tags to the daemon.
    let reference = if args.all_tags {
        given
    } else {
        given.with_default_tag()
    };
    if is_bare && !args.all_tags && !args.quiet {
        session.console.line("Using default tag: latest")?;
    }
    let name = reference.to_string();
    let query: Vec<_> = args
        .platform
        .iter()
        .map(|platform| ("platform", platform.as_str()))
        .collect();
    session.use_registry_auth(&args.image, true)?;
    let answer = session
        .client
        .stream(Method::POST, &object("/images", &name, "/push")?, &query)
        .await?;
    follow(session, answer, args.quiet).await?;
    if args.quiet {
        session.console.line(name)?;
    }
    Ok(())
}
