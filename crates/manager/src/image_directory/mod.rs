//! The leader's directory of which node holds which image.

mod client;
