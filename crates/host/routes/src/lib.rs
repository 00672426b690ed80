//! Decides what the router does with a request. It has no sockets and no clock.

#![forbid(unsafe_code)]

pub mod admission;
pub mod balance;
pub mod chunked;
pub mod client;
pub mod compress;
pub mod fields;
pub mod head;
pub mod host;
pub mod path;
pub mod proxy_protocol;
pub mod rate;
pub mod table;
#[cfg(test)]
mod tests;
