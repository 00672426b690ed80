//! Transfers between real image stores, over TLS on loopback.

mod rights;
mod support;
mod transfers;
mod volumes;
