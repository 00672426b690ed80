//! Conversions and encodings, from outside the crate.

mod any;
mod messages;
mod round_trip;
mod secrets;
