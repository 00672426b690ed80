//! Counters, gauges and histograms, their text format for Prometheus, and the endpoint that serves it.
//!
//! What happens over time is [recorded](RECORDED) where it happens. Everything else is read at the scrape and written
//! to a [`Page`], so that it costs nothing between scrapes and no series outlives its object.
#![forbid(unsafe_code)]

mod page;
mod process;
mod recorded;
mod server;

pub use page::{Family, Labels, Page};
pub use recorded::{Actions, RECORDED, Recorded, Timer};
pub use server::serve;
