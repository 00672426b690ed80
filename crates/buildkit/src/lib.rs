//! The protocol of Docker's build clients: its messages, and directories sent by it.
#![forbid(unsafe_code)]
