//! Real servers and standbys. Needs root and FUSE.

mod alone;
mod rig;
mod standby;
