//! Releases 0.3.0 and 0.4.0 have separate calls for moves, backups, copies and standbys. These adapters translate
//! between them and [`crate::volume_orders`], and decide nothing.

mod volume_client;
mod volume_service;

pub use volume_client::report_volumes;
