//! Notes the [`Inputs`] of a protected stack.

use std::cell::RefCell;

use super::Loader;
use crate::interpolate::expand;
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
        let found = value.and_then(|value| Some((value, self.source_of(options, name, value)?)));
        let used = self.variables.entry(name.into()).or_default();
        used.keys.insert((service.into(), key.into()));
        used.is_ever_unset |= found.is_none();
        used.is_ambiguous |= used.is_ever_unset && (found.is_some() || used.value.is_some());
        let Some((value, source)) = found else {
            return;
        };
        used.sources.insert(source.clone());
        used.has_effect |= has_effect;
        match &used.value {
            Some(first) => used.is_ambiguous |= first != value,
            None => (used.value, used.source) = (Some(value.clone()), source),
        }
    }

    /// `None` if the value does not count, or only stands in during a trial.
    pub(super) fn source_of(
        &self,
        options: &Options,
        name: &str,
        value: &String,
    ) -> Option<String> {
        let is_kept = !options.is_trial && fallbacks(options).any(|it| it.0 == name);
        if is_kept || (options.environment.get(name) == Some(value) && !value.is_empty()) {
            return Some(String::new());
        }
        self.sources.get(&(name.into(), value.clone())).cloned()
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
        let is_blank = |text: &String| match path {
            ["services", _, "ports", .., "host_ip"] => text.is_empty(),
            ["services", _, "ports", ..] => text.starts_with(':') && text.matches(':').count() > 1,
            _ => false,
        };
        let used = names.take();
        // A default, even an empty one, is what the file asks for.
        let lacks_default = || {
            let mut unset = Vec::new();
            let look_up = |name: &str| variables.get(name).cloned();
            expand(text, &look_up, location, &mut unset).is_ok() && !unset.is_empty()
        };
        if let Some(name) = used
            .first()
            .filter(|_| whole.as_ref().is_ok_and(is_blank) && lacks_default())
        {
            self.blank_addresses.insert(path[1].into(), name.clone());
        }
        for name in used {
            let has_effect = without(&name) != whole;
            self.note(options, path, (&name, variables.get(&name)), has_effect);
        }
    }
}

impl Loader<'_> {
    pub(super) fn note_variables_of_secrets(&mut self) {
        let project = &mut self.project;
        for (kind, declared) in [("secrets", &project.secrets), ("configs", &project.configs)] {
            for (key, it) in declared.iter().filter(|it| !it.1.environment.is_empty()) {
                let variables = project.included.get(&format!("{kind}.{key}"));
                let value = variables
                    .map_or(&project.environment, |it| it)
                    .get(&it.environment);
                (project.inputs).note(self.options, &[], (&it.environment, value), true);
            }
        }
    }
}

/// The fallbacks for the variables of the Compose files.
pub(super) fn fallbacks(options: &Options) -> impl Iterator<Item = (String, String)> {
    let all = options.fallbacks.iter().filter(|it| it.env_file.is_empty());
    all.map(|it| (it.name.clone(), it.value.clone()))
}
