//! Combines documents into one tree, resolving variables, `include` and `extends`.

use std::sync::Arc;

use super::find::local;
use super::long::Normalizer;
use super::{Loader, defaults, merge, stack, text};
use crate::interpolate::expand;
use crate::paths::{join, parent};
use crate::problem::suggestion;
use crate::schema::*;
use crate::yaml::{self, Node, Tag, Value};
use crate::{Error, Project, Service, Texts};

/// The nesting limit of `include` and `extends`, which are followed recursively.
const MAX_NESTING: usize = 32;
/// The limit of file reads per project. Files that each include the next one twice would cause billions.
const MAX_FILES: usize = 4096;

record! {
    /// One entry of `include`.
    Include { path: Vec<String> = Always, project_directory: String, env_file: Vec<String> }

    /// The key `extends`.
    Extends { service: String = Always, file: String }
}

impl Project {
    /// The keys of a file's top level.
    pub const KEYS: &[&str] = &[
        "version", "name", "include", "services", "networks", "volumes", "secrets", "configs",
        "models",
    ];
}

impl Service {
    /// The keys that the loader folds into other keys.
    pub const WORKED_IN: &[&str] = &["extends", "env_file", "label_file", "cgroupns_mode"];
}

impl Loader<'_> {
    pub(super) fn documents(&mut self, paths: &[String]) -> Result<Vec<Node>, Error> {
        let mut documents = Vec::new();
        for path in paths {
            self.files_read += 1;
            if self.files_read > MAX_FILES {
                return Err(Error::new(format!(
                    "the project reads more than {MAX_FILES} files"
                )));
            }
            let name = if path == "-" { "standard input" } else { path };
            documents.extend(yaml::parse(name, &text(self.files, path)?)?);
        }
        match documents.is_empty() {
            true => Err(Error::new(format!(
                "empty compose file: {}",
                paths.join(", ")
            ))),
            false => Ok(documents),
        }
    }

    pub(super) fn gather(
        &mut self,
        documents: Vec<Node>,
        directory: &str,
        variables: &Texts,
    ) -> Result<Node, Error> {
        let mut all = Node::default();
        for mut document in documents {
            self.prepare(&mut document, directory, variables)?;
            let mut included = Node::default();
            if let Some(list) = document
                .take("include")
                .filter(|it| !it.is_null() && it.tag != Tag::Reset)
            {
                for (include, node) in Vec::<Include>::read(&list, "include")?
                    .iter()
                    .zip(list.items())
                {
                    // If two includes define the same thing, the first one wins.
                    let tree = self.include(include, node, directory, variables)?;
                    let earlier = std::mem::replace(&mut included, tree);
                    merge::apply(&mut included, earlier);
                }
            }
            merge::apply(&mut all, included);
            if let Some(services) = document.get_mut("services") {
                let written = services.clone();
                let known: Vec<&Node> = [&written].into_iter().chain(all.get("services")).collect();
                for (name, service) in written
                    .entries()
                    .iter()
                    .filter(|it| it.1.get("extends").is_some())
                {
                    services.set(
                        name,
                        self.extend(name, service.clone(), &known, directory, variables)?,
                    );
                }
            }
            if self.options.is_stack {
                let mut differences = Vec::new();
                stack::reconcile(&mut all, &document, self.files, &mut differences);
                differences.retain(|it| {
                    self.options.compares_with_docker() && !self.warnings.contains(it)
                });
                self.warnings.extend(differences);
            }
            merge::apply(&mut all, document);
        }
        Ok(all)
    }

    fn prepare(
        &mut self,
        document: &mut Node,
        directory: &str,
        variables: &Texts,
    ) -> Result<(), Error> {
        let is_service = |(key, node): &&(String, Node)| {
            !Project::KEYS.contains(&key.as_str())
                && !key.starts_with("x-")
                && node.get("image").is_some_and(|it| it.text().is_some())
        };
        if let Some((key, node)) = document.entries().iter().find(is_service) {
            return Err(node.error(key, "a service belongs below the key `services`"));
        }
        check_keys(document, "the top level", Project::KEYS)?;
        document.take("name");
        // Docker's stacks required `version` until recently, so stack files get no warning for it.
        if let Some(version) = document.take("version").filter(|_| !self.options.is_stack) {
            let warning = version
                .location
                .warning("the key `version` is obsolete and ignored: remove it");
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        let is_raw = self.options.no_interpolation;
        document.walk(&[], &mut |path, node| {
            if let Some(text) = node.text().filter(|it| !is_raw && it.contains('$')) {
                if self.options.notes_variables() {
                    let text = (text, &node.location);
                    (self.project.inputs).note_text(self.options, path, text, variables);
                }
                let look_up = |name: &str| variables.get(name).cloned();
                let value = expand(text, &look_up, &node.location, &mut self.warnings)
                    .and_then(|value| Ok(self.growth.add(text, &value).map(|()| value)?));
                node.value =
                    Value::Text(value.map_err(|error| node.error(&path.join("."), error.why))?);
            }
            Ok::<_, Error>(())
        })?;
        super::own_keys::check(document, &mut self.warnings)?;
        if self.options.is_stack && !is_raw {
            stack::accept_document(document, &mut self.warnings);
        }
        let (mut unused, mut passed) = (Texts::new(), Vec::new());
        Normalizer {
            base: self.base(directory),
            variables,
            is_raw,
            warnings: &mut self.warnings,
            relative_binds: match self.options.is_stack {
                true => &mut self.project.relative_binds,
                false => &mut unused,
            },
            passed: &mut passed,
        }
        .normalize(document)?;
        for (service, name) in &passed {
            let (at, value) = (["services", service, "environment"], variables.get(name));
            (self.project.inputs).note(self.options, &at, (name, value), true);
        }
        Ok(())
    }

    fn enter(&mut self, step: String, node: &Node, path: &str) -> Result<(), Error> {
        if self.trail.contains(&step) {
            return Err(node.error(
                path,
                format!("a cycle: {} -> {step}", self.trail.join(" -> ")),
            ));
        }
        if self.trail.len() == MAX_NESTING {
            return Err(node.error(path, format!("nested deeper than {MAX_NESTING} levels")));
        }
        self.trail.push(step);
        Ok(())
    }

    fn include(
        &mut self,
        include: &Include,
        node: &Node,
        from: &str,
        outer: &Texts,
    ) -> Result<Node, Error> {
        let Include {
            path,
            project_directory,
            env_file,
        } = include;
        let located = |why: Error| node.error("include", why);
        let paths = path
            .iter()
            .map(|it| local(from, it))
            .collect::<Result<Vec<_>, _>>()
            .map_err(located)?;
        let first = paths
            .first()
            .ok_or_else(|| node.error("include", "needs a path"))?;
        let directory = match project_directory.as_str() {
            "" => parent(first),
            given => join(from, given),
        };
        let env_files: Vec<String> = env_file.iter().map(|it| join(from, it)).collect();
        let (variables, _) = self
            .variables(&env_files, &directory, outer)
            .map_err(located)?;
        self.enter(first.clone(), node, "include")?;
        let documents = self.documents(&paths).map_err(located)?;
        let mut tree = self.gather(documents, &directory, &variables)?;
        self.trail.pop();
        defaults::fill_contexts(&mut tree, self.base(&directory));
        // The included project's secrets and env files may use its variables. The innermost project wins.
        let variables = Arc::new(variables);
        for section in ["services", "secrets", "configs"] {
            for (name, _) in tree.get(section).into_iter().flat_map(Node::entries) {
                let key = format!("{section}.{name}");
                self.project
                    .included
                    .entry(key)
                    .or_insert_with(|| variables.clone());
            }
        }
        Ok(tree)
    }

    /// Merges a service over the one that it extends. Without a file, that one is looked up in `known`.
    fn extend(
        &mut self,
        name: &str,
        mut service: Node,
        known: &[&Node],
        directory: &str,
        variables: &Texts,
    ) -> Result<Node, Error> {
        let Some(node) = service
            .take("extends")
            .filter(|it| !it.is_null() && it.tag != Tag::Reset)
        else {
            return Ok(service);
        };
        let path = format!("services.{name}.extends");
        let Extends {
            service: wanted,
            file,
        } = Extends::read(&node, &path)?;
        self.enter(format!("{name} ({})", node.location), &node, &path)?;
        let mut other = Node::default();
        let (mut known, mut directory) = (known.to_vec(), directory.to_owned());
        if !file.is_empty() {
            let file = local(&directory, &file).map_err(|why| node.error(&path, why))?;
            directory = parent(&file);
            for mut document in self
                .documents(&[file])
                .map_err(|why| node.error(&path, why))?
            {
                self.prepare(&mut document, &directory, variables)?;
                merge::merge(&mut other, document, &[]);
            }
            known = other.get("services").into_iter().collect();
        }
        let base = known.iter().find_map(|it| it.get(&wanted)).ok_or_else(|| {
            let hint = suggestion(
                &wanted,
                known
                    .iter()
                    .flat_map(|it| it.entries())
                    .map(|it| it.0.as_str()),
            );
            node.error(&path, format!("there is no service {wanted:?}{hint}"))
        })?;
        let mut base = self.extend(&wanted, base.clone(), &known, &directory, variables)?;
        self.trail.pop();
        merge::settle(&mut base, &["services", name]);
        (base.location, base.tag) = (service.location.clone(), std::mem::take(&mut service.tag));
        merge::merge(&mut base, service, &["services", name]);
        Ok(base)
    }
}
