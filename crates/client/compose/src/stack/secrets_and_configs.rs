//! Secrets and configs, and their versions.
//!
//! The cluster never changes their content, so new content is a new object: `app_key`, then `app_key.v2`. Names and
//! labels only number the versions and never derive from the content. Only the daemon can compare the content.

use std::collections::BTreeMap;

use api_types::Driver;
use api_types::secret_or_config::{Secret, SecretSpec};
use api_types::task::{ConfigReference, FileTarget, SecretReference};
use base64::prelude::{BASE64_STANDARD, Engine};

use super::{NAMESPACE, given, labelled, or};
use crate::{Error, FileUse, Files, Project, Remarks, SecretOrConfig, Service, Warning};

/// The label on a later version that holds the name of the first version.
const VERSION_OF: &str = "starling.stack.version-of";
/// The bytes of a name that later versions keep. A name has at most 64, and `.v` and the number need room.
pub(super) const STEM_BYTES: usize = 56;

/// Whether an object is a secret or a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A secret.
    Secret,
    /// A config. Its JSON is a secret's without the driver.
    Config,
}

impl Kind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Secret, Self::Config];

    /// The name of the kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    fn uses(self, service: &Service) -> &[FileUse] {
        match self {
            Self::Secret => &service.secrets,
            Self::Config => &service.configs,
        }
    }
}

/// A secret or a config of a stack.
#[derive(Clone)]
pub struct WantedSecretOrConfig {
    /// Whether this is a secret or a config.
    pub kind: Kind,
    /// The spec of the first version.
    pub spec: SecretSpec,
    /// Whether the object must already exist. It then has no data here.
    pub is_external: bool,
    /// The name of the version to use, if the content here is incomplete.
    pub version: Option<String>,
}

/// The number of the version `name` of the object whose first version is `first`.
fn number(name: &str, first: &str) -> Option<u32> {
    if name == first {
        return Some(1);
    }
    let stem = first.get(..STEM_BYTES).unwrap_or(first);
    name.strip_prefix(stem)?.strip_prefix(".v")?.parse().ok()
}

pub(super) fn is_version_of(name: &str, first: &str) -> bool {
    number(name, first).is_some()
}

impl WantedSecretOrConfig {
    /// The common prefix of the names of all versions.
    pub fn stem(&self) -> &str {
        self.spec.name.get(..STEM_BYTES).unwrap_or(&self.spec.name)
    }

    /// Whether this stack created `other`.
    pub fn owns(&self, other: &Secret) -> bool {
        !self.is_external && other.spec.labels.get(NAMESPACE) == self.spec.labels.get(NAMESPACE)
    }

    /// Its versions among `all`, the newest first.
    pub fn versions<'a>(&self, all: &'a [Secret]) -> Vec<&'a Secret> {
        let name = &self.spec.name;
        let is_one = |it: &&Secret| {
            it.spec.name == *name || (self.owns(it) && it.spec.labels.get(VERSION_OF) == Some(name))
        };
        let mut versions: Vec<&Secret> = all.iter().filter(is_one).collect();
        versions.sort_by_key(|it| std::cmp::Reverse(number(&it.spec.name, name)));
        versions
    }

    /// The spec of the version with this name.
    pub fn named(&self, name: &str) -> SecretSpec {
        let mut spec = self.spec.clone();
        if name != spec.name {
            spec.labels.insert(
                VERSION_OF.to_owned(),
                std::mem::replace(&mut spec.name, name.to_owned()),
            );
        }
        spec
    }

    /// The spec of the next version after those named in `taken`.
    pub fn next<'a>(&self, taken: impl Iterator<Item = &'a str>) -> SecretSpec {
        match taken.filter_map(|name| number(name, &self.spec.name)).max() {
            Some(last) => self.named(&format!("{}.v{}", self.stem(), u64::from(last) + 1)),
            None => self.spec.clone(),
        }
    }
}

pub(super) fn convert(
    project: &Project,
    files: &dyn Files,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<WantedSecretOrConfig>, Error> {
    let mut all = Vec::<WantedSecretOrConfig>::new();
    for (kind, declared) in Kind::ALL
        .into_iter()
        .zip([&project.secrets, &project.configs])
    {
        for (key, secret_or_config) in declared
            .iter()
            .filter(|(key, it)| is_deployed(project, kind, key, it))
        {
            let SecretOrConfig {
                name,
                external,
                labels,
                driver,
                driver_opts,
                template_driver,
                file: _,
                environment: _,
                content: _,
            } = secret_or_config.clone();
            let path = format!("{}s.{key}", kind.name());
            let remarks = Remarks::new(&path, warnings);
            remarks.refuse("driver", &driver, "the cluster stores it itself")?;
            remarks.refuse("driver_opts", &driver_opts, "the cluster stores it itself")?;
            let data = if external {
                Vec::new()
            } else {
                project.content_of(&path, secret_or_config, files)?
            };
            if !external && data.is_empty() {
                return Err(Error::new(format!(
                    "{}s.{key}: it is empty, and a cluster cannot store empty ones",
                    kind.name()
                )));
            }
            let templating = given(template_driver).map(|name| Driver {
                name,
                ..Driver::default()
            });
            let spec = SecretSpec {
                name,
                labels: labelled(project, labels),
                data: BASE64_STANDARD.encode(data),
                driver: None,
                templating,
            };
            match all
                .iter()
                .find(|it| it.kind == kind && it.spec.name == spec.name)
            {
                Some(twin) => {
                    remarks.refuse("name", &(twin.spec != spec), "another one has that name")?
                }
                None => all.push(WantedSecretOrConfig {
                    kind,
                    spec,
                    is_external: external,
                    version: None,
                }),
            }
        }
    }
    Ok(all)
}

/// As in Docker, an unused one is created for other stacks. One used only by builds or disabled services is not.
fn is_deployed(
    project: &Project,
    kind: Kind,
    key: &str,
    secret_or_config: &SecretOrConfig,
) -> bool {
    let names_it = |uses: &[FileUse]| uses.iter().any(|it| it.source == key);
    let routes_use_it = |service: &Service| {
        let mut names = crate::routes::secrets(&service.deploy.labels);
        kind == Kind::Secret && names.any(|it| of_route(project, it) == secret_or_config.name)
    };
    let is_used_by = |services: &BTreeMap<String, Service>| {
        let mut services = services.values();
        services.any(|it| names_it(kind.uses(it)) || routes_use_it(it))
    };
    let mut builds = project
        .services
        .values()
        .chain(project.disabled.values())
        .flat_map(|it| &it.build);
    let is_for_builds = kind == Kind::Secret && builds.any(|it| names_it(&it.secrets));
    is_used_by(&project.services)
        || !(secret_or_config.external || is_for_builds || is_used_by(&project.disabled))
}

/// The name in the cluster of the secret that a route names, by its key in the file or by that name.
pub(super) fn of_route<'a>(project: &'a Project, name: &'a str) -> &'a str {
    project.secrets.get(name).map_or(name, |it| &it.name)
}

fn reference(
    declared: &BTreeMap<String, SecretOrConfig>,
    used: &FileUse,
) -> (String, Option<FileTarget>) {
    let FileUse {
        source,
        target,
        uid,
        gid,
        mode,
    } = used;
    let file = FileTarget {
        name: or(target, source),
        uid: or(uid, "0"),
        gid: or(gid, "0"),
        mode: mode.unwrap_or(0o444),
    };
    (
        declared.get(source).map_or(source, |it| &it.name).clone(),
        Some(file),
    )
}

pub(super) fn secret(project: &Project, used: &FileUse) -> SecretReference {
    let (secret_name, file) = reference(&project.secrets, used);
    SecretReference {
        file,
        secret_name,
        ..SecretReference::default()
    }
}

pub(super) fn config(project: &Project, used: &FileUse) -> ConfigReference {
    let (config_name, file) = reference(&project.configs, used);
    ConfigReference {
        file,
        config_name,
        ..ConfigReference::default()
    }
}
