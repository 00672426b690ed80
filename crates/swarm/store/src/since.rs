//! The log format with which each rule of applying entries began.
//!
//! A manager replays its log at each start, and a quiet swarm keeps its entries for years. An entry must have the result
//! that it had when it was written, or that manager's state would differ from its peers'. So these stay, whatever the floor is.

/// The previous spec of a service has the credentials of the tasks that serve.
pub(crate) const OWN_CREDENTIALS: u32 = 4;
/// Claims have chains, and the volume of a claim that ends stays known as a copy.
pub(crate) const COPIES: u32 = 5;
/// A new root CA marks the last backup as outdated.
pub(crate) const OUTDATED_BACKUPS: u32 = 5;
/// The store starts the job of a floating address, and makes its tasks for the holder.
pub(crate) const ADDRESS_JOBS: u32 = 6;
/// A new claim records the marks whose data it does not continue.
pub(crate) const UNRELATED_MARKS: u32 = 6;
/// The checks of backups are scheduled.
pub(crate) const SCHEDULED_CHECKS: u32 = 6;
/// A new destination marks the last backup as outdated.
pub(crate) const FORMER_DESTINATIONS: u32 = 6;
/// A retired copy records that it was handed over to a standby.
pub(crate) const LAST_ROUNDS: u32 = 6;
/// In a chain, a standby copy stands for its source.
pub(crate) const STANDBY_SOURCES: u32 = 6;
/// Tasks and previous specs have the routes that are in force.
pub(crate) const READINESS: u32 = 6;
/// A move gives the claim its next origin.
pub(crate) const ORIGINS: u32 = 7;
/// A round that ends after a restore leaves an unsettled copy.
pub(crate) const LATE_ROUNDS: u32 = 7;
/// A task passes its host name to the next.
pub(crate) const HOST_NAMES: u32 = 8;
/// Failovers and moves have a history.
pub(crate) const RELOCATIONS: u32 = 8;
/// A retired copy may expire.
pub(crate) const SPARE_COPIES: u32 = 8;
/// A task records how long it took to start.
pub(crate) const START_TIMES: u32 = 8;
/// A stack has settings, and stays without its services while one of its volumes has a claim.
pub(crate) const STACK_SETTINGS: u32 = 9;
