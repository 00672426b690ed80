//! Converts the tree to the model: names, implied settings, profiles, and env and label files.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::{Loader, text, text_if_any};
use crate::paths::join;
use crate::problem::suggestion;
use crate::schema::*;
use crate::yaml::Node;
use crate::{Condition, Dependency, Error, Remarks, Service, Texts, Warning, dotenv};

record! {
    /// One entry of `env_file`.
    EnvFile { path: String = Always, required: Option<bool>, format: String = OneOf(&["raw"]) }
}

impl Loader<'_> {
    pub(super) fn read_project(&mut self, root: &Node) -> Result<(), Error> {
        let services = root
            .get("services")
            .map_or(Ok(&[][..]), |it| entries(it, "services"))?;
        let project = &mut self.project;
        for (name, node) in services {
            project.services.insert(
                name.clone(),
                service(node.clone(), &format!("services.{name}"))?,
            );
        }
        project.networks = read_key(root, "", "networks", Plain)?;
        project.volumes = read_key(root, "", "volumes", Plain)?;
        project.secrets = read_key(root, "", "secrets", Plain)?;
        project.configs = read_key(root, "", "configs", Plain)?;
        project.models = read_key(root, "", "models", Plain)?;
        project.extensions = read_extensions(root);
        if project
            .services
            .values()
            .any(|it| it.networks.contains_key("default"))
        {
            project.networks.entry("default".to_owned()).or_default();
        }
        let networks = project
            .networks
            .iter_mut()
            .map(|(key, it)| (key, &mut it.name, it.external));
        let volumes = project
            .volumes
            .iter_mut()
            .map(|(key, it)| (key, &mut it.name, it.external));
        let secrets_and_configs = project
            .secrets
            .iter_mut()
            .chain(&mut project.configs)
            .map(|(key, it)| (key, &mut it.name, it.external));
        for (key, name, is_external) in networks
            .chain(volumes)
            .chain(secrets_and_configs)
            .filter(|it| it.1.is_empty() && !project.name.is_empty())
        {
            *name = if is_external {
                key.clone()
            } else {
                format!("{}_{key}", project.name)
            };
        }
        self.apply_profiles()?;
        services
            .iter()
            .try_for_each(|(name, node)| self.read_files_of(name, node))
    }

    fn apply_profiles(&mut self) -> Result<(), Error> {
        let known = || {
            self.project
                .services
                .values()
                .flat_map(|it| &it.profiles)
                .map(String::as_str)
        };
        for name in &self.options.profiles {
            if !known().chain(["*", ""]).any(|it| it == name) {
                self.warnings.push(Warning {
                    about: format!("--profile {name}"),
                    message: format!("no service has this profile{}", suggestion(name, known())),
                });
            }
        }
        let mut active = self.given_or(&self.options.profiles, "COMPOSE_PROFILES", ",");
        // As in Docker, the profile with the empty name is active when no other is.
        if active.is_empty() {
            active.push(String::new());
        }
        for name in &self.options.services {
            active.extend(self.project.service(name)?.profiles.clone());
        }
        let is_on = |profile: &String| active.iter().any(|it| it == "*" || it == profile);
        self.project
            .disable(|_, it| !it.profiles.is_empty() && !it.profiles.iter().any(is_on));
        Ok(())
    }

    /// `--env-file` replaces `.env` only for interpolation, so staging's tasks would get the passwords of production.
    fn find_other_env_files(&mut self, service: &str, files: &[EnvFile]) {
        let given = self.given_or(&self.options.env_files, "COMPOSE_ENV_FILES", ",");
        let files = Vec::from_iter(
            files
                .iter()
                .map(|it| join(&self.project.directory, &it.path)),
        );
        let reads_given = files.iter().any(|it| self.project.env_files.contains(it));
        if !self.options.is_stack || given.is_empty() || reads_given {
            return;
        }
        for file in &files {
            let name = file.rsplit('/').next().unwrap_or_default();
            if name.starts_with(".env") && matches!(self.files.read(file), Ok(Some(_))) {
                let files = (name.to_owned(), given.join(", "));
                self.project.other_env_files.insert(service.into(), files);
            }
        }
    }

    /// Reads a service's env and label files. Those of a disabled service need not exist.
    fn read_files_of(&mut self, name: &str, node: &Node) -> Result<(), Error> {
        let path = format!("services.{name}");
        let env_files: Vec<EnvFile> = read_key(node, &path, "env_file", Plain)?;
        let label_files: Vec<String> = read_key(node, &path, "label_file", Plain)?;
        self.find_other_env_files(name, &env_files);
        let Some(service) = self.project.services.get_mut(name) else {
            return Ok(());
        };
        for name in service.environment.keys().filter(|it| it.ends_with(' ')) {
            let why = format!("the name {name:?} ends with a space: write NAME=value");
            Remarks::new(&path, &mut self.warnings).warn("environment", why);
        }
        let variables = self
            .project
            .included
            .get(&path)
            .map_or(&self.project.environment, |it| it);
        let (options, inputs) = (self.options, &mut self.project.inputs);
        let at = ["services", name, "environment"];
        let asked = RefCell::new(BTreeSet::new());
        // Each variable of an env file, with the last file that has set it.
        let mut sources = Texts::new();
        let outer = |name: &str| {
            asked.borrow_mut().insert(name.to_owned());
            variables
                .get(name)
                .or_else(|| service.environment.get(name)?.as_ref())
                .cloned()
        };
        let mut read = |key: &str, files: Vec<EnvFile>| {
            let mut reader = dotenv::Reader {
                outer: &outer,
                growth: &mut self.growth,
                warnings: &mut self.warnings,
                values: Texts::new(),
                names: BTreeSet::new(),
                dialect: match self.options.compares_with_docker() && key == "env_file" {
                    true => dotenv::Dialect::StackEnvFile(&self.options.environment),
                    false => dotenv::Dialect::Compose,
                },
            };
            for EnvFile {
                path: file,
                required,
                format,
            } in files
            {
                let file = join(&self.project.directory, &file);
                let is_noted = options.is_protected && key == "env_file";
                let fallbacks = options.fallbacks.iter();
                let fallbacks = Vec::from_iter(fallbacks.filter(|it| it.env_file == file));
                let is_missing = is_noted && self.files.read(&file) == Ok(None);
                let is_of_swarm = key == "env_file"
                    && !options.swarm_variables.is_empty()
                    && file == join(&self.project.directory, ".env");
                let text = match required {
                    _ if is_missing
                        && (options.is_trial || is_of_swarm || !fallbacks.is_empty()) =>
                    {
                        Ok(String::new())
                    }
                    Some(false) => text_if_any(self.files, &file).map(Option::unwrap_or_default),
                    _ if self.options.existing_only => text(self.files, &file).or_else(|why| {
                        Remarks::new(&path, reader.warnings).warn(key, why.to_string());
                        Ok(String::new())
                    }),
                    _ => text(self.files, &file),
                };
                let text = text.map_err(|why| {
                    node.get(key)
                        .unwrap_or(node)
                        .error(&format!("{path}.{key}"), why)
                })?;
                reader.read(&file, &text, format == "raw")?;
                if key == "env_file" {
                    let own = reader
                        .names
                        .iter()
                        .filter_map(|it| reader.values.get_key_value(it));
                    inputs.note_replaced(options, &file, own);
                    for (name, value) in &options.swarm_variables {
                        if is_of_swarm || reader.names.contains(name) {
                            reader.names.insert(name.clone());
                            reader.values.insert(name.clone(), value.clone());
                        }
                    }
                }
                if !is_noted {
                    continue;
                }
                let mut names = std::mem::take(&mut reader.names);
                for fallback in fallbacks {
                    names.insert(fallback.name.clone());
                    (reader.values).insert(fallback.name.clone(), fallback.value.clone());
                }
                sources.extend(names.iter().map(|it| (it.clone(), file.clone())));
                let used = inputs.env_files.entry(file).or_default();
                used.is_missing = is_missing;
                used.services.insert(name.to_owned());
                let values = names.into_iter().map(|it| (reader.values[&it].clone(), it));
                used.values
                    .extend(values.map(|(value, name)| (name, value)));
            }
            Ok::<_, Error>(reader.values)
        };
        let values = read("env_file", env_files)?;
        let labels = read(
            "label_file",
            label_files
                .into_iter()
                .map(|path| EnvFile {
                    path,
                    ..EnvFile::default()
                })
                .collect(),
        )?;
        for name in &asked.take() {
            inputs.note(options, &at, (name, variables.get(name)), true);
        }
        for (variable, file) in sources {
            if !service.environment.contains_key(&variable) {
                let users = &mut inputs.env_files.entry(file).or_default().users;
                users.entry(variable).or_insert_with(|| name.to_owned());
            }
        }
        for (name, value) in values {
            service.environment.entry(name).or_insert(Some(value));
        }
        for (name, value) in labels {
            service.labels.entry(name).or_insert(value);
        }
        Ok(())
    }
}

fn service(mut node: Node, path: &str) -> Result<Service, Error> {
    check_keys(&node, path, &[Service::KEYS, Service::WORKED_IN].concat())?;
    for key in Service::WORKED_IN {
        node.take(key);
    }
    let mut service = Service::read(&node, path)?;
    if service.networks.is_empty() && service.network_mode.is_empty() && service.provider.is_none()
    {
        service.networks.entry("default".to_owned()).or_default();
    }
    if let Some(build) = &mut service.build {
        // Arguments without a value keep the Dockerfile's default.
        build.args.retain(|_, value| value.is_some());
    }
    let namespaces = [
        &service.network_mode,
        &service.ipc,
        &service.pid,
        &service.uts,
    ];
    let shared = namespaces
        .into_iter()
        .filter_map(|it| it.strip_prefix("service:"));
    let linked = service.links.iter().filter_map(|it| it.split(':').next());
    let volume_sources = service
        .volumes_from
        .iter()
        .filter(|it| !it.starts_with("container:"))
        .filter_map(|it| it.split(':').next());
    for (name, restart) in shared
        .chain(linked)
        .map(|it| (it, true))
        .chain(volume_sources.map(|it| (it, false)))
    {
        let implied = Dependency {
            condition: Condition::Started,
            restart,
            required: true,
        };
        service.depends_on.entry(name.to_owned()).or_insert(implied);
    }
    Ok(service)
}
