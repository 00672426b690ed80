//! These tests need root, and the commands `ip` and `nft`. Each test has its own network namespaces.

mod bytes;
mod container;
mod host;
mod lab;
mod refusals;
