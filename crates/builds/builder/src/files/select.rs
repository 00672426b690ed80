//! Selects the files for a COPY source: wildcards, `--parents`, `--exclude`.

use std::io;
use std::sync::Arc;

use dockerfile::{Patterns, Wildcard};

use super::tree::{Listed, Node, parts, shown, split};
use crate::cancel::Cancel;
use crate::error::{Error, Result};

/// One match of a source.
pub(super) struct SourceMatch {
    /// Its name in a destination directory. If it was reached through a symlink, the symlink's name.
    pub(super) name: Vec<u8>,
    pub(super) top: Arc<Node>,
    /// The selected contents of a directory, each directory before its own contents.
    pub(super) below: Vec<Member>,
}

/// An entry in a copied directory.
pub(super) struct Member {
    /// The path relative to that directory.
    pub(super) path: Vec<u8>,
    pub(super) node: Arc<Node>,
    /// Whether the entry is included only as an ancestor of a selected entry.
    pub(super) ancestor_only: bool,
}

/// Selects files from one tree.
pub(super) struct Selector<'a> {
    pub(super) tree: &'a dyn Listed,
    pub(super) exclude: &'a Patterns,
    pub(super) cancel: &'a Cancel,
}

impl Selector<'_> {
    /// Returns the matches of `source`. A wildcard may match nothing; a plain path must exist.
    pub(super) fn choose(&self, source: &str, parents: bool) -> Result<Vec<SourceMatch>> {
        let (base, kept) = match parents {
            true => source.split_once("/./").unwrap_or(("", source)),
            false => (source, ""),
        };
        let kept = kept.trim_matches('/');
        let only = (!matches!(kept, "" | ".")).then(|| Wildcard::new(kept));
        let only = only.transpose().map_err(Error::invalid)?;
        let plain = !Wildcard::is_in(source);
        let mut all = Vec::new();
        for path in self.expand(base)? {
            // A dangling symlink that matches is copied as a symlink.
            let top = match self.tree.follow(&path)? {
                None if !plain => self.unfollowed(&path)?,
                top => top,
            };
            let name = split(&path).1;
            match top {
                Some(top) if top.is_directory() && plain && only.is_some() => {
                    all.push(self.with_parents(top, kept)?)
                }
                Some(top) if top.is_directory() => all.push(self.take(name, top, only.as_ref())?),
                Some(_)
                    if only.is_none() && self.exclude.matches(&String::from_utf8_lossy(name)) => {}
                Some(top) if only.is_none() => all.push(self.take(name, top, None)?),
                _ if plain => return Err(not_found(source.as_bytes())),
                _ => {}
            }
        }
        Ok(all)
    }

    /// Selects the target of `path`, without interpreting wildcards.
    pub(super) fn exactly(&self, path: &[u8]) -> Result<SourceMatch> {
        let top = self.tree.follow(path)?.ok_or_else(|| not_found(path))?;
        Ok(self.take(split(path).1, top, None)?)
    }

    fn unfollowed(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        let (directory, name) = split(path);
        self.tree
            .get(&rooted::join(&self.tree.resolve(directory)?, name))
    }

    /// Expands a source to paths. A wildcard matches one path component, even `**`.
    fn expand(&self, source: &str) -> Result<Vec<Vec<u8>>> {
        let mut paths = vec![Vec::new()];
        for part in source.split('/').filter(|part| !matches!(*part, "" | ".")) {
            if !Wildcard::is_in(part) {
                paths
                    .iter_mut()
                    .for_each(|path| *path = rooted::join(path, part.as_bytes()));
                continue;
            }
            let wildcard = Wildcard::new(part).map_err(Error::invalid)?;
            // Visit each directory once: symlink cycles would multiply the paths.
            let mut seen = std::collections::HashSet::new();
            for path in std::mem::take(&mut paths) {
                self.cancel.check()?;
                let directory = self.tree.follow(&path)?;
                if let Some(directory) = directory
                    .filter(|node| node.is_directory() && seen.insert(node.path().to_vec()))
                {
                    let children = self.tree.children(directory.path())?;
                    let matches = children
                        .iter()
                        .filter(|node| wildcard.matches(&String::from_utf8_lossy(node.name())));
                    paths.extend(matches.map(|node| node.path().to_vec()));
                }
            }
        }
        Ok(paths)
    }

    /// Selects the plain path `kept` below `top`, with its parent directories. A final symlink is not followed.
    fn with_parents(&self, top: Arc<Node>, kept: &str) -> Result<SourceMatch> {
        let whole = rooted::join(top.path(), kept.as_bytes());
        let node = self.unfollowed(&whole)?.ok_or_else(|| not_found(&whole))?;
        let mut members = Members::new(self.exclude, None);
        let mut path = Vec::new();
        for part in parts(split(kept.as_bytes()).0) {
            path = rooted::join(&path, part);
            let node = self.tree.follow(&rooted::join(top.path(), &path))?;
            members.waiting.extend(node.map(|node| Member {
                path: path.clone(),
                node,
                ancestor_only: true,
            }));
        }
        if members.offer(kept.into(), &node) {
            self.gather(&node, kept.as_bytes(), &mut members)?;
        }
        Ok(SourceMatch {
            name: Vec::new(),
            top,
            below: members.taken,
        })
    }

    fn take(
        &self,
        name: &[u8],
        top: Arc<Node>,
        only: Option<&Wildcard>,
    ) -> io::Result<SourceMatch> {
        let mut members = Members::new(self.exclude, only);
        if top.is_directory() {
            self.gather(&top, b"", &mut members)?;
        }
        Ok(SourceMatch {
            name: name.to_vec(),
            top,
            below: members.taken,
        })
    }

    /// Offers everything in `directory`, as if the directory were at `prefix`.
    fn gather(&self, directory: &Node, prefix: &[u8], members: &mut Members<'_>) -> io::Result<()> {
        let skipped = rooted::join(directory.path(), b"").len();
        self.tree.walk(directory.path(), &mut |node| {
            self.cancel.check()?;
            Ok(members.offer(rooted::join(prefix, &node.path()[skipped..]), node))
        })
    }
}

/// The entries of a walk that pass the patterns.
struct Members<'a> {
    exclude: &'a Patterns,
    only: Option<&'a Wildcard>,
    taken: Vec<Member>,
    /// Ancestors of the current entry, which are included as soon as something in them is.
    waiting: Vec<Member>,
}

impl<'a> Members<'a> {
    fn new(exclude: &'a Patterns, only: Option<&'a Wildcard>) -> Self {
        Self {
            exclude,
            only,
            taken: Vec::new(),
            waiting: Vec::new(),
        }
    }

    /// Returns whether anything below `node` could be selected.
    fn offer(&mut self, path: Vec<u8>, node: &Arc<Node>) -> bool {
        self.waiting.retain(|above| {
            path.strip_prefix(&above.path[..])
                .is_some_and(|rest| rest.starts_with(b"/"))
        });
        let text = String::from_utf8_lossy(&path);
        let named = self.only.is_none_or(|only| only.covers(&text));
        let wanted = named && !self.exclude.matches(&text);
        let enter = node.is_directory()
            && !self.exclude.may_skip(&text)
            && (named || self.only.is_some_and(|only| only.may_match_below(&text)));
        self.waiting.push(Member {
            path,
            node: node.clone(),
            ancestor_only: !wanted,
        });
        if wanted {
            self.taken.append(&mut self.waiting);
        }
        enter
    }
}

fn not_found(path: &[u8]) -> Error {
    let path = shown(path);
    let error = Error::not_found(format!("{path:?}: not found"));
    Error {
        missing_path: Some(path),
        ..error
    }
}
