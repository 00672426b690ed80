//! Copying out of a container and into it: `cp` and `export`.

use super::FilesError;
use super::extract::Extraction;
use super::pack::{Member, Tar};
use super::view::Scope;
use super::walk::{Node, Walk, is_of_the_kernel};
use crate::container::Container;
use crate::engine::Engine;
use crate::events::ContainerAction;
use crate::record::Phase;
use crate::volumes::KEPT_ATTRIBUTES;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use rooted::Links;
use rustix::io::Errno;
use sandbox::View;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Bytes of a tar that are made at once: enough that the change of threads does not count.
const PIECE: usize = 512 << 10;
/// As Docker: its command line fails where it cannot set an attribute.
const COPIED_ATTRIBUTES: [&[u8]; 1] = [b"security.capability"];

/// A tar, piece by piece. After an error it is not whole.
pub type TarStream = BoxStream<'static, io::Result<Vec<u8>>>;

/// What a path in a container is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathStat {
    /// Its last part, `.` or `/`.
    pub name: String,
    /// Bytes.
    pub size: u64,
    /// Kind and permissions, as the kernel has them.
    pub mode: u32,
    /// Seconds and nanoseconds since 1970.
    pub modified: (i64, u32),
    /// Of a link: the absolute path at which all links end. Nothing need be there.
    pub link_target: String,
}

/// How a tar is copied into a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyIn {
    /// No directory takes the place of something else, nor the other way round.
    pub keep_kinds: bool,
    /// The files belong to the container's user, if it names one.
    pub for_its_user: bool,
}

impl Engine {
    /// What is at a path. A link at its end is followed only when a slash comes behind it.
    ///
    /// # Errors
    /// When the container or the path is not there.
    pub async fn stat_path(&self, reference: &str, path: &str) -> Result<PathStat, FilesError> {
        let (container, asked) = (self.0.find(reference)?, Asked::new(reference, path)?);
        self.with_view(&container, Scope::WithMounts, move |view| {
            Ok(asked.find(view.root())?.1)
        })
        .await
    }

    /// A tar of what is at a path, under the path's last part.
    ///
    /// # Errors
    /// As [`Engine::stat_path`].
    pub async fn copy_out(
        &self,
        reference: &str,
        path: &str,
    ) -> Result<(PathStat, TarStream), FilesError> {
        let (container, asked) = (self.0.find(reference)?, Asked::new(reference, path)?);
        let (stat, tar, view) = self
            .with_view(&container, Scope::WithMounts, move |view| {
                let (node, stat) = asked.find(view.root())?;
                let members = tree(stat.name.trim_end_matches('/').as_bytes(), node)?;
                Ok((
                    stat,
                    Tar::new(members, view.owners(), &COPIED_ATTRIBUTES),
                    view,
                ))
            })
            .await?;
        self.0.emit(&container, ContainerAction::ArchivePath);
        Ok((stat, stream(tar, view, container)))
    }

    /// A tar of a container's root, without what is mounted on it.
    ///
    /// # Errors
    /// When there is no such container, or its root cannot be mounted.
    pub async fn export(&self, reference: &str) -> Result<TarStream, FilesError> {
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
        Ok(stream(tar, view, container))
    }

    /// Unpacks a tar, compressed or not, into a directory of a container. One that does not run is not started meanwhile.
    ///
    /// # Errors
    /// When the directory is not there or read-only, or the tar is damaged. What was unpacked until then stays.
    pub async fn copy_in(
        &self,
        reference: &str,
        path: &str,
        how: CopyIn,
        tar: impl Read + Send + 'static,
    ) -> Result<(), FilesError> {
        let (container, asked) = (self.0.find(reference)?, Asked::new(reference, path)?);
        let user = Some(container.record().process.user.clone());
        let user = user.filter(|user| how.for_its_user && !user.is_empty());
        self.with_view(&container, Scope::WithMounts, move |view| {
            let owner = user.map(|user| view.user(&user)).transpose();
            let extraction = Extraction {
                root: view.root(),
                into: asked.directory(view.root())?,
                owners: view.owners(),
                owner: owner.map_err(FilesError::Invalid)?,
                keep_kinds: how.keep_kinds,
            };
            view.as_root(move || extraction.run(tar))?
        })
        .await?;
        self.0.emit(&container, ContainerAction::ExtractToDir);
        Ok(())
    }
}

/// A file with all below it, under this name.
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

/// The next piece is made while the last one is being sent.
fn stream(mut tar: Tar, view: View, container: Arc<Container>) -> TarStream {
    let (pieces, queue) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            let made =
                tokio::task::spawn_blocking(move || piece(&mut tar).map(|piece| (piece, tar)))
                    .await;
            let made = match container.phase() {
                // Files would be missing, and nothing would show it.
                Phase::Removed => Err(io::Error::other("the container was removed meanwhile")),
                _ => made.unwrap_or_else(|error| Err(error.into())),
            };
            match made {
                Ok((piece, rest)) => {
                    let is_last = piece.len() < PIECE;
                    if pieces.send(Ok(piece)).await.is_err() || is_last {
                        break;
                    }
                    tar = rest;
                }
                Err(error) => {
                    tracing::warn!(container = container.id, %error, "a copy of its files breaks off");
                    let _ = pieces.send(Err(error)).await;
                    break;
                }
            }
        }
        // Unmounting waits for the kernel.
        tokio::task::spawn_blocking(move || drop((view, pieces)));
    });
    ReceiverStream::new(queue).boxed()
}

fn piece(tar: &mut Tar) -> io::Result<Vec<u8>> {
    let (mut piece, mut filled) = (vec![0; PIECE], 0);
    while let count @ 1.. = tar.read(&mut piece[filled..])? {
        filled += count;
    }
    piece.truncate(filled);
    Ok(piece)
}

/// A path in a container, as a client has named both.
pub(super) struct Asked {
    container: String,
    path: String,
}

impl Asked {
    pub(super) fn new(container: &str, path: &str) -> Result<Asked, FilesError> {
        if path.is_empty() || path.contains('\0') {
            return Err(FilesError::Invalid(
                "bad parameter: path cannot be empty or hold a NUL".into(),
            ));
        }
        Ok(Asked {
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
        if is_of_the_kernel(&node.fd)? {
            return Err(FilesError::of_the_kernel());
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

/// The path without links, as far as they lead; for a client to read, never to open.
fn resolve(root: &OwnedFd, path: &str) -> String {
    let mut left: Vec<String> = path.rsplit('/').map(Into::into).collect();
    let (mut way, mut links) = (Vec::new(), 0);
    while let Some(part) = left.pop() {
        match part.as_str() {
            "" | "." => {}
            ".." => drop(way.pop()),
            _ => way.push(part),
        }
        let link = rooted::open_real(root, way.join("/").as_bytes(), Node::FLAGS);
        let target = link.and_then(|link| rustix::fs::readlinkat(link, "", Vec::new()));
        if let Some(target) = target.ok().filter(|_| links < rooted::MAX_LINKS) {
            let target = target.to_string_lossy();
            links += 1;
            way.pop();
            if target.starts_with('/') {
                way.clear();
            }
            left.extend(target.rsplit('/').map(Into::into));
        }
    }
    format!("/{}", way.join("/"))
}
