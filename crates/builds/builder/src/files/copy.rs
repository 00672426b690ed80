//! Determines the destination and metadata of the files of a COPY or an ADD.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use dockerfile::{CopyFiles, Patterns};
use images::tarball::EntryKind;

use super::archive::{Unpack, is_archive};
use super::hash::{FileHasher, Hashed};
use super::layer::Layer;
use super::select::{Selector, SourceMatch};
use super::spool::{Scratch, serial};
use super::tree::{Listed, Node, Owner, Tree, split};
use crate::cancel::Cancel;
use crate::context::{Checkout, Context};
use crate::error::{Error, Result};

/// A source of a step, after remote content has been fetched.
pub(super) enum Part {
    /// A path in the step's tree.
    Path {
        path: String,
        unpack: bool,
    },
    /// A heredoc or a download.
    File {
        node: Arc<Node>,
        unpack: bool,
    },
    Git(Checkout),
}

/// A COPY or an ADD with all its remote content.
pub(super) struct CopyJob {
    pub(super) step: CopyFiles,
    pub(super) parts: Vec<Part>,
    pub(super) exclude: Patterns,
    pub(super) scratch: Scratch,
}

impl CopyJob {
    pub(super) fn hash(&self, tree: &dyn Listed, cancel: &Cancel) -> Result<Hashed> {
        let selector = Selector {
            tree,
            exclude: &self.exclude,
            cancel,
        };
        let mut hashing = FileHasher::default();
        for part in &self.parts {
            match part {
                Part::Path { path, .. } => {
                    hashing.add(&selector.choose(path, self.step.parents)?, cancel)?
                }
                Part::File { node, .. } => hashing.node(node.path(), node, cancel)?,
                Part::Git(checkout) => hashing.bytes(checkout.commit.as_bytes()),
            }
        }
        Ok(hashing.finish())
    }

    /// Puts the files into `layer`. `owner` comes from `--chown`.
    pub(super) fn run(
        &self,
        tree: &dyn Listed,
        layer: &mut Layer<'_>,
        owner: Option<Owner>,
        cancel: &Cancel,
    ) -> Result<()> {
        let exclude = &self.exclude;
        for part in &self.parts {
            let (all, unpack) = match part {
                Part::Path { path, unpack } => (
                    Selector {
                        tree,
                        exclude,
                        cancel,
                    }
                    .choose(path, self.step.parents)?,
                    *unpack,
                ),
                Part::File { node, unpack } => (
                    vec![SourceMatch {
                        name: node.name().to_vec(),
                        top: node.clone(),
                        below: Vec::new(),
                    }],
                    *unpack,
                ),
                Part::Git(checkout) => {
                    let context = Context::of_tar(checkout.tar.open()?, &self.scratch, cancel)?;
                    (
                        vec![
                            Selector {
                                tree: &*context.0,
                                exclude,
                                cancel,
                            }
                            .exactly(b"")?,
                        ],
                        false,
                    )
                }
            };
            for chosen in &all {
                if unpack && is_archive(&chosen.top)? {
                    let unpack = Unpack {
                        into: self.step.dest.as_bytes(),
                        owner,
                        exclude,
                        scratch: &self.scratch,
                        cancel,
                    };
                    let failed = Error::because(format!(
                        "cannot unpack {}",
                        chosen.top.entry.display_name()
                    ));
                    unpack.run(chosen.top.open()?, layer).map_err(failed)?;
                } else if chosen.top.is_directory() {
                    self.directory(chosen, layer, owner, cancel)?;
                } else {
                    self.file(chosen, layer, owner)?;
                }
            }
        }
        Ok(())
    }

    fn file(
        &self,
        chosen: &SourceMatch,
        layer: &mut Layer<'_>,
        owner: Option<Owner>,
    ) -> io::Result<()> {
        let mut path = layer.resolve(self.step.dest.as_bytes())?;
        if self.step.dest.ends_with('/') || layer.leads_to_directory(&path)? {
            path = rooted::join(&path, &chosen.name);
        }
        layer.enter(split(&path).0, owner)?;
        layer.put(
            &path,
            Node {
                inode: None,
                ..self.changed(&chosen.top, owner)
            },
        )
    }

    fn directory(
        &self,
        chosen: &SourceMatch,
        layer: &mut Layer<'_>,
        owner: Option<Owner>,
        cancel: &Cancel,
    ) -> io::Result<()> {
        let into = layer.resolve(self.step.dest.as_bytes())?;
        if !layer.leads_to_directory(&into)? {
            layer.enter(split(&into).0, owner)?;
            let mut made = self.changed(&layer.new_directory(&into), owner);
            // `--chmod=644` is meant for files, so add search permission wherever the destination is readable.
            made.entry.mode |= (made.entry.mode & 0o444) >> 2;
            made.entry.mtime = chosen.top.entry.mtime;
            layer.put(&into, made)?;
        }
        // Hard links are kept only within one source: a file that is copied twice becomes two files.
        let mut inodes = HashMap::new();
        for member in &chosen.below {
            cancel.check()?;
            let path = rooted::join(&into, &member.path);
            if member.ancestor_only && layer.leads_to_directory(&path)? {
                continue;
            }
            let mut node = self.changed(&member.node, owner);
            node.inode = node
                .inode
                .map(|inode| (0, *inodes.entry(inode).or_insert_with(serial)));
            layer.put(&path, node)?;
        }
        Ok(())
    }

    /// Applies `--chown` and `--chmod`.
    fn changed(&self, node: &Node, owner: Option<Owner>) -> Node {
        let mut node = node.clone().owned_by(owner);
        if let Some(chmod) = &self.step.chmod
            && node.entry.kind != EntryKind::Symlink
        {
            node.entry.mode = chmod.apply(node.entry.mode, node.is_directory());
            // The ACL contains the old mode and would restore it.
            node.entry
                .xattrs
                .retain(|(name, _)| name != b"system.posix_acl_access");
        }
        node
    }
}
