//! `stack env`: the variables that the swarm keeps for a stack's deploys.

use std::io::{IsTerminal, stdin};

use api_types::stack::{StackVariables, StackVariablesUpdate};
use clap::Subcommand;
use client::{Error, Result};
use compose::{Files, Texts};
use console::listing::{Format, Layout, row};
use console::session::Session;
use notation::stack_options::{LOADER_PREFIX, check_variable};
use notation::text::listed;

use super::history;
use crate::project::{self, Disk, invalid};

/// The names that one line lists.
pub(super) const MAX_LISTED: usize = 8;

/// The subcommands for a stack's variables.
#[derive(Debug, Clone, Subcommand)]
pub enum EnvCommand {
    /// List the variables of a stack
    #[command(visible_alias = "list")]
    Ls {
        /// Stack name
        stack: String,
        /// Also show the values
        #[arg(long)]
        values: bool,
        /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
        #[arg(long)]
        format: Option<String>,
    },
    /// Set variables; the next deploy applies them
    #[command(
        after_help = "A NAME without a value asks for it, or reads it from STDIN, so that no shell's history has it.\n\nExamples:\n  starling stack env set shop LOG_LEVEL=info WORKERS=4\n  starling stack env set shop SECRET_KEY"
    )]
    Set {
        /// Stack name
        stack: String,
        /// The variables
        #[arg(required = true, value_name = "NAME[=VALUE]")]
        variables: Vec<String>,
    },
    /// Remove variables; the next deploy applies that
    #[command(visible_alias = "remove")]
    Rm {
        /// Stack name
        stack: String,
        /// Their names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Set all variables of a file such as .env; the others stay
    Import {
        /// Stack name
        stack: String,
        /// The file, or "-" for STDIN
        file: String,
        /// Also replace the values that the swarm has already
        #[arg(short, long)]
        force: bool,
    },
}

/// The variables that the swarm keeps for a stack.
pub async fn read(session: &Session, stack: &str) -> Result<Texts> {
    let found = history::find(session, stack, history::RECENT).await?;
    values(session, stack, &found.unwrap_or_default().variables).await
}

/// The same, if the history has these `names`.
pub(super) async fn values(session: &Session, stack: &str, names: &[String]) -> Result<Texts> {
    if names.is_empty() {
        return Ok(Texts::new());
    }
    let answer: StackVariables = session
        .client
        .get(&history::path(stack, "/variables")?, &[])
        .await?;
    Ok(answer.values)
}

async fn update(
    session: &Session,
    stack: &str,
    request: &StackVariablesUpdate,
    query: client::Query<'_>,
) -> Result<()> {
    let path = history::path(stack, "/variables")?;
    match session.client.post(&path, query, Some(request)).await {
        Err(err) if err.is_not_found() => Err(Error::Failed(
            "the variables of a stack need Starling 0.8.0 on all managers: upgrade them".into(),
        )),
        answer => answer.map(drop).map_err(super::about("stack", stack)),
    }
}

/// Adds or replaces variables. A dry run only fails if the swarm would refuse them.
pub async fn store(session: &Session, stack: &str, set: Texts, is_dry_run: bool) -> Result<()> {
    let (remove, query) = (Vec::new(), is_dry_run.then_some(client::DRY_RUN));
    update(
        session,
        stack,
        &StackVariablesUpdate { set, remove },
        query.as_slice(),
    )
    .await
}

/// The variables of a file that the swarm can keep, and the names of the others.
pub fn storable(mut all: Texts) -> (Texts, Vec<String>) {
    let others = all.extract_if(.., |name, _| name.starts_with(LOADER_PREFIX));
    let others = Vec::from_iter(others.map(|it| it.0));
    (all, others)
}

fn text_of(file: &str) -> Result<String> {
    let text = Disk
        .text(file)
        .and_then(|it| it.ok_or("no such file".into()));
    text.map_err(|why| Error::Failed(format!("cannot read {file}: {why}")))
}

async fn given(session: &mut Session, variables: &[String]) -> Result<Texts> {
    let pairs = variables.iter().map(|it| {
        it.split_once('=')
            .map_or((&**it, None), |(name, value)| (name, Some(value)))
    });
    let pairs = Vec::from_iter(pairs);
    (pairs.iter().try_for_each(|it| check_variable(it.0))).map_err(Error::usage)?;
    let is_asked = stdin().is_terminal();
    if !is_asked && pairs.iter().filter(|it| it.1.is_none()).count() > 1 {
        return Err(Error::usage(
            "only one value can come from STDIN: write NAME=VALUE, or use 'stack env import'",
        ));
    }
    let mut all = Texts::new();
    for (name, written) in pairs {
        let value = match written {
            Some(value) => value.to_owned(),
            None if is_asked => console::prompt::hidden_line(session, &format!("{name}: ")).await?,
            None => text_of("-")?.trim_end_matches(['\r', '\n']).to_owned(),
        };
        // A command that fails before a pipe writes nothing.
        if value.is_empty() && written.is_none() {
            return Err(Error::usage(format!(
                "{name} has got no value: for an empty one, write {name}="
            )));
        }
        all.insert(name.to_owned(), value);
    }
    Ok(all)
}

async fn imported(session: &Session, stack: &str, file: &str, force: bool) -> Result<Texts> {
    let (all, warnings) = compose::variables_of(file, &text_of(file)?).map_err(invalid)?;
    project::warn(session, &warnings);
    let (all, others) = storable(all);
    if !others.is_empty() {
        let others = listed(&others, MAX_LISTED);
        (session.console).line_err(format!("Left out, as settings of the client: {others}"));
    }
    if all.is_empty() {
        return Err(Error::Failed(format!("{file} has no variables")));
    }
    let stored = read(session, stack).await?;
    let replaced = all
        .iter()
        .filter(|(name, value)| stored.get(*name).is_some_and(|it| it != *value));
    match &Vec::from_iter(replaced.map(|it| it.0))[..] {
        names @ [_, ..] if !force => Err(Error::Failed(format!(
            "stack {stack} has other values for {}, and nothing was changed: to replace them, add --force",
            listed(names, MAX_LISTED)
        ))),
        _ => Ok(all),
    }
}

async fn list(
    session: &mut Session,
    stack: &str,
    shows_values: bool,
    format: Option<String>,
) -> Result<()> {
    const NAMES: Layout = Layout {
        headings: &[("Name", "NAME"), ("Value", "VALUE")],
        table: r"{{.Name}}",
    };
    const VALUES: Layout = Layout {
        table: r"{{.Name}}\t{{.Value}}",
        ..NAMES
    };
    let names = history::read(session, stack, history::RECENT)
        .await?
        .variables;
    let (all, layout) = match shows_values {
        true => (values(session, stack, &names).await?, &VALUES),
        false => (
            names.into_iter().map(|it| (it, String::new())).collect(),
            &NAMES,
        ),
    };
    let rows = all
        .into_iter()
        .map(|(name, value)| row([("Name", name.into()), ("Value", value.into())]));
    Format {
        format,
        quiet: false,
    }
    .write(session, layout, rows.collect())
}

pub(super) async fn run(session: &mut Session, command: &EnvCommand) -> Result<()> {
    session.client.require_starling("'stack env'").await?;
    let mut request = StackVariablesUpdate::default();
    let stack = match command {
        EnvCommand::Ls {
            stack,
            values,
            format,
        } => return list(session, stack, *values, format.clone()).await,
        EnvCommand::Set { stack, variables } => {
            request.set = given(session, variables).await?;
            stack
        }
        EnvCommand::Rm { stack, names } => {
            request.remove.clone_from(names);
            stack
        }
        EnvCommand::Import { stack, file, force } => {
            request.set = imported(session, stack, file, *force).await?;
            stack
        }
    };
    update(session, stack, &request, &[]).await?;
    let verb = if request.remove.is_empty() {
        "Set"
    } else {
        "Removed"
    };
    let names = listed(
        Vec::from_iter(request.set.keys().chain(&request.remove)),
        MAX_LISTED,
    );
    let program = console::program::name();
    (session.console).line(format!(
        "{verb} {names}. '{program} stack deploy {stack}' applies that."
    ))
}
