//! Unpacks the secrets that are archives of a project's files. [`notation::mounts::ARCHIVE_MODE`] has the format.

use engine::Injected;
use model::{ContainerSpec, Labels};
use notation::mounts::{
    ARCHIVE_ROOT, MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, MAX_ARCHIVE_MOUNTS,
    MAX_TASK_ARCHIVE_BYTES, WRITABLE_DIRECTORY, WRITABLE_UPLOADS_LABEL,
};
use sandbox::spec::{EntryKind, InjectedTree, TreeEntry};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

/// The first bytes of gzip's format.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The archives of one task.
pub(crate) struct Archives {
    /// Where the task mounts something.
    targets: Vec<PathBuf>,
    /// The targets that the Compose file mounts writable.
    writable: Vec<PathBuf>,
    bytes: usize,
}

fn refused<T>(why: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(why.into()))
}

impl Archives {
    pub(crate) fn of(spec: &ContainerSpec, labels: &Labels) -> Archives {
        let listed = labels.get(WRITABLE_UPLOADS_LABEL);
        let listed = listed.and_then(|it| serde_json::from_str::<Vec<PathBuf>>(it).ok());
        let directories = spec
            .mounts
            .iter()
            .filter(|it| it.replaces_directory() && !it.read_only);
        let directories = directories.map(|it| PathBuf::from(&it.target));
        let mounts = spec.mounts.iter().map(|it| &it.target);
        let targets = mounts.chain(spec.secrets.iter().map(|it| &it.file.name));
        Archives {
            targets: targets.map(PathBuf::from).collect(),
            writable: directories.chain(listed.into_iter().flatten()).collect(),
            bytes: 0,
        }
    }

    /// Adds the files of an archive to `injected`, below `target`. No error quotes the archive's content, which is secret.
    pub(crate) fn unpack(
        &mut self,
        target: &Path,
        archive: &[u8],
        injected: &mut Injected,
    ) -> io::Result<()> {
        let plain: Box<dyn Read + '_> = match archive.starts_with(&GZIP) {
            true => Box::new(flate2::read::GzDecoder::new(archive)),
            false => Box::new(archive),
        };
        let mut bytes = Vec::new();
        (plain.take(MAX_ARCHIVE_BYTES as u64 + 1)).read_to_end(&mut bytes)?;
        self.bytes += bytes.len();
        if bytes.len() > MAX_ARCHIVE_BYTES || self.bytes > MAX_TASK_ARCHIVE_BYTES {
            let [one, all] = [MAX_ARCHIVE_BYTES, MAX_TASK_ARCHIVE_BYTES].map(|it| it >> 20);
            return refused(format!(
                "it exceeds {one} MiB, or those of the task {all} MiB: put the files into the image"
            ));
        }
        let entries = entries(&bytes).or_else(|_| refused("it is not a valid archive"))?;
        if entries.len() > MAX_ARCHIVE_ENTRIES {
            return refused(format!("it has more than {MAX_ARCHIVE_ENTRIES} files"));
        }
        // Each entry then has a mount of its own.
        let is_small = |entries: &[TreeEntry]| {
            entries
                .iter()
                .filter(|it| it.mode != WRITABLE_DIRECTORY)
                .count()
                <= MAX_ARCHIVE_MOUNTS
        };
        let accepts_chown = self.writable.iter().any(|it| it == target) && is_small(&entries);
        // The task's other mounts below `target` take precedence over the archive's files.
        let deeper = self.targets.iter();
        let deeper = Vec::from_iter(deeper.filter(|it| it.starts_with(target) && *it != target));
        // For each directory, the index of its tree in `injected.trees`.
        let mut directories = BTreeMap::<PathBuf, usize>::new();
        for mut entry in entries {
            let path = PathBuf::from_iter(target.components().chain(entry.path.components()));
            if deeper.iter().any(|it| path.starts_with(it)) {
                continue;
            }
            if (entry.kind, entry.mode) == (EntryKind::Directory, WRITABLE_DIRECTORY) {
                injected.user_directories.push(path);
                continue;
            }
            let number = match path.parent().and_then(|it| directories.get(it)) {
                Some(number) => *number,
                None if entry.kind == EntryKind::Link => {
                    return refused("a link cannot be mounted");
                }
                None if injected.trees.len() == MAX_ARCHIVE_MOUNTS => {
                    return refused(format!(
                        "the task would get over {MAX_ARCHIVE_MOUNTS} mounts"
                    ));
                }
                None => {
                    injected.trees.push(InjectedTree {
                        target: path.clone(),
                        accepts_chown,
                        ..InjectedTree::default()
                    });
                    injected.trees.len() - 1
                }
            };
            let tree = &mut injected.trees[number];
            entry.path = path.iter().skip(tree.target.iter().count()).collect();
            if entry.kind == EntryKind::Directory {
                directories.insert(path, number);
            }
            tree.entries.push(entry);
        }
        Ok(())
    }
}

/// The entries of a tar archive, up to one beyond the limit. Their paths are relative to its root.
fn entries(bytes: &[u8]) -> io::Result<Vec<TreeEntry>> {
    let mut archive = tar::Archive::new(bytes);
    let read = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
        let mut entry = entry?;
        let whole = entry.path()?.into_owned();
        let path = whole.strip_prefix(ARCHIVE_ROOT).map_err(io::Error::other)?;
        if !path
            .components()
            .all(|it| matches!(it, Component::Normal(_)))
        {
            return refused("a path leaves the root");
        }
        let mut data = Vec::new();
        let kind = match entry.header().entry_type() {
            tar::EntryType::Directory => EntryKind::Directory,
            tar::EntryType::Regular => entry.read_to_end(&mut data).map(|_| EntryKind::File)?,
            tar::EntryType::Symlink => {
                data.extend(entry.link_name_bytes().unwrap_or_default().iter());
                EntryKind::Link
            }
            _ => return refused("a special file"),
        };
        Ok(TreeEntry {
            path: path.into(),
            kind,
            mode: entry.header().mode()?,
            data,
        })
    };
    let all = archive.entries()?.take(MAX_ARCHIVE_ENTRIES + 1);
    all.map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use tar::EntryType::{Char, Directory, Regular, Symlink};

    fn archive(entries: &[(&str, tar::EntryType, u32)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, kind, mode) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(*mode);
            header.set_size(0);
            header.set_cksum();
            builder.append(&header, io::empty()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn unpack(archive: &[u8]) -> Result<Injected, String> {
        let targets = vec!["/app".into(), "/app/cache".into()];
        let mut archives = Archives {
            targets,
            writable: Vec::new(),
            bytes: 0,
        };
        let mut injected = Injected::default();
        let unpacked = archives.unpack(Path::new("/app"), archive, &mut injected);
        unpacked.map(|()| injected).map_err(|it| it.to_string())
    }

    #[test]
    fn each_entry_without_a_parent_is_a_mount_unless_another_mount_hides_it() {
        let injected = unpack(&archive(&[
            ("root/a", Regular, 0o644),
            ("root/cache/b", Regular, 0o644),
            ("root/conf", Directory, 0o755),
            ("root/conf/link", Symlink, 0o777),
            ("root/logs", Directory, WRITABLE_DIRECTORY),
            ("root/logs/c", Regular, 0o600),
        ]));
        let injected = injected.unwrap();
        let shown = |it: &InjectedTree| format!("{} {:?}", it.target.display(), it.entries);
        assert_eq!(
            Vec::from_iter(injected.trees.iter().map(shown)),
            [
                "/app/a [File()]",
                "/app/conf [Directory(), Link(link)]",
                "/app/logs/c [File()]"
            ]
        );
        assert_eq!(injected.user_directories, [Path::new("/app/logs")]);
    }

    #[test]
    fn an_archive_cannot_leave_its_target_or_fill_the_memory() {
        for entry in [
            ("root/../etc/passwd", Regular, 0o644),
            ("/etc/passwd", Regular, 0o644),
            ("root/disk", Char, 0o666),
        ] {
            let error = unpack(&archive(&[entry])).unwrap_err();
            assert_eq!(error, "it is not a valid archive");
        }
        let link = unpack(&archive(&[("root", Symlink, 0o777)]));
        assert_eq!(link.unwrap_err(), "a link cannot be mounted");
        let many = unpack(&archive(&vec![("root/a", Regular, 0o644); 2000]));
        assert_eq!(many.unwrap_err(), "the task would get over 1024 mounts");
        let mut zeros = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        zeros.write_all(&vec![0; MAX_ARCHIVE_BYTES + 1]).unwrap();
        let error = unpack(&zeros.finish().unwrap()).unwrap_err();
        assert!(error.starts_with("it exceeds 8 MiB"), "{error}");
    }
}
