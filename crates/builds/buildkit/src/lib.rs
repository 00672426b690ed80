//! The protocol of Docker's build clients: messages and directory transfers.
#![forbid(unsafe_code)]

pub mod grpc;
pub mod names;
pub mod proto;
pub mod transfer;

pub use prost::Message;
pub use tonic::{Code, Status};
