//! Whose path the source of a bind is: the client's or the hosts'.

use notation::mounts::has_user_files;
use notation::words::quote;

use super::directory_volume;
use crate::Project;
use crate::paths::join;

/// The source of a bind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BindSource {
    /// Absolute.
    pub(super) path: String,
    /// The same for every client: `./data`, `../shared`, `~/files`, or the absolute path on the hosts.
    pub(super) shown: String,
}

impl BindSource {
    pub(crate) fn is_local(&self) -> bool {
        !self.shown.starts_with('/')
    }

    pub(super) fn volume(&self, stack: &str) -> String {
        let path = self.shown.strip_prefix("./").unwrap_or(&self.shown);
        directory_volume(stack, path)
    }

    /// The path from `outer` to this one, which is empty if they are the same.
    pub(super) fn below(&self, outer: &BindSource) -> Option<&str> {
        if self.is_local() != outer.is_local() {
            return None;
        }
        below(&self.path, &outer.path)
    }

    /// This place, and those around it up to the directory that it is relative to.
    pub(super) fn outwards(&self) -> impl Iterator<Item = BindSource> + use<> {
        std::iter::successors(Some(self.clone()), |place| {
            let (shown, name) = place.shown.rsplit_once('/')?;
            (name != ".." && !shown.is_empty()).then(|| BindSource {
                path: join(&place.path, ".."),
                shown: shown.into(),
            })
        })
    }
}

/// A path as a shell reads it, for the commands in messages. The shell still expands a leading `~`.
pub(super) fn quoted(path: &str) -> String {
    match path.strip_prefix("~/") {
        Some(rest) => format!("~/{}", quote(rest)),
        None if path == "~" => path.to_owned(),
        None => quote(path),
    }
}

pub(super) fn below<'a>(path: &'a str, outer: &str) -> Option<&'a str> {
    match path.strip_prefix(outer.trim_end_matches('/'))? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}

/// The binds of a project.
pub(crate) struct Places<'a>(&'a Project);

impl<'a> Places<'a> {
    pub(crate) fn of(project: &'a Project) -> Self {
        Places(project)
    }

    pub(crate) fn get(&self, source: &str) -> BindSource {
        let (path, directory) = (join("/", source), &self.0.directory);
        let written = self.0.relative_binds.get(&path);
        let shown = match (written, below(&path, directory)) {
            (Some(written), _) if written.starts_with('~') => notation::path::clean(written),
            // `$PWD/data` is as local as `./data`.
            (_, Some("")) if written.is_some() || has_user_files(&path) => ".".into(),
            (_, Some(rest)) if written.is_some() || has_user_files(&path) => format!("./{rest}"),
            (Some(_), _) => upwards(directory, &path),
            (None, _) => path.clone(),
        };
        BindSource { path, shown }
    }

    /// The spelling of the bind that a flag names, and the rest of the path if it names something inside.
    pub(super) fn find(&self, text: &str) -> Option<(String, String)> {
        let (path, cleaned) = (join(&self.0.directory, text), notation::path::clean(text));
        let mounts = self.0.services.values().flat_map(|it| &it.volumes);
        let binds = mounts.filter(|it| it.r#type == "bind");
        let around = binds.map(|it| self.get(&it.source)).filter_map(|it| {
            let rest = below(&path, &it.path).or(below(&cleaned, &it.shown))?;
            Some((it.shown, rest.to_owned()))
        });
        around.min_by_key(|it| it.1.len())
    }
}

/// An absolute path as seen from `directory`: `.`, `./data` or `../shared`.
pub(super) fn shown_from(directory: &str, path: &str) -> String {
    match below(path, directory) {
        Some("") => ".".into(),
        Some(rest) => format!("./{rest}"),
        None => upwards(directory, path),
    }
}

/// The relative path from `directory` to `path`, which is outside of it.
fn upwards(directory: &str, path: &str) -> String {
    let (mut outer, mut up) = (directory.to_owned(), String::new());
    loop {
        if let Some(rest) = below(path, &outer) {
            return notation::path::clean(&format!("{up}{rest}"));
        }
        outer = join(&outer, "..");
        up += "../";
    }
}
