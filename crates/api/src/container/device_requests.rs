//! Requests for GPUs and other CDI devices. Whether the host has them is checked at the start, as in Docker.

use super::{invalid, or_null};
use crate::ApiError;
use api_types::container::{self as json, HostConfig};
use engine::ContainerConfig;
use engine::cdi::DeviceRequest;

/// In Docker, a wrapper of runc that adds GPUs. Here it selects CDI devices.
pub(super) const NVIDIA_RUNTIME: &str = "nvidia";

pub(super) fn read(asked: &HostConfig, config: &mut ContainerConfig) -> Result<(), ApiError> {
    config.nvidia_runtime = asked.runtime == NVIDIA_RUNTIME;
    for request in asked.device_requests.iter().flatten().cloned() {
        let has_ids = request.device_ids.as_ref().is_some_and(|it| !it.is_empty());
        if has_ids && request.count != 0 && request.driver != notation::cdi::DRIVER {
            return invalid(
                "cannot set both Count and DeviceIDs on device request: give a number of GPUs, or their names",
            );
        }
        config.device_requests.push(DeviceRequest {
            driver: request.driver,
            count: request.count,
            ids: request.device_ids,
            capabilities: request.capabilities,
            options: request.options,
        });
    }
    Ok(())
}

pub(super) fn show(config: &ContainerConfig, shown: &mut HostConfig) {
    let requests = config.device_requests.iter().cloned();
    shown.device_requests = or_null(requests.map(|request| json::DeviceRequest {
        driver: request.driver,
        count: request.count,
        device_ids: request.ids,
        capabilities: request.capabilities,
        options: request.options,
    }));
}
