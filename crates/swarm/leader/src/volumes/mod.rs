//! The leader's decisions about volumes. [`model::volume`] has their state, and a map of the feature.
//!
//! [`orders`] takes the nodes' reports and makes their orders. [`advice`] words how to protect a volume. The other modules
//! decide one kind of operation each.

pub mod advice;
pub mod backups;
pub mod copies;
pub(crate) mod disposable;
pub mod expiry;
pub mod moves;
pub mod orders;
pub mod standbys;
