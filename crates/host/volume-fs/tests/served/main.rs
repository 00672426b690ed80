//! Real servers and standbys. Needs root and FUSE.

mod alone;
mod copies;
mod disk;
mod rig;
mod sqlite;
mod standby;
mod waits;
