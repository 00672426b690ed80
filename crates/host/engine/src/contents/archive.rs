//! Copying out of a container and into it: `cp` and `export`.

use super::FilesError;
use super::extract::Extraction;
use super::pack::{Member, Tar};
use super::view::Scope;
use super::walk::{Node, Walk, is_kernel_fs};
use crate::container::Container;
use crate::engine::Engine;
use crate::events::ContainerAction;
use crate::record::Phase;
use crate::volumes::KEPT_ATTRIBUTES;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use rooted::Links;
use rustix::io::Errno;
use sandbox::View;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Bytes per tar chunk: large enough to amortize the switch between threads.
const PIECE: usize = 512 << 10;
/// The same set as in Docker, whose CLI fails when it cannot set an attribute.
const COPIED_ATTRIBUTES: [&[u8]; 1] = [b"security.capability"];

/// A tar stream in chunks. After an error it is incomplete.
pub type TarStream = BoxStream<'static, io::Result<Vec<u8>>>;

/// Metadata of a path in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathStat {
    /// The last path component, `.` or `/`.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// The file type and permissions, as in `st_mode`.
    pub mode: u32,
    /// Seconds and nanoseconds since 1970.
    pub modified: (i64, u32),
    /// For a symlink, the fully resolved absolute path, which need not exist.
    pub link_target: String,
}

/// How a tar is copied into a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyIn {
    /// Refuse to replace a directory with a non-directory, or the reverse.
    pub keep_kinds: bool,
    /// The files belong to the container's user, if it names one.
    pub for_its_user: bool,
}

/// The pieces of a tar that wait at a gate at once, so that a copy need not take a round trip for each.
const GATED_PIECES: usize = 16;

impl Engine {
    /// Returns a path's metadata. A final symlink is followed only if the path ends with a slash.
    ///
    /// # Errors
    /// When the container or the path does not exist.
    pub fn stat_path<'a>(
        &'a self,
        reference: &'a str,
        path: &'a str,
    ) -> BoxFuture<'a, Result<PathStat, FilesError>> {
        Box::pin(async move {
            let (container, requested) = (
                self.0.find(reference)?,
                RequestedPath::new(reference, path)?,
            );
            self.with_view(&container, Scope::WithMounts, move |view| {
                Ok(requested.find(view.root())?.1)
            })
            .await
        })
    }

    /// Returns a tar of a path, rooted at the path's last component.
    ///
    /// # Errors
    /// As [`Engine::stat_path`].
    pub fn copy_out<'a>(
        &'a self,
        reference: &'a str,
        path: &'a str,
    ) -> BoxFuture<'a, Result<(PathStat, TarStream), FilesError>> {
        Box::pin(async move {
            let (container, requested) = (
                self.0.find(reference)?,
                RequestedPath::new(reference, path)?,
            );
            let (stat, tar, view) = self
                .with_view(&container, Scope::WithMounts, move |view| {
                    let (node, stat) = requested.find(view.root())?;
                    let members = tree(stat.name.trim_end_matches('/').as_bytes(), node)?;
                    Ok((
                        stat,
                        Tar::new(members, view.owners(), &COPIED_ATTRIBUTES),
                        view,
                    ))
                })
                .await?;
            self.0.emit(&container, ContainerAction::ArchivePath);
            Ok((stat, of_container(self.clone(), tar, view, container)))
        })
    }

    /// A tar of a container's root, without what is mounted on it.
    ///
    /// # Errors
    /// When there is no such container, or its root cannot be mounted.
    pub fn export<'a>(
        &'a self,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<TarStream, FilesError>> {
        Box::pin(async move {
            let container = self.0.find(reference)?;
            let (tar, view) = self
                .with_view(&container, Scope::Bare, move |view| {
                    let all = Walk::below(&Node::new(view.root().try_clone()?)?)?;
                    let own =
                        all.filter(|step| !matches!(step, Ok((path, _)) if path == b".dockerenv"));
                    let members = own.map(|step| step.map(|(path, node)| Member::File(path, node)));
                    Ok((Tar::new(members, view.owners(), &KEPT_ATTRIBUTES), view))
                })
                .await?;
            self.0.emit(&container, ContainerAction::Export);
            Ok(of_container(self.clone(), tar, view, container))
        })
    }

    /// Unpacks a tar, compressed or not, into a container's directory. A stopped container cannot start during the
    /// copy.
    ///
    /// # Errors
    /// When the directory is missing or read-only, or the tar is damaged. Files unpacked before the error remain.
    pub async fn copy_in(
        &self,
        reference: &str,
        path: &str,
        how: CopyIn,
        mut tar: impl Read + Send + 'static,
    ) -> Result<(), FilesError> {
        let (container, requested) = (
            self.0.find(reference)?,
            RequestedPath::new(reference, path)?,
        );
        let user = Some(container.record().process.user.clone());
        let user = user.filter(|user| how.for_its_user && !user.is_empty());
        let gates = self.pass_gates(&container).await;
        let written = self.written_by(&container).into_iter();
        let uploads = Vec::from_iter(written.filter_map(|it| self.0.volumes.begin_upload(&it)));
        drop(gates);
        self.with_view(&container, Scope::WithMounts, move |view| {
            let _uploads = uploads;
            let owner = user.map(|user| view.user(&user)).transpose();
            let extraction = Extraction {
                root: view.root(),
                into: requested.directory(view.root())?,
                owners: view.owners(),
                owner: owner.map_err(FilesError::Invalid)?,
                keep_kinds: how.keep_kinds,
                is_volume: false,
            };
            view.as_root(move || extraction.run(&mut tar))?
        })
        .await?;
        self.0.emit(&container, ContainerAction::ExtractToDir);
        Ok(())
    }
}

/// The tar members for a file and everything below it, under `name`.
pub(super) fn tree(
    name: &[u8],
    node: Node,
) -> io::Result<impl Iterator<Item = io::Result<Member>> + use<>> {
    let (below, prefix) = (Walk::below(&node)?, [name, b"/"].concat());
    let named =
        move |(path, node): (Vec<u8>, Node)| Member::File([&prefix[..], &path].concat(), node);
    let top = std::iter::once(Ok(Member::File(name.to_vec(), node)));
    Ok(top.chain(below.map(move |step| step.map(&named))))
}

/// Streams a tar of a container's files, whose view is kept until the end.
fn of_container(engine: Engine, tar: Tar, view: View, container: Arc<Container>) -> TarStream {
    let source = format!("container {}", container.id);
    let gate = engine.gate_of(&container);
    let ahead = if gate.is_member() { GATED_PIECES } else { 1 };
    let pieces = stream(tar, source, Box::pin(std::future::pending()), move || {
        let _mounted = &view;
        match container.phase() {
            // Otherwise files would be silently missing.
            Phase::Removed => Err(io::Error::other(
                "the container was removed during the copy",
            )),
            Phase::Exited => engine.check_layer(&container.id).map_err(io::Error::other),
            _ => Ok(()),
        }
    });
    let confirmed = pieces.map(move |piece| {
        let gate = gate.clone();
        async move { gate.confirm().await.and(piece) }
    });
    confirmed.buffered(ahead).boxed()
}

/// Streams a tar, producing the next chunk while the previous one is being sent. A chunk is sent only if `check` passes
/// after it was read. `aborted` closes the files even if the client has stopped reading. `source` is for the log.
pub(super) fn stream(
    mut tar: impl Read + Send + 'static,
    source: String,
    mut aborted: BoxFuture<'static, FilesError>,
    mut check: impl FnMut() -> io::Result<()> + Send + 'static,
) -> TarStream {
    let (pieces, queue) = mpsc::channel(1);
    isolation::plain::spawn(async move {
        loop {
            let made = isolation::plain::spawn_blocking(move || {
                let piece = isolation::catch(|| piece(&mut tar)).map_err(io::Error::other)?;
                piece.map(|piece| (piece, tar))
            })
            .await;
            let error = match check().and(made.unwrap_or_else(|error| Err(error.into()))) {
                Ok((piece, rest)) => {
                    let is_last = piece.len() < PIECE;
                    tokio::select! {
                        sent = pieces.send(Ok(piece)) => {
                            if sent.is_err() || is_last {
                                break;
                            }
                            tar = rest;
                            continue;
                        }
                        error = &mut aborted => io::Error::other(error),
                    }
                }
                Err(error) => error,
            };
            tracing::warn!(source, %error, "copying files failed");
            let _ = pieces.send(Err(error)).await;
            break;
        }
        // Unmounting a view blocks.
        isolation::plain::spawn_blocking(move || drop((check, pieces)));
    });
    ReceiverStream::new(queue).boxed()
}

fn piece(tar: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut piece, mut filled) = (vec![0; PIECE], 0);
    while let count @ 1.. = tar.read(&mut piece[filled..])? {
        filled += count;
    }
    piece.truncate(filled);
    Ok(piece)
}

/// A container and a path in it, as the client specified them.
pub(super) struct RequestedPath {
    container: String,
    path: String,
}

impl RequestedPath {
    pub(super) fn new(container: &str, path: &str) -> Result<RequestedPath, FilesError> {
        if path.is_empty() || path.contains('\0') {
            return Err(FilesError::Invalid(
                "bad parameter: path cannot be empty or contain a NUL".into(),
            ));
        }
        Ok(RequestedPath {
            container: container.into(),
            path: path.into(),
        })
    }

    fn clean(&self) -> String {
        crate::merge::cleaned(&format!("/{}", self.path))
    }

    pub(super) fn find(&self, root: &OwnedFd) -> Result<(Node, PathStat), FilesError> {
        let clean = self.clean();
        let last = self.path.trim_end_matches('/').rsplit('/').next();
        let name = match (last, clean.rsplit('/').next()) {
            (Some("."), _) => ".",
            (_, None | Some("")) => "/",
            (_, Some(name)) => name,
        };
        let slash = if name == "." || self.path.ends_with('/') {
            "/"
        } else {
            ""
        };
        let fd = rooted::open(root, format!("{clean}{slash}"), Node::FLAGS, Links::InRoot);
        let node = Node::new(fd.map_err(|errno| self.failure(errno))?)?;
        if is_kernel_fs(&node.fd)? {
            return Err(FilesError::kernel_files());
        }
        let stat = PathStat {
            name: name.into(),
            size: node.size(),
            mode: node.stat.st_mode,
            modified: (
                node.stat.st_mtime,
                node.stat.st_mtime_nsec.try_into().unwrap_or(0),
            ),
            link_target: match node.kind().is_symlink() {
                true => resolve(root, &clean),
                false => String::new(),
            },
        };
        Ok((node, stat))
    }

    pub(super) fn directory(&self, root: &OwnedFd) -> Result<rooted::Directory, FilesError> {
        let entered = rooted::enter(root, self.clean().as_bytes(), |_, _, _| Err(Errno::NOENT));
        entered.map_err(|errno| match errno {
            Errno::NOTDIR => FilesError::Invalid("extraction point is not a directory".into()),
            errno => self.failure(errno),
        })
    }

    fn failure(&self, errno: Errno) -> FilesError {
        match errno {
            Errno::NOENT => FilesError::NoSuchPath {
                path: self.path.clone(),
                container: self.container.clone(),
            },
            errno => FilesError::from(errno).about(&self.path),
        }
    }
}

/// Resolves the symlinks in a path as far as possible. The result is for display only and must never be opened.
fn resolve(root: &OwnedFd, path: &str) -> String {
    let mut left: Vec<String> = path.rsplit('/').map(Into::into).collect();
    let (mut stack, mut links) = (Vec::new(), 0);
    while let Some(part) = left.pop() {
        match part.as_str() {
            "" | "." => {}
            ".." => drop(stack.pop()),
            _ => stack.push(part),
        }
        let link = rooted::open_real(root, stack.join("/").as_bytes(), Node::FLAGS);
        let target = link.and_then(|link| rustix::fs::readlinkat(link, "", Vec::new()));
        if let Some(target) = target.ok().filter(|_| links < rooted::MAX_LINKS) {
            let target = target.to_string_lossy();
            links += 1;
            stack.pop();
            if target.starts_with('/') {
                stack.clear();
            }
            left.extend(target.rsplit('/').map(Into::into));
        }
    }
    format!("/{}", stack.join("/"))
}
