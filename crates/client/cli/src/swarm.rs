//! `swarm create`, which combines the crates `machine` and `commands`.

use clap::{Args, Subcommand};
use client::{Error, Result, SharedSsh};
use commands::swarm::SwarmCommand;
use commands::swarm::setup::SetupFlags;
use console::machines::Contexts;
use console::session::Session;
use machine::swarm::{FirstHost, HostArgs, Intent, SwarmPlan};

/// The refusals that `--accept` answers.
const FIREWALL: &str = "firewall";
const DESTINATION: &str = "destination";

const HELP: &str = "\
It installs Starling over SSH, makes the first three hosts managers and the others workers, and uses the first one's context.
The command can be repeated, also with more hosts or options: it does only what is missing, and replaces no setting.
If the first host is a manager already, the others join its swarm. A failed check changes nothing, and the exit code is 3.
It ends with the checks of 'starling swarm doctor', and fails if they find an error. Files with keys must be outside of any project.

Examples:
  starling swarm create 192.0.2.1 192.0.2.2 192.0.2.3 \\
      --address 192.0.2.10/24 --acme-email admin@example.com \\
      --backup s3://backups/shop --s3-endpoint https://s3.example.com \\
      --s3-credentials-file ~/.keys/s3.txt
  starling swarm create 192.0.2.4 192.0.2.5 192.0.2.6 --restore \\
      --backup /mnt/backups --passphrase-file ~/.keys/pass.txt";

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
    /// Go on although a firewall seems to drop forwarded packets, or the destination cannot be read from here
    #[arg(long, value_name = "NAME", value_parser = [FIREWALL, DESTINATION])]
    accept: Vec<String>,
}

pub(crate) async fn run(session: &mut Session, contexts: &dyn Contexts, verb: &Verb) -> Result<()> {
    match verb {
        Verb::Create(args) => create(session, contexts, args).await,
        Verb::Other(command) => commands::swarm::run(session, command).await,
    }
}

async fn create(session: &mut Session, contexts: &dyn Contexts, args: &CreateArgs) -> Result<()> {
    let _shared = SharedSsh::begin_unattended();
    let accepts = |name: &str| args.accept.iter().any(|it| it == name);
    let intent = Intent {
        accepts_firewall: accepts(FIREWALL),
        restores: args.setup.restore,
    };
    let checked = async {
        let mut setup = args.setup.read()?;
        let plan = SwarmPlan::new(session, contexts, &args.hosts, intent).await?;
        setup.check(&plan.addresses(), plan.manager()).await?;
        let restore = setup.prepare_backups(session, &plan, plan.manager(), accepts(DESTINATION));
        let restore = restore.await?;
        Ok((setup, plan, restore))
    };
    let (setup, mut plan, restore) = checked
        .await
        .map_err(|err: Error| Error::WouldFail(format!("Error: {err}\nNothing was changed.")))?;
    let made = async {
        if let Some(restore) = &restore {
            let begin = async |session: &mut Session, host: FirstHost| {
                (restore.begin(session, host.client, host.listen_addr, host.advertise_addr)).await
            };
            plan.found_with(session, begin).await?;
        }
        let (client, of_hosts) = plan.carry_out(&mut session.console, contexts).await?;
        session.client = client;
        if let Some(restore) = &restore {
            restore.finish(session).await?;
        }
        let of_settings = setup.apply(session).await?;
        let missing = Vec::from_iter(of_hosts.into_iter().chain(of_settings));
        Ok((missing, setup.verify(session).await?))
    };
    let (missing, is_healthy) = made.await.map_err(|err: Error| {
        Error::Failed(format!("Error: {err}\nRepeat the command to continue."))
    })?;
    session
        .console
        .line(match (missing.is_empty(), is_healthy) {
        (true, true) => "The swarm is ready, and nothing is missing.".to_owned(),
        (true, false) => {
            "The swarm runs, but it is not ready while 'starling swarm doctor' has these findings."
                .to_owned()
        }
        (false, _) => format!(
            "The swarm runs. To add what is still missing, repeat the command with more:\n  {}",
            missing.join("\n  ")
        ),
    })
}
