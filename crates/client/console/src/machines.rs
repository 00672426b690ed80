//! What `machine` needs from the store of contexts.

use api_types::managers::ManagerEndpoint;
use client::{Host, Result};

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
