//! How scalars, IDs, times and collections are converted.

use super::Wire;
use crate::DecodeError;
use crate::pb::objects as pb;
use model::cluster::{JoinSecret, UnlockKey};
use model::service::RegistryAuth;
use model::site_certificate::PrivateKey;
use model::volume::backup::KeyBytes;
use model::{
    BackupRunId, ClusterId, Labels, Mark, MoveId, NetworkId, NodeId, SecretOrConfigId, ServiceId,
    StandbyId, TaskId, Timestamp,
};
use prost::bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Nanoseconds in a second.
const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// Conversions that cannot fail: `Model = Wire: |ours| encoded, |theirs| decoded;`.
macro_rules! infallible {
    ($($($model:ty),+ = $wire:ty: |$ours:ident| $write:expr, |$theirs:ident| $read:expr;)+) => {$($(
        impl Wire<$wire> for $model {
            fn to_wire(&self) -> $wire {
                let $ours = self;
                $write
            }
            fn from_wire($theirs: $wire) -> Result<Self, DecodeError> {
                Ok($read)
            }
        }
    )+)+};
}

infallible! {
    bool = bool: |it| *it, |it| it;
    i32 = i32: |it| *it, |it| it;
    i64 = i64: |it| *it, |it| it;
    u32 = u32: |it| *it, |it| it;
    u64 = u64: |it| *it, |it| it;
    f32 = f32: |it| *it, |it| it;
    String = String: |it| it.clone(), |it| it;
    Labels = Labels: |it| it.clone(), |it| it;
    model::ServiceLabels = Labels: |it| it.to_map(), |it| it.into();
    Timestamp = i64: |at| at.0, |nanos| Self(nanos);
    Vec<u8> = Bytes: |data| Bytes::copy_from_slice(data), |bytes| bytes.into();
    JoinSecret, UnlockKey, RegistryAuth, PrivateKey = String: |secret| secret.0.clone(), |text| Self(text);
    KeyBytes = Bytes: |key| Bytes::copy_from_slice(&key.0), |bytes| Self(bytes.into());
    BackupRunId, ClusterId, Mark, MoveId, NetworkId, NodeId, SecretOrConfigId, ServiceId, StandbyId, TaskId = String:
        |id| id.as_str().into(), |text| text.into();
}

impl<M: Wire<W>, W> Wire<Option<W>> for Option<M> {
    fn to_wire(&self) -> Option<W> {
        self.as_ref().map(M::to_wire)
    }
    fn from_wire(wire: Option<W>) -> Result<Self, DecodeError> {
        wire.map(M::from_wire).transpose()
    }
}

// Plain loops, because iterator adapters would be compiled again for each type.
impl<M: Wire<W>, W> Wire<Vec<W>> for Vec<M> {
    fn to_wire(&self) -> Vec<W> {
        let mut wire = Vec::with_capacity(self.len());
        for value in self {
            wire.push(value.to_wire());
        }
        wire
    }
    fn from_wire(wire: Vec<W>) -> Result<Self, DecodeError> {
        let mut values = Vec::with_capacity(wire.len());
        for value in wire {
            values.push(M::from_wire(value)?);
        }
        Ok(values)
    }
}

impl<M: Wire<W>, W> Wire<Vec<W>> for Arc<[M]> {
    fn to_wire(&self) -> Vec<W> {
        self.iter().map(M::to_wire).collect()
    }
    fn from_wire(wire: Vec<W>) -> Result<Self, DecodeError> {
        Vec::<M>::from_wire(wire).map(Arc::from)
    }
}

impl<M: Wire<W> + Ord, W> Wire<Vec<W>> for BTreeSet<M> {
    fn to_wire(&self) -> Vec<W> {
        self.iter().map(M::to_wire).collect()
    }
    fn from_wire(wire: Vec<W>) -> Result<Self, DecodeError> {
        wire.into_iter().map(M::from_wire).collect()
    }
}

impl<M: Wire<W>, W> Wire<W> for Arc<M> {
    fn to_wire(&self) -> W {
        M::to_wire(self)
    }
    fn from_wire(wire: W) -> Result<Self, DecodeError> {
        M::from_wire(wire).map(Arc::new)
    }
}

impl<M: Wire<W>, W> Wire<W> for Box<M> {
    fn to_wire(&self) -> W {
        M::to_wire(self)
    }
    fn from_wire(wire: W) -> Result<Self, DecodeError> {
        M::from_wire(wire).map(Box::new)
    }
}

impl From<Duration> for pb::Duration {
    fn from(duration: Duration) -> Self {
        duration.to_wire()
    }
}

impl Wire<pb::Duration> for Duration {
    fn to_wire(&self) -> pb::Duration {
        pb::Duration {
            seconds: self.as_secs(),
            nanos: self.subsec_nanos(),
        }
    }
    fn from_wire(duration: pb::Duration) -> Result<Self, DecodeError> {
        if duration.nanos >= NANOS_PER_SECOND {
            return Err(DecodeError::OutOfRange {
                what: "the nanoseconds of a duration",
                value: duration.nanos.into(),
            });
        }
        Ok(Duration::new(duration.seconds, duration.nanos))
    }
}

exported!(Duration = pb::Duration);
