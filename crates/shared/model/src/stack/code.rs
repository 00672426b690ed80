//! Rollbacks of only the code, which keep today's volumes, secrets and settings.

use super::switched_volume;
use super::{StackMember, StackRevision};
use crate::{Service, ServiceSpec};
use notation::reference::split_domain;
use std::sync::Arc;

impl ServiceSpec {
    /// This spec with the image of `then`, and with what names files in that image: the command, the working directory,
    /// the health check and the upstreams of routes.
    #[must_use]
    pub fn with_code_of(&self, then: &ServiceSpec) -> ServiceSpec {
        let (mut spec, from) = (self.clone(), &then.task.container);
        if split_domain(&from.image).0 != split_domain(&self.task.container.image).0 {
            spec.registry_auth.clone_from(&then.registry_auth);
        }
        let task = Arc::make_mut(&mut spec.task);
        task.image_pin.clone_from(&then.task.image_pin);
        let platforms = then.task.placement.iter().flat_map(|it| &it.platforms);
        let platforms = Vec::from_iter(platforms.cloned());
        if task.placement.is_some() || !platforms.is_empty() {
            task.placement.get_or_insert_default().platforms = platforms;
        }
        let to = &mut task.container;
        to.image.clone_from(&from.image);
        to.command.clone_from(&from.command);
        to.args.clone_from(&from.args);
        to.dir.clone_from(&from.dir);
        to.healthcheck.clone_from(&from.healthcheck);
        // The variables stay, and so does a port that one of them names.
        let is_in_variable = |port: u16| {
            let mut words = (to.env.iter()).flat_map(|it| it.split(|c: char| !c.is_ascii_digit()));
            words.any(|it| it.parse() == Ok(port))
        };
        let mut then = then.clone();
        for route in then.routes.iter_mut().filter(|it| it.forwards()) {
            let today = self
                .routes
                .iter()
                .find(|it| it.is_at(route) && it.forwards());
            if let Some(today) = today.filter(|it| is_in_variable(it.port)) {
                route.port = today.port;
            }
        }
        spec.with_upstreams_of(&then)
    }
}

impl StackRevision {
    /// Whether the service had another volume in this revision. That code may be unable to read today's, like an older
    /// database.
    pub fn has_other_volume(&self, service: &Service) -> bool {
        let then = self.service(&service.spec.name);
        then.is_some_and(|it| switched_volume(&service.spec, &it.spec).is_some())
    }

    /// The stack's current `services`, with the code that they had in this revision.
    #[must_use]
    pub fn code_for<'a>(&self, services: impl Iterator<Item = &'a Arc<Service>>) -> StackRevision {
        let mut services = Vec::from_iter(services.map(|service| {
            let then = self.service(&service.spec.name);
            let spec = match then.filter(|_| !self.has_other_volume(service)) {
                Some(then) => Arc::new(service.spec.with_code_of(&then.spec)),
                None => Arc::clone(&service.spec),
            };
            StackMember {
                spec,
                revision: 0,
                is_written: false,
            }
        }));
        services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
        StackRevision {
            services,
            ..self.clone()
        }
    }
}
