//! `swarm create`, which combines the crates `machine` and `commands`.

use clap::{Args, Subcommand};
use client::{Error, Result};
use commands::swarm::SwarmCommand;
use commands::swarm::setup::SetupFlags;
use console::machines::Contexts;
use console::session::Session;
use machine::swarm::{HostArgs, SwarmPlan};

const HELP: &str = "\
It installs Starling over SSH, makes the first three hosts managers and the others workers, and uses the first one's context.
The command can be repeated, also with more hosts or options: it does only what is missing, and replaces no setting.
If the first host is a manager already, the others join its swarm. A failed check changes nothing, and the exit code is 3.

Example:
  starling swarm create 192.0.2.1 192.0.2.2 192.0.2.3 \\
      --address 192.0.2.10/24 --acme-email admin@example.com \\
      --backup s3://backups/shop --passphrase-file pass.txt \\
      --s3-endpoint https://s3.example.com --s3-credentials-file s3.txt";

/// The subcommands of `swarm`.
#[derive(Debug, Clone, Subcommand)]
pub enum Verb {
    /// Turn servers into a swarm, with its address, certificates and backups
    #[command(after_help = HELP)]
    Create(Box<CreateArgs>),
    /// The commands that go to one daemon
    #[command(flatten)]
    Other(Box<SwarmCommand>),
}

/// Flags of `swarm create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    setup: SetupFlags,
    #[command(flatten)]
    hosts: HostArgs,
}

pub(crate) async fn run(session: &mut Session, contexts: &dyn Contexts, verb: &Verb) -> Result<()> {
    match verb {
        Verb::Create(args) => create(session, contexts, args).await,
        Verb::Other(command) => commands::swarm::run(session, command).await,
    }
}

async fn create(session: &mut Session, contexts: &dyn Contexts, args: &CreateArgs) -> Result<()> {
    let checked = async {
        let setup = args.setup.read()?;
        let plan = SwarmPlan::new(session, contexts, &args.hosts).await?;
        setup.check(&plan.addresses(), plan.manager()).await?;
        Ok((setup, plan))
    };
    let (setup, plan) = checked
        .await
        .map_err(|err: Error| Error::WouldFail(format!("Error: {err}\nNothing was changed.")))?;
    let made = async {
        let (client, of_hosts) = plan.carry_out(&mut session.console, contexts).await?;
        session.client = client;
        let of_settings = setup.apply(session).await?;
        Ok(Vec::from_iter(of_hosts.into_iter().chain(of_settings)))
    };
    let missing = made.await.map_err(|err: Error| {
        Error::Failed(format!("Error: {err}\nRepeat the command to continue."))
    })?;
    if missing.is_empty() {
        return (session.console).line("The swarm is ready, and nothing is missing.");
    }
    session.console.line(format!(
        "The swarm runs. To add what is still missing, repeat the command with more:\n  {}",
        missing.join("\n  ")
    ))
}
