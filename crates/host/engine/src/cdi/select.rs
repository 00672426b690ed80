//! Finds the devices that a container's requests mean.

use super::DeviceRequest;
use super::registry::{Device, Registry};
use crate::ContainerConfig;
use notation::cdi::{self, ALL, NVIDIA};

/// The maximum number of names that an error lists: enough for a few cards, and still one message.
const LISTED: usize = 12;

/// The container's requests or, with NVIDIA's runtime, the one in its environment.
pub(super) fn requests(config: &ContainerConfig, env: &[String]) -> Vec<DeviceRequest> {
    let mut values = env
        .iter()
        .filter_map(|it| it.strip_prefix("NVIDIA_VISIBLE_DEVICES="));
    match values.next_back() {
        _ if !config.nvidia_runtime || !config.device_requests.is_empty() => {
            config.device_requests.clone()
        }
        None | Some("" | "none" | "void") => Vec::new(),
        Some(names) => vec![DeviceRequest {
            driver: "nvidia".into(),
            ids: Some(names.split(',').map(|name| name.trim().into()).collect()),
            ..DeviceRequest::default()
        }],
    }
}

pub(super) fn devices<'a>(
    registry: &'a Registry,
    requests: &[DeviceRequest],
) -> Result<Vec<&'a Device>, String> {
    let mut devices = Vec::new();
    for request in requests {
        let found = of_request(registry, request);
        devices.extend(found.map_err(|why| format!("{why}: {}", contents(registry)))?);
    }
    Ok(devices)
}

fn of_request<'a>(
    registry: &'a Registry,
    request: &DeviceRequest,
) -> Result<Vec<&'a Device>, String> {
    let mut devices = Vec::new();
    for id in request.ids.iter().flatten() {
        devices.extend(match cdi::split(id) {
            Some((kind, name)) => named(registry, kind, name)?,
            None if request.driver == cdi::DRIVER => {
                return Err(format!("{id:?} is not a CDI name, VENDOR/CLASS=NAME"));
            }
            None => named(registry, &gpu_kind(registry, request)?, id)?,
        });
    }
    if !devices.is_empty() || request.count == 0 {
        return Ok(devices);
    }
    let kind = gpu_kind(registry, request)?;
    let Ok(count) = usize::try_from(request.count) else {
        return named(registry, &kind, ALL);
    };
    let distinct = registry.distinct(&kind);
    let has = distinct.len();
    let first = distinct.get(..count).map(<[_]>::to_vec);
    first.ok_or_else(|| format!("{count} devices of {kind} are requested, but this host has {has}"))
}

fn named<'a>(registry: &'a Registry, kind: &str, name: &str) -> Result<Vec<&'a Device>, String> {
    match registry.find(kind, name) {
        Some(device) => Ok(vec![device]),
        None if name == ALL && registry.has_kind(kind) => Ok(registry.distinct(kind)),
        // The first words are Docker's.
        None => Err(format!(
            "CDI device injection failed: unresolvable CDI devices {kind}={name}"
        )),
    }
}

/// The kind of the driver's GPUs or, without a driver, of NVIDIA's or else of any vendor's.
fn gpu_kind(registry: &Registry, request: &DeviceRequest) -> Result<String, String> {
    let lists = request.capabilities.as_deref().unwrap_or_default();
    let kinds = registry.devices.iter().map(|device| device.kind.as_str());
    let found = match cdi::gpu_kind(&request.driver) {
        Some(kind) => registry.has_kind(&kind).then_some(kind),
        None if !cdi::means_gpus(lists) => None,
        None => kinds
            .filter(|kind| kind.ends_with("/gpu"))
            .min_by_key(|kind| *kind != NVIDIA)
            .map(str::to_owned),
    };
    found.ok_or_else(|| {
        let lists: Vec<String> = lists
            .iter()
            .map(|it| format!("[{}]", it.join(" ")))
            .collect();
        // Docker's message, which clients look for.
        format!(
            "could not select device driver {:?} with capabilities: [{}]",
            request.driver,
            lists.join(" ")
        )
    })
}

/// Says what this host has, and why it may lack something.
fn contents(registry: &Registry) -> String {
    let directories = registry
        .directories
        .iter()
        .map(|it| it.display().to_string());
    let directories = Vec::from_iter(directories).join(", ");
    let mut names = registry.names();
    if names.len() > LISTED {
        names.truncate(LISTED);
        names.push("and more, which 'starling info' lists".into());
    }
    let has = match names.is_empty() {
        true => format!(
            "no CDI file in {directories} describes a device; write one with the vendor's tool, such as \
             'nvidia-ctk cdi generate --output /etc/cdi/nvidia.yaml'"
        ),
        false => format!(
            "the CDI files in {directories} describe {}",
            names.join(", ")
        ),
    };
    [&[has][..], &registry.problems[..]].concat().join("; ")
}
