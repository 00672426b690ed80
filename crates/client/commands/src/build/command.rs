//! `build` and `builder`.

use super::destination::Destination;
use super::{BuildArgs, Built, Progress, builders, cache, names, outputs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error};
use console::session::Session;
use serde_json::Value;
use std::path::PathBuf;

/// The `build` command, which is also a subcommand of `image` and `builder`.
#[derive(Debug, Clone, Subcommand)]
pub enum Verb {
    /// Build an image from a Dockerfile
    Build(Box<BuildArgs>),
}

/// Flags of `builder` and `buildx`.
#[derive(Debug, Clone, Args)]
pub struct BuilderArgs {
    /// Name of the builder; every name stands for the daemon's builder
    #[arg(long, global = true, hide = true, value_name = "NAME")]
    builder: Option<String>,
    /// Ignored: the builder is part of the daemon, and is never waited for
    #[arg(long = "timeout", global = true, hide = true)]
    _timeout: Option<String>,
    #[command(subcommand)]
    command: BuilderCommand,
}

#[derive(Debug, Clone, Subcommand)]
enum BuilderCommand {
    /// `build`
    #[command(flatten)]
    Build(Verb),
    /// Show the disk usage of the build cache
    Du(cache::DuArgs),
    /// Remove build cache
    Prune(cache::PruneArgs),
    #[command(flatten)]
    Builders(builders::Command),
}

/// Runs a `builder` subcommand.
pub fn builder<'a>(session: &'a mut Session, args: &'a BuilderArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        names::check(session, args.builder.as_deref())?;
        match &args.command {
            BuilderCommand::Builders(command) => {
                builders::run(session, args.builder.as_deref(), command).await
            }
            BuilderCommand::Build(verb) => run(session, verb).await,
            BuilderCommand::Du(args) => cache::du(session, args).await,
            BuilderCommand::Prune(args) => cache::prune(session, args).await,
        }
    })
}

/// Runs `build`.
pub fn run<'a>(session: &'a mut Session, Verb::Build(args): &'a Verb) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        names::check(session, args.builder.as_deref())?;
        let options = args.options()?;
        for text in args.ignored() {
            session.console.warn(format!("WARNING: {text}"));
        }
        let file = |path: &Option<PathBuf>| path.as_deref().map(Destination::file).transpose();
        let (id_file, metadata_file) = (file(&args.iidfile)?, file(&args.metadata_file)?);
        // If this build fails, a script must not read the previous build's ID.
        if let Some(path) = &args.iidfile
            && path.is_file()
            && !path.is_symlink()
        {
            std::fs::remove_file(path)
                .map_err(Error::file(format!("cannot remove {}", path.display())))?;
        }
        let progress = if args.quiet {
            Progress::Quiet
        } else {
            args.progress
        };
        let prints_id = progress == Progress::Quiet
            && !options
                .outputs
                .iter()
                .any(|text| outputs::takes_stdout(text));
        let built = super::build(session, vec![options], progress)
            .await?
            .pop()
            .unwrap_or_default();
        if let Some(file) = metadata_file {
            file.write(&format!("{:#}\n", metadata(&built)))?;
        }
        match id_file {
            Some(_) if built.id.is_empty() => session
                .console
                .line_err("WARNING: no output is an image, so --iidfile is not written"),
            Some(file) => file.write(&built.id)?,
            None => {}
        }
        if prints_id && !built.id.is_empty() {
            session.console.line(&built.id)?;
        }
        Ok(())
    })
}

/// Converts the build's metadata to JSON, decoding objects that the daemon sends as base64.
fn metadata(built: &Built) -> Value {
    let value = |text: &str| {
        let json = STANDARD
            .decode(text)
            .ok()
            .and_then(|json| serde_json::from_slice(&json).ok());
        json.filter(Value::is_object).unwrap_or_else(|| text.into())
    };
    built
        .metadata
        .iter()
        .map(|(key, text)| (key.clone(), value(text)))
        .collect()
}
