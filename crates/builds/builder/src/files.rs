//! The steps that need no container: COPY, ADD and WORKDIR.
//!
//! Nothing is copied on disk. Files are selected in a [`tree`], placed in a [`layer`] in memory, and streamed as a tar
//! into the image store. Symlinks are resolved only within these trees, so none can lead to the host.

pub(crate) mod archive;
mod copy;
pub(crate) mod disk;
mod hash;
pub(crate) mod layer;
mod linked;
mod select;
pub(crate) mod spool;
#[cfg(test)]
mod tests;
pub(crate) mod tree;

use std::collections::HashMap;
use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, Mutex};

use dockerfile::{CopyFiles, Mkdir, Patterns};
use images::tarball::EntryKind;
use images::{Digest, Images};
use sandbox::View;

use crate::cancel::{Cancel, cancelable};
use crate::context::{Context, Contexts, GitSource};
use crate::error::{Error, ErrorKind, Result};
use crate::progress::Vertex;
use crate::session::Session;
use crate::snapshot::{self, Snapshot};
use copy::{CopyJob, Part};
use disk::Disk;
use hash::{FileHasher, Hashed};
use layer::Layer;
use linked::Consulted;
use select::Selector;
use tree::{Content, Index, Listed, Node, Owner, Tree};

/// The maximum number of cached hashes of snapshot files, at about 200 bytes each. At the limit, all are dropped.
const MAX_HASHES: usize = 4096;
/// The mode of a file created from a heredoc.
const HEREDOC_MODE: u32 = 0o644;

/// What a step reads.
#[derive(Clone)]
pub(crate) enum Source {
    Context(Context),
    Snapshot(Snapshot),
}

/// A COPY or an ADD whose files are known.
#[derive(Clone)]
pub(crate) struct Prepared {
    /// The files' contribution to the step's cache key.
    pub(crate) hash: String,
    copying: Arc<CopyJob>,
    source: Source,
}

/// Executes file steps. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Files {
    contexts: Contexts,
    images: Images,
    /// Keyed by the snapshot, which is immutable, and the query.
    hashes: Arc<Mutex<HashMap<Digest, Hashed>>>,
}

impl Files {
    pub(crate) fn new(contexts: Contexts, images: Images) -> Self {
        Self {
            contexts,
            images,
            hashes: Arc::default(),
        }
    }

    /// Fetches and hashes the step's files, and warns about problems with them.
    pub(crate) async fn prepare(
        &self,
        step: &CopyFiles,
        source: Source,
        session: &Arc<dyn Session>,
        vertex: &Vertex,
    ) -> Result<Prepared> {
        let exclude = Patterns::new(&step.exclude).map_err(Error::invalid)?;
        let mut parts = Vec::new();
        for source in &step.sources {
            parts.push(self.fetch(source, session, vertex).await?);
        }
        let only_paths = parts.iter().all(|part| matches!(part, Part::Path { .. }));
        let question =
            only_paths.then(|| format!("{:?}", (&step.sources, step.parents, &step.exclude)));
        let copying = Arc::new(CopyJob {
            step: step.clone(),
            parts,
            exclude,
            scratch: self.contexts.scratch.clone(),
        });
        let shared = copying.clone();
        let hashed = self
            .hashed(&source, question, move |tree, cancel| {
                shared.hash(tree, cancel)
            })
            .await?;
        if let Some(warning) = hashed.warning {
            vertex.warn(warning);
        }
        Ok(Prepared {
            hash: hashed.hash,
            copying,
            source,
        })
    }

    async fn fetch(
        &self,
        source: &dockerfile::Source,
        session: &Arc<dyn Session>,
        vertex: &Vertex,
    ) -> Result<Part> {
        Ok(match source.clone() {
            dockerfile::Source::Path { path, unpack } => Part::Path { path, unpack },
            dockerfile::Source::Text { name, text } => {
                let mut node = Node::new(name.as_bytes(), EntryKind::File, HEREDOC_MODE);
                node.entry.size = text.len() as u64;
                node.content = Content::Text(text.into());
                Part::File {
                    node: Arc::new(node),
                    unpack: false,
                }
            }
            dockerfile::Source::Url {
                url,
                checksum,
                unpack,
            } => {
                let node = self
                    .contexts
                    .download(&url, checksum.as_deref(), vertex)
                    .await?;
                Part::File {
                    node: Arc::new(node),
                    unpack,
                }
            }
            dockerfile::Source::Git {
                url,
                checksum,
                keep_git_dir,
            } => {
                let source = GitSource::parse(&url, checksum, keep_git_dir)?;
                Part::Git(self.contexts.checkout(&source, session, vertex).await?)
            }
        })
    }

    /// Returns the contribution of a mount's files to its step's cache key.
    pub(crate) async fn hash(&self, source: &Source, path: &str) -> Result<String> {
        let path = path.to_owned();
        let hashed = self.hashed(
            source,
            Some(format!("mount {path}")),
            move |tree, cancel| {
                let chosen = Selector {
                    tree,
                    exclude: &Patterns::default(),
                    cancel,
                }
                .exactly(path.as_bytes())?;
                let mut hashing = FileHasher::default();
                if chosen.top.is_directory() {
                    hashing.node(b"", &chosen.top, cancel)?;
                }
                hashing.add(&[chosen], cancel)?;
                Ok(hashing.finish())
            },
        );
        Ok(hashed.await?.hash)
    }

    /// `question` must describe everything that `work` depends on besides the tree.
    async fn hashed(
        &self,
        source: &Source,
        question: Option<String>,
        work: impl FnOnce(&dyn Listed, &Cancel) -> Result<Hashed> + Send + 'static,
    ) -> Result<Hashed> {
        let hashes = || isolation::lock(&self.hashes);
        let (name, key) = match source {
            Source::Context(_) => ("context", None),
            Source::Snapshot(snapshot) => (
                snapshot.id().map_or("scratch", Digest::short),
                question.map(|question| {
                    Digest::of(format!("{:?} {question}", snapshot.id()).as_bytes())
                }),
            ),
        };
        if let Some(known) = key.as_ref().and_then(|key| hashes().get(key).cloned()) {
            return Ok(known);
        }
        let is_in_context = matches!(source, Source::Context(_));
        let (files, source) = (self.clone(), source.clone());
        let hashed = cancelable(move |cancel| work(&*files.tree(&source)?, cancel)).await;
        let hashed = hashed.map_err(|error| match error.kind {
            ErrorKind::NotFound => Error {
 message: format!(
                "failed to compute cache key: failed to calculate checksum of ref {name}: {error}"
),
 is_in_context,
 ..error
},
            _ => error,
        })?;
        if let Some(key) = key {
            let mut hashes = hashes();
            if hashes.len() >= MAX_HASHES {
                hashes.clear();
            }
            hashes.insert(key, hashed.clone());
        }
        Ok(hashed)
    }

    /// COPY and ADD.
    pub(crate) async fn copy(&self, prepared: Prepared, onto: &Snapshot) -> Result<Snapshot> {
        let (files, onto) = (self.clone(), onto.clone());
        cancelable(move |cancel| {
            let (below, owner) = files.destination(&prepared, &onto)?;
            let layer = files.place(&prepared, &below, owner, cancel)?;
            files.commit(&layer, &onto, cancel)
        })
        .await
    }

    /// Returns the contribution of `onto` to the cache key of a `COPY --link`, and warns about what the step replaces.
    pub(crate) async fn hash_below(
        &self,
        prepared: &Prepared,
        onto: &Snapshot,
        vertex: &Vertex,
    ) -> Result<String> {
        let (files, prepared, onto) = (self.clone(), prepared.clone(), onto.clone());
        let (hash, replaced) = cancelable(move |cancel| {
            let (below, owner) = files.destination(&prepared, &onto)?;
            let below = Consulted::new(&below);
            let replaced = files.place(&prepared, &below, owner, cancel)?.replaced;
            Ok((below.hash(), replaced))
        })
        .await?;
        if let Some(path) = replaced.iter().flatten().next() {
            vertex.warn(format!(
                "--link replaces {}, although only one of the two is a directory; Docker may refuse that: remove it in an earlier step",
                tree::shown(path)
            ));
        }
        Ok(hash)
    }

    /// The files that a step copies onto, and the owner that its `--chown` names there.
    fn destination(
        &self,
        prepared: &Prepared,
        onto: &Snapshot,
    ) -> Result<(impl Tree + use<>, Option<Owner>)> {
        let view = snapshot::view(&self.images, onto)?;
        let chown = prepared.copying.step.chown.as_deref();
        let owner = chown
            .map(|chown| {
                owner(&view, chown).map_err(|why| Error::invalid(format!("--chown={chown}: {why}")))
            })
            .transpose()?;
        Ok((Disk::new(Root(view)), owner))
    }

    fn place<'a>(
        &self,
        prepared: &Prepared,
        below: &'a dyn Tree,
        owner: Option<Owner>,
        cancel: &Cancel,
    ) -> Result<Layer<'a>> {
        let (job, mut layer) = (&prepared.copying, Layer::above(below));
        layer.replaced = job.step.link.then(Vec::new);
        job.run(&*self.tree(&prepared.source)?, &mut layer, owner, cancel)?;
        Ok(layer)
    }

    /// WORKDIR.
    pub(crate) async fn workdir(&self, step: &Mkdir, onto: &Snapshot) -> Result<Snapshot> {
        let (files, step, onto) = (self.clone(), step.clone(), onto.clone());
        cancelable(move |cancel| {
            let view = snapshot::view(&files.images, &onto)?;
            // As in Docker, USER may name a user that a later step creates. Root then owns the directory.
            let owner = owner(&view, &step.user)
                .ok()
                .filter(|_| !step.user.is_empty());
            let below = Disk::new(Root(view));
            let mut layer = Layer::above(&below);
            if !layer.leads_to_directory(step.path.as_bytes())? {
                layer.enter(step.path.as_bytes(), owner)?;
            }
            files.commit(&layer, &onto, cancel)
        })
        .await
    }

    /// Returns a snapshot in which `path` resolves to the same files as in `source`.
    pub(crate) async fn snapshot(&self, source: &Source, path: &str) -> Result<Snapshot> {
        let (files, path) = (self.clone(), path.to_owned());
        let tree = match source {
            Source::Snapshot(snapshot) => return Ok(snapshot.clone()),
            Source::Context(context) => context.0.clone(),
        };
        cancelable(move |cancel| {
            let chosen = Selector {
                tree: &*tree,
                exclude: &Patterns::default(),
                cancel,
            }
            .exactly(path.as_bytes())?;
            let mut nodes: Vec<_> = chosen.below.into_iter().map(|member| member.node).collect();
            tree.trace(path.as_bytes(), &mut |node| nodes.push(node.clone()))?;
            let nothing = Index::default();
            let mut layer = Layer::above(&nothing);
            nodes
                .into_iter()
                .try_for_each(|node| layer.changes.insert(node))?;
            files.commit(&layer, &Snapshot::default(), cancel)
        })
        .await
    }

    /// Writes all files of a snapshot as one tar. Blocks.
    pub(crate) fn write_tar(
        &self,
        snapshot: &Snapshot,
        to: &mut dyn Write,
        cancel: &Cancel,
    ) -> Result<()> {
        let tree = self.tree(&Source::Snapshot(snapshot.clone()))?;
        Ok(archive::write(&*tree, to, cancel)?)
    }

    fn tree(&self, source: &Source) -> Result<Arc<dyn Listed>> {
        Ok(match source {
            Source::Context(context) => context.0.clone(),
            Source::Snapshot(snapshot) if snapshot.id().is_none() => Arc::new(Index::default()),
            Source::Snapshot(snapshot) => {
                Arc::new(Disk::new(Root(snapshot::view(&self.images, snapshot)?)))
            }
        })
    }

    fn commit(&self, layer: &Layer<'_>, onto: &Snapshot, cancel: &Cancel) -> Result<Snapshot> {
        layer.check()?;
        let added: Result<_, Box<dyn std::error::Error>> = self
            .images
            .add_layer(onto, |tar| Ok(archive::write(&layer.changes, tar, cancel)?));
        added.map_err(Error::failed)
    }
}

/// Resolves an owner. Unlike for a process, a bare number also sets the group.
fn owner(view: &View, user: &str) -> Result<Owner, String> {
    match user.parse() {
        Ok(number) => Ok((number, number)),
        Err(_) if matches!(user, "" | "root" | "root:root") => Ok((0, 0)),
        Err(_) => view.user(user),
    }
}

struct Root(View);

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.root().as_fd()
    }
}
