//! Notes the [`Inputs`] of a protected stack.

use std::cell::RefCell;

use super::Loader;
use crate::interpolate::expand;
use crate::yaml::SourceLocation;
use crate::{Error, Inputs, Options, Texts};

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
            _ if !options.notes_variables() || name == "COMPOSE_PROJECT_NAME" => return,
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
        if is_kept
            || options.swarm_variables.contains_key(name)
            || (options.environment.get(name) == Some(value) && !value.is_empty())
        {
            return Some(String::new());
        }
        self.sources.get(&(name.into(), value.clone())).cloned()
    }

    /// Notes that the swarm has other values than `file`.
    pub(super) fn note_replaced<'a>(
        &mut self,
        options: &Options,
        file: &str,
        values: impl Iterator<Item = (&'a String, &'a String)>,
    ) {
        for (name, value) in values {
            if (options.swarm_variables.get(name)).is_some_and(|it| it != value) {
                let names = self.replaced.entry(file.into()).or_default();
                names.insert(name.clone());
            }
        }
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
    /// A shell may have a developer's value by accident, and a pipeline's on purpose, so neither side can win.
    pub(super) fn ensure_environment_agrees(&self) -> Result<(), Error> {
        let (options, stack) = (self.options, &self.project.name);
        let differs = |(name, value): &(&String, &String)| {
            self.project.inputs.variables.contains_key(*name)
                && (options.environment.get(*name)).is_some_and(|it| !it.is_empty() && it != *value)
        };
        match options.swarm_variables.iter().find(differs) {
            None => Ok(()),
            Some((name, _)) => Err(Error::new(format!(
                "{name} has one value in the swarm, and another in your environment. Nothing was changed:\n  for the swarm's, unset it\n  to store yours, run `starling stack env set {stack} {name}=\"${name}\"`\n  to let each deploy set it, run `starling stack env rm {stack} {name}`"
            ))),
        }
    }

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
