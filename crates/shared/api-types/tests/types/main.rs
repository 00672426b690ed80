//! All tests of the crate. Unit tests would compile its derived code a second time.

mod decode;
mod filters;
mod golden;
mod reason;
mod release;
mod time;
