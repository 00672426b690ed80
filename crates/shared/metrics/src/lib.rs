//! Counters, gauges and histograms, their text format for Prometheus, and the endpoint that serves it.
//!
//! What happens over time is [recorded](RECORDED) where it happens. Everything else is read at the scrape and written
//! to a [`Page`], so that it costs nothing between scrapes and no series outlives its object.
//!
//! # Invariants
//!
//! A scrape does not hold up Raft or the engine. It reads local state on a blocking thread, and holds the locks of the
//! store and the engine only to copy pointers. Scrapes that overlap, or follow within a second, share one reading.
//! Only for routes does it ask others, the router and the leader, with a time limit.
//!
//! Only the leader reports the replicated state, so sums over nodes are right. A value that cannot be read is absent,
//! never 0.
#![forbid(unsafe_code)]

mod page;
mod process;
mod recorded;
mod server;

pub use page::{Family, Histograms, Labels, Page};
pub use recorded::{Actions, RECORDED, Recorded, Timer};
pub use server::serve;
