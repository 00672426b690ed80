//! Loads a project from its files.
//!
//! `find` determines the files and variables. `gather` combines them into one tree. It first interpolates each document
//! and converts it to `long` forms, so that `merge` handles only one form of each key. `defaults` fills in the tree,
//! `typed` converts it to the model, and `check` verifies its consistency. `stack` adapts these steps to stacks.

mod check;
mod defaults;
mod find;
mod gather;
mod ignored;
mod inputs;
mod long;
mod merge;
mod own_keys;
mod short;
mod stack;
mod typed;

pub(crate) use short::range as port_range;

pub use find::FILE_NAMES;

use crate::yaml::{Node, Value};
use crate::{Document, Error, Files, Options, Project, Warning};

/// A project, and the warnings for its user.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The project.
    pub project: Project,
    /// The warnings, in the order in which they occurred.
    pub warnings: Vec<Warning>,
}

/// Finds, reads, merges and checks the files of a project.
pub fn load(options: &Options, files: &dyn Files) -> Result<Loaded, Error> {
    let mut loader = Loader::new(options, files);
    let outcome = loader.load();
    let Loader {
        project, warnings, ..
    } = loader;
    match outcome {
        Ok(()) => Ok(Loaded { project, warnings }),
        // A variable that is not set is often the cause.
        Err(Error::Invalid(mut why)) => {
            why.extend(warnings.iter().map(|it| format!("\nWARNING: {it}")));
            Err(Error::Invalid(why))
        }
        Err(other) => Err(other),
    }
}

/// Only merges the files. Skips defaults, profiles, the contents of `env_file`, and validation.
pub fn merged(options: &Options, files: &dyn Files) -> Result<(Document, Vec<Warning>), Error> {
    let mut loader = Loader::new(options, files);
    let mut root = Node::default();
    let tree = loader.tree()?;
    if !loader.project.name.is_empty() {
        root.fill("name", Value::Text(loader.project.name));
    }
    merge::apply(&mut root, tree);
    let document = match options.no_interpolation {
        true => Document(root),
        false => Document::literal(root),
    };
    Ok((document, loader.warnings))
}

struct Loader<'a> {
    options: &'a Options,
    files: &'a dyn Files,
    /// The project as loaded so far.
    project: Project,
    warnings: Vec<Warning>,
    /// The `include`s and `extends` that are being followed.
    trail: Vec<String>,
    files_read: usize,
    growth: crate::interpolate::Growth,
}

impl<'a> Loader<'a> {
    fn new(options: &'a Options, files: &'a dyn Files) -> Self {
        Self {
            options,
            files,
            project: Project::default(),
            warnings: Vec::new(),
            trail: Vec::new(),
            files_read: 0,
            growth: Default::default(),
        }
    }

    fn load(&mut self) -> Result<(), Error> {
        let mut root = self.tree()?;
        if self.options.is_stack {
            let services = root.get("services").into_iter().flat_map(Node::entries);
            let modes =
                services.map(|(name, it)| (name.clone(), it.text_of("network_mode").into()));
            self.project.network_modes = modes.collect();
            stack::accept_tree(&mut root, &self.options.environment, &mut self.warnings);
        }
        defaults::fill(
            &mut root,
            self.base(&self.project.directory),
            self.options.is_stack,
        )?;
        self.read_project(&root)?;
        self.note_variables_of_secrets();
        self.ensure_environment_agrees()?;
        if self.options.no_consistency {
            return Ok(());
        }
        if self.options.is_stack {
            stack::break_cycles(&mut self.project, &mut self.warnings);
            check::check(&stack::for_checks(&self.project), &root)?;
            return stack::make_jobs(&mut self.project);
        }
        check::check(&self.project, &root)
    }

    fn tree(&mut self) -> Result<Node, Error> {
        self.find()?;
        self.warn_of_ignored_variables();
        let documents = self.documents(&self.project.files.clone())?;
        self.name(&documents)?;
        let (directory, variables) = (
            self.project.directory.clone(),
            self.project.environment.clone(),
        );
        self.gather(documents, &directory, &variables)
    }

    /// The base directory of relative paths, or `None` if they are left unresolved.
    fn base<'d>(&self, directory: &'d str) -> Option<&'d str> {
        (!self.options.no_path_resolution || directory != self.project.directory)
            .then_some(directory)
    }
}

fn text_if_any(files: &dyn Files, path: &str) -> Result<Option<String>, Error> {
    files
        .text(path)
        .map_err(|why| Error::new(format!("cannot read {path}: {why}")))
}

pub(crate) fn text(files: &dyn Files, path: &str) -> Result<String, Error> {
    text_if_any(files, path)?.ok_or_else(|| Error::new(format!("cannot read {path}: no such file")))
}
