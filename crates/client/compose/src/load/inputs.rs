//! Notes the [`Inputs`](crate::Inputs) of a protected stack, and supplies those that the client lacks.

use std::cell::RefCell;

use super::Loader;
use crate::interpolate::expand;
use crate::paths::join;
use crate::yaml::SourceLocation;
use crate::{Inputs, Options, Texts};

impl Inputs {
    /// `path` leads to the text that uses the variable.
    pub(super) fn note(
        &mut self,
        options: &Options,
        path: &[&str],
        (name, value): (&str, Option<&String>),
        has_effect: bool,
    ) {
        let (service, key) = match path {
            _ if !options.is_protected || name == "COMPOSE_PROJECT_NAME" => return,
            // What an extension has counts where an alias repeats it. A deploy without a build needs no arguments.
            [key, ..] if key.starts_with("x-") => return,
            ["services", _, "build" | "develop", ..] => return,
            ["services", service, key, ..] => (*service, *key),
            _ => ("", ""),
        };
        let used = self.variables.entry(name.into()).or_default();
        used.keys.insert((service.into(), key.into()));
        used.is_from_client = options.environment.contains_key(name);
        used.is_set |= value.is_some_and(|it| !(it.is_empty() && used.is_from_client));
        used.has_effect |= has_effect && used.is_set;
    }

    /// Notes the variables in a text of a Compose file.
    pub(super) fn note_text(
        &mut self,
        options: &Options,
        path: &[&str],
        (text, location): (&str, &SourceLocation),
        variables: &Texts,
    ) {
        let names = RefCell::new(Vec::new());
        let without = |hidden: &str| {
            let look_up = |name: &str| {
                names.borrow_mut().push(name.to_owned());
                variables.get(name).filter(|_| name != hidden).cloned()
            };
            expand(text, &look_up, location, &mut Vec::new())
        };
        let whole = without("");
        for name in names.take() {
            let has_effect = without(&name) != whole;
            self.note(options, path, (&name, variables.get(&name)), has_effect);
        }
    }
}

impl Loader<'_> {
    /// Notes the fallbacks of the variables that are not set. Returns whether there are any.
    pub(super) fn choose_fallbacks(&mut self) -> bool {
        let project = &mut self.project;
        for fallback in self.options.fallbacks.iter().filter(|it| !it.is_env_file) {
            let value = project.environment.get(&fallback.name);
            let is_from_client = self.options.environment.contains_key(&fallback.name);
            let has_file = (project.env_files).contains(&join(&project.directory, &fallback.file));
            if value.is_none_or(|it| it.is_empty() && is_from_client)
                && !(fallback.is_committed && has_file)
            {
                project.inputs.supplied.push(fallback.clone());
            }
        }
        !project.inputs.supplied.is_empty()
    }
}
