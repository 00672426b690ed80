//! Options that have the same format in the gRPC attributes and in the classic builder's parameters.

use builder::{Error, Result};
use engine::{ResourceConfig, Tuning, UlimitConfig};
use notation::address::extra_host;
use std::str::FromStr;

/// Splits a comma-separated list.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|part| !part.is_empty())
}

/// Parses a number. Empty text means zero.
pub fn number<T: FromStr + Default>(key: &str, text: &str) -> Result<T> {
    match text {
        "" => Ok(T::default()),
        _ => text
            .parse()
            .map_err(|_| Error::invalid(format!("invalid value '{text}' of {key}: send a number"))),
    }
}

/// Parses the memory and CPU limits.
pub fn limits<'a>(get: impl Fn(&str) -> &'a str) -> Result<ResourceConfig> {
    let read = |key| number::<i64>(key, get(key));
    let unsigned = |key, name| {
        let number = read(key)?;
        u64::try_from(number)
            .map_err(|_| Error::invalid(format!("invalid {name} {number}: it cannot be negative")))
    };
    Ok(ResourceConfig {
        memory_bytes: unsigned("memory", "Memory")?,
        tuning: Tuning {
            memory_swap: read("memswap")?.max(-1),
            cpu_shares: unsigned("cpushares", "CpuShares")?,
            cpu_period: unsigned("cpuperiod", "CpuPeriod")?,
            cpu_quota: read("cpuquota")?.max(-1),
            cpuset_cpus: get("cpusetcpus").to_owned(),
            cpuset_mems: get("cpusetmems").to_owned(),
            ..Tuning::default()
        },
        ..ResourceConfig::default()
    })
}

/// One `--add-host`: the name and its address.
pub fn host(text: &str) -> Result<(String, String)> {
    let (name, address) = extra_host(text).map_err(Error::invalid)?;
    Ok((name.to_owned(), address.to_owned()))
}

/// Validates one `--ulimit`.
pub fn ulimit(name: &str, soft: i64, hard: i64) -> Result<UlimitConfig> {
    notation::ulimit::check(name, soft, hard).map_err(Error::invalid)?;
    Ok(UlimitConfig {
        name: name.to_owned(),
        soft,
        hard,
    })
}
