//! Network namespaces that outlive the process that created them.

use super::thread::{OF_THIS_THREAD, on_own_thread};
use super::{KernelContext, KernelError};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{NSFS_MAGIC, fstatfs};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A network namespace that is held open.
#[derive(Clone, Debug)]
pub(crate) struct Namespace(Arc<File>);

impl Namespace {
    /// The namespace of the calling thread.
    pub(crate) fn current() -> Result<Namespace, KernelError> {
        let file = File::open(OF_THIS_THREAD).tried(|| format!("open {OF_THIS_THREAD}"))?;
        Ok(Namespace(Arc::new(file)))
    }

    /// Creates an empty namespace and mounts it on `path`, where it stays until [`Namespace::remove`].
    pub(crate) async fn make(path: &Path) -> Result<Namespace, KernelError> {
        let mount_point = path.to_owned();
        let made = on_own_thread(move || {
            File::create(&mount_point)?;
            unshare(CloneFlags::CLONE_NEWNET)?;
            let (bind, none) = (MsFlags::MS_BIND, None::<&str>);
            mount(Some(OF_THIS_THREAD), &mount_point, none, bind, none)?;
            File::open(&mount_point)
        });
        let made = made.await.and_then(|made| made);
        if made.is_err() {
            // An empty file would look like a leftover from an earlier boot.
            let _ = fs::remove_file(path);
        }
        let file = made.tried(|| format!("create a network namespace on {}", path.display()))?;
        Ok(Namespace(Arc::new(file)))
    }

    /// Creates an empty namespace that is destroyed when its last handle is dropped.
    pub(crate) async fn unnamed() -> Result<Namespace, KernelError> {
        let made = on_own_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            File::open(OF_THIS_THREAD)
        });
        let file = made.await.and_then(|made| made);
        let file = file.tried(|| "create a network namespace".to_owned())?;
        Ok(Namespace(Arc::new(file)))
    }

    /// Opens the namespace mounted on `path`. Returns `None` if nothing is mounted there, as after a reboot.
    pub(crate) fn open(path: &Path) -> Result<Option<Namespace>, KernelError> {
        let tried = || format!("open the network namespace {}", path.display());
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.tried(tried)?,
        };
        let mounted = fstatfs(&file).tried(tried)?.filesystem_type() == NSFS_MAGIC;
        Ok(mounted.then(|| Namespace(Arc::new(file))))
    }

    /// Unmounts `path` and removes the file, if it exists. The namespace is destroyed when its last process exits.
    pub(crate) fn remove(path: &Path) -> Result<(), KernelError> {
        // Mounts may be stacked if a daemon was killed between two steps.
        while umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
        match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.tried(|| format!("remove the network namespace {}", path.display())),
        }
    }

    /// Runs `work` in the namespace on a dedicated thread, so that runtime threads never change namespace.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, KernelError> {
        let file = Arc::clone(&self.0);
        let done = on_own_thread(move || {
            setns(&*file, CloneFlags::CLONE_NEWNET)?;
            Ok::<T, io::Error>(work())
        });
        let done = done.await.and_then(|done| done);
        done.tried(|| "enter a network namespace".to_owned())
    }

    /// Whether both are held by the same descriptor.
    pub(crate) fn is(&self, other: &Namespace) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The descriptor that identifies the namespace to the kernel.
    pub(crate) fn file(&self) -> &File {
        &self.0
    }
}
