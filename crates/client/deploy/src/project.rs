//! Loads a project from the client's files and environment, for `compose` and `stack`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};
use std::sync::Mutex;

use compose::{Files, Loaded, Options, Project, Warning};

use client::{Error, Result};
use console::session::Session;

/// The maximum file size in bytes. It is far more than a Compose file or secret needs, and stops reading an endless
/// device.
const LARGEST_FILE: u64 = 64 << 20;

/// The real filesystem.
pub(crate) struct Disk;

impl Disk {
    fn read_now(path: &str) -> std::result::Result<Option<Vec<u8>>, String> {
        let mut bytes = Vec::new();
        let mut fill = |from: &mut dyn Read| from.take(LARGEST_FILE + 1).read_to_end(&mut bytes);
        let read = match path {
            "-" => fill(&mut io::stdin()),
            _ => std::fs::File::open(path).and_then(|mut file| fill(&mut file)),
        };
        match read {
            Ok(size) if size as u64 > LARGEST_FILE => {
                Err(format!("it is larger than {} MiB", LARGEST_FILE >> 20))
            }
            Ok(_) => Ok(Some(bytes)),
            Err(err) if err.kind() == ErrorKind::NotFound => Ok(None),
            // Python virtual environments are often named `.env`.
            Err(err) if err.kind() == ErrorKind::IsADirectory && path.ends_with("/.env") => {
                Ok(None)
            }
            Err(err) => Err(err.to_string()),
        }
    }
}

impl Files for Disk {
    fn read(&self, path: &str) -> std::result::Result<Option<Vec<u8>>, String> {
        // A protected stack is loaded twice, and a pipe can be read only once.
        static PIPED: Mutex<BTreeMap<String, Option<Vec<u8>>>> = Mutex::new(BTreeMap::new());
        let is_pipe =
            path == "-" || std::fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir());
        if !is_pipe {
            return Disk::read_now(path);
        }
        let mut piped = isolation::lock(&PIPED);
        if !piped.contains_key(path) {
            piped.insert(path.into(), Disk::read_now(path)?);
        }
        Ok(piped[path].clone())
    }
}

/// Reports an error in the project as the command's failure.
pub(crate) fn invalid(err: compose::Error) -> Error {
    Error::Failed(err.to_string())
}

// The flags that select the project.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Source {
    /// Compose configuration files ("-" for STDIN)
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Project name
    #[arg(short = 'p', long, value_name = "NAME")]
    pub(crate) project_name: Option<String>,
    /// Base directory for relative paths (default: the directory of the first file)
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) project_directory: Option<String>,
    /// Environment files to use instead of .env
    #[arg(long = "env-file", value_name = "FILE")]
    pub(crate) env_files: Vec<String>,
    /// Profiles to enable
    #[arg(long = "profile", value_name = "NAME")]
    pub(crate) profiles: Vec<String>,
}

impl Source {
    /// Returns the loader's options. `services` are the services named by the command.
    pub(crate) fn options(&self, services: &[String]) -> Result<Options> {
        let texts = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Ok(Options {
            working_directory: working_directory()?,
            environment: texts.collect(),
            files: self.files.clone(),
            name: self.project_name.clone(),
            directory: self.project_directory.clone(),
            env_files: self.env_files.clone(),
            profiles: self.profiles.clone(),
            services: services.to_vec(),
            ..Options::default()
        })
    }

    /// Loads the project, and prints its warnings.
    pub(crate) fn load(&self, session: &Session, services: &[String]) -> Result<Project> {
        load(session, &self.options(services)?).map_err(invalid)
    }

    /// The project's name, if it is known without a file.
    pub(crate) fn given_name(&self) -> Option<String> {
        let name = self
            .project_name
            .clone()
            .or_else(|| std::env::var("COMPOSE_PROJECT_NAME").ok());
        name.filter(|it| !it.is_empty())
    }
}

/// Returns the working directory as the shell names it, so that a project under a symlink such as `current` keeps its
/// name when the link changes.
fn working_directory() -> Result<String> {
    let real = std::env::current_dir().map_err(Error::file("cannot find the working directory"))?;
    let is_here = |path: &String| {
        path.starts_with('/') && std::fs::canonicalize(path).is_ok_and(|it| it == real)
    };
    let named = std::env::var("PWD")
        .ok()
        .filter(is_here)
        .or(real.to_str().map(str::to_owned));
    named.ok_or_else(|| Error::usage("the working directory's name is not UTF-8"))
}

/// Loads a project, and prints its warnings.
pub(crate) fn load(
    session: &Session,
    options: &Options,
) -> std::result::Result<Project, compose::Error> {
    let Loaded { project, warnings } = compose::load(options, &Disk)?;
    warn(session, &warnings);
    Ok(project)
}

/// Merges a project's files, and prints their warnings.
pub(crate) fn merged(session: &Session, options: &Options) -> Result<compose::Document> {
    let (document, warnings) = compose::merged(options, &Disk).map_err(invalid)?;
    warn(session, &warnings);
    Ok(document)
}

/// Prints warnings.
pub(crate) fn warn(session: &Session, warnings: &[Warning]) {
    for warning in warnings {
        session.console.warn(format!("WARNING: {warning}"));
    }
}
