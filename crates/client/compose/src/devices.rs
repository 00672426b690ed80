//! GPUs and other CDI devices: requests for one host, and reservations for a swarm.

use api_types::container::DeviceRequest;
use api_types::task::{DiscreteGenericResource, GenericResource, NamedGenericResource};
use notation::cdi;

use crate::{Device, Error, Remarks, Service};

/// Whether an entry of `devices` is a CDI name rather than a path.
pub(crate) fn is_by_name(device: &Device) -> bool {
    cdi::split(&device.source).is_some()
}

/// The request for devices with these CDI names, if there are any.
pub fn by_names(names: impl IntoIterator<Item = String>) -> Option<DeviceRequest> {
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| DeviceRequest {
        driver: cdi::DRIVER.into(),
        device_ids: Some(names),
        ..DeviceRequest::default()
    })
}

/// The requests of a service, each with its key, in the order of Docker Compose.
pub(crate) fn requests(
    service: &Service,
    remarks: &Remarks<'_>,
) -> Result<Vec<(&'static str, DeviceRequest)>, Error> {
    let is_path = |device: &Device| device.source.starts_with('/');
    if let Some(wrong) = service
        .devices
        .iter()
        .find(|it| !is_path(it) && !is_by_name(it))
    {
        let why = "is neither an absolute path nor a CDI name, VENDOR/CLASS=NAME";
        return Err(remarks.error("devices", format!("{} {why}", wrong.source)));
    }
    let request = |asked: &crate::DeviceRequest, implied: Option<&str>| {
        let mut capabilities = asked.capabilities.clone();
        capabilities.extend(implied.map(str::to_owned));
        DeviceRequest {
            driver: asked.driver.clone(),
            count: asked.count,
            device_ids: Some(asked.device_ids.clone()).filter(|ids| !ids.is_empty()),
            capabilities: Some(vec![capabilities]),
            options: asked.options.clone(),
        }
    };
    let reserved = service.deploy.resources.reservations.devices.iter();
    let reserved = reserved.map(|it| ("deploy.resources.reservations.devices", request(it, None)));
    let names = service.devices.iter().filter(|it| is_by_name(it));
    let named = by_names(names.map(|it| it.source.clone())).map(|it| ("devices", it));
    let gpus = service
        .gpus
        .iter()
        .map(|it| ("gpus", request(it, Some("gpu"))));
    Ok(reserved.chain(named).chain(gpus).collect())
}

/// What the tasks of a stack's service reserve.
pub(crate) fn of_stack(
    service: &Service,
    remarks: &Remarks<'_>,
) -> Result<Vec<GenericResource>, Error> {
    let mut all = Vec::new();
    for (key, request) in requests(service, remarks)? {
        all.extend(reservations(&request).map_err(|why| remarks.error(key, why))?);
    }
    Ok(all)
}

/// The generic resources with which a task reserves the requested devices. The vendor has to be known before a node is
/// chosen, so a request without a driver means NVIDIA.
///
/// # Errors
/// Fails if the request names no valid device or kind.
pub fn reservations(request: &DeviceRequest) -> Result<Vec<GenericResource>, String> {
    let gpus = || {
        match cdi::gpu_kind(&request.driver) {
        Some(kind) if cdi::is_kind(&kind) => Ok(kind),
        None if cdi::means_gpus(request.capabilities.as_deref().unwrap_or_default()) => {
            Ok(cdi::NVIDIA.to_owned())
        }
        _ => Err("it names no vendor of GPUs: use a driver such as nvidia, or a CDI name, VENDOR/CLASS=NAME".to_owned()),
    }
    };
    let by_id = |id: &String| match cdi::split(id) {
        Some((kind, name)) => Ok(named(kind, name)),
        None if request.driver != cdi::DRIVER && cdi::is_name(id) => Ok(named(&gpus()?, id)),
        None => Err(format!("{id:?} is not a CDI name, VENDOR/CLASS=NAME")),
    };
    match (
        request.device_ids.as_deref().unwrap_or_default(),
        request.count,
    ) {
        (ids, 0) => ids.iter().map(by_id).collect(),
        ([], ..0) => Ok(vec![named(&gpus()?, cdi::ALL)]),
        ([], value) => Ok(vec![GenericResource {
            named: None,
            discrete: Some(DiscreteGenericResource {
                kind: gpus()?,
                value,
            }),
        }]),
        _ => Err("give a number of devices or their names, not both".into()),
    }
}

/// The reservation of one device.
pub fn named(kind: &str, name: &str) -> GenericResource {
    let (kind, value) = (kind.to_owned(), name.to_owned());
    GenericResource {
        named: Some(NamedGenericResource { kind, value }),
        discrete: None,
    }
}
