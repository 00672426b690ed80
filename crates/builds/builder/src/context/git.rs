//! Checks out a commit, for ADD or as a context. The server resolves the reference, and the commit is fetched only if
//! it differs from the cached one.

mod lfs;
mod program;
mod source;

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use images::tarball::EntryKind;

use super::Contexts;
use super::fetched::{Fetched, Origin};
use crate::cancel::cancelable;
use crate::error::{Error, Result};
use crate::files::archive;
use crate::files::disk::Disk;
use crate::files::spool::{Incoming, Stored};
use crate::files::tree::{Index, Listed, Node, Tree};
use crate::progress::Vertex;
use crate::session::Session;
use program::Git;
pub(crate) use source::GitSource;

/// How long a server may take to resolve a reference.
const LS_REMOTE_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of a commit ID with SHA-1 and with SHA-256.
const ID_LENGTHS: [usize; 2] = [40, 64];
/// Phrases with which git, curl and ssh report an unreachable server. A refusal by the server is final.
const UNREACHABLE_MESSAGES: [&str; 8] = [
    "could not resolve",
    "unable to look up",
    "to connect",
    "connect to",
    "timed out",
    "connection reset",
    "returned error: 5",
    "response 5",
];

/// The files of a commit.
pub(crate) struct Checkout {
    pub(crate) commit: String,
    pub(crate) tar: Stored,
}

/// A resolved reference.
struct Target {
    /// The full reference name; `None` for a commit.
    name: Option<String>,
    /// The full commit ID, unless the user abbreviated it.
    commit: String,
}

impl Contexts {
    pub(crate) async fn checkout(
        &self,
        source: &GitSource,
        session: &Arc<dyn Session>,
        vertex: &Vertex,
    ) -> Result<Checkout> {
        let fetched = self
            .current(source, session, vertex)
            .await
            .map_err(|error| Error {
                message: format!(
                    "failed to fetch remote {}: {error}{}",
                    source.remote,
                    advice(&error.message)
                ),
                ..error
            })?;
        if let Some(warning) = fetched.origin.warning {
            vertex.warn(warning);
        }
        Ok(Checkout {
            commit: fetched.origin.version.unwrap_or_default(),
            tar: fetched.content,
        })
    }

    async fn current(
        &self,
        source: &GitSource,
        session: &Arc<dyn Session>,
        vertex: &Vertex,
    ) -> Result<Fetched> {
        let GitSource {
            remote,
            reference,
            directory,
            checksum,
            keep_git_dir,
            submodules,
            ..
        } = source;
        let key = format!(
            "git {remote}\0{reference}\0{directory}\0{}\0{keep_git_dir} {submodules}",
            checksum.as_deref().unwrap_or_default()
        );
        let kept = match self.fetch_cache.get(&key).await {
            Some(kept) if checksum.is_some() || is_full_id(reference) => return Ok(kept),
            kept => kept,
        };
        let git = Git::new(self, source, session).await?;
        let target = match (resolve_reference(&git, source).await, kept) {
            (Ok(target), Some(kept))
                if kept
                    .origin
                    .version
                    .as_ref()
                    .is_some_and(|commit| commit.starts_with(&target.commit)) =>
            {
                return Ok(kept);
            }
            (Err(error), Some(kept))
                if UNREACHABLE_MESSAGES
                    .iter()
                    .any(|words| error.message.to_lowercase().contains(words)) =>
            {
                vertex.warn(kept.stale(&error.message));
                return Ok(kept);
            }
            (target, _) => target?,
        };
        let commit = fetch(&git, source, &target).await?;
        vertex.log(
            false,
            format!("{commit}\t{}\n", target.name.unwrap_or_default()),
        );
        let (directory, keep_git_dir, mut file) = (
            directory.clone(),
            *keep_git_dir,
            Incoming::new(&self.scratch),
        );
        let (file, warning) = cancelable(move |cancel| {
            let files = files(&git.work_tree(), &directory, keep_git_dir)?;
            archive::write(&files, &mut file, cancel)?;
            Ok((file, lfs::warning(&files)?))
        })
        .await?;
        let origin = Origin {
            shown: remote.clone(),
            version: Some(commit),
            modified: None,
            fetched: SystemTime::now(),
            warning,
        };
        self.fetch_cache.put(&key, origin, file).await
    }
}

/// Returns advice for a git error message.
fn advice(stderr_text: &str) -> &'static str {
    if notation::reason::released::git_lacks_token(stderr_text) {
        " (give the build a valid token: --secret id=GIT_AUTH_TOKEN)"
    } else if notation::reason::released::git_lacks_key(stderr_text) {
        " (forward your SSH key to the build: --ssh default)"
    } else {
        ""
    }
}

fn is_id(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_full_id(text: &str) -> bool {
    ID_LENGTHS.contains(&text.len()) && is_id(text)
}

async fn resolve_reference(git: &Git, source: &GitSource) -> Result<Target> {
    let reference = if source.reference.is_empty() {
        "HEAD"
    } else {
        &source.reference
    };
    let as_commit = Target {
        name: None,
        commit: reference.to_ascii_lowercase(),
    };
    if is_full_id(reference) {
        return Ok(as_commit);
    }
    let peeled = format!("{reference}^{{}}");
    let answer = tokio::time::timeout(
        LS_REMOTE_TIMEOUT,
        git.run(&["ls-remote", "--", &source.remote, reference, &peeled]),
    )
    .await;
    let answer = answer.map_err(|_| Error::failed("the connection timed out"))??;
    let id_of = |wanted: &str| {
        let mut lines = answer.lines().filter_map(|line| line.split_once('\t'));
        lines
            .find(|(id, name)| *name == wanted && is_full_id(id))
            .map(|(id, _)| id.to_owned())
    };
    for prefix in ["", "refs/", "refs/heads/", "refs/tags/"] {
        let name = format!("{prefix}{reference}");
        if let Some(id) = id_of(&name) {
            let commit = id_of(&format!("{prefix}{peeled}")).unwrap_or(id);
            return Ok(Target {
                name: Some(name),
                commit,
            });
        }
    }
    if is_id(reference) {
        return Ok(as_commit);
    }
    Err(no_such(reference))
}

fn no_such(reference: &str) -> Error {
    Error::not_found(format!("repository does not contain ref {reference}"))
}

/// Checks out `target` and returns the actual commit: a branch may have moved since it was resolved.
async fn fetch(git: &Git, source: &GitSource, target: &Target) -> Result<String> {
    let mut init = vec!["init", "-q", "--template="];
    init.extend((target.commit.len() == ID_LENGTHS[1]).then_some("--object-format=sha256"));
    git.run(&init).await?;
    git.run(&["remote", "add", "--", "origin", &source.remote])
        .await?;
    let wanted = match &target.name {
        // For `git describe`.
        Some(name) if name.starts_with("refs/tags/") => format!("{name}:{name}"),
        name => name.as_ref().unwrap_or(&target.commit).clone(),
    };
    // Plain web servers serve only full histories, and not every server serves a commit by its ID.
    if git
        .run(&["fetch", "-q", "--depth=1", "origin", &wanted])
        .await
        .is_err()
    {
        git.run(&[
            "fetch",
            "-q",
            "origin",
            if target.name.is_some() {
                &wanted
            } else {
                "--tags"
            },
        ])
        .await?;
    }
    let fetched = if target.name.is_some() {
        "FETCH_HEAD"
    } else {
        &target.commit
    };
    let commit = git
        .run(&["rev-parse", "--verify", &format!("{fetched}^{{commit}}")])
        .await
        .map_err(|_| no_such(&source.reference))?;
    if let Some(checksum) = &source.checksum {
        // An annotated tag has its own ID.
        let object = git.run(&["rev-parse", "--verify", fetched]).await?;
        if !commit.starts_with(checksum) && !object.starts_with(checksum) {
            return Err(Error::failed(format!(
                "expected checksum to match {checksum}, got {commit}"
            )));
        }
    }
    git.run(&["checkout", "-q", "--detach", &commit]).await?;
    if source.submodules
        && tokio::fs::symlink_metadata(git.work_tree().join(".gitmodules"))
            .await
            .is_ok()
    {
        let update = ["submodule", "-q", "update", "--init", "--recursive"];
        if git
            .run(&[&update[..], &["--depth=1"]].concat())
            .await
            .is_err()
        {
            git.run(&update).await?;
        }
    }
    Ok(commit)
}

/// Indexes the files below `directory` of a work tree, normalized to be the same on any host.
fn files(work_tree: &Path, directory: &str, keep_git_dir: bool) -> Result<Index> {
    let disk = Disk::new(File::open(work_tree)?);
    let top = disk
        .follow(directory.as_bytes())?
        .filter(|top| top.is_directory());
    let top = top
        .ok_or_else(|| Error::not_found(format!("the repository has no directory {directory}")))?;
    let skipped = rooted::join(top.path(), b"").len();
    let mut index = Index::default();
    disk.walk(top.path(), &mut |node| {
        if node.name() == b".git" && !keep_git_dir {
            return Ok(false);
        }
        let mut node = Node::clone(node);
        node.entry.name.drain(..skipped);
        node.entry.xattrs.clear();
        if node.entry.kind != EntryKind::Symlink {
            node.entry.mode = if node.entry.mode & 0o100 == 0 {
                0o644
            } else {
                0o755
            };
        }
        index.insert(Arc::new(node)).map(|()| true)
    })?;
    Ok(index)
}
