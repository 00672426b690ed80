//! Access to the files of layer chains, for the daemon and as mounts in steps.

use super::HostMount;
use crate::config::{ImageMount, MountConfig, MountKind};
use crate::contents::layer::resolve;
use crate::engine::Engine;
use crate::files::{self, PRIVATE, PUBLIC};
use crate::volumes::{copy, subpath};
use images::{Chain, Images};
use rustix::fs::{CWD, OFlags};
use rustix::mount::MoveMountFlags;
use sandbox::View;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// A file or directory of a chain, mounted in a step.
#[derive(Clone, Debug)]
pub struct Tree {
    /// The source chain.
    pub from: Chain,
    /// The path in the chain.
    pub source: String,
    /// Its path in the step.
    pub target: PathBuf,
    /// If false, writes are allowed and discarded with the step.
    pub read_only: bool,
}

/// A read-only view of a chain's files, valid as long as the chain is held. Blocks.
///
/// # Errors
/// When its layers cannot be mounted.
pub fn view(images: &Images, chain: &Chain) -> io::Result<View> {
    let empty = images.empty_directory().map_err(io::Error::other)?;
    let lower = chain.lower();
    View::of(|| match lower.directories.as_slice() {
        [] => Ok(File::open(&empty)?.into()),
        layers => copy::overlay(layers, &empty, &empty),
    })
}

/// Copies the directory `source` of a chain into the empty directory `to`. Blocks.
///
/// # Errors
/// When there is no such directory, or no disk space.
pub fn copy_directory(images: &Images, from: &Chain, source: &str, to: &Path) -> io::Result<()> {
    let (view, flags) = (view(images, from)?, OFlags::RDONLY | OFlags::DIRECTORY);
    let source = rooted::open(view.root(), source, flags, rooted::Links::InRoot)?;
    copy::directory(source.as_fd(), File::open(to)?.as_fd())
}

impl Tree {
    /// The equivalent image mount for an ordinary container.
    pub(super) fn as_image(&self) -> Option<MountConfig> {
        let id = self.from.id()?;
        Some(MountConfig {
            target: self.target.clone(),
            read_only: true,
            kind: MountKind::Image(ImageMount {
                reference: id.to_string(),
                subpath: self.real_source().ok()?,
                id: id.to_string(),
                layers: Some(id.clone()),
            }),
            origin: Default::default(),
        })
    }

    /// The source path with symlinks resolved and without the leading slash.
    fn real_source(&self) -> io::Result<String> {
        let way = resolve(&self.from.lower().directories, self.source.as_bytes())?;
        match way.last() {
            None => Ok(String::new()),
            Some((path, Some(_))) => Ok(String::from_utf8_lossy(path).into_owned()),
            Some((_, None)) => Err(io::Error::new(io::ErrorKind::NotFound, "not found")),
        }
    }
}

impl Engine {
    /// Makes a tree available at a host path until the step `id` has started. Blocks.
    pub(super) fn expose_tree(
        &self,
        tree: &Tree,
        id: &str,
        number: usize,
        is_remapped: bool,
    ) -> io::Result<HostMount> {
        let own = self.0.paths.rootfs(id).join(format!("tree{number}"));
        let place = || {
            let source = tree.real_source()?;
            files::make_directory(&own, PUBLIC)?;
            match tree.from.id() {
                None => Ok(own.clone()),
                // The kernel cannot ID-map an overlay.
                Some(_) if is_remapped => self.copy_tree(&tree.from, &source, &own),
                Some(_) => self.mount_tree(tree, &source, &own, &format!("{id}.tree{number}")),
            }
        };
        let source = place().map_err(|error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot mount {:?}: {error}", tree.source),
            )
        })?;
        Ok(HostMount {
            source,
            target: tree.target.clone(),
            read_only: tree.read_only,
        })
    }

    fn copy_tree(&self, from: &Chain, source: &str, own: &Path) -> io::Result<PathBuf> {
        let Some((parent, name)) = rooted::split(source.as_bytes()) else {
            return copy_directory(&self.0.images, from, "/", own).map(|()| own.to_owned());
        };
        let view = view(&self.0.images, from)?;
        let parent = rooted::open_real(view.root(), parent, rooted::DIRECTORY)?;
        copy::copy(
            parent.as_fd(),
            File::open(own)?.as_fd(),
            &CString::new(name)?,
        )?;
        Ok(own.join(OsStr::from_bytes(name)))
    }

    fn mount_tree(&self, tree: &Tree, source: &str, own: &Path, name: &str) -> io::Result<PathBuf> {
        let (paths, lower) = (&self.0.paths, tree.from.lower());
        // The tree may contain setuid executables.
        files::set_mode(&paths.mounts(), PRIVATE)?;
        let whole = paths.mounts().join(name);
        std::fs::create_dir(&whole)?;
        let mount = if tree.read_only {
            copy::overlay(&lower.directories, &whole, &paths.empty())?
        } else {
            let (upper, work) = (own.join("upper"), own.join("work"));
            files::make_directory(&upper, PUBLIC)?;
            files::make_directory(&work, PUBLIC)?;
            sandbox::volatile_overlay(&lower.directories, &upper, &work)?
        };
        rustix::mount::move_mount(
            &mount,
            "",
            CWD,
            &whole,
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
        )?;
        if source.is_empty() {
            return Ok(whole);
        }
        let part = paths.mounts().join(format!("{name}.part"));
        subpath::mount("source", &whole, source, &part)?;
        Ok(part)
    }
}
