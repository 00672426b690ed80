//! Information about this host, for `/info`, `/version` and the node's description.

use crate::config::Config;
use api_types::StringMap;
use api_types::system::{
    Commit, ComponentVersion, IndexInfo, Info, PlatformName, PluginsInfo, RegistryConfig, Runtime,
    VersionInfo,
};
use async_impl::async_impl;
use engine::host;
use model::NodeDescription;
use model::routing::RouteCounters;
use model::task::GenericResource;
use nix::sys::utsname::uname;
use node::{DiskSpace, HostSettings, LocalBackups, Routing, unix_nanos};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, RwLock};

/// Starling's own version.
const VERSION: &str = api::ENGINE_VERSION;

/// Information about this host. Its configuration may change while the daemon runs.
pub(crate) struct Host {
    id: String,
    config: RwLock<Arc<Config>>,
    /// The network warnings that were most recently logged.
    network_warnings: RwLock<Vec<String>>,
    pub(crate) devices: crate::devices::Devices,
    /// See [`NodeDescription::routes`].
    pub(crate) routes: RwLock<Vec<ipnet::IpNet>>,
    pub(crate) disk_space: DiskSpace,
    pub(crate) hold: node::swarm::VersionHold,
    pub(crate) routing: Routing,
    pub(crate) local_backups: LocalBackups,
}

impl Host {
    /// `id` is the engine's permanent ID.
    pub(crate) fn new(id: String, config: Config) -> Host {
        Host {
            id,
            devices: crate::devices::Devices::new(config.defaults.cdi.clone()),
            disk_space: DiskSpace::of(config.data_root.clone()),
            hold: node::swarm::VersionHold::open(&config.data_root, config.release),
            routing: Routing::new(&config.data_root, &config.exec_root),
            local_backups: LocalBackups::open(&config.data_root),
            config: RwLock::new(Arc::new(config)),
            network_warnings: RwLock::default(),
            routes: RwLock::default(),
        }
    }

    /// The current configuration.
    pub(crate) fn config(&self) -> Arc<Config> {
        let config = isolation::read_lock(&self.config);
        Arc::clone(&config)
    }

    pub(crate) fn set_config(&self, config: Config) {
        *isolation::write_lock(&self.config) = Arc::new(config);
    }

    /// The engine's permanent ID.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }
}

impl node::Host for Host {
    fn settings(&self) -> HostSettings {
        let config = self.config();
        HostSettings {
            data_root: config.data_root.clone(),
            exec_root: config.exec_root.clone(),
            advertise_addr: config.advertise_addr.clone(),
            peer_addr: config.peer_addr,
            nameservers: config.defaults.dns.nameservers.clone(),
            allow_privileged_services: config.allow_privileged_services,
            reboot_command: config.reboot_command.clone(),
            unlocks_itself: config.unlock_key.is_some(),
        }
    }

    fn unused_images_limit(&self, in_swarm: bool) -> Option<u64> {
        self.config().unused_images_limit.bytes(in_swarm)
    }

    fn disk_space(&self) -> &DiskSpace {
        &self.disk_space
    }

    fn routing(&self) -> &Routing {
        &self.routing
    }

    fn local_backups(&self) -> &LocalBackups {
        &self.local_backups
    }

    fn set_network_warnings(&self, warnings: Vec<String>) {
        let mut known = isolation::write_lock(&self.network_warnings);
        for new in warnings.iter().filter(|new| !known.contains(new)) {
            tracing::warn!("{new}");
        }
        *known = warnings;
    }

    fn describe(&self) -> NodeDescription {
        let (config, offer) = (self.config(), self.devices.offer());
        let release = self.hold.release();
        NodeDescription {
            hostname: host::hostname(),
            platform: host::platform(),
            resources: host::resources(),
            engine_version: VERSION.into(),
            engine_labels: config.labels.clone(),
            generic: [config.generic_resources.clone(), offer.resources].concat(),
            device_aliases: offer.aliases,
            allows_privileged: config.allow_privileged_services,
            features: release.features(),
            routes: match model::Feature::HostRoutes.is_in(release.format()) {
                true => isolation::read_lock(&self.routes).clone(),
                false => Vec::new(),
            },
            disk_nearly_full: self.disk_space.is_nearly_full(),
            // These depend on the node's cluster, if any.
            unlock_fingerprint: String::new(),
            is_locked: false,
            tunnel_key: None,
            data_path: None,
            lacks_ipv6: !network::has_ipv6(),
        }
    }
}

fn kernel_release() -> String {
    uname().map_or_else(
        |_| String::new(),
        |uts| uts.release().to_string_lossy().into_owned(),
    )
}

/// Docker's name for the architecture in `/version`.
fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// `PRETTY_NAME` and `VERSION_ID` of the distribution.
fn operating_system() -> (String, String) {
    let text = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let field = |name: &str| {
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.map_or_else(String::new, |v| v.trim_matches('"').to_owned())
    };
    (field("PRETTY_NAME"), field("VERSION_ID"))
}

/// Formats the registry configuration as Docker does: CIDRs in a list, and each name as its own registry.
fn registries(insecure: &[String], mirrors: &[images::Mirror]) -> RegistryConfig {
    let (networks, names): (Vec<_>, Vec<_>) = insecure
        .iter()
        .cloned()
        .partition(|text| text.contains('/'));
    let index = |name: String| {
        let index = IndexInfo {
            name: name.clone(),
            ..Default::default()
        };
        (name, index)
    };
    let mirrors: Vec<String> = mirrors.iter().map(ToString::to_string).collect();
    let mut index_configs: BTreeMap<_, _> = names.into_iter().map(index).collect();
    // Go clients read this entry without checking that it exists.
    let hub = notation::reference::DEFAULT_DOMAIN;
    let official = IndexInfo {
        name: hub.into(),
        mirrors: mirrors.clone(),
        secure: !index_configs.contains_key(hub),
        official: true,
    };
    index_configs.insert(hub.into(), official);
    let always = ["::1/128", "127.0.0.0/8"].map(str::to_owned);
    RegistryConfig {
        insecure_registry_cidrs: always.into_iter().chain(networks).collect(),
        index_configs,
        mirrors: Some(mirrors),
    }
}

/// The cgroup version: 2 for a pure v2 hierarchy, otherwise 1, including hybrid mode.
fn cgroup_version() -> &'static str {
    if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        "2"
    } else {
        "1"
    }
}

#[async_impl]
impl api::backend::Host for Host {
    fn info(&self) -> Info {
        let (platform, resources) = (host::platform(), host::resources());
        let (operating_system, os_version) = operating_system();
        let forwarding = std::fs::read_to_string("/proc/sys/net/ipv4/ip_forward");
        let config = self.config();
        let storage = sandbox::overlay_obstacle(&config.data_root);
        let support = engine::Support::of_host();
        let mut of_host = support.warnings();
        of_host.extend(
            storage
                .into_iter()
                .chain(crate::dockerd::warning(&config.data_root)),
        );
        of_host.extend(self.hold.warning());
        of_host.extend(self.disk_space.problem().map(|it| it.to_string()));
        of_host.extend(
            self.local_backups
                .problems()
                .iter()
                .map(ToString::to_string),
        );
        let own = config.warnings.iter().chain(&of_host);
        let own = own.map(|text| format!("WARNING: {text}"));
        let labels = config
            .labels
            .iter()
            .map(|(k, v)| format!("{k}={v}"))
            .collect();
        let mut confinement = sandbox::Confinement::of_host();
        confinement
            .options
            .extend(config.defaults.remap.map(|_| "name=userns".into()));
        let open_files = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        self.devices.add_to(Info {
            id: self.id.clone(),
            driver: "overlay2".into(),
            plugins: PluginsInfo {
                volume: vec![engine::LOCAL_DRIVER.into()],
                network: ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"]
                    .map(Into::into)
                    .into(),
                authorization: None,
                log: model::validate::LOG_DRIVERS.map(Into::into).into(),
            },
            memory_limit: support.memory,
            cpu_cfs_period: support.cpu,
            cpu_cfs_quota: support.cpu,
            pids_limit: support.pids,
            cpu_shares: support.cpu,
            cpu_set: support.cpuset,
            swap_limit: support.swap,
            oom_kill_disable: support.memory_switches,
            ipv4_forwarding: forwarding.is_ok_and(|text| text.trim() == "1"),
            debug: matches!(config.log_level.as_str(), "debug" | "trace"),
            n_fd: i64::try_from(open_files).unwrap_or(0),
            system_time: api_types::Timestamp::from_unix_nanos(unix_nanos()).to_string(),
            logging_driver: config.defaults.log.name().into(),
            cgroup_driver: "cgroupfs".into(),
            firewall_backend: Some(api_types::system::FirewallInfo {
                driver: "nftables".into(),
            }),
            cgroup_version: cgroup_version().into(),
            kernel_version: kernel_release(),
            operating_system,
            os_version,
            os_type: platform.os,
            architecture: platform.architecture,
            index_server_address: "https://index.docker.io/v1/".into(),
            registry_config: Some(registries(
                &config.insecure_registries,
                &config.registry_mirrors,
            )),
            ncpu: resources.nano_cpus / host::NANOS_PER_CPU,
            mem_total: resources.memory_bytes,
            docker_root_dir: config.data_root.display().to_string(),
            name: host::hostname(),
            labels,
            server_version: VERSION.into(),
            runtimes: BTreeMap::from([(
                "starling".to_owned(),
                Runtime {
                    path: "starling".into(),
                    ..Default::default()
                },
            )]),
            default_runtime: "starling".into(),
            live_restore_enabled: true,
            runc_commit: Commit {
                id: "N/A".into(),
                ..Default::default()
            },
            containerd_commit: Commit {
                id: "N/A".into(),
                ..Default::default()
            },
            init_commit: Commit {
                id: "N/A".into(),
                ..Default::default()
            },
            security_options: confinement.options,
            warnings: Some(confinement.warnings.into_iter().chain(own).collect()),
            ..Default::default()
        })
    }

    fn generic_resources(&self) -> Vec<GenericResource> {
        self.config().generic_resources.clone()
    }

    fn bind_warning(&self, source: &Path) -> Option<String> {
        crate::dockerd::bind_warning(source, &self.config().data_root)
    }

    async fn route_counters(&self) -> Vec<RouteCounters> {
        self.routing.counters().await
    }

    async fn access_log(
        &self,
        count: usize,
        wanted: api::backend::WantedLine,
    ) -> Result<Vec<String>, api::backend::Error> {
        self.routing.access_log(count, wanted).await
    }

    fn version(&self) -> VersionInfo {
        let details = StringMap::from([
            ("ApiVersion".to_owned(), api_types::API_VERSION.to_owned()),
            (
                "MinAPIVersion".to_owned(),
                api_types::MIN_API_VERSION.to_owned(),
            ),
            ("Arch".to_owned(), go_arch().to_owned()),
            ("Os".to_owned(), "linux".to_owned()),
            ("KernelVersion".to_owned(), kernel_release()),
            ("Experimental".to_owned(), "false".to_owned()),
        ]);
        VersionInfo {
            platform: PlatformName {
                name: "Starling".into(),
            },
            components: vec![ComponentVersion {
                name: "Engine".into(),
                version: VERSION.into(),
                details,
            }],
            version: api_types::DOCKER_VERSION.into(),
            api_version: api_types::API_VERSION.into(),
            min_api_version: api_types::MIN_API_VERSION.into(),
            os: "linux".into(),
            arch: go_arch().into(),
            kernel_version: kernel_release(),
            ..Default::default()
        }
    }

    fn random(&self) -> u128 {
        random()
    }

    fn now(&self) -> i64 {
        unix_nanos()
    }
}

/// Random bits from the kernel.
pub(crate) fn random() -> u128 {
    let mut bytes = [0; 16];
    getrandom(&mut bytes);
    u128::from_le_bytes(bytes)
}

/// Fills `bytes` from the kernel's generator. It cannot fail for so few bytes once the system has booted.
pub(crate) fn getrandom(bytes: &mut [u8]) {
    use ring::rand::{SecureRandom, SystemRandom};
    SystemRandom::new()
        .fill(bytes)
        .expect("the kernel's random numbers");
}
