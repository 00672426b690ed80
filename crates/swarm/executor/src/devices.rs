//! The CDI devices that the scheduler has given to a task.

use agent::ExecError;
use engine::cdi::{DeviceRequest, Settings};
use engine::{ContainerView, Engine, WaitCondition};
use model::task::GenericResource;
use std::time::Duration;

/// How long a start waits for a device before it reports why, and is tried again: Docker's default time to stop.
const WAIT: Duration = engine::DEFAULT_STOP_TIMEOUT;

/// Separates a task's devices, as a request, from its other generic resources.
pub(crate) fn split(
    given: &[GenericResource],
    settings: &Settings,
) -> (Vec<DeviceRequest>, Vec<GenericResource>) {
    let (mut ids, mut others) = (Vec::new(), Vec::new());
    for resource in given {
        let kind = &resource.kind;
        match resource.name() {
            Some(name) if resource.is_device() && !settings.configured_kinds.contains(kind) => {
                ids.push(format!("{kind}={name}"));
            }
            _ => others.push(resource.clone()),
        }
    }
    let request = (!ids.is_empty()).then(|| DeviceRequest {
        driver: notation::cdi::DRIVER.into(),
        ids: Some(ids),
        ..DeviceRequest::default()
    });
    (request.into_iter().collect(), others)
}

fn devices_of(container: &ContainerView) -> impl Iterator<Item = &String> {
    let requests = container.record.config.device_requests.iter();
    requests.flat_map(|request| request.ids.iter().flatten())
}

/// Waits until no other task's container runs with one of this container's devices. The managers forget the
/// tasks of a node that is down, and may give their devices out again before the returned node has stopped them.
pub(crate) async fn until_free(engine: &Engine, id: &str) -> Result<(), ExecError> {
    let own = engine.inspect(id);
    let own: Vec<&String> = own.iter().flat_map(devices_of).collect();
    if own.is_empty() {
        return Ok(());
    }
    for other in engine.list() {
        let shared = devices_of(&other).find(|device| own.contains(device));
        if other.record.config.managed
            && other.record.id != id
            && let Some(device) = shared
            && let Ok(exit) = engine.wait_for(&other.record.id, WaitCondition::NotRunning)
            && tokio::time::timeout(WAIT, exit).await.is_err()
        {
            let holder = &other.record.config.name;
            return Err(ExecError {
                message: format!("waiting for the device {device}, which {holder} still uses"),
                permanent: false,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::task::GenericValue;

    #[test]
    fn configured_resources_are_not_devices() {
        let given = ["a.test/gpu", "b.test/gpu", "gpu"].map(|kind| GenericResource {
            kind: kind.into(),
            value: GenericValue::Named("x".into()),
        });
        let settings = Settings {
            configured_kinds: vec!["b.test/gpu".into()],
            ..Settings::default()
        };
        let (requests, others) = split(&given, &settings);
        assert_eq!(requests[0].ids, Some(vec!["a.test/gpu=x".to_owned()]));
        assert_eq!(others, given[1..]);
    }
}
