//! The names that `buildx create` gives to the daemon's builder, so that scripts which create a builder first still
//! work. Each name is an empty file, so concurrent scripts do not overwrite each other's names.

use client::{Error, Result};
use console::session::Session;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

/// The name that always exists.
pub(super) const DEFAULT: &str = "default";
/// The directory below the client's configuration. Buildx keeps its own builders beside it.
const DIRECTORY: &str = "buildx/starling";
/// The file with the name that `use` chose. No builder's name starts with a dot.
const CURRENT: &str = ".current";

/// Fails unless the builder of a `--builder` flag exists.
pub fn check(session: &Session, name: Option<&str>) -> Result<()> {
    match name.filter(|name| !name.is_empty() && !is_built_in(session, name)) {
        Some(name) if !all(session)?.iter().any(|it| it == name) => Err(Error::Failed(format!(
            "no builder {name:?} found: create it with 'buildx create --name {name}', or use {DEFAULT:?}"
        ))),
        _ => Ok(()),
    }
}

/// Buildx names the daemon's builder after the context.
pub(super) fn is_built_in(session: &Session, name: &str) -> bool {
    name == DEFAULT || name == session.client.host().context
}

/// Buildx's rule, which also keeps a name inside the directory.
fn is_valid(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

fn directory(session: &Session) -> Result<PathBuf> {
    let why = "there is no directory for the names of builders: set HOME or DOCKER_CONFIG";
    let config = session.config.as_ref().ok_or_else(|| Error::usage(why))?;
    Ok(config.join(DIRECTORY))
}

/// Returns the created names in order, and then the default.
pub(super) fn all(session: &Session) -> Result<Vec<String>> {
    let mut names = Vec::new();
    if let Ok(directory) = directory(session) {
        let entries: io::Result<Vec<_>> = fs::read_dir(&directory).and_then(Iterator::collect);
        let entries = match entries {
            Err(err) if err.kind() == ErrorKind::NotFound => Vec::new(),
            other => other.map_err(Error::file(format!("cannot read {}", directory.display())))?,
        };
        names.extend(entries.iter().flat_map(|it| it.file_name().into_string()));
    }
    names.retain(|name| is_valid(name));
    names.sort();
    names.push(DEFAULT.to_owned());
    Ok(names)
}

/// Returns the name that `use` chose, or the default if that name was removed.
pub(super) fn current(session: &Session) -> Result<String> {
    let chosen = directory(session).ok();
    let chosen = chosen.and_then(|it| fs::read_to_string(it.join(CURRENT)).ok());
    let found = all(session)?
        .into_iter()
        .find(|it| Some(it) == chosen.as_ref());
    Ok(found.unwrap_or_else(|| DEFAULT.to_owned()))
}

fn created_directory(session: &Session) -> Result<PathBuf> {
    let path = directory(session)?;
    fs::create_dir_all(&path).map_err(Error::file(format!("cannot create {}", path.display())))?;
    Ok(path)
}

pub(super) fn add(session: &Session, name: &str) -> Result<()> {
    if !is_valid(name) {
        return Err(Error::usage(format!(
            "invalid name {name:?}: start with a letter, and use only letters, digits and . _ -"
        )));
    }
    let exists = || {
        Error::Failed(format!(
            "the builder {name:?} already exists: use it, or choose another name"
        ))
    };
    if is_built_in(session, name) {
        return Err(exists());
    }
    let path = created_directory(session)?.join(name);
    match fs::File::create_new(&path) {
        Ok(_) => Ok(()),
        Err(err) if err.kind() == ErrorKind::AlreadyExists => Err(exists()),
        Err(err) => Err(Error::file(format!("cannot create {}", path.display()))(
            err,
        )),
    }
}

pub(super) fn choose(session: &Session, name: &str) -> Result<()> {
    check(session, Some(name))?;
    let path = created_directory(session)?.join(CURRENT);
    disk::replace(&path, 0o644)
        .through(path.with_file_name(format!("{CURRENT}.{}", std::process::id())))
        .write(name)
        .map_err(Error::file(format!("cannot write {}", path.display())))
}

pub(super) fn remove(session: &Session, name: &str) -> Result<()> {
    if is_built_in(session, name) || name.is_empty() {
        return Err(Error::Failed(format!(
            "the builder {name:?} is part of the daemon and cannot be removed: 'builder prune' removes its cache"
        )));
    }
    check(session, Some(name))?;
    if current(session)? == name {
        choose(session, DEFAULT)?;
    }
    let path = directory(session)?.join(name);
    fs::remove_file(&path).map_err(Error::file(format!("cannot remove {}", path.display())))
}
