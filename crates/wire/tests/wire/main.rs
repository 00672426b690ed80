//! Conversions and encodings, from outside the crate.

mod any;
mod round_trip;
mod secrets;
