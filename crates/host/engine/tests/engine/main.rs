//! Real containers with a busybox root. Needs root and `/bin/busybox` (Debian: busybox-static). Everything is removed
//! at the end, also when a test fails.

mod create;
mod damaged_copies;
mod filling;
mod fixtures;
mod former_primary;
mod gates;
mod health;
mod keeping;
mod leases;
mod life;
mod limits;
mod live_moves;
mod moves;
mod older_kernels;
mod options;
mod records;
mod replacing;
mod restart;
mod runs;
mod snapshots;
mod stamps;
mod standbys;
mod support;
mod takeovers;
mod volume_archives;
mod volumes;

const SUPERVISOR: &str = env!("CARGO_BIN_EXE_engine-supervisor");
