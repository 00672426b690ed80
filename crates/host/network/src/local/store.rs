//! Stores each network and sandbox in its own file, which is replaced atomically.

use crate::kernel::{KernelContext, KernelError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const FORMAT: u32 = 1;
/// File extensions: a current record, the sandbox of an exited container, and a file being written.
pub(super) const PRESENT: &str = "json";
pub(super) const LEFT: &str = "left";
const UNFINISHED: &str = "new";

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    content: T,
}

/// 64 hexadecimal digits.
pub(super) fn new_id() -> String {
    [(); 4]
        .map(|()| format!("{:016x}", backoff::random()))
        .concat()
}

pub(super) fn file(dir: &Path, id: &str) -> PathBuf {
    dir.join(id).with_extension(PRESENT)
}

/// Writes a file atomically. With `durably`, it also survives a power loss.
pub(super) fn save(
    path: &Path,
    content: &impl Serialize,
    durably: bool,
) -> Result<(), KernelError> {
    let durability = match durably {
        true => disk::Durability::Full,
        false => disk::Durability::Process,
    };
    let write = || {
        let text = serde_json::to_vec(&Stored {
            format: FORMAT,
            content,
        })?;
        disk::replace(path, disk::PUBLIC)
            .durability(durability)
            .write(text)
    };
    write().tried(|| format!("write {}", path.display()))
}

/// Removes a file durably.
pub(super) fn remove(path: &Path) -> Result<(), KernelError> {
    let removed = fs::remove_file(path).and_then(|()| sync_above(path));
    removed.tried(|| format!("remove {}", path.display()))
}

/// Syncs the file's directory and its parent, because the directory may be new too.
fn sync_above(path: &Path) -> io::Result<()> {
    let mut above = path.ancestors().skip(1).take(2);
    above.try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Loads all files with this extension. Unreadable files are left untouched.
pub(super) fn load<T: DeserializeOwned>(dir: &Path, ending: &str) -> Result<Vec<T>, KernelError> {
    let tried = || format!("read the directory {}", dir.display());
    DirBuilder::new()
        .recursive(true)
        .mode(0o711)
        .create(dir)
        .tried(tried)?;
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).tried(tried)? {
        let path = entry.tried(tried)?.path();
        let found = path.extension().unwrap_or_default();
        if found == UNFINISHED {
            fs::remove_file(&path).tried(tried)?;
        } else if found == ending {
            match read(&path) {
                Ok(content) => all.push(content),
                Err(error) => {
                    tracing::error!(%error, "{} cannot be read and is left as it is", path.display())
                }
            }
        }
    }
    Ok(all)
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    match serde_json::from_slice(&fs::read(path)?)? {
        Stored {
            format: FORMAT,
            content,
        } => Ok(content),
        _ => Err(io::Error::other("the file was written by a later version")),
    }
}
