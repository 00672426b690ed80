//! `swarm ca`: shows the root certificate, and rotates it.

use super::backup::schedule::advise_after_rotation;
use super::{external_ca, unless_interrupted};
use api_types::starling::CaRotation;
use api_types::swarm::{ExternalCa, Node, Swarm, TlsInfo};
use clap::{ArgGroup, Args};
use client::{Error, Result};
use console::session::Session;
use notation::text::listed;
use notation::units::parse_positive_duration;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the progress is read, as in Docker's client.
const POLL: Duration = Duration::from_millis(200);
/// How long the progress may be unreadable. It covers an election and the restart of a daemon.
const OUTAGE_LIMIT: Duration = Duration::from_secs(30);
/// More names than this do not fit in a line.
const NAMED: usize = 5;

pub(super) const HELP: &str = "\
A rotation replaces the root, the certificates of all nodes and all join tokens. Tasks keep running.

Examples:
  starling swarm ca
  starling swarm ca --rotate
  starling swarm ca --rotate --ca-cert root.pem --ca-key root.key
  starling swarm ca --skip-absent";

/// Flags of `swarm ca`.
#[derive(Debug, Clone, Default, Args)]
#[command(group = ArgGroup::new("change").args(["rotate", "abort", "skip_absent"]).multiple(true))]
pub struct CaArgs {
    /// Rotate the CA; without --ca-cert and --ca-key, a new root is generated
    #[arg(long)]
    pub rotate: bool,
    /// Path to the new root certificate, in PEM
    #[arg(long, value_name = "FILE", requires = "rotate")]
    pub ca_cert: Option<PathBuf>,
    /// Path to the key of the new root, in PEM
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    pub ca_key: Option<PathBuf>,
    /// Validity period for node certificates (default 2160h)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, requires = "rotate")]
    pub cert_expiry: Option<i64>,
    /// Not supported
    #[arg(long, value_name = "CA", value_parser = external_ca, requires = "rotate")]
    pub external_ca: Vec<ExternalCa>,
    /// Do not wait for nodes that are down; they get their certificates when they return
    #[arg(long)]
    pub skip_absent: bool,
    /// End the rotation that is under way, and keep the present root
    #[arg(long, conflicts_with = "rotate")]
    pub abort: bool,
    /// Wait for the rotation that is under way, and show its progress
    #[arg(long, conflicts_with = "detach")]
    pub wait: bool,
    /// Exit immediately instead of waiting for the rotation to end
    #[arg(short, long, requires = "change")]
    pub detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    pub quiet: bool,
}

pub(super) async fn run(session: &mut Session, args: &CaArgs) -> Result<()> {
    let mut swarm: Swarm = session.client.get("/swarm", &[]).await?;
    let changes = args.rotate || args.abort || args.skip_absent;
    if changes {
        request(session, args, swarm.clone()).await?;
    }
    if args.detach {
        if !args.abort && !args.quiet {
            advise_after_rotation(session).await;
        }
        return Ok(());
    }
    if changes || args.wait {
        let before = swarm.tls_info.trust_root;
        let (wait, doing) = (wait(session, args.quiet), "the rotation");
        swarm = unless_interrupted(wait, doing).await?;
        let is_replaced = swarm.tls_info.trust_root != before;
        // The operator's own root may be the present one.
        if args.rotate && args.ca_cert.is_none() && !is_replaced {
            let text = "the rotation was aborted meanwhile, and the root is unchanged";
            return Err(Error::Failed(text.into()));
        }
        if args.quiet {
            return Ok(());
        }
        if is_replaced {
            advise_after_rotation(session).await;
        }
    }
    match swarm.tls_info.trust_root.trim() {
        "" => Err(Error::Failed("no CA information available".into())),
        root => session.console.line(root),
    }
}

fn read(flag: &str, path: Option<&Path>) -> Result<String> {
    let Some(path) = path else {
        return Ok(String::new());
    };
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let text = bytes.and_then(|bytes| client::text::decode(&bytes));
    // The daemon would take an empty file for a missing flag.
    let text = text.and_then(|text| match text.contains("-----BEGIN ") {
        true => Ok(text),
        false => Err("it is not in PEM format".into()),
    });
    text.map_err(|why| Error::Failed(format!("cannot read {flag} {}: {why}", path.display())))
}

async fn request(session: &Session, args: &CaArgs, mut swarm: Swarm) -> Result<()> {
    if !args.rotate && !swarm.root_rotation_in_progress {
        return Err(Error::Failed("no rotation of the CA is under way".into()));
    }
    let ca = &mut swarm.spec.ca_config;
    ca.signing_ca_cert = read("--ca-cert", args.ca_cert.as_deref())?;
    ca.signing_ca_key = read("--ca-key", args.ca_key.as_deref())?;
    ca.node_cert_expiry = args.cert_expiry.unwrap_or(ca.node_cert_expiry);
    ca.external_cas.clone_from(&args.external_ca);
    if args.abort {
        ca.signing_ca_cert.clone_from(&swarm.tls_info.trust_root);
    } else if args.rotate && args.ca_cert.is_none() {
        ca.force_rotate = ca.force_rotate.checked_add(1).unwrap_or(1);
    }
    let (version, skip) = (
        swarm.version.index.to_string(),
        args.skip_absent.to_string(),
    );
    let query = [("version", &*version), ("skipAbsentNodes", &*skip)];
    let update = session
        .client
        .post("/swarm/update", &query, Some(&swarm.spec));
    update.await?;
    Ok(())
}

/// Waits until the rotation has ended, and each node that is up has dropped the other root.
async fn wait(session: &Session, quiet: bool) -> Result<Swarm> {
    let (mut shown, mut answered) = (String::new(), Instant::now());
    loop {
        let look = async {
            let swarm: Swarm = session.client.get("/swarm", &[]).await?;
            let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
            Ok::<_, Error>((swarm, nodes))
        };
        match look.await {
            Ok((swarm, nodes)) => {
                answered = Instant::now();
                let rotation = swarm.starling.as_ref().and_then(|s| s.ca_rotation.as_ref());
                let (line, done) = match rotation {
                    Some(rotation) => (phase(rotation), false),
                    None => ending(&swarm.tls_info, &nodes),
                };
                if !quiet && line != shown {
                    session.console.line_err(&line);
                }
                if done {
                    return Ok(swarm);
                }
                shown = line;
            }
            Err(error) if answered.elapsed() > OUTAGE_LIMIT => return Err(error),
            Err(_) => {}
        }
        sleep(POLL).await;
    }
}

fn phase(rotation: &CaRotation) -> String {
    let step = match rotation.phase.as_str() {
        "trusting" => "1/3 distributing the new root",
        "issuing" => "2/3 replacing certificates",
        "reverting" => "restoring certificates of the present root",
        other => other,
    };
    let waiting = rotation.waiting_for.iter();
    let names: Vec<_> = waiting
        .map(|n| format!("{} ({})", n.hostname, n.reason))
        .collect();
    match names.is_empty() {
        true => step.into(),
        false => format!("{step}: waiting for {}", listed(names, NAMED)),
    }
}

/// The line for the time after the rotation, and whether it is the last.
fn ending(expected: &TlsInfo, nodes: &[Node]) -> (String, bool) {
    let behind = |up: bool| -> Vec<String> {
        let behind = nodes.iter().filter(|n| n.description.tls_info != *expected);
        let behind = behind.filter(|node| (node.status.state == "ready") == up);
        behind.map(|n| n.description.hostname.clone()).collect()
    };
    match (behind(true), behind(false)) {
        (up, _) if !up.is_empty() => {
            let line = format!(
                "3/3 removing the other root: waiting for {}",
                listed(up, NAMED)
            );
            (line, false)
        }
        (_, absent) if absent.is_empty() => ("All nodes trust only this root.".into(), true),
        (_, absent) => {
            let line = format!(
                "Done. Absent nodes catch up when they return: {}",
                listed(absent, NAMED)
            );
            (line, true)
        }
    }
}
