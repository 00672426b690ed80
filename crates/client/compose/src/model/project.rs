//! A project, and what its services share.

use std::sync::Arc;

use super::*;
use crate::schema::*;

/// The merged files of a project. Everything that a service references exists, and dependencies have no cycle.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Project {
    /// Its name.
    pub name: String,
    /// The base directory of relative paths.
    pub directory: String,
    /// The files that were named or found, as absolute paths; `-` is standard input.
    pub files: Vec<String>,
    /// The files that variables came from, as absolute paths.
    pub env_files: Vec<String>,
    /// The variables of `.env`, overridden by the client's.
    pub environment: Texts,
    /// The variables for a service, secret or config from an included project, by keys such as `secrets.token`: those
    /// of that project, overridden by `environment`.
    pub included: BTreeMap<String, Arc<Texts>>,
    /// The services that profiles leave enabled.
    pub services: BTreeMap<String, Service>,
    /// The disabled services. Their containers are not orphans.
    pub disabled: BTreeMap<String, Service>,
    /// Networks by key, including unused ones.
    pub networks: BTreeMap<String, Network>,
    /// Volumes by key, including unused ones.
    pub volumes: BTreeMap<String, Volume>,
    /// Secrets by key, including unused ones.
    pub secrets: BTreeMap<String, SecretOrConfig>,
    /// Configs by key, including unused ones.
    pub configs: BTreeMap<String, SecretOrConfig>,
    /// Models by key, including unused ones.
    pub models: BTreeMap<String, Model>,
    /// In a stack, the sources of binds that were not written as absolute paths: the spelling of each absolute one.
    pub relative_binds: Texts,
    /// In a stack, each service's `network_mode` as it was written.
    pub network_modes: Texts,
    /// In a stack, the services that read a file such as `.env` although `--env-file` names others: that file, and those.
    pub other_env_files: BTreeMap<String, (String, String)>,
    /// In a protected stack, what it takes from the client.
    pub inputs: Inputs,
    /// The top-level extensions.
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

    /// A network's IP address management.
    Ipam { driver: String, config: Vec<Pool>, options: Texts }

    /// An address pool of a network.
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
