//! What the project's repository says about its files.

use std::collections::BTreeSet;

use api_types::stack_record::{MODIFIED, RecordedVariable, TRACKED, UNTRACKED};

use notation::mounts::MAX_ARCHIVE_BYTES;

use super::files::{Checkout, inside};
use super::places::below;
use crate::paths::parent;

/// The Git repository of a project, with its submodules. Paths are absolute, and have no links.
#[derive(Clone, Debug, Default)]
pub struct Repository {
    /// The top of the work tree.
    pub root: String,
    /// The files that it tracks, whether or not the disk has them.
    pub files: BTreeSet<String>,
    /// Those among them that are empty in the repository.
    pub empty: BTreeSet<String>,
    /// The submodules that were not fetched, so that their files are unknown.
    pub unfetched: BTreeSet<String>,
}

impl Repository {
    /// The tracked files at or below `path`, relative to it.
    pub(super) fn below(&self, path: &str) -> BTreeSet<String> {
        let from = self.files.range(path.to_owned()..);
        let near = from.take_while(|it| it.starts_with(path));
        near.filter_map(|it| below(it, path).map(str::to_owned))
            .collect()
    }

    /// The unfetched submodules below `path`, relative to it. One at or around it is empty.
    pub(super) fn unfetched_at(&self, path: &str) -> Vec<String> {
        let at = |it: &String| {
            below(it, path)
                .or(below(path, it).map(|_| ""))
                .map(str::to_owned)
        };
        self.unfetched.iter().filter_map(at).collect()
    }
}

/// A file's own path, with the links of its directory resolved.
fn in_real_directory(checkout: &dyn Checkout, path: &str) -> Result<String, String> {
    let name = path.rsplit('/').next().unwrap_or_default();
    Ok(inside(
        checkout.real(&parent(path))?.trim_end_matches('/'),
        name,
    ))
}

/// The origin of a file. Without Git it is the `earlier` one, and after an error of Git the one that trusts least.
pub(super) fn origin(checkout: &dyn Checkout, path: &str, earlier: Option<&String>) -> String {
    match (checkout.repository(), in_real_directory(checkout, path)) {
        (Ok(None), _) => earlier.cloned().unwrap_or_default(),
        (Ok(Some(git)), Ok(path)) if git.files.contains(&path) => TRACKED.into(),
        _ => UNTRACKED.into(),
    }
}

/// The origins of the variables in one file.
pub(super) struct Origins<'a> {
    file: String,
    /// The earlier variables of the file, which answer without Git.
    earlier: Vec<&'a RecordedVariable>,
    /// The file's text on the disk and in the repository, if those differ.
    texts: Option<[String; 2]>,
}

impl<'a> Origins<'a> {
    pub(super) fn of(
        checkout: &dyn Checkout,
        path: &str,
        mut earlier: Vec<&'a RecordedVariable>,
    ) -> Self {
        let mut file = origin(checkout, path, earlier.first().map(|it| &it.origin));
        let mut texts = None;
        if !matches!(checkout.repository(), Ok(None)) {
            earlier.clear();
            if file == TRACKED {
                let committed =
                    in_real_directory(checkout, path).and_then(|it| checkout.committed(&it));
                match (checkout.content(path, MAX_ARCHIVE_BYTES), committed) {
                    (Ok(now), Ok(then)) if now == then => {}
                    (Ok(now), Ok(then)) => {
                        texts = Some([now, then].map(|it| notation::text::decode_lossy(&it)));
                    }
                    _ => file = UNTRACKED.into(),
                }
            }
        }
        Origins {
            file,
            earlier,
            texts,
        }
    }

    pub(super) fn get(&self, name: &str) -> String {
        let sets_it = |line: &&str| {
            let line = line.trim_start_matches("export ");
            line.split(['=', ':']).next().map(str::trim) == Some(name)
        };
        let is_modified = self.texts.as_ref().is_some_and(|texts| {
            let [now, then] = texts
                .each_ref()
                .map(|it| Vec::from_iter(it.lines().map(str::trim).filter(sets_it)));
            now.is_empty() || now != then
        });
        match self.earlier.iter().find(|it| it.name == name) {
            Some(earlier) => earlier.origin.clone(),
            None if is_modified => MODIFIED.into(),
            None => self.file.clone(),
        }
    }
}

/// Whether a file that an earlier deploy had, and that is missing now, was deleted on purpose. One that Git ignores now
/// may only have left the repository. Where Git was never used, the disk has the only word.
pub(super) fn was_deleted(checkout: &dyn Checkout, path: &str, origin: &str) -> bool {
    match (checkout.repository(), in_real_directory(checkout, path)) {
        (Ok(None), _) => origin.is_empty(),
        (Ok(Some(git)), Ok(path)) => {
            origin == TRACKED
                && !git.files.contains(&path)
                && git.unfetched_at(&path).is_empty()
                && checkout.ignored(&[path]).is_ok_and(|it| it.is_empty())
        }
        _ => false,
    }
}
