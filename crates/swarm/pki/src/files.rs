//! The files of an identity, which are replaced together.
//!
//! A change of more than the certificate is first written to a staging directory. Once that has a certificate, which is
//! written last, it counts instead of the main files, until they are all replaced.

use crate::IdentityError;
use std::io;
use std::path::Path;
use std::sync::Mutex;

/// File names as in Docker Swarm, with their modes: the roots, the key and the certificate.
const FILES: [(&str, u32); 3] = [
    ("swarm-root-ca.crt", 0o644),
    (KEY, 0o600),
    (CERTIFICATE, 0o644),
];
const KEY: &str = "swarm-node.key";
const CERTIFICATE: &str = "swarm-node.crt";
const STAGING: &str = "next";

/// Held while the files are in use, so that no reader or writer meets another writer's steps.
static TURN: Mutex<()> = Mutex::new(());

/// The contents of the roots, the key and the certificate.
pub(crate) type Contents = [String; 3];

fn at(path: &Path) -> impl FnOnce(io::Error) -> IdentityError + use<> {
    let path = path.to_owned();
    move |source| IdentityError::Io { path, source }
}

/// Reads the files in `dir`, if they have ever been complete.
pub(crate) fn read(dir: &Path) -> Result<Option<Contents>, IdentityError> {
    let _turn = isolation::lock(&TURN);
    match read_from(&dir.join(STAGING))? {
        Some(staged) => Ok(Some(staged)),
        None => read_from(dir),
    }
}

/// Replaces the files in `dir`. After a crash, [`read`] returns all of the old contents or all of the new.
pub(crate) fn write(dir: &Path, new: &Contents) -> Result<(), IdentityError> {
    let _turn = isolation::lock(&TURN);
    let staging = dir.join(STAGING);
    if let Some(staged) = read_from(&staging)? {
        commit(dir, &staged)?;
    }
    match read_from(dir) {
        Ok(Some(old)) if old[..2] != new[..2] => {
            write_to(&staging, new)?;
            disk::sync_parent(&staging).map_err(at(dir))?;
            commit(dir, new)
        }
        // Only the certificate changes, or there are no usable files to preserve.
        _ => write_to(dir, new),
    }
}

fn commit(dir: &Path, staged: &Contents) -> Result<(), IdentityError> {
    write_to(dir, staged)?;
    // Remove the certificate first.
    for (name, _) in FILES.iter().rev() {
        let path = dir.join(STAGING).join(name);
        if *name == KEY {
            // This overwrites the copy of the key.
            disk::replace_key(&path, "").map_err(at(&path))?;
        }
        let removed = std::fs::remove_file(&path).and_then(|()| disk::sync_parent(&path));
        removed.map_err(at(&path))?;
    }
    Ok(())
}

fn read_from(dir: &Path) -> Result<Option<Contents>, IdentityError> {
    let [roots, key, certificate] = FILES.map(|(name, _)| {
        let path = dir.join(name);
        disk::read_if_exists(&path).map_err(at(&path))
    });
    match (roots?, key?, certificate?) {
        (Some(roots), Some(key), Some(certificate)) => Ok(Some([roots, key, certificate])),
        (_, _, None) => Ok(None),
        _ => Err(IdentityError::Certificate("its key or its root is missing")),
    }
}

fn write_to(dir: &Path, contents: &Contents) -> Result<(), IdentityError> {
    disk::create_private_dir(dir).map_err(at(dir))?;
    for ((name, mode), content) in FILES.into_iter().zip(contents) {
        let path = dir.join(name);
        let written = match name {
            KEY => disk::replace_key(&path, content),
            _ => disk::replace(&path, mode).write(content),
        };
        written.map_err(at(&path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(version: &str) -> Contents {
        ["roots", "key", "certificate"].map(|name| format!("{version} {name}"))
    }

    #[test]
    fn a_crash_at_any_step_leaves_the_old_files_or_the_new() {
        let (old, new, later) = (contents("old"), contents("new"), contents("later"));
        for steps in 0..=6 {
            let dir = tempfile::tempdir().unwrap();
            let (dir, staging) = (dir.path(), dir.path().join(STAGING));
            write(dir, &old).unwrap();
            disk::create_private_dir(&staging).unwrap();
            let writes = [staging.as_path(), dir].into_iter().flat_map(|to| {
                let files = FILES.iter().zip(&new);
                files.map(move |((name, _), content)| (to.join(name), content))
            });
            for (path, content) in writes.take(steps) {
                std::fs::write(path, content).unwrap();
            }
            let expected = if steps < FILES.len() { &old } else { &new };
            assert_eq!(read(dir).unwrap().as_ref(), Some(expected), "{steps}");
            write(dir, &later).unwrap();
            assert_eq!(read(dir).unwrap().as_ref(), Some(&later), "{steps}");
            assert_eq!(std::fs::read_dir(&staging).unwrap().count(), 0);
        }
    }
}
