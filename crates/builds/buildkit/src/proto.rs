//! The messages, generated from `proto/`.
#![allow(missing_docs)]

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

include!(concat!(env!("OUT_DIR"), "/buildkit.rs"));

macro_rules! redacted {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}
redacted!(BytesMessage, CredentialsResponse, Packet);

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Timestamp {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp {
            seconds: since.as_secs() as i64,
            nanos: since.subsec_nanos() as i32,
        }
    }
}

impl From<RpcStatus> for tonic::Status {
    /// Attaches the details where Go clients expect them.
    fn from(status: RpcStatus) -> tonic::Status {
        let details = prost::Message::encode_to_vec(&status);
        tonic::Status::with_details(status.code.into(), status.message, details.into())
    }
}
