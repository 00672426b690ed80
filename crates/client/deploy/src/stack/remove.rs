//! `stack rm`.

use api_types::network::Network;
use api_types::secret_or_config::Secret;
use api_types::service::Service;
use api_types::task::Task;
use compose::stack::Kind;

use super::{about, disposable, history, label, parts, secrets_and_configs};
use api_types::task::ended;
use client::{Error, Result};
use console::session::{Session, object};
use console::wait::poll;

pub(super) async fn remove(session: &mut Session, stacks: &[String], waits: bool) -> Result<()> {
    stacks.iter().try_for_each(|stack| label(stack).map(drop))?;
    let disposable = disposable::among(session, stacks).await?;
    let mut doomed = Vec::new();
    for stack in stacks {
        let found = contents(session, stack).await?;
        if found.is_empty() && !disposable.contains(stack) {
            session
                .console
                .line_err(format!("Nothing found in stack: {stack}"));
        }
        doomed.extend(found);
    }
    // Remove all services first, since one stack's services may use another's objects.
    doomed.sort_by_key(|(kind, name, _)| {
        (
            ["service", "secret", "config", "network"]
                .iter()
                .position(|it| it == kind),
            name.clone(),
        )
    });
    let mut has_failed = false;
    for (kind, name, id) in &doomed {
        match one(session, kind, name, id).await {
            Err(Error::Failed(why)) => {
                session.console.line_err(format!("Failed to remove {why}"));
                has_failed = true;
            }
            other => other?,
        }
    }
    if has_failed {
        return Err(Error::Silent);
    }
    let volumes = disposable::volumes(session, &disposable).await?;
    for stack in stacks {
        history::forget(session, stack).await?;
    }
    disposable::announce(session, &volumes)?;
    for stack in stacks.iter().filter(|_| waits) {
        let gone = poll(session, async |session: &mut Session| {
            let tasks: Vec<Task> = parts(session, "/tasks", stack).await?;
            let nodes: Vec<api_types::swarm::Node> = session.client.get("/nodes", &[]).await?;
            // A node that is down does not report that its tasks have stopped.
            let is_on_live_node = |task: &&Task| {
                nodes
                    .iter()
                    .any(|it| it.id == task.node_id && it.status.state != "down")
            };
            Ok(tasks
                .iter()
                .filter(is_on_live_node)
                .all(|it| ended(&it.status.state))
                .then_some(()))
        });
        gone.await?.ok_or(Error::Detached)?;
    }
    if waits {
        disposable::wait(session, &disposable).await?;
    }
    Ok(())
}

/// Returns the kind, name and ID of every object in a stack.
async fn contents(session: &Session, stack: &str) -> Result<Vec<(&'static str, String, String)>> {
    let services: Vec<Service> = parts(session, "/services", stack).await?;
    let mut all = Vec::from_iter(
        services
            .into_iter()
            .map(|it| ("service", it.spec.name, it.id)),
    );
    for kind in Kind::ALL {
        let found: Vec<Secret> = parts(session, &secrets_and_configs::path(kind), stack).await?;
        all.extend(
            found
                .into_iter()
                .map(|it| (kind.name(), it.spec.name, it.id)),
        );
    }
    let networks: Vec<Network> = parts(session, "/networks", stack).await?;
    all.extend(networks.into_iter().map(|it| ("network", it.name, it.id)));
    Ok(all)
}

/// Removes one object and prints its name.
pub(super) async fn one(session: &mut Session, kind: &str, name: &str, id: &str) -> Result<()> {
    session.console.line(format!("Removing {kind} {name}"))?;
    match session
        .client
        .delete(&object(&format!("/{kind}s"), id, "")?, &[])
        .await
    {
        Err(err) if !err.is_not_found() => Err(about(kind, name)(err)),
        _ => Ok(()),
    }
}
