//! Settings that Docker accepts and discards, and that existing files therefore have.

use api_types::container::{CreateRequest, HostConfig};
use model::task::HOST_NETWORK;

/// The warnings for the resources of a new or updated container that have no effect.
pub(crate) fn of_resources(host: &HostConfig) -> impl Iterator<Item = String> + use<> {
    let discarded = [
        (
            host.kernel_memory != 0 || host.kernel_memory_tcp != 0,
            "A limit on kernel memory is discarded: the memory limit includes kernel memory.",
        ),
        (
            host.cpu_count != 0 || host.cpu_percent != 0,
            "--cpu-count and --cpu-percent are discarded: they are for Windows. Use --cpus.",
        ),
        (
            host.blkio_weight_device.iter().flatten().count() > 0,
            "--blkio-weight-device is discarded: use --blkio-weight, or a limit on the device.",
        ),
        (
            !host.cgroup.is_empty(),
            "HostConfig.Cgroup is discarded: use CgroupParent.",
        ),
    ];
    let discarded = discarded.into_iter().filter(|(is_given, _)| *is_given);
    discarded.map(|(_, text)| text.to_owned())
}

/// Removes the settings of a network that is not the container's own, and returns the warnings.
pub(crate) fn of_network(request: &mut CreateRequest) -> Vec<String> {
    let (host, mut warnings) = (&mut request.host_config, Vec::new());
    let is_shared = host.network_mode.starts_with("container:");
    let lists = [&mut host.dns_search, &mut host.dns_options];
    for list in lists.into_iter().filter(|_| is_shared) {
        if list.take_if(|list| !list.is_empty()).is_some() {
            warnings = vec!["--dns-search and --dns-option are discarded: the container has those of the network that it shares.".to_owned()];
        }
    }
    let has_no_device = is_shared || [HOST_NETWORK, "none"].contains(&host.network_mode.as_str());
    let endpoints = request.networking_config.endpoints_config.values_mut();
    let macs = endpoints.map(|endpoint| &mut endpoint.mac_address);
    let macs = macs.chain([&mut request.config.mac_address]);
    let discarded: String = macs.filter(|_| has_no_device).map(std::mem::take).collect();
    if !discarded.is_empty() {
        warnings.push("The MAC address is discarded: this network mode creates no device.".into());
    }
    warnings
}
