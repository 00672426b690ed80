//! A project, and what its services share.

use std::sync::Arc;

use super::*;
use crate::schema::*;

/// All files of a project as one. What a service refers to is there, and dependencies have no cycle.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Project {
    /// Its name.
    pub name: String,
    /// Where relative paths began.
    pub directory: String,
    /// The files that were named or found, as absolute paths; `-` is standard input.
    pub files: Vec<String>,
    /// The files that variables came from, as absolute paths.
    pub env_files: Vec<String>,
    /// The client's variables over those of `.env`.
    pub environment: Texts,
    /// The same over those of the included project that a service, secret or config is from, by keys such as `secrets.token`.
    pub included: BTreeMap<String, Arc<Texts>>,
    /// The services that profiles leave enabled.
    pub services: BTreeMap<String, Service>,
    /// The others. Their containers are no orphans.
    pub disabled: BTreeMap<String, Service>,
    /// By key, also those that nothing uses.
    pub networks: BTreeMap<String, Network>,
    /// Likewise.
    pub volumes: BTreeMap<String, Volume>,
    /// Likewise.
    pub secrets: BTreeMap<String, SecretOrConfig>,
    /// Likewise.
    pub configs: BTreeMap<String, SecretOrConfig>,
    /// Likewise.
    pub models: BTreeMap<String, Model>,
    /// Those of the top level.
    pub extensions: Extensions,
}

record! {
    /// One entry of `networks`.
    Network {
        /// The daemon's name for it; never empty.
        name: String,
        driver: String,
        driver_opts: Texts,
        ipam: Ipam,
        external: bool,
        internal: bool,
        attachable: bool,
        labels: Texts,
        enable_ipv4: Option<bool>,
        enable_ipv6: Option<bool>,
    }

    /// Where a network's addresses come from.
    Ipam { driver: String, config: Vec<Pool>, options: Texts }

    /// Addresses of a network.
    Pool { subnet: String, gateway: String, ip_range: String, aux_addresses: Texts }

    /// One entry of `volumes`.
    Volume {
        /// The daemon's name for it; never empty.
        name: String,
        driver: String,
        driver_opts: Texts,
        external: bool,
        labels: Texts,
    }

    /// One entry of `secrets` or `configs`. It has one source; [`Project::content_of`] reads it.
    SecretOrConfig {
        /// The daemon's name for it; never empty.
        name: String,
        /// Absolute.
        file: String,
        /// The name of a variable.
        environment: String,
        /// Only configs have it.
        content: Option<String>,
        external: bool,
        labels: Texts,
        driver: String,
        driver_opts: Texts,
        template_driver: String,
    }

    /// One entry of `models`: a language model.
    Model { name: String, model: String = Always, context_size: i64, runtime_flags: Vec<String> }
}
