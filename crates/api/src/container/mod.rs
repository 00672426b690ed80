//! Conversion between container JSON and the engine's types. Each file covers both directions of its topic: `read`
//! fills a [`ContainerConfig`] and `show` converts it back, so that `create` accepts what `inspect` returns.

mod device_requests;
pub(crate) mod discarded;
mod host;
mod inspect;
mod mounts;
pub(crate) mod network;
mod process;
#[cfg(test)]
mod random;
pub(crate) mod resources;
mod security;
mod short_mounts;
mod verbatim;

pub(crate) use host::restart_policy;
pub(crate) use inspect::{in_effect, inspected, summary};

use crate::ApiError;
use api_types::container::CreateRequest;
use engine::{ContainerConfig, ContainerDefaults};

/// Converts a create request, except for the name.
pub(crate) fn read(
    request: &CreateRequest,
    defaults: &ContainerDefaults,
) -> Result<ContainerConfig, ApiError> {
    let mut config = process::read(&request.config)?;
    host::read(&request.host_config, defaults, &mut config)?;
    security::read(&request.host_config, &mut config)?;
    resources::read(&request.host_config, &mut config.resources)?;
    config.mounts = mounts::read(request)?;
    network::read(request, &mut config)?;
    defaults.fill(&mut config);
    config.verbatim = verbatim::keep(request);
    Ok(config)
}

fn invalid<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::bad_request(text))
}

/// Rejects the first of these unimplemented options that is set, and names it.
fn refuse_unbuilt(options: &[(bool, &str)]) -> Result<(), ApiError> {
    match options.iter().find(|(asked, _)| *asked) {
        Some((_, name)) => Err(ApiError::not_built(name)),
        None => Ok(()),
    }
}

fn unsigned(name: &str, number: i64) -> Result<u64, ApiError> {
    u64::try_from(number).map_err(|_| {
        let text = format!("invalid {name} {number}: it cannot be negative");
        ApiError::bad_request(text).about(model::reason::Field::named(name))
    })
}

pub(crate) fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Go prints a list that was never appended to as `null`.
fn or_null<T>(items: impl IntoIterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(items)).filter(|items| !items.is_empty())
}
