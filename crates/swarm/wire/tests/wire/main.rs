//! Conversions and encodings, from outside the crate.

mod any;
mod features;
mod messages;
mod round_trip;
mod routing;
mod secrets;
mod volume_orders;
