//! What `machine` needs from the store of contexts, and what it offers to the other commands.

use api_types::managers::ManagerEndpoint;
use client::{BoxedFuture, Host, Result};

/// The contexts of machines. Each has the name of its machine.
pub trait Contexts {
    /// Fails if the name is invalid, or belongs to a context that was not made for a machine.
    fn check(&self, name: &str) -> Result<()>;
    /// Creates or replaces the context.
    fn save(&self, name: &str, host: &Host) -> Result<()>;
    /// Notes the machines of its swarm in the context, if it was made for a machine.
    fn link(&self, name: &str, machines: Vec<ManagerEndpoint>) -> Result<()>;
    /// Removes the context, if it was made for a machine. Returns whether `default` has become the current one instead.
    fn remove(&self, name: &str) -> Result<bool>;
    /// Makes it the current context. Returns false if a flag or a variable overrides that.
    fn choose(&self, name: &str) -> Result<bool>;
}

/// The files of a host that may have no daemon yet, as root sees them.
pub trait HostFiles {
    /// Lists the sub-folder `folder` of a directory, which is empty if it does not exist. Fails if the directory does not.
    fn list<'a>(&'a self, directory: &'a str, folder: &'a str) -> BoxedFuture<'a, Vec<String>>;
    /// Reads the first `limit` bytes of a file.
    fn read<'a>(&'a self, path: &'a str, limit: usize) -> BoxedFuture<'a, Vec<u8>>;
}
