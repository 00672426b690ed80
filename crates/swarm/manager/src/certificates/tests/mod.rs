//! Tests of the client and of statuses.

mod client;
mod statuses;
