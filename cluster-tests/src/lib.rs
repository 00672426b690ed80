//! Several hosts on one machine, for tests, benchmarks and the demo.
#![forbid(unsafe_code)]

pub mod checks;
pub mod cpu;
pub mod dashboard;
pub mod hosts;
pub mod load;
pub mod moves;
pub mod random;
