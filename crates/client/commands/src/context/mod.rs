//! `context`: named daemon endpoints, shared with Docker's client. None of these commands contacts a daemon.

pub(crate) mod archive;
mod choice;
mod machines;
mod store;

pub use choice::{Choice, Flags};

use clap::{Args, Subcommand};
use client::{BoxedFuture, DEFAULT_CONTEXT, Error, Host, Result, Tls};
use console::inspect::{InspectFormat, inspect};
use console::listing::{Format, Layout, natural_order, row};
use console::session::Session;
use store::{Context, ContextOwner, Store};

const LAYOUT: Layout = Layout {
    headings: &[
        ("Name", "NAME"),
        ("Current", ""),
        ("Description", "DESCRIPTION"),
        ("DockerEndpoint", "DOCKER ENDPOINT"),
        ("Error", "ERROR"),
    ],
    table: r"{{.Name}}{{if .Current}} *{{end}}\t{{.Description}}\t{{.DockerEndpoint}}\t{{.Error}}",
};

/// The subcommands for contexts.
#[derive(Debug, Clone, Subcommand)]
pub enum ContextCommand {
    /// Create a context
    #[command(
        after_help = "Examples:\n  starling context create lab --docker host=ssh://me@lab\n  starling context create prod \\\n    --docker host=tcp://prod:2376,ca=ca.pem,cert=cert.pem,key=key.pem"
    )]
    Create {
        /// The context's settings
        #[command(flatten)]
        settings: Settings,
        /// Copy the endpoint from this context (default: the current context)
        #[arg(long, value_name = "CONTEXT", conflicts_with = "docker")]
        from: Option<String>,
    },
    /// Import a context from the file of 'user create' or 'docker context export'
    Import {
        /// Name of the new context
        #[arg(value_name = "CONTEXT")]
        name: String,
        /// The tar archive, or '-' for STDIN
        #[arg(value_name = "FILE")]
        source: String,
    },
    /// Update a context
    Update(Settings),
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Set the current context
    Use {
        /// Context name
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
    /// Print the name of the current context
    Show,
    /// Display detailed information on one or more contexts
    Inspect {
        /// Context names (default: the current context)
        #[arg(value_name = "CONTEXT")]
        names: Vec<String>,
        /// The output format
        #[command(flatten)]
        format: InspectFormat,
    },
    /// Remove one or more contexts
    #[command(visible_alias = "remove")]
    Rm {
        /// Context names
        #[arg(required = true, value_name = "CONTEXT")]
        names: Vec<String>,
        /// Force the removal of a context in use
        #[arg(short, long)]
        force: bool,
    },
}

/// Flags of `context create` and `context update`.
#[derive(Debug, Clone, Args)]
pub struct Settings {
    /// Name of the context
    #[arg(value_name = "CONTEXT")]
    name: String,
    /// Description of the context
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Set the daemon endpoint: host=ADDRESS[,ca=FILE][,cert=FILE,key=FILE][,skip-tls-verify=true] or from=CONTEXT
    #[arg(long, value_name = "ENDPOINT", value_delimiter = ',')]
    docker: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(
    session: &'a mut Session,
    choice: &'a Choice<'a>,
    command: &'a ContextCommand,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let contexts = Contexts {
            choice,
            store: Store::new(choice.config)?,
        };
        let (name, done) = match command {
            ContextCommand::Create { settings, from } => {
                contexts.create(settings, from.as_deref())?;
                (&settings.name, "Successfully created context")
            }
            ContextCommand::Import { name, source } => {
                contexts.check_new(name)?;
                let (mut context, files) = archive::unpack(source)?;
                context.name.clone_from(name);
                context.host()?;
                contexts.store.write_with(&context, &files)?;
                (name, "Successfully imported context")
            }
            ContextCommand::Update(settings) => {
                check_name(&settings.name)?;
                contexts.save(contexts.store.read(&settings.name)?, settings)?;
                (&settings.name, "Successfully updated context")
            }
            ContextCommand::Use { name } => {
                contexts.switch_to(name)?;
                if choice.context() != *name {
                    session.console.line_err("Warning: a variable such as DOCKER_HOST or STARLING_HOST overrides this context: unset it, or use --context");
                }
                (name, "Current context is now")
            }
            ContextCommand::Ls(format) => return contexts.list(session, format),
            ContextCommand::Show => return session.console.line(choice.context()),
            ContextCommand::Inspect { names, format } => {
                let current = [choice.context()];
                let names = if names.is_empty() {
                    &current[..]
                } else {
                    names
                };
                let details = async |_: &mut Session, name: &str| {
                    Ok(contexts
                        .store
                        .details(&contexts.find(name)?)
                        .to_string()
                        .into())
                };
                return inspect(session, names, format, details).await;
            }
            ContextCommand::Rm { names, force } => {
                let remove = async |_: &mut Session, name: &str| {
                    contexts.remove(name, *force).map(|()| name.to_owned())
                };
                return session.each(names, remove).await;
            }
        };
        session.console.line(name)?;
        session.console.line_err(format!("{done} {name:?}"));
        Ok(())
    })
}

/// The stored contexts and the default context.
struct Contexts<'a> {
    choice: &'a Choice<'a>,
    store: Store<'a>,
}

impl Contexts<'_> {
    fn find(&self, name: &str) -> Result<Context> {
        if name != DEFAULT_CONTEXT {
            return self.store.read(name);
        }
        let mut context = Context::named(name);
        context.describe("Current DOCKER_HOST based configuration");
        context.set_endpoint(&self.choice.default_host()?);
        Ok(context)
    }

    fn check_new(&self, name: &str) -> Result<()> {
        check_name(name)?;
        if self.store.has(name) {
            return Err(Error::Failed(format!("context {name:?} already exists")));
        }
        Ok(())
    }

    fn create(&self, settings: &Settings, from: Option<&str>) -> Result<()> {
        let name = &settings.name;
        self.check_new(name)?;
        let mut context = Context::named(name);
        if settings.docker.is_empty() {
            context.set_endpoint(&self.find(from.unwrap_or(&self.choice.context()))?.host()?);
        }
        self.save(context, settings)
    }

    fn save(&self, mut context: Context, settings: &Settings) -> Result<()> {
        if let Some(description) = &settings.description {
            context.describe(description);
        }
        if !settings.docker.is_empty() {
            context.set_endpoint(&self.endpoint(&settings.docker)?);
        }
        self.store.write(&context)
    }

    /// Parses `--docker`.
    fn endpoint(&self, pairs: &[String]) -> Result<Host> {
        let (mut address, mut tls) = (None, Tls::default());
        for pair in pairs {
            match pair.split_once('=') {
                Some(("from", name)) if pairs.len() == 1 => return self.find(name)?.host(),
                Some(("host", value)) => address = Some(value),
                Some(("ca", path)) => tls.authority = Some(path.into()),
                Some(("cert", path)) => tls.certificate = Some(path.into()),
                Some(("key", path)) => tls.key = Some(path.into()),
                Some(("skip-tls-verify", "true" | "1")) => tls.skips_verify = true,
                Some(("skip-tls-verify", "false" | "0")) => tls.skips_verify = false,
                _ => {
                    return Err(Error::usage(format!(
                        "--docker {pair}: write host=, ca=, cert=, key= and skip-tls-verify=true, or from= alone"
                    )));
                }
            }
        }
        let address = address.ok_or_else(|| Error::usage("--docker needs host=ADDRESS"))?;
        let tls = Some(tls).filter(|tls| *tls != Tls::default());
        tls.as_ref().map(Tls::config).transpose()?;
        Host::with_tls(address, tls)
    }

    fn switch_to(&self, name: &str) -> Result<()> {
        let stored = Some(name).filter(|name| *name != DEFAULT_CONTEXT);
        stored.map(|name| self.store.read(name)).transpose()?;
        self.store.choose(ContextOwner::as_called(), stored)
    }

    fn remove(&self, name: &str, force: bool) -> Result<()> {
        check_name(name)?;
        let mut users = vec![ContextOwner::Starling, ContextOwner::Docker];
        users.retain(|by| self.store.chosen(*by).as_deref() == Some(name));
        if !force {
            self.store.must_have(name)?;
            if !users.is_empty() || self.choice.context() == name {
                return Err(Error::Failed(format!(
                    "context {name:?} is in use, set -f flag to force remove"
                )));
            }
        }
        for by in users {
            self.store.choose(by, None)?;
        }
        self.store.remove(name)
    }

    fn list(&self, session: &mut Session, format: &Format) -> Result<()> {
        let all = self
            .store
            .all()
            .into_iter()
            .chain([self.find(DEFAULT_CONTEXT)]);
        let readable = all.filter_map(|one| {
            one.map_err(|err| session.console.line_err(err.to_string()))
                .ok()
        });
        let mut all: Vec<Context> = readable.collect();
        all.sort_by(|a, b| natural_order(&a.name, &b.name));
        if format.quiet {
            return all
                .iter()
                .try_for_each(|context| session.console.line(&context.name));
        }
        let current = self.choice.context();
        let rows = all.iter().map(|context| {
            let error = context.host().err().map(|err| err.to_string());
            row([
                ("Name", context.name.as_str().into()),
                ("Current", (context.name == current).into()),
                ("Description", context.description().into()),
                ("DockerEndpoint", context.address().into()),
                ("Error", error.unwrap_or_default().into()),
            ])
        });
        format.write(session, &LAYOUT, rows.collect())
    }
}

/// Accepts only the names that Docker's client accepts.
fn check_name(name: &str) -> Result<()> {
    if name == DEFAULT_CONTEXT {
        return Err(Error::usage("\"default\" is a reserved context name"));
    }
    let is_plain = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c));
    if name.len() < 2 || !is_plain || !name.starts_with(char::is_alphanumeric) {
        return Err(Error::usage(format!(
            "context name {name:?} is invalid: use two or more letters and digits, and _.+- after the first"
        )));
    }
    Ok(())
}
