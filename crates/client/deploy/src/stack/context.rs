//! What the local contexts of a service's build contain, beyond what Git says of them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use compose::Build;
use dockerfile::Patterns;
use ring::digest::{Context, SHA256};

use super::git;

/// The bytes of a digest that the record keeps.
const DIGEST_BYTES: usize = 12;
/// What tools leave beside the sources, and no image needs.
const CACHES: [&str; 3] = ["__pycache__", ".pytest_cache", ".DS_Store"];

/// The beginning of a digest, as the record has it.
pub(super) fn short(digest: Context) -> String {
    notation::text::hex(&digest.finish().as_ref()[..DIGEST_BYTES])
}

/// A local context.
pub(super) struct Directory {
    /// What precedes the names of its files: nothing in the main context.
    prefix: String,
    /// It is real.
    root: PathBuf,
    excluded: Patterns,
}

/// The files of a context that Git ignores, below one path.
pub(super) struct Ignored {
    pub(super) path: PathBuf,
    pub(super) files: Vec<PathBuf>,
}

pub(super) fn dockerfile(build: &Build) -> Option<String> {
    let path = notation::path::absolute(&build.context, &build.dockerfile);
    build.dockerfile_inline.is_empty().then_some(path)
}

/// `None` if one cannot be read.
pub(super) fn directories(build: &Build) -> Option<Vec<Directory>> {
    let others = build
        .additional_contexts
        .iter()
        .filter(|it| it.1.starts_with('/'));
    let others = others.map(|(name, path)| (format!("{name}:"), path, None));
    let own = dockerfile(build).map(|it| PathBuf::from(it + ".dockerignore"));
    let all = [(String::new(), &build.context, own)]
        .into_iter()
        .chain(others);
    all.map(|(prefix, path, own)| {
        let root = std::fs::canonicalize(path).ok()?;
        let mut texts = own
            .into_iter()
            .chain([root.join(".dockerignore")])
            .map(std::fs::read);
        let text = texts.find(|it| {
            !it.as_ref()
                .is_err_and(|it| it.kind() == ErrorKind::NotFound)
        });
        let excluded =
            Patterns::parse_ignore_file(&text.transpose().ok()?.unwrap_or_default()).ok()?;
        Some(Directory {
            prefix,
            root,
            excluded,
        })
    })
    .collect()
}

/// Adds the names below `root`, the kinds and the contents of these files. `None` if one cannot be read.
pub(super) fn add_files(digest: &mut Context, root: &Path, files: &[PathBuf]) -> Option<()> {
    let mut buffer = vec![0; 64 << 10];
    for path in files {
        let (name, found) = (path.strip_prefix(root).ok()?, path.symlink_metadata().ok()?);
        let is_program = found.permissions().mode() & 0o100 != 0;
        digest.update(format!("{name:?} {} {is_program}", found.len()).as_bytes());
        if found.is_symlink() {
            digest.update(path.read_link().ok()?.as_os_str().as_encoded_bytes());
        } else if found.is_file() {
            let mut file = std::fs::File::open(path).ok()?;
            while let length @ 1.. = file.read(&mut buffer).ok()? {
                digest.update(&buffer[..length]);
            }
        }
    }
    Some(())
}

impl Directory {
    fn files(&self) -> Option<Vec<PathBuf>> {
        commands::build::context_files(&self.root, self.excluded.texts()).ok()
    }

    pub(super) fn add_to(&self, digest: &mut Context) -> Option<()> {
        digest.update(self.prefix.as_bytes());
        add_files(digest, &self.root, &self.files()?)
    }

    /// Whether the [ignored](Self::ignored) entry with this name is of this context, and a build would lack it.
    pub(super) fn lacks(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|path| {
            let is_own = !self.prefix.is_empty() || !path.contains(':');
            is_own
                && !self.excluded.matches(path)
                && self.root.join(path).symlink_metadata().is_err()
        })
    }

    /// The outermost entries that a build could take although Git ignores them, by their names.
    pub(super) fn ignored(&self) -> Option<BTreeMap<String, Ignored>> {
        let mut known = BTreeSet::new();
        for flags in [
            &["--recurse-submodules"][..],
            &["--others", "--exclude-standard"],
        ] {
            let words = [&["ls-files", "-z"], flags].concat();
            for file in git::ask(self.root.to_str()?, &words, "").ok()? {
                known.extend(Path::new(&file).ancestors().map(Path::to_owned));
            }
        }
        let mut all = BTreeMap::new();
        for file in self.files()? {
            let inside = file.strip_prefix(&self.root).ok()?;
            let entry = inside.ancestors().filter(|it| !known.contains(*it)).last();
            // Builds read their version from it.
            let Some(entry) = entry.filter(|it| !it.ends_with(".git")) else {
                continue;
            };
            let name = format!("{}{}", self.prefix, entry.display());
            let (path, files) = (self.root.join(entry), Vec::new());
            all.entry(name)
                .or_insert(Ignored { path, files })
                .files
                .push(file);
        }
        Some(all)
    }
}

impl Ignored {
    pub(super) fn is_cache(&self) -> bool {
        CACHES.iter().any(|it| self.path.ends_with(it))
    }

    /// Empty if a file cannot be read.
    pub(super) fn digest(&self) -> String {
        let mut digest = Context::new(&SHA256);
        let added = add_files(&mut digest, &self.path, &self.files);
        added.map(|()| short(digest)).unwrap_or_default()
    }
}
