//! Finds the keys in which a container differs from its service.
//!
//! Labels end up in logs and metrics, and a hashed password can be guessed. Values that often contain passwords are
//! therefore never hashed; they are compared with the container itself.

use std::collections::BTreeSet;

use api_types::container::{Config, StrSlice};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Existing, Template, labels};
use crate::{Project, Service, Texts};

/// Keys that only the client acts on. Changing them does not change a container.
const CLIENT_KEYS: [&str; 12] = [
    "attach",
    "build",
    "depends_on",
    "deploy",
    "develop",
    "post_start",
    "pre_start",
    "pre_stop",
    "profiles",
    "pull_policy",
    "pull_refresh_after",
    "scale",
];
/// The hexadecimal digits per key: enough that no change is missed by chance, while the label stays short.
const DIGITS: usize = 12;

/// The `config-hash` label of a service's containers. It excludes the values of variables, commands and secrets.
pub fn hash(project: &Project, name: &str) -> String {
    let label = project
        .services
        .get(name)
        .map(|service| label(project, service));
    hex(&label.unwrap_or_default())
}

fn hex(text: &str) -> String {
    notation::text::hex(&Sha256::digest(text))
}

pub(super) fn label(project: &Project, service: &Service) -> String {
    let mut service = service.clone();
    let words = service
        .command
        .iter_mut()
        .chain(&mut service.entrypoint)
        .flatten();
    words
        .chain(service.environment.values_mut().flatten())
        .chain(service.healthcheck.iter_mut().flat_map(|it| &mut it.test))
        .chain(
            service
                .logging
                .iter_mut()
                .flat_map(|it| it.options.values_mut()),
        )
        .for_each(String::clear);
    for mount in &mut service.volumes {
        mount.source = super::mounts::source(project, mount);
        // The SELinux label of a volume has no effect on a container.
        if !mount.has_bind_options() {
            mount.bind = Default::default();
        }
    }
    for (uses, secrets_and_configs) in [
        (&mut service.secrets, &project.secrets),
        (&mut service.configs, &project.configs),
    ] {
        for used in uses {
            let file = secrets_and_configs
                .get(&used.source)
                .map_or("", |it| &it.file);
            used.source = format!("{}:{file}", used.source);
        }
    }
    let networks = std::mem::take(&mut service.networks).into_iter();
    service.networks = networks
        .map(|(key, how)| (super::networks::name(project, &key), how))
        .collect();

    let json = service.to_json();
    let mut fields = json.as_object().cloned().unwrap_or_default();
    fields.retain(|key, _| !CLIENT_KEYS.contains(&key.as_str()) && !key.starts_with("x-"));
    for key in ["resources", "restart_policy"] {
        if let Some(value) = json
            .pointer(&format!("/deploy/{key}"))
            .filter(|it| **it != json!({}))
        {
            fields.insert(format!("deploy.{key}"), value.clone());
        }
    }
    let one =
        |(key, value): (&String, &Value)| format!("{key}:{:.DIGITS$}", hex(&value.to_string()));
    Vec::from_iter(fields.iter().map(one)).join(" ")
}

fn fields(labels: &Texts) -> BTreeSet<(&str, &str)> {
    let all = labels::get(labels, labels::FIELDS).split(' ');
    all.filter_map(|field| field.split_once(':')).collect()
}

/// The keys that differ. Their values are never returned.
pub(super) fn changes(template: &Template, existing: &Existing) -> BTreeSet<String> {
    let (wanted, has) = (&template.request.config, &existing.config);
    let (new, old) = (fields(&wanted.labels), fields(&has.labels));
    let mut keys: BTreeSet<String> = new
        .symmetric_difference(&old)
        .map(|(key, _)| (*key).to_owned())
        .collect();
    for variable in wanted.env.iter().flatten() {
        if let Some((name, _)) = variable.split_once('=')
            && !has.env.iter().flatten().any(|other| other == variable)
        {
            keys.remove("environment");
            keys.insert(format!("environment.{name}"));
        }
    }
    let test = |config: &Config| {
        config
            .healthcheck
            .as_ref()
            .map(|it| StrSlice(it.test.clone()))
    };
    // An unset value comes from the image.
    let differ = |wanted: &Option<StrSlice>, has: &Option<StrSlice>| {
        wanted
            .iter()
            .flat_map(|it| &it.0)
            .any(|word| !word.is_empty())
            && wanted != has
    };
    let mut options = template.request.host_config.log_config.config.iter();
    let compared = [
        ("command", differ(&wanted.cmd, &has.cmd)),
        ("entrypoint", differ(&wanted.entrypoint, &has.entrypoint)),
        ("healthcheck", differ(&test(wanted), &test(has))),
        (
            "logging",
            options.any(|(name, value)| existing.log_options.get(name) != Some(value)),
        ),
    ];
    keys.extend(compared.iter().filter(|it| it.1).map(|it| it.0.to_owned()));
    keys.extend(existing.other_files.iter().cloned());
    keys
}
