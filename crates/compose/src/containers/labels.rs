//! The labels by which all tools of Compose find what is a project's.

use crate::{Condition, Dependency, Project, Service, Texts};

/// The project's name.
pub const PROJECT: &str = "com.docker.compose.project";
/// The service's name.
pub const SERVICE: &str = "com.docker.compose.service";
/// Which of the service's containers it is, from 1.
pub const NUMBER: &str = "com.docker.compose.container-number";
/// `True` for what `run` makes, else `False`.
pub const ONE_OFF: &str = "com.docker.compose.oneoff";
/// The kind of hook that a container runs.
pub const HOOK: &str = "com.docker.compose.hook";
/// The project's directory.
pub const DIRECTORY: &str = "com.docker.compose.project.working_dir";
/// The project's files, with commas between them.
pub const FILES: &str = "com.docker.compose.project.config_files";
/// The id of the image.
pub const IMAGE: &str = "com.docker.compose.image";
/// Who was replaced.
pub const REPLACE: &str = "com.docker.compose.replace";
/// The random part of a one-off container's name.
pub const SLUG: &str = "com.docker.compose.slug";
/// Anonymous volumes that a container has from its predecessor, with commas between them. The daemon takes them for named ones.
pub const INHERITED: &str = "starling.compose.inherited";
/// Docker's Compose sees no container without it. Networks and volumes get none: it would make them anew for a hash that is
/// not its own.
pub(super) const HASH: &str = "com.docker.compose.config-hash";
pub(super) const NETWORK: &str = "com.docker.compose.network";
pub(super) const VOLUME: &str = "com.docker.compose.volume";
/// A short hash of each key of the service. The number is that of its format.
pub(super) const FIELDS: &str = "starling.compose.fields.1";
/// The ids of those whose namespaces or volumes it shares.
pub(super) const SHARES: &str = "starling.compose.shares";
const VERSION: &str = "com.docker.compose.version";
const ENV_FILES: &str = "com.docker.compose.project.environment_file";
const DEPENDS_ON: &str = "com.docker.compose.depends_on";

/// The value of a label, empty if it is not there.
pub fn get<'a>(labels: &'a Texts, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

/// The user's labels, and over them the project's and `more`.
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

/// What the labels of its containers tell of a project whose file is not at hand: its services and their order.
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
    // Containers of different times may name one another.
    let ordered: Vec<String> = project.in_order().into_iter().map(str::to_owned).collect();
    for service in project.services.values_mut() {
        service
            .depends_on
            .retain(|other, _| ordered.contains(other));
    }
    project
}
