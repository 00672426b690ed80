//! Docker's and Go's notations, read and written in one place, so that the command line, a manager and a node judge a text alike.
#![forbid(unsafe_code)]

pub mod address;
pub mod keys;
pub mod reference;
pub mod template;
pub mod time;
pub mod ulimit;
pub mod units;
pub mod words;
