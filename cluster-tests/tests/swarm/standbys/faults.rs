//! The cases of `scripts/slow standby-faults`.

mod daemons;
mod failovers;
mod leases;
mod sums;

const AUTOMATIC: &str = "--label starling.standby=copies=1,every=2s,failover=auto,max-loss=5m";
