//! `swarm unlock` and `swarm unlock-key`.

use api_types::swarm::{Node, Swarm, UnlockKey};
use api_types::system::Info;
use clap::Args;
use client::{Error, Result};
use console::prompt::hidden_line;
use console::session::Session;
use std::io::{BufRead, IsTerminal};
use std::time::{Duration, Instant};

/// How long reachable managers get to report a changed key. They need a few syncs and a new session.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// How often they are checked meanwhile.
const REPORT_POLL: Duration = Duration::from_millis(100);

pub(super) const HELP: &str = "\
The key is read from the terminal, or from standard input.
The daemon can also get it by itself, with --unlock-key-file or --unlock-key-command.

Example:
  starling swarm unlock < unlock.key";

/// Flags of `swarm unlock-key`.
#[derive(Debug, Clone, Default, Args)]
pub struct UnlockKeyArgs {
    /// Only display the key
    #[arg(short, long)]
    pub quiet: bool,
    /// Rotate the unlock key
    #[arg(long)]
    pub rotate: bool,
}

pub(super) async fn unlock(session: &mut Session) -> Result<()> {
    let info: Info = session.client.get("/info", &[]).await?;
    match info.swarm.local_node_state.as_str() {
        "locked" => {}
        "inactive" => return Err(Error::Failed("This node is not part of a swarm".into())),
        _ => return Err(Error::Failed("swarm is not locked".into())),
    }
    let unlock_key = match std::io::stdin().is_terminal() {
        true => hidden_line(session, "Enter unlock key: ").await?,
        false => first_line()?,
    };
    let key = UnlockKey {
        unlock_key,
        ..Default::default()
    };
    session
        .client
        .post("/swarm/unlock", &[], Some(&key))
        .await?;
    Ok(())
}

/// The visible ASCII characters of the first line of the input, which drops a byte order mark and the zeros of UTF-16.
fn first_line() -> Result<String> {
    let mut line = Vec::new();
    let read = std::io::stdin().lock().read_until(b'\n', &mut line);
    read.map_err(|source| Error::File {
        what: "cannot read the unlock key".into(),
        source,
    })?;
    line.retain(u8::is_ascii_graphic);
    Ok(line.into_iter().map(char::from).collect())
}

pub(super) async fn unlock_key(session: &mut Session, args: &UnlockKeyArgs) -> Result<()> {
    if args.rotate {
        let swarm: Swarm = session.client.get("/swarm", &[]).await?;
        if !swarm.spec.encryption_config.auto_lock_managers {
            let text = "cannot rotate because autolock is not turned on";
            return Err(Error::Failed(text.into()));
        }
        super::write(session, &swarm, Some("unlock key")).await?;
        if !args.quiet {
            session
                .console
                .line("Successfully rotated manager unlock key.\n")?;
        }
    }
    let fingerprint = print_key(session, args.quiet).await?;
    match (args.rotate, args.quiet) {
        (true, _) => warn_of_other_keys(session, &fingerprint, REPORT_WAIT).await,
        (false, false) => warn_of_other_keys(session, &fingerprint, Duration::ZERO).await,
        (false, true) => Ok(()),
    }
}

/// Shows the key if autolock was turned on, and waits for the managers to apply the change.
pub(super) async fn after_change(session: &mut Session, is_on: bool) -> Result<()> {
    let fingerprint = match is_on {
        true => print_key(session, false).await?,
        false => String::new(),
    };
    warn_of_other_keys(session, &fingerprint, REPORT_WAIT).await
}

/// Returns the key's fingerprint. Docker's daemon sends none.
pub(super) async fn print_key(session: &mut Session, quiet: bool) -> Result<String> {
    let key: UnlockKey = session.client.get("/swarm/unlockkey", &[]).await?;
    if key.unlock_key.is_empty() {
        return Err(Error::Failed("no unlock key is set".into()));
    }
    let fingerprint = key.starling.unwrap_or_default().fingerprint;
    if quiet {
        session.console.line(key.unlock_key)?;
        return Ok(fingerprint);
    }
    session.console.line(format!(
        "To unlock a swarm manager after it restarts, run the `starling swarm unlock`\ncommand and provide the following \
         key:\n\n    {}\n\nStore this key safely: without it, a manager cannot be restarted.",
        key.unlock_key
    ))?;
    if !fingerprint.is_empty() {
        session
            .console
            .line(format!("Its fingerprint is {fingerprint}."))?;
    }
    Ok(fingerprint)
}

async fn warn_of_other_keys(session: &Session, fingerprint: &str, wait: Duration) -> Result<()> {
    let deadline = Instant::now() + wait;
    loop {
        let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
        let behind = nodes.iter().filter_map(|node| behind(node, fingerprint));
        let (warnings, reachable): (Vec<_>, Vec<_>) = behind.unzip();
        if !reachable.contains(&true) || Instant::now() >= deadline {
            warnings.iter().for_each(|it| session.console.line_err(it));
            return Ok(());
        }
        tokio::time::sleep(REPORT_POLL).await;
    }
}

/// A warning if the node is a manager that has another key, and whether that manager is reachable.
fn behind(node: &Node, fingerprint: &str) -> Option<(String, bool)> {
    let manager = node.manager_status.as_ref()?;
    let needs = manager.starling.clone().unwrap_or_default().unlock_key;
    let name = &node.description.hostname;
    let warning = match needs.as_str() {
        needs if needs == fingerprint => return None,
        "" => format!(
            "WARNING: manager {name} has not taken the unlock key: the keys on its disk are not encrypted until it is back"
        ),
        needs => format!(
            "WARNING: manager {name} still needs the previous key (fingerprint {needs}): keep that key until the manager is \
             back and unlocked"
        ),
    };
    Some((warning, manager.reachability == "reachable"))
}
