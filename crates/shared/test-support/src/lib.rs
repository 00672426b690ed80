//! Helpers shared by the tests of all crates. The product does not depend on this crate.
#![forbid(unsafe_code)]

mod fuzz;
mod output;
mod prerequisite;
mod speed;
mod wait;

pub use fuzz::fuzz;
pub use output::Output;
pub use prerequisite::{not_checked, released};
pub use speed::expect_within;
pub use wait::{DEADLINE, eventually, eventually_some, in_time, poll_pause};
