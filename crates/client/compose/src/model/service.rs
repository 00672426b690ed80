//! A service, and how its image is built.

use super::*;
use crate::schema::*;

record! {
    /// One entry of `services`, with `extends`, `env_file` and `label_file` already applied.
    Service + extensions {
        annotations: Texts,
        attach: Option<bool>,
        blkio_config: Option<Blkio>,
        build: Option<Build>,
        cap_add: Vec<String>,
        cap_drop: Vec<String>,
        /// Also written `cgroupns_mode`.
        cgroup: String = OneOf(&["host", "private"]),
        cgroup_parent: String,
        /// `None` uses the image's command; an empty list clears it.
        command: Option<Vec<String>>,
        configs: Vec<FileUse>,
        container_name: String,
        cpu_count: i64,
        cpu_percent: i64,
        cpu_period: i64 = Micros,
        cpu_quota: i64 = Micros,
        cpu_rt_period: i64 = Micros,
        cpu_rt_runtime: i64 = Micros,
        cpu_shares: i64,
        cpus: i64 = Cpus,
        cpuset: String,
        credential_spec: Option<CredentialSpec>,
        /// Includes those implied by `links`, `volumes_from` and `service:NAME`. An optional one may be disabled.
        depends_on: BTreeMap<String, Dependency>,
        deploy: Deploy,
        develop: Develop,
        device_cgroup_rules: Vec<String>,
        devices: Vec<Device>,
        dns: Vec<String>,
        dns_opt: Vec<String>,
        dns_search: Vec<String>,
        domainname: String,
        /// Like `command`.
        entrypoint: Option<Vec<String>>,
        environment: Variables,
        /// `PORT[-PORT][/PROTOCOL]`.
        expose: Vec<String>,
        external_links: Vec<String>,
        extra_hosts: Vec<ExtraHost>,
        gpus: Vec<DeviceRequest>,
        group_add: Vec<String>,
        healthcheck: Option<Healthcheck>,
        hostname: String,
        /// As written; see [`Project::image_of`].
        image: String,
        init: Option<bool>,
        ipc: String,
        isolation: String,
        labels: Texts,
        /// `SERVICE[:ALIAS]`.
        links: Vec<String>,
        logging: Option<Logging>,
        mac_address: String,
        mem_limit: i64 = Size,
        mem_reservation: i64 = Size,
        mem_swappiness: Option<i64>,
        memswap_limit: i64 = Size,
        models: BTreeMap<String, ModelUse>,
        network_mode: String,
        /// By their keys in the project. Contains `default` unless other networks or `network_mode` are given.
        networks: BTreeMap<String, Attachment>,
        oom_kill_disable: bool,
        oom_score_adj: i64,
        pid: String,
        pids_limit: i64,
        platform: String,
        /// Ranges are expanded.
        ports: Vec<Port>,
        post_start: Vec<Hook>,
        pre_start: Vec<InitContainer>,
        pre_stop: Vec<Hook>,
        privileged: bool,
        profiles: Vec<String>,
        provider: Option<Provider>,
        pull_policy: Option<PullPolicy>,
        pull_refresh_after: Option<i64> = Time,
        read_only: bool,
        restart: Option<Restart>,
        runtime: String,
        scale: Option<u64>,
        secrets: Vec<FileUse>,
        security_opt: Vec<String>,
        shm_size: i64 = Size,
        stdin_open: bool,
        stop_grace_period: Option<i64> = Time,
        stop_signal: String,
        storage_opt: Texts,
        sysctls: Texts,
        /// `PATH[:OPTIONS]`.
        tmpfs: Vec<String>,
        tty: bool,
        ulimits: BTreeMap<String, Ulimit>,
        use_api_socket: bool,
        user: String,
        userns_mode: String,
        uts: String,
        volumes: Vec<Mount>,
        /// `SERVICE[:ro]` or `container:NAME[:ro]`.
        volumes_from: Vec<String>,
        working_dir: String,
    }

    /// How an image is built.
    Build {
        /// An absolute path or a URL.
        context: String,
        /// Relative to the context. Defaults to `Dockerfile` unless `dockerfile_inline` is given.
        dockerfile: String,
        dockerfile_inline: String,
        additional_contexts: Texts,
        args: Variables,
        cache_from: Vec<String>,
        cache_to: Vec<String>,
        entitlements: Vec<String>,
        extra_hosts: Vec<ExtraHost>,
        isolation: String,
        labels: Texts,
        network: String,
        no_cache: bool,
        no_cache_filter: Vec<String>,
        platforms: Vec<String>,
        privileged: bool,
        provenance: String,
        pull: bool,
        sbom: String,
        secrets: Vec<FileUse>,
        shm_size: i64 = Size,
        /// `ID` or `ID=PATH`.
        ssh: Vec<String>,
        tags: Vec<String>,
        target: String,
        ulimits: BTreeMap<String, Ulimit>,
    }
}

impl Service {
    /// The number of replicas: `scale` or `deploy.replicas`, which never differ, or else one.
    pub fn replicas(&self) -> u64 {
        self.scale.or(self.deploy.replicas).unwrap_or(1)
    }
}
