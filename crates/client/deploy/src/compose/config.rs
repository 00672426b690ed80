//! `compose config`: prints the resolved project.

use std::collections::BTreeSet;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use compose::{Document, Options, Project};
use serde_json::json;

use crate::project::{self, Source, invalid};
use client::{Error, Result};
use console::reference::Reference;
use console::session::Session;

/// Flags of `compose config`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Config {
    /// Show only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
    /// Format the output
    #[arg(long, value_parser = ["yaml", "json"])]
    format: Option<String>,
    /// Save to a file
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Only validate the configuration, and print nothing
    #[arg(short, long)]
    quiet: bool,
    /// Print the names of the services
    #[arg(long, group = "what")]
    services: bool,
    /// Print the names of the volumes
    #[arg(long, group = "what")]
    volumes: bool,
    /// Print the names of the networks
    #[arg(long, group = "what")]
    networks: bool,
    /// Print the names of the models
    #[arg(long, group = "what")]
    models: bool,
    /// Print the names of the profiles
    #[arg(long = "profiles", group = "what")]
    all_profiles: bool,
    /// Print the names of the images
    #[arg(long, group = "what")]
    images: bool,
    /// Print the hashes of services ("a,b" or "*")
    #[arg(long, group = "what", value_name = "SERVICES")]
    hash: Option<String>,
    /// Print the environment used for interpolation
    #[arg(long, group = "what")]
    environment: bool,
    /// Print the variables that the files use, with their defaults
    #[arg(long, group = "what")]
    variables: bool,
    /// Pin images to their digests
    #[arg(long, conflicts_with_all = UNFINISHED)]
    resolve_image_digests: bool,
    /// Print an override file that pins images to their digests
    #[arg(long, group = "what", conflicts_with_all = UNFINISHED)]
    lock_image_digests: bool,
    /// Do not check for conflicting keys, undefined references and dependency cycles
    #[arg(long)]
    no_consistency: bool,
    /// Do not resolve relative paths
    #[arg(long)]
    no_path_resolution: bool,
    /// Only merge the files: do not apply defaults or profiles, or read env_file
    #[arg(long, visible_alias = "no-env-resolution", conflicts_with = "names")]
    no_normalize: bool,
    /// Like --no-normalize, and do not interpolate variables
    #[arg(long, conflicts_with = "names")]
    no_interpolate: bool,
}

/// The flags that print the merged files instead of a resolved project.
const UNFINISHED: [&str; 2] = ["no_normalize", "no_interpolate"];

pub(crate) async fn run(session: &mut Session, source: &Source, args: &Config) -> Result<()> {
    let text = text(session, source, args).await?;
    match &args.output {
        _ if args.quiet => Ok(()),
        None => session.console.write(text.as_bytes()),
        Some(path) => {
            // The output contains the values from `.env`.
            let file = std::fs::File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(path);
            let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
            written.map_err(Error::file(format!("cannot write {}", path.display())))
        }
    }
}

async fn text(session: &Session, source: &Source, args: &Config) -> Result<String> {
    let mut options = Options {
        no_consistency: args.no_consistency,
        no_path_resolution: args.no_path_resolution,
        ..source.options(&args.names)?
    };
    let lists = [
        args.services,
        args.volumes,
        args.networks,
        args.models,
        args.all_profiles,
        args.images,
        args.environment,
    ];
    let is_list = lists.contains(&true) || args.hash.is_some();
    if args.variables || (!is_list && (args.no_interpolate || args.no_normalize)) {
        options.no_interpolation = args.variables || args.no_interpolate;
        let document = project::merged(session, &options)?;
        return if args.variables {
            variables(args, document)
        } else {
            Ok(args.print(&document))
        };
    }
    let mut project = project::load(session, &options).map_err(invalid)?;
    project.select(&args.names, true).map_err(invalid)?;
    project.drop_unused();
    if args.resolve_image_digests || args.lock_image_digests {
        pin_images(session, &mut project).await?;
    }
    if is_list {
        return Ok(list(args, &project)?
            .into_iter()
            .map(|line| line + "\n")
            .collect());
    }
    if args.lock_image_digests {
        let with_image = project.services.iter().filter(|it| !it.1.image.is_empty());
        let services: serde_json::Value = with_image
            .map(|(name, it)| (name, json!({"image": it.image})))
            .collect();
        return Ok(args.print(&Document::from_json(&json!({"services": services}))));
    }
    Ok(args.print(&project.document()))
}

impl Config {
    fn print(&self, document: &Document) -> String {
        match self.format.as_deref() {
            Some("json") => format!("{:#}\n", document.to_json()),
            _ => document.to_yaml(),
        }
    }
}

fn list(args: &Config, project: &Project) -> Result<Vec<String>> {
    let hash = |name: &str| -> Result<String> {
        project.service(name).map_err(invalid)?;
        Ok(format!(
            "{name} {}",
            compose::containers::hash(project, name)
        ))
    };
    Ok(match args.hash.as_deref() {
        Some("*") => return project.services.keys().map(|name| hash(name)).collect(),
        Some(names) => return names.split(',').map(hash).collect(),
        None if args.volumes => project.volumes.keys().cloned().collect(),
        None if args.networks => project.networks.keys().cloned().collect(),
        None if args.models => project.models.values().map(|it| it.model.clone()).collect(),
        None if args.images => project
            .services
            .keys()
            .map(|name| project.image_of(name))
            .collect(),
        None if args.environment => project
            .environment
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect(),
        None if args.all_profiles => {
            let all = project.services.values().chain(project.disabled.values());
            Vec::from_iter(
                all.flat_map(|it| it.profiles.clone())
                    .collect::<BTreeSet<_>>(),
            )
        }
        None => project.in_order().into_iter().map(str::to_owned).collect(),
    })
}

fn variables(args: &Config, document: Document) -> Result<String> {
    let variables = document.variables().map_err(invalid)?;
    if args.format.is_some() {
        return Ok(args.print(&Document::from_json(&json!(variables))));
    }
    let mut table = "NAME\tREQUIRED\tDEFAULT VALUE\tALTERNATE VALUE\n".to_owned();
    for (name, it) in variables {
        table += &format!(
            "{name}\t{}\t{}\t{}\n",
            it.required, it.default_value, it.presence_value
        );
    }
    Ok(console::table::align(&table))
}

async fn pin_images(session: &Session, project: &mut Project) -> Result<()> {
    for service in project
        .services
        .values_mut()
        .filter(|it| !it.image.is_empty())
    {
        let mut image = Reference::parse(&service.image)
            .map_err(Error::Usage)?
            .with_default_tag();
        if image.digest.is_none() {
            let (found, _) =
                commands::service::spec::lookup_with_credentials(session, &image).await;
            session.client.forget_registry_auth();
            let found = found.map_err(|why| {
                Error::Failed(format!("cannot find the digest of {image}: {why}"))
            })?;
            image.digest = Some(found.descriptor.digest);
            service.image = image.to_string();
        }
    }
    Ok(())
}
