//! A project's files, variables and name.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::inputs::fallbacks;
use super::{Loader, text, text_if_any};
use crate::dotenv::Dialect;
use crate::interpolate::expand;
use crate::paths::{is_address, join, parent};
use crate::schema::Field;
use crate::yaml::Node;
use crate::{Error, Flags, Texts, Warning, dotenv};

/// The names under which a directory's Compose file is found, in the order of preference.
pub const FILE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// The path of a Compose file.
pub(super) fn local(directory: &str, path: &str) -> Result<String, Error> {
    match is_address(path) {
        true => Err(Error::new(
            "Compose files are not fetched from git or a registry: name a copy on this host",
        )),
        false => Ok(join(directory, path)),
    }
}

impl Loader<'_> {
    fn setting(&self, name: &str) -> Option<&str> {
        self.project
            .environment
            .get(name)
            .map(String::as_str)
            .filter(|it| !it.is_empty())
    }

    /// The values given by flags, or else the list in `variable`.
    pub(super) fn given_or(
        &self,
        given: &[String],
        variable: &str,
        separator: &str,
    ) -> Vec<String> {
        match self.setting(variable) {
            Some(all) if given.is_empty() => all
                .split(separator)
                .map(|it| it.trim().to_owned())
                .filter(|it| !it.is_empty())
                .collect(),
            _ => given.to_vec(),
        }
    }

    /// Finds the project's files. A `.env` may name them, and their directory may contain another `.env`.
    pub(super) fn find(&mut self) -> Result<(), Error> {
        let options = self.options;
        let here = &options.working_directory;
        let directory_of =
            |files: &[String]| match (&options.directory, files.iter().find(|it| *it != "-")) {
                (Some(directory), _) => join(here, directory),
                (None, Some(file)) => parent(&join(here, file)),
                (None, None) => here.clone(),
            };
        self.project.environment = options.environment.clone();
        (self.project.environment).extend(fallbacks(options).filter(|_| !options.is_trial));
        (self.project.environment).extend(options.swarm_variables.clone());
        self.project.inputs.of_swarm = options.swarm_variables.keys().cloned().collect();
        let env_files = self.given_or(&options.env_files, "COMPOSE_ENV_FILES", ",");
        let env_files: Vec<String> = env_files.iter().map(|it| join(here, it)).collect();
        let start = directory_of(&options.files);
        self.add_variables(&env_files, &start)?;
        let separator = self.setting("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
        for file in self.given_or(&options.files, "COMPOSE_FILE", separator) {
            self.project.files.push(if file == "-" {
                file
            } else {
                local(here, &file)?
            });
        }
        if options.is_protected {
            let inputs = &mut self.project.inputs;
            inputs.working_directory.clone_from(here);
            inputs.flags = Flags {
                names_files: !options.files.is_empty(),
                env_files: options.env_files.iter().map(|it| join(here, it)).collect(),
                profiles: options.profiles.clone(),
            };
        }
        if self.project.files.is_empty() {
            self.project.files = self.search(&start)?;
        }
        let directory = directory_of(&self.project.files);
        if env_files.is_empty() && directory != start {
            self.add_variables(&[], &directory)?;
        }
        self.project.directory = directory;
        Ok(())
    }

    fn add_variables(&mut self, named: &[String], directory: &str) -> Result<(), Error> {
        let (variables, files) =
            self.variables(named, directory, &self.project.environment.clone())?;
        self.project.environment = variables;
        self.project.env_files.extend(files);
        Ok(())
    }

    /// Reads the named files, or else the directory's `.env`, with `outer` taking precedence. Also returns the paths
    /// read.
    pub(super) fn variables(
        &mut self,
        named: &[String],
        directory: &str,
        outer: &Texts,
    ) -> Result<(Texts, Vec<String>), Error> {
        match self.read_variables(named, directory, outer, false) {
            Err(_) if self.options.is_trial => self.read_variables(named, directory, outer, true),
            read => read,
        }
    }

    /// A file gets the stand-ins of a trial only if it cannot do without, because they would hide its own values.
    fn read_variables(
        &mut self,
        named: &[String],
        directory: &str,
        outer: &Texts,
        needs_stand_ins: bool,
    ) -> Result<(Texts, Vec<String>), Error> {
        let is_disabled = matches!(
            self.setting("COMPOSE_DISABLE_ENV_FILE"),
            Some("1" | "true" | "True" | "TRUE")
        );
        let (options, inputs) = (self.options, &mut self.project.inputs);
        let stand_ins = Texts::from_iter(fallbacks(options).filter(|_| options.is_trial));
        // A stand-in of the including project must not hide this one's files.
        let mut outer = outer.clone();
        outer.retain(|name, value| {
            !stand_ins.contains_key(name) || inputs.source_of(options, name, value).is_some()
        });
        let asked = RefCell::new(BTreeSet::new());
        let look_up = |name: &str| {
            asked.borrow_mut().insert(name.to_owned());
            outer
                .get(name)
                .or(stand_ins.get(name).filter(|_| needs_stand_ins))
                .cloned()
        };
        let mut sources = Texts::new();
        let mut reader = dotenv::Reader {
            outer: &look_up,
            growth: &mut self.growth,
            warnings: &mut self.warnings,
            values: Texts::new(),
            names: BTreeSet::new(),
            dialect: match self.options.compares_with_docker() {
                true => Dialect::StackVariables,
                false => Dialect::Compose,
            },
        };
        for file in named {
            reader.read(file, &text(self.files, file)?, false)?;
            sources.extend(reader.names.iter().map(|it| (it.clone(), file.clone())));
        }
        let (mut read, default) = (named.to_vec(), join(directory, ".env"));
        if named.is_empty()
            && !is_disabled
            && let Some(text) = text_if_any(self.files, &default)?
        {
            if self.options.compares_with_docker() {
                reader.dialect = Dialect::StackDefaults;
            }
            reader.read(&default, &text, false)?;
            if self.options.compares_with_docker()
                && reader.values.keys().any(|it| !outer.contains_key(it))
            {
                let message = "it supplies variables, although Docker's stacks do not read it: confirm it with --env-file, or set COMPOSE_DISABLE_ENV_FILE=1";
                reader.warnings.push(Warning {
                    about: default.clone(),
                    message: message.to_owned(),
                });
            }
            sources.extend(reader.names.iter().map(|it| (it.clone(), default.clone())));
            read.push(default);
        }
        let (mut values, asked) = (reader.values, asked.take());
        for (name, file) in &sources {
            inputs.note_replaced(options, file, values.get_key_value(name).into_iter());
        }
        if options.is_protected {
            inputs.variable_files.extend(read.iter().cloned());
            for (name, file) in sources {
                let value = values[&name].clone();
                // A file that repeats a stand-in, as in `KEY=${KEY:-x}`, has not set it.
                let is_repeated = needs_stand_ins
                    && asked.contains(&name)
                    && stand_ins.get(&name) == Some(&value);
                if !outer.contains_key(&name) && !is_repeated {
                    inputs.sources.entry((name, value)).or_insert(file);
                }
            }
        }
        values.extend(outer.clone());
        for name in &asked {
            inputs.note(options, &[], (name, values.get(name)), true);
        }
        for (name, value) in stand_ins {
            if values.get(&name).is_none_or(String::is_empty) {
                values.insert(name, value);
            }
        }
        Ok((values, read))
    }

    fn search(&mut self, start: &str) -> Result<Vec<String>, Error> {
        let mut directory = start.to_owned();
        loop {
            if let Some(file) = self.first_of(&directory, FILE_NAMES) {
                // The override file usually holds settings for the user's own machine.
                let more = self.first_of(&directory, OVERRIDES);
                if let Some(about) = more.clone().filter(|_| self.options.is_stack) {
                    let message =
                        "ignored: a stack uses it only when it is named with -c".to_owned();
                    self.warnings.push(Warning { about, message });
                    self.project.inputs.unread_override =
                        more.filter(|_| self.options.is_protected);
                    return Ok(vec![file]);
                }
                return Ok([file].into_iter().chain(more).collect());
            }
            if directory == "/" {
                return Err(Error::NoFile(start.to_owned()));
            }
            directory = parent(&directory);
        }
    }

    fn first_of(&mut self, directory: &str, names: [&str; 4]) -> Option<String> {
        let mut found = names
            .iter()
            .map(|name| join(directory, name))
            .filter(|path| self.files.read(path) != Ok(None));
        let first = found.next()?;
        self.warnings.extend(found.map(|about| Warning {
            about,
            message: format!("ignored: {first} takes precedence"),
        }));
        Some(first)
    }

    /// Determines the project name. This comes first, because files use the name as a variable.
    pub(super) fn name(&mut self, documents: &[Node]) -> Result<(), Error> {
        let given = self.options.name.as_deref().filter(|it| !it.is_empty());
        // Only `deploy` names a stack, and the output of `config` must work for any name.
        if self.options.is_stack && given.is_none() {
            return Ok(());
        }
        let name = match given.or(self.setting("COMPOSE_PROJECT_NAME")) {
            Some(name) if self.options.is_stack || name == normal_name(name) => name.to_owned(),
            Some(name) => {
                return Err(Error::new(format!(
                    "invalid project name {name:?}: use lowercase letters, digits, - and _, with a letter or a digit first"
                )));
            }
            None => self.own_name(documents)?,
        };
        self.project
            .environment
            .insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
        self.project.name = name;
        Ok(())
    }

    fn own_name(&mut self, documents: &[Node]) -> Result<String, Error> {
        let mut written = String::new();
        if let Some(node) = documents.iter().rev().find_map(|it| it.get("name")) {
            let look_up = |name: &str| self.project.environment.get(name).cloned();
            let name = expand(
                &String::read(node, "name")?,
                &look_up,
                &node.location,
                &mut self.warnings,
            );
            written = name.map_err(|error| node.error("name", error.why))?;
        }
        let directory = &self.project.directory;

        let names = [&written, directory.rsplit('/').next().unwrap_or("")].map(normal_name);
        let name = names.into_iter().find(|it| !it.is_empty());
        name.ok_or_else(|| {
            Error::new(format!(
                "cannot derive a project name from the directory {directory}: set one with -p or `name:`"
            ))
        })
    }
}

fn normal_name(name: &str) -> String {
    let name = name.to_lowercase().replace(
        |c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-',
        "",
    );
    name.trim_start_matches(['_', '-']).to_owned()
}
