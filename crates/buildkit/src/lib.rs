//! The protocol of Docker's build clients: its messages, and directories sent by it.
#![forbid(unsafe_code)]

pub mod grpc;
pub mod names;
pub mod proto;
pub mod transfer;

pub use prost::Message;
pub use tonic::{Code, Status};
