//! Options that have the same format in the query of `POST /build` and in the gRPC attributes.

use crate::container::{extra_host, resources};
use api_types::container::HostConfig;
use builder::{Error, Result};
use engine::{ResourceConfig, UlimitConfig};
use std::str::FromStr;

/// Splits a comma-separated list.
pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|part| !part.is_empty())
}

/// Parses a number. Empty text means zero.
pub(super) fn number<T: FromStr + Default>(key: &str, text: &str) -> Result<T> {
    match text {
        "" => Ok(T::default()),
        _ => text
            .parse()
            .map_err(|_| Error::invalid(format!("invalid value '{text}' of {key}: send a number"))),
    }
}

/// Parses the memory and CPU limits.
pub(super) fn limits<'a>(get: impl Fn(&str) -> &'a str) -> Result<ResourceConfig> {
    let read = |key| number::<i64>(key, get(key));
    let asked = HostConfig {
        memory: read("memory")?,
        memory_swap: read("memswap")?,
        cpu_shares: read("cpushares")?,
        cpu_period: read("cpuperiod")?,
        cpu_quota: read("cpuquota")?,
        cpuset_cpus: get("cpusetcpus").to_owned(),
        cpuset_mems: get("cpusetmems").to_owned(),
        ..HostConfig::default()
    };
    let mut limits = ResourceConfig::default();
    resources::read(&asked, &mut limits).map_err(Error::invalid)?;
    Ok(limits)
}

/// One `--add-host`: the name and its address.
pub(super) fn host(text: &str) -> Result<(String, String)> {
    let (name, address) = extra_host(text).map_err(Error::invalid)?;
    Ok((name.to_owned(), address.to_owned()))
}

pub(super) fn ulimit(name: &str, soft: i64, hard: i64) -> Result<UlimitConfig> {
    notation::ulimit::check(name, soft, hard).map_err(Error::invalid)?;
    Ok(UlimitConfig {
        name: name.to_owned(),
        soft,
        hard,
    })
}
