//! Converts container and cluster changes to API events.

use super::host::unix_nanos;
use backend::events::{
    EventHub, TaskChange, event, of_network, of_node, of_relocation, of_secret_or_config,
    of_service, of_stack,
};
use engine::{ContainerEvent, Engine, LOCAL_DRIVER, VolumeEvent};
use store::{Changed, Event};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

/// The maximum number of events that are sorted together, so that a host that is never idle still publishes them.
const MAX_GATHERED: usize = 1024;

/// Publishes the events of containers, volumes and local networks in time order, until the engine is dropped.
pub fn of_engine(engine: &Engine, hub: EventHub) -> impl Future<Output = ()> + use<> {
    let mut containers = engine.events_since_open();
    let mut volumes = engine.volume_events();
    let mut networks = engine.networks().events();
    let mut flushes = hub.flush_requests();
    async move {
        let (mut gathered, mut flushing) = (Vec::new(), Vec::new());
        loop {
            let next = tokio::select! {
                next = containers.recv() => next.map(|happened| Some(container(&happened))),
                next = volumes.recv() => next.map(|happened| Some(volume(&happened))),
                next = networks.recv() => next.map(|happened| is_shown(&happened).then(|| network(happened))),
                Some(done) = flushes.recv() => {
                    flushing.push(done);
                    Ok(None)
                }
            };
            match next {
                Ok(event) => gathered.extend(event),
                Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "events were missed"),
                Err(RecvError::Closed) => return,
            }
            // Drain all channels first, because an earlier event may still be waiting in another one.
            let is_all = containers.is_empty() && volumes.is_empty() && networks.is_empty();
            if is_all || gathered.len() >= MAX_GATHERED {
                gathered.sort_by_key(|event| event.time_nano);
                gathered.drain(..).for_each(|event| hub.publish(event));
                // Dropping a request answers it.
                flushing.clear();
            }
        }
    }
}

fn container(happened: &ContainerEvent) -> api_types::events::Event {
    let record = &happened.container;
    let mut attributes = record.process.labels.clone();
    attributes.insert("image".into(), record.config.image.clone());
    attributes.insert("name".into(), record.config.name.clone());
    let more = happened.action.attributes().into_iter();
    attributes.extend(more.map(|(name, value)| (name.into(), value)));
    let at = i64::try_from(happened.time).unwrap_or(i64::MAX);
    event(
        "container",
        &happened.action.name(),
        &record.id,
        attributes,
        "local",
        at,
    )
}

/// Publishes the changes of an applied log entry.
pub(crate) fn of_entry(manager: &manager::Manager, batch: &manager::EventBatch, hub: &EventHub) {
    let (index, at) = (batch.index, batch.at.0);
    for (position, happened) in batch.events.iter().enumerate() {
        let user = batch.user_of(position);
        if let Event::Task(Changed { old, new, .. }) = happened {
            if let Some(change) = TaskChange::new(old.as_ref(), new.as_ref(), (index, at), user) {
                hub.publish_task(change);
            }
        } else if let Some(mut event) =
            cluster(happened, index, at).or_else(|| relocation(manager, happened, index))
        {
            let user = user.map(|it| ("user".into(), it.into()));
            event.actor.attributes.extend(user);
            hub.publish(event);
        }
    }
}

fn cluster(happened: &Event, index: u64, now: i64) -> Option<api_types::events::Event> {
    match happened {
        Event::Service(Changed { old, new, .. }) => {
            of_service(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Stack(Changed { old, new, .. }) => {
            of_stack(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Node(Changed { old, new, .. }) => {
            of_node(old.as_deref(), new.as_deref(), index, now)
        }
        Event::SecretOrConfig(Changed { old, new, .. }) => {
            of_secret_or_config(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Network(Changed { old, new, .. }) => {
            of_network(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Task(_) | Event::Cluster(_) | Event::Claim(_) | Event::SiteCertificate(_) => None,
    }
}

/// The event of a failover or a move. Each manager logs it too, because the leader's host may be the next to fail.
fn relocation(
    manager: &manager::Manager,
    happened: &Event,
    index: u64,
) -> Option<api_types::events::Event> {
    let Event::Claim(Changed {
        old: Some(old),
        new: Some(new),
        ..
    }) = happened
    else {
        return None;
    };
    let moved = (old.node != new.node)
        .then(|| manager.local(|view| view.relocation_of(new).cloned()))??;
    let (volume, from, to, why, lost) = (
        &moved.volume,
        &moved.from,
        &moved.to,
        moved.why(),
        moved.loss(),
    );
    match moved.is_failover {
        true => tracing::warn!(volume, from, to, why, lost, "a volume has failed over"),
        false => tracing::info!(volume, from, to, why, "a volume has moved"),
    }
    Some(of_relocation(&moved, index))
}

fn volume(happened: &VolumeEvent) -> api_types::events::Event {
    let mut attributes = api_types::StringMap::from([("driver".into(), LOCAL_DRIVER.into())]);
    if let Some(container) = &happened.container {
        attributes.insert("container".into(), container.clone());
    }
    if let Some((target, writes)) = &happened.place {
        attributes.insert("destination".into(), target.display().to_string());
        attributes.insert("read/write".into(), writes.to_string());
        attributes.insert("propagation".into(), String::new());
    }
    let at = i64::try_from(happened.time).unwrap_or(i64::MAX);
    event(
        "volume",
        happened.action,
        &happened.name,
        attributes,
        "local",
        at,
    )
}

/// Hides the events of build containers, which clients do not know about.
fn is_shown(happened: &engine::networks::NetworkEvent) -> bool {
    !happened
        .container
        .as_deref()
        .is_some_and(engine::step::is_step)
}

fn network(happened: engine::networks::NetworkEvent) -> api_types::events::Event {
    let mut attributes = api_types::StringMap::from([
        ("name".into(), happened.name),
        ("type".into(), happened.driver.name().into()),
    ]);
    attributes.extend(happened.container.map(|id| ("container".into(), id)));
    let at = happened.time.duration_since(std::time::UNIX_EPOCH);
    let at = i64::try_from(at.unwrap_or_default().as_nanos()).unwrap_or(i64::MAX);
    event(
        "network",
        happened.action,
        &happened.id,
        attributes,
        "local",
        at,
    )
}

/// Publishes an event for each repair of this host's networks, until they are closed.
pub(crate) async fn repairs(mut repairs: watch::Receiver<u64>, hub: EventHub) {
    while repairs.changed().await.is_ok() {
        let name = api_types::StringMap::from([("name".into(), "networks of this host".into())]);
        let event = event("network", "repair", "", name, "local", unix_nanos());
        hub.publish(event);
    }
}
