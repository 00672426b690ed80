//! Containers under a real supervisor. Needs root and `/bin/busybox`.

mod absence;
mod common;
mod confinement;
mod exec;
mod files;
mod isolation;
mod kills;
mod leases;
mod left_behind;
mod lifecycle;
mod mounts;
mod process;
mod program;
mod resources;
mod runs;
mod timed_freezes;
mod versions;
