//! The CDI devices of a service. They are generic resources, which Docker's client keeps when it updates the service.

use api_types::service::ServiceSpec;
use api_types::starling::Device;
use api_types::task::GenericResource;
use client::{Error, Result};
use compose::devices::{named, reservations};
use notation::cdi;

/// What one `--gpus` reserves.
#[derive(Debug, Clone)]
pub(super) struct Gpus(Vec<GenericResource>);

pub(super) fn gpus(text: &str) -> std::result::Result<Gpus, String> {
    reservations(&crate::parse::gpus::request(text)?).map(Gpus)
}

pub(super) fn kind(resource: &GenericResource) -> String {
    let counted = resource.discrete.as_ref().map(|it| &it.kind);
    let kind = counted.or(resource.named.as_ref().map(|it| &it.kind));
    kind.cloned().unwrap_or_default()
}

fn reserved(spec: &mut ServiceSpec) -> &mut Vec<GenericResource> {
    let reservations = &mut super::spec::resources(spec).reservations;
    &mut reservations.get_or_insert_default().generic_resources
}

/// Replaces the GPUs of the service, if any are given.
pub(super) fn set_gpus(spec: &mut ServiceSpec, given: &[Gpus]) {
    if !given.is_empty() {
        let list = reserved(spec);
        list.retain(|resource| !kind(resource).ends_with("/gpu"));
        list.extend(given.iter().flat_map(|gpus| gpus.0.clone()));
    }
}

/// Reserves the devices that have CDI names, and returns those that have paths.
pub(super) fn add_named(spec: &mut ServiceSpec, devices: &[Device]) -> Vec<Device> {
    let mut paths = Vec::new();
    for device in devices {
        match cdi::split(&device.host_path).map(|(kind, name)| named(kind, name)) {
            Some(resource) if reserved(spec).contains(&resource) => {}
            Some(resource) => reserved(spec).push(resource),
            None => paths.push(device.clone()),
        }
    }
    paths
}

/// Releases the devices that have CDI names, and returns the paths.
pub(super) fn remove_named(spec: &mut ServiceSpec, devices: &[String]) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for gone in devices {
        match cdi::split(gone).map(|(kind, name)| named(kind, name)) {
            Some(resource) if reserved(spec).contains(&resource) => {
                reserved(spec).retain(|it| *it != resource);
            }
            Some(_) => {
                return Err(Error::usage(format!(
                    "could not find {gone} to remove it: the service does not have it"
                )));
            }
            None => paths.push(gone.clone()),
        }
    }
    Ok(paths)
}
