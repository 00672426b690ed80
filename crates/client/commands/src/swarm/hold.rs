//! `swarm end-hold`: lets all nodes use the features and formats of the version that they run.

use api_types::starling::{Problem, ProblemList};
use api_types::swarm::Node;
use client::{Error, Result};
use console::session::{Session, object};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const HELP: &str = "\
The daemon's setting hold-version keeps a host at an earlier version's formats, so that it can return to that version.
This command ends the hold on all nodes, without restarting anything. Afterwards, no host can be downgraded, and the
setting has no effect. All nodes must be upgraded and ready. The command can be repeated.

Example:
  starling swarm end-hold";

/// The kinds of problems that list held nodes.
const KINDS: [&str; 2] = ["version-held", "hold-ineffective"];
/// How long the nodes get to report their new features.
const REPORT_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);

async fn hold(session: &Session) -> Result<Option<Problem>> {
    let list: ProblemList = session.client.get("/swarm/problems", &[]).await?;
    Ok((list.problems.into_iter()).find(|it| KINDS.contains(&it.kind.as_str())))
}

/// The major and minor number of its version.
fn release(node: &Node) -> Vec<u32> {
    let version = node.description.engine.engine_version.split('.');
    version.map_while(|it| it.parse().ok()).take(2).collect()
}

pub(super) async fn end(session: &mut Session) -> Result<()> {
    if hold(session).await?.is_none() {
        return session.console.line("No node is held.");
    }
    let mut nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
    // A node that is away may have been downgraded meanwhile.
    if let Some(absent) = nodes.iter().find(|it| it.status.state != "ready") {
        let host = &absent.description.hostname;
        return Err(Error::Failed(format!(
            "node {host} is not ready, so the hold stays: wait for it, or remove it with 'starling node rm {host}'"
        )));
    }
    let newest = nodes.iter().map(release).max().unwrap_or_default();
    if let Some(old) = nodes.iter().find(|it| release(it) < newest) {
        return Err(Error::Failed(format!(
            "node {} runs version {}, so the hold stays: upgrade it first",
            old.description.hostname, old.description.engine.engine_version
        )));
    }
    // The last manager changes the log's format, so all can still return if a worker fails.
    nodes.sort_by_key(|it| it.manager_status.is_some());
    for node in &nodes {
        let path = object("/nodes", &node.id, "/engine/hold/end")?;
        let ended = session.client.post(&path, &[], None::<&()>).await;
        ended.map_err(|error| {
            Error::Failed(format!(
                "cannot end the hold of node {}: {error}\nRepeat the command to continue.",
                node.description.hostname
            ))
        })?;
    }
    let began = Instant::now();
    while let Some(left) = hold(session).await? {
        if began.elapsed() > REPORT_LIMIT {
            return Err(Error::Failed(format!(
                "{}: repeat the command",
                left.problem
            )));
        }
        sleep(POLL).await;
    }
    (session.console)
        .line("The hold has ended. You can remove hold-version from the daemons' settings.")
}
