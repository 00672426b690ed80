//! What `swarm init`, `join` and `update` say about the encryption between hosts.

use api_types::starling::{ProblemList, StarlingTunnels};
use api_types::swarm::{Info, Spec, Swarm};
use client::{Error, Result};
use console::session::Session;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long `swarm update` waits for all hosts. One with a closed port is listed well before.
const SWITCH_LIMIT: Duration = Duration::from_secs(120);
/// How long a listed obstacle is given to pass. It may be from before the operator removed it.
const STALE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(500);

fn is_set(spec: &Spec) -> bool {
    spec.starling
        .iter()
        .any(|it| it.encrypt.value() == Some(&true))
}

fn name_port(session: &mut Session, port: u32) {
    let port = port.try_into().unwrap_or_default();
    tell(
        session,
        Some(&StarlingTunnels {
            encrypted: true,
            port,
            silent: Vec::new(),
        }),
    );
}

pub(super) fn tell(session: &mut Session, tunnels: Option<&StarlingTunnels>) {
    for line in tunnels.into_iter().flat_map(StarlingTunnels::notices) {
        session.console.line_err(line);
    }
}

pub(super) fn after_init(session: &mut Session, info: &Info) {
    if let Some(cluster) = info.cluster.as_ref().filter(|it| is_set(&it.spec)) {
        name_port(session, cluster.data_path_port + 1);
    }
}

/// Waits until all hosts have switched. The swarm goes on without this command.
pub(super) async fn after_update(session: &mut Session, on: bool) -> Result<()> {
    let began = Instant::now();
    loop {
        let swarm: Swarm = session.client.get("/swarm", &[]).await?;
        if is_set(&swarm.spec) != on {
            return Err(Error::Failed(
                "somebody has changed --encrypt meanwhile".into(),
            ));
        }
        match (swarm.starling.unwrap_or_default().encryption.as_str(), on) {
            ("", false) => return Ok(()),
            ("on", true) => {
                name_port(session, swarm.data_path_port + 1);
                return Ok(());
            }
            _ => sleep(POLL).await,
        }
        let list: ProblemList = session.client.get("/swarm/problems", &[]).await?;
        let blocked = list
            .problems
            .iter()
            .find(|it| it.kind == "encryption-blocked");
        let cause = match blocked.filter(|_| began.elapsed() >= STALE) {
            Some(it) => format!("{}: {}", it.problem, it.remedy),
            None if began.elapsed() < SWITCH_LIMIT => continue,
            None => "not all hosts have switched: see 'starling swarm doctor'".into(),
        };
        return Err(Error::Failed(format!(
            "{cause}\nTraffic still flows, and the change completes by itself once it can. --encrypt={} takes it back.",
            !on
        )));
    }
}
