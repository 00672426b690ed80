//! Tests of the client and of statuses.

mod advice;
mod client;
mod statuses;
