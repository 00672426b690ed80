//! Lists the files of a build's local contexts.

use super::Built;
use buildkit::transfer::{self, Selection};
use client::{Error, Result};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

fn selected(directory: &Path, selection: &Selection) -> Result<Vec<PathBuf>> {
    let failed = |why: &str| Error::Failed(format!("{}: {why}", directory.display()));
    let root = std::fs::File::open(directory).map_err(|err| failed(&err.to_string()))?;
    let files = transfer::files(&root.into(), selection).map_err(|it| failed(it.message()))?;
    Ok(Vec::from_iter(
        files.iter().map(|it| directory.join(OsStr::from_bytes(it))),
    ))
}

/// The files that a build can take from `directory`, given the patterns of its ignore file.
pub fn context_files(directory: &Path, exclude: Vec<String>) -> Result<Vec<PathBuf>> {
    let selection = Selection {
        exclude,
        ..Selection::default()
    };
    selected(directory, &selection)
}

impl Built {
    /// The files that the daemon has asked for. Their directories are real.
    pub fn taken_files(&self) -> Result<Vec<PathBuf>> {
        let lists = self.asked.iter().map(|it| selected(&it.0, &it.1));
        Ok(lists.collect::<Result<Vec<_>>>()?.concat())
    }
}
