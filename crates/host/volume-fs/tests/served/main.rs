//! Real servers and standbys. Needs root and FUSE.

mod alone;
mod copies;
mod disk;
mod gated;
mod rig;
mod sqlite;
mod standby;
mod waits;
