//! `create`, and the first half of `run`.

use super::options::Options;
use super::{first_and_rest, given, terminal};
use crate::image::{self, ImageCommand, PullArgs};
use crate::parse::lists::env_key;
use api_types::container::{CreateRequest, CreateResponse};
use api_types::mount::Mount;
use clap::{ArgAction, Args};
use client::{Error, Result};
use console::reference::Reference;
use console::registry::ConfigFile;
use console::session::Session;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Where Docker's clients look for the daemon.
const API_SOCKET: &str = "/var/run/docker.sock";

/// Flags of `create`.
#[derive(Debug, Clone, Args)]
#[command(disable_help_flag = true)]
pub struct CreateArgs {
    /// The image, then the command to run in it and its arguments
    #[arg(value_name = "IMAGE", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    /// Assign a name to the container (default: a generated name)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// When to pull the image: always, missing or never
    #[arg(long, value_name = "WHEN", default_value = "missing", value_parser = pull)]
    pull: Pull,
    /// Suppress the pull output
    #[arg(short, long)]
    quiet: bool,
    /// Use the image for this platform
    #[arg(
        long,
        value_name = "OS/ARCHITECTURE",
        env = "DOCKER_DEFAULT_PLATFORM",
        hide_env = true
    )]
    platform: Option<String>,
    /// Write the container ID to a new file
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
    /// Mount the daemon's socket at /var/run/docker.sock, which gives the container full control of the host
    #[arg(long)]
    use_api_socket: bool,
    // `-h` is the host name here.
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Pull {
    Always,
    Missing,
    Never,
}

fn pull(text: &str) -> std::result::Result<Pull, String> {
    match text {
        "always" => Ok(Pull::Always),
        "missing" | "" => Ok(Pull::Missing),
        "never" => Ok(Pull::Never),
        _ => Err(format!(
            r#"invalid pull option: '{text}': must be one of "always", "missing" or "never""#
        )),
    }
}

impl CreateArgs {
    /// Builds the request to the daemon.
    pub(super) fn request(&self, session: &Session, detached: bool) -> Result<CreateRequest> {
        let (image, command) = first_and_rest(&self.words);
        Reference::parse(image).map_err(Error::Usage)?;
        let request = self.options.request(image, command, detached, &|text| {
            session.console.line_err(text)
        });
        let mut request = request.map_err(|err| Error::BadFlag(err.to_string()))?;
        request.host_config.console_size = terminal::size().unwrap_or_default().map(u64::from);
        for (name, value) in session.proxies() {
            let env = request.config.env.get_or_insert_default();
            if env.iter().all(|given| env_key(given) != name) {
                env.push(format!("{name}={value}"));
            }
        }
        if let Some(file) = &self.cidfile {
            request.host_config.container_id_file = file.display().to_string();
        }
        if self.use_api_socket {
            request.host_config.mounts.push(api_socket(session));
        }
        Ok(request)
    }
}

/// The mount of `--use-api-socket`. Docker's client also copies the user's registry passwords into the container.
fn api_socket(session: &Session) -> Mount {
    let config = session.config.as_deref().map(ConfigFile::read);
    if matches!(config, Some(Ok(file)) if !file.registries().is_empty()) {
        session.console.warn(
            "WARNING: --use-api-socket does not pass your registry credentials: log in inside the container",
        );
    }
    // Beside Docker, the usual path is Docker's.
    let host = session.client.host().to_string();
    Mount {
        kind: "bind".into(),
        source: host.strip_prefix("unix://").unwrap_or(API_SOCKET).into(),
        target: API_SOCKET.into(),
        ..Mount::default()
    }
}

pub(super) async fn run(session: &mut Session, args: &CreateArgs) -> Result<()> {
    let request = args.request(session, false)?;
    let id = create(session, args, &request).await?;
    session.console.line(id)
}

/// Creates the container and returns its ID.
pub(super) async fn create(
    session: &mut Session,
    args: &CreateArgs,
    request: &CreateRequest,
) -> Result<String> {
    let Some(path) = &args.cidfile else {
        return pull_and_create(session, args, request).await;
    };
    let mut file = claim(path)?;
    let made = pull_and_create(session, args, request).await;
    let id = made.inspect_err(|_| {
        // The file would block the next attempt. The original error matters more than a failure to remove it.
        let _ = std::fs::remove_file(path);
    })?;
    file.write_all(id.as_bytes()).map_err(Error::file(format!(
        "failed to write the container ID {id} to {}",
        path.display()
    )))?;
    Ok(id)
}

fn claim(path: &Path) -> Result<File> {
    let shown = path.display();
    File::create_new(path).map_err(|err| match err.kind() {
        ErrorKind::AlreadyExists => Error::usage(format!(
            "container ID file found, make sure the other container isn't running or delete {shown}"
        )),
        _ => Error::file(format!("failed to create the container ID file {shown}"))(err),
    })
}

async fn pull_and_create(
    session: &mut Session,
    args: &CreateArgs,
    request: &CreateRequest,
) -> Result<String> {
    let image = Reference::parse(&request.config.image)
        .map_err(Error::Usage)?
        .with_default_tag();
    let platform = args
        .platform
        .as_deref()
        .filter(|platform| !platform.is_empty());
    let query = given([("name", args.name.as_deref()), ("platform", platform)]);
    let mut pull = args.pull;
    let made: CreateResponse = loop {
        if pull == Pull::Always {
            let wanted = PullArgs {
                image: image.to_string(),
                platform: platform.map(str::to_owned),
                ..PullArgs::default()
            };
            let mut aside = Session {
                client: session.client.under(""),
                console: session.console.aside(args.quiet),
                config: session.config.clone(),
            };
            image::run(&mut aside, &ImageCommand::Pull(wanted)).await?;
        }
        match session
            .client
            .post_json("/containers/create", &query, Some(request))
            .await
        {
            // The missing object may also be a network or another container.
            Err(Error::Api {
                code: Some(notation::reason::Code::NoSuchImage),
                ..
            }) if pull == Pull::Missing => {
                if !args.quiet {
                    session
                        .console
                        .line_err(format!("Unable to find image '{image}' locally"));
                }
                pull = Pull::Always;
            }
            made => break made?,
        }
    };
    for warning in &made.warnings {
        session.console.line_err(format!("WARNING: {warning}"));
    }
    Ok(made.id)
}
