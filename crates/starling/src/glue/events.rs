//! What happens to containers and to the cluster, as events of the API.

use super::host::unix_nanos;
use api::events::{EventHub, event, of_network, of_node, of_payload, of_service, of_task};
use engine::{ContainerEvent, Engine, LOCAL_DRIVER, VolumeEvent};
use store::{Changed, Event};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

/// Publishes what happens to containers, until the engine is gone.
pub(crate) async fn containers(engine: Engine, hub: EventHub) {
    let mut events = engine.events();
    drop(engine);
    loop {
        match events.recv().await {
            Ok(happened) => hub.publish(container(&happened)),
            Err(RecvError::Lagged(missed)) => {
                tracing::warn!(missed, "events of containers were missed")
            }
            Err(RecvError::Closed) => return,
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

/// What an applied entry means for clients of the API.
pub(crate) fn cluster(happened: &Event, index: u64, now: i64) -> Option<api_types::events::Event> {
    match happened {
        Event::Service(Changed { old, new, .. }) => {
            of_service(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Node(Changed { old, new, .. }) => {
            of_node(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Payload(Changed { old, new, .. }) => {
            of_payload(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Task(Changed { old, new, .. }) => {
            of_task(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Network(Changed { old, new, .. }) => {
            of_network(old.as_deref(), new.as_deref(), index, now)
        }
        Event::Cluster(_) => None,
    }
}

/// Publishes what happens to volumes, until the engine is gone.
pub(crate) async fn volumes(engine: Engine, hub: EventHub) {
    let mut events = engine.volume_events();
    drop(engine);
    loop {
        match events.recv().await {
            Ok(happened) => hub.publish(volume(&happened)),
            Err(RecvError::Lagged(missed)) => {
                tracing::warn!(missed, "events of volumes were missed")
            }
            Err(RecvError::Closed) => return,
        }
    }
}

fn volume(happened: &VolumeEvent) -> api_types::events::Event {
    let mut attributes = api_types::StringMap::from([("driver".into(), LOCAL_DRIVER.into())]);
    if let Some(container) = &happened.container {
        attributes.insert("container".into(), container.clone());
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

/// Publishes what happens to this host's own networks, until the engine is gone.
pub(crate) async fn networks(
    mut events: tokio::sync::broadcast::Receiver<engine::networks::NetworkEvent>,
    hub: EventHub,
) {
    loop {
        match events.recv().await {
            Ok(happened) => {
                let mut attributes = api_types::StringMap::from([
                    ("name".into(), happened.name),
                    ("type".into(), happened.driver.name().into()),
                ]);
                attributes.extend(happened.container.map(|id| ("container".into(), id)));
                hub.publish(event(
                    "network",
                    happened.action,
                    &happened.id,
                    attributes,
                    "local",
                    unix_nanos(),
                ));
            }
            Err(RecvError::Lagged(missed)) => {
                tracing::warn!(missed, "events of networks were missed")
            }
            Err(RecvError::Closed) => return,
        }
    }
}

/// Publishes that this host's networks were repaired, as long as they are there.
pub(crate) async fn repairs(mut repairs: watch::Receiver<u64>, hub: EventHub) {
    while repairs.changed().await.is_ok() {
        let name = api_types::StringMap::from([("name".into(), "networks of this host".into())]);
        let event = event("network", "repair", "", name, "local", unix_nanos());
        hub.publish(event);
    }
}
