//! The services of a volume whose data is switched: finding them, and stopping and starting them in a swarm under a hold.

use super::inventory::Inventory;
use crate::service::running::{set_stopped, stopped};
use api_types::Filters;
use api_types::service::Service;
use api_types::starling::VolumeClaim;
use api_types::swarm::Node;
use api_types::task::{Task, ended};
use client::{Error, Result};
use console::session::{Session, object};
use console::wait::poll;
use tokio::signal::unix::{SignalKind, signal};

/// Whether a mount of the service has exactly this name. Only the daemon expands templates.
fn names(service: &Service, volume: &str) -> bool {
    let container = service.spec.task_template.container_spec.iter();
    let mut mounts = container.flat_map(|container| &container.mounts);
    mounts.any(|mount| mount.source == volume)
}

/// The services that mount the volume.
pub(super) async fn mounting(session: &Session, inventory: &Inventory) -> Result<Vec<Service>> {
    let mut services: Vec<Service> = session
        .client
        .get("/services", &[("status", "true")])
        .await?;
    services.retain(|service| match inventory.claim() {
        Some(claim) => claim.services.contains(&service.spec.name),
        None => names(service, &inventory.volume),
    });
    Ok(services)
}

/// Whether the service is meant to have tasks all the time. A job is left alone, because a start would run it again.
pub(super) fn is_active(service: &Service) -> bool {
    let replicated = service.spec.mode.replicated.as_ref();
    replicated.is_some_and(|mode| mode.replicas != Some(0)) && stopped(service).is_none()
}

/// The claims of the other volumes that these services mount, or that fail over with the volume.
pub(super) fn companions<'a>(
    inventory: &'a Inventory,
    services: &[Service],
) -> Vec<&'a VolumeClaim> {
    let standbys = inventory.claim().and_then(|claim| claim.standbys.as_ref());
    let is_companion = |claim: &&VolumeClaim| {
        let volume = &claim.volume;
        let is_in_group = standbys.is_some_and(|it| it.volumes.contains(volume));
        let is_mounted = |service: &Service| {
            claim.services.contains(&service.spec.name) && names(service, volume)
        };
        *volume != inventory.volume && (is_in_group || services.iter().any(is_mounted))
    };
    inventory.claims.iter().filter(is_companion).collect()
}

/// Runs `work` while the services have no task on these nodes. They are started again whatever happens, also after Ctrl-C
/// or the end of the terminal.
pub(super) async fn while_stopped<T>(
    session: &mut Session,
    services: &[String],
    nodes: &[&str],
    work: impl AsyncFnOnce(&mut Session) -> Result<T>,
) -> Result<T> {
    // From here on, these signals do not end the process. A request that is under way gets its answer.
    let catch = |kind| signal(kind).map_err(Error::file("cannot handle signals"));
    let mut interrupt = catch(SignalKind::interrupt())?;
    let mut terminate = catch(SignalKind::terminate())?;
    let mut hangup = catch(SignalKind::hangup())?;
    let mut to_start = Vec::new();
    let result: Result<T> = async {
        for name in services {
            session.console.line_err(format!("{name}: stopping"));
            // A request that fails may still have been applied.
            to_start.push(name.as_str());
            if set_stopped(session, name, true).await?.is_none() {
                to_start.pop();
            }
        }
        let ended = tokio::select! {
            biased;
            _ = interrupt.recv() => None,
            _ = terminate.recv() => None,
            _ = hangup.recv() => None,
            ended = wait_until_ended(session, services, nodes) => ended?,
        };
        ended.ok_or_else(|| Error::Failed("interrupted: the volume is unchanged".into()))?;
        work(session).await
    }
    .await;
    let started = start(session, &to_start).await;
    if let (Err(_), Err(also)) = (&result, &started) {
        session.console.line_err(also.to_string());
    }
    result.and_then(|value| started.map(|()| value))
}

/// Returns `None` if the user interrupts.
async fn wait_until_ended(
    session: &mut Session,
    services: &[String],
    nodes: &[&str],
) -> Result<Option<()>> {
    if services.is_empty() {
        return Ok(Some(()));
    }
    let mut filters = Filters::new();
    for name in services {
        filters.add("service", name);
    }
    let filters = filters.to_json();
    poll(session, async |session: &mut Session| {
        let tasks: Vec<Task> = session
            .client
            .get("/tasks", &[("filters", &filters)])
            .await?;
        let is_left = |task: &&Task| !ended(&task.status.state) && nodes.contains(&&*task.node_id);
        let Some(task) = tasks.iter().find(is_left) else {
            return Ok(Some(()));
        };
        let path = object("/nodes", &task.node_id, "")?;
        let node: Node = session.client.get(&path, &[]).await?;
        match node.status.state.as_str() {
            "down" => Err(Error::Failed(format!(
                "{} went down before its tasks had stopped: the volume is unchanged",
                node.description.hostname
            ))),
            _ => Ok(None),
        }
    })
    .await
}

/// Starts each service, and retries during a change of the leader. If some may still be stopped, the error has the commands
/// that start them.
async fn start(session: &mut Session, services: &[&str]) -> Result<()> {
    let mut failures = Vec::new();
    for name in services {
        session.console.line_err(format!("{name}: starting"));
        let started = poll(session, async |session: &mut Session| {
            set_stopped(session, name, false).await.map(Some)
        });
        let why = match started.await {
            Ok(Some(_)) => continue,
            Ok(None) => "interrupted".to_owned(),
            Err(error) => error.to_string(),
        };
        failures.push(format!(
            "service {name} may still be stopped ({why}): run 'starling service start {name}'"
        ));
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(Error::Failed(failures.join("\n"))),
    }
}
