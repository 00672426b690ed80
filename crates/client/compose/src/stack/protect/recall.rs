//! The flags that select a protected stack's files. Its record has them, so a later deploy may omit each.
//!
//! Any deployer writes the record, so it can name only files inside the checkout.

use std::ops::Deref;

use api_types::stack_record::{StackRecord, TRACKED};

use super::files::Checkout;
use super::places::{below, shown_from};
use crate::paths::{join, parent};
use crate::{Error, Files, Options, Project};

/// Enters the flags of this deploy into its record.
pub(super) fn note(
    project: &Project,
    checkout: &dyn Checkout,
    before: &StackRecord,
    after: &mut StackRecord,
) {
    let (flags, directory) = (&project.inputs.flags, &project.directory);
    let top = top_of(directory, checkout);
    let is_inside = |path: &&String| below(path, &top).is_some() && !path.starts_with("/dev/");
    after.names_files = flags.names_files && project.files.iter().all(|it| is_inside(&it));
    after.profiles = Vec::from_iter(flags.profiles.iter().filter(|it| !it.is_empty()).cloned());
    let named = flags.env_files.iter().filter(is_inside);
    let named = Vec::from_iter(named.map(|it| shown_from(directory, it)));
    // A pipeline that lacks such a file must not make the stack forget it.
    let is_here = |it: &&String| checkout.stat(&join(directory, it), true) != Ok(None);
    let is_same = named.is_empty() || named.iter().eq(before.env_files.iter().filter(is_here));
    after.env_files = if is_same {
        before.env_files.clone()
    } else {
        named
    };
}

/// The top of the repository, or without one the project's directory.
fn top_of(directory: &str, checkout: &dyn Checkout) -> String {
    let real = checkout.real(directory).unwrap_or_default();
    let git = checkout.repository().ok().flatten();
    let depth = git
        .and_then(|it| below(&real, &it.root))
        .map_or(0, |it| it.split_terminator('/').count());
    upwards(directory).nth(depth).unwrap_or(directory.into())
}

fn upwards(start: &str) -> impl Iterator<Item = String> + Clone + use<> {
    std::iter::successors(Some(start.to_owned()), |it| (it != "/").then(|| parent(it)))
}

/// The project's directory: that of the first named file, or else the nearest that has the first recorded one.
fn directory(options: &Options, record: &StackRecord, files: &dyn Files) -> Option<String> {
    let here = &options.working_directory;
    if let Some(first) = options.files.iter().find(|it| *it != "-") {
        return Some(parent(&join(here, first)));
    }
    let first = &record.files.first()?.path;
    if [first, &record.directory]
        .iter()
        .any(|it| it.starts_with('/') || it.split('/').any(|it| it == ".."))
    {
        return None;
    }
    let mut all = upwards(here)
        .map(|top| join(&top, &record.directory))
        .chain(upwards(here));
    all.find(|it| files.read(&join(it, first)) != Ok(None))
}

/// Supplies each kind of flag that neither `options` nor the client's environment has.
///
/// # Errors
/// If the checkout lacks a recorded Compose file, or a tracked file of variables. It may have been renamed, and the others alone may be for development.
pub(super) fn apply<C: Deref<Target: Checkout + Sized>>(
    options: &mut Options,
    record: &StackRecord,
    files: &dyn Files,
    checkout: &impl Fn(&str) -> C,
) -> Result<(), Error> {
    let environment = options.environment.clone();
    let lacks = |given: &[String], variable: &str| {
        given.is_empty() && environment.get(variable).is_none_or(String::is_empty)
    };
    if lacks(&options.profiles, "COMPOSE_PROFILES") {
        options.profiles.clone_from(&record.profiles);
    }
    let directory = directory(options, record, files);
    let found = |path: &String| {
        let directory = directory.as_ref()?;
        let whole = join(directory, path);
        let is_in = |outer: &str| below(&whole, outer).is_some();
        let is_inside = is_in(directory) || is_in(&top_of(directory, &*checkout(directory)));
        (is_inside && files.read(&whole) != Ok(None)).then_some(whole)
    };
    let lacking = |path: &str, flag: &str| {
        Error::new(format!(
            "the stack was deployed with {}, which this checkout lacks: bring that back, or name its present files with {flag}",
            notation::text::printable(path)
        ))
    };
    if lacks(&options.env_files, "COMPOSE_ENV_FILES") {
        // For any other file, the comparison names the variables that would be missing.
        let is_tracked = |path: &&String| {
            (record.variables.iter()).any(|it| it.file == **path && it.origin == TRACKED)
        };
        if let Some(path) = record
            .env_files
            .iter()
            .filter(is_tracked)
            .find(|it| found(it).is_none())
        {
            return Err(lacking(path, "--env-file"));
        }
        options.env_files = record.env_files.iter().filter_map(found).collect();
    }
    if record.names_files && lacks(&options.files, "COMPOSE_FILE") {
        let whole = |path: &String| found(path).ok_or_else(|| lacking(path, "-c"));
        options.files = Result::from_iter(record.files.iter().map(|it| whole(&it.path)))?;
    }
    Ok(())
}
