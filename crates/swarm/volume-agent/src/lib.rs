//! A node's work on volumes: it carries out the leader's orders about moves, standbys and backups, and reports on them.
//! Without a swarm, it keeps the host's own schedule of backups.
//!
//! All orders and reports share one call to the leader, the [`VolumeLink`]. See [`model::volume`] for the other parts.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod backups;
mod disk_failure;
mod moves;
mod protected;
mod standbys;
mod volume_link;

pub use backups::images::{lacking as lacking_images, restore as restore_images};
pub use backups::{Backups, LocalBackups, shown as stored_backup};
pub use disk_failure::is_disk_failure;
pub use moves::{Grants, Moves};
pub use protected::{VolumeLocation, follow_protected_volumes, protected_volumes};
pub use standbys::{StandbyState, follow as follow_standbys, leave, tend_servers_alone};
pub use volume_link::VolumeLink;
