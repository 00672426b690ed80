//! The labels by which all Compose tools find the objects of a project.

use crate::{Condition, Dependency, Project, Service, Texts};

/// The project's name.
pub const PROJECT: &str = "com.docker.compose.project";
/// The service's name.
pub const SERVICE: &str = "com.docker.compose.service";
/// The container's replica number, starting at 1.
pub const NUMBER: &str = "com.docker.compose.container-number";
/// `True` for containers that `run` creates, otherwise `False`.
pub const ONE_OFF: &str = "com.docker.compose.oneoff";
/// The kind of hook that a container runs.
pub const HOOK: &str = "com.docker.compose.hook";
/// The project's directory.
pub const DIRECTORY: &str = "com.docker.compose.project.working_dir";
/// The project's files, separated by commas.
pub const FILES: &str = "com.docker.compose.project.config_files";
/// The id of the image.
pub const IMAGE: &str = "com.docker.compose.image";
/// The container that this one replaced.
pub const REPLACE: &str = "com.docker.compose.replace";
/// The random part of a one-off container's name.
pub const SLUG: &str = "com.docker.compose.slug";
/// The anonymous volumes inherited from a predecessor, separated by commas. The daemon treats them as named volumes.
pub const INHERITED: &str = "starling.compose.inherited";
/// Docker Compose ignores containers without this label. Networks and volumes do not get it, because Docker Compose
/// would recreate them if the hash is not its own.
pub(super) const HASH: &str = "com.docker.compose.config-hash";
pub(super) const NETWORK: &str = "com.docker.compose.network";
pub(super) const VOLUME: &str = "com.docker.compose.volume";
/// A short hash of each key of the service. The number in the name is the format version.
pub(super) const FIELDS: &str = "starling.compose.fields.1";
/// The IDs of the containers whose namespaces or volumes this one shares.
pub(super) const SHARES: &str = "starling.compose.shares";
const VERSION: &str = "com.docker.compose.version";
/// The files of variables, separated by commas.
pub const ENV_FILES: &str = "com.docker.compose.project.environment_file";
const DEPENDS_ON: &str = "com.docker.compose.depends_on";

/// The value of a label, or an empty string if it is missing.
pub fn get<'a>(labels: &'a Texts, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

/// The user's labels, overridden by the project's labels and `more`.
pub fn with(project: &Project, own: &Texts, more: &[(&str, &str)]) -> Texts {
    let always = [
        (PROJECT, project.name.as_str()),
        (VERSION, env!("CARGO_PKG_VERSION")),
    ];
    let ours = always
        .iter()
        .chain(more)
        .filter(|(_, value)| !value.is_empty());
    let mut labels = own.clone();
    labels.extend(ours.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    labels
}

pub(super) fn of_service(project: &Project, name: &str, service: &Service) -> Texts {
    let needs = service.depends_on.iter();
    let needs =
        needs.map(|(other, how)| format!("{other}:{}:{}", how.condition.as_str(), how.restart));
    with(
        project,
        &service.labels,
        &[
            (SERVICE, name),
            (DIRECTORY, &project.directory),
            (FILES, &project.files.join(",")),
            (ENV_FILES, &project.env_files.join(",")),
            (DEPENDS_ON, &Vec::from_iter(needs).join(",")),
            (HASH, &super::hash(project, name)),
            (FIELDS, &super::fingerprint::label(project, service)),
        ],
    )
}

/// Reconstructs a project's services and their order from container labels, for when its file is unavailable.
pub fn project<'a>(name: &str, containers: impl IntoIterator<Item = &'a Texts>) -> Project {
    let mut project = Project {
        name: name.to_owned(),
        ..Project::default()
    };
    for labels in containers {
        let service = project
            .services
            .entry(get(labels, SERVICE).to_owned())
            .or_default();
        for entry in get(labels, DEPENDS_ON).split_terminator(',') {
            let mut words = entry.split(':');
            let (other, condition) = (words.next().unwrap_or_default(), words.next());
            let mut known = [Condition::Healthy, Condition::Completed].into_iter();
            let how = Dependency {
                condition: known
                    .find(|it| Some(it.as_str()) == condition)
                    .unwrap_or_default(),
                restart: words.next() == Some("true"),
                required: true,
            };
            service.depends_on.insert(other.to_owned(), how);
        }
    }
    // Containers created at different times may form a dependency cycle.
    let ordered: Vec<String> = project.in_order().into_iter().map(str::to_owned).collect();
    for service in project.services.values_mut() {
        service
            .depends_on
            .retain(|other, _| ordered.contains(other));
    }
    project
}
