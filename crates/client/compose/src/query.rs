//! Queries that commands run on a project.

use std::collections::BTreeSet;

use crate::problem::suggestion;
use crate::{Condition, Error, Files, Project, SecretOrConfig, Service};

impl Project {
    /// An enabled service.
    pub fn service(&self, name: &str) -> Result<&Service, Error> {
        self.services.get(name).ok_or_else(|| {
            let hint = suggestion(name, self.services.keys().map(String::as_str));
            Error::new(format!("no such service: {name}{hint}"))
        })
    }

    /// The image of a service: `image`, or the name that its build gets.
    pub fn image_of(&self, name: &str) -> String {
        match self.services.get(name).or(self.disabled.get(name)) {
            Some(service) if !service.image.is_empty() => service.image.clone(),
            _ => format!("{}-{name}", self.name).to_lowercase(),
        }
    }

    /// The enabled services, each after those that it depends on.
    pub fn in_order(&self) -> Vec<&str> {
        let mut left: BTreeSet<&str> = self.services.keys().map(String::as_str).collect();
        let mut order = Vec::new();
        loop {
            let is_free = |name: &&str| {
                !self.services[*name]
                    .depends_on
                    .keys()
                    .any(|other| left.contains(other.as_str()))
            };
            let free: Vec<&str> = left.iter().copied().filter(is_free).collect();
            if free.is_empty() {
                return order;
            }
            for name in free {
                left.remove(name);
                order.push(name);
            }
        }
    }

    /// The services for whose completion another waits. Disabled services count, so that profiles do not affect it.
    pub fn awaited(&self) -> impl Iterator<Item = &str> {
        let all = self.services.values().chain(self.disabled.values());
        let needs = all.flat_map(|other| &other.depends_on);
        let completed = needs.filter(|(_, it)| it.condition == Condition::Completed);
        completed.map(|(name, _)| name.as_str())
    }

    /// Disables all services except these and, optionally, their dependencies. Does nothing if `names` is empty.
    pub fn select(&mut self, names: &[String], with_dependencies: bool) -> Result<(), Error> {
        if names.is_empty() {
            return Ok(());
        }
        let (mut kept, mut open) = (BTreeSet::new(), names.to_vec());
        while let Some(name) = open.pop() {
            let needed = self.service(&name)?.depends_on.keys();
            if kept.insert(name) && with_dependencies {
                open.extend(
                    needed
                        .filter(|other| self.services.contains_key(*other))
                        .cloned(),
                );
            }
        }
        self.disable(|name, _| !kept.contains(name));
        Ok(())
    }

    pub(crate) fn disable(&mut self, is_off: impl Fn(&str, &Service) -> bool) {
        for (name, service) in std::mem::take(&mut self.services) {
            match is_off(&name, &service) {
                true => self.disabled.insert(name, service),
                false => self.services.insert(name, service),
            };
        }
    }

    /// Drops the networks, volumes, secrets, configs and models that no enabled service uses.
    pub fn drop_unused(&mut self) {
        let all = || self.services.values();
        self.networks
            .retain(|key, _| all().any(|it| it.networks.contains_key(key)));
        self.models
            .retain(|key, _| all().any(|it| it.models.contains_key(key)));
        self.volumes
            .retain(|key, _| all().flat_map(|it| &it.volumes).any(|it| it.source == *key));
        self.configs
            .retain(|key, _| all().flat_map(|it| &it.configs).any(|it| it.source == *key));
        self.secrets.retain(|key, secret| {
            let mut of_routes = all().flat_map(|it| crate::routes::secrets(&it.deploy.labels));
            let of_builds = all().flat_map(|it| &it.build).flat_map(|it| &it.secrets);
            all()
                .flat_map(|it| &it.secrets)
                .chain(of_builds)
                .any(|it| it.source == *key)
                || of_routes.any(|name| name == key || name == secret.name)
        });
    }

    /// The bytes of a secret or a config that is not external. `key` has the form `secrets.token`.
    pub fn content_of(
        &self,
        key: &str,
        secret_or_config: &SecretOrConfig,
        files: &dyn Files,
    ) -> Result<Vec<u8>, Error> {
        let SecretOrConfig {
            name,
            file,
            environment,
            content,
            ..
        } = secret_or_config;
        let bytes = if let Some(content) = content {
            Ok(content.clone().into_bytes())
        } else if !environment.is_empty() {
            let variables = self.included.get(key).map_or(&self.environment, |it| it);
            let value = variables.get(environment).cloned();
            value
                .map(String::into_bytes)
                .ok_or_else(|| format!("the variable {environment} is not set"))
        } else {
            let found = files
                .read(file)
                .and_then(|it| it.ok_or_else(|| "no such file".to_owned()));
            found.map_err(|why| format!("cannot read {file}: {why}"))
        };
        bytes.map_err(|why| Error::new(format!("{name}: {why}")))
    }
}
