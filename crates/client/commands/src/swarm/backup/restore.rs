//! `swarm restore`.

use super::keys::{OpenFlags, Opened};
use super::{NOT_INSIDE, describe, volumes};
use crate::swarm::{DEFAULT_LISTEN_ADDRESS, availability, listen_address, unless_interrupted};
use api_types::backup::{RestoreStatus, Restored};
use api_types::volume_backup::Target;
use clap::Args;
use client::{Client, Error, Result};
use console::past::Past;
use console::session::Session;
use notation::units::parse_positive_duration;
use std::time::Duration;

const PATH: &str = "/swarm/restore";
/// How often the progress is asked for.
const POLL: Duration = Duration::from_millis(200);

const ABSENT: &str = "\
Their tasks are replaced now, and run twice if those hosts are up. A worker still returns once it reaches this manager.
Run 'starling info' on each: after a rotation of the CA, it must leave and join again.
Remove those that are lost with 'starling node rm --force NODE'.";

const ALONE: &str = "This is the swarm's only host. To add others and remove the lost nodes, run 'starling swarm create --restore' with this host first.";

pub(in crate::swarm) const HELP: &str = "\
Run this on a host that is not in a swarm. It becomes the only manager.
If all servers are lost, 'starling swarm create --restore' installs new ones and restores the swarm onto them.

By default the swarm is recovered after the loss of all managers: workers reconnect, and their containers keep running.
With --clone, a separate swarm is made that has the same services and secrets, and never gets the original's workers.
It is closed until 'starling route resume': its tasks reach only each other, and no port or route leads to them.

With --hosts-lost, all former hosts are given up, and their claimed volumes and the pinned images are restored here from
their backups. Tasks wait until their volumes are complete. The exit code is 1 if a service cannot run; repeating the
command continues it. The credentials for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from
--s3-credentials-file.

Examples:
  starling swarm restore /mnt/backups --passphrase-file ~/.keys/pass.txt \\
      --dry-run
  starling swarm restore /mnt/backups --passphrase-file ~/.keys/pass.txt
  starling swarm restore /mnt/backups --passphrase-file ~/.keys/pass.txt \\
      --clone --at 2h
  starling swarm restore s3://backups/shop --passphrase-file ~/.keys/pass.txt \\
      --hosts-lost --s3-endpoint https://s3.example.com";

/// Flags of `swarm restore`.
#[derive(Debug, Clone, Default, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    open: OpenFlags,
    /// Make a separate swarm with a new ID and CA, and without the original's nodes
    #[arg(long)]
    clone: bool,
    /// Declare all former hosts lost: wait for none, and restore their volumes and the pinned images here
    #[arg(long, conflicts_with_all = ["clone", "node_wait", "detach"])]
    hosts_lost: bool,
    /// Give the clone the volumes and the pinned images from the original's backups
    #[arg(long, requires = "clone", conflicts_with_all = ["hosts_lost", "node_wait", "detach"])]
    volumes: bool,
    /// Take the newest state and volumes at or before this time (2026-01-02T15:04:05Z) or this long ago (2h)
    #[arg(long, value_name = "TIME", value_parser = Past::parse)]
    at: Option<Past>,
    /// Check the backup and the addresses, and display what would happen
    #[arg(long)]
    dry_run: bool,
    /// Advertised address (format: <ip|interface>[:port])
    #[arg(long, value_name = "ADDRESS")]
    advertise_addr: Option<String>,
    /// Listen address
    #[arg(long, value_name = "ADDRESS", default_value = DEFAULT_LISTEN_ADDRESS, value_parser = listen_address)]
    listen_addr: String,
    /// Address to use for data path traffic
    #[arg(long, value_name = "ADDRESS")]
    data_path_addr: Option<String>,
    /// Availability of the node: active, pause or drain (default active)
    #[arg(long, value_name = "AVAILABILITY", value_parser = availability)]
    availability: Option<String>,
    /// How long to wait for the workers before their tasks are replaced (default 2m)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, conflicts_with = "clone")]
    node_wait: Option<i64>,
    /// Exit without waiting for the workers
    #[arg(short, long)]
    detach: bool,
}

impl RestoreArgs {
    /// The flags of a restore after the loss of all hosts.
    pub(in crate::swarm) fn of_lost_hosts(
        listen_addr: &str,
        advertise_addr: Option<String>,
        dry_run: bool,
    ) -> RestoreArgs {
        RestoreArgs {
            hosts_lost: true,
            listen_addr: listen_addr.into(),
            advertise_addr,
            dry_run,
            ..RestoreArgs::default()
        }
    }

    /// `--at` as a Unix time. The names of states have whole seconds, so the backups of volumes are chosen by whole seconds too.
    fn until(&self) -> Option<i64> {
        self.at.as_ref().map(|it| it.time.unix_seconds())
    }
}

pub(in crate::swarm) async fn run(session: &mut Session, args: &RestoreArgs) -> Result<()> {
    (args.at.iter().map(Past::line)).for_each(|it| session.console.line_err(it));
    let Opened {
        header,
        archive,
        target,
    } = super::interruptible(args.open.open(session, args.until())).await?;
    let with_data = args.hosts_lost || args.volumes;
    let mut doing = "restoring";
    if with_data && !args.dry_run {
        doing = "restoring, but not the volumes, for which you repeat this command";
        let text = "Listing the backups of volumes, and loading the pinned images";
        session.console.line_err(text);
    }
    let restored = unless_interrupted(send(&session.client, args, archive, target), doing).await?;
    let Restored {
        node_id,
        cluster_id,
        advertise_addr: addr,
        workers,
        notes,
        ..
    } = &restored;
    let outcome = match (args.dry_run, args.clone) {
        _ if restored.continued => "This host has restored the swarm already.".into(),
        (true, true) => format!("Dry run: this host would manage a clone of the swarm at {addr}."),
        (true, false) => format!("Dry run: this host would recover the swarm at {addr}."),
        (false, true) => format!("This node ({node_id}) manages the clone {cluster_id} at {addr}."),
        (false, false) => format!("This node ({node_id}) is now the only manager, at {addr}."),
    };
    let mut general = vec!["A restored swarm has new join tokens.".to_owned()];
    general.extend((!restored.has_target).then(|| NOT_INSIDE.to_owned()));
    for line in [describe(&header), outcome]
        .iter()
        .chain(notes)
        .chain(&general)
    {
        session.console.line(line)?;
    }
    volumes::show(session, &restored, args.clone)?;
    if with_data && !args.dry_run {
        volumes::restore(session, &restored).await?;
        if args.hosts_lost && !restored.continued {
            session.console.line_err(ALONE);
        }
        return Ok(());
    }
    for obstacle in volumes::obstacles(&restored).iter().filter(|_| with_data) {
        session
            .console
            .line_err(format!("WARNING: after the restore, {obstacle}"));
    }
    if args.dry_run || args.detach || args.clone {
        return Ok(());
    }
    let status = unless_interrupted(wait(session), "waiting for the workers").await?;
    for why in &status.frozen {
        let advice =
            "Its tasks are neither started nor stopped until you deploy, update or remove it.";
        session.console.line(format!("WARNING: {why}. {advice}"))?;
    }
    let absent = workers.iter().filter_map(|id| status.absent.get(id));
    let absent = Vec::from_iter(absent.map(String::as_str));
    if !absent.is_empty() {
        let hosts = absent.join(", ");
        return Err(Error::Failed(format!(
            "the manager is restored, but these workers have not returned: {hosts}\n{ABSENT}"
        )));
    }
    let done = "The swarm is recovered. 'starling node ls' shows its nodes.";
    session.console.line(done)
}

pub(in crate::swarm) async fn send(
    client: &Client,
    args: &RestoreArgs,
    mut archive: Vec<u8>,
    target: Option<Target>,
) -> Result<Restored> {
    if let Some(target) = &target {
        let line = serde_json::to_string(target).map_err(|why| Error::Failed(why.to_string()))?;
        archive.splice(..0, (line + "\n").into_bytes());
    }
    let seconds = |nanos: i64| Duration::from_nanos(nanos.unsigned_abs()).as_secs();
    let query = [
        ("clone", Some(args.clone.to_string())),
        ("dryRun", Some(args.dry_run.to_string())),
        (
            "hostsLost",
            Some((args.hosts_lost || args.volumes).to_string()),
        ),
        ("at", args.until().map(|seconds| seconds.to_string())),
        ("withTarget", target.map(|_| "true".into())),
        ("listenAddr", Some(args.listen_addr.clone())),
        ("advertiseAddr", args.advertise_addr.clone()),
        ("dataPathAddr", args.data_path_addr.clone()),
        ("availability", args.availability.clone()),
        ("nodeWait", args.node_wait.map(|it| seconds(it).to_string())),
    ];
    let query = query.iter();
    let query = query.filter_map(|(key, value)| Some((*key, value.as_deref()?)));
    let query: Vec<_> = query.collect();
    let sent = client.upload(PATH, &query, std::io::Cursor::new(archive));
    let (mut answer, mut bytes) = (sent.await?, Vec::new());
    while let Some(chunk) = answer.next().await? {
        bytes.extend_from_slice(&chunk);
    }
    api_types::from_json(&bytes).map_err(|why| Error::Answer {
        path: PATH.into(),
        why: why.to_string(),
    })
}

/// Waits until the leader waits for no node, because all are back or the time is over.
async fn wait(session: &Session) -> Result<RestoreStatus> {
    let mut shown = Vec::new();
    loop {
        let status: RestoreStatus = session.client.get(PATH, &[]).await?;
        if status.awaited.is_empty() {
            return Ok(status);
        }
        if status.awaited != shown {
            shown = status.awaited;
            let hosts = shown.join(", ");
            session.console.line_err(format!("Waiting for {hosts}"));
        }
        tokio::time::sleep(POLL).await;
    }
}
